//! Discards a node's metadata when it has diverged from the cluster's history after a restore or a recovery.
//!
//! 1. The node stores its image in `metadata.diverged`, and restarts.
//! 2. At startup it sets its metadata aside, and renames that file to `metadata.discarded`.
//! 3. It fetches the cluster's metadata and registers, but stays fenced. It reports the differences, makes the cluster
//!    skip the epochs and producer ids of the old history, and has its broker mark its replicas as suspect.
//! 4. It removes the file. After a crash it repeats the current step.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use chronik_base::NodeId;
use chronik_files::FileError;
use chronik_meta::{Image, MetaError};
use tokio::sync::watch;
use tokio::time::sleep;

use crate::context::{QuorumContext, QuorumDataDir, registered_at};
use crate::open::{open_store, set_aside};
use crate::quorum::QuorumError;
use crate::state::loss;
use crate::submit::Submitter;

const DIVERGED: &str = "metadata.diverged";
const DISCARDED: &str = "metadata.discarded";

/// The file in the data directory that lists what a node has discarded.
pub const LOSS_REPORT: &str = "lost-metadata.txt";

/// The maximum number of differences to log. The report file has all of them.
const LOGGED: usize = 20;

/// Discarded metadata.
pub(crate) struct Discarded {
    /// The term of the leader whose history replaces it; `None` if this node must join like an empty one.
    pub(crate) term: Option<u64>,
    image: Image,
}

impl Discarded {
    /// Its brokers, with their addresses.
    pub(crate) fn nodes(&self) -> Vec<(NodeId, String)> {
        self.image
            .brokers()
            .filter_map(|broker| Some((broker.id, registered_at(&self.image, broker.id)?)))
            .collect()
    }
}

/// The steps that involve the broker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RepairStep {
    Idle,
    /// The broker must mark its replicas as suspect.
    DistrustReplicas,
}

fn read(data_dir: &QuorumDataDir, name: &str) -> Result<Option<Discarded>, FileError> {
    let Some(bytes) = data_dir.host.read(&data_dir.path.join(name))? else { return Ok(None) };
    let (term, image) =
        bytes.split_first_chunk().map_or((0, &[][..]), |(term, image)| (u64::from_le_bytes(*term), image));
    // Without the image, the report is empty and the default precautions apply.
    Ok(Some(Discarded { term: term.checked_sub(1), image: Image::decode(image).unwrap_or_default() }))
}

/// Step 1.
pub(crate) fn mark(data_dir: &QuorumDataDir, term: Option<u64>, image: &Image) -> Result<(), FileError> {
    // The logs are still those of the first history, if that repair is unfinished.
    let unfinished = read(data_dir, DISCARDED)?;
    let mut bytes = term.map_or(0, |term| term.saturating_add(1)).to_le_bytes().to_vec();
    bytes.extend(unfinished.as_ref().map_or(image, |first| &first.image).encode());
    data_dir.host.replace(&data_dir.path.join(DIVERGED), &bytes, data_dir.durable)
}

/// Whether the next start discards the metadata.
pub(crate) fn is_marked(data_dir: &QuorumDataDir) -> Result<bool, FileError> {
    data_dir.host.exists(&data_dir.path.join(DIVERGED))
}

/// Step 2. Returns the metadata discarded by this or an earlier start, until the repair is complete.
pub(crate) fn discard(data_dir: &QuorumDataDir) -> Result<Option<Discarded>, QuorumError> {
    let QuorumDataDir { host, path, durable } = data_dir;
    if is_marked(data_dir)? {
        set_aside(data_dir)?;
        if host.exists(&path.join("meta"))? {
            open_store(data_dir, false)?.install(Arc::default())?;
        }
        host.rename(&path.join(DIVERGED), &path.join(DISCARDED), *durable)?;
    }
    Ok(read(data_dir, DISCARDED)?)
}

/// Abandons a repair, on a node whose metadata becomes the cluster's.
pub(crate) fn forget(data_dir: &QuorumDataDir) -> Result<(), FileError> {
    [DIVERGED, DISCARDED]
        .iter()
        .try_for_each(|name| data_dir.host.remove(&data_dir.path.join(name), data_dir.durable))
}

/// Steps 3 and 4.
pub(crate) async fn repair(
    context: Arc<QuorumContext>,
    submitter: Arc<Submitter>,
    discarded: Discarded,
    step: watch::Sender<RepairStep>,
) {
    let mut applied = context.published.watch();
    while context.broker_epoch().is_none() && applied.changed().await.is_ok() {}
    // An older node cannot raise epochs, and the cluster has no way to wait for its upgrade.
    let is_final = |error: &MetaError| matches!(error.code(), chronik_base::ErrorCode::UnsupportedVersion);
    loop {
        let results = submitter.commit(loss::precautions(&discarded.image, &context.image())).await;
        match results.into_iter().find_map(Result::err) {
            Some(error) if is_final(&error) => {
                break tracing::warn!(%error, "failed to raise the leader epochs");
            }
            Some(_) => sleep(context.timing.heartbeat).await,
            None => break,
        }
    }
    report(&context.data_dir, &discarded.image, &context.image());
    step.send_replace(RepairStep::DistrustReplicas);
    // The sender is in scope, so this cannot fail.
    drop(step.subscribe().wait_for(|step| *step == RepairStep::Idle).await);
    let QuorumDataDir { host, path, durable } = &context.data_dir;
    while let Err(error) = host.remove(&path.join(DISCARDED), *durable) {
        context.problems.set_blocked(&format!("this node stays fenced: {error}"));
        sleep(context.timing.session).await;
    }
    context.presence.is_repairing.store(false, Ordering::Release);
    context.turn();
}

fn report(data_dir: &QuorumDataDir, discarded: &Image, current: &Image) {
    let (path, lines) = (data_dir.path.join(LOSS_REPORT), loss::differences(discarded, current));
    tracing::warn!(differences = lines.len(), report = %path.display(), "discarded metadata that the cluster does not have");
    for difference in lines.iter().take(LOGGED) {
        tracing::warn!(difference, "cluster metadata differs from the discarded metadata");
    }
    let text = format!(
        "This node discarded its metadata at offset {}, because the cluster continued with another history.\n\
         Records that only this node had are lost. Compared with what this node had, the cluster now has {} differences:\n{}",
        discarded.offset(),
        lines.len(),
        lines.iter().map(|line| format!("- {line}\n")).collect::<String>()
    );
    if let Err(error) = data_dir.host.replace(&path, text.as_bytes(), data_dir.durable) {
        tracing::warn!(%error, "failed to write the lost metadata report");
    }
}
