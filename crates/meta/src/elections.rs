//! The state transitions of a partition's leader and ISR. They depend only on the partition, its topic's settings and
//! the brokers, so every node computes the same result.
//!
//! Why they are safe:
//! - An acknowledgement needs every in-sync replica, so each of them holds all acknowledged records.
//! - A replica that leaves an ISR which is then below `min.insync.replicas` still holds them all, because the leader
//!   does not advance the high watermark while the ISR is that small. The replica stays an eligible leader (KIP-966)
//!   until the ISR is large enough again.
//! - A leaderless partition acknowledges nothing, so its ISR is left unchanged.

use std::sync::Arc;

use chronik_base::{NodeId, OrderedMap};

use crate::configs::{Configs, UNCLEAN};
use crate::image::{Broker, ElectionCounts, Image, Topic, min_in_sync, setting};
use crate::level::UNCLEAN_EPOCH_LEVEL;
use crate::partition::Partition;

/// The inputs of the election rules for the partitions of one topic.
pub(crate) struct ElectionRules<'a> {
    brokers: &'a OrderedMap<NodeId, Arc<Broker>>,
    min_in_sync: usize,
    unclean: bool,
    records_unclean: bool,
    /// A broker that counts as fenced, because its replica is unusable.
    excluded: Option<NodeId>,
}

fn allows_unclean(topic: &Topic, defaults: &Configs) -> bool {
    setting(topic, defaults, UNCLEAN).is_some_and(|text| text.trim() == "true")
}

impl Image {
    /// Returns whether `unclean.leader.election.enable` is on for a topic.
    pub fn allows_unclean_elections(&self, topic: &Topic) -> bool {
        allows_unclean(topic, self.default_broker_configs())
    }
}

impl<'a> ElectionRules<'a> {
    /// Returns the rules for a partition whose replica on `broker` is unusable.
    pub(crate) fn without(&self, broker: NodeId) -> Self {
        Self { excluded: Some(broker), ..*self }
    }

    pub(crate) fn may_lead(&self, id: NodeId) -> bool {
        self.excluded != Some(id) && self.brokers.get(&id).is_some_and(|broker| broker.may_lead())
    }

    fn is_unfenced(&self, id: NodeId) -> bool {
        self.excluded != Some(id) && self.brokers.get(&id).is_some_and(|broker| !broker.fenced)
    }

    /// The first replica among `members` that may lead. The search begins after an excluded broker, or two unusable
    /// replicas would elect each other forever.
    fn first_of(&self, partition: &Partition, members: &[NodeId]) -> Option<NodeId> {
        let replicas = &partition.replicas;
        let begin = replicas.iter().position(|id| Some(*id) == self.excluded).unwrap_or(0);
        let mut in_turn = replicas.iter().skip(begin).chain(replicas.iter().take(begin)).copied();
        in_turn.find(|id| members.contains(id) && self.may_lead(*id))
    }

    /// Creates a partition. The live replicas form the ISR, and the first of them leads. Returns `None` if none is
    /// alive.
    pub(crate) fn create(&self, replicas: &[NodeId]) -> Option<Partition> {
        let isr: Box<[NodeId]> = replicas.iter().copied().filter(|id| self.may_lead(*id)).collect();
        let leader = *isr.first()?;
        Some(Partition { leader, isr, ..Partition::new(replicas) })
    }

    /// Sets the ISR to the replicas for which `keep` is true. If too few remain, the removed ones become eligible
    /// leaders.
    pub(crate) fn set_isr(&self, partition: &mut Partition, keep: impl Fn(NodeId) -> bool) {
        let isr: Box<[NodeId]> = partition.replicas.iter().copied().filter(|id| keep(*id)).collect();
        let eligible: Box<[NodeId]> = if isr.len() >= partition.needed_in_sync(self.min_in_sync) {
            Box::default()
        } else {
            let was = |id| partition.isr.contains(&id) || partition.eligible_leaders.contains(&id);
            partition.replicas.iter().copied().filter(|id| was(*id) && !isr.contains(id)).collect()
        };
        partition.isr = isr;
        partition.eligible_leaders = eligible;
    }

    /// Elects a leader: an in-sync replica, else an eligible one, else (if allowed) any that is alive. If no
    /// replica can lead, the partition has no leader and the ISR stays.
    pub(crate) fn elect(&self, partition: &mut Partition, tally: &mut ElectionCounts) {
        self.elect_from(partition, self.unclean, tally);
    }

    /// Like `elect`, with `unclean` instead of the setting.
    pub(crate) fn elect_from(&self, partition: &mut Partition, unclean: bool, tally: &mut ElectionCounts) {
        if let Some(leader) = self.first_of(partition, &partition.isr) {
            let isr = partition.isr.clone();
            self.set_isr(partition, |id| isr.contains(&id) && self.is_unfenced(id));
            lead(partition, leader, tally);
        } else if let Some(leader) = self.first_of(partition, &partition.eligible_leaders) {
            self.set_isr(partition, |id| id == leader);
            lead(partition, leader, tally);
        } else if unclean && let Some(leader) = self.first_of(partition, &partition.replicas) {
            tally.unclean += 1;
            partition.isr = Box::new([leader]);
            partition.eligible_leaders = Box::default();
            lead(partition, leader, tally);
            if self.records_unclean {
                partition.unclean_epoch = partition.leader_epoch;
            }
        } else {
            lead(partition, -1, tally);
        }
    }

    /// Handles the fencing of `broker`. With `wiped`, its data is gone too, so it no longer counts as holding all
    /// acknowledged records.
    pub(crate) fn fence(
        &self,
        partition: &mut Partition,
        broker: NodeId,
        wiped: bool,
        tally: &mut ElectionCounts,
    ) {
        if wiped {
            let without = |list: &[NodeId]| list.iter().copied().filter(|id| *id != broker).collect();
            partition.isr = without(&partition.isr);
            partition.eligible_leaders = without(&partition.eligible_leaders);
        }
        if partition.leader == broker {
            self.elect(partition, tally);
        } else if partition.leader == -1 {
            // No replica could lead before, and losing another one that cannot lead changes nothing.
        } else if partition.isr.contains(&broker) {
            let isr = partition.isr.clone();
            self.set_isr(partition, |id| isr.contains(&id) && id != broker);
        }
    }

    /// Handles the unfencing of `broker`.
    pub(crate) fn unfence(&self, partition: &mut Partition, broker: NodeId, tally: &mut ElectionCounts) {
        if partition.leader == -1 && partition.replicas.contains(&broker) {
            self.elect(partition, tally);
        }
    }

    /// Handles the controlled shutdown of `broker`: it gives up leadership and leaves the ISR where that is safe.
    pub(crate) fn begin_shutdown(
        &self,
        partition: &mut Partition,
        broker: NodeId,
        tally: &mut ElectionCounts,
    ) {
        if !partition.isr.contains(&broker) || partition.leader == -1 {
            return;
        }
        if partition.leader == broker {
            match self.first_of(partition, &partition.isr) {
                Some(leader) => lead(partition, leader, tally),
                None => return,
            }
        }
        if partition.isr.len() > partition.needed_in_sync(self.min_in_sync) {
            let isr = partition.isr.clone();
            self.set_isr(partition, |id| isr.contains(&id) && id != broker);
        }
    }

    /// Moves leadership from `broker`, which cannot write, to another in-sync replica if there is one.
    pub(crate) fn yield_leadership(
        &self,
        partition: &mut Partition,
        broker: NodeId,
        tally: &mut ElectionCounts,
    ) {
        let others: Vec<NodeId> = partition.isr.iter().copied().filter(|id| *id != broker).collect();
        let Some(leader) = self.first_of(partition, &others) else { return };
        if partition.isr.len() > partition.needed_in_sync(self.min_in_sync) {
            self.set_isr(partition, |id| others.contains(&id));
        }
        lead(partition, leader, tally);
    }

    /// Handles a config change. Eligible leaders are dropped if fewer replicas now suffice, and a leaderless partition
    /// may get a leader if unclean elections are now allowed.
    pub(crate) fn reconsider(&self, partition: &mut Partition, tally: &mut ElectionCounts) {
        let isr = partition.isr.clone();
        self.set_isr(partition, |id| isr.contains(&id));
        if partition.leader == -1 {
            self.elect(partition, tally);
        }
    }

    /// Completes a reassignment if the new replicas are in sync and one of them can lead. Call this at the end of each
    /// change.
    fn finish_reassignment(&self, partition: &mut Partition, tally: &mut ElectionCounts) {
        if !partition.is_reassigned() || partition.leader == -1 {
            return;
        }
        let target: Vec<NodeId> = partition.target().collect();
        if target.is_empty() || target.iter().any(|id| !partition.isr.contains(id)) {
            return;
        }
        let leader = if target.contains(&partition.leader) {
            Some(partition.leader)
        } else {
            self.first_of(partition, &target)
        };
        let Some(leader) = leader else { return };
        partition.replicas = target.into();
        partition.adding = Box::default();
        partition.removing = Box::default();
        self.set_isr(partition, |_| true);
        lead(partition, leader, tally);
    }

    /// Returns the partition after `change` and its consequences. Bumps the partition epoch if anything changed and
    /// `change` did not bump it.
    pub(crate) fn changed(
        &self,
        partition: &Partition,
        tally: &mut ElectionCounts,
        change: impl FnOnce(&mut Partition, &mut ElectionCounts),
    ) -> Partition {
        let mut next = partition.clone();
        change(&mut next, tally);
        self.finish_reassignment(&mut next, tally);
        if next != *partition && next.partition_epoch == partition.partition_epoch {
            next.partition_epoch = next.partition_epoch.saturating_add(1);
        }
        next
    }
}

/// Sets the leader, or none (-1). A new leader starts a new leader epoch.
pub(crate) fn lead(partition: &mut Partition, leader: NodeId, tally: &mut ElectionCounts) {
    if partition.leader == leader {
        return;
    }
    partition.leader = leader;
    partition.leader_epoch = partition.leader_epoch.saturating_add(1);
    tally.elections += u64::from(leader != -1);
}

impl Image {
    /// Returns a copy with the epochs of every partition raised by `by`.
    pub(crate) fn ahead_by(&self, by: i32) -> Self {
        let mut next = self.clone();
        for topic in self.topics() {
            let partitions = topic.partitions.map_some(|partition| {
                Some(Partition {
                    leader_epoch: partition.leader_epoch.saturating_add(by),
                    partition_epoch: partition.partition_epoch.saturating_add(by),
                    ..partition.clone()
                })
            });
            if let Some(partitions) = partitions {
                next.replace_topic(Arc::new(Topic { partitions, ..(**topic).clone() }));
            }
        }
        next
    }

    pub(crate) fn rules(&self, topic: &Topic) -> ElectionRules<'_> {
        self.rules_with(topic, self.lowest_static_min_in_sync())
    }

    fn rules_with(&self, topic: &Topic, static_min_in_sync: usize) -> ElectionRules<'_> {
        let (brokers, defaults) = (&self.brokers, &self.default_broker_configs);
        let min_in_sync = min_in_sync(topic, defaults, static_min_in_sync);
        ElectionRules {
            brokers,
            min_in_sync,
            unclean: allows_unclean(topic, defaults),
            records_unclean: self.level() >= UNCLEAN_EPOCH_LEVEL,
            excluded: None,
        }
    }

    /// Changes the brokers or their configs. If one then commits with fewer replicas, eligible leaders would fall behind.
    pub(crate) fn change_brokers<T>(&mut self, change: impl FnOnce(&mut Self) -> T) -> T {
        let before = self.lowest_static_min_in_sync();
        let result = change(self);
        if self.lowest_static_min_in_sync() < before {
            self.change_partitions(
                |_| true,
                |partition| !partition.eligible_leaders.is_empty(),
                |rules, partition, tally| rules.reconsider(partition, tally),
            );
        }
        result
    }

    /// Changes every affected partition of the topics for which `concerned` is true.
    pub(crate) fn change_partitions(
        &mut self,
        topic_concerned: impl Fn(&Topic) -> bool,
        concerned: impl Fn(&Partition) -> bool,
        change: impl Fn(&ElectionRules<'_>, &mut Partition, &mut ElectionCounts),
    ) {
        let mut tally = self.tally;
        let (mut changed, static_min_in_sync) = (Vec::new(), self.lowest_static_min_in_sync());
        for topic in self.topics().filter(|topic| topic_concerned(topic)) {
            let rules = self.rules_with(topic, static_min_in_sync);
            let next = topic.partitions.map_some(|partition| {
                if !concerned(partition) {
                    return None;
                }
                let next =
                    rules.changed(partition, &mut tally, |partition, tally| change(&rules, partition, tally));
                (next != *partition).then_some(next)
            });
            if let Some(partitions) = next {
                changed.push(Arc::new(Topic { partitions, ..(**topic).clone() }));
            }
        }
        for topic in changed {
            self.replace_topic(topic);
        }
        self.tally = tally;
    }

    /// Changes one partition.
    pub(crate) fn change_partition(
        &mut self,
        id: &chronik_base::TopicId,
        index: i32,
        change: impl FnOnce(&ElectionRules<'_>, &mut Partition, &mut ElectionCounts),
    ) {
        let mut tally = self.tally;
        let Some(topic) = self.topic_by_id(id) else { return };
        let Some(partition) = topic.partitions.get(index) else { return };
        let rules = self.rules(topic);
        let next = rules.changed(partition, &mut tally, |partition, tally| change(&rules, partition, tally));
        let mut topic = (**topic).clone();
        if let Some(partition) = topic.partitions.get_mut(index) {
            *partition = next;
        }
        self.replace_topic(Arc::new(topic));
        self.tally = tally;
    }
}
