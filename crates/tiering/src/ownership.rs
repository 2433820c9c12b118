//! Verifies that this node sees its cluster's object store, and that the cluster is no copy of another. Until then, the
//! node writes and deletes no records there, and local retention keeps the uploaded ones.

use std::collections::BTreeSet;
use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use chronik_base::{Backoff, NodeId, Timestamp, random};
use chronik_identity::DirectoryOrigin;
use chronik_log::PartitionKey;
use chronik_partitions::prefix_of;
use chronik_remote::{RecoveryPoint, RemoteError, verify_segments};
use chronik_store::StoreError;

use crate::calls::{CALL_TIMEOUT, RemoteStorageCall, StoreView, call_peer};
use crate::context::{TICK, TieringContext, concurrently};
use crate::error::TieringError;
use crate::lost_objects::{live_logs, require_uploads};
use crate::recovered::lost_topics;
use crate::store::TieredStore;

/// The delays between checks, while they fail.
const BACKOFF: Backoff = Backoff::new(TICK, Duration::from_secs(4));
/// How long other nodes may take to start before their silence is reported.
const SILENCE_MS: u64 = 15_000;
/// How often the owner looks for a challenge, and how long the challenger waits for that.
const WATCH_INTERVAL: Duration = Duration::from_secs(10);
const CHALLENGE_WAIT: Duration = Duration::from_secs(25);
/// How often a verified node checks the latest recovery point again.
const RECHECK_MS: u64 = 60_000;
/// How long the topics that a recovery has lost can be restored, whatever the grace period is.
const HOLD_MS: i64 = 24 * 3_600_000;
const PROBE: Bytes = Bytes::from_static(b"chronik probe");

const IS_COPY: &str = "this cluster runs on a copy of its data directories, so it writes nothing to the bucket; stop \
    its nodes and give it its own id with `chronik cluster new-id` or, if the original is gone for good, run `chronik \
    storage claim`";

/// Repeats the checks until they pass, and then watches for changes. Ends at shutdown.
pub(crate) async fn run(store: Arc<TieredStore>, weak: Weak<TieringContext>) {
    let (mut failures, mut known, mut recheck_at_ms) = (0_u32, 0, RECHECK_MS);
    while let Some(context) = weak.upgrade().filter(|context| !context.node.is_closing()) {
        let check = OwnershipCheck { store: &store, context: &context };
        let step = async {
            if store.is_writable() {
                check.respond_to_challenge().await;
                if context.node.now_ms() >= recheck_at_ms {
                    (known, recheck_at_ms) = (check.recheck(known).await, context.node.now_ms() + RECHECK_MS);
                }
                return;
            }
            let problem = check.verify().await.err();
            failures = if problem.is_some() { failures.saturating_add(1) } else { 0 };
            if let (None, Some(error)) =
                (std::mem::replace(&mut *store.problem.lock(), problem.clone()), problem)
            {
                tracing::warn!(%error, "failed to verify the object store; uploads and local retention wait");
            }
        };
        tokio::select! {
            () = step => {}
            () = context.node.closing() => return,
        }
        drop(context);
        let wait = if store.is_writable() { WATCH_INTERVAL } else { BACKOFF.after(failures).delay() };
        let _ = tokio::time::timeout(wait, store.needs_check.notified()).await;
    }
}

/// The other nodes' responses to a probe. A node of version 0.2.0, or without a store, has no view.
type PeerViews = Vec<(NodeId, Result<Option<StoreView>, TieringError>)>;

/// Returns the origin of the cluster's directories if this node has its store, or `None` if too few nodes responded.
/// The cluster's store is that of its verified nodes or, without any, that of a majority.
fn judge(own: DirectoryOrigin, peers: &PeerViews) -> Result<Option<DirectoryOrigin>, TieringError> {
    let views = || peers.iter().filter_map(|(node, view)| Some((*node, (*view.as_ref().ok()?)?)));
    let agreeing = 1 + peers
        .iter()
        .filter(|(_, view)| view.as_ref().is_ok_and(|view| view.is_none_or(|view| view.sees_probe)))
        .count();
    let is_confirmed =
        2 * agreeing > 1 + peers.len() || views().any(|(_, view)| view.sees_probe && view.is_verified);
    match views().find(|(_, view)| !view.sees_probe && (view.is_verified || !is_confirmed)) {
        Some((node, _)) => Err(TieringError::Conflict(format!(
            "this node's object store is not that of node {node}: give every node the same remote.storage.url and \
             endpoint, and for file:// one shared file system"
        ))),
        None => {
            let origins = peers
                .iter()
                .flat_map(|(_, view)| view)
                .map(|view| view.map_or(DirectoryOrigin::Unrecorded(0), |view| view.origin));
            Ok(is_confirmed.then(|| origins.fold(own, Ord::min)))
        }
    }
}

struct OwnershipCheck<'a> {
    store: &'a TieredStore,
    context: &'a Arc<TieringContext>,
}

impl OwnershipCheck<'_> {
    /// Makes the store writable if all checks pass. It is no error that the cluster is still starting.
    async fn verify(&self) -> Result<(), TieringError> {
        let Self { store, context } = *self;
        store.probe().await?;
        let image = context.metadata.image();
        if let Some(followed) = image.topics().find(|topic| image.is_followed(topic.id)) {
            return Err(TieringError::Conflict(format!(
                "topic {} follows another cluster, so this cluster is a read replica: set remote.storage.follow, or delete the followed topics",
                followed.name
            )));
        }
        // The cluster id and the history come with the registration.
        if image.broker(context.node.id).is_none_or(|broker| broker.incarnation != context.node.incarnation) {
            return Ok(());
        }
        let Some(origin) = self.compare_with_peers().await? else { return Ok(()) };
        let predecessor = self.recovered_point().await?;
        let latest = match &predecessor {
            None => self.check_contents().await?,
            Some(point) => Some(point.clone()),
        };
        let created_ms = store.mark_directory().await?;
        // A bucket that is younger than its latest point is itself a copy, which no cluster has used yet.
        let is_unused = latest.as_ref().is_some_and(|point| created_ms > Some(point.time_ms));
        match origin {
            _ if is_unused => {}
            DirectoryOrigin::Copy => {
                if context.peers.is_newly_relocated() {
                    // The next start would not find that again.
                    store.record_place(context, true);
                }
                return Err(TieringError::Conflict(IS_COPY.to_owned()));
            }
            DirectoryOrigin::Unrecorded(created_ms) => {
                let is_copy =
                    latest.map_or(Some(false), |point| self.was_written_elsewhere(&point, created_ms));
                let Some(is_copy) = is_copy else { return Ok(()) };
                if is_copy {
                    store.record_place(context, true);
                    return Err(TieringError::Conflict(IS_COPY.to_owned()));
                }
            }
            DirectoryOrigin::Uncertain if self.is_owner_running().await? => {
                // A node of this cluster may have passed meanwhile.
                match self.compare_with_peers().await? {
                    None => return Ok(()),
                    Some(DirectoryOrigin::Original) => {}
                    Some(_) => {
                        store.record_place(context, true);
                        return Err(TieringError::Conflict(format!(
                            "the original is still running: {IS_COPY}"
                        )));
                    }
                }
            }
            _ => {}
        }
        if let Some(point) = predecessor {
            let held_until_ms = match lost_topics(&point, &image).next() {
                Some(_) => context.node.wall_ms() + HOLD_MS,
                None => point.held_until_ms,
            };
            let point = RecoveryPoint {
                held_until_ms,
                number: point.number + 1,
                position: image.position(),
                ..point
            };
            point.publish(&*store.objects()).await?;
        }
        store.record_place(context, false);
        store.set_writable(true);
        Ok(())
    }

    /// Returns whether other directories than this cluster's wrote `point`; the oldest of these is from `created_ms`. A
    /// cluster writes a point after each start, and an in-sync replica has all records of its cluster's points.
    /// The result is `None` while the replicas are starting.
    fn was_written_elsewhere(&self, point: &RecoveryPoint, created_ms: Timestamp) -> Option<bool> {
        let (context, image) = (self.context, self.context.metadata.image());
        let is_younger_than_topics = image.topics().any(|topic| (1..created_ms).contains(&topic.created));
        if created_ms >= point.time_ms || !is_younger_than_topics || self.store.recovered_point.is_some() {
            return Some(created_ms >= point.time_ms);
        }
        let mut is_starting = image.broker(context.node.id).is_none_or(|broker| broker.fenced);
        for topic in image.topics() {
            for ((partition, state), cut) in
                topic.partitions.iter().zip(point.cuts.get(&topic.id).into_iter().flatten())
            {
                match context.hosted(PartitionKey { topic_id: topic.id, partition }) {
                    _ if !state.isr.contains(&context.node.id) => is_starting |= state.leader < 0,
                    None => is_starting = true,
                    Some(replica) if replica.local_log().log_end_offset() < cut.end => return Some(true),
                    Some(_) => {}
                }
            }
        }
        (!is_starting || context.node.now_ms() > SILENCE_MS).then_some(false)
    }

    /// Returns the latest recovery point if it is that of the quorum that `chronik cluster recover` has replaced.
    async fn recovered_point(&self) -> Result<Option<RecoveryPoint>, TieringError> {
        let Some(number) = self.store.recovered_point else { return Ok(None) };
        let cluster = self.context.metadata.image().cluster_id();
        let point = RecoveryPoint::newest(&*self.store.objects(), cluster, 0).await;
        Ok(point?.filter(|point| point.number == number))
    }

    /// Returns this history's latest recovery point. Without one, checks that the store has its records.
    async fn check_contents(&self) -> Result<Option<RecoveryPoint>, TieringError> {
        let image = self.context.metadata.image();
        if let Some(point) = self.store.own_recovery_point(&self.context.metadata).await? {
            return Ok(Some(point));
        }
        // One manifest identifies the store. Other lost objects stop only their own partitions.
        let Some((key, remote)) = live_logs(&image).next() else { return Ok(None) };
        let (objects, prefix) = (self.store.objects(), prefix_of(image.cluster_id(), key));
        if !verify_segments(&objects, prefix, &remote, (remote.end, false)).await?.damaged.is_empty() {
            require_uploads(&objects, &image).await?;
        }
        Ok(None)
    }

    /// Creates an object, and lets the voters and the running brokers look for it. See [`judge`].
    async fn compare_with_peers(&self) -> Result<Option<DirectoryOrigin>, TieringError> {
        let (context, objects, image) = (self.context, self.store.objects(), self.context.metadata.image());
        let mut nodes =
            BTreeSet::from_iter(context.metadata.quorum().status().voters.iter().map(|voter| voter.node));
        nodes.extend(image.brokers().filter(|broker| !broker.fenced).map(|broker| broker.id));
        nodes.remove(&context.node.id);
        let mut views = PeerViews::new();
        if !nodes.is_empty() {
            let key = format!("probe-{}", random::uuid().to_hex());
            objects.create(key.clone(), vec![PROBE]).await?;
            let calls =
                Vec::from_iter(nodes.into_iter().map(|node| view_of(context.clone(), node, key.clone())));
            views = concurrently(calls).await?;
            objects.delete(vec![key]).await?;
        }
        views.sort_by_key(|(node, _)| *node);
        match (
            judge(self.store.origin(context, image.cluster_id()), &views)?,
            views.into_iter().find_map(|(_, view)| view.err()),
        ) {
            (None, Some(error)) if context.node.now_ms() > SILENCE_MS => Err(TieringError::Unavailable(
                format!("too few nodes have confirmed that they use this node's object store: {error}"),
            )),
            (origin, _) => Ok(origin),
        }
    }

    fn challenge_key(&self) -> String {
        format!("probe-{}", self.context.metadata.image().cluster_id().to_hex())
    }

    /// Creates the object that a running owner deletes, and returns whether one did.
    async fn is_owner_running(&self) -> Result<bool, TieringError> {
        let (objects, key) = (self.store.objects(), self.challenge_key());
        objects.create(key.clone(), vec![PROBE]).await?;
        *self.store.problem.lock() = None;
        tracing::info!(
            wait_s = CHALLENGE_WAIT.as_secs(),
            "the data directory may be a clone; uploads wait until it is clear that no original is running"
        );
        // Another node of this cluster may create it again.
        for _ in 0..CHALLENGE_WAIT.as_secs() {
            tokio::time::sleep(Duration::from_secs(1)).await;
            if !self.store.has(key.clone()).await? {
                return Ok(true);
            }
        }
        Ok(false)
    }

    async fn respond_to_challenge(&self) {
        // The challenger waits for two attempts.
        if self.context.is_leader() && self.store.has(self.challenge_key()).await == Ok(true) {
            let _ = self.store.objects().delete(vec![self.challenge_key()]).await;
        }
    }

    /// Starts the checks again if the recovery points are gone, as with an unmounted directory, or are another
    /// history's. Returns the latest one's number.
    async fn recheck(&self, known: u64) -> u64 {
        let metadata = &self.context.metadata;
        match RecoveryPoint::newest(&*self.store.objects(), metadata.image().cluster_id(), known).await {
            Ok(Some(point)) if self.store.check_lineage(metadata, &point).await.is_ok() => point.number,
            Err(RemoteError::Store(StoreError::NotFound(_))) => {
                self.store.set_writable(false);
                0
            }
            _ => known,
        }
    }
}

async fn view_of(
    context: Arc<TieringContext>,
    node: NodeId,
    key: String,
) -> Result<(NodeId, Result<Option<StoreView>, TieringError>), TieringError> {
    let mut view = call_peer(&context, node, &RemoteStorageCall::Probe { key }, CALL_TIMEOUT).await;
    if view.is_err() && context.is_old_node(node) {
        view = Ok(None);
    }
    Ok((node, view))
}

#[cfg(test)]
mod tests {
    use super::*;
    use chronik_identity::DirectoryOrigin::{Copy, Original, Unrecorded};

    #[test]
    fn the_store_is_that_of_the_verified_nodes_or_of_a_majority() {
        let view = |sees_probe, is_verified, origin| Ok(Some(StoreView { sees_probe, is_verified, origin }));
        let silent = || Err(TieringError::Unavailable("timed out".to_owned()));
        let table = [
            (vec![], Ok(Some(Unrecorded(5)))),
            (vec![silent(), silent()], Ok(None)),
            (vec![Ok(None), silent()], Ok(Some(Unrecorded(0)))),
            (vec![view(true, false, Unrecorded(3)), silent()], Ok(Some(Unrecorded(3)))),
            (vec![view(true, false, Copy), view(false, false, Unrecorded(5))], Ok(Some(Copy))),
            (vec![view(true, true, Original), view(true, false, Copy)], Ok(Some(Original))),
            (vec![view(true, true, Original), silent(), silent()], Ok(Some(Original))),
            (vec![view(false, false, Unrecorded(5)), silent()], Err(())),
            (vec![view(false, true, Original), view(true, false, Unrecorded(5))], Err(())),
        ];
        for (row, (views, expected)) in table.into_iter().enumerate() {
            assert_eq!(
                judge(Unrecorded(5), &(2..).zip(views).collect()).map_err(drop),
                expected,
                "row {row}"
            );
        }
    }
}
