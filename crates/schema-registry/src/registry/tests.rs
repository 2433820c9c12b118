//! Tests the I/O shell with an in-memory topic that can be slow, deleted, written concurrently or unreachable.

mod link;

use std::sync::Mutex as Lock;
use std::sync::atomic::{AtomicUsize, Ordering};

use chronik_base::{BoxFuture, SchemaName};
use chronik_records::RecordPart;

use super::*;
use crate::catalog::{Decoded, SchemaScope};
use crate::decide::{RegisterOptions, SchemaRequest, delete_subject, register};
use crate::state::DeletedFilter;

#[derive(Default)]
struct Topic {
    /// The batches, each with the offset after it.
    batches: Vec<(Bytes, i64)>,
    id: u8,
    exists: bool,
    /// The errors that the next calls return.
    errors: Vec<SchemaLogError>,
    is_unreadable: bool,
}

#[derive(Clone, Default)]
struct InMemory {
    topic: Arc<Lock<Topic>>,
    reads: Arc<AtomicUsize>,
}

impl Topic {
    fn position(&self, offset: i64) -> SchemaLogPosition {
        SchemaLogPosition { topic: chronik_base::Uuid([self.id; 16]), epoch: 0, offset }
    }

    fn end(&self) -> i64 {
        self.batches.last().map_or(0, |(_, end)| *end)
    }

    fn append(&mut self, batch: &[u8]) {
        let mut batch = batch.to_vec();
        let count = i64::from(Batches::new(&batch).next().unwrap().unwrap().header().record_count);
        let start = self.end();
        chronik_records::set_position(&mut batch, start, 0);
        self.batches.push((batch.into(), start + count));
    }
}

impl Log for InMemory {
    fn read(&self, from: SchemaLogPosition) -> BoxFuture<Result<SchemaLogRead, SchemaLogError>> {
        self.reads.fetch_add(1, Ordering::SeqCst);
        let topic = self.topic.lock().unwrap();
        if topic.is_unreadable {
            return Box::pin(async {
                Err(SchemaLogError::Unavailable("the topic has no leader".to_owned()))
            });
        }
        let read = if !topic.exists {
            SchemaLogRead::Missing
        } else if from.offset > 0 && from.topic != topic.position(0).topic {
            SchemaLogRead::Changed
        } else {
            // Return a limited number of batches, as a real topic does.
            let first = topic.batches.partition_point(|(_, end)| *end <= from.offset);
            let news: Vec<&(Bytes, i64)> = topic.batches[first..].iter().take(1_000).collect();
            let next = news.last().map_or(from.offset, |(_, end)| *end);
            let bytes: Vec<u8> = news.iter().flat_map(|(bytes, _)| bytes.to_vec()).collect();
            SchemaLogRead::Batches {
                bytes: bytes.into(),
                next: topic.position(next),
                at_end: next == topic.end(),
            }
        };
        Box::pin(async move {
            tokio::task::yield_now().await;
            Ok(read)
        })
    }

    fn append(&self, at: SchemaLogPosition, batch: Bytes) -> BoxFuture<Result<(), SchemaLogError>> {
        let mut topic = self.topic.lock().unwrap();
        let response = match topic.errors.pop() {
            Some(error) => Err(error),
            None if at == topic.position(topic.end()) => {
                topic.append(&batch);
                Ok(())
            }
            None => Err(SchemaLogError::Overtaken),
        };
        Box::pin(std::future::ready(response))
    }

    fn create(&self) -> BoxFuture<Result<(), SchemaLogError>> {
        self.topic.lock().unwrap().exists = true;
        Box::pin(std::future::ready(Ok(())))
    }

    fn now_ms(&self) -> i64 {
        7
    }
}

async fn add(registry: &Registry, subject: &str, size: usize) -> LookupResult<i32> {
    let text = format!(r#"{{"type":"fixed","name":"F","size":{size}}}"#);
    let request = SchemaRequest { schema: Some(text), ..SchemaRequest::default() };
    let subject = subject.to_owned();
    let done = registry.write(move |state, parser| {
        let RegistryDecision { response, records } = register(
            state,
            parser,
            &subject,
            &request,
            RegisterOptions { force: true, ..Default::default() },
        )?;
        Ok(RegistryDecision { response: response.id, records })
    });
    done.await
}

async fn ids(registry: &Registry, subject: &'static str) -> Vec<i32> {
    let look = move |state: &RegistryState, _: &CachingParser| {
        Ok(state.versions(subject).iter().map(|one| one.id).collect())
    };
    registry.read(look).await.unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn concurrent_writes_on_two_nodes_get_distinct_ids() {
    let log = InMemory::default();
    let nodes = [(); 2].map(|()| Arc::new(Registry::new(Box::new(log.clone()))));
    let tasks = (0..60).map(|number| {
        let node = nodes[number % 2].clone();
        tokio::spawn(async move { add(&node, "s", number + 1).await.unwrap() })
    });
    let tasks: Vec<_> = tasks.collect();
    let mut given = Vec::new();
    for task in tasks {
        given.push(task.await.unwrap());
    }
    given.sort_unstable();
    assert_eq!(given, (1..=60).collect::<Vec<_>>());
    assert_eq!(ids(&nodes[0], "s").await, ids(&nodes[1], "s").await);
}

#[tokio::test]
async fn topic_errors_are_reported_or_retried() {
    let log = InMemory::default();
    let registry = Registry::new(Box::new(log.clone()));
    assert_eq!(ids(&registry, "s").await, [0; 0]);
    assert!(!log.topic.lock().unwrap().exists, "a read does not create the topic");
    let fails_with = |error| log.topic.lock().unwrap().errors.push(error);
    let text = || "why".to_owned();
    fails_with(SchemaLogError::Unavailable(text()));
    assert_eq!(add(&registry, "s", 1).await, Ok(1), "the write is retried");
    fails_with(SchemaLogError::Undecided(text()));
    assert_eq!(add(&registry, "s", 2).await.unwrap_err().code(), 50002);
    fails_with(SchemaLogError::Refused(text()));
    assert_eq!(add(&registry, "s", 2).await.unwrap_err().code(), 42209);
    assert_eq!(add(&registry, "s", 2).await, Ok(2));
    let get = |id| {
        registry.read(move |state, _| state.by_id(id, "").map(|_| ()).ok_or_else(RegistryError::no_schema))
    };
    log.topic.lock().unwrap().is_unreadable = true;
    assert_eq!(get(2).await, Ok(()), "served from the cache");
    assert_eq!(get(3).await.unwrap_err().code(), 50001, "another node may have registered it");
    log.topic.lock().unwrap().is_unreadable = false;
    assert_eq!(get(3).await.unwrap_err().code(), 40403);
}

#[tokio::test]
async fn a_read_waits_for_the_leader_of_a_new_topic() {
    let log = InMemory::default();
    let registry = Registry::new(Box::new(log.clone()));
    assert_eq!(ids(&registry, "s").await, [0; 0]);
    *log.topic.lock().unwrap() = Topic { exists: true, is_unreadable: true, ..Topic::default() };
    let failed_read = log.reads.load(Ordering::SeqCst) + 1;
    let lead = async {
        while log.reads.load(Ordering::SeqCst) < failed_read {
            tokio::task::yield_now().await;
        }
        log.topic.lock().unwrap().is_unreadable = false;
    };
    let get = registry.read(|state, _| state.by_id(1, "").map(|_| ()).ok_or_else(RegistryError::no_schema));
    assert_eq!(tokio::join!(get, lead).0.unwrap_err().code(), 40403);
}

#[tokio::test]
async fn a_recreated_topic_resets_the_state() {
    let log = InMemory::default();
    let registry = Registry::new(Box::new(log.clone()));
    add(&registry, "s", 1).await.unwrap();
    *log.topic.lock().unwrap() = Topic { id: 1, exists: true, ..Topic::default() };
    assert_eq!(ids(&registry, "s").await, [0; 0]);
    assert_eq!(add(&registry, "s", 5).await, Ok(1));
}

#[tokio::test]
async fn immutable_lookups_are_served_from_memory() {
    let log = InMemory::default();
    let registry = Arc::new(Registry::new(Box::new(log.clone())));
    add(&registry, "s", 1).await.unwrap();
    let get = |id| {
        registry.read_immutable(move |state, _| {
            state.by_id(id, "").map(|_| ()).ok_or_else(RegistryError::no_schema)
        })
    };
    assert_eq!(get(1).await, Ok(()));
    let reads = log.reads.load(Ordering::SeqCst);
    assert_eq!(get(1).await, Ok(()));
    assert_eq!(log.reads.load(Ordering::SeqCst), reads);
    assert!(get(2).await.is_err());
    assert!(log.reads.load(Ordering::SeqCst) > reads, "an unknown id may be new");
}

#[tokio::test]
async fn differently_serialized_keys_are_replaced() {
    let log = InMemory::default();
    let mut batch = BatchBuilder::new(BatchOptions::default());
    let key = br#"{"magic":1,"keytype":"SCHEMA","subject":"s","version":1}"#;
    let value = br#"{"subject":"s","version":1,"id":3,"schema":"\"int\"","deleted":true}"#;
    batch.append(0, Some(key), Some(value), &[]).unwrap();
    let batch = batch.finish().unwrap();
    {
        let mut topic = log.topic.lock().unwrap();
        topic.exists = true;
        topic.append(&batch);
    }
    let registry = Registry::new(Box::new(log.clone()));
    registry.write(|state, _| delete_subject(state, "s", true)).await.unwrap();
    let topic = log.topic.lock().unwrap();
    let (bytes, _) = topic.batches.last().unwrap();
    let records = Batches::new(bytes).next().unwrap().unwrap().records(1 << 20).unwrap();
    let tombstones = records.iter().filter_map(|record| {
        let record = record.unwrap();
        record.value.is_none().then(|| record.key.unwrap().to_vec())
    });
    let ours = br#"{"keytype":"SCHEMA","subject":"s","version":1,"magic":1}"#;
    assert_eq!(tombstones.collect::<Vec<_>>(), [key.to_vec(), ours.to_vec()]);
}

/// Measures the registry in isolation: `cargo test --release -p chronik-schema-registry -- --ignored --nocapture`. The
/// figures in docs/guides/schema-registry.md are for a whole node.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "benchmark"]
async fn a_hundred_thousand_schemas() {
    let log = InMemory::default();
    {
        let mut topic = log.topic.lock().unwrap();
        topic.exists = true;
        for number in 0..100_000 {
            let mut batch = BatchBuilder::new(BatchOptions::default());
            let fields: Vec<String> = (0..10)
                .map(|field| format!(r#"{{\"name\":\"field_{field}\",\"type\":\"string\"}}"#))
                .collect();
            let text = format!(
                r#"{{\"type\":\"record\",\"name\":\"R{number}\",\"fields\":[{}]}}"#,
                fields.join(",")
            );
            let key = format!(r#"{{"keytype":"SCHEMA","subject":"s{number}-value","version":1,"magic":1}}"#);
            let id = number + 1;
            let value = format!(
                r#"{{"subject":"s{number}-value","version":1,"id":{id},"schemaType":"AVRO","schema":"{text}","deleted":false}}"#
            );
            batch.append(0, Some(key.as_bytes()), Some(value.as_bytes()), &[]).unwrap();
            topic.append(&batch.finish().unwrap());
        }
    }
    let resident = || {
        let status = std::fs::read_to_string("/proc/self/status").unwrap();
        let line = status.lines().find(|line| line.starts_with("VmRSS")).unwrap().to_owned();
        line.split_whitespace().nth(1).unwrap().parse::<usize>().unwrap() / 1024
    };
    let (before, began) = (resident(), Instant::now());
    let registry = Registry::new(Box::new(log));
    let count = registry.read(|state, _| Ok(state.last_id("."))).await.unwrap();
    println!("{count} schemas after {:?}, {} MiB", began.elapsed(), resident() - before);
    let mut times = Vec::new();
    for number in 0..10_000 {
        let began = Instant::now();
        let look = move |state: &RegistryState, _: &CachingParser| {
            let version = state.version(&format!("s{number}-value"), -1, DeletedFilter::Hidden);
            version.map(|version| version.id).ok_or_else(RegistryError::no_schema)
        };
        registry.read(look).await.unwrap();
        times.push(began.elapsed());
    }
    times.sort_unstable();
    println!("a lookup takes {:?}, p99 {:?}", times[5_000], times[9_900]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn unknown_ids_do_not_trigger_a_read_each_time() {
    let log = InMemory::default();
    let (writer, reader) =
        (Registry::new(Box::new(log.clone())), Arc::new(Registry::new(Box::new(log.clone()))));
    let id = add(&writer, "orders-value", 3).await.unwrap();
    assert!(reader.schema_in(SchemaScope::All, "orders", SchemaName::Id(id)).await.unwrap().is_some());
    let before = log.reads.load(Ordering::SeqCst);
    for unknown in 100..200 {
        assert!(
            reader.schema_in(SchemaScope::All, "orders", SchemaName::Id(unknown)).await.unwrap().is_none()
        );
    }
    // At most one read per elapsed second.
    let reads = log.reads.load(Ordering::SeqCst) - before;
    assert!(reads < 50, "{reads}");
    // An unreadable topic must not be reported as a missing schema.
    let unreadable = InMemory::default();
    unreadable.topic.lock().unwrap().is_unreadable = true;
    let lost = Arc::new(Registry::new(Box::new(unreadable)));
    assert!(lost.schema_in(SchemaScope::All, "orders", SchemaName::Id(id)).await.is_err());
}

#[tokio::test]
async fn the_first_records_that_a_node_shows_are_decoded_too() {
    let log = InMemory::default();
    let id = add(&Registry::new(Box::new(log.clone())), "orders-value", 3).await.unwrap();
    let reader = Arc::new(Registry::new(Box::new(log.clone())));
    let value = Bytes::from([&[0][..], &id.to_be_bytes(), b"abc"].concat());
    for written in [value.clone(), value] {
        let decoded =
            reader.decode(SchemaScope::All, "orders", RecordPart::Value, vec![(written, None)], 5).await;
        assert_eq!(decoded, [Some(Decoded { schema_id: id, json: "\"abc\"".into() })]);
    }
}

#[tokio::test]
async fn decoding_stops_at_the_size_limit() {
    let registry = Arc::new(Registry::new(Box::new(InMemory::default())));
    let id = add(&registry, "orders-value", 3).await.unwrap();
    let parts = vec![(Bytes::from([&[0][..], &id.to_be_bytes(), b"abc"].concat()), None); 4];
    let decoded = registry.decode(SchemaScope::All, "orders", RecordPart::Value, parts, 12).await;
    assert_eq!(decoded.iter().map(Option::is_some).collect::<Vec<_>>(), [true, true, false, false]);
}

#[tokio::test]
async fn the_scope_of_a_topic_has_only_its_own_subjects() {
    let registry = Arc::new(Registry::new(Box::new(InMemory::default())));
    let id = SchemaName::Id(add(&registry, "orders-secret-value", 3).await.unwrap());
    let is_found = async |scope| registry.schema_in(scope, "orders", id).await.unwrap().is_some();
    assert!(is_found(SchemaScope::All).await && !is_found(SchemaScope::Topic).await);
    add(&registry, "orders-key", 3).await.unwrap();
    assert!(is_found(SchemaScope::Topic).await);
}

#[tokio::test]
async fn a_full_registry_rejects_new_versions_until_some_are_deleted() {
    let registry = Registry::new(Box::new(InMemory::default())).with_max_bytes(1024);
    add(&registry, "a", 1).await.unwrap();
    add(&registry, "b", 2).await.unwrap();
    let rejection = add(&registry, "c", 3).await.unwrap_err();
    assert!(rejection.code() == 42209 && rejection.to_string().contains("schema.registry.max.bytes"));
    assert_eq!(add(&registry, "b", 2).await.unwrap(), 2, "a known schema is still found");
    for permanent in [false, true] {
        assert!(add(&registry, "c", 3).await.is_err());
        registry.write(move |state, _| delete_subject(state, "a", permanent)).await.unwrap();
    }
    add(&registry, "c", 3).await.unwrap();
}
