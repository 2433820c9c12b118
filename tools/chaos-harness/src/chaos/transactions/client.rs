//! A transactional producer of librdkafka that goes on through every fault: it repeats what can be repeated,
//! and aborts what has to be aborted.

use crate::chaos::load;
use anyhow::{Context, Result};
use rdkafka::ClientConfig;
use rdkafka::consumer::ConsumerGroupMetadata;
use rdkafka::error::{KafkaError, RDKafkaErrorCode};
use rdkafka::producer::{BaseRecord, DefaultProducerContext, Producer, ThreadedProducer};
use rdkafka::topic_partition_list::TopicPartitionList;
use std::time::{Duration, Instant};

/// No fault lasts as long.
pub const TIMEOUT: Duration = Duration::from_secs(60);
/// Longer than any fault: a transaction that is at work is never aborted for its age.
const TRANSACTION_TIMEOUT_MS: &str = "120000";
const TRY: Duration = Duration::from_secs(5);
const PAUSE: Duration = Duration::from_millis(20);

pub struct Client(ThreadedProducer<DefaultProducerContext>);

/// How a transaction ended, and the client if it can go on.
pub struct Ended {
    pub is_committed: bool,
    pub client: Option<Client>,
}

impl Client {
    /// Takes over a transactional id: what another one left open ends.
    pub fn start(clients: &ClientConfig, id: &str) -> Result<Self> {
        let mut config = load::producer_config(clients);
        config
            .set("transactional.id", id)
            .set("transaction.timeout.ms", TRANSACTION_TIMEOUT_MS)
            .set("message.timeout.ms", TRANSACTION_TIMEOUT_MS)
            .set("linger.ms", "1");
        let client = Self(config.create().context("making a transactional producer")?);
        client.repeat(TIMEOUT, || client.0.init_transactions(TRY)).context("taking over the id")?;
        Ok(client)
    }

    pub fn begin(&self) -> Result<()> {
        self.0.begin_transaction().context("beginning a transaction")
    }

    pub fn send(&self, (topic, partition): (&str, i32), key: &str, value: &str) -> Result<()> {
        let record = BaseRecord::to(topic).partition(partition).key(key).payload(value);
        self.0.send(record).map_err(|(error, _)| error).context("sending")
    }

    /// Gives what was sent so much time to arrive. The library's own `flush` takes at least 100 ms.
    pub fn flush(&self, within: Duration) {
        let started = Instant::now();
        while self.0.in_flight_count() > 0 && !self.is_over() && started.elapsed() < within {
            std::thread::sleep(Duration::from_millis(1));
        }
    }

    /// Makes a group's offsets part of the transaction. False if it has to be aborted.
    pub fn send_offsets(&self, offsets: &TopicPartitionList, group: &ConsumerGroupMetadata) -> Result<bool> {
        let sent = self.repeat(TIMEOUT, || self.0.send_offsets_to_transaction(offsets, group, TRY));
        match sent {
            Err(error) if requires_abort(&error) => Ok(false),
            sent => sent.context("adding offsets").map(|()| true),
        }
    }

    /// Commits, or aborts where the library says that nothing else is left.
    pub fn commit(self) -> Result<Ended> {
        self.flush(TRY);
        match self.repeat(TIMEOUT, || self.0.commit_transaction(TRY)) {
            Ok(()) => Ok(Ended { is_committed: true, client: Some(self) }),
            Err(error) if requires_abort(&error) => self.abort(),
            Err(error) => Err(error).context("committing"),
        }
    }

    /// Commits, with too little time for it perhaps; whether that worked.
    pub fn commit_in_vain(&self, within: Duration) -> bool {
        self.0.commit_transaction(within).is_ok()
    }

    pub fn abort(self) -> Result<Ended> {
        let client = match self.repeat(TIMEOUT, || self.0.abort_transaction(TRY)) {
            Ok(()) => Some(self),
            // The library does not know whether its partitions were added before something failed. If they
            // were not, there is nothing to abort: it is told so, and takes that as the end of the client.
            Err(error) if error.rdkafka_error_code() == Some(RDKafkaErrorCode::InvalidTransactionalState) => {
                None
            }
            Err(error) => return Err(error).context("aborting"),
        };
        Ok(Ended { is_committed: false, client })
    }

    fn repeat(&self, within: Duration, call: impl Fn() -> Result<(), KafkaError>) -> Result<(), KafkaError> {
        let started = Instant::now();
        loop {
            match call() {
                Err(error) if is_retriable(&error) && !self.is_over() && started.elapsed() < within => {
                    std::thread::sleep(PAUSE);
                }
                done => return done,
            }
        }
    }

    /// Whether the client can't go on: another one has taken over, for example. What it was about to send
    /// again when it heard so, it neither sends nor gives up, and a flush would wait for that in vain.
    fn is_over(&self) -> bool {
        self.0.client().fatal_error().is_some()
    }
}

fn is_retriable(error: &KafkaError) -> bool {
    match error {
        KafkaError::Transaction(error) => error.is_retriable(),
        KafkaError::Flush(RDKafkaErrorCode::OperationTimedOut) => true,
        _ => false,
    }
}

fn requires_abort(error: &KafkaError) -> bool {
    matches!(error, KafkaError::Transaction(error) if error.txn_requires_abort())
}
