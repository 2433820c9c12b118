//! Carries out the promotion of a follower, and tells the other nodes. [`crate::state::promotion`] has the rules.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use chronik_base::NodeId;
use chronik_meta::{Command, Image, MetaError, MetaHandle, Results};
use tokio::sync::oneshot;
use tokio::time::sleep;

use crate::authority::{Authority, Store};
use crate::context::{DataDir, QuorumContext};
use crate::generation::VoterState;
use crate::message::{self, QuorumRole, RequestOrigin, kind};
use crate::quorum::QuorumError;

/// The pause between two attempts to reach nodes that have not heard of the new voter.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);
/// So many producer ids may have been given out by each node that decides beside another one.
pub(crate) const PRODUCER_IDS: u32 = 1_000_000;

/// Takes producer ids that the earlier voter may have given out without this node hearing of it. Two producers
/// with one id would have their records taken for each other's. Nodes that are promoted at the same time, each
/// without the other, go on with different ones. The one that will go on, with the lowest id, has the highest: it
/// never comes to those of the others.
fn pass_over_producer_ids(node: NodeId) -> Command {
    Command::AllocateProducerIds { count: PRODUCER_IDS * (1_000 - node.unsigned_abs() % 1_000) }
}

/// More epochs than an earlier voter gives to a partition before it hears that it was replaced.
const EPOCHS: i32 = 10_000;

/// By how much `node` raises the epochs when it becomes the voter. Of several that are promoted at once, each gives
/// others, and the one that will go on, with the lowest id, the highest.
fn epochs_ahead(image: &Image, node: NodeId) -> i32 {
    let rank = image.brokers().filter(|broker| broker.id >= node).count().max(1);
    i32::try_from(rank).unwrap_or(i32::MAX).saturating_mul(EPOCHS)
}

/// What a node has to write before it decides as the earlier voter's successor.
struct Succession {
    epochs: oneshot::Receiver<Result<(), MetaError>>,
    producer_ids: oneshot::Receiver<Results>,
}

impl Succession {
    /// Lets `store` decide. Every partition gets an epoch that the earlier voter never gave: else both could have a
    /// leader write in the same one, and nobody would see that the logs differ.
    /// Call this before anybody else can submit changes.
    fn begin(store: &MetaHandle, node: NodeId) -> Self {
        let (epochs_done, epochs) = oneshot::channel();
        let (ids_done, producer_ids) = oneshot::channel();
        // It does no harm if nobody waits any more.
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

/// Completes the promotion of a node that ended in the middle of it. Others may have heard of its generation and have
/// metadata without the new epochs, so there is another one.
///
/// # Errors
/// The disk refuses.
pub(crate) async fn complete_promotion(
    store: &MetaHandle,
    node: NodeId,
    data_dir: &DataDir,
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
        // This comes first: nobody else can submit anything before the new state is visible.
        Ok((state.standing.generation, Succession::begin(store, context.me())))
    })?;
    tracing::warn!(
        generation,
        offset = context.image().offset(),
        "promoted this node to voter; the previous voter will follow it when it returns"
    );
    let (authority, (sender, receiver)) = (Arc::clone(authority), oneshot::channel());
    // The caller may go away.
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

/// Whenever this node is the only voter: tells every registered broker so, until each has heard it.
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

/// Tells a node that this one is the voter, unless it knows a later one. True if that is settled.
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
