//! The leader: appends, streams, acknowledgements and ISR proposals.

use std::sync::Arc;

use chronik_base::{ErrorCode, NodeId};
use chronik_log::VerificationGuard;
use chronik_meta::{AlterPartition, Command};
use chronik_replica::{
    Ack, AckOutcome, Append, EpochLog, LeaderError, LeaderLog, ProposalFailure, StreamId, StreamStart,
    SubscriptionRefusal, SubscriptionRequest, SubscriptionResponse, respond_to_subscription,
};

use crate::event::{Body, ClientAttempt, Connection, Reply, Request, Tp};
use crate::log::{Batch, Sequence};
use crate::mutant::Mutant;
use crate::node::{Leading, Outgoing, QuorumRequest, ReplicaRole, Waiter};
use crate::transactions::{Caller, Write, judge};
use crate::world::{LAG_MS, OFFSETS, TRANSACTIONS, World, topic_id};

/// The timeout of a wait for an acknowledgement, in milliseconds.
const TIMEOUT_MS: u64 = 6_000;
/// How much longer than `replica.lag.time.max.ms` an acknowledgement may take if only followers delay it, in
/// microseconds.
const SLACK_US: u64 = 1_500_000;

impl World {
    pub(crate) fn leading(&mut self, id: NodeId, tp: Tp) -> Option<&mut Leading> {
        match self.node_mut(id).roles.get_mut(&tp) {
            Some(ReplicaRole::Leader(leading)) => Some(leading),
            _ => None,
        }
    }

    pub(crate) fn on_request(&mut self, id: NodeId, attempt: ClientAttempt, tp: Tp, request: Request) {
        match request {
            Request::Group(request) => self.on_group_request(id, attempt, request),
            Request::Transaction(request) => {
                self.on_transaction_request(id, Caller::Client(attempt), request)
            }
            Request::Write(of, batch) => self.begin_write(id, attempt, tp, Write::Batch(batch), of),
            Request::Offsets(of, offsets) => self.begin_write(id, attempt, tp, Write::Offsets(offsets), of),
            Request::Produce { id: batch, count, producer, all } => {
                let batch = Batch { count, id: batch, producer, ..Batch::default() };
                let arrived_us = self.now;
                let waiter = |base, end| Waiter::Produce { requester: attempt, arrived_us, all, base, end };
                if let Err(error) = self.append(id, tp, batch, all, None, waiter) {
                    self.respond(id, attempt, Reply::Produced(Err(error)));
                }
            }
        }
    }

    /// Appends at the leader. [`World::complete_waiter`] responds to the client when the wait ends.
    pub(crate) fn append(
        &mut self,
        id: NodeId,
        tp: Tp,
        mut batch: Batch,
        all: bool,
        guard: Option<VerificationGuard>,
        waiter: impl FnOnce(i64, i64) -> Waiter,
    ) -> Result<(), ErrorCode> {
        let now_ms = self.now / 1000;
        let mutant = self.mutant;
        let node = self.node_mut(id);
        let full = node.disk_full;
        let Some(ReplicaRole::Leader(leading)) = node.roles.get_mut(&tp) else {
            return Err(ErrorCode::NotLeaderOrFollower);
        };
        let Some(log) = node.logs.get_mut(&tp) else { return Err(ErrorCode::KafkaStorageError) };
        if all && leading.machine.check_in_sync(now_ms).is_err() {
            return Err(ErrorCode::NotEnoughReplicas);
        }
        batch.base = log.log_end();
        batch.epoch = leading.machine.epoch();
        let high_watermark = leading.machine.high_watermark();
        let (base, end) = match judge(log, &batch, guard, leading.led, high_watermark, now_ms, mutant) {
            Sequence::Refused(error) => return Err(error),
            Sequence::Gap => {
                // A stale leader may lack records that its successor has.
                let epoch = leading.epoch;
                if self.decided(tp).is_some_and(|decided| decided.leader_epoch == epoch) {
                    self.checker.on_gap(tp, id, batch.producer);
                }
                return Err(ErrorCode::OutOfOrderSequenceNumber);
            }
            Sequence::Duplicate(end) => (end - batch.count, end),
            Sequence::Fresh if full => return Err(ErrorCode::KafkaStorageError),
            Sequence::Fresh => {
                let range = (batch.base, batch.end());
                log.append(Arc::new(batch));
                range
            }
        };
        let deadline = now_ms + TIMEOUT_MS;
        let waiter = waiter(base, end);
        let mut settled = Vec::new();
        let at_once = match all {
            true => leading.machine.wait_for_commit(end, now_ms, deadline, waiter),
            false => leading.machine.wait_for_write(end, now_ms, deadline, waiter),
        };
        settled.extend(at_once);
        leading.machine.on_written(log.log_end(), |requester| settled.push(requester));
        node.wants_flush |= all;
        let settled = settled.into_iter().map(|requester| (requester, AckOutcome::Acknowledged)).collect();
        self.settle(id, tp, settled);
        self.pump(id, tp);
        self.begin_flush(id);
        Ok(())
    }

    /// Responds to a waiting client, and checks that it did not wait too long.
    pub(crate) fn complete_waiter(&mut self, id: NodeId, requester: Waiter, result: Result<(), ErrorCode>) {
        match requester {
            Waiter::Produce { requester: attempt, arrived_us, all, .. } => {
                if all {
                    self.check_wait(id, arrived_us, result);
                }
                self.respond(id, attempt, Reply::Produced(result));
            }
            Waiter::Ids(token, ..) => self.on_ids_persisted(id, token, result),
            Waiter::Marker { from, marker, .. } => self.on_marker_settled(id, from, marker, result),
            Waiter::Group(token, ..) => {
                let deposed = self.mutant == Some(Mutant::CommitAtDeposed);
                self.on_persisted(id, token, if deposed { Ok(()) } else { result });
            }
        }
    }

    fn check_wait(&mut self, id: NodeId, arrived_us: u64, result: Result<(), ErrorCode>) {
        let waited = self.now - arrived_us;
        let disturbed = self.node(id).disturbed_us.max(self.quorum.disturbed_us);
        let cut_off = self.quorum.unheard.contains(&id) || self.quorum.deaf.contains(&id) || !self.quorum.up;
        let slow =
            self.node(id).disk_slow || self.quorum.slow.contains(&id) || self.quorum.late.contains_key(&id);
        if waited > LAG_MS * 1000 + SLACK_US && disturbed < arrived_us && !cut_off && !slow {
            let text = format!("a producer waited {} ms at n{id} and received {result:?}", waited / 1000);
            self.checker.report(None, text);
        }
    }

    pub(crate) fn on_subscribe(
        &mut self,
        id: NodeId,
        from: NodeId,
        on: Connection,
        tp: Tp,
        subscription: SubscriptionRequest,
    ) {
        let now_ms = self.now / 1000;
        let mutant = self.mutant;
        let is_compacted = self.is_compacted(tp);
        let node = self.node_mut(id);
        let is_eligible = node.partition(tp).is_some_and(|known| known.eligible_leaders.contains(&from));
        let (Some(ReplicaRole::Leader(leading)), Some(log)) = (node.roles.get_mut(&tp), node.logs.get(&tp))
        else {
            let refusal = SubscriptionResponse::Refused(SubscriptionRefusal::NotLeader);
            return self.send(id, on, tp, Body::Subscribed(subscription.stream, refusal));
        };
        let machine = &mut leading.machine;
        let epoch = subscription.epoch;
        let mut subscription = subscription;
        if mutant == Some(Mutant::FetchEpochUnchecked) {
            subscription.epoch = machine.epoch();
        }
        let high_watermark = machine.high_watermark();
        let reset_below = match is_compacted && !is_eligible && mutant != Some(Mutant::KeepStaleCopy) {
            true => machine.compute_reset_below(from, subscription.log_end, log.forgotten_to()),
            false => i64::MIN,
        };
        let (epoch_of_leader, first_offset) = (machine.epoch(), log.log_start());
        let leader_log = LeaderLog { epoch: epoch_of_leader, high_watermark, reset_below, first_offset, log };
        let mut response = respond_to_subscription(&subscription, leader_log);
        if mutant == Some(Mutant::NoTruncation) && matches!(response, SubscriptionResponse::Diverged { .. }) {
            response = SubscriptionResponse::Stream { high_watermark, log_start: log.log_start() };
        }
        let before = high_watermark;
        let mut settled = Vec::new();
        if matches!(response, SubscriptionResponse::Stream { .. }) {
            let (stream, flushed_end) = (subscription.stream, subscription.flushed_end);
            let start = StreamStart { node: from, epoch: subscription.epoch, stream, flushed_end };
            match machine.on_follower_subscribed(start, now_ms, |requester| {
                settled.push((requester, AckOutcome::Acknowledged))
            }) {
                Ok(_) => {
                    let next = subscription.log_end;
                    let outgoing = Outgoing { stream, on, next, sent_high_watermark: high_watermark, epoch };
                    leading.streams.insert(from, outgoing);
                }
                Err(LeaderError::NotReplica(node)) => {
                    response = SubscriptionResponse::Refused(SubscriptionRefusal::NotReplica(node));
                }
                Err(_) => return,
            }
        }
        self.trace
            .line(self.now, || format!("n{id} responds to n{from} {tp} {subscription:?}: {response:?}"));
        self.send(id, on, tp, Body::Subscribed(subscription.stream, response));
        self.after_progress(id, tp, before);
        self.settle(id, tp, settled);
        self.propose(id, tp);
        self.pump(id, tp);
    }

    pub(crate) fn on_ack(&mut self, id: NodeId, from: NodeId, tp: Tp, mut ack: Ack) {
        let now_ms = self.now / 1000;
        let mutant = self.mutant;
        let Some(leading) = self.leading(id, tp) else { return };
        let before = leading.machine.high_watermark();
        let mut settled = Vec::new();
        match mutant {
            Some(Mutant::AckEpochUnchecked) => {
                // The check of the stream would also notice an old epoch, so this mutant skips both.
                ack.epoch = leading.machine.epoch();
                ack.stream = leading.streams.get(&from).map_or(ack.stream, |outgoing| outgoing.stream);
            }
            Some(Mutant::FetchEpochUnchecked) => {
                let known = leading.streams.get(&from).is_some_and(|outgoing| outgoing.epoch == ack.epoch);
                if known {
                    ack.epoch = leading.machine.epoch();
                }
            }
            Some(Mutant::RemovedMemberCounts) if !leading.machine.isr().any(|member| member == from) => {
                let members: Vec<_> = leading.machine.isr().collect();
                for member in members {
                    let Some(stream) = leading.streams.get(&member).map(|outgoing| outgoing.stream) else {
                        continue;
                    };
                    let _ = leading.machine.on_follower_flushed(
                        member,
                        ack.epoch,
                        stream,
                        ack.flushed_end,
                        now_ms,
                        |requester| settled.push((requester, AckOutcome::Acknowledged)),
                    );
                }
            }
            _ => {}
        }
        let taken = leading.machine.on_follower_flushed(
            from,
            ack.epoch,
            ack.stream,
            ack.flushed_end,
            now_ms,
            |requester| settled.push((requester, AckOutcome::Acknowledged)),
        );
        self.trace.line(self.now, || format!("n{id} receives from n{from} {tp} {ack:?}: {taken:?}"));
        self.after_progress(id, tp, before);
        self.settle(id, tp, settled);
        self.propose(id, tp);
    }

    pub(crate) fn on_unable(&mut self, id: NodeId, from: NodeId, tp: Tp, stream: StreamId) {
        let now_ms = self.now / 1000;
        let Some(leading) = self.leading(id, tp) else { return };
        leading.machine.on_follower_unable(from, stream, now_ms);
        if leading.streams.get(&from).is_some_and(|outgoing| outgoing.stream == stream) {
            leading.streams.remove(&from);
        }
        self.trace.line(self.now, || format!("n{id} learns that n{from} cannot write {tp}"));
        self.propose(id, tp);
    }

    /// Handles a possible advance of the high watermark from `before`.
    pub(crate) fn after_progress(&mut self, id: NodeId, tp: Tp, before: i64) {
        let now = self.node(id).high_watermark(tp);
        if now > before
            && let Some(log) = self.nodes[id as usize - 1].logs.get(&tp)
        {
            self.trace.line(self.now, || format!("n{id} {tp} high watermark {before} -> {now}"));
            self.checker.on_committed(tp, id, log, before, now);
        }
        if let Some(epoch) = self.leading(id, tp).map(|leading| leading.machine.epoch()) {
            self.checker.on_leader_high_watermark(tp, epoch, now);
        }
        match tp.topic {
            OFFSETS => self.load_groups(id),
            TRANSACTIONS => self.load_ids(id),
            _ => {}
        }
        self.stable(id, tp);
    }

    /// Submits the leader's ISR change to the quorum, if it has one.
    pub(crate) fn propose(&mut self, id: NodeId, tp: Tp) {
        let now_ms = self.now / 1000;
        let mutant = self.mutant;
        let node = self.node_mut(id);
        let image = node.image.clone();
        let Some(ReplicaRole::Leader(leading)) = node.roles.get_mut(&tp) else { return };
        let eligible =
            |node, epoch| image.broker(node).is_some_and(|broker| broker.epoch == epoch && broker.may_lead());
        let Some(proposal) = leading.machine.propose(now_ms, eligible) else { return };
        if mutant == Some(Mutant::ForgetProposal) {
            leading.machine.on_proposal_failed(proposal.partition_epoch, ProposalFailure::Refused, now_ms);
        }
        let epoch_of = |node| image.broker(node).map_or(-1, |broker| broker.epoch);
        let with_epoch = |(node, epoch)| (node, if epoch < 0 { epoch_of(node) } else { epoch });
        let leader_epoch = leading.epoch;
        let partition_epoch = proposal.partition_epoch;
        self.trace.line(self.now, || format!("n{id} {tp} proposes {:?}", proposal.isr));
        let command = Command::AlterPartition(AlterPartition {
            topic: topic_id(tp.topic),
            partition: tp.index,
            leader: id,
            leader_epoch,
            partition_epoch,
            isr: proposal.isr.into_iter().map(with_epoch).collect(),
        });
        self.request_from_quorum(
            id,
            QuorumRequest::Isr { tp, epoch: leader_epoch, partition_epoch },
            vec![command],
        );
    }

    /// Sends each follower the batches that it lacks.
    pub(crate) fn pump(&mut self, id: NodeId, tp: Tp) {
        self.stream_out(id, tp, false);
    }

    /// Sends missing batches and, with `news`, also a changed high watermark.
    fn stream_out(&mut self, id: NodeId, tp: Tp, news: bool) {
        let (is_compacted, frame_batches) = (self.is_compacted(tp), self.plan.capacities.frame_batches);
        let node = self.node_mut(id);
        let (Some(ReplicaRole::Leader(leading)), Some(log)) = (node.roles.get_mut(&tp), node.logs.get(&tp))
        else {
            return;
        };
        let high_watermark = leading.machine.high_watermark();
        let wants_flush = leading.machine.wants_flush();
        let mut messages = Vec::new();
        for outgoing in leading.streams.values_mut() {
            while outgoing.next < log.log_end() || news && outgoing.sent_high_watermark < high_watermark {
                let all = log.from(outgoing.next);
                let batches: Vec<_> = all.iter().take(frame_batches).cloned().collect();
                let mut base_offset = batches.first().map_or(outgoing.next, |batch| batch.base);
                let mut end_offset = batches.last().map_or(outgoing.next, |batch| batch.end());
                if is_compacted {
                    // Offsets between two batches were removed by compaction, and are skipped.
                    base_offset = outgoing.next;
                    end_offset = all.get(frame_batches).map_or(end_offset, |next| next.base);
                }
                let append = Append {
                    epoch: outgoing.epoch,
                    stream: outgoing.stream,
                    base_offset,
                    end_offset,
                    high_watermark,
                    log_start: log.log_start(),
                };
                outgoing.next = outgoing.next.max(end_offset);
                outgoing.sent_high_watermark = high_watermark;
                messages.push((outgoing.on, Body::Append(append, batches, wants_flush)));
            }
        }
        for (on, body) in messages {
            self.send(id, on, tp, body);
        }
    }

    /// Runs the leader's periodic work.
    pub(crate) fn tick_leader(&mut self, id: NodeId, tp: Tp) {
        let now_ms = self.now / 1000;
        let Some(leading) = self.leading(id, tp) else { return };
        let before = leading.machine.high_watermark();
        let due = leading.machine.next_tick_ms();
        let was_proposing = leading.machine.is_proposing();
        let mut settled = Vec::new();
        leading.machine.tick(now_ms, |requester, how| settled.push((requester, how)));
        let mut late = Vec::new();
        leading.machine.expire(now_ms, |timeout| late.push(timeout.requester));
        let failed = settled.iter().any(|(_, how)| *how == AckOutcome::NotEnoughReplicas);
        self.after_progress(id, tp, before);
        self.settle(id, tp, settled);
        for requester in late {
            self.complete_waiter(id, requester, Err(ErrorCode::RequestTimedOut));
        }
        self.propose(id, tp);
        let proposes = self.leading(id, tp).is_some_and(|leading| leading.machine.is_proposing());
        if (failed || proposes && !was_proposing) && due.is_none_or(|due| due > now_ms) {
            self.checker.report(
                Some(tp),
                format!("n{id} had work due at {now_ms} ms but reported the deadline {due:?}"),
            );
        }
        self.stream_out(id, tp, true);
    }
}
