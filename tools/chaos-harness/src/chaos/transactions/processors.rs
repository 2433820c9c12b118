//! A librdkafka group that consumes transfers and writes an output for each, in one transaction with the group's
//! offsets. Members are dropped at arbitrary points and restart with the same transactional ids.

use super::client::Client;
use super::history::Topic;
use super::{BANK, once, panicked};
use anyhow::{Context, Result};
use chronik_base::Random;
use rdkafka::consumer::{BaseConsumer, Consumer, ConsumerContext, Rebalance};
use rdkafka::error::KafkaError;
use rdkafka::topic_partition_list::{Offset, TopicPartitionList};
use rdkafka::{ClientConfig, ClientContext, Message};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

pub const OUTPUT: Topic = ("chaos-processed", 4);
const GROUP: &str = "chaos-processors";
const MEMBERS: u64 = 2;
/// A member's lifetime, in milliseconds.
const STAYS: std::ops::Range<u64> = 3_000..15_000;
/// The maximum number of records per transaction.
const BATCH: usize = 100;
const BATCH_WITHIN: Duration = Duration::from_millis(100);

/// The running group.
pub struct Processors {
    state: Arc<State>,
    threads: Vec<JoinHandle<Result<()>>>,
}

#[derive(Default)]
struct State {
    stop: AtomicBool,
    starts: AtomicUsize,
}

impl Processors {
    pub fn start(clients: &ClientConfig, seed: u64) -> Self {
        let state = Arc::<State>::default();
        let threads = (0..MEMBERS).map(|number| {
            let (clients, state) = (clients.clone(), state.clone());
            let mut random = Random::new(seed ^ (number + 100) << 32);
            std::thread::spawn(move || {
                while !state.stop.load(Ordering::SeqCst) {
                    state.starts.fetch_add(1, Ordering::Relaxed);
                    let until = Instant::now() + Duration::from_millis(random.within(STAYS));
                    let mut member = Member::start(&clients, number)?;
                    while Instant::now() < until && !state.stop.load(Ordering::SeqCst) {
                        if !member.step(&mut random)? {
                            break;
                        }
                    }
                }
                // Ends any transaction that the last client left open.
                Client::start(&clients, &id(number)).map(drop)
            })
        });
        Self { threads: threads.collect(), state }
    }

    /// Returns the number of member starts.
    pub fn starts(&self) -> usize {
        self.state.starts.load(Ordering::Relaxed)
    }

    /// Stops the group and returns its failures.
    pub fn finish(&mut self) -> Vec<String> {
        self.state.stop.store(true, Ordering::SeqCst);
        let ended = self.threads.drain(..).map(|thread| thread.join().unwrap_or_else(|_| panicked()));
        ended.filter_map(Result::err).map(|error| format!("{GROUP}: {error:#}")).collect()
    }
}

impl Drop for Processors {
    fn drop(&mut self) {
        self.state.stop.store(true, Ordering::SeqCst);
    }
}

fn id(number: u64) -> String {
    format!("{GROUP}-{number}")
}

struct Member {
    consumer: BaseConsumer<Rebalances>,
    client: Option<Client>,
}

/// Counts rebalances. Records read before a rebalance may now belong to another member.
#[derive(Default)]
struct Rebalances(AtomicUsize);

impl ClientContext for Rebalances {
    fn error(&self, _error: KafkaError, _reason: &str) {}
    fn log(&self, _level: rdkafka::config::RDKafkaLogLevel, _facility: &str, _message: &str) {}
}

impl ConsumerContext for Rebalances {
    fn pre_rebalance(&self, _consumer: &BaseConsumer<Self>, _rebalance: &Rebalance<'_>) {
        self.0.fetch_add(1, Ordering::SeqCst);
    }
}

/// One record: partition, offset, key and value.
type Read = (i32, i64, String, String);

impl Member {
    fn start(clients: &ClientConfig, number: u64) -> Result<Self> {
        let client = Client::start(clients, &id(number))?;
        let mut config = clients.clone();
        config
            .set("group.id", GROUP)
            .set("enable.auto.commit", "false")
            .set("auto.offset.reset", "earliest")
            .set("isolation.level", "read_committed")
            // Members restart every few seconds. One that failed to leave must not delay its successors.
            .set("session.timeout.ms", "6000")
            .set("heartbeat.interval.ms", "500");
        let consumer: BaseConsumer<Rebalances> =
            config.create_with_context(Rebalances::default()).context("creating a group member")?;
        consumer.subscribe(&[BANK.0]).context("subscribing")?;
        Ok(Self { consumer, client: Some(client) })
    }

    /// Processes the available records. Returns false if the member must be restarted.
    fn step(&mut self, random: &mut Random) -> Result<bool> {
        let batch = self.read();
        if batch.is_empty() {
            return Ok(true);
        }
        let Some(client) = self.client.take() else { return Ok(false) };
        client.begin()?;
        if random.chance(3) {
            // Drop the client with the batch partly written.
            let _ = write(&client, &batch[..random.index(batch.len())]);
            client.flush(Duration::from_millis(random.below(50)));
            return Ok(false);
        }
        let group = self.consumer.group_metadata().context("the consumer has no group")?;
        let is_whole =
            write(&client, &batch).is_ok() && client.send_offsets(&next_offsets(&batch)?, &group)?;
        let ended = if is_whole && !random.chance(3) { client.commit()? } else { client.abort()? };
        self.client = ended.client;
        Ok((ended.is_committed || self.go_back(&batch)) && self.client.is_some())
    }

    fn read(&self) -> Vec<Read> {
        let (started, rebalances) = (Instant::now(), &self.consumer.context().0);
        let mut batch = Vec::new();
        while batch.len() < BATCH && started.elapsed() < BATCH_WITHIN {
            let before = rebalances.load(Ordering::SeqCst);
            let polled = self.consumer.poll(BATCH_WITHIN.saturating_sub(started.elapsed()));
            if rebalances.load(Ordering::SeqCst) != before {
                batch.clear();
            }
            if let Some(Ok(message)) = polled {
                let text =
                    |bytes: Option<&[u8]>| String::from_utf8_lossy(bytes.unwrap_or_default()).into_owned();
                let (key, value) = (text(message.key()), text(message.payload()));
                batch.push((message.partition(), message.offset(), key, value));
            }
        }
        batch
    }

    /// Seeks back to the uncommitted records. Returns false if that fails. Has no effect on a revoked partition, whose
    /// new owner starts at the committed offset.
    fn go_back(&self, batch: &[Read]) -> bool {
        let mut first = BTreeMap::new();
        for (partition, offset, ..) in batch {
            first.entry(*partition).or_insert(*offset);
        }
        first.into_iter().all(|(partition, offset)| {
            let offset = Offset::Offset(offset);
            self.consumer.seek(BANK.0, partition, offset, Duration::from_secs(5)).is_ok()
        })
    }
}

/// Returns the offsets to commit after a batch.
fn next_offsets(batch: &[Read]) -> Result<TopicPartitionList> {
    let next: BTreeMap<i32, i64> =
        batch.iter().map(|(partition, offset, ..)| (*partition, offset + 1)).collect();
    let mut offsets = TopicPartitionList::new();
    for (partition, offset) in next {
        offsets.add_partition_offset(BANK.0, partition, Offset::Offset(offset))?;
    }
    Ok(offsets)
}

fn write(client: &Client, batch: &[Read]) -> Result<()> {
    let (topic, partitions) = OUTPUT;
    for (partition, offset, key, value) in batch {
        let to = (topic, (partition + 1) % partitions);
        client.send(to, key, &once::processed(*partition, *offset, value))?;
    }
    Ok(())
}
