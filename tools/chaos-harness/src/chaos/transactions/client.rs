//! A librdkafka transactional producer that survives every fault: it retries retriable errors and aborts on abortable
//! ones.

use crate::chaos::load;
use anyhow::{Context, Result};
use rdkafka::ClientConfig;
use rdkafka::consumer::ConsumerGroupMetadata;
use rdkafka::error::{KafkaError, RDKafkaErrorCode};
use rdkafka::producer::{BaseRecord, DefaultProducerContext, Producer, ThreadedProducer};
use rdkafka::topic_partition_list::TopicPartitionList;
use std::time::{Duration, Instant};

/// Longer than any fault.
pub const TIMEOUT: Duration = Duration::from_secs(60);
/// Longer than any fault, so that an active transaction never times out.
const TRANSACTION_TIMEOUT_MS: &str = "120000";
const TRY: Duration = Duration::from_secs(5);
const PAUSE: Duration = Duration::from_millis(20);

pub struct Client(ThreadedProducer<DefaultProducerContext>);

/// The outcome of a transaction, and the client if it is still usable.
pub struct Ended {
    pub is_committed: bool,
    pub client: Option<Client>,
}

impl Client {
    /// Initializes a transactional id, which ends any transaction left open by a previous producer.
    pub fn start(clients: &ClientConfig, id: &str) -> Result<Self> {
        let mut config = load::producer_config(clients);
        config
            .set("transactional.id", id)
            .set("transaction.timeout.ms", TRANSACTION_TIMEOUT_MS)
            .set("message.timeout.ms", TRANSACTION_TIMEOUT_MS)
            .set("linger.ms", "1");
        let client = Self(config.create().context("creating a transactional producer")?);
        client
            .repeat(TIMEOUT, || client.0.init_transactions(TRY))
            .context("initializing the transactional id")?;
        Ok(client)
    }

    pub fn begin(&self) -> Result<()> {
        self.0.begin_transaction().context("beginning a transaction")
    }

    pub fn send(&self, (topic, partition): (&str, i32), key: &str, value: &str) -> Result<()> {
        let record = BaseRecord::to(topic).partition(partition).key(key).payload(value);
        self.0.send(record).map_err(|(error, _)| error).context("sending")
    }

    /// Waits up to `within` for outstanding records. The library's own `flush` takes at least 100 ms.
    pub fn flush(&self, within: Duration) {
        let started = Instant::now();
        while self.0.in_flight_count() > 0 && !self.is_over() && started.elapsed() < within {
            std::thread::sleep(Duration::from_millis(1));
        }
    }

    /// Adds a group's offsets to the transaction. Returns false if the transaction must be aborted.
    pub fn send_offsets(&self, offsets: &TopicPartitionList, group: &ConsumerGroupMetadata) -> Result<bool> {
        let sent = self.repeat(TIMEOUT, || self.0.send_offsets_to_transaction(offsets, group, TRY));
        match sent {
            Err(error) if requires_abort(&error) => Ok(false),
            sent => sent.context("adding offsets").map(|()| true),
        }
    }

    /// Commits, or aborts if the library requires it.
    pub fn commit(self) -> Result<Ended> {
        self.flush(TRY);
        match self.repeat(TIMEOUT, || self.0.commit_transaction(TRY).map_err(|error| self.cause_of(error))) {
            Ok(()) => Ok(Ended { is_committed: true, client: Some(self) }),
            Err(error) if requires_abort(&error) => self.abort(),
            Err(error) => Err(error).context("committing"),
        }
    }

    /// Replaces the timeout of a flush with the transaction's abortable error, if it has one. The Rust wrapper flushes
    /// before it commits, but after such an error, a record that awaits a retry is neither sent nor failed.
    fn cause_of(&self, error: KafkaError) -> KafkaError {
        // Within a transaction, this call only reports the state.
        let probe = matches!(error, KafkaError::Flush(_)).then(|| self.0.begin_transaction());
        let cause = probe.and_then(Result::err).filter(requires_abort);
        cause.inspect(|cause| eprintln!("chaos:            a flush does not end: {cause}")).unwrap_or(error)
    }

    /// Attempts a commit with a timeout that may be too short. Returns whether it succeeded.
    pub fn commit_in_vain(&self, within: Duration) -> bool {
        self.0.commit_transaction(within).is_ok()
    }

    pub fn abort(self) -> Result<Ended> {
        let client = match self.repeat(TIMEOUT, || self.0.abort_transaction(TRY)) {
            Ok(()) => Some(self),
            // The library does not know whether its partitions were added before the failure. If they were not, the
            // broker responds that there is nothing to abort, which the library treats as fatal.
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

    /// Returns whether the client had a fatal error, such as being fenced. Records that were awaiting a retry are then
    /// neither sent nor failed, so a flush would never complete.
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

#[cfg(test)]
mod tests {
    use rdkafka::mocking::{MockCluster, MockCoordinator};
    use rdkafka::types::{RDKafkaApiKey, RDKafkaRespErr};

    use super::*;

    #[test]
    fn a_record_that_awaits_a_retry_after_an_abortable_error_does_not_stall_the_commit() {
        let cluster = MockCluster::new(2).unwrap();
        cluster.create_topic("t", 2, 1).unwrap();
        (0..2).for_each(|partition| cluster.partition_leader("t", partition, Some(partition + 1)).unwrap());
        cluster.coordinator(MockCoordinator::Transaction("id".to_owned()), 1).unwrap();
        let mut config = ClientConfig::new();
        config.set("bootstrap.servers", cluster.bootstrap_servers());
        let client = Client::start(&config, "id").unwrap();
        client.begin().unwrap();
        let send = |partition| client.send(("t", partition), "key", "value").unwrap();
        (0..2).for_each(send);
        client.flush(TIMEOUT);

        // The retriable error arrives after the abortable one.
        cluster.broker_round_trip_time(2, Duration::from_secs(2)).unwrap();
        let errors = [
            RDKafkaRespErr::RD_KAFKA_RESP_ERR_NOT_LEADER_FOR_PARTITION,
            RDKafkaRespErr::RD_KAFKA_RESP_ERR_INVALID_TXN_STATE,
        ];
        cluster.request_errors(RDKafkaApiKey::Produce, &errors);
        send(1);
        client.flush(Duration::from_millis(500));
        send(0);
        assert!(!client.commit().unwrap().is_committed);
    }
}
