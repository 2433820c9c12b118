//! Helpers for this suite: clients with short timeouts, and bounded loops.

use crate::chronik::bootstrap;
use chronik_base::Random;
use rdkafka::admin::{AdminClient, AdminOptions, NewTopic, TopicReplication};
use rdkafka::client::DefaultClientContext;
use rdkafka::consumer::{Consumer, StreamConsumer};
use rdkafka::error::{KafkaError, RDKafkaErrorCode};
use rdkafka::message::OwnedMessage;
use rdkafka::producer::future_producer::Delivery;
use rdkafka::producer::{FutureProducer, FutureRecord};
use rdkafka::{ClientConfig, Message, Offset, TopicPartitionList};
use std::ops::Range;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::{Duration, SystemTime, UNIX_EPOCH};
use tokio::time::timeout;

/// The timeout for every wait, generous enough for a busy machine.
pub const LONG: Duration = Duration::from_secs(60);

/// Returns a configuration with the broker's address and these settings.
pub fn config(settings: &[(&str, &str)]) -> ClientConfig {
    let mut config = ClientConfig::new();
    config.set("bootstrap.servers", bootstrap());
    for (key, value) in settings {
        config.set(*key, *value);
    }
    config
}

/// Returns a name for a test's topics and groups that is unique across runs.
pub fn unique(test: &str) -> String {
    static COUNT: AtomicU32 = AtomicU32::new(0);
    let now = SystemTime::now().duration_since(UNIX_EPOCH).map(|since| since.as_nanos()).unwrap_or_default();
    format!("{test}-{now:x}-{}", COUNT.fetch_add(1, Ordering::Relaxed))
}

pub fn admin() -> AdminClient<DefaultClientContext> {
    config(&[]).create().unwrap()
}

pub fn options() -> AdminOptions {
    AdminOptions::new().request_timeout(Some(LONG)).operation_timeout(Some(LONG))
}

/// Creates a topic and returns its name, which starts with the test's name.
pub async fn create(test: &str, partitions: i32, settings: &[(&str, &str)]) -> String {
    let topic = unique(test);
    let new = NewTopic::new(&topic, partitions, TopicReplication::Fixed(1));
    let new = settings.iter().fold(new, |new, (key, value)| new.set(key, value));
    assert_eq!(create_error(&new).await, None);
    topic
}

/// Tries to create a topic. Returns the error, or `None` on success.
pub async fn create_error(new: &NewTopic<'_>) -> Option<RDKafkaErrorCode> {
    let results = admin().create_topics([new], &options()).await.unwrap();
    assert_eq!(results.len(), 1);
    results.into_iter().find_map(Result::err).map(|(_, code)| code)
}

pub fn producer(settings: &[(&str, &str)]) -> FutureProducer {
    let mut all = vec![("linger.ms", "0"), ("message.timeout.ms", "60000")];
    all.extend(settings);
    config(&all).create().unwrap()
}

/// Sends all values at once and returns their locations, or the first error.
pub async fn produce(
    producer: &FutureProducer,
    topic: &str,
    values: &[Vec<u8>],
) -> Result<Vec<Delivery>, KafkaError> {
    let mut sent = Vec::new();
    for value in values {
        let record = FutureRecord::<(), _>::to(topic).payload(value);
        sent.push(producer.send_result(record).map_err(|(error, _)| error)?);
    }
    let mut delivered = Vec::new();
    for delivery in sent {
        delivered.push(delivery.await.unwrap().map_err(|(error, _)| error)?);
    }
    Ok(delivered)
}

/// Returns a group member that commits manually.
pub fn consumer(group: &str, settings: &[(&str, &str)]) -> StreamConsumer {
    let mut all = vec![
        ("group.id", group),
        ("enable.auto.commit", "false"),
        ("auto.offset.reset", "earliest"),
        ("session.timeout.ms", "10000"),
        ("heartbeat.interval.ms", "200"),
    ];
    all.extend(settings);
    config(&all).create().unwrap()
}

/// Returns a consumer assigned to these partitions and offsets.
pub fn assigned(topic: &str, partitions: &[(i32, Offset)], settings: &[(&str, &str)]) -> StreamConsumer {
    let consumer = consumer("unused", settings);
    consumer.assign(&list(topic, partitions)).unwrap();
    consumer
}

/// Reads `count` records from the start of partition 0.
pub async fn read_from_start(topic: &str, count: usize) -> Vec<OwnedMessage> {
    read(&assigned(topic, &[(0, Offset::Beginning)], &[]), count).await
}

/// Reads the next messages from a consumer with an assignment or a subscription.
pub async fn read(consumer: &StreamConsumer, count: usize) -> Vec<OwnedMessage> {
    let mut found = Vec::new();
    while found.len() < count {
        let message = timeout(LONG, consumer.recv()).await;
        let message = message.unwrap_or_else(|_| panic!("{} of {count} messages came", found.len()));
        found.push(message.unwrap().detach());
    }
    found
}

pub fn list(topic: &str, partitions: &[(i32, Offset)]) -> TopicPartitionList {
    let mut list = TopicPartitionList::new();
    for (partition, offset) in partitions {
        list.add_partition_offset(topic, *partition, *offset).unwrap();
    }
    list
}

pub fn payloads(messages: &[OwnedMessage]) -> Vec<Vec<u8>> {
    messages.iter().map(|message| message.payload().unwrap().to_vec()).collect()
}

pub fn offsets(delivered: &[Delivery]) -> Vec<i64> {
    delivered.iter().map(|delivery| delivery.offset).collect()
}

/// Returns the numbers as text.
pub fn numbered(range: Range<u32>) -> Vec<Vec<u8>> {
    range.map(|number| number.to_string().into_bytes()).collect()
}

/// Returns deterministic incompressible bytes.
pub fn noise(length: usize, seed: u64) -> Vec<u8> {
    let mut random = Random::new(seed);
    let mut bytes = vec![0; length];
    random.fill(&mut bytes);
    bytes
}
