//! Transactional producers, with and without KIP-890. Most transactions also advance a group's offset by one.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::rc::Rc;

use chronik_protocol::messages::add_offsets_to_txn::AddOffsetsToTxnRequest;
use chronik_protocol::messages::add_partitions_to_txn::*;
use chronik_protocol::messages::end_txn::{EndTxnRequest, EndTxnResponse};
use chronik_protocol::messages::init_producer_id::{InitProducerIdRequest, InitProducerIdResponse};
use chronik_protocol::messages::txn_offset_commit::*;
use chronik_protocol::messages::write_txn_markers::*;
use chronik_records::BatchOptions;

use super::connection::{Destination, Reply, SimulatedClient, check, message};
use super::offsets::fetch_offset;
use super::producer::PendingBatch;
use crate::history::{SentTransaction, TransactionId};
use crate::host::tasks::spawn;
use crate::host::time::{now_us, sleep_ms};
use crate::host::trace::{ensure, note};
use crate::host::{chance, pick, within};
use crate::plan::{PartitionId, Topic};
use crate::world::World;

/// A transactional id, for which several producers may compete. It also names their group.
pub struct TransactionalId {
    number: usize,
    name: &'static str,
    /// Whether its transactions can time out.
    has_short_timeout: bool,
    /// The number of InitProducerId requests in flight, and the time until which an earlier one may take effect.
    initializing: Cell<u32>,
    contested_until_us: Cell<u64>,
}

impl TransactionalId {
    pub fn new(number: usize) -> Self {
        let name = format!("transfers-{number}").leak();
        Self {
            number,
            name,
            has_short_timeout: chance(40),
            initializing: 0.into(),
            contested_until_us: 0.into(),
        }
    }
}

struct TransactionalProducer {
    client: SimulatedClient,
    id: Rc<TransactionalId>,
    /// Whether each transaction has its own epoch (KIP-890).
    bumps_epoch: bool,
    producer_id: i64,
    producer_epoch: i16,
    sequences: BTreeMap<PartitionId, i32>,
    /// Whether it has reused the sequence of an aborted batch, as librdkafka does with batches that await a retry.
    has_rewound: bool,
}

pub async fn run(world: &'static World, id: Rc<TransactionalId>) {
    let (is_recent, mut bumps_epoch) = (chance(60), false);
    while !world.is_ending.get() {
        bumps_epoch = is_recent && world.image().feature("transaction.version") >= 2;
        let began_us = now_us();
        let Ok((mut producer, contested_us)) =
            TransactionalProducer::init(world, id.clone(), bumps_epoch).await
        else {
            continue;
        };
        let granted_us = now_us();
        if let Err(error) = producer.run().await {
            let is_contested = contested_us > began_us
                || id.contested_until_us.get() > granted_us
                || id.initializing.get() > 0;
            let is_excused = is_contested || id.has_short_timeout || producer.has_rewound;
            ensure!(
                is_excused,
                "the only producer of {} is rejected with {error:?} by node {}",
                id.name,
                producer.client.node
            );
            sleep_ms(within(0..3_000)).await;
        }
    }
    // This aborts an open transaction. Otherwise its timeout must.
    while !id.has_short_timeout && TransactionalProducer::init(world, id.clone(), bumps_epoch).await.is_err()
    {
    }
}

impl TransactionalProducer {
    /// Also returns until when other requests for the id may have taken effect.
    async fn init(world: &'static World, id: Rc<TransactionalId>, bumps_epoch: bool) -> Reply<(Self, u64)> {
        let mut client = SimulatedClient::new(world);
        let transaction_timeout_ms = if id.has_short_timeout { 1_500 } else { 600_000 };
        let request = message!(InitProducerIdRequest {
            transactional_id: Some(id.name.into()),
            transaction_timeout_ms
        });
        let read = |got: InitProducerIdResponse| {
            check(got.error_code).map(|()| (got.producer_id, got.producer_epoch))
        };
        id.initializing.update(|count| count + 1);
        let granted = client.call(Destination::Transaction(id.name), (4, &request), read).await;
        id.initializing.update(|count| count - 1);
        let contested_us = id.contested_until_us.get();
        id.contested_until_us.set(contested_us.max(now_us() + client.timeouts.min(1) * 20_000_000));
        let (producer_id, producer_epoch) = granted?;
        world.history.borrow_mut().on_producer_id(producer_id, producer_epoch);
        let sequences = BTreeMap::new();
        Ok((
            Self { client, id, bumps_epoch, producer_id, producer_epoch, sequences, has_rewound: false },
            contested_us,
        ))
    }

    async fn run(&mut self) -> Reply {
        let (world, timeouts) = (self.client.world, self.client.timeouts);
        let mut input = fetch_offset(&mut self.client, self.id.name, 0).await.max(0);
        // Without KIP-890, a late request would become part of the next transaction of the same epoch.
        while !world.is_ending.get() && (self.bumps_epoch || self.client.timeouts == timeouts) {
            let (consumes, sequences) = (chance(60), self.sequences.clone());
            let (producer, transaction) =
                ((self.producer_id, self.producer_epoch), world.history.borrow().transactions.len());
            let sent =
                message!(SentTransaction { producer, input: consumes.then_some((self.id.number, input)) });
            note(format_args!("  transaction {transaction} begins: {sent:?}"));
            world.history.borrow_mut().transactions.push(sent);
            for topic in [Topic::Ledger, Topic::Ledger, Topic::Table].into_iter().take(within(1..5) as usize)
            {
                if world.plan.topics.contains(&topic) {
                    self.produce(pick(&topic.partitions()), transaction).await?;
                    sleep_ms(within(if chance(3) { 0..2_500 } else { 0..60 })).await;
                }
            }
            if consumes {
                self.commit_offset(input + 1).await?;
            }
            if chance(5) {
                // The producer crashes.
                return Ok(());
            }
            let commits = chance(70);
            self.end(transaction, commits).await?;
            input += i64::from(consumes && commits);
            if !commits && !self.bumps_epoch && chance(20) {
                (self.sequences, self.has_rewound) = (sequences, true);
            }
            sleep_ms(within(0..400)).await;
        }
        Ok(())
    }

    async fn produce(&mut self, partition: PartitionId, transaction: TransactionId) -> Reply {
        let Self { producer_id, producer_epoch, .. } = *self;
        if !self.bumps_epoch {
            let topic = AddPartitionsToTxnTopic {
                name: partition.topic.name().into(),
                partitions: vec![partition.index],
            };
            let request = AddPartitionsToTxnRequest {
                v3_and_below_transactional_id: self.id.name.into(),
                v3_and_below_producer_id: producer_id,
                v3_and_below_producer_epoch: producer_epoch,
                v3_and_below_topics: vec![topic],
                ..Default::default()
            };
            let read = |got: AddPartitionsToTxnResponse| {
                check(got.results_by_topic_v3_and_below[0].results_by_partition[0].partition_error_code)
            };
            self.client.call(Destination::Transaction(self.id.name), (3, &request), read).await?;
        }
        let sequence = self.sequences.entry(partition).or_default();
        let options = message!(BatchOptions {
            producer_id,
            producer_epoch,
            base_sequence: *sequence,
            transactional: true
        });
        let mut batch = PendingBatch::new(self.client.world, partition, options, Some(transaction));
        batch.request.transactional_id = Some(self.id.name.into());
        *sequence += batch.records.len() as i32;
        batch.deliver(&mut self.client, if self.bumps_epoch { 12 } else { 11 }).await
    }

    async fn commit_offset(&mut self, committed_offset: i64) -> Reply {
        let (producer_id, producer_epoch, name) = (self.producer_id, self.producer_epoch, self.id.name);
        if !self.bumps_epoch {
            let request = AddOffsetsToTxnRequest {
                transactional_id: name.into(),
                producer_id,
                producer_epoch,
                group_id: name.into(),
            };
            self.client
                .call(Destination::Transaction(name), (3, &request), |got| check(got.error_code))
                .await?;
        }
        let partitions = vec![message!(TxnOffsetCommitRequestPartition { committed_offset })];
        let topics =
            vec![message!(TxnOffsetCommitRequestTopic { name: Topic::Events.name().into(), partitions })];
        let (transactional_id, group_id) = (name.into(), name.into());
        let request = message!(TxnOffsetCommitRequest {
            transactional_id,
            group_id,
            producer_id,
            producer_epoch,
            topics
        });
        let read = |got: TxnOffsetCommitResponse| check(got.topics[0].partitions[0].error_code);
        self.client
            .call(Destination::Group(name), (if self.bumps_epoch { 5 } else { 3 }, &request), read)
            .await
    }

    async fn end(&mut self, transaction: TransactionId, committed: bool) -> Reply {
        let (world, to) = (self.client.world, Destination::Transaction(self.id.name));
        let Self { producer_id, producer_epoch, .. } = *self;
        world.history.borrow_mut().transactions[transaction].is_commit_requested = committed;
        let request =
            EndTxnRequest { transactional_id: self.id.name.into(), producer_id, producer_epoch, committed };
        let read =
            |got: EndTxnResponse| check(got.error_code).map(|()| (got.producer_id, got.producer_epoch));
        let next = self.client.call(to, (if self.bumps_epoch { 5 } else { 3 }, &request), read).await?;
        world.history.borrow_mut().on_outcome(transaction, committed, "EndTxn");
        if self.bumps_epoch {
            (self.producer_id, self.producer_epoch) = next;
            self.sequences.clear();
        }
        if self.bumps_epoch && chance(10) {
            // A copy of the request was stuck in the network.
            spawn(async move {
                sleep_ms(within(0..1_000)).await;
                SimulatedClient::new(world).send(to, (5, &request), read).await
            });
        }
        if self.bumps_epoch && next.0 == producer_id && chance(15) {
            spawn(repeat_marker(world, next, committed));
        }
        Ok(())
    }
}

/// Sends a marker again, as a coordinator does after a lost response. The next transaction may have begun by then.
async fn repeat_marker(
    world: &'static World,
    (producer_id, producer_epoch): (i64, i16),
    transaction_result: bool,
) {
    let partition = pick(&Topic::Ledger.partitions());
    let coordinator_epoch =
        world.image().partition("__transaction_state", 0).map_or(0, |state| state.leader_epoch);
    let topics = vec![WritableTxnMarkerTopic {
        name: partition.topic.name().into(),
        partition_indexes: vec![partition.index],
    }];
    let marker = WritableTxnMarker {
        producer_id,
        producer_epoch,
        transaction_result,
        topics,
        coordinator_epoch,
        transaction_version: 2,
    };
    sleep_ms(within(0..600)).await;
    let request = WriteTxnMarkersRequest { markers: vec![marker] };
    let _ = SimulatedClient::new(world).send(Destination::Leader(partition), (2, &request), |_| Ok(())).await;
}
