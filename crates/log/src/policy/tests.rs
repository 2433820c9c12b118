use super::*;

const KIB: u64 = 1 << 10;
const MIB: u64 = 1 << 20;

/// Journal writes: the time, the bytes, and whether the load is mixed.
type Writes = &'static [(u64, u64, bool)];

const IDLE: Writes = &[];
const HEAVY: Writes = &[(5_000, 16 * MIB, false), (5_999, 16 * MIB, false)];
const STEADY: Writes = &[(4_000, 20 * MIB, false), (5_000, 20 * MIB, false), (6_000, 20 * MIB, false)];
const MIXED: Writes = &[(5_000, MIB, true)];

fn after(writes: Writes, options: &LogOptions) -> FlushPolicy {
    let policy = FlushPolicy::new(options);
    writes.iter().for_each(|&(now_ms, bytes, is_mixed)| policy.observe_write(bytes, is_mixed, now_ms));
    policy
}

#[test]
fn a_batch_is_direct_if_its_partition_gets_enough_per_group_commit() {
    // The batch size, the unflushed bytes before the first batch, and how many batches in a row are direct.
    let table = [
        (64 * KIB, 0, 100),
        (64 * KIB - 1, 0, 0),
        (16 * KIB, 112 * KIB - 1, 0),
        (16 * KIB, 112 * KIB, 32),
        (4 * KIB, u64::MAX, 100),
        (4 * KIB - 1, u64::MAX, 0),
    ];
    let policy = after(IDLE, &LogOptions::default());
    for (size, mut unflushed, expected) in table {
        let mut load = PartitionLoad::default();
        let direct =
            (0..100).take_while(|_| policy.is_direct(size, || std::mem::take(&mut unflushed), &mut load));
        assert_eq!(direct.count(), expected, "batches of {size} bytes");
    }
}

#[test]
fn only_long_writes_under_heavy_load_bypass_the_cache() {
    let default = LogOptions::default;
    let table = [
        (HEAVY, default(), 128 * KIB, 6_000, true),
        (HEAVY, default(), 128 * KIB - 1, 6_000, false),
        (HEAVY, default(), MIB, 6_998, true),
        (HEAVY, default(), MIB, 6_999, false),
        (IDLE, default(), MIB, 0, false),
        (STEADY, default(), MIB, 6_000, false),
        (STEADY, LogOptions { journal_memory_bytes: MIB, ..default() }, MIB, 6_000, true),
        (HEAVY, LogOptions { journal_memory_bytes: 1 << 30, ..default() }, MIB, 6_000, true),
        (HEAVY, LogOptions { direct_io: false, ..default() }, MIB, 6_000, false),
        (HEAVY, LogOptions { flush: FlushMode::Os, ..default() }, MIB, 6_000, false),
    ];
    for (row, (writes, options, bytes, now_ms, expected)) in table.into_iter().enumerate() {
        // The default is 0 with tiny capacities.
        let journal_memory_bytes =
            if options.journal_memory_bytes == 0 { 32 * MIB } else { options.journal_memory_bytes };
        let policy = after(writes, &LogOptions { journal_memory_bytes, ..options });
        assert_eq!(
            policy.bypasses_cache(bytes, &mut PartitionLoad::default(), now_ms),
            expected,
            "row {row}"
        );
    }
}

#[test]
fn a_lagging_reader_gets_the_page_cache_for_a_minute() {
    let policy = after(IDLE, &LogOptions::default());
    let mut load = PartitionLoad { has_missed_cache: true, ..PartitionLoad::default() };
    for (now_ms, expected) in [(1_000, false), (60_999, false), (61_000, true)] {
        policy.observe_write(32 * MIB, false, now_ms);
        assert_eq!(policy.bypasses_cache(MIB, &mut load, now_ms), expected, "at {now_ms} ms");
    }
}

#[test]
fn bulk_yields_only_under_mixed_load() {
    let table = [
        (IDLE, 2 * MIB, 0, false),
        (HEAVY, 2 * MIB, 6_000, false),
        (MIXED, MIB, 5_000, false),
        (MIXED, MIB + 1, 5_000, true),
        (MIXED, MIB + 1, 14_999, true),
        (MIXED, MIB + 1, 15_000, false),
    ];
    for (row, (writes, queued, now_ms, expected)) in table.into_iter().enumerate() {
        assert_eq!(
            after(writes, &LogOptions::default()).has_backlog(queued, || now_ms),
            expected,
            "row {row}"
        );
    }
}

#[test]
fn direct_writes_are_fsynced_every_few_megabytes() {
    let policy = after(IDLE, &LogOptions::default());
    assert_eq!([4 * MIB, 4 * MIB + 1].map(|bytes| policy.starts_early(bytes)), [false, true]);
}

#[test]
fn writes_are_deferred_only_for_direct_io() {
    let default = LogOptions::default;
    let table = [
        default(),
        LogOptions { flush: FlushMode::Os, ..default() },
        LogOptions { direct_io: false, ..default() },
    ];
    assert_eq!(table.map(|options| after(IDLE, &options).deferred_bytes()), [192 * KIB, 0, 0]);
}
