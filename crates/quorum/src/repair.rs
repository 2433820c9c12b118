//! Repairs a node that has discarded its metadata: steps 3 and 4 of [`crate::divergence`].

use std::sync::Arc;
use std::sync::atomic::Ordering;

use chronik_meta::{Image, MetaError};
use chronik_tasks::block_in_place;
use tokio::sync::watch;
use tokio::time::sleep;

use crate::context::QuorumContext;
use crate::data_dir::QuorumDataDir;
use crate::divergence::{DISCARDED, Discarded};
use crate::state::loss;
use crate::submit::Submitter;

/// The file in the data directory that lists what a node has discarded.
pub const LOSS_REPORT: &str = "lost-metadata.txt";

/// The maximum number of differences to log. The report file has all of them.
const LOGGED: usize = 20;

/// The steps that involve the broker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RepairStep {
    Idle,
    /// The broker must mark its replicas as suspect.
    DistrustReplicas,
}

/// Keeps the node fenced until the repair is complete.
pub(crate) async fn run(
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
    while let Err(error) = block_in_place(|| host.remove(&path.join(DISCARDED), *durable)) {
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
    if let Err(error) = block_in_place(|| data_dir.host.replace(&path, text.as_bytes(), data_dir.durable)) {
        tracing::warn!(%error, "failed to write the lost metadata report");
    }
}
