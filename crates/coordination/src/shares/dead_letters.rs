//! Writes rejected and undeliverable records to a share group's dead-letter topic (KIP-1191).
//!
//! A record stays incomplete until its dead letter is durable, so a failover can repeat the letter but not lose it.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use chronik_config::{CompressionType, TopicConfig};
use chronik_coordinator::share_partition::{DeadLetterCause, DeliveryRange};
use chronik_log::{ReadError, ReadRequest};
use chronik_meta::Topic;
use chronik_partitions::Replicas;
use chronik_records::{BatchBuilder, BatchOptions, Batches, Compression, Record};

use super::{LedSharePartition, ShareGroups};

/// The topic config that allows dead letters.
const ENABLE: &str = "errors.deadletterqueue.group.enable";
/// The backoff after a failed write.
const RETRY: Duration = Duration::from_millis(500);
/// How much of the log one step reads.
const READ_BYTES: usize = 1 << 20;
/// The maximum size of a batch of dead letters, unless it has only one.
const BATCH_BYTES: usize = 256 << 10;
/// An upper bound on the size of a letter's own headers and of its batch's header, excluding the group id.
const OVERHEAD_BYTES: usize = 1_024;

impl ShareGroups {
    /// Writes dead letters until there are none, or the partition is closed.
    pub(super) async fn write_dead_letters(self: Arc<Self>, led: Arc<LedSharePartition>) {
        while let Some((Some((range, cause, name, copies)), _)) = led.change(|loaded| {
            let (range, cause) = loaded.machine.next_dead_letters()?;
            let config = &loaded.config;
            Some((
                range,
                cause,
                config.errors_deadletterqueue_topic_name.clone(),
                config.errors_deadletterqueue_copy_record_enable,
            ))
        }) {
            if self.dead_letters.is_about_to_mirror(&name).await {
                let error = format!(
                    "dead letters wait for a cluster link to mirror {name}: see `chronik link status`"
                );
                led.change(|loaded| loaded.dead_letter_error = Some(error));
                tokio::time::sleep(RETRY).await;
                continue;
            }
            let (group, topic, partition) = (&led.group, &led.partition.topic, led.partition.index);
            let may_log = || self.log_line.allow(self.groups.node.now_ms());
            let (last, is_written) = match self.dead_letter_topic(&name).await {
                Ok(target) => {
                    match self
                        .write_next(
                            &led,
                            &target,
                            DeadLetters { range, cause, copies, needs_key: false, may_compress: false },
                        )
                        .await
                    {
                        Ok(last) => (last, true),
                        Err(error) => {
                            if let Some(suppressed) = may_log() {
                                tracing::warn!(suppressed, ?group, %topic, partition, dead_letter_topic = name, error, "failed to write dead letters; retrying");
                            }
                            let error =
                                format!("dead letters wait, because writing them to {name} fails: {error}");
                            led.change(|loaded| loaded.dead_letter_error = Some(error));
                            tokio::time::sleep(RETRY).await;
                            continue;
                        }
                    }
                }
                // As in Kafka, a wrong config does not stop the group.
                Err(remedy) => {
                    if let Some(suppressed) = may_log() {
                        tracing::error!(suppressed, ?group, %topic, partition, first = range.first, last = range.last, dead_letter_topic = name, remedy, "archived records without dead letters");
                    }
                    self.counters.dead_letters_dropped.inc_by(range.last.abs_diff(range.first) + 1);
                    (range.last, false)
                }
            };
            led.change(|loaded| {
                loaded.dead_letter_error = None;
                loaded.machine.complete_dead_letters(DeliveryRange { last, ..range }, cause, is_written);
            });
        }
    }

    /// Returns the dead-letter topic, or how to fix the configuration. Creates the topic if the settings allow it.
    async fn dead_letter_topic(&self, name: &str) -> Result<Arc<Topic>, String> {
        let settings = self.groups.settings.now();
        let prefix = &settings.config.errors_deadletterqueue_topic_name_prefix;
        if !name.starts_with(prefix) {
            return Err(format!(
                "use a topic whose name starts with {prefix:?} (errors.deadletterqueue.topic.name.prefix)"
            ));
        }
        let find = || {
            self.groups
                .metadata
                .image()
                .topic(name)
                .filter(|topic| topic.configs.get(ENABLE).is_some_and(|value| value == "true"))
                .cloned()
        };
        if find().is_none() {
            self.groups.metadata.is_up_to_date(|| self.groups.node.now_ms()).await;
            if settings.config.errors_deadletterqueue_auto_create_topics_enable {
                let configs = BTreeMap::from([(ENABLE.to_owned(), "true".to_owned())]);
                self.dead_letters.create(name, configs).await;
            }
        }
        find().ok_or_else(|| format!("create the topic, and set {ENABLE}=true on it"))
    }

    /// Writes one batch of letters from the start of the range. Returns the last offset that it covers.
    async fn write_next(
        &self,
        led: &Arc<LedSharePartition>,
        target: &Topic,
        letters: DeadLetters,
    ) -> Result<i64, String> {
        let groups = &self.groups;
        let config = TopicConfig::resolve(&target.configs, &groups.settings.now().settings);
        let may_compress =
            matches!(config.compression_type, CompressionType::Producer | CompressionType::Zstd);
        let (max_bytes, letters) = (
            config.max_message_bytes,
            DeadLetters { needs_key: config.cleanup_policy.compact, may_compress, ..letters },
        );
        let limits = (usize::try_from(max_bytes).unwrap_or(0), groups.settings.fixed.max_decompressed_bytes);
        let (source, wall_ms) = (led.clone(), groups.node.wall_ms());
        let read = letters.read(&groups.replicas, led).await.map_err(|error| error.to_string())?;
        let built =
            chronik_tasks::spawn_blocking(move || letters.build(&source, read, limits, wall_ms)).await;
        let (builder, last) = built.map_err(|error| error.to_string())??;
        let count = builder.count();
        if count > 0 {
            let index =
                led.partition.index % i32::try_from(target.partitions.len()).unwrap_or(i32::MAX).max(1);
            let leader = target.partitions.get(index).map_or(-1, |partition| partition.leader);
            let batch = builder.finish().map_err(|error| error.to_string())?;
            self.dead_letters.append(leader, (&target.name, index), batch).await?;
            self.counters.dead_letters.inc_by(count as u64);
        }
        Ok(last)
    }
}

/// Records that get dead letters.
#[derive(Clone, Copy)]
struct DeadLetters {
    range: DeliveryRange,
    cause: DeadLetterCause,
    /// Whether a letter has its record's key, value and headers.
    copies: bool,
    /// Whether the topic is compacted. A letter without a key then gets `TOPIC-PARTITION-OFFSET`.
    needs_key: bool,
    /// Whether the topic keeps a batch in Zstandard.
    may_compress: bool,
}

impl DeadLetters {
    /// Returns the first offset of the range that still exists, some batches from there, and the offset after them.
    async fn read(
        self,
        replicas: &Replicas,
        led: &LedSharePartition,
    ) -> Result<(i64, Bytes, i64), ReadError> {
        let from = self.range.first.max(led.partition.log_start());
        if from > self.range.last {
            return Ok((from, Bytes::new(), from));
        }
        let read = |upper_bound, max_bytes, at_least_one| {
            let request = ReadRequest {
                offset: from,
                max_bytes,
                upper_bound,
                at_least_one,
                is_committed: false,
                verifies: true,
            };
            replicas.reader().read_batches(&led.partition, request)
        };
        let (mut bytes, mut next_offset) = read(self.range.last + 1, READ_BYTES, false).await?;
        if next_offset <= from {
            (bytes, next_offset) = read(i64::MAX, 0, true).await?;
        }
        Ok((from, bytes, next_offset))
    }

    /// Builds a batch of at most `max_bytes`, and returns it with the last offset that it covers. Records that were
    /// deleted meanwhile, or cannot be decoded, get a letter without a copy.
    fn build(
        self,
        led: &LedSharePartition,
        (from, bytes, next_offset): (i64, Bytes, i64),
        (max_bytes, max_decompressed): (usize, usize),
        wall_ms: i64,
    ) -> Result<(BatchBuilder, i64), String> {
        let (range, own) = (self.range, OVERHEAD_BYTES + led.group.len());
        let (mut builder, mut next) = (BatchBuilder::new(BatchOptions::default()), range.first);
        // Adds the letters up to `last`, which is the offset of `record`. Returns whether all fit.
        let mut add_through = |last: i64, record: Option<&Record<'_>>| {
            while next <= last {
                let copy = match record.filter(|_| next == last) {
                    _ if !self.copies => Err(""),
                    None => Err(" The record was not copied: it is deleted or unreadable."),
                    Some(record) if own + record.encoded_size() > max_bytes => {
                        if !builder.is_empty() {
                            return Ok(false);
                        }
                        // It may fit alone and compressed.
                        let compressed = || {
                            let mut alone = BatchBuilder::new(BatchOptions {
                                encoding: Compression::Zstd.into(),
                                ..BatchOptions::default()
                            });
                            self.append(&mut alone, led, last, Ok(record), wall_ms).map(|()| alone)
                        };
                        if self.may_compress
                            && own + record.encoded_size() <= max_decompressed
                            && compressed()?.finish().is_ok_and(|batch| batch.len() <= max_bytes)
                        {
                            (builder, next) = (compressed()?, next + 1);
                            return Ok(false);
                        }
                        Err(" The record was not copied: it exceeds this topic's max.message.bytes.")
                    }
                    Some(record) => Ok(record),
                };
                if !builder.is_empty()
                    && builder.size() + own + copy.map_or(0, Record::encoded_size)
                        > max_bytes.min(BATCH_BYTES)
                {
                    return Ok(false);
                }
                self.append(&mut builder, led, next, copy, wall_ms)?;
                next += 1;
            }
            Ok::<_, String>(true)
        };
        'batches: {
            for records in Batches::new(&bytes).flatten().flat_map(|batch| batch.records(max_decompressed)) {
                for record in
                    records.iter().flatten().filter(|record| (from..=range.last).contains(&record.offset))
                {
                    if !add_through(record.offset, Some(&record))? {
                        break 'batches;
                    }
                }
            }
            add_through(if next_offset > from { range.last.min(next_offset - 1) } else { range.last }, None)?;
        }
        Ok((builder, next - 1))
    }

    /// `copy` is the record to copy, or what the letter says about its absence.
    fn append(
        self,
        builder: &mut BatchBuilder,
        led: &LedSharePartition,
        offset: i64,
        copy: Result<&Record<'_>, &str>,
        wall_ms: i64,
    ) -> Result<(), String> {
        let cause = match self.cause {
            DeadLetterCause::Rejected => "Offset rejected by client.",
            DeadLetterCause::DeliveryLimit => "Offset delivery count exceeded the threshold.",
        };
        let (copied, omission) = (copy.ok(), copy.err().unwrap_or_default());
        let own = [
            ("__dlq.errors.topic", led.partition.topic.to_string()),
            ("__dlq.errors.partition", led.partition.index.to_string()),
            ("__dlq.errors.offset", offset.to_string()),
            ("__dlq.errors.group", led.group.to_string()),
            ("__dlq.errors.delivery.count", self.range.deliveries.to_string()),
            ("__dlq.errors.message", format!("{cause}{omission}")),
        ];

        let headers =
            copied.into_iter().flat_map(|record| record.headers).map(|header| (header.key, header.value));
        let headers: Vec<_> =
            headers.chain(own.iter().map(|(key, value)| (key.as_bytes(), Some(value.as_bytes())))).collect();
        let (key, value) = copied.map_or((None, None), |record| (record.key, record.value));
        let position =
            self.needs_key.then(|| format!("{}-{}-{offset}", led.partition.topic, led.partition.index));
        builder
            .append(wall_ms, key.or(position.as_deref().map(str::as_bytes)), value, &headers)
            .map_err(|error| error.to_string())
    }
}
