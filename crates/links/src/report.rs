//! What partition leaders and the controller know about a link. Times are ages, because the nodes' clocks differ.

use std::collections::{BTreeMap, BTreeSet};

use chronik_base::{TopicId, Uuid};
use chronik_meta::{Image, Link, MirrorState};
use chronik_status::{
    ActiveSourceGroup, LateWrites, LinkNotice, LinkSyncKind, LinkSyncStatus, duration, names,
};
use serde::{Deserialize, Serialize};

use crate::source::printable;

/// The syncs that find the source's groups.
pub(crate) const GROUP_SYNCS: [LinkSyncKind; 2] = [LinkSyncKind::Offsets, LinkSyncKind::Clients];

/// A mirror partition, as its leader sees it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct MirrorReport {
    /// The epoch in which the node leads the partition.
    pub(crate) leader_epoch: i32,
    /// The log start offset, including tiered records.
    pub(crate) log_start: i64,
    pub(crate) log_end: i64,
    pub(crate) high_watermark: i64,
    /// The source's last known high watermark, from a leader whose log was verified to continue this one.
    pub(crate) source_end: Option<i64>,
    /// The time since a fetch last confirmed `source_end`.
    pub(crate) source_age_ms: Option<u64>,
    /// How long ago the source had no more than what is committed here now.
    pub(crate) caught_up_age_ms: Option<u64>,
    /// The highest timestamp of the last mirrored batch, which gives the lag in time during the first copy.
    pub(crate) last_timestamp: Option<i64>,
    /// The time since the source's log was last seen to grow by a write that this cluster did not forward.
    pub(crate) direct_write_age_ms: Option<u64>,
    /// How far back this leader would have seen such a write: to its first `source_end`, or without limit if that was 0.
    /// A pause hides none, because the end grows. `None` while `source_end` is.
    pub(crate) watched_ms: Option<u64>,
    /// Whether a forwarded write awaits the source's response.
    pub(crate) is_forwarding: bool,
    /// Whether the replicas, the disk or a validation keep the mirror from fetching now.
    #[serde(skip)]
    pub(crate) is_busy: bool,
    /// Whether the link's throttle or a quota at the source does.
    #[serde(skip)]
    pub(crate) is_throttled: bool,
    /// The oldest open transactions or, once sealed, those that this leader aborted, as producer id and first offset.
    /// At most `MirrorEnd::ABORTED_MAX`.
    pub(crate) transactions: Vec<(i64, i64)>,
    /// The offset after the last mirrored batch, once the link is fenced, no transaction is open, and the whole log is
    /// committed.
    pub(crate) sealed_end: Option<i64>,
    /// Why the last attempt to mirror or seal failed, with the remedy.
    pub(crate) problem: Option<String>,
}

/// The reports of the current partition leaders.
#[derive(Debug, Default)]
pub(crate) struct MirrorReports {
    pub(crate) partitions: BTreeMap<(TopicId, i32), MirrorReport>,
    /// The errors of the nodes that did not respond.
    pub(crate) failures: Vec<String>,
}

impl MirrorReports {
    pub(crate) fn get(&self, topic: TopicId, partition: i32) -> Option<&MirrorReport> {
        self.partitions.get(&(topic, partition))
    }
}

/// A link, as the controller sees it.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct ControllerReport {
    pub(crate) syncs: Vec<LinkSyncStatus>,
    pub(crate) groups: Vec<ActiveSourceGroup>,
    /// The groups whose offsets have recently changed at the source, unless they have been used in this cluster.
    pub(crate) committing: Vec<ActiveSourceGroup>,
    /// The groups without members whose first commit at the source is recent.
    pub(crate) new_groups: Vec<ActiveSourceGroup>,
    /// Whether `groups` may lack some that the link's principal may not describe.
    pub(crate) hides_groups: bool,
    /// The groups that lack an offset that they have at the source, by topic name.
    pub(crate) missing_offsets: BTreeMap<String, LinkNotice>,
    /// The groups that no longer follow the source although they have not moved, by id.
    pub(crate) diverged_groups: BTreeMap<String, LinkNotice>,
    /// The groups that have been used here, and are further than at the source or have other configs, by id.
    pub(crate) differing_groups: BTreeMap<String, LinkNotice>,
    /// The groups whose last sync has failed, by id.
    pub(crate) failed_groups: BTreeMap<String, LinkNotice>,
    /// By topic name.
    pub(crate) late_writes: BTreeMap<String, LateWrites>,
    /// Why a mirror was not created, or its partitions or configs do not follow the source's, by topic name.
    pub(crate) topic_errors: BTreeMap<String, String>,
    /// The source's topics that have records, and get no mirror because another topic here has their name.
    pub(crate) namesakes: BTreeSet<String>,
}

impl ControllerReport {
    pub(crate) fn late_records(&self) -> u64 {
        self.late_writes.values().map(|writes| writes.records).fold(0, u64::saturating_add)
    }

    /// Returns why a promotion of `topic` would lose a group's offsets.
    pub(crate) fn offsets_blocker(&self, link: &Link, topic: &str) -> Option<LinkNotice> {
        self.missing_offsets.get(topic).filter(|_| link.settings.syncs_offsets).cloned()
    }

    pub(crate) fn diverged_notice(&self, link: &Link) -> Option<LinkNotice> {
        first_of(&self.diverged_groups).filter(|_| link.settings.syncs_offsets)
    }

    pub(crate) fn differing_notice(&self, link: &Link) -> Option<LinkNotice> {
        first_of(&self.differing_groups).filter(|_| link.settings.syncs_offsets)
    }

    /// Describes the groups whose offsets or configs may be outdated, because their sync has failed.
    pub(crate) fn unsynced_notices(&self, link: &Link) -> Vec<LinkNotice> {
        let outdated = match self.sync(LinkSyncKind::Offsets).map(|sync| (&sync.error, sync.success_age_ms)) {
            Some((None, _)) => None,
            Some((_, Some(age_ms))) => {
                Some(format!("the last complete sync of groups was {} ago", duration(age_ms)))
            }
            _ => Some(
                "the metadata leader has never synced all groups, so some may lack offsets or configs"
                    .to_owned(),
            ),
        };
        let notices =
            first_of(&self.failed_groups).into_iter().chain(outdated.map(|what| LinkNotice::new(what, "")));
        notices.filter(|_| link.settings.syncs_offsets).collect()
    }

    pub(crate) fn sync(&self, kind: LinkSyncKind) -> Option<&LinkSyncStatus> {
        self.syncs.iter().find(|sync| sync.kind == kind)
    }
}

/// Describes the first of these groups, and names the others.
fn first_of(groups: &BTreeMap<String, LinkNotice>) -> Option<LinkNotice> {
    let mut notice = groups.values().next()?.clone();
    let others = Vec::from_iter(groups.keys().skip(1).map(|id| printable(id)));
    if !others.is_empty() {
        notice.what += &format!(" (also {})", names(&others, 0));
    }
    Some(notice)
}

/// When a link's current failures began, on the controller's monotonic clock. It is never sent to another node.
#[derive(Clone, Debug, Default)]
pub(crate) struct ControllerFaults {
    /// Since when the source has not returned its metadata, and the latest error.
    pub(crate) unreachable: Option<(u64, String)>,
    pub(crate) failing_since_ms: BTreeMap<LinkSyncKind, u64>,
    pub(crate) sealing_since_ms: BTreeMap<TopicId, u64>,
}

impl ControllerFaults {
    pub(crate) fn record_contact(&mut self, error: Option<String>, now_ms: u64) {
        let since_ms = self.unreachable.as_ref().map_or(now_ms, |(since_ms, _)| *since_ms);
        self.unreachable = error.map(|error| (since_ms, error));
    }

    pub(crate) fn record_sync(&mut self, kind: LinkSyncKind, has_failed: bool, now_ms: u64) {
        if has_failed {
            self.failing_since_ms.entry(kind).or_insert(now_ms);
        } else {
            self.failing_since_ms.remove(&kind);
        }
    }

    pub(crate) fn record_sealing(&mut self, image: &Image, link: Uuid, now_ms: u64) {
        self.sealing_since_ms = image
            .topics_of_link(link)
            .filter(|(_, linked)| matches!(linked.state, MirrorState::Sealing { .. }))
            .map(|(topic, _)| (topic.id, self.sealing_since_ms.get(&topic.id).copied().unwrap_or(now_ms)))
            .collect();
    }
}
