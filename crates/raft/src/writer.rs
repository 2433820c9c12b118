//! Batches this node's commands into entries. Commands that arrive while an entry is in flight share the next one.

use std::sync::Arc;

use chronik_base::NodeId;
use chronik_meta::Results;
use openraft::ServerState;
use openraft::errors::ClientWriteError;
use openraft::impls::ProgressResponder;
use openraft::vote::RaftLeaderId;
use tokio::sync::{Semaphore, mpsc, oneshot};

use crate::core::Core;
use crate::error::WriteError;
use crate::types::{EntryBytes, LeaderId, node_id};

/// The maximum number of entries in flight: while one is replicated, the next is written locally.
const UNDER_WAY: usize = 2;

/// Submissions share an entry up to this many bytes.
const SHARED_BYTES: usize = 1 << 20;

/// Commands to write, and the channel for their results.
pub(crate) struct RaftSubmission {
    /// The encoded commands, from [`EntryBytes::commands`].
    pub(crate) payload: EntryBytes,
    pub(crate) count: usize,
    /// They are written only while this node leads in this term.
    pub(crate) term: u64,
    pub(crate) done: oneshot::Sender<Result<Results, WriteError>>,
}

type PendingSubmitters = Vec<(usize, oneshot::Sender<Result<Results, WriteError>>)>;

/// Writes the submissions until no sender is left.
pub(crate) async fn run(core: Arc<Core>, mut submissions: mpsc::UnboundedReceiver<RaftSubmission>) {
    let under_way = Arc::new(Semaphore::new(UNDER_WAY));
    let mut left_over = None;
    loop {
        let first = match left_over.take() {
            Some(submission) => submission,
            None => match submissions.recv().await {
                Some(submission) => submission,
                None => return,
            },
        };
        let Ok(permit) = Arc::clone(&under_way).acquire_owned().await else { return };
        let mut bytes = first.payload.0.to_vec();
        let mut waiting: PendingSubmitters = vec![(first.count, first.done)];
        while let Ok(next) = submissions.try_recv() {
            // Skip the payload kind byte, which every payload starts with.
            let more = next.payload.0.get(1..).unwrap_or(&[]);
            if bytes.len() + more.len() > SHARED_BYTES || next.term != first.term {
                left_over = Some(next);
                break;
            }
            bytes.extend_from_slice(more);
            waiting.push((next.count, next.done));
        }
        match propose(&core, first.term, EntryBytes(bytes.into())).await {
            Err(error) => refuse(waiting, &error),
            Ok(outcome) => {
                let core = Arc::clone(&core);
                tokio::spawn(async move {
                    match tokio::time::timeout(core.timing.write_timeout, outcome).await {
                        Ok(Ok(results)) => respond(waiting, results),
                        Ok(Err(error)) => refuse(waiting, &error),
                        Err(_) => {
                            let waited_ms = core.timing.write_timeout.as_millis() as u64;
                            refuse(waiting, &WriteError::TimedOut { waited_ms });
                        }
                    }
                    drop(permit);
                });
            }
        }
    }
}

/// Returns the reason why this node cannot write now, if any.
pub(crate) fn obstacle(core: &Core) -> Option<WriteError> {
    if core.closing.load(std::sync::atomic::Ordering::Relaxed) {
        return Some(WriteError::Closed);
    }
    core.with_metrics(|metrics| {
        if let Some(problem) = Core::stopped(metrics) {
            return Some(WriteError::Stopped(problem));
        }
        if metrics.state != ServerState::Leader {
            return Some(WriteError::NotLeader { leader: other_leader(core, core.leader(metrics)) });
        }
        (!core.has_majority(metrics)).then(|| {
            let responds = |id: &u64| {
                *id == core.me
                    || crate::status::acknowledged_ago(metrics, *id)
                        .is_some_and(|ago| ago < core.timing.lease * 9 / 10)
            };
            let voters = metrics.membership_config.voter_ids().count();
            let responding = metrics.membership_config.voter_ids().filter(responds).count();
            WriteError::NoQuorum { responding, voters, needed: voters / 2 + 1 }
        })
    })
}

/// Passes an entry to openraft, preserving call order.
async fn propose(
    core: &Arc<Core>,
    term: u64,
    payload: EntryBytes,
) -> Result<impl Future<Output = Result<Results, WriteError>> + Send + 'static, WriteError> {
    if let Some(error) = obstacle(core) {
        return Err(error);
    }
    let (responder, outcome) = ProgressResponder::complete_only();
    let write = core.raft.write(payload).with_leader(LeaderId::new(term, core.me)).responder(responder);
    write.await.map_err(|error| WriteError::Stopped(error.to_string()))?;
    let core = Arc::clone(core);
    Ok(async move {
        match outcome.await {
            Ok(Ok(written)) => Ok(written.data.0),
            Ok(Err(ClientWriteError::ForwardToLeader(forward))) => {
                Err(WriteError::NotLeader { leader: other_leader(&core, forward.leader_id.map(node_id)) })
            }
            Ok(Err(ClientWriteError::LogEntryDiscarded(_))) => Err(WriteError::Deposed),
            Ok(Err(error)) => Err(WriteError::Stopped(error.to_string())),
            Err(_) => match obstacle(&core) {
                Some(error @ (WriteError::Stopped(_) | WriteError::Closed)) => Err(error),
                _ => Err(WriteError::Deposed),
            },
        }
    })
}

/// Returns the leader if it is another node: this node has just reported that it is not the leader.
fn other_leader(core: &Core, leader: Option<NodeId>) -> Option<NodeId> {
    leader.filter(|leader| *leader != node_id(core.me))
}

fn respond(waiting: PendingSubmitters, mut results: Results) {
    for (count, done) in waiting {
        let rest = results.split_off(count.min(results.len()));
        // The submitter may have stopped waiting.
        let _ = done.send(Ok(std::mem::replace(&mut results, rest)));
    }
}

fn refuse(waiting: PendingSubmitters, error: &WriteError) {
    for (_, done) in waiting {
        let _ = done.send(Err(error.clone()));
    }
}
