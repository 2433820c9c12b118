//! Creates the remote logs of restored topics, and reports which records they have.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use chronik_base::{TopicId, Uuid};
use chronik_context::topic_names::{OFFSETS_TOPIC, is_tiered};
use chronik_meta::{ImportedPartition, ImportedTopic, RemoteLog, Topic};
use chronik_remote::{InheritedLog, PartitionCut, PartitionPrefix, RecoveryPoint, RestoreOptions};
use chronik_status::{RemoteNotice, RestoredPartition, RestoredRecords, bytes, count};
use chronik_store::ObjectStore;

use super::import::{assign, source_log};
use crate::context::{TieringContext, concurrently};
use crate::error::TieringError;

/// The source may have used later leader epochs after the recovery point.
const EPOCH_MARGIN: i32 = 1_000;
/// The checksums of this many bytes are verified. Reading a whole bucket would delay a recovery by hours.
const VERIFIED_BYTES_MAX: u64 = 256 << 20;

/// How partitions are restored.
#[derive(Clone)]
pub(crate) struct Inheritance {
    pub(crate) store: Arc<dyn ObjectStore>,
    /// The cluster that gets them.
    pub(crate) cluster: Uuid,
    /// The new topic that gets copies of the objects, and their size so far.
    pub(crate) copy: Option<(TopicId, Arc<AtomicU64>)>,
    /// Whether later uploads are kept.
    pub(crate) extends: bool,
    pub(crate) dry_run: bool,
    pub(crate) skip_damaged: bool,
}

impl Inheritance {
    /// Returns the topics to import, and the report of each partition.
    pub(crate) async fn run(
        &self,
        context: &TieringContext,
        point: &RecoveryPoint,
        topics: &[Arc<Topic>],
    ) -> Result<(Vec<ImportedTopic>, Vec<RestoredPartition>), TieringError> {
        let (mut tasks, unread) = (Vec::new(), self.unread(point, topics));
        for topic in topics {
            for (index, cut) in (0..).zip(point.cuts.get(&topic.id).into_iter().flatten()) {
                let (this, topic, cut) = (self.clone(), topic.clone(), cut.clone());
                let source = (point.image.cluster_id(), source_log(point, &topic, index));
                let reads_records = !unread.contains_key(&(topic.id, index));
                tasks.push(async move {
                    let inherited = this.partition(&topic, index, source, &cut, reads_records).await;
                    Ok((
                        (topic.id, index),
                        inherited.map_err(|error| {
                            error.reworded(|error| {
                                format!("nothing was restored: {}-{index}: {error}", topic.name)
                            })
                        })?,
                    ))
                });
            }
        }
        let mut logs = BTreeMap::from_iter(concurrently(tasks).await?);
        let (image, mut imports, mut reports) = (context.metadata.image(), Vec::new(), Vec::new());
        for topic in topics {
            let mut partitions = Vec::new();
            for ((index, before), replicas) in
                topic.partitions.iter().zip(assign(&*context.broker, &image, topic, 0)?)
            {
                let Some((log, epoch, report)) = logs.remove(&(topic.id, index)) else { continue };
                let leader_epoch = before.leader_epoch.max(epoch).saturating_add(EPOCH_MARGIN);
                partitions.push(ImportedPartition {
                    index,
                    replicas,
                    leader_epoch,
                    log: (log.uploaded_end() > 0).then_some(log),
                });
                reports.push(report);
            }
            let (name, configs) = (topic.name.to_string(), (*topic.configs).clone());
            imports.push(ImportedTopic { name, id: topic.id, created: topic.created, configs, partitions });
        }
        Ok((imports, reports))
    }

    /// Returns the largest partitions and their bytes. Only the sizes of their segments are checked.
    fn unread(&self, point: &RecoveryPoint, topics: &[Arc<Topic>]) -> BTreeMap<(TopicId, i32), u64> {
        if self.skip_damaged && self.copy.is_some() {
            return BTreeMap::new();
        }
        let sizes = topics.iter().filter(|topic| is_tiered(&topic.name, &topic.configs)).flat_map(|topic| {
            let ids = topic.partitions.iter().map(|(index, _)| (topic.id, index));
            ids.filter_map(|id| Some((id, point.image.remote_log(id.0, id.1)?.bytes)))
        });
        beyond(sizes.collect(), VERIFIED_BYTES_MAX)
    }

    /// Says how much of `topics` was not verified.
    pub(crate) fn unread_notice(&self, point: &RecoveryPoint, topics: &[Arc<Topic>]) -> Option<RemoteNotice> {
        let unread = self.unread(point, topics);
        (!unread.is_empty()).then(|| RemoteNotice {
            what: format!(
                "the checksums of {} with {} were not verified, only the sizes of the segments",
                count(unread.len() as u64, "large partition", "large partitions"),
                bytes(unread.into_values().fold(0, u64::saturating_add))
            ),
            action: "after the restore, run `chronik storage verify --read-records`".to_owned(),
        })
    }

    /// Returns a partition's new remote log, the highest leader epoch of its records, and its report.
    async fn partition(
        &self,
        topic: &Topic,
        index: i32,
        (cluster, source): (Uuid, RemoteLog),
        cut: &PartitionCut,
        reads_records: bool,
    ) -> Result<(RemoteLog, i32, RestoredPartition), TieringError> {
        let (is_tiered, mut inherited) =
            (is_tiered(&topic.name, &topic.configs), InheritedLog::empty(cut.end));
        if is_tiered {
            // Later commits could point beyond the records.
            let extends = self.extends && &*topic.name != OFFSETS_TOPIC;
            let prefix = PartitionPrefix::new(cluster, topic.id, index);
            inherited = InheritedLog::find(
                &*self.store,
                prefix,
                &source,
                cut,
                RestoreOptions { extends, reads_records },
            )
            .await?;
        }
        if let Some(error) = inherited.damage.as_ref().filter(|_| !self.skip_damaged) {
            return Err(TieringError::Conflict(format!(
                "{error}. Put the object back, or restore without the records of such objects with --skip-damaged"
            )));
        }
        let (start, end) = (inherited.log.start, inherited.log.uploaded_end());
        if !(PartitionCut { start, end, ..PartitionCut::default() }).is_valid() {
            return Err(TieringError::Conflict(format!(
                "its manifest has the offsets {start} to {end}. Delete it, and restore with --skip-damaged"
            )));
        }
        if !self.dry_run {
            let (id, copied) =
                self.copy.as_ref().map_or((topic.id, None), |(id, copied)| (*id, Some(&**copied)));
            let target = PartitionPrefix::new(self.cluster, id, index);
            inherited.create(&*self.store, target, copied).await?;
        }
        let InheritedLog { log, leader_epoch, damage, may_lack_keys, lacks_offsets, .. } = inherited;
        let records = match damage {
            _ if !is_tiered => RestoredRecords::NotTiered,
            Some(_) if log.start >= log.end => RestoredRecords::Missing,
            None if !may_lack_keys && !lacks_offsets && !cut.incomplete => RestoredRecords::Complete,
            _ => RestoredRecords::Partial,
        };
        let cause = match damage {
            Some(error) => Some(error.to_string()),
            None if records != RestoredRecords::Partial => None,
            None if cut.incomplete => Some(
                "the partition, its upload or a transaction was unavailable at the recovery point".to_owned(),
            ),
            None => {
                Some("uploads were delayed or disabled, or the source has deleted records since".to_owned())
            }
        };
        let report = RestoredPartition {
            topic: topic.name.to_string(),
            partition: index,
            start_offset: log.start,
            end_offset: log.end,
            next_offset: log.uploaded_end(),
            aborted_transactions: cut.open.len() as u64,
            records,
            cause,
        };
        Ok((log, leader_epoch, report))
    }
}

/// Returns the entries that remain once the smallest have used up `budget`.
fn beyond<K: Ord>(mut sizes: Vec<(K, u64)>, mut budget: u64) -> BTreeMap<K, u64> {
    sizes.sort_by_key(|(_, size)| *size);
    let rest = sizes
        .into_iter()
        .skip_while(|(_, size)| budget.checked_sub(*size).inspect(|left| budget = *left).is_some());
    rest.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_smallest_partitions_are_verified_first() {
        let sizes = vec![('a', 70), ('b', u64::MAX), ('c', 10), ('d', 30), ('e', 0)];
        assert_eq!(beyond(sizes.clone(), 109), [('a', 70), ('b', u64::MAX)].into());
        assert_eq!(beyond(sizes, 110), [('b', u64::MAX)].into());
    }
}
