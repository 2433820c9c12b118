//! Submits metadata changes from any node: applied locally on the leader, otherwise forwarded to it.
//!
//! A submission may be sent more than once, after a lost response or a leader change. It carries the incarnation and a
//! sequence number, so a leader that has seen it repeats its response. A new leader has not seen it, so the submitting
//! node first checks whether it was applied: see [`crate::lost_response`]. Concurrent submissions are not ordered.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use chronik_base::{CallError, ErrorCode, NodeId, Uuid};
use chronik_meta::{Command, MetaError, MetaHandle, Reply, Results};
use chronik_raft::WriteError;
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep};

use crate::address::address_of;
use crate::authority::{Authority, Store};
use crate::context::QuorumContext;
use crate::lost_response::{is_done_already, must_happen_once, results_in};
use crate::message::{QuorumRole, Submit, Submitted, kind};
use crate::precheck::Precheck;
use crate::submission_cache::{SubmissionCache, SubmissionLookup};

/// The retry backoff of a submission, unless a new leader becomes known sooner.
const RETRY: Duration = Duration::from_millis(50);

pub(crate) struct Submitter {
    context: Arc<QuorumContext>,
    authority: Arc<Authority>,
    /// `features.upgrade` is `manual`.
    pub(crate) manual_feature_upgrades: bool,
    remembered: SubmissionCache,
    sequence: AtomicU64,
    /// Held by a leader during a config change, from the check of the current values until the commit.
    altering: tokio::sync::Mutex<()>,
}

impl Submitter {
    pub(crate) fn new(
        context: Arc<QuorumContext>,
        authority: Arc<Authority>,
        manual_feature_upgrades: bool,
    ) -> Self {
        Self {
            context,
            authority,
            manual_feature_upgrades,
            remembered: SubmissionCache::default(),
            sequence: AtomicU64::new(1),
            altering: Default::default(),
        }
    }

    fn next_sequence(&self) -> u64 {
        self.sequence.fetch_add(1, Ordering::Relaxed)
    }

    /// Submits `commands`. `done` gets the result of each.
    pub(crate) fn submit(
        self: &Arc<Self>,
        mut commands: Vec<Command>,
        done: impl FnOnce(Results) + Send + 'static,
    ) {
        self.context.counts.submitted(commands.len());
        if let Store::Local(handle) = &self.authority.store
            && self.authority.role() == QuorumRole::Voter
        {
            let precheck = self.prepare(&mut commands, self.authority.term());
            return handle.submit(commands, move |results| done(precheck.add_to(results)));
        }
        let shared = Arc::clone(self);
        self.context.spawn(async move {
            let results = shared.submit_anywhere(commands).await;
            done(results);
        });
    }

    /// [`Submitter::submit`] that waits for the results.
    pub(crate) async fn commit(self: &Arc<Self>, commands: Vec<Command>) -> Results {
        let count = commands.len();
        let (sender, receiver) = oneshot::channel();
        self.submit(commands, move |results| {
            // The caller may have gone.
            let _ = sender.send(results);
        });
        receiver.await.unwrap_or_else(|_| vec![Err(MetaError::Closed); count])
    }

    async fn submit_anywhere(self: &Arc<Self>, commands: Vec<Command>) -> Results {
        let started = Instant::now();
        let deadline = started + self.context.timing.request;
        let submit = Submit {
            incarnation: self.context.registration.incarnation,
            sequence: self.next_sequence(),
            wait_ms: millis(self.context.timing.request),
            commands,
        };
        let mut attempt = Attempt { may_be_done: false, is_in_flight: false };
        let outcome = tokio::time::timeout_at(deadline, self.submit_once(&submit, &mut attempt)).await;
        let (submitted, count) = (outcome.unwrap_or(Err(MetaError::NoQuorum)), submit.commands.len());
        match submitted {
            Ok(results) if attempt.may_be_done => self.settle(&submit.commands, results),
            Ok(results) => results,
            // A leader may have applied it without responding.
            Err(MetaError::NoQuorum) if attempt.may_be_done || attempt.is_in_flight => {
                self.context.counts.timed_out();
                let waited_ms = u64::from(millis(started.elapsed()));
                vec![Err(MetaError::TimedOut { waited_ms }); count]
            }
            Err(error) => {
                if error == MetaError::NoQuorum {
                    self.context.counts.no_quorum();
                }
                vec![Err(error); count]
            }
        }
    }

    /// Waits until this node's image includes everything committed before this call.
    pub(crate) async fn catch_up(self: &Arc<Self>) -> Result<(), MetaError> {
        // The leader's response includes its offset, even for an empty submission.
        let submit = Submit {
            incarnation: self.context.registration.incarnation,
            sequence: self.next_sequence(),
            wait_ms: millis(self.context.timing.request),
            commands: Vec::new(),
        };
        let mut attempt = Attempt { may_be_done: false, is_in_flight: false };
        let outcome =
            tokio::time::timeout(self.context.timing.request, self.try_until_done(&submit, &mut attempt));
        outcome.await.unwrap_or(Err(MetaError::NoQuorum)).map(drop)
    }

    /// Submits commands without applying them twice after a lost response.
    async fn submit_once(
        self: &Arc<Self>,
        submit: &Submit,
        attempt: &mut Attempt,
    ) -> Result<Results, MetaError> {
        let (started, before) = (Instant::now(), self.context.published.applied());
        loop {
            if let Some(results) = self.try_once(submit, attempt).await? {
                return Ok(results);
            }
            if attempt.may_be_done && submit.commands.iter().all(must_happen_once) {
                self.catch_up().await?;
                let decided = self.context.published.all_after(before).unwrap_or_default();
                let waited_ms = u64::from(millis(started.elapsed()));
                if let Some(results) = results_in(&decided, &submit.commands, waited_ms) {
                    return Ok(results);
                }
            }
        }
    }

    async fn try_until_done(
        self: &Arc<Self>,
        submit: &Submit,
        attempt: &mut Attempt,
    ) -> Result<Results, MetaError> {
        loop {
            if let Some(results) = self.try_once(submit, attempt).await? {
                return Ok(results);
            }
        }
    }

    /// Sends the submission to the current leader. Returns `None` if no leader confirms that it was applied.
    async fn try_once(
        self: &Arc<Self>,
        submit: &Submit,
        attempt: &mut Attempt,
    ) -> Result<Option<Results>, MetaError> {
        let mut turns = self.context.turns.subscribe();
        let (generation, leader) = (self.authority.caller().generation, self.authority.leader());
        attempt.is_in_flight = leader.is_some();
        let response = match leader {
            Some(leader) if leader == self.context.me() => {
                match self.carry_out(submit.commands.clone()).await {
                    // The next leader may have it.
                    Err(MetaError::TimedOut { .. }) if !self.authority.is_leader() => {
                        attempt.may_be_done = true;
                        Submitted::NotLeader(None)
                    }
                    submitted => submitted?,
                }
            }
            Some(leader) => {
                self.context.counts.forwarded();
                tokio::select! {
                    response = self.forward_to_leader(leader, submit, attempt) => response,
                    // The leader may be gone or paused although its connection is up.
                    () = self.another_leader(leader) => {
                        attempt.may_be_done = true;
                        return Ok(None);
                    }
                }
            }
            None => {
                self.wait_for_leader().await?;
                return Ok(None);
            }
        };
        match response {
            Submitted::Done { offset, results } => {
                self.context.applied(offset).await;
                // Across a promotion, this node may have reached that offset in another history than the leader's.
                if self.authority.read(|state| state.is_settled() && state.standing.generation == generation)
                {
                    return Ok(Some(results));
                }
                attempt.may_be_done = true;
                sleep(RETRY).await;
                Ok(None)
            }
            Submitted::NotLeader(hint) => {
                attempt.is_in_flight = false;
                if let Some(hint) = hint.filter(|hint| Some(*hint) != leader) {
                    self.authority.observe_leader(Some(hint));
                }
                tokio::select! {
                    () = sleep(RETRY) => {}
                    _ = turns.changed() => {}
                }
                Ok(None)
            }
        }
    }

    /// Removes the commands that must not be written now, and prepends the epoch of `term` to a leader's first
    /// commands: see [`chronik_meta::HistoryPosition`].
    fn prepare(&self, commands: &mut Vec<Command>, term: u64) -> Precheck {
        let image = self.authority.stored_image();
        let precheck = Precheck::take_from(commands, &image, self.manual_feature_upgrades);
        let id = Uuid(
            (u128::from_le_bytes(self.context.registration.incarnation.0) ^ u128::from(term)).to_le_bytes(),
        );
        let epoch = Command::BeginEpoch { id };
        // A single node has no other history to diverge from. While a voter has not registered, its version is unknown.
        let may_begin = || {
            !self.manual_feature_upgrades
                && image.brokers().nth(1).is_some()
                && image.check_level(&epoch).is_ok()
                && self.authority.view().voters.iter().all(|(node, _)| image.broker(*node).is_some())
                && !commands.iter().any(|command| matches!(command, Command::RegisterBroker { .. }))
        };
        if commands.is_empty()
            || image.epoch_id() == Some(id)
            || (image.level() < epoch.level() && !may_begin())
        {
            return precheck;
        }
        commands.insert(0, epoch);
        precheck.behind_own_command()
    }

    /// Applies commands if this node is the leader.
    async fn carry_out(&self, mut commands: Vec<Command>) -> Result<Submitted, MetaError> {
        // Settings must not change between the check and the commit. A local store does this check when it writes.
        let alters_settings =
            matches!(self.authority.store, Store::Raft(_)) && commands.iter().any(Command::alters_settings);
        let _turn = if alters_settings {
            match tokio::time::timeout(self.context.timing.request, self.altering.lock()).await {
                Ok(turn) => Some(turn),
                // The submitter has timed out by now.
                Err(_) => return Ok(Submitted::NotLeader(None)),
            }
        } else {
            None
        };
        let term = self.authority.term();
        // A new leader cannot validate commands until it has applied everything that was committed.
        if !self.authority.is_leader() {
            return Ok(Submitted::NotLeader(None));
        }
        let precheck = self.prepare(&mut commands, term);
        if commands.is_empty() {
            return Ok(match self.authority.decided().await {
                Some(offset) => Submitted::Done { offset, results: precheck.add_to(Vec::new()) },
                // The caller retries its offset query.
                None => Submitted::NotLeader(None),
            });
        }
        let results = match &self.authority.store {
            Store::Local(handle) => {
                let results = local(handle, commands).await;
                if results.iter().any(|result| matches!(result, Err(MetaError::NotLeader { .. }))) {
                    return Ok(Submitted::NotLeader(None));
                }
                results
            }
            Store::Raft(raft) => match raft.write_in(term, commands).await {
                Ok(results) => results,
                Err(WriteError::NotLeader { leader }) => return Ok(Submitted::NotLeader(leader)),
                // There may be another leader by now. If not, the wait for one is short.
                Err(WriteError::NoQuorum { .. }) => return Ok(Submitted::NotLeader(None)),
                Err(error) => return Err(meta_error(error)),
            },
        };
        Ok(Submitted::Done { offset: self.context.published.applied(), results: precheck.add_to(results) })
    }

    async fn forward_to_leader(&self, leader: NodeId, submit: &Submit, attempt: &mut Attempt) -> Submitted {
        let call = (kind::SUBMIT, self.context.timing.request);
        self.authority.request(leader, call, |out| submit.put(out), Submitted::get).await.unwrap_or_else(
            |error| {
                attempt.may_be_done |=
                    !matches!(error, CallError::UnknownNode(_) | CallError::Refused { .. });
                tracing::debug!(leader, %error, "no response to a forwarded metadata change");
                Submitted::NotLeader(None)
            },
        )
    }

    /// Forwards a command to `leader`, although this node has no Raft contact with it. Returns when this node has the
    /// change, or on timeout.
    pub(crate) async fn submit_to(&self, leader: NodeId, command: Command) -> Result<Reply, MetaError> {
        let submit = Submit {
            incarnation: self.context.registration.incarnation,
            sequence: self.next_sequence(),
            wait_ms: millis(self.context.timing.request),
            commands: vec![command],
        };
        let mut attempt = Attempt { may_be_done: false, is_in_flight: true };
        match self.forward_to_leader(leader, &submit, &mut attempt).await {
            Submitted::Done { offset, mut results } => {
                let _ = tokio::time::timeout(self.context.timing.request, self.context.applied(offset)).await;
                results.pop().unwrap_or(Err(MetaError::Closed))
            }
            Submitted::NotLeader(_) => Err(MetaError::NoQuorum),
        }
    }

    /// Resolves when the known leader is no longer `leader`.
    async fn another_leader(&self, leader: NodeId) {
        let mut turns = self.context.turns.subscribe();
        while self.authority.leader() == Some(leader) {
            if turns.changed().await.is_err() {
                return std::future::pending().await;
            }
        }
    }

    /// Waits for a leader, unless there has been none for so long that no election can be under way.
    async fn wait_for_leader(&self) -> Result<(), MetaError> {
        let mut turns = self.context.turns.subscribe();
        let limit = u64::from(millis(self.context.timing.no_leader));
        loop {
            if self.authority.leader().is_some() {
                return Ok(());
            }
            let since = *self.authority.leaders.lock().none_since.get_or_insert_with(|| self.context.now());
            let left = (since + limit).saturating_sub(self.context.now());
            if left == 0 {
                return Err(MetaError::NoQuorum);
            }
            tokio::select! {
                () = sleep(Duration::from_millis(left)) => {}
                _ = turns.changed() => {}
            }
        }
    }

    /// Fixes up the results of a submission that may have been applied twice: rejections that only mean "already done"
    /// become successes.
    fn settle(&self, commands: &[Command], results: Results) -> Results {
        let image = self.context.image();
        let settled = commands.iter().zip(results).map(|(command, result)| match result {
            Err(_) if is_done_already(&image, command) => Ok(Reply::Done),
            result => result,
        });
        settled.collect()
    }

    /// Handles another node's submission.
    pub(crate) async fn on_submit(self: &Arc<Self>, from: NodeId, submit: Submit) -> Submitted {
        if !self.authority.is_leader() {
            return Submitted::NotLeader(self.authority.other_leader());
        }
        let count = submit.commands.len();
        if count == 0 {
            return self.carry_out(Vec::new()).await.unwrap_or(Submitted::NotLeader(None));
        }
        if let Some(refusal) = submit.commands.iter().find_map(|command| self.is_doubled(command)) {
            return Submitted::Done { offset: 0, results: vec![Err(refusal); count] };
        }
        if submit.commands.iter().any(|command| self.is_late_registration(from, command)) {
            return Submitted::NotLeader(None);
        }
        let key = (from, submit.incarnation, submit.sequence);
        let mut outcome = match self.remembered.see(key) {
            SubmissionLookup::Before(outcome) => outcome,
            SubmissionLookup::New(sender, outcome) => {
                let shared = Arc::clone(self);
                // Use a separate task, because the call may be cancelled and retried.
                self.context.spawn(async move {
                    let submitted = match shared.carry_out(submit.commands).await {
                        Ok(submitted) => submitted,
                        Err(error) => Submitted::Done { offset: 0, results: vec![Err(error); count] },
                    };
                    if matches!(submitted, Submitted::NotLeader(_)) {
                        shared.remembered.forget(&key);
                    }
                    sender.send_replace(Some(submitted));
                });
                outcome
            }
        };
        let wait = Duration::from_millis(u64::from(submit.wait_ms));
        let outcome = tokio::time::timeout(wait, outcome.wait_for(Option::is_some)).await;
        let submitted = outcome.ok().and_then(Result::ok).and_then(|outcome| outcome.clone());
        submitted.unwrap_or_else(|| {
            let waited_ms = u64::from(submit.wait_ms);
            Submitted::Done { offset: 0, results: vec![Err(MetaError::TimedOut { waited_ms }); count] }
        })
    }

    /// Returns whether a registration is from a process whose successor has connected meanwhile. It would replace that of
    /// the successor, which the cluster would then reject as stale.
    fn is_late_registration(&self, from: NodeId, command: &Command) -> bool {
        let Command::RegisterBroker { id, incarnation, .. } = command else { return false };
        let current =
            self.context.transport.as_ref().and_then(|transport| transport.caller_incarnation(from));
        *id == from && current.is_some_and(|current| current != *incarnation)
    }

    /// Rejects a registration with the id of a live broker that has another data directory: one of the two was started
    /// with a wrong id. If the disk was wiped instead, the earlier process is gone and will soon be fenced.
    ///
    /// The same applies to a copy of a live broker's data directory. A restarted broker has the same address, or its
    /// earlier process will soon be fenced.
    fn is_doubled(&self, command: &Command) -> Option<MetaError> {
        let Command::RegisterBroker { id, directory, incarnation, endpoints, .. } = command else {
            return None;
        };
        let image = self.context.image();
        let other = image.broker(*id).filter(|other| !other.fenced && !other.directory.is_zero())?;
        let address = address_of(&other.endpoints);
        let message = if other.directory != *directory {
            format!(
                "node id {id} is in use by a live broker at {address} with another data directory: if \
                 that process has exited, this one will replace it shortly; otherwise give one of them \
                 a different --node-id"
            )
        } else if other.incarnation != *incarnation && !other.in_shutdown && address != address_of(endpoints)
        {
            format!(
                "node {id} still has a live session at {address}: if that process has exited, this one \
                 will replace it shortly; otherwise this one has a copy of its data directory, so stop \
                 one of the two"
            )
        } else {
            return None;
        };
        Some(MetaError::Remote { code: ErrorCode::DuplicateBrokerRegistration, message })
    }
}

struct Attempt {
    /// True if a leader may have applied the submission without responding.
    may_be_done: bool,
    /// True while the submission waits for a response.
    is_in_flight: bool,
}

async fn local(handle: &MetaHandle, commands: Vec<Command>) -> Results {
    let count = commands.len();
    let (sender, receiver) = oneshot::channel();
    handle.submit(commands, move |results| {
        let _ = sender.send(results);
    });
    receiver.await.unwrap_or_else(|_| vec![Err(MetaError::Closed); count])
}

fn meta_error(error: WriteError) -> MetaError {
    match error {
        WriteError::NotLeader { leader } => MetaError::NotLeader { leader },
        WriteError::NoQuorum { .. } => MetaError::NoQuorum,
        WriteError::Deposed => MetaError::TimedOut { waited_ms: 0 },
        WriteError::TimedOut { waited_ms } => MetaError::TimedOut { waited_ms },
        WriteError::Stopped(problem) => MetaError::Storage(problem),
        too_large @ WriteError::TooLarge { .. } => MetaError::Storage(too_large.to_string()),
        WriteError::Closed => MetaError::Closed,
    }
}

/// Converts a duration to milliseconds, saturating.
pub(crate) fn millis(duration: Duration) -> u32 {
    u32::try_from(duration.as_millis()).unwrap_or(u32::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::options::QuorumMode;
    use crate::testing;

    #[tokio::test]
    async fn a_late_registration_does_not_replace_the_next_process() {
        let (quorum, _folder) = testing::node(QuorumMode::Single).await;
        let (directory, exited) = (Uuid([2; 16]), Uuid([3; 16]));
        for incarnation in [testing::CALLER, exited] {
            let (rack, endpoints) = (None, chronik_meta::feature_endpoints().collect());
            let commands = vec![Command::RegisterBroker { id: 2, rack, endpoints, incarnation, directory }];
            quorum
                .parts
                .submitter
                .on_submit(2, Submit { incarnation, sequence: 1, wait_ms: 60_000, commands })
                .await;
            assert_eq!(quorum.image().broker(2).unwrap().incarnation, testing::CALLER);
        }
        quorum.close().await;
    }
}
