//! One round on the metadata leader: collect, plan, announce, commit.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use chronik_access::Operation;
use chronik_base::{NodeId, Transport};
use chronik_config::BalancerMode;
use chronik_context::SettingsSnapshot;
use chronik_context::node_calls::BALANCE;
use chronik_meta::{Command, Image, MetaError};
use chronik_placement::balance::{self, BalancePlan, NodeState, PlannedMove};
use chronik_security::audit::AuditEntry;
use chronik_status::{BalanceKind, BalanceMove, BalanceNode, BalanceReport};
use chronik_tasks::spawn_blocking;
use tokio::task::JoinSet;

use super::moves::OwnMove;
use super::snapshot::{Observed, policy, snapshot};
use super::usage::WINDOW_INTERVALS;
use super::{Balancer, BalancerParts, BalancerRequest, BalancerResponse};

/// How long a node may take to respond.
const CALL_TIMEOUT: Duration = Duration::from_secs(10);

/// Why a round ended early, for the operator.
type Reasons = Vec<String>;

impl Balancer {
    /// Returns the outcome, and whether a copy was started.
    pub(super) async fn round(self: &Arc<Self>, settings: &Arc<SettingsSnapshot>) -> (BalanceReport, bool) {
        let mode = settings.config.balancer_mode.word().to_owned();
        let mut report = BalanceReport { mode, ..BalanceReport::default() };
        let outcome = self.plan_and_execute(settings, &mut report).await;
        let has_started = outcome == Ok(true);
        report.waiting.extend(outcome.err().into_iter().flatten());
        let image = self.parts.metadata.image();
        let moves = self.own_moves.lock().all().into_iter();
        report.in_progress = moves.filter(|one| one.is_in_progress(&image)).map(|one| one.change).collect();
        (report, has_started)
    }

    async fn plan_and_execute(
        self: &Arc<Self>,
        settings: &Arc<SettingsSnapshot>,
        report: &mut BalanceReport,
    ) -> Result<bool, Reasons> {
        let (BalancerParts { node, metadata, .. }, config) = (&self.parts, &settings.config);
        if self.parts.is_standalone {
            let reason = "a standalone node and its followers each have every partition: the balancer needs `chronik raft-cluster`";
            return Err(vec![reason.to_owned()]);
        }
        let caught_up = metadata.quorum().catch_up().await;
        caught_up.map_err(|error| vec![format!("cannot confirm that the metadata is current: {error}")])?;
        let image = metadata.image();
        let request = BalancerRequest {
            moves: self.adopt(&image, Vec::new()),
            interval_ms: Some(config.balancer_interval_ms),
        };
        let mut observed = Observed::default();
        for (id, BalancerResponse { moves, usage }) in self.call_all(&image, request).await? {
            observed.usages.insert(id, usage);
            self.adopt(&image, moves);
        }
        let own_moves = self.adopt(&image, Vec::new());
        let now_ms = node.now_ms();
        let until_ms = now_ms.saturating_add(config.balancer_interval_ms.saturating_mul(WINDOW_INTERVALS));
        observed.own_moves = own_moves.iter().map(OwnMove::key).collect();
        observed.down_ms =
            self.down_since.lock().iter().map(|(id, since)| (*id, now_ms.saturating_sub(*since))).collect();
        observed.cooling_down = {
            let mut cooldowns = self.cooldowns.lock();
            cooldowns.retain(|_, until| (now_ms..=until_ms).contains(until));
            cooldowns.extend(own_moves.iter().map(|one| (one.key(), until_ms)));
            cooldowns.keys().copied().collect()
        };

        let (planned_image, policy) = (image.clone(), policy(config));
        let planning = spawn_blocking(move || {
            let snapshot = snapshot(&planned_image, &observed);
            (balance::plan(&snapshot, &policy), snapshot.nodes)
        });
        let (plan, nodes) = planning.await.map_err(|error| vec![format!("planning failed: {error}")])?;
        tracing::debug!(steps = plan.steps.len(), examined = plan.examined, "the balancer made a plan");
        report.nodes = nodes.iter().map(|node| shown_node(node, &plan)).collect();
        report.waiting = plan.waiting;
        report.planned = plan.steps.iter().map(shown_move).collect();
        let due = plan.steps.iter().filter(|step| step.is_due && config.balancer_mode == BalancerMode::On);
        let mut starts = Vec::new();
        for step in due {
            match OwnMove::start(&image, shown_move(step)) {
                Ok(start) => starts.push(start),
                Err(error) => self.record(&shown_move(step), &Err(error)),
            }
        }
        if starts.is_empty() {
            return Ok(false);
        }

        // Announce the moves first, so that the nodes throttle from the first byte and know that the balancer owns
        // them.
        let moves = own_moves.into_iter().chain(starts.iter().map(|(_, one)| one.clone())).collect();
        self.call_all(&image, BalancerRequest { moves, interval_ms: None }).await?;
        let latest = metadata.image();
        let is_current = metadata.quorum().is_leader()
            && Arc::ptr_eq(settings, &self.parts.settings.now())
            && latest.brokers().eq(image.brokers())
            && image
                .brokers()
                .all(|broker| latest.broker_configs(broker.id) == image.broker_configs(broker.id));
        if !is_current {
            return Err(vec![
                "nodes or settings changed during the round; the next one plans again".to_owned(),
            ]);
        }
        let started = self.commit(starts).await;
        self.cooldowns.lock().extend(started.iter().map(|one| (one.key(), until_ms)));
        report.planned.retain(|planned| !started.iter().any(|one| one.change == *planned));
        Ok(started.iter().any(|one| !one.adding.is_empty()))
    }

    /// Calls every node that is up, this one included. Without all responses there is no plan.
    async fn call_all(
        self: &Arc<Self>,
        image: &Image,
        request: BalancerRequest,
    ) -> Result<BTreeMap<NodeId, BalancerResponse>, Reasons> {
        let payload = Bytes::from(serde_json::to_vec(&request).map_err(|error| vec![error.to_string()])?);
        let mut calls = JoinSet::new();
        for id in image.brokers().filter(|broker| broker.may_lead()).map(|broker| broker.id) {
            let (balancer, payload) = (self.clone(), payload.clone());
            calls.spawn(async move { (id, balancer.call(id, payload).await) });
        }
        let (mut responses, mut reasons) = (BTreeMap::new(), Vec::new());
        while let Some(joined) = calls.join_next().await {
            match joined {
                Ok((id, Ok(response))) => drop(responses.insert(id, response)),
                Ok((id, Err(why))) => reasons
                    .push(format!("nothing is moved until node {id} reports its disk use and load: {why}")),
                Err(error) => reasons.push(error.to_string()),
            }
        }
        reasons.sort_by(Ord::cmp);
        if reasons.is_empty() { Ok(responses) } else { Err(reasons) }
    }

    async fn call(self: Arc<Self>, id: NodeId, payload: Bytes) -> Result<BalancerResponse, String> {
        let response = if id == self.parts.node.id {
            self.respond_to_node(payload).await?
        } else {
            self.parts.peers.call(id, BALANCE, payload, CALL_TIMEOUT).await.map_err(|error| match error {
                error if error.is_unknown_call() => "it runs an older version; upgrade it".to_owned(),
                error => error.to_string(),
            })?
        };
        let parsed = spawn_blocking(move || serde_json::from_slice(&response)).await;
        parsed.map_err(|error| error.to_string())?.map_err(|error| format!("invalid response: {error}"))
    }

    /// Returns the moves that were started.
    async fn commit(&self, starts: Vec<(Command, OwnMove)>) -> Vec<OwnMove> {
        let (commands, moves): (Vec<_>, Vec<_>) = starts.into_iter().unzip();
        let results = self.parts.metadata.commit(commands).await;
        let mut started = Vec::new();
        for (one, mut result) in moves.into_iter().zip(results) {
            if result.is_ok() && one.change.kind == BalanceKind::Leader {
                let key = one.key();
                let elect =
                    Command::ElectLeader { topic: key.topic_id, partition: key.partition, unclean: false };
                result = self.parts.metadata.commit(vec![elect]).await.pop().unwrap_or(result);
            }
            let result = result.map(drop);
            self.record(&one.change, &result);
            started.extend(result.is_ok().then_some(one));
        }
        started
    }

    /// Logs, audits and counts a change.
    fn record(&self, change: &BalanceMove, result: &Result<(), MetaError>) {
        let BalanceMove { topic, partition, from, to, bytes, reason, .. } = change;
        let kind = change.kind.name();
        match result {
            Ok(()) => {
                tracing::info!(
                    topic,
                    partition,
                    kind,
                    ?from,
                    ?to,
                    bytes,
                    reason,
                    "the balancer reassigned a partition"
                );
                if let Some(count) = self.changes.get(change.kind as usize) {
                    count.fetch_add(1, Ordering::Relaxed);
                }
            }
            Err(error) => {
                tracing::warn!(topic, partition, kind, ?to, %error, "the balancer failed to reassign a partition; the next round plans again");
            }
        }
        let code = result.as_ref().err().map_or(0, |error| error.code().code());
        let what = format!("balancer ({kind}): {topic}-{partition} from {from:?} to {to:?}: {reason}");
        self.parts
            .audit
            .record(&self.parts.audit.by_node(), [AuditEntry::of_cluster(Operation::Alter, code, what)]);
    }
}

fn shown_move(step: &PlannedMove) -> BalanceMove {
    let PlannedMove { change, kind, bytes, reason, .. } = step.clone();
    BalanceMove {
        topic: change.topic,
        partition: change.partition,
        from: change.from,
        to: change.to,
        kind,
        bytes,
        reason,
    }
}

fn shown_node(node: &NodeState, plan: &BalancePlan) -> BalanceNode {
    let usage = plan.usage.get(&node.id).copied().unwrap_or_default();
    let states = [
        (node.down_ms.is_some(), "down"),
        (node.in_maintenance, "maintenance"),
        (node.is_cordoned, "cordoned"),
        (node.rejects_writes, "not writable"),
    ];
    BalanceNode {
        id: node.id,
        state: states.iter().find(|(applies, _)| *applies).map_or("up", |(_, state)| state).to_owned(),
        replica_bytes: usage.replica_bytes,
        disk_bytes: node.disk_bytes,
        disk_used_bytes: node.disk_used_bytes,
        load_bytes_per_sec: usage.load,
    }
}
