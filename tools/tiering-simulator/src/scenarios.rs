//! Single scenarios on the model of the simulation.

use super::*;

/// Returns a simulation without faults that has uploaded `segments` segments, and its leader.
async fn uploaded(segments: u64) -> (Simulation, Leader) {
    let simulation = Simulation::new(0);
    let mut leader = simulation.elect();
    for _ in 0..segments {
        simulation.produce(1);
        leader.settle().await;
    }
    assert_eq!(simulation.model.lock().count(".segment") as u64, segments);
    (simulation, leader)
}

#[tokio::test(start_paused = true)]
async fn many_segments_form_pages_that_are_read_swept_and_trimmed() {
    let (simulation, _) = uploaded(135).await;
    assert!(simulation.model.lock().count(".page") > 0);
    simulation.produce(1);
    let mut leader = simulation.elect();
    leader.settle().await;
    simulation.check_remote_log().await;
    simulation.model.lock().check_no_orphans();
    for kept in [130, 60, 3] {
        let bytes: usize =
            simulation.model.lock().batches[136 - kept..].iter().map(|one| one.bytes.len()).sum();
        simulation.policy.lock().retention_bytes = bytes as i64;
        leader.settle().await;
        assert_eq!(simulation.committed().bytes, bytes as u64);
        assert_eq!(simulation.model.lock().count(".segment"), kept);
        simulation.check_remote_log().await;
        simulation.model.lock().check_no_orphans();
    }
}

#[tokio::test(start_paused = true)]
async fn deleting_the_records_of_a_lost_page_resumes_uploads_and_frees_its_segments() {
    let (simulation, mut leader) = uploaded(135).await;
    {
        let model = &mut *simulation.model.lock();
        let page = model.objects.keys().find(|key| key.ends_with(".page")).unwrap().clone();
        let (remote, start) = (model.committed(), page.rsplit('-').nth(1).unwrap().parse().unwrap());
        model.objects.remove(&page);
        (model.deletable, model.local_start) = (start, start);
        model.remote = Some(RemoteLog { version: remote.version + 1, start, ..remote });
    }
    simulation.produce(1);
    leader.settle().await;
    assert_eq!(simulation.committed().end, simulation.model.lock().end());
    assert_eq!(simulation.committed().segments, simulation.model.lock().count(".segment") as u64);
    simulation.check_remote_log().await;
    simulation.model.lock().check_no_orphans();
}

#[tokio::test(start_paused = true)]
async fn a_manifest_from_another_writer_stops_the_leader_and_nothing_is_deleted() {
    // The original cluster is one manifest ahead of its copy in the same epoch, or two ahead in an older epoch.
    for (ahead, later_epochs) in [(1, 0), (2, 1)] {
        let (simulation, mut original) = uploaded(3).await;
        let copied = simulation.committed();
        simulation.produce(ahead);
        original.settle().await;
        let (objects, epoch) = {
            let mut model = simulation.model.lock();
            model.remote = Some(copied);
            model.leader_epoch += later_epochs;
            (model.objects.clone(), model.leader_epoch)
        };
        let mut copy = original;
        copy.writer = RemoteWriter::new(Arc::new(simulation.clone()), prefix(), epoch, "copy".to_owned());
        copy.partition.epoch = epoch;
        if !objects.contains_key(&manifest_key(copied.manifest)) {
            // The original has deleted the copy's manifest.
            assert!(matches!(copy.step().await, Err(RemoteError::Store(StoreError::NotFound(_)))));
            let (earlier, _) = uploaded(3).await;
            let manifest = earlier.model.lock().objects[&manifest_key(copied.manifest)].clone();
            simulation.model.lock().objects.insert(manifest_key(copied.manifest), manifest);
        }
        assert_eq!(copy.step().await, Err(RemoteError::OtherWriter(manifest_key(copied.manifest + ahead))));
        let model = simulation.model.lock();
        assert_eq!(model.remote, Some(copied));
        assert!(objects.iter().all(|(key, bytes)| model.objects.get(key) == Some(bytes)));
    }
}

#[tokio::test(start_paused = true)]
async fn uploads_that_the_metadata_has_lost_fill_the_gap_below_the_local_log() {
    for known in [0, 3] {
        let (simulation, mut leader) = uploaded(known).await;
        let restored = simulation.model.lock().remote;
        simulation.produce(6);
        leader.settle().await;
        {
            let model = &mut *simulation.model.lock();
            (model.remote, model.local_start) = (restored, model.batches[4].end);
        }
        let mut leader = simulation.elect();
        assert_eq!(leader.step().await, Ok(Some(Step::Bridge)));
        assert_eq!(simulation.committed().end, simulation.model.lock().local_start);
        leader.settle().await;
        assert_eq!((simulation.committed().start, simulation.committed().recovery_offset), (0, 0));
        simulation.check_remote_log().await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_late_sweep_does_not_trust_a_manifest_that_a_deposed_leader_has_created_again() {
    // The deposed leader's has other records, or as many bytes and an earlier epoch.
    for (seed, elections) in [(1, 0), (0, 1)] {
        let (deposed, _) = uploaded(1).await;
        let simulation = Simulation::new(seed);
        (0..elections).for_each(|_| drop(simulation.elect()));
        let (mut leader, mut first) = (simulation.elect(), None);
        for _ in 0..3 {
            simulation.produce(1);
            leader.settle().await;
            first.get_or_insert(simulation.committed());
        }
        let first = first.unwrap();
        assert_eq!(first.bytes == deposed.committed().bytes, seed == 0);
        let manifest = deposed.model.lock().objects[&manifest_key(1)].clone();
        assert_eq!(simulation.model.lock().objects.insert(manifest_key(1), manifest), None);
        assert_eq!(sweep(&simulation, &prefix(), None, &first).await, Ok(0));
        simulation.check_remote_log().await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_later_manifest_replaces_only_those_that_were_missing() {
    let (simulation, mut leader) = uploaded(1).await;
    let outdated = simulation.committed();
    simulation.produce(1);
    leader.settle().await;
    let remote = simulation.committed();
    // A deposed leader has left a later manifest, which lacks the second batch.
    let (deposed, _) = uploaded(1).await;
    let manifest = deposed.model.lock().objects[&manifest_key(1)].clone();
    let later = manifest_key(remote.manifest + 1);
    simulation.model.lock().objects.insert(later.clone(), manifest);
    simulation.model.lock().objects.remove(&manifest_key(outdated.manifest));
    let reader = simulation.reader();
    let _ = reader.read(&prefix(), &outdated, read_from(0)).await;
    simulation.model.lock().objects.remove(&later);
    simulation.check_read(&reader, &remote, read_from(outdated.end)).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn any_flipped_byte_in_a_segment_is_an_error() {
    let (simulation, _) = uploaded(1).await;
    let (remote, objects) = (simulation.committed(), simulation.model.lock().objects.clone());
    let (key, segment) = objects.iter().find(|(key, _)| key.ends_with(".segment")).unwrap();
    for at in 0..segment.len() {
        let mut flipped = segment.to_vec();
        flipped[at] ^= 1;
        simulation.model.lock().objects.insert(key.clone(), flipped.into());
        let reader = simulation.reader();
        let read = reader.read(&prefix(), &remote, read_from(0)).await;
        assert!(matches!(read, Err(RemoteError::Unreadable { .. })), "byte {at}: {read:?}");
        let found = reader.offset_for_timestamp(&prefix(), &remote, 0, 1 << 20).await;
        assert!(matches!(found, Err(RemoteError::Unreadable { .. })), "byte {at}: {found:?}");
        // The failure is not cached.
        simulation.model.lock().objects.insert(key.clone(), segment.clone());
        simulation.check_read(&reader, &remote, read_from(0)).await.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn retention_advances_the_start_while_the_store_is_down() {
    let (simulation, mut leader) = uploaded(3).await;
    let before = simulation.committed();
    simulation.model.lock().is_store_down = true;
    simulation.policy.lock().retention_ms = 10_000;
    assert_eq!(leader.step().await, Ok(None));
    simulation.sleep(20_000 / TICK_MS, 0).await;
    assert!(matches!(leader.step().await, Ok(Some(Step::Commit(_)))));
    assert_eq!(log_start(&simulation.committed(), 0), before.end);
    assert!(matches!(leader.step().await, Err(RemoteError::Store(_))));
    simulation.model.lock().is_store_down = false;
    leader.settle().await;
    assert_eq!(simulation.model.lock().count(".segment"), 0);
}

#[tokio::test(start_paused = true)]
async fn a_cold_read_of_a_small_segment_makes_two_requests_and_a_warm_read_none() {
    // With one segment of one block, nothing is prefetched.
    let (simulation, _) = uploaded(1).await;
    let (reader, remote) = (simulation.reader(), simulation.committed());
    for expected in [2, 0] {
        simulation.model.lock().store_requests = 0;
        simulation.check_read(&reader, &remote, read_from(0)).await.unwrap();
        assert_eq!(simulation.model.lock().store_requests, expected);
    }
}
