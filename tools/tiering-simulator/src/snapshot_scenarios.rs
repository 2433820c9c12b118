//! Single scenarios of snapshots and their restores.

use super::*;
use chronik_remote::{InheritedLog, RestoreOptions};

const COMPACT: TieringPolicy = TieringPolicy { is_compacted: true, segment_bytes: 1 << 20, ..KEEP };

/// Returns a cluster without faults or background tasks whose snapshot has all records, and its writer.
async fn uploaded() -> (KeyedCluster, RemoteWriter) {
    let simulation = Simulation::new(0);
    *simulation.policy.lock() = COMPACT;
    let cluster = KeyedCluster::new(&simulation, CLUSTER, ClusterState::default());
    let writer = cluster.leader().writer();
    (0..5).for_each(|_| cluster.produce());
    while cluster.leader().step(&writer).await.unwrap().is_some() {}
    (cluster, writer)
}

#[tokio::test(start_paused = true)]
async fn an_upload_fails_if_compaction_has_passed_the_snapshot_since_it_was_planned() {
    let (cluster, writer) = uploaded().await;
    (0..20).for_each(|_| cluster.produce());
    let (leader, before) = (cluster.leader(), cluster.state.lock().leader.remote.unwrap());
    let local = cluster.state.lock().leader.observe(Some(&before), 0);
    assert_eq!(next_step(&COMPACT, Some(&before), &local, 0), Some(Step::Upload));
    // `remote.log.copy.disable` lifts the cleaner's limit. The second pass removes the tombstones.
    (0..2).for_each(|_| cluster.state.lock().leader.log.compact(i64::MAX));
    let outcome = writer.execute(&leader, (Step::Upload, before), (&COMPACT, &local), 0).await;
    assert!(matches!(outcome, Err(RemoteError::Local(_))), "{outcome:?}");
    assert_eq!(leader.step(&writer).await, Ok(Some(Step::Rewrite)));
    cluster.finish().await;
}

#[tokio::test(start_paused = true)]
async fn a_rewrite_up_to_the_last_stable_offset_of_a_cut_leaves_it_restorable() {
    let (cluster, writer) = uploaded().await;
    let source = cluster.state.lock().leader.remote.unwrap();
    // As after a restore, the recovery offset is beyond the end of the snapshot that the recovery point names.
    (0..5).for_each(|_| cluster.produce());
    let end = cluster.state.lock().leader.log.end;
    let before = RemoteLog { recovery_offset: end, ..source };
    cluster.state.lock().leader.remote = Some(before);
    let local = cluster.state.lock().leader.observe(Some(&before), 0);
    writer.execute(&cluster.leader(), (Step::Rewrite, before), (&COMPACT, &local), 0).await.unwrap();
    let rewritten = cluster.state.lock().leader.remote.unwrap();
    assert_eq!(rewritten.manifest, source.manifest + 1);
    sweep(&cluster.simulation, &prefix(), None, &rewritten).await.unwrap();
    let restore = async |end, open, extends| {
        let (prefix, cut) = (prefix(), PartitionCut { start: 0, end, open, ..PartitionCut::default() });
        let found = InheritedLog::find(
            &cluster.simulation,
            prefix,
            &source,
            &cut,
            RestoreOptions { extends, reads_records: false },
        )
        .await;
        found.ok().map(|inherited| inherited.log.end)
    };
    assert_eq!(restore(end, vec![], false).await, Some(end));
    // Compaction may have used records that these restores omit or abort.
    assert_eq!(restore(end - 1, vec![], false).await, None);
    for extends in [false, true] {
        assert_eq!(restore(end, vec![(7, end - 1)], extends).await, None);
    }
}
