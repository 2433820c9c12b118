//! Consumer groups that follow the producers and commit their offsets. Partitions are assigned manually.

use super::connection::Connector;
use super::load::{Meter, RunningLoad};
use super::report::TailResult;
use super::topic::PartitionLeader;
use super::{Rejected, ReplayArgs, TIMEOUT, fetch, topic};
use crate::interrupt;
use anyhow::Result;
use chronik_base::ErrorCode;
use chronik_client::protocol::Str;
use chronik_client::protocol::messages::delete_groups::DeleteGroupsRequest;
use chronik_client::{Client, ClientError, To};
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::mpsc;

/// Returns the ids of this run's groups.
fn group_ids(args: &ReplayArgs) -> impl Iterator<Item = String> {
    (0..args.groups)
        .map(|index| format!("chronik-bench-{}-{}-{index}", args.target.topic, std::process::id()))
}

/// Deletes this run's groups. A group that remains costs little, so errors are ignored.
pub async fn delete_groups(client: &Client, args: &ReplayArgs) {
    for group in group_ids(args) {
        let request = DeleteGroupsRequest { groups_names: vec![Str::from(&group)] };
        if client.send(To::Group(&group), &request).await.is_err() {
            break;
        }
    }
}

/// The running consumers of all groups.
pub struct TailingGroups {
    pub load: RunningLoad<()>,
    commits: Arc<Meter>,
}

impl TailingGroups {
    /// Starts `--groups` groups at the end offsets in `leaders`.
    pub async fn start(
        args: &ReplayArgs,
        client: &Client,
        connector: &Connector,
        leaders: &[PartitionLeader],
    ) -> Result<Self> {
        let mut groups = Self { load: RunningLoad::new()?, commits: Meter::new()? };
        let endless = leaders.iter().map(|leader| PartitionLeader {
            address: leader.address.clone(),
            ends: leader.ends.keys().map(|&partition| (partition, i64::MAX)).collect(),
        });
        let endless: Vec<_> = endless.collect();
        for group in group_ids(args) {
            for consumer in fetch::connect(args, args.consumers, connector, leaders, &endless).await? {
                let committer = OffsetCommitter {
                    client: Client::connect(client.options().clone()).await?,
                    group: group.clone(),
                    topic: args.target.topic.clone(),
                };
                committer.wait_for_coordinator(&consumer.positions()).await?;
                // As with auto-commit, fetching continues while a commit is in flight.
                let (sender, positions) = mpsc::channel(1);
                groups.load.spawn(committer.run(positions, groups.commits.clone()));
                groups.load.spawn(consumer.follow(groups.load.meter.clone(), args.commit_interval.0, sender));
            }
        }
        Ok(groups)
    }

    /// Returns what the groups have done since the last call.
    pub fn take(&self, elapsed: Duration, bytes_per_record: f64) -> Result<TailResult> {
        let records = self.load.meter.take()?.records;
        Ok(TailResult {
            records,
            megabytes_per_second: records as f64 * bytes_per_record / 1e6 / elapsed.as_secs_f64(),
            commit_latency: self.commits.take()?.latencies.describe()?,
        })
    }
}

fn is_denied(error: &ClientError) -> bool {
    matches!(error.code(), Some(ErrorCode::GroupAuthorizationFailed | ErrorCode::TopicAuthorizationFailed))
}

/// A consumer's connection to its group coordinator.
struct OffsetCommitter {
    client: Client,
    group: String,
    topic: String,
}

impl OffsetCommitter {
    /// A new cluster creates and loads its offsets topic at the first commit, which must not be measured.
    async fn wait_for_coordinator(&self, positions: &[(i32, i64)]) -> Result<()> {
        let started = Instant::now();
        loop {
            match self.commit(positions).await {
                Err(error) if error.downcast_ref().is_some_and(is_denied) => {
                    return Err(
                        error.context("--groups needs Read on the topic, and on the groups chronik-bench*")
                    );
                }
                Err(_) if started.elapsed() < TIMEOUT && !interrupt::requested() => {
                    tokio::time::sleep(topic::RETRY_BACKOFF).await;
                }
                committed => return committed,
            }
        }
    }

    async fn run(self, mut positions: mpsc::Receiver<Vec<(i32, i64)>>, meter: Arc<Meter>) -> Result<()> {
        while let Some(positions) = positions.recv().await {
            let sent = Instant::now();
            self.commit(&positions).await?;
            meter.record(sent, 0, 0);
        }
        Ok(())
    }

    async fn commit(&self, positions: &[(i32, i64)]) -> Result<()> {
        let offsets: Vec<_> =
            positions.iter().map(|&(partition, offset)| ((self.topic.clone(), partition), offset)).collect();
        match self.client.commit_offsets(&self.group, offsets).await?.pop() {
            Some(error) if is_denied(&error) => Err(error.into()),
            Some(error) => {
                Err(Rejected(format!("committing the offsets of group {}: {error}", self.group)).into())
            }
            None => Ok(()),
        }
    }
}
