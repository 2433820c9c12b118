//! `groups`: loads for consumer groups (KIP-848) and share groups (KIP-932).
//!
//! The members speak the wire protocol themselves, each on its own connection: one process cannot hold thousands of
//! librdkafka consumers, and librdkafka's Rust binding has no share consumer.

mod consumers;
mod shares;

use crate::args::Target;
use crate::procfs::Watch;
use crate::result::ProcessUse;
use crate::topic::Topic;
use crate::units::Span;
use crate::{interrupt, print, server};
use anyhow::{Result, ensure};
use chronik_client::protocol::Str;
use chronik_client::protocol::messages::delete_groups::DeleteGroupsRequest;
use chronik_client::{Client, ClientOptions, To};
use clap::{Args, Subcommand};
use serde::Serialize;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

/// How long a group may take to settle, and a share group to acknowledge another record.
const TIMEOUT: Duration = Duration::from_secs(120);
const POLL_INTERVAL: Duration = Duration::from_millis(10);
/// The member epoch with which a member leaves.
const LEAVE_EPOCH: i32 = -1;

/// Arguments of `groups`.
#[derive(Args)]
#[command(after_help = "Examples:\n  \
    chronik-bench groups --partitions 1000 rebalance --members 100\n  \
    chronik-bench groups --partitions 10 --server-pids 1234 heartbeats --groups 1000 --members 10\n  \
    chronik-bench fill --topic queue --messages 1000000\n  \
    chronik-bench groups --topic queue --use-existing --server-pids 1234 share --members 8")]
pub struct GroupsArgs {
    #[command(flatten)]
    target: Target,
    /// Local server processes whose CPU time and memory are reported.
    #[arg(long, visible_alias = "pid", value_delimiter = ',', value_name = "PIDS")]
    server_pids: Vec<u32>,
    /// The time over which consumer group members join, which spreads their heartbeats.
    #[arg(long, default_value = "5s", value_name = "DURATION")]
    ramp_up: Span,
    #[command(subcommand)]
    load: GroupLoad,
}

#[derive(Subcommand)]
enum GroupLoad {
    /// Measures how long a consumer group takes to settle after one more member joins, and after it leaves.
    Rebalance {
        /// Members that stay in the group.
        #[arg(long, default_value_t = 100, value_parser = clap::value_parser!(u32).range(1..=100_000))]
        members: u32,
        /// Number of joins, each followed by a leave.
        #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u32).range(1..=10_000))]
        rounds: u32,
    },
    /// Measures the servers' resource usage while the members of settled consumer groups send heartbeats.
    Heartbeats {
        /// Number of groups.
        #[arg(long, default_value_t = 1_000, value_parser = clap::value_parser!(u32).range(1..=10_000))]
        groups: u32,
        /// Members per group.
        #[arg(long, default_value_t = 10, value_parser = clap::value_parser!(u32).range(1..=1_000))]
        members: u32,
        /// Duration of the measurement.
        #[arg(long, default_value = "30s", value_name = "DURATION")]
        duration: Span,
    },
    /// Fetches and acknowledges all records of a topic that `fill` has written, in a new share group.
    Share {
        /// Members of the group.
        #[arg(long, default_value_t = 8, value_parser = clap::value_parser!(u32).range(1..=1_000))]
        members: u32,
        /// Records per fetch, like `max.poll.records`.
        #[arg(long, default_value_t = 500, value_parser = clap::value_parser!(i32).range(1..))]
        max_records: i32,
    },
}

/// What the members of a run have in common.
#[derive(Clone)]
struct GroupRun {
    options: ClientOptions,
    topic: Str,
    partitions: usize,
    /// Starts every group id of the run.
    prefix: String,
    server_pids: Vec<u32>,
    ramp_up: Duration,
}

/// Runs the load, and prints its result as JSON. Returns false if the broker violated the protocol's guarantees.
pub fn run(args: &GroupsArgs) -> Result<bool> {
    interrupt::listen();
    // A wrong process id fails the run before the load.
    Watch::start(&args.server_pids)?;
    let security = args.target.security.settings()?.load()?;
    server::probe(&args.target.bootstrap_server, &security)?;
    let mut topic = Topic::prepare(&args.target)?;
    let run = GroupRun {
        options: ClientOptions {
            bootstrap: args.target.bootstrap_server.clone(),
            ..server::options(&security)
        },
        topic: Str::from(&topic.name),
        partitions: usize::try_from(topic.partitions)?,
        prefix: format!("chronik-bench-{}", SystemTime::now().duration_since(UNIX_EPOCH)?.as_millis()),
        server_pids: args.server_pids.clone(),
        ramp_up: args.ramp_up.0,
    };
    let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build()?;
    let is_clean = match args.load {
        GroupLoad::Rebalance { members, rounds } => {
            runtime.block_on(consumers::rebalance(&run, members, rounds))
        }
        GroupLoad::Heartbeats { groups, members, duration } => {
            runtime.block_on(consumers::heartbeats(&run, groups, members, duration.0))
        }
        GroupLoad::Share { members, max_records } => {
            let size = |partition| topic.watermarks(partition).map(|(start, end)| end.abs_diff(start));
            let records = (0..topic.partitions).map(size).sum::<Result<u64>>()?;
            ensure!(
                records > 0,
                "topic {} is empty; write it with `fill`, and pass --use-existing",
                topic.name
            );
            runtime.block_on(shares::drain(&run, members, max_records, records))
        }
    }?;
    topic.remove()?;
    Ok(is_clean)
}

impl GroupRun {
    fn group_id(&self, index: u32) -> Str {
        Str::from(format!("{}-{index}", self.prefix))
    }

    /// Deletes the run's first `count` groups. A group that remains costs little, so error codes are ignored.
    async fn delete_groups(&self, count: u32) -> Result<()> {
        let client = Client::connect(self.options.clone()).await?;
        for group_id in (0..count).map(|index| self.group_id(index)) {
            client
                .send(To::Group(&group_id), &DeleteGroupsRequest { groups_names: vec![group_id.clone()] })
                .await?;
        }
        Ok(())
    }
}

/// A result with the servers' resource usage.
#[derive(Serialize)]
struct GroupReport<T> {
    kind: &'static str,
    partitions: usize,
    #[serde(flatten)]
    figures: T,
    servers: Vec<ProcessUse>,
}

fn report(
    run: &GroupRun,
    kind: &'static str,
    figures: impl Serialize,
    servers: Vec<ProcessUse>,
) -> Result<()> {
    print::json(&GroupReport { kind, partitions: run.partitions, figures, servers })
}

fn usage(watch: &Watch) -> Result<Vec<ProcessUse>> {
    watch.finish().into_iter().collect()
}

/// Pauses between two checks of a condition. Fails on Ctrl-C, and if `since` is more than [`TIMEOUT`] ago.
async fn pause(since: Instant, awaited: &str) -> Result<()> {
    ensure!(!interrupt::requested(), "interrupted while waiting for {awaited}");
    ensure!(since.elapsed() < TIMEOUT, "timed out after {} s waiting for {awaited}", TIMEOUT.as_secs());
    tokio::time::sleep(POLL_INTERVAL).await;
    Ok(())
}

/// Returns the error of a member that has ended prematurely.
fn check_members(members: &mut tokio::task::JoinSet<Result<()>>) -> Result<()> {
    while let Some(ended) = members.try_join_next() {
        ended??;
    }
    Ok(())
}

/// Returns whether a heartbeat's error means that the coordinator is not ready yet, or has moved.
fn is_coordinator_error(code: i16) -> bool {
    use chronik_base::ErrorCode::{CoordinatorLoadInProgress, CoordinatorNotAvailable, NotCoordinator};
    [CoordinatorLoadInProgress, CoordinatorNotAvailable, NotCoordinator]
        .iter()
        .any(|error| error.code() == code)
}
