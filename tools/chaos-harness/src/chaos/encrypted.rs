//! A producer and a consumer that use TLS and SCRAM.
//!
//! They use Chronik's own client, because librdkafka is built without OpenSSL here. They reconnect continuously, so
//! that certificates and passwords are checked during rotation.

use super::cluster::Console;
use super::gaps::Acknowledgements;
use super::group_history::{GroupHistory, Positions, Shared};
use super::load::{Pace, partitions_in_turn};
use super::secured::{ENCRYPTED, Secured};
use super::{PARTITIONS, TOPIC};
use crate::crash::ledger::{DeliveryState, Ledger};
use crate::crash::record::{self, Identity};
use anyhow::{Context, Result};
use chronik_client::{Client, ClientOptions, Login, ReadOptions, Security};
use chronik_records::{BatchBuilder, BatchOptions};
use parking_lot::{Mutex, MutexGuard};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread::JoinHandle;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

const GROUP: &str = "chaos-encrypted";
/// Records per second. Each record is acknowledged before the next is sent.
const RATE: f64 = 50.0;
/// The client reconnects and authenticates again after this time.
const CONNECTED_FOR: Duration = Duration::from_secs(3);
/// Needed because a paused node never responds.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(3);
/// Longer than any fault or password rotation.
const AUTHENTICATION_TIMEOUT: Duration = Duration::from_secs(30);

/// The running client.
pub struct Encrypted {
    state: Arc<State>,
    threads: Vec<JoinHandle<()>>,
}

struct State {
    console: Console,
    secured: Arc<Secured>,
    producer: u16,
    seed: u64,
    ledger: Mutex<Ledger>,
    acknowledgements: Arc<Acknowledgements>,
    seen: Shared,
    authentications: AtomicU64,
    failures: Mutex<Vec<String>>,
    paused: AtomicBool,
    stop: AtomicBool,
}

impl Encrypted {
    /// Starts the client. `producer` is its index among all producers.
    pub fn start(
        console: &Console,
        secured: &Arc<Secured>,
        producer: u16,
        seed: u64,
        acknowledgements: &Arc<Acknowledgements>,
    ) -> Self {
        let state = Arc::new(State {
            console: console.clone(),
            secured: secured.clone(),
            producer,
            seed,
            ledger: Mutex::new(Ledger::new(PARTITIONS)),
            acknowledgements: acknowledgements.clone(),
            seen: GroupHistory::new(GROUP),
            authentications: AtomicU64::new(0),
            failures: Mutex::default(),
            paused: AtomicBool::new(false),
            stop: AtomicBool::new(false),
        });
        let run = |work: fn(&State) -> Result<()>| {
            let state = state.clone();
            std::thread::spawn(move || {
                if let Err(error) = work(&state) {
                    state.failure(format!("the TLS client failed: {error:#}"));
                }
            })
        };
        let threads = vec![run(write), run(read)];
        Self { state, threads }
    }

    /// Stops sending and waits for the response to the last record.
    pub fn finish_sending(&self, within: Duration) {
        self.state.paused.store(true, Ordering::SeqCst);
        let started = Instant::now();
        while started.elapsed() < within && self.ledger().unsettled() > 0 {
            std::thread::sleep(Duration::from_millis(10));
        }
    }

    /// Returns the ledger of sent records. Complete only after sending has finished.
    pub fn ledger(&self) -> MutexGuard<'_, Ledger> {
        self.state.ledger()
    }

    /// Returns the records consumed so far.
    pub fn seen(&self) -> &Shared {
        &self.state.seen
    }

    /// Returns the number of successful authentications.
    pub fn authentications(&self) -> u64 {
        self.state.authentications.load(Ordering::Relaxed)
    }

    /// Stops the client and returns its failures.
    pub fn stop(&mut self) -> Vec<String> {
        self.state.stop.store(true, Ordering::SeqCst);
        for thread in self.threads.drain(..) {
            let _ = thread.join();
        }
        std::mem::take(&mut *self.state.failures.lock())
    }
}

impl Drop for Encrypted {
    fn drop(&mut self) {
        self.state.stop.store(true, Ordering::SeqCst);
    }
}

impl State {
    fn ledger(&self) -> MutexGuard<'_, Ledger> {
        self.ledger.lock()
    }

    fn failure(&self, what: String) {
        self.failures.lock().push(what);
    }

    fn is_stopped(&self) -> bool {
        self.stop.load(Ordering::SeqCst)
    }

    /// Connects and authenticates with the current password and CA certificates.
    async fn authenticate(&self) -> Result<Client> {
        let file = self.secured.password_file(ENCRYPTED);
        let password = std::fs::read_to_string(&file).with_context(|| format!("reading {file}"))?;
        let login = Login::new("SCRAM-SHA-512".parse()?, ENCRYPTED, password.trim().into());
        let trust = chronik_client::TrustStore {
            source: chronik_client::TlsSource::File(self.secured.authorities().into()),
            password: None,
        };
        let tls = chronik_client::ClientTls { trust: Some(trust), ..Default::default() };
        let options = ClientOptions {
            bootstrap: self.console.bootstrap.clone(),
            connect_timeout: Duration::from_millis(1500),
            request_timeout: RESPONSE_TIMEOUT,
            security: Security::new(Some(&tls), Some(login))?,
            ..ClientOptions::default()
        };
        let client = Client::connect(options).await?;
        self.authentications.fetch_add(1, Ordering::Relaxed);
        Ok(client)
    }
}

/// A client that reconnects periodically and after an error.
struct ReconnectingClient<'a> {
    state: &'a State,
    client: Option<(Client, Instant)>,
    connected_at: Instant,
}

impl<'a> ReconnectingClient<'a> {
    fn new(state: &'a State) -> Self {
        Self { state, client: None, connected_at: Instant::now() }
    }

    /// Returns `None` while authentication fails. Brief failures are expected: a password changes before its file does.
    async fn get(&mut self) -> Option<Client> {
        if let Some((client, _)) = self.client.as_ref().filter(|(_, since)| since.elapsed() < CONNECTED_FOR) {
            return Some(client.clone());
        }
        match self.state.authenticate().await {
            Ok(client) => {
                self.connected_at = Instant::now();
                self.client = Some((client.clone(), self.connected_at));
                Some(client)
            }
            Err(error) => {
                if self.connected_at.elapsed() > AUTHENTICATION_TIMEOUT {
                    self.connected_at = Instant::now();
                    let seconds = AUTHENTICATION_TIMEOUT.as_secs();
                    self.state.failure(format!("failed to authenticate over TLS for {seconds} s: {error:#}"));
                }
                tokio::time::sleep(Duration::from_millis(100)).await;
                None
            }
        }
    }

    fn failed(&mut self) {
        self.client = None;
    }
}

fn write(state: &State) -> Result<()> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    runtime.block_on(async {
        let mut fresh = ReconnectingClient::new(state);
        let mut partitions = partitions_in_turn(state.producer);
        let mut pace = Pace::new(RATE);
        while !state.is_stopped() {
            for partition in partitions.by_ref().take(pace.due()) {
                if state.paused.load(Ordering::SeqCst) {
                    break;
                }
                let Some(client) = fresh.get().await else { break };
                if !send_one(state, &client, partition).await? {
                    fresh.failed();
                }
            }
            tokio::time::sleep(pace.until_next()).await;
        }
        Ok(())
    })
}

/// Returns false if the record was not acknowledged, in which case it may or may not be in the log.
async fn send_one(state: &State, client: &Client, partition: usize) -> Result<bool> {
    let sequence = {
        let mut ledger = state.ledger();
        let sequence = ledger.next(partition);
        ledger.sent(partition);
        sequence
    };
    let identity = Identity { producer: state.producer, target: partition as u16, sequence };
    let bytes = record::encode(state.seed, identity);
    let now_ms = SystemTime::now().duration_since(UNIX_EPOCH)?.as_millis() as i64;
    let mut batch = BatchBuilder::new(BatchOptions::default());
    batch.append(now_ms, Some(&state.producer.to_be_bytes()), Some(&bytes), &[])?;
    let sent = client.produce(TOPIC, partition as i32, batch.finish()?, -1, RESPONSE_TIMEOUT).await;
    let fate = match &sent {
        Ok(appended) => {
            state.acknowledgements.acknowledged(partition);
            DeliveryState::Acknowledged(appended.base_offset)
        }
        Err(_) => {
            state.acknowledgements.failed();
            DeliveryState::Failed
        }
    };
    state.ledger().settled(partition, sequence, fate);
    Ok(sent.is_ok())
}

fn read(state: &State) -> Result<()> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    runtime.block_on(async {
        let mut fresh = ReconnectingClient::new(state);
        let mut next: BTreeMap<i32, i64> = (0..PARTITIONS as i32).map(|partition| (partition, 0)).collect();
        let mut positions = Positions::new();
        let options = ReadOptions { max_wait: Duration::from_millis(200), ..ReadOptions::default() };
        while !state.is_stopped() {
            let Some(client) = fresh.get().await else { continue };
            let mut reader = client.read(TOPIC, next.clone(), options.clone());
            let read = reader.poll(|partition, record| {
                let checksum = crc32c::crc32c(record.value.unwrap_or_default());
                state.seen.lock().given(&mut positions, partition, record.offset, checksum);
                true
            });
            if read.await.is_err() {
                fresh.failed();
            }
            next.clone_from(reader.positions());
        }
        Ok(())
    })
}
