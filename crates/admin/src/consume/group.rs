//! `chronik consume --group`: prints records as a member of a consumer group, and commits those that are written.
//!
//! A write to standard output can block for any time. So a second thread fetches and prints, with its own connections,
//! while the main thread sends heartbeats, commits, rebalances and handles signals.

use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, anyhow};
use chronik_base::ErrorCode;
use chronik_client::protocol::ApiKey;
use chronik_client::{Client, ClientError, GroupMembership};
use tokio::sync::oneshot;
use tokio::time::{sleep, timeout};

use super::args::ConsumeArgs;
use super::omissions;
use super::print::RecordPrinter;
use super::progress::GroupProgress;
use super::range::{PartitionOffsets, ReadRange};
use super::read::{PAUSE, ReadEnd, is_unreachable, print_records};
use super::topic_changes::TopicChanges;
use crate::output;
use crate::stop_signals::StopSignals;

/// How often the member commits new offsets, and checks whether it must rejoin.
const COMMIT_INTERVAL: Duration = Duration::from_millis(500);

/// How long to wait for the coordinator when leaving the group.
const LEAVE_TIMEOUT: Duration = Duration::from_secs(5);

const COMMIT_FAILED: &str = "failed to commit, so the group may read some records again";

/// Prints records until the command is done or interrupted. Then commits, and leaves the group.
pub async fn run(args: &Arc<ConsumeArgs>, client: &Client, group: &str) -> anyhow::Result<()> {
    let range = Arc::new(ReadRange::resolve(args, client).await?);
    let mut signals = StopSignals::install().context("failed to install signal handlers")?;
    let progress = GroupProgress::default();
    let printing = start_printing(Arc::clone(args), Arc::clone(&range), progress.clone())?;
    let mut member = CommittingMember {
        args,
        client,
        group,
        range: &range,
        progress: &progress,
        membership: GroupMembership::new(client.clone(), group),
        committed: PartitionOffsets::new(),
        assigned_count: None,
    };
    let mut printed = Ok(());
    let abandoned = async {
        tokio::select! {
            () = signals.next() => {}
            outcome = printing => printed = outcome.unwrap_or_else(|_| Err(anyhow!("the output thread failed"))),
        }
        progress.stop();
        // Ctrl-C can arrive after the closed pipe that it causes, and `timeout` sends its signal twice.
        signals.next().await;
        sleep(LEAVE_TIMEOUT).await;
    };
    let outcome = tokio::select! {
        outcome = member.run() => outcome,
        () = abandoned => anyhow::bail!("interrupted before the last commit, so group {group} may read some records again"),
    };
    progress.stop();
    let _ = timeout(LEAVE_TIMEOUT, member.membership.leave()).await;
    outcome.and(printed)
}

/// Starts the thread that prints. It is never joined, because it may be blocked in a write.
fn start_printing(
    args: Arc<ConsumeArgs>,
    range: Arc<ReadRange>,
    progress: GroupProgress,
) -> anyhow::Result<oneshot::Receiver<anyhow::Result<()>>> {
    let (sender, outcome) = oneshot::channel();
    let print = move || {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
        let runtime = runtime.context("failed to start the runtime");
        let _ = sender
            .send(runtime.and_then(|runtime| runtime.block_on(print_assignments(&args, &range, &progress))));
    };
    std::thread::Builder::new().name("stdout".to_owned()).spawn(print).context("failed to start a thread")?;
    Ok(outcome)
}

async fn print_assignments(
    args: &ConsumeArgs,
    range: &ReadRange,
    progress: &GroupProgress,
) -> anyhow::Result<()> {
    let (client, mut printer) = (args.cluster.connect().await?, RecordPrinter::new(args)?);
    while !printer.is_at_max() {
        let (assignment, positions) = progress.assignment().await;
        if positions.is_empty() {
            // In an incremental rebalance, the other members first have to revoke partitions.
            let limit = args.cluster.timeout();
            anyhow::ensure!(
                timeout(limit, assignment.ended()).await.is_ok() || args.follows(),
                "the group assigned no partition within {limit:?} (--timeout), because other members hold all of \
                 them; --follow waits until one leaves"
            );
        } else if print_records(args, &client, range, &positions, &mut printer, Some(&assignment)).await?
            == ReadEnd::Complete
        {
            break;
        }
    }
    Ok(())
}

/// The part of the command that talks to the group coordinator.
struct CommittingMember<'a> {
    args: &'a ConsumeArgs,
    client: &'a Client,
    group: &'a str,
    range: &'a ReadRange,
    progress: &'a GroupProgress,
    membership: GroupMembership,
    /// The group's offsets, as of this member's last join or commit.
    committed: PartitionOffsets,
    /// The number of partitions in the last assignment.
    assigned_count: Option<usize>,
}

impl CommittingMember<'_> {
    /// Takes part in the group until printing ends.
    async fn run(&mut self) -> anyhow::Result<()> {
        let progress = self.progress;
        while let Some(joined) = progress.unless_stopped(self.join()).await {
            joined?;
            while progress.unless_stopped(sleep(COMMIT_INTERVAL)).await.is_some() {
                if self.membership.must_join() || !self.commit().await? {
                    break;
                }
            }
            progress.revoke().await;
            if !self.commit().await? {
                output::warning(&format!(
                    "group {} rebalanced before the last commit, so it may read some records again",
                    self.group
                ));
            }
        }
        Ok(())
    }

    /// Joins the group, and passes the assignment to the printing thread.
    async fn join(&mut self) -> anyhow::Result<()> {
        let (group, limit) = (self.group, self.args.cluster.timeout());
        let partitions = match retry(limit, async || self.membership.join(&self.range.topics).await).await {
            Err(error) if error.code() == Some(ErrorCode::InconsistentGroupProtocol) => anyhow::bail!(
                "{error}: --group needs a consumer group whose members support the range, roundrobin or \
                 cooperative-sticky assignor. `chronik group describe {group}` shows the group; for a share group, \
                 use --share-group"
            ),
            joined => joined?,
        };
        self.committed = retry(limit, async || self.client.committed_offsets(group).await).await?;
        let has_offsets = partitions.iter().any(|partition| self.committed.contains_key(partition));
        if self.args.from.is_some() && has_offsets && self.assigned_count.is_none() {
            output::warning(&format!(
                "ignoring --from where group {group} has committed offsets; `chronik group reset-offsets` moves them"
            ));
        }
        if self.assigned_count.is_none() {
            let uncommitted = partitions.iter().filter(|partition| !self.committed.contains_key(*partition));
            omissions::warn_of_deleted(
                self.args,
                uncommitted.filter_map(|partition| self.range.starts.get_key_value(partition)),
            );
        }
        if self.assigned_count.replace(partitions.len()).unwrap_or(self.range.starts.len())
            != partitions.len()
        {
            let count = chronik_status::count(partitions.len() as u64, "partition", "partitions");
            output::note(&format!("group {group} assigned {count} to this member"));
        }
        let starts = partitions.into_iter().map(|partition| {
            // A partition that was added meanwhile is read from its start.
            let start = self.committed.get(&partition).or(self.range.starts.get(&partition)).copied();
            (partition, start.unwrap_or_default())
        });
        self.progress.assign(starts.collect());
        Ok(())
    }

    /// Commits the written records. Returns false if the group has rebalanced without this member.
    async fn commit(&mut self) -> anyhow::Result<bool> {
        let mut changed = self.progress.written();
        changed.retain(|partition, offset| self.committed.get(partition) != Some(offset));
        if changed.is_empty() {
            return Ok(true);
        }
        let attempt = async || {
            // A broker rejects the old id of a recreated topic for good, and an older broker would commit by name.
            let topics = TopicChanges::fetch(self.client, self.range).await?;
            changed.retain(|(topic, _), _| !topics.recreated.contains(topic));
            let offsets =
                changed.iter().map(|(partition, offset)| (partition.clone(), (*offset, String::new())));
            self.membership.commit(&offsets.collect(), &self.range.topic_ids).await
        };
        match retry(self.args.cluster.timeout(), attempt).await {
            Err(error) if error.code().is_some_and(GroupMembership::is_rebalance) => return Ok(false),
            outcome => outcome.context(COMMIT_FAILED)?,
        }
        self.committed.extend(changed);
        Ok(true)
    }
}

/// Repeats a request while the coordinator restarts or moves, for up to `limit` after the first failure.
async fn retry<T>(
    limit: Duration,
    mut request: impl AsyncFnMut() -> Result<T, ClientError>,
) -> Result<T, ClientError> {
    let is_transient = |error: &ClientError| {
        error.is_temporary()
            || is_unreachable(error)
            || matches!(error, ClientError::TimedOut { .. })
            || error.code() == Some(ErrorCode::RequestTimedOut)
    };
    let mut failing_since = None;
    loop {
        match request().await {
            // A rebalance waits for its slowest member, which chooses its own timeout.
            Err(ClientError::TimedOut { api: ApiKey::JoinGroup, .. }) => {}
            Err(error)
                if is_transient(&error)
                    && failing_since.get_or_insert_with(Instant::now).elapsed() < limit => {}
            outcome => return outcome,
        }
        sleep(PAUSE).await;
    }
}
