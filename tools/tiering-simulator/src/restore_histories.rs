//! Random histories of a chain of clusters, each restored from a recovery point of the one before it. Drills restore
//! a cluster while it runs.

use super::keyed_cluster::Point;
use super::keyed_leader::Replica;
use super::keyed_log::{KeyedBatch, download, records_from, replay};
use super::*;
use chronik_remote::{InheritedLog, RestoreOptions};

const RESTORES: u8 = 3;
/// The broker's margins for a restored cluster's leader epochs and producer ids.
const EPOCH_MARGIN: i32 = 1_000;
const PRODUCER_ID_MARGIN: i64 = 1 << 30;

/// One restore of a recovery point.
struct Restore {
    source: KeyedCluster,
    /// The index in [`ClusterState::points`].
    number: usize,
    target: Uuid,
    /// See [`InheritedLog::find`]. It is false for `__consumer_offsets`.
    extends: bool,
    /// Whether the source is still running, and may delete objects that the restored log lists.
    is_drill: bool,
}

impl Restore {
    fn point(&self) -> Point {
        self.source.state.lock().points[self.number].clone()
    }

    /// Makes the broker's calls.
    async fn attempt(&self) -> Result<InheritedLog, RemoteError> {
        let (Point { cut, remote }, store) = (self.point(), &self.source.simulation);
        let Some(remote) = remote.filter(|remote| remote.manifest > 0) else {
            return Ok(InheritedLog::empty(cut.end));
        };
        let exported = RemoteLog { version: 1, recovery_offset: 0, ..remote };
        let prefix = PartitionPrefix::new(self.target, TOPIC, 1);
        let mut inherited = InheritedLog::find(
            store,
            self.source.prefix(),
            &exported,
            &cut,
            RestoreOptions { extends: self.extends, reads_records: false },
        )
        .await?;
        let copied = std::sync::atomic::AtomicU64::default();
        inherited.create(store, prefix, (store.below(4) == 0).then_some(&copied)).await?;
        inherited.damage.take().map_or(Ok(inherited), Err)
    }

    /// Restores through the faulty store, and checks the result. Only a superseded recovery point may be rejected.
    /// Returns `None` for that, and for a restore that reports missing keys.
    async fn run(self) -> Option<ClusterState> {
        let mut attempts = 0;
        let inherited = loop {
            attempts += 1;
            if attempts == 20 {
                // A long log needs too many requests for all to succeed.
                self.source.simulation.model.lock().fault_percent = 0;
            }
            match self.attempt().await {
                Err(error) if attempts > 100 => panic!("{:?} is never restored: {error}", self.point()),
                Ok(inherited) => break inherited,
                Err(RemoteError::Store(StoreError::Failed(_))) => {}
                Err(RemoteError::Store(StoreError::NotFound(_))) if self.is_drill => {}
                Err(RemoteError::Local(_)) if self.number + 1 < self.source.state.lock().points.len() => {
                    return None;
                }
                Err(error) => panic!("failed to restore {:?}: {error}", self.point()),
            }
        };
        if inherited.may_lack_keys {
            let (point, source) = (self.point(), self.source.state.lock());
            if source.has_compacted_without_copies {
                return None;
            }
            // After DeleteRecords has emptied a snapshot, the next upload can begin in a compacted log.
            let is_deleted = inherited.lacks_offsets && source.leader.log.start >= point.cut.end;
            assert!(is_deleted, "{point:?} is partial");
        }
        // A partial restore may have only the start of such an upload, whose state the model cannot predict.
        let point = self.point();
        let was_empty = |remote: RemoteLog| {
            remote.kind == RemoteLogKind::Snapshot && remote.start.max(point.cut.start) >= remote.end
        };
        if point.remote.is_some_and(was_empty) && inherited.lacks_offsets && inherited.log.end < point.cut.end
        {
            return None;
        }
        let objects = {
            let model = self.source.simulation.model.lock();
            let mut objects = if self.is_drill { model.deleted.clone() } else { BTreeMap::new() };
            objects.extend(model.objects.clone());
            objects
        };
        let (remote, batches) = (inherited.log, download(objects, self.target, &inherited.log).await);
        let mut log = self.check(&remote, &batches, inherited.lacks_offsets);
        let source = self.source.state.lock();
        // A replica downloads a snapshot, without the aborted records.
        let is_kept = |batch: &KeyedBatch| batch.records.first().is_some_and(|record| !record.is_aborted);
        (log.local, log.local_start) = match remote.kind {
            RemoteLogKind::Snapshot => (batches.into_iter().filter(is_kept).collect(), remote.start),
            _ => (Vec::new(), remote.uploaded_end()),
        };
        log.first_producer_id = source.leader.log.first_producer_id + PRODUCER_ID_MARGIN;
        Some(ClusterState {
            leader_epoch: inherited.leader_epoch.max(source.leader_epoch) + EPOCH_MARGIN,
            leader: Replica {
                log,
                remote: (remote.uploaded_end() > 0).then_some(remote),
                ..Replica::default()
            },
            transactional_percent: source.transactional_percent,
            ..ClusterState::default()
        })
    }

    /// Compares a restored log with the source's full log, and returns the part that it has inherited.
    fn check(&self, remote: &RemoteLog, batches: &[KeyedBatch], lacks_offsets: bool) -> KeyedLog {
        let (point, mut source) = (self.point(), self.source.state.lock().leader.log.clone());
        let (cut, context) = (&point.cut, format!("{remote:?}, restored from {point:?}"));
        assert!(remote.start >= cut.start, "deleted records are back in {context}");
        assert!(remote.uploaded_end() >= cut.end, "offsets would be reused in {context}");
        source.aborted.extend(&cut.open);
        for batch in batches.iter().filter(|batch| batch.end > cut.end) {
            let header = chronik_records::BatchHeader::parse(&batch.bytes).unwrap();
            assert!(
                self.extends && !header.attributes.is_transactional(),
                "{header:?} is beyond the cut in {context}"
            );
        }
        // The log must have all that was uploaded at the recovery point, unless DeleteRecords has removed it since.
        let uploaded = point.remote.map_or(0, |at_point| {
            // If it passed the uploads after the cut, the last records were never uploaded, and the restore must say so.
            let is_partial = lacks_offsets && at_point.start > at_point.end && remote.end == at_point.end;
            if is_partial { at_point.end } else { at_point.uploaded_end() }
        });
        let uploaded = uploaded.min(cut.end);
        let (start, mut end) = (remote.start.min(source.start), uploaded);
        if remote.start < remote.end {
            end = end.max(remote.end);
        }
        let actual = records_from(batches, remote.start);
        // DeleteRecords may also have removed later records before their upload.
        let resumed = actual.iter().map(|record| record.offset).find(|offset| *offset >= uploaded);
        let resumed = resumed.unwrap_or(remote.end).min(source.start);
        if remote.start < uploaded && uploaded < resumed {
            let is_snapshot = remote.kind == RemoteLogKind::Snapshot;
            assert!(
                lacks_offsets || is_snapshot || uploaded == cut.end,
                "a gap is not reported in {context}"
            );
            source.history.retain(|batch| batch.base < uploaded || batch.end > resumed);
        }
        if point.remote.is_some_and(|remote| remote.kind == RemoteLogKind::Snapshot) {
            let all = source.records(start..remote.end);
            let is_known = |one: &&KeyedRecord| {
                all.binary_search_by_key(&one.offset, |it| it.offset).is_ok_and(|at| all[at] == **one)
            };
            assert_eq!(actual.iter().find(|one| !is_known(one)), None, "a record differs in {context}");
            // A later rewrite may reach further, although compaction has removed its last records.
            let (actual, expected) = (replay(&actual), |end| replay(&source.records(start..end)));
            end = (end..=end.max(cut.end)).find(|end| expected(*end) == actual).unwrap_or(end);
            assert_eq!(actual, expected(end), "the state of {context}");
        } else {
            assert_eq!(actual, source.records(start..end), "{context}");
        }
        source.history.retain(|batch| batch.base < end);
        let KeyedLog { history, aborted, .. } = source;
        KeyedLog { history, aborted, start: remote.start, end: remote.uploaded_end(), ..KeyedLog::default() }
    }
}

/// Returns the objects of the clusters before `cluster` in the chain.
fn objects_before(cluster: &KeyedCluster) -> Vec<(String, Bytes)> {
    let model = cluster.simulation.model.lock();
    model.objects.range(..cluster.id.to_hex()).map(|(key, bytes)| (key.clone(), bytes.clone())).collect()
}

/// Runs a cluster until it has a recovery point, and for at least `events`.
async fn run_with_drills(cluster: &KeyedCluster, events: u64) {
    let simulation = &cluster.simulation;
    cluster.elect();
    for event in 0.. {
        cluster.advance().await;
        let Some(latest) = cluster.state.lock().points.len().checked_sub(1) else { continue };
        if event >= events {
            break;
        }
        if simulation.below(100) < 15 {
            // An operator can use the previous recovery point, and a slow restore is overtaken by later ones.
            let number = latest.saturating_sub(simulation.below(3) as usize);
            let mut target = Uuid([0xff; 16]);
            (target.0[1], target.0[2]) = (cluster.id.0[0], event as u8);
            let extends = simulation.below(2) == 0;
            let restore = Restore { source: cluster.clone(), number, target, extends, is_drill: true };
            simulation.spawn(async { drop(restore.run().await) });
        }
    }
}

/// Returns the objects at the end.
pub async fn simulate(seed: u64) -> BTreeMap<String, Bytes> {
    let simulation = Simulation::new(seed);
    simulation.model.lock().fault_percent = fault_percent(seed, [0, 3, 10]);
    *simulation.policy.lock() = TieringPolicy { is_compacted: seed % 2 == 1, segment_bytes: 300, ..KEEP };
    let transactional_percent = [30, 10, 30, 0][seed as usize / 2 % 4];
    let state = ClusterState { transactional_percent, ..ClusterState::default() };
    let mut cluster = KeyedCluster::new(&simulation, CLUSTER, state);
    for restores in 0..=RESTORES {
        let inherited = objects_before(&cluster);
        // Some restored clusters fail before their first upload.
        let events = if restores > 0 && simulation.below(3) == 0 { 0 } else { 20 + simulation.below(60) };
        run_with_drills(&cluster, events).await;
        if restores < RESTORES {
            cluster.stop().await
        } else {
            cluster.finish().await
        }
        assert!(
            objects_before(&cluster) == inherited,
            "a restored cluster has changed the objects of a source"
        );
        if restores < RESTORES {
            let (number, target) = (cluster.state.lock().points.len() - 1, Uuid([cluster.id.0[0] + 1; 16]));
            let (extends, before) = (simulation.below(2) == 0, simulation.model.lock().objects.clone());
            let state = Restore { source: cluster, number, target, extends, is_drill: false }.run().await;
            let Some(state) = state else { break };
            cluster = KeyedCluster::new(&simulation, target, state);
            let mut after = simulation.model.lock().objects.clone();
            after.retain(|key, _| !key.starts_with(&target.to_hex()));
            assert!(after == before, "a restore has changed the objects of another cluster");
        }
    }
    simulation.model.lock().objects.clone()
}

#[tokio::test(start_paused = true)]
async fn a_drill_is_partial_if_its_source_has_deleted_the_records() {
    simulate(1_798_852_915).await;
}

#[tokio::test(start_paused = true)]
async fn a_restore_is_partial_if_records_were_deleted_between_the_cut_and_their_upload() {
    simulate(1_799_034_438).await;
}

#[tokio::test(start_paused = true)]
async fn a_restore_is_partial_if_its_snapshot_was_deleted_and_the_next_is_unfinished() {
    simulate(1_799_072_107).await;
}
