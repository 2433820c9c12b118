//! What this node knows about the health of each link.

use chronik_base::{Timestamp, Uuid};
use chronik_meta::{Image, Link, MirrorState};

use crate::context::MirrorTopic;
use crate::controller::LinkController;
use crate::report::{ControllerFaults, ControllerReport};
use crate::reporter::LeaderReports;
use crate::status::partition_lag;

pub(crate) struct LinkHealth<'a> {
    pub(super) link: &'a Link,
    pub(super) topics: Vec<MirrorTopic<'a>>,
    pub(super) led: LedMirrors,
    pub(super) received_bytes: u64,
    /// Only the metadata leader has it.
    pub(super) controller: Option<(ControllerReport, ControllerFaults)>,
}

impl<'a> LinkHealth<'a> {
    /// Returns the topics that have stopped partitions, and are still mirrors.
    pub(super) fn stopped_topics(&self) -> impl Iterator<Item = MirrorTopic<'a>> {
        self.topics
            .iter()
            .copied()
            .filter(|(_, linked)| linked.state.follows_source() && !linked.stopped.is_empty())
    }

    pub(super) fn sealing_topics(&self) -> impl Iterator<Item = MirrorTopic<'a>> {
        self.topics.iter().copied().filter(|(_, linked)| matches!(linked.state, MirrorState::Sealing { .. }))
    }
}

/// Totals over a link's mirror partitions that this node leads.
#[derive(Default)]
pub(super) struct LedMirrors {
    pub(super) partitions: u64,
    pub(super) lag_records: u64,
    pub(super) lag_ms: u64,
    /// The number of partitions whose lag is outdated or unknown.
    pub(super) stale: u64,
    /// The number of running partitions whose last attempt failed.
    pub(super) failing: u64,
    /// Of the one that has been behind longest: that time, and its name and error.
    pub(super) worst_failure: Option<(u64, String)>,
}

impl LedMirrors {
    /// Sums up the reports. `now_ms` is on the monotonic clock, which starts with the node.
    pub(super) fn new(
        image: &Image,
        link: &Link,
        reports: LeaderReports,
        wall_ms: Timestamp,
        now_ms: u64,
    ) -> Self {
        let mut led = Self::default();
        for (id, index, report) in reports {
            let Some((topic, linked)) = image.topic_by_id(&Uuid(id)).zip(image.linked_topic(&Uuid(id)))
            else {
                continue;
            };
            let is_running = !link.settings.paused && !linked.stopped.contains_key(&index);
            let lag = partition_lag(Some(&report), is_running, wall_ms);
            led.partitions += 1;
            led.lag_records = led.lag_records.saturating_add(lag.records.unwrap_or(0));
            led.lag_ms = led.lag_ms.max(lag.ms.unwrap_or(0));
            led.stale += u64::from(lag.stale || lag.records.is_none() || lag.ms.is_none());
            let Some(problem) = report.problem.as_ref().filter(|_| is_running) else { continue };
            led.failing += 1;
            let behind_ms = report.caught_up_age_ms.unwrap_or(now_ms);
            if led.worst_failure.as_ref().is_none_or(|(worst_ms, _)| behind_ms > *worst_ms) {
                led.worst_failure = Some((behind_ms, format!("{}-{index}: {problem}", topic.name)));
            }
        }
        led
    }
}

pub(crate) fn local_health<'a>(controller: &LinkController, image: &'a Image) -> Vec<LinkHealth<'a>> {
    let (context, mut links) = (&controller.context, Vec::new());
    for link in image.links() {
        let topics: Vec<_> = image.topics_of_link(link.id).collect();
        let mirrors = topics.iter().filter(|(_, linked)| linked.state.follows_source());
        let reports = controller.reporter.local(&Vec::from_iter(mirrors.map(|(topic, _)| topic.id)));
        links.push(LinkHealth {
            link,
            topics,
            led: LedMirrors::new(image, link, reports, context.node.wall_ms(), context.node.now_ms()),
            received_bytes: context.sources.received_bytes(link.id),
            controller: controller.report(link.id).zip(controller.faults(link.id)),
        });
    }
    links
}
