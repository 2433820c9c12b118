//! Opens the metadata at startup, and migrates it between `meta/` and `raft/` if the node's mode has changed.

use std::sync::Arc;
use std::time::Duration;

use chronik_base::{NodeId, Uuid};
use chronik_meta::{Image, MetaHandle};
use chronik_raft::{RaftNode, RaftOptions, RaftStartError, blocking};
use tokio::time::{Instant, sleep};

use crate::authority::Store;
use crate::context::QuorumContext;
use crate::data_dir::QuorumDataDir;
use crate::divergence::{self, Discarded};
use crate::error::QuorumError;
use crate::generation::{FormationPhase, VoterState};
use crate::guard::Marked;
use crate::message::QuorumRole;
use crate::options::QuorumMode;
use crate::promote::complete_promotion;
use crate::state::promotion::Promotion;
use crate::storage::{RAFT, open_store, set_aside};

/// How long an earlier Raft node of the same process may take to release its directory.
const DIRECTORY_FREE: Duration = Duration::from_secs(3);

/// The metadata opened at startup.
pub(crate) struct OpenedMetadata {
    pub(crate) store: Store,
    pub(crate) state: Promotion,
    pub(crate) discarded: Option<Discarded>,
}

/// Opens the store of `mode`, and publishes its image.
pub(crate) async fn open(
    context: &QuorumContext,
    mode: &QuorumMode,
    timing: chronik_raft::Timing,
) -> Result<OpenedMetadata, QuorumError> {
    let data_dir = &context.data_dir;
    data_dir.host.make_folder(&data_dir.path, false)?;
    let mut standing = VoterState::read(data_dir)?;
    let discarded = divergence::discard(data_dir)?;
    let (store, role) = match mode {
        QuorumMode::Raft { .. } => {
            let min_term = discarded.as_ref().and_then(|discarded| discarded.term).unwrap_or_default();
            (Store::Raft(open_raft(context, &mut standing, timing, min_term).await?), QuorumRole::Raft)
        }
        QuorumMode::Observer { sources } => {
            // A promotion from before the node joined a quorum no longer counts: its local metadata is from that time.
            if standing.decides.is_some() && data_dir.host.exists(&data_dir.path.join(RAFT))? {
                standing.decides = None;
                standing.write(data_dir)?;
            }
            set_aside(data_dir)?;
            let old = std::mem::replace(&mut standing.sources, sources.clone());
            standing.sources.extend(old.iter().filter(|node| !sources.contains(node)));
            if standing.sources != old {
                // This marks its metadata as a copy, which must never bootstrap a quorum.
                standing.write(data_dir)?;
            }
            open_local(context, observes(mode, &standing), &mut standing).await?
        }
        QuorumMode::Single => {
            let observes = observes(mode, &standing);
            if standing.quorum.is_some() {
                retry_while_in_use(|| {
                    std::future::ready(leave_quorum(data_dir, context.me(), &mut standing))
                })
                .await?;
            }
            open_local(context, observes, &mut standing).await?
        }
    };
    Ok(OpenedMetadata { store, state: Promotion::new(role, standing), discarded })
}

async fn open_raft(
    context: &QuorumContext,
    standing: &mut VoterState,
    timing: chronik_raft::Timing,
    min_term: u64,
) -> Result<RaftNode, QuorumError> {
    let data_dir = &context.data_dir;
    let transport = Arc::new(Marked {
        transport: context.transport.clone().ok_or(QuorumError::NoTransport)?,
        published: Arc::clone(&context.published),
        of_directory: context.cluster_id,
    });
    if let Some(image) = standalone_image(data_dir, standing)? {
        standing.quorum = Some(FormationPhase::TakingIn);
        standing.write(data_dir)?;
        let (data_dir, me, address, term) =
            (data_dir.clone(), context.me(), context.address(), standing.term);
        let convert = move || -> Result<(), QuorumError> {
            // An earlier start may have done this.
            if chronik_raft::read_stored(&data_dir.host, &data_dir.path.join(RAFT))?.latest.offset() == 0 {
                tracing::info!(
                    offset = image.offset(),
                    "bootstrapping a Raft quorum from this node's metadata"
                );
                create_quorum(&data_dir, (me, &address), term + 1, Arc::unwrap_or_clone(image))?;
            }
            Ok(())
        };
        blocking(&context.data_dir.host, convert).await??;
    }
    let start = || async {
        let feed = Arc::clone(&context.published);
        let options = RaftOptions {
            host: data_dir.host.clone(),
            durable: data_dir.durable,
            timing: timing.clone(),
            campaigns: false,
            min_term,
            seed: context.registration.incarnation.0.first_chunk().copied().map_or(0, u64::from_le_bytes),
            on_change: Box::new(move |change| feed.advance(change)),
            ..RaftOptions::new(context.me(), data_dir.path.join(RAFT), transport.clone())
        };
        Ok(RaftNode::start(options).await?)
    };
    let raft = retry_while_in_use(start).await?;
    context.published.begin(raft.image());
    Ok(raft)
}

async fn open_local(
    context: &QuorumContext,
    observes: bool,
    standing: &mut VoterState,
) -> Result<(Store, QuorumRole), QuorumError> {
    if observes && context.transport.is_none() {
        return Err(QuorumError::NoTransport);
    }
    let mut store = open_store(&context.data_dir, context.cluster_id.is_some() && !observes)?;
    let own = store.image().cluster_id();
    if observes && own != Uuid::ZERO && context.cluster_id.is_some_and(|id| id != own) {
        // Before it joined this cluster, it was an empty cluster of its own.
        store.install(Arc::default())?;
    }
    context.published.begin(Arc::clone(store.image()));
    let feed = Arc::clone(&context.published);
    let handle = MetaHandle::start(store, move |change| feed.change(change))?;
    if observes {
        handle.follow();
        return Ok((Store::Local(handle), QuorumRole::Observer));
    }
    complete_promotion(&handle, context.me(), &context.data_dir, standing).await?;
    Ok((Store::Local(handle), QuorumRole::Voter))
}

/// Repeats `attempt` while the Raft directory is in use. The same process may just have closed it.
async fn retry_while_in_use<T, F: Future<Output = Result<T, QuorumError>>>(
    mut attempt: impl FnMut() -> F,
) -> Result<T, QuorumError> {
    let deadline = Instant::now() + DIRECTORY_FREE;
    loop {
        match attempt().await {
            Err(QuorumError::Raft(RaftStartError::InUse { .. })) if Instant::now() < deadline => {}
            result => return result,
        }
        sleep(Duration::from_millis(20)).await;
    }
}

/// Whether a node is an observer: as configured, unless it was promoted or replaced since.
fn observes(mode: &QuorumMode, standing: &VoterState) -> bool {
    match (mode, standing.decides) {
        (QuorumMode::Raft { .. }, _) => false,
        (QuorumMode::Observer { .. }, Some(true)) => {
            tracing::info!(
                generation = standing.generation,
                "starting as the voter because this node was promoted"
            );
            false
        }
        // A node that has been in a quorum since is that quorum's last voter.
        (QuorumMode::Single, Some(false)) if standing.quorum.is_none() => {
            tracing::warn!(
                voter = standing.voter,
                "another node was promoted while this node was unavailable; starting as its follower"
            );
            true
        }
        (QuorumMode::Observer { .. }, _) => true,
        (QuorumMode::Single, _) => false,
    }
}

/// The metadata of this node's standalone run, unless it has been in a quorum since.
fn standalone_image(
    data_dir: &QuorumDataDir,
    standing: &VoterState,
) -> Result<Option<Arc<Image>>, QuorumError> {
    let follows = standing.decides != Some(true) && !standing.sources.is_empty();
    if standing.quorum == Some(FormationPhase::Formed)
        || follows
        || !data_dir.host.exists(&data_dir.path.join("meta"))?
    {
        return Ok(None);
    }
    let store = open_store(data_dir, false)?;
    Ok((!store.image().cluster_id().is_zero()).then(|| Arc::clone(store.image())))
}

/// Replaces the Raft directory by that of a new quorum, whose only voter is `node`.
pub(crate) fn create_quorum(
    data_dir: &QuorumDataDir,
    node: (NodeId, &str),
    term: u64,
    image: Image,
) -> Result<(), QuorumError> {
    let QuorumDataDir { host, path, durable } = data_dir;
    let new = path.join("raft.new");
    host.remove_folder(&new)?;
    chronik_raft::create(host, &new, *durable, node, term, image)?;
    set_aside(data_dir)?;
    Ok(host.rename(&new, &path.join(RAFT), *durable)?)
}

/// Moves the metadata of a quorum of one into the node's own store, in a new generation. After a crash it starts
/// over.
fn leave_quorum(
    data_dir: &QuorumDataDir,
    node: NodeId,
    standing: &mut VoterState,
) -> Result<(), QuorumError> {
    let directory = data_dir.path.join(RAFT);
    if data_dir.host.exists(&directory)? {
        let stored = chronik_raft::read_stored(&data_dir.host, &directory)?;
        if stored.voters.keys().any(|voter| *voter != node) {
            return Err(QuorumError::InQuorum { voters: stored.voters.into_keys().collect() });
        }
        // With one voter, everything in its log counts as committed.
        if stored.latest.offset() > 0 {
            open_store(data_dir, false)?.install(Arc::new(stored.latest))?;
        }
        standing.term = standing.term.max(stored.term);
        set_aside(data_dir)?;
    }
    let generation = standing.generation + 1;
    *standing = VoterState { generation, data: generation, term: standing.term, ..VoterState::default() };
    standing.write(data_dir)?;
    tracing::info!("left the single-voter Raft quorum; running standalone");
    Ok(())
}
