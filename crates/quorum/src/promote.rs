//! Executes the promotion of a follower, and announces it to the other nodes. [`crate::state::promotion`] has the
//! rules.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use chronik_base::NodeId;
use chronik_meta::{Command, Image, MetaError, MetaHandle, Results};
use tokio::sync::oneshot;
use tokio::time::sleep;

use crate::authority::{Authority, Store};
use crate::context::QuorumContext;
use crate::data_dir::QuorumDataDir;
use crate::error::QuorumError;
use crate::generation::VoterState;
use crate::message::{self, QuorumRole, RequestOrigin, kind};

/// The pause between attempts to notify nodes of the new voter.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);
/// The number of producer ids that each concurrently active voter may have allocated.
pub(crate) const PRODUCER_IDS: u32 = 1_000_000;

/// Skips the producer ids that the previous voter may have allocated without this node's knowledge. The records of two
/// producers with one id would be confused. Nodes that are promoted concurrently skip to different ranges. The one that
/// prevails, with the lowest node id, gets the highest range, so it never reaches those of the others.
fn pass_over_producer_ids(node: NodeId) -> Command {
    Command::AllocateProducerIds { count: PRODUCER_IDS * (1_000 - node.unsigned_abs() % 1_000) }
}

/// More epochs than a previous voter assigns to a partition before it learns that it was replaced.
const EPOCHS: i32 = 10_000;

/// Returns the epoch increment for `node` when it is promoted. Concurrently promoted nodes use different increments.
/// The one that prevails, with the lowest id, uses the highest.
fn epochs_ahead(image: &Image, node: NodeId) -> i32 {
    let rank = image.brokers().filter(|broker| broker.id >= node).count().max(1);
    i32::try_from(rank).unwrap_or(i32::MAX).saturating_mul(EPOCHS)
}

/// The writes that a promoted node must complete before it acts as the voter.
struct Succession {
    epochs: oneshot::Receiver<Result<(), MetaError>>,
    producer_ids: oneshot::Receiver<Results>,
}

impl Succession {
    /// Makes `store` the leader. Every partition gets an epoch that the previous voter never assigned. Otherwise two
    /// partition leaders could write in the same epoch, and the divergence of their logs would go undetected. Call this
    /// before any other change can be submitted.
    fn begin(store: &MetaHandle, node: NodeId) -> Self {
        let (epochs_done, epochs) = oneshot::channel();
        let (ids_done, producer_ids) = oneshot::channel();
        // The receiver may have been dropped.
        store.take_over(epochs_ahead(&store.image(), node), move |result| {
            let _ = epochs_done.send(result);
        });
        store.submit(vec![pass_over_producer_ids(node)], move |results| {
            let _ = ids_done.send(results);
        });
        Self { epochs, producer_ids }
    }

    /// Waits until everything is durable.
    async fn finish(self) -> Result<(), MetaError> {
        self.epochs.await.unwrap_or(Err(MetaError::Closed))?;
        let results = self.producer_ids.await.unwrap_or_default();
        results.into_iter().next().unwrap_or(Err(MetaError::Closed)).map(drop)
    }
}

/// Completes a promotion that a crash interrupted. Other nodes may know its generation but have metadata without the
/// new epochs, so the generation is incremented again.
///
/// # Errors
/// A write fails.
pub(crate) async fn complete_promotion(
    store: &MetaHandle,
    node: NodeId,
    data_dir: &QuorumDataDir,
    standing: &mut VoterState,
) -> Result<(), QuorumError> {
    if standing.decides != Some(true) || standing.data == standing.generation {
        return Ok(());
    }
    standing.generation += 1;
    standing.write(data_dir)?;
    Succession::begin(store, node).finish().await?;
    standing.data = standing.generation;
    standing.write(data_dir)?;
    tracing::warn!(
        generation = standing.generation,
        "completed an interrupted promotion; this node is now the voter"
    );
    Ok(())
}

/// Makes this follower the voter, with its copy of the metadata.
///
/// # Errors
/// The reason, for the operator.
pub(crate) async fn promote(context: &Arc<QuorumContext>, authority: &Arc<Authority>) -> Result<(), String> {
    let has_metadata = !context.image().cluster_id().is_zero() && !authority.is_diverged();
    let (generation, succession) = authority.change(|state| {
        let mut promoted = state.clone();
        promoted.promote(has_metadata)?;
        let Store::Local(store) = &authority.store else {
            return Err("this node has no local metadata store".to_owned());
        };
        // Unlike other changes, this one must not take effect unless it is stored.
        promoted.standing.write(&context.data_dir).map_err(|error| error.to_string())?;
        *state = promoted;
        // This comes first: nothing else can be submitted before the new state is visible.
        Ok((state.standing.generation, Succession::begin(store, context.me())))
    })?;
    tracing::warn!(
        generation,
        offset = context.image().offset(),
        "promoted this node to voter; the previous voter will follow it when it returns"
    );
    let (authority, (sender, receiver)) = (Arc::clone(authority), oneshot::channel());
    // The caller may be cancelled.
    context.spawn(async move {
        let finished = succession.finish().await;
        if finished.is_ok() {
            authority.change(|state| state.on_taken_over(generation));
        }
        let _ = sender.send(finished);
    });
    let finished = receiver.await.unwrap_or(Err(MetaError::Closed));
    finished.map_err(|error| {
        format!(
            "the promotion is incomplete ({error}): repair the disk and restart the node, which completes it"
        )
    })
}

/// Whenever this node is the only voter, announces that to every registered broker until each has acknowledged it.
pub(crate) async fn announce(context: Arc<QuorumContext>, authority: Arc<Authority>) {
    let mut notified: BTreeSet<NodeId> = BTreeSet::new();
    let mut generation = 0;
    loop {
        let (mut turns, mut applied) = (context.turns.subscribe(), context.published.watch());
        if authority.role() != QuorumRole::Voter {
            // The sender lives as long as `context`.
            let _ = turns.changed().await;
            continue;
        }
        if std::mem::replace(&mut generation, authority.term()) != generation {
            notified.clear();
        }
        let image = context.image();
        let pending: Vec<NodeId> = image
            .brokers()
            .map(|broker| broker.id)
            .filter(|id| *id != context.me() && !notified.contains(id))
            .collect();
        for node in &pending {
            if announce_to(&context, &authority, *node).await {
                notified.insert(*node);
            }
        }
        tokio::select! {
            () = sleep(RETRY_INTERVAL), if pending.iter().any(|node| !notified.contains(node)) => {}
            _ = turns.changed() => {}
            _ = applied.changed() => {}
        }
    }
}

/// Announces to a node that this one is the voter, unless it knows a later one. Returns true if no retry is needed.
pub(crate) async fn announce_to(context: &QuorumContext, authority: &Authority, node: NodeId) -> bool {
    let Ok(probed) = authority.probe(node).await else { return false };
    let (me, generation) = (context.me(), probed.view.generation);
    if probed.cluster_id == context.cluster() {
        let voter = probed.view.leader.filter(|leader| *leader != me);
        authority.observe_generation(
            voter.unwrap_or(node),
            RequestOrigin { cluster_id: probed.cluster_id, generation },
        );
        if voter == Some(node) && authority.change(|state| state.on_rival(me < node, generation)) {
            tracing::warn!(
                winner = me,
                node,
                generation,
                "two nodes were promoted in the same generation; this node remains the voter, and changes that only the other node has are discarded"
            );
        }
    }
    let payload = message::request(authority.caller(), |out| out.node(me));
    authority.role() == QuorumRole::Voter
        && context.call(node, kind::ANNOUNCE, payload, context.timing.session).await.is_ok()
}
