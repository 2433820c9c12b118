//! The committed offsets and queues that come back with a topic, and the report of those that do not.

use std::collections::BTreeMap;

use chronik_base::TopicId;
use chronik_context::topic_names::OFFSETS_TOPIC;
use chronik_meta::Topic;
use chronik_remote::{InheritedLog, PartitionPrefix, RecoveryPoint, RestoreOptions};
use chronik_status::{RemoteNotice, count, names};
use chronik_store::ObjectStore;

use super::import::source_log;
use crate::broker_api::SavedGroups;
use crate::context::TieringContext;
use crate::error::TieringError;

const SET_OFFSETS: &str =
    "check the offsets with `chronik group describe`, and set them with `chronik group reset-offsets`";

/// What groups had in a topic at a recovery point.
pub(super) struct PointGroups {
    saved: Box<dyn SavedGroups>,
    /// The first cause for which groups may be missing or outdated.
    damage: Option<String>,
}

impl PointGroups {
    /// Replays the offsets topic of `point`. Damage does not fail it, because the records matter more.
    pub(super) async fn read(
        context: &TieringContext,
        store: &dyn ObjectStore,
        point: &RecoveryPoint,
        topic: &Topic,
    ) -> Result<Self, TieringError> {
        let (mut saved, mut damage) = (context.broker.saved_groups(topic), None);
        let Some(offsets) = point.image.topic(OFFSETS_TOPIC) else { return Ok(Self { saved, damage }) };
        for (index, cut) in (0..).zip(point.cuts.get(&offsets.id).into_iter().flatten()) {
            let prefix = PartitionPrefix::new(point.image.cluster_id(), offsets.id, index);
            let source = source_log(point, offsets, index);
            let options = RestoreOptions { extends: false, reads_records: true };
            let log = InheritedLog::find(store, prefix, &source, cut, options).await?;
            let mut cause = log.damage.as_ref().map(ToString::to_string);
            if cut.incomplete || log.may_lack_keys || log.lacks_offsets {
                cause.get_or_insert_with(|| "it was not completely uploaded".to_owned());
            }
            let mut batches = log.committed_batches();
            while let Some(bytes) = batches.next(store).await? {
                let read;
                (read, saved) = chronik_tasks::spawn_blocking(move || (saved.read(&bytes), saved)).await?;
                cause = cause.or(read.err());
            }
            damage = damage.or(cause.map(|cause| format!("{OFFSETS_TOPIC}-{index}: {cause}")));
        }
        Ok(Self { saved, damage })
    }

    /// Gives the groups their state in the restored `topic`, or in none for a dry run. Returns those that continue where
    /// they were, and notices for the others.
    pub(super) async fn restore(self, topic: Option<TopicId>) -> (Vec<String>, Vec<RemoteNotice>) {
        let problems = match topic {
            Some(topic) => self.saved.restore(topic).await,
            None => BTreeMap::new(),
        };
        let restored = self.saved.names().into_iter().filter(|id| !problems.contains_key(id)).collect();
        let mut by_cause: BTreeMap<String, Vec<String>> = BTreeMap::new();
        for (group, cause) in problems {
            by_cause.entry(cause).or_default().push(group);
        }
        let failures = by_cause.into_iter().map(|(cause, groups)| {
            format!("{} may not continue at the restored offsets: {cause}", listed(&groups))
        });
        let damage =
            self.damage.map(|cause| format!("groups may lack their offsets, or have older ones: {cause}"));
        (restored, failures.chain(damage).map(notice).collect())
    }

    /// Names the groups for a copy of an existing topic. They stay with the original, which they would still read.
    pub(super) fn left_behind(&self) -> Option<RemoteNotice> {
        let groups = Vec::from_iter(self.saved.names());
        let what = format!("the offsets of {} stay with the existing topic", listed(&groups));
        (!groups.is_empty()).then(|| notice(what))
    }
}

fn notice(what: String) -> RemoteNotice {
    RemoteNotice { what, action: SET_OFFSETS.to_owned() }
}

fn listed(groups: &[String]) -> String {
    let quoted = Vec::from_iter(groups.iter().map(|id| format!("{:.200}", id.escape_debug().to_string())));
    format!("{} ({})", count(groups.len() as u64, "group", "groups"), names(&quoted, 0))
}
