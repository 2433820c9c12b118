//! Produces transfers with librdkafka, one per transaction.
//!
//! Some transactions are aborted on purpose. Sometimes a producer is dropped mid-transaction and another takes over its
//! transactional id. The first may then return as a zombie and try to continue.

use super::BANK;
use super::bank::{Id, Ledger, Leg, Outcome};
use super::client::Client;
use crate::chaos::load::Pace;
use anyhow::{Result, bail};
use chronik_base::Random;
use rdkafka::ClientConfig;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

const PRODUCERS: u16 = 2;
/// Transfers per second for each producer.
const RATE: f64 = 15.0;
const ACCOUNTS: u32 = 60;
const LEGS: std::ops::Range<u64> = 2..6;
const AMOUNT: i64 = 1000;
/// Slower transfers are printed, for correlation with the node logs.
const WORTH_A_LINE: Duration = Duration::from_secs(5);

/// The running transfer producers.
pub struct TransferProducers {
    stop: Arc<AtomicBool>,
    threads: Vec<JoinHandle<(Ledger, Vec<String>)>>,
}

impl TransferProducers {
    pub fn start(clients: &ClientConfig, seed: u64) -> Self {
        let stop = Arc::<AtomicBool>::default();
        let threads = (0..PRODUCERS).map(|number| {
            let producer = TransferProducer {
                number,
                clients: clients.clone(),
                random: Random::new(seed ^ u64::from(number) << 32),
                ledger: Ledger::default(),
            };
            let stop = stop.clone();
            std::thread::spawn(move || producer.work(&stop))
        });
        Self { threads: threads.collect(), stop }
    }

    /// Lets each producer finish its transfer. Returns the combined ledger and the failures.
    pub fn finish(&mut self) -> (Ledger, Vec<String>) {
        self.stop.store(true, Ordering::SeqCst);
        let (mut ledger, mut failures) = (Ledger::default(), Vec::new());
        for thread in self.threads.drain(..) {
            if let Ok((done, failed)) = thread.join() {
                ledger.append(done);
                failures.extend(failed);
            }
        }
        (ledger, failures)
    }
}

impl Drop for TransferProducers {
    fn drop(&mut self) {
        self.stop.store(true, Ordering::SeqCst);
    }
}

struct TransferProducer {
    number: u16,
    clients: ClientConfig,
    random: Random,
    ledger: Ledger,
}

impl TransferProducer {
    fn work(mut self, stop: &AtomicBool) -> (Ledger, Vec<String>) {
        let mut failures = Vec::new();
        let mut pace = Pace::new(RATE);
        let (mut client, mut next) = (None, 0);
        while !stop.load(Ordering::SeqCst) {
            for _ in 0..pace.due() {
                let started = Instant::now();
                let outcome = self.transfer(&mut client, (self.number, next));
                self.ledger.took(started.elapsed());
                if started.elapsed() > WORTH_A_LINE {
                    let (number, took) = (self.number, started.elapsed().as_secs_f64());
                    eprintln!("chaos:            transfer {next} of producer {number} took {took:.1} s");
                }
                next += 1;
                if let Err(error) = outcome {
                    failures.push(format!(
                        "transfer producer {}, transfer {}: {error:#}",
                        self.number,
                        next - 1
                    ));
                    client = None;
                }
            }
            std::thread::sleep(pace.until_next());
        }
        // Ends any transaction that the last client left open.
        if let Err(error) = self.client() {
            failures.push(format!("transfer producer {}: {error:#}", self.number));
        }
        (self.ledger, failures)
    }

    fn client(&self) -> Result<Client> {
        Client::start(&self.clients, &format!("chaos-transfer-{}", self.number))
    }

    /// Runs one transfer in a randomly chosen way. Leaves `client` empty if the client was dropped.
    fn transfer(&mut self, client: &mut Option<Client>, id: Id) -> Result<()> {
        let legs = self.draw(id);
        // The outcome is unknown until determined below.
        self.ledger.ended(id, legs.clone(), Outcome::Unknown);
        let producer = match client.take() {
            Some(producer) => producer,
            None => self.client()?,
        };
        producer.begin()?;
        let (before, after) = legs.split_at(self.random.index(legs.len() + 1));
        let is_sent = send(&producer, before).is_ok();
        let (outcome, stays) = match self.random.below(100) {
            // Drop the client with an open transaction.
            0..4 => (Outcome::Aborted, None),
            // A new producer with the same id fences this one before it continues.
            4..8 => {
                producer.flush(Duration::from_millis(self.random.below(50)));
                let successor = self.client()?;
                // Writes of the fenced producer must not be visible either.
                let _ = send(&producer, after);
                if producer.commit().is_ok_and(|ended| ended.is_committed) {
                    bail!("a producer committed after another one had taken over its transactional id");
                }
                (Outcome::Aborted, Some(successor))
            }
            // Drop the client during the commit.
            8..12 if is_sent && send(&producer, after).is_ok() => {
                match producer.commit_in_vain(Duration::from_millis(self.random.below(20))) {
                    true => (Outcome::Committed, Some(producer)),
                    false => (Outcome::Unknown, None),
                }
            }
            28.. if is_sent && send(&producer, after).is_ok() => {
                let ended = producer.commit()?;
                (if ended.is_committed { Outcome::Committed } else { Outcome::Aborted }, ended.client)
            }
            // Abort on purpose, or because the client rejects further records in this transaction.
            _ => {
                producer.flush(Duration::from_millis(self.random.below(50)));
                (Outcome::Aborted, producer.abort()?.client)
            }
        };
        self.ledger.ended(id, legs, outcome);
        *client = stays;
        Ok(())
    }

    /// Draws a transfer between accounts on different partitions, sorted by account. The amounts sum to zero.
    fn draw(&mut self, id: Id) -> Vec<Leg> {
        let (_, partitions) = BANK;
        let count = self.random.within(LEGS) as usize;
        let mut places: Vec<u32> = (0..partitions as u32).collect();
        self.random.shuffle(&mut places);
        places.truncate(count);
        places.sort_unstable();
        let mut left = 0;
        let mut legs: Vec<Leg> = places
            .into_iter()
            .map(|place| {
                let account = place
                    + partitions as u32 * self.random.below(u64::from(ACCOUNTS / partitions as u32)) as u32;
                let amount = self.random.within_signed(-AMOUNT..AMOUNT + 1);
                left += amount;
                Leg { id, account, amount }
            })
            .collect();
        if let Some(last) = legs.last_mut() {
            last.amount -= left;
        }
        legs.sort_by_key(|leg| leg.account);
        legs
    }
}

fn send(client: &Client, legs: &[Leg]) -> Result<()> {
    let (topic, partitions) = BANK;
    for leg in legs {
        let partition = leg.account as i32 % partitions;
        client.send((topic, partition), &leg.account.to_string(), &leg.to_string())?;
    }
    Ok(())
}
