use super::*;

const KIB: u64 = 1 << 10;
const MIB: u64 = 1 << 20;

fn policy() -> FlushPolicy {
    FlushPolicy::new(&LogOptions::default())
}

/// Returns how many of 100 batches in a row are direct, if only the first finds a backlog.
fn direct_batches(size: u64, mut backlog: AppendBacklog) -> usize {
    let (policy, mut load) = (policy(), PartitionLoad::default());
    let none = AppendBacklog { unflushed: 0, unwritten: 0, ..backlog };
    (0..100)
        .take_while(|_| policy.is_direct(size, || std::mem::replace(&mut backlog, none), &mut load))
        .count()
}

#[test]
fn a_batch_is_direct_if_its_partition_gets_enough_per_group_commit() {
    // The batch size, the unflushed bytes before the first batch, and how many batches in a row are direct.
    let table = [
        (64 * KIB, 0, 100),
        (64 * KIB - 1, 0, 0),
        (16 * KIB, 112 * KIB - 1, 0),
        (16 * KIB, 112 * KIB, 3),
        (4 * KIB, u64::MAX, 3),
        (4 * KIB - 1, u64::MAX, 0),
    ];
    for (size, unflushed, expected) in table {
        let backlog = AppendBacklog { unflushed, unwritten: 0, expects_fsync: true };
        assert_eq!(direct_batches(size, backlog), expected, "batches of {size} bytes");
    }
}

#[test]
fn a_small_batch_with_acks_1_is_direct_only_if_the_writer_thread_is_needed_anyway() {
    let table = [(MIB, 0, 0), (MIB, 48 * KIB, 0), (MIB, 48 * KIB + 1, 3), (0, MIB, 0)];
    for (row, (unflushed, unwritten, expected)) in table.into_iter().enumerate() {
        let backlog = AppendBacklog { unflushed, unwritten, expects_fsync: false };
        assert_eq!(direct_batches(16 * KIB, backlog), expected, "row {row}");
    }
}

#[test]
fn a_busy_partition_stays_direct_across_fsyncs() {
    let (policy, mut load) = (policy(), PartitionLoad::default());
    let direct_per_commit = [12, 12, 12, 4, 4, 4, 4, 4, 4].map(|batches| {
        let backlog =
            |before: u64| AppendBacklog { unflushed: before * 16 * KIB, unwritten: 0, expects_fsync: true };
        (0..batches).filter(|before| policy.is_direct(16 * KIB, || backlog(*before), &mut load)).count()
    });
    assert_eq!(direct_per_commit, [5, 12, 12, 4, 4, 4, 4, 0, 0]);
}

#[test]
fn bulk_yields_while_a_mebibyte_is_queued() {
    assert_eq!([MIB, MIB + 1].map(|queued| policy().has_backlog(queued)), [false, true]);
}
