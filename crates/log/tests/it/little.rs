//! Small appends that are written inline by the appending thread.

use std::sync::Arc;
use std::time::{Duration, Instant};

use crate::common::*;
use chronik_log::disk::OsDisk;
use chronik_log::{LogOptions, PartitionOptions};

#[test]
fn little_is_written_before_the_call_returns() {
    let dir = tempfile::tempdir().unwrap();
    let (manager, _, listener) = open_on(Arc::new(OsDisk), dir.path(), LogOptions::default());
    let log = manager.create_partition(key(0), topic(PartitionOptions::default())).unwrap();
    // The writer creates the first journal file.
    log.append_leader(batch(1, 100, 0), 0, 0).unwrap();
    manager.kick();
    assert!(listener.wait(key(0), |reported| reported.written == 1));
    // The writer may still hold the journal for a moment.
    let until = Instant::now() + Duration::from_secs(30);
    for tag in 1.. {
        log.append_leader(batch(1, 100, tag), 0, 0).unwrap();
        manager.write_little();
        let reported = listener.reported(key(0));
        if reported.written == log.log_end_offset()
            && reported.written_by == Some(std::thread::current().id())
        {
            break;
        }
        assert!(Instant::now() < until, "never at once");
        std::thread::sleep(Duration::from_millis(1));
    }
    let end = log.log_end_offset();
    assert!(listener.wait(key(0), |reported| reported.written == end));
    manager.close().unwrap();
}

#[test]
fn concurrent_inline_writes_leave_no_append_unwritten() {
    let dir = tempfile::tempdir().unwrap();
    let (manager, _, listener) = open_on(Arc::new(OsDisk), dir.path(), LogOptions::default());
    let options = topic(PartitionOptions::default());
    let logs = [0, 1, 2, 3].map(|p| manager.create_partition(key(p), options.clone()).unwrap());
    std::thread::scope(|scope| {
        for (p, log) in (0..).zip(&logs) {
            let (manager, listener) = (&manager, &listener);
            scope.spawn(move || {
                for tag in 0..2_000 {
                    log.append_leader(batch(1, 100, tag), 0, 0).unwrap();
                    manager.write_little();
                    let end = log.log_end_offset();
                    assert!(
                        listener.wait(key(p), |reported| reported.written >= end),
                        "partition {p}, record {tag}"
                    );
                }
            });
        }
    });
    manager.close().unwrap();
}
