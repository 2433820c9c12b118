//! Changes a node's roles when metadata arrive, and ends the earlier ones.

use chronik_base::{ErrorCode, NodeId};
use chronik_coordinator::GroupCoordinator;
use chronik_meta::Partition;
use chronik_replica::{AckOutcome, EpochLog, Follower, Leader, LeaderStart, PartitionUpdate};

use crate::event::Tp;
use crate::mutant::Mutant;
use crate::node::{Following, Groups, Leading, ReplicaRole, Waiter};
use crate::transactions::{IDS, TransactionCoordinatorState};
use crate::world::{LAG_MS, OFFSETS, World, topic_id};

impl World {
    /// Updates a node's role for a partition from its metadata.
    pub(crate) fn follow_metadata(&mut self, id: NodeId, tp: Tp) {
        let node = self.node(id);
        // Metadata from before the registration may name this node as the leader of an epoch that an earlier
        // process led.
        let registered = node.image.broker(id).is_some_and(|broker| Some(broker.epoch) == node.broker_epoch);
        let Some(partition) = node.partition(tp).filter(|_| registered).cloned() else { return };
        if !partition.replicas.contains(&id) {
            self.give_up(id, tp);
            let node = self.node_mut(id);
            node.logs.remove(&tp);
            node.checkpoints.remove(&tp);
            node.absent.remove(&tp);
            return;
        }
        if node.absent.contains_key(&tp) {
            return;
        }
        let epoch = partition.leader_epoch;
        match self.node(id).roles.get(&tp) {
            Some(ReplicaRole::Leader(leading)) if partition.leader == id && leading.epoch == epoch => {
                self.take_decision(id, tp, &partition);
            }
            Some(ReplicaRole::Follower(following))
                if following.machine.leader() == partition.leader && following.epoch == epoch => {}
            _ => {
                self.give_up(id, tp);
                if partition.leader == id {
                    self.become_leader(id, tp, &partition);
                } else if partition.leader != -1 {
                    self.become_follower(id, tp, &partition);
                }
            }
        }
    }

    /// Returns the ISR members that the leader counts.
    fn counted(&self, id: NodeId, isr: &[NodeId]) -> Vec<NodeId> {
        if self.mutant == Some(Mutant::LeaderAlone) { vec![id] } else { isr.to_vec() }
    }

    fn min_insync(&self, id: NodeId, tp: Tp) -> usize {
        let image = &self.node(id).image;
        image.topic_by_id(&topic_id(tp.topic)).map_or(1, |topic| image.min_in_sync(topic))
    }

    fn become_leader(&mut self, id: NodeId, tp: Tp, partition: &Partition) {
        let high_watermark = self.node(id).high_watermark(tp);
        let min_insync_replicas = self.min_insync(id, tp);
        let isr = self.counted(id, &partition.isr);
        let epoch = self.seen_epoch(partition.leader_epoch);
        let now_ms = self.now / 1000;
        let loses_producers = self.mutant == Some(Mutant::LoseProducerState);
        let log = self.node_mut(id).logs.entry(tp).or_default();
        if loses_producers {
            log.forget_producers();
        }
        let log = log.clone();
        let machine = Leader::new(LeaderStart {
            node: id,
            epoch,
            partition_epoch: partition.partition_epoch,
            replicas: &partition.replicas,
            isr: &isr,
            log_end: log.log_end(),
            flushed_end: log.flushed(),
            high_watermark,
            min_insync_replicas,
            replication_factor: partition.needed_in_sync(usize::MAX),
            lag_time_max_ms: LAG_MS,
            now_ms,
        });
        self.trace.line(self.now, || {
            format!(
                "n{id} leads {tp} in epoch {epoch}, log end {}, high watermark {high_watermark}",
                log.log_end()
            )
        });
        self.checker.on_leader(tp, id, epoch, &log);
        let led = (now_ms as i64, log.log_end());
        let leading = Leading { machine, epoch: partition.leader_epoch, streams: Default::default(), led };
        let node = self.node_mut(id);
        node.roles.insert(tp, ReplicaRole::Leader(leading));
        node.wants_flush = true;
        if tp.topic == OFFSETS {
            node.groups = Some(Groups {
                machine: GroupCoordinator::new(Default::default()),
                epoch: partition.leader_epoch,
                loading: None,
                loaded: false,
                requesters: Default::default(),
                requests: 0,
            });
        }
        if tp == IDS {
            self.node_mut(id).ids = Some(TransactionCoordinatorState::new(partition.leader_epoch));
        }
        self.after_progress(id, tp, 0);
        self.begin_flush(id);
    }

    fn become_follower(&mut self, id: NodeId, tp: Tp, partition: &Partition) {
        let high_watermark = self.node(id).high_watermark(tp);
        let epoch = self.seen_epoch(partition.leader_epoch);
        let truncates = self.mutant == Some(Mutant::TruncateToHighWatermark);
        let log = self.node_mut(id).logs.entry(tp).or_default();
        if truncates {
            log.truncate(high_watermark);
        }
        let machine = Follower::new(partition.leader, epoch, high_watermark, log.log_end());
        let following = Following { machine, epoch: partition.leader_epoch, retry_us: 0 };
        self.node_mut(id).roles.insert(tp, ReplicaRole::Follower(following));
        self.subscribe(id, tp);
    }

    fn take_decision(&mut self, id: NodeId, tp: Tp, partition: &Partition) {
        let isr = self.counted(id, &partition.isr);
        let min = self.min_insync(id, tp);
        let now_ms = self.now / 1000;
        let Some(ReplicaRole::Leader(leading)) = self.node_mut(id).roles.get_mut(&tp) else { return };
        let before = leading.machine.high_watermark();
        leading.machine.set_min_insync_replicas(min);
        let update = PartitionUpdate {
            leader_epoch: leading.machine.epoch(),
            partition_epoch: partition.partition_epoch,
            replicas: &partition.replicas,
            isr: &isr,
            replication_factor: partition.needed_in_sync(usize::MAX),
        };
        let mut settled = Vec::new();
        let _ = leading.machine.on_partition(update, now_ms, |waiter, how| settled.push((waiter, how)));
        leading.streams.retain(|node, _| partition.replicas.contains(node));
        self.after_progress(id, tp, before);
        self.settle(id, tp, settled);
        self.propose(id, tp);
    }

    /// Ends the node's role for the partition. The known high watermark is kept.
    pub(crate) fn give_up(&mut self, id: NodeId, tp: Tp) {
        let high_watermark = self.node(id).high_watermark(tp);
        let node = self.node_mut(id);
        node.checkpoints.insert(tp, high_watermark);
        let Some(ReplicaRole::Leader(mut leading)) = node.roles.remove(&tp) else { return };
        let mut failed = Vec::new();
        leading.machine.fail_all(|waiter| failed.push(waiter));
        self.trace.line(self.now, || format!("n{id} no longer leads {tp}"));
        for waiter in failed {
            self.complete_waiter(id, waiter, Err(ErrorCode::NotLeaderOrFollower));
        }
        if tp.topic == OFFSETS {
            self.resign_groups(id);
        }
        if tp == IDS {
            self.resign_ids(id);
        }
    }

    /// Responds to clients that were waiting at a leader.
    pub(crate) fn settle(&mut self, id: NodeId, tp: Tp, settled: Vec<(Waiter, AckOutcome)>) {
        let epoch = match self.node(id).roles.get(&tp) {
            Some(ReplicaRole::Leader(leading)) => leading.machine.epoch(),
            _ => return,
        };
        for (waiter, how) in settled {
            let result = match how {
                AckOutcome::Acknowledged => Ok(()),
                AckOutcome::NotEnoughReplicas => Err(ErrorCode::NotEnoughReplicasAfterAppend),
            };
            if result.is_ok() {
                let (Waiter::Produce { base, end, .. }
                | Waiter::Marker { base, end, .. }
                | Waiter::Group(_, base, end)
                | Waiter::Ids(_, base, end)) = waiter;
                let all = !matches!(waiter, Waiter::Produce { all: false, .. });
                self.checker.on_ack(tp, epoch, id, all.then_some((base, end)));
            }
            self.complete_waiter(id, waiter, result);
        }
    }
}
