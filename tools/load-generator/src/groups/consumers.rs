//! Members of consumer groups. Like Java's consumer, each confirms a new assignment at once, and otherwise sends
//! heartbeats at the interval that the coordinator returns. They fetch no records.

use super::{
    GroupRun, LEAVE_EPOCH, POLL_INTERVAL, check_members, is_coordinator_error, pause, report, usage,
};
use crate::procfs::Watch;
use anyhow::{Result, bail};
use chronik_client::protocol::Str;
use chronik_client::protocol::messages::consumer_group_heartbeat::ConsumerGroupHeartbeatRequest;
use chronik_client::{Client, ClientError, To};
use parking_lot::Mutex;
use serde::Serialize;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::watch;
use tokio::task::JoinSet;

const REBALANCE_TIMEOUT_MS: i32 = 300_000;

/// The partitions that the members of one group have been assigned.
#[derive(Default)]
struct Ownership {
    by_member: BTreeMap<u32, BTreeSet<i32>>,
    owned: BTreeSet<i32>,
    changed_at: Option<Instant>,
    /// Partitions that a member lost while it stayed in the group.
    revocations: u64,
    /// Partitions that a member got while another had them.
    conflicts: u64,
    heartbeats: u64,
    /// The longest interval that the coordinator has returned.
    interval_ms: i32,
}

impl Ownership {
    /// Records a member's assignment. Returns whether it has changed.
    fn assign(&mut self, member: u32, partitions: BTreeSet<i32>) -> bool {
        let before = self.by_member.remove(&member);
        let has_changed = before.as_ref() != Some(&partitions);
        let before = before.unwrap_or_default();
        for partition in before.difference(&partitions) {
            self.owned.remove(partition);
            self.revocations += 1;
        }
        for partition in partitions.difference(&before) {
            self.conflicts += u64::from(!self.owned.insert(*partition));
        }
        self.by_member.insert(member, partitions);
        if has_changed {
            self.changed_at = Some(Instant::now());
        }
        has_changed
    }

    fn leave(&mut self, member: u32) {
        for partition in self.by_member.remove(&member).into_iter().flatten() {
            self.owned.remove(&partition);
        }
        self.changed_at = Some(Instant::now());
    }

    /// Returns whether `members` members divide all partitions as evenly as possible.
    fn is_settled(&self, members: u32, partitions: usize) -> bool {
        let members = members as usize;
        let even = partitions / members..=partitions.div_ceil(members);
        self.by_member.len() == members
            && self.owned.len() == partitions
            && self.by_member.values().all(|owned| even.contains(&owned.len()))
    }
}

/// The groups of a run, and their running members.
struct ConsumerGroups<'a> {
    run: &'a GroupRun,
    groups: Vec<Arc<Mutex<Ownership>>>,
    members: JoinSet<Result<()>>,
    /// Dropping it makes the members leave.
    staying: watch::Sender<()>,
}

impl<'a> ConsumerGroups<'a> {
    /// Starts the members over the ramp-up time, and waits until every group has settled.
    async fn start(run: &'a GroupRun, groups: u32, members: u32) -> Result<Self> {
        let staying = watch::Sender::new(());
        let mut all = Self {
            run,
            groups: (0..groups).map(|_| Arc::default()).collect(),
            members: JoinSet::new(),
            staying,
        };
        let started = tokio::time::Instant::now();
        for index in 0..groups * members {
            tokio::time::sleep_until(started + run.ramp_up * index / (groups * members)).await;
            all.spawn(index % groups, index / groups, all.staying.subscribe()).await?;
        }
        all.settle(members).await?;
        Ok(all)
    }

    /// Connects a member, which then joins, and stays until the sender of `staying` is dropped.
    async fn spawn(&mut self, group: u32, index: u32, staying: watch::Receiver<()>) -> Result<()> {
        let Some(ownership) = self.groups.get(group as usize).cloned() else { bail!("no group {group}") };
        let client = Client::connect(self.run.options.clone()).await?;
        let join = ConsumerGroupHeartbeatRequest {
            group_id: self.run.group_id(group),
            member_id: Str::from(format!("member-{index}")),
            rebalance_timeout_ms: REBALANCE_TIMEOUT_MS,
            subscribed_topic_names: Some(vec![self.run.topic.clone()]),
            topic_partitions: Some(Vec::new()),
            ..Default::default()
        };
        self.members.spawn(member(client, join, index, ownership, staying));
        Ok(())
    }

    /// Waits until each group has settled with `members` members. Returns the time of the last change.
    async fn settle(&mut self, members: u32) -> Result<Instant> {
        let started = Instant::now();
        while !self.groups.iter().all(|group| group.lock().is_settled(members, self.run.partitions)) {
            check_members(&mut self.members)?;
            pause(started, "the groups to settle").await?;
        }
        Ok(self.groups.iter().filter_map(|group| group.lock().changed_at).max().unwrap_or(started))
    }

    fn total(&self, count: fn(&Ownership) -> u64) -> u64 {
        self.groups.iter().map(|group| count(&group.lock())).sum()
    }

    fn interval_ms(&self) -> i32 {
        self.groups.iter().map(|group| group.lock().interval_ms).max().unwrap_or_default()
    }

    /// Makes the members leave, and deletes the groups.
    async fn stop(mut self) -> Result<()> {
        drop(self.staying);
        while let Some(ended) = self.members.join_next().await {
            ended??;
        }
        self.run.delete_groups(u32::try_from(self.groups.len())?).await
    }
}

async fn member(
    client: Client,
    mut request: ConsumerGroupHeartbeatRequest,
    index: u32,
    ownership: Arc<Mutex<Ownership>>,
    mut staying: watch::Receiver<()>,
) -> Result<()> {
    let (group_id, member_id) = (request.group_id.clone(), request.member_id.clone());
    let unchanged =
        ConsumerGroupHeartbeatRequest { group_id: group_id.clone(), member_id, ..Default::default() };
    let mut coordinator = To::Broker(client.coordinator(&group_id).await?);
    loop {
        let response = client.send(coordinator, &request).await?;
        let mut wait = POLL_INTERVAL;
        if is_coordinator_error(response.error_code) {
            coordinator = To::Broker(client.coordinator(&group_id).await?);
        } else {
            let what = || format!("heartbeat of member {index} in group {group_id}");
            ClientError::check(response.error_code, response.error_message.as_deref(), what)?;
            request =
                ConsumerGroupHeartbeatRequest { member_epoch: response.member_epoch, ..unchanged.clone() };
            wait = Duration::from_millis(response.heartbeat_interval_ms.unsigned_abs().into());
            let mut ownership = ownership.lock();
            ownership.heartbeats += 1;
            ownership.interval_ms = ownership.interval_ms.max(response.heartbeat_interval_ms);
            if let Some(assignment) = response.assignment {
                let partitions = assignment.topic_partitions.iter().flat_map(|topic| &topic.partitions);
                if ownership.assign(index, partitions.copied().collect()) {
                    request.topic_partitions = Some(assignment.topic_partitions);
                    continue;
                }
            }
        }
        if tokio::time::timeout(wait, staying.changed()).await.is_ok() {
            break;
        }
    }
    ownership.lock().leave(index);
    client
        .send(coordinator, &ConsumerGroupHeartbeatRequest { member_epoch: LEAVE_EPOCH, ..unchanged })
        .await?;
    Ok(())
}

/// The rebalances after one kind of event.
#[derive(Serialize, Default)]
struct Rebalances {
    /// From the event until the last member had its final assignment, in ascending order.
    settled_ms: Vec<f64>,
    /// Partitions that members lost while they stayed. All other partitions were readable throughout.
    revocations: u64,
}

impl Rebalances {
    /// Waits until the group has settled with `members` members, after an event that has just begun.
    async fn measure(&mut self, groups: &mut ConsumerGroups<'_>, members: u32) -> Result<()> {
        let (started, before) = (Instant::now(), groups.total(|group| group.revocations));
        self.settled_ms.push(groups.settle(members).await?.duration_since(started).as_secs_f64() * 1e3);
        self.settled_ms.sort_by(f64::total_cmp);
        self.revocations += groups.total(|group| group.revocations) - before;
        Ok(())
    }
}

#[derive(Serialize)]
struct RebalanceFigures {
    members: u32,
    heartbeat_interval_ms: i32,
    join: Rebalances,
    leave: Rebalances,
    /// Partitions that were assigned to two members at once.
    conflicts: u64,
}

/// Lets one more member join and leave a group, `rounds` times. Returns false if a partition had two owners.
pub async fn rebalance(run: &GroupRun, members: u32, rounds: u32) -> Result<bool> {
    let mut groups = ConsumerGroups::start(run, 1, members).await?;
    let watch = Watch::start(&run.server_pids)?;
    let (mut join, mut leave) = (Rebalances::default(), Rebalances::default());
    for round in 0..rounds {
        // Lets every member reach the group's epoch, and varies the event's position between heartbeats.
        let interval = Duration::from_millis(groups.interval_ms().unsigned_abs().into());
        let quiet = interval + interval * round / rounds;
        tokio::time::sleep(quiet).await;
        let (stays, staying) = watch::channel(());
        groups.spawn(0, members + round, staying).await?;
        join.measure(&mut groups, members + 1).await?;
        tokio::time::sleep(quiet).await;
        drop(stays);
        leave.measure(&mut groups, members).await?;
    }
    let (heartbeat_interval_ms, conflicts) = (groups.interval_ms(), groups.total(|group| group.conflicts));
    let figures = RebalanceFigures { members, heartbeat_interval_ms, join, leave, conflicts };
    report(run, "group rebalance", figures, usage(&watch)?)?;
    groups.stop().await.map(|()| conflicts == 0)
}

#[derive(Serialize)]
struct HeartbeatFigures {
    groups: u32,
    members: u32,
    heartbeat_interval_ms: i32,
    seconds: f64,
    heartbeats: u64,
    /// Partitions that were assigned to two members at once.
    conflicts: u64,
}

/// Keeps settled groups alive for `duration`. Returns false if a partition had two owners.
pub async fn heartbeats(run: &GroupRun, count: u32, members: u32, duration: Duration) -> Result<bool> {
    let mut groups = ConsumerGroups::start(run, count, members).await?;
    let (watch, started) = (Watch::start(&run.server_pids)?, Instant::now());
    let before = groups.total(|group| group.heartbeats);
    while started.elapsed() < duration {
        check_members(&mut groups.members)?;
        pause(Instant::now(), "the end of --duration").await?;
    }
    let conflicts = groups.total(|group| group.conflicts);
    let figures = HeartbeatFigures {
        groups: count,
        members: count * members,
        heartbeat_interval_ms: groups.interval_ms(),
        seconds: started.elapsed().as_secs_f64(),
        heartbeats: groups.total(|group| group.heartbeats) - before,
        conflicts,
    };
    report(run, "group heartbeats", figures, usage(&watch)?)?;
    groups.stop().await.map(|()| conflicts == 0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_group_is_settled_once_all_partitions_are_divided_evenly() {
        let mut group = Ownership::default();
        group.assign(0, [0, 1, 2].into());
        group.assign(1, [].into());
        assert!(!group.is_settled(2, 3), "uneven");
        group.assign(0, [0].into());
        group.assign(1, [1].into());
        assert!(!group.is_settled(2, 3), "partition 2 has no owner");
        assert!(group.assign(1, [1, 2].into()) && !group.assign(1, [1, 2].into()));
        assert!(group.is_settled(2, 3));
        assert_eq!((group.revocations, group.conflicts), (2, 0));
        group.assign(0, [0, 1].into());
        assert_eq!(group.conflicts, 1);
    }
}
