//! The index test: loads a searchable topic, runs `kill -9` at a random moment during indexing, sometimes corrupts a
//! file, restarts, and compares the index with everything that was sent.

use crate::admin::{self, Topic};
use crate::crash::Args;
use crate::keyed::poll_until;
use crate::progress;
use crate::search::{self, SearchResponse};
use anyhow::{Context, Result, bail, ensure};
use chronik_base::Random;
use chronik_node_launcher::{Node, chronik, free_address};
use parking_lot::Mutex;
use rdkafka::ClientContext;
use rdkafka::error::KafkaError;
use rdkafka::message::{DeliveryResult, Message};
use rdkafka::producer::{BaseProducer, BaseRecord, Producer, ProducerContext};
use serde::Serialize;
use std::path::Path;
use std::time::{Duration, Instant};

const TOPIC: &str = "searched";
const PARTITIONS: i32 = 3;
/// The number of individual record lookups per round.
const LOOKUPS: usize = 30;
/// The maximum time for the index to catch up on a busy machine.
const INDEXED_WITHIN: Duration = Duration::from_secs(120);

#[derive(Serialize, Default)]
struct Summary {
    seed: u64,
    rounds: u32,
    kills: u32,
    damaged_files: u32,
    records: usize,
    lookups: usize,
    /// The longest time from the end of startup until all records were searchable.
    indexed_ms_max: u128,
    seconds: f64,
}

/// Runs the rounds. An error describes where the index and the log differ.
pub fn run(args: &Args) -> Result<bool> {
    let seed = args.seed.unwrap_or_else(chronik_base::random::u64);
    eprintln!("index: seed {seed}, {} rounds", args.rounds);
    let home = tempfile::Builder::new()
        .prefix("chronik-index-")
        .tempdir()
        .context("creating a temporary directory")?;
    let mut broker =
        Node::new(chronik(&args.broker).arg("standalone"), &free_address()?, &home.path().join("broker"))?;
    let mut summary = Summary { seed, ..Summary::default() };
    if let Err(error) = rounds(args, seed, &mut broker, &mut summary) {
        let kept = home.keep();
        eprintln!("index: failed in round {}, repeat with --seed {seed}: {error:#}", summary.rounds);
        eprintln!("index: data and the broker's log are kept in {}", kept.display());
        return Ok(false);
    }
    if args.json {
        println!("{}", serde_json::to_string(&summary)?);
    } else {
        println!(
            "{} rounds, {} kills, {} corrupted files: all {} records were found each time, at most {} \
             ms after startup",
            summary.rounds, summary.kills, summary.damaged_files, summary.records, summary.indexed_ms_max
        );
    }
    Ok(true)
}

fn rounds(args: &Args, seed: u64, broker: &mut Node, summary: &mut Summary) -> Result<()> {
    let started = Instant::now();
    let mut random = Random::new(seed);
    let bar = progress::bar(args.rounds.into(), "{wide_bar} round {pos}/{len}  {msg}");
    broker.start()?;
    let settings = [("search.enabled", "true"), ("segment.bytes", "1048576")];
    let topic = Topic { name: TOPIC, partitions: PARTITIONS, settings: &settings };
    admin::create_topics(broker.address(), &[topic])?;
    let mut load = Load::new(broker.address())?;
    for round in 1..=args.rounds {
        summary.rounds = round;
        let before = load.sent;
        load.send(round, Duration::from_millis(random.within(50..800)));
        broker.check_running()?;
        broker.kill()?;
        summary.kills += 1;
        if random.chance(19) && damage(&broker.data_dir().join("search"), &mut random)? {
            summary.damaged_files += 1;
        }
        // Recovery must also survive a kill.
        while random.chance(35) {
            broker.spawn()?;
            std::thread::sleep(Duration::from_millis(random.within(1..600)));
            broker.kill()?;
            summary.kills += 1;
        }
        broker.start()?;
        let ready = Instant::now();
        load.producer.flush(INDEXED_WITHIN).context("waiting for acknowledgements")?;
        let index = Index { address: broker.address().to_owned() };
        index.wait(load.sent)?;
        summary.indexed_ms_max = summary.indexed_ms_max.max(ready.elapsed().as_millis());
        index.expect_count(&format!("round:{round}"), load.sent - before)?;
        let places = load.producer.context().places.lock();
        for lookup in 0..LOOKUPS.min(load.sent) {
            let among = if lookup % 2 == 0 && before < load.sent { before..load.sent } else { 0..load.sent };
            let record = among.start + random.index(among.len());
            let Some(place) = places.get(record).copied().flatten() else {
                bail!("record {record} was not acknowledged")
            };
            index.expect_at(record, place)?;
            summary.lookups += 1;
        }
        summary.records = load.sent;
        bar.set_message(format!("{} records", load.sent));
        bar.inc(1);
    }
    bar.finish_and_clear();
    summary.seconds = started.elapsed().as_secs_f64();
    Ok(())
}

/// Corrupts a byte of a file under `folder`, or removes the file. Returns false if there is no file.
fn damage(folder: &Path, random: &mut Random) -> Result<bool> {
    let mut files = Vec::new();
    let mut folders = vec![folder.to_owned()];
    while let Some(folder) = folders.pop() {
        let Ok(entries) = std::fs::read_dir(&folder) else { continue };
        for entry in entries {
            let entry = entry?;
            if entry.file_type()?.is_dir() { &mut folders } else { &mut files }.push(entry.path());
        }
    }
    files.sort();
    if files.is_empty() {
        return Ok(false);
    }
    let file = files.swap_remove(random.index(files.len()));
    let mut bytes = std::fs::read(&file).with_context(|| format!("reading {}", file.display()))?;
    if bytes.is_empty() || random.one_in(2) {
        std::fs::remove_file(&file)
    } else {
        let at = random.index(bytes.len());
        bytes[at] ^= 1 << random.below(8);
        std::fs::write(&file, bytes)
    }
    .with_context(|| format!("corrupting {}", file.display()))?;
    Ok(true)
}

/// A partition and an offset.
type RecordLocation = (i32, i64);

/// The location of each record.
#[derive(Default)]
struct RecordLocations {
    places: Mutex<Vec<Option<RecordLocation>>>,
}

impl ClientContext for RecordLocations {
    // Connection errors are expected in this test.
    fn error(&self, _error: KafkaError, _reason: &str) {}
}

impl ProducerContext for RecordLocations {
    type DeliveryOpaque = usize;

    fn delivery(&self, result: &DeliveryResult<'_>, record: usize) {
        if let Ok(message) = result
            && let Some(place) = self.places.lock().get_mut(record)
        {
            *place = Some((message.partition(), message.offset()));
        }
    }
}

/// One idempotent producer, so the log contains exactly the records that it sent.
struct Load {
    producer: BaseProducer<RecordLocations>,
    sent: usize,
}

impl Load {
    fn new(bootstrap: &str) -> Result<Self> {
        let mut config = admin::client_config(bootstrap);
        config.set("enable.idempotence", "true").set("linger.ms", "2").set("message.timeout.ms", "120000");
        let producer =
            config.create_with_context(RecordLocations::default()).context("creating the producer")?;
        Ok(Self { producer, sent: 0 })
    }

    /// Sends about 25,000 records per second for the given time.
    fn send(&mut self, round: u32, lasts: Duration) {
        const BURST: usize = 50;
        let started = Instant::now();
        while started.elapsed() < lasts {
            {
                let mut places = self.producer.context().places.lock();
                places.resize(self.sent + BURST, None);
            }
            for _ in 0..BURST {
                let value = format!(
                    "{{\"id\":\"r{}\",\"round\":{round},\"text\":\"sent in round {round} to be found again\"}}",
                    self.sent
                );
                let record = BaseRecord::<(), str, usize>::with_opaque_to(TOPIC, self.sent)
                    .partition((self.sent % PARTITIONS as usize) as i32)
                    .payload(&value);
                if self.producer.send(record).is_err() {
                    // The queue is full, which is enough for one round.
                    return;
                }
                self.sent += 1;
            }
            poll_until(&self.producer, Instant::now() + Duration::from_millis(2));
        }
    }
}

/// The index, accessed through the public API.
struct Index {
    address: String,
}

impl Index {
    fn search(&self, query: &str) -> Result<SearchResponse> {
        search::query(&self.address, TOPIC, query)
    }

    /// Waits until the index reports that it covers all `records`.
    fn wait(&self, records: usize) -> Result<()> {
        let started = Instant::now();
        loop {
            let response = self.search("*")?;
            if response.is_of_all(records) {
                ensure!(response.count == records, "found {} of {records} records", response.count);
                return Ok(());
            }
            let waited = started.elapsed();
            ensure!(waited < INDEXED_WITHIN, "the index did not catch up within {} s", waited.as_secs());
            std::thread::sleep(Duration::from_millis(20));
        }
    }

    fn expect_count(&self, query: &str, count: usize) -> Result<()> {
        let found = self.search(query)?.count;
        ensure!(found == count, "{query} found {found} records, expected {count}");
        Ok(())
    }

    fn expect_at(&self, record: usize, place: RecordLocation) -> Result<()> {
        let response = self.search(&format!("id:r{record}"))?;
        let found: Vec<RecordLocation> =
            response.hits.iter().map(|hit| (hit.partition, hit.offset)).collect();
        ensure!(found == [place], "record {record} is at {place:?}, but was found at {found:?}");
        Ok(())
    }
}
