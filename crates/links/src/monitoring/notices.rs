//! A link's lines in `chronik cluster status`: one for each kind of problem, however many partitions have it.

use chronik_base::NodeId;
use chronik_status::{LinkNotice, count, duration, names};

use super::health::LinkHealth;
use crate::blockers::stop_notice;
use crate::report::{ControllerFaults, ControllerReport};

/// How long a failure lasts before it is reported, so that elections and restarts are not.
const GRACE_MS: u64 = 60_000;

/// Returns the problems that `node` reports. `now_ms` is on its monotonic clock.
pub(crate) fn link_notices(health: &LinkHealth<'_>, node: NodeId, now_ms: u64) -> Vec<LinkNotice> {
    let mut notices = Vec::new();
    if let Some((report, faults)) = &health.controller {
        notices.extend(stopped(health));
        notices.extend(stuck_sealing(health, faults, now_ms));
        notices.extend(late_writes(&health.link.name, report));
        if health.topics.iter().any(|(_, linked)| linked.state.follows_source()) {
            notices.extend(report.diverged_notice(health.link));
        }
        if !health.link.settings.paused {
            notices.extend(failing_syncs(&health.link.name, report, faults, now_ms));
        }
    }
    notices.extend(failing_partitions(health, node));
    for notice in &mut notices {
        notice.what = format!("link {}: {}", health.link.name, notice.what);
    }
    notices
}

/// Returns the age of a failure that has outlasted the grace period.
fn lasting(since_ms: Option<&u64>, now_ms: u64) -> Option<u64> {
    now_ms.checked_sub(*since_ms?).filter(|age_ms| *age_ms >= GRACE_MS)
}

fn stopped(health: &LinkHealth<'_>) -> Option<LinkNotice> {
    let (topic, linked) = health.stopped_topics().next()?;
    let (partition, stop) = linked.stopped.iter().next()?;
    let link = &health.link.name;
    let mut notice = stop_notice(link, &topic.name, *partition, *stop);
    let total: u64 = health.stopped_topics().map(|(_, linked)| linked.stopped.len() as u64).sum();
    if total > 1 {
        let others = count(total - 1, "more stopped partition", "more stopped partitions");
        notice.what += &format!(" (`chronik link status {link}` shows {others})");
    }
    Some(notice)
}

fn stuck_sealing(health: &LinkHealth<'_>, faults: &ControllerFaults, now_ms: u64) -> Option<LinkNotice> {
    let stuck: Vec<String> = health
        .sealing_topics()
        .filter(|(topic, _)| lasting(faults.sealing_since_ms.get(&topic.id), now_ms).is_some())
        .map(|(topic, _)| topic.name.to_string())
        .collect();
    (!stuck.is_empty()).then(|| {
        LinkNotice::new(
            format!("the cutover of {} has not finished, and writes are rejected", names(&stuck, 0)),
            format!(
                "bring back the replicas of the partitions that `chronik link status {}` names",
                health.link.name
            ),
        )
    })
}

fn late_writes(link: &str, report: &ControllerReport) -> Option<LinkNotice> {
    let topics: Vec<String> = report.late_writes.keys().cloned().collect();
    let records = count(report.late_records(), "offset", "offsets");
    (!topics.is_empty()).then(|| {
        LinkNotice::new(
            format!("the source has {records} beyond the cutover of {}", names(&topics, 0)),
            format!(
                "unless they are only transaction markers, move the remaining producers to this cluster, and \
                 copy the records from the offsets in `chronik link status {link}`"
            ),
        )
    })
}

fn failing_syncs(
    link: &str,
    report: &ControllerReport,
    faults: &ControllerFaults,
    now_ms: u64,
) -> Vec<LinkNotice> {
    // An unreachable source explains every failed sync.
    if let Some((since_ms, error)) = &faults.unreachable
        && let Some(age_ms) = lasting(Some(since_ms), now_ms)
    {
        return vec![LinkNotice::new(
            format!("the source has been unreachable for {}: {error}", duration(age_ms)),
            format!(
                "check the source, the network and the link's credentials; if the source is gone for good, fail \
                 over any remaining mirror topics, and run `chronik link delete {link}`"
            ),
        )];
    }
    let failing = report.syncs.iter().filter_map(|sync| {
        let age = duration(lasting(faults.failing_since_ms.get(&sync.kind), now_ms)?);
        Some(LinkNotice::new(
            format!("the sync of {} has been failing for {age}: {}", sync.kind.name(), sync.error.as_ref()?),
            format!("correct the cause, and run `chronik link sync {link}`"),
        ))
    });
    failing.collect()
}

fn failing_partitions(health: &LinkHealth<'_>, node: NodeId) -> Option<LinkNotice> {
    let (_, worst) = health.led.worst_failure.as_ref().filter(|(behind_ms, _)| *behind_ms >= GRACE_MS)?;
    Some(LinkNotice::new(
        format!(
            "node {node} cannot mirror {} ({worst})",
            count(health.led.failing, "partition", "partitions")
        ),
        format!("if the cause names no remedy, check that node {node} can reach all of the source's brokers"),
    ))
}
