//! What holds a mirror back: the source's retention during the first copy, and delays while writes are forwarded.

use std::collections::BTreeMap;

use chronik_meta::LinkSettings;
use chronik_status::LinkChanges;

use super::link::{LINK, operate};
use crate::checks::links::{check_caught_up, wait_for_mirror};
use crate::clients::connection::message;
use crate::clients::forwarding::{run_pipelined, run_plain};
use crate::history::LogEntry;
use crate::host::time::{after_ms, sleep_ms, timeout};
use crate::host::trace::{ensure, note};
use crate::host::{chance, pick, reach, within};
use crate::source::{DELAYED, ModelSource, TABLE};
use crate::world::{World, eventually};

/// A batch takes several seconds at this rate.
pub(super) const SLOW_BYTES_PER_SECOND: u64 = 20;
/// Longer than a batch that was sent waits.
const HOLD_MS: u64 = 13_000;

#[derive(Clone, Copy, Debug)]
enum MirrorDelay {
    Throttle,
    Backfill,
    Pause,
    Quota,
    Outage,
}

async fn alter(world: &World, changes: LinkChanges, is_done: impl Fn(&LinkSettings) -> bool) {
    let request = |links: std::sync::Arc<chronik_broker::Links>| {
        let changes = changes.clone();
        async move { links.alter(LINK, changes).await }
    };
    operate(world, "link alter", request, |image| {
        image.link(LINK).is_some_and(|link| is_done(&link.settings))
    })
    .await;
}

async fn throttle(world: &World, rate: u64) {
    let changes = message!(LinkChanges { throttle_bytes_per_second: Some(rate) });
    alter(world, changes, |settings| settings.throttle_bytes_per_second.unwrap_or(0) == rate).await;
}

async fn pause(world: &World, paused: bool) {
    alter(world, message!(LinkChanges { paused: Some(paused) }), |settings| settings.paused == paused).await;
}

/// The source deletes records ahead of a slow first copy, which must continue after them and count them.
pub(super) async fn overtake_first_copy(source: &ModelSource) {
    let world = source.world;
    // Other partitions may use up the throttle, so that this one stays empty.
    timeout(20_000, wait_for_mirror(world, DELAYED, 1)).await;
    let mirrored = world.high_watermark(DELAYED);
    source.end_transactions();
    let end = source.log(DELAYED).end;
    let start = pick(&[end, end - within(1..10) as i64]);
    source.clean(DELAYED, start);
    note(format_args!("FAULT the source's {DELAYED} starts at {start}, but is mirrored up to {mirrored}"));
    throttle(world, 0).await;
    check_caught_up(source, DELAYED).await;
    eventually(30_000, async || match world.linked_topic(DELAYED.topic).first_copy(DELAYED.index) {
        copy if copy.has_caught_up && (1..=(start - mirrored) as u64).contains(&copy.skipped) => Ok(()),
        copy => Err(format!("{DELAYED} has skipped from {mirrored} to {start}, but has {copy:?}")),
    })
    .await;
    reach("a first copy skips what the source has deleted");
}

/// Holds the mirror of a healthy cluster back. The source must get each forwarded record exactly once.
pub(super) async fn delay_forwarded_writes(source: &ModelSource) {
    use MirrorDelay::*;
    let (world, delay) = (source.world, pick(&[Throttle, Backfill, Pause, Quota, Outage, Outage]));
    check_caught_up(source, DELAYED).await;
    source.is_reliable.set(true);
    let end_us = after_ms(2_000);
    let hold = async {
        sleep_ms(within(500..1_500)).await;
        note(format_args!("FAULT the mirror is delayed: {delay:?}"));
        match delay {
            Throttle | Backfill => {
                throttle(world, SLOW_BYTES_PER_SECOND / 4).await;
                (0..if matches!(delay, Backfill) { 50 } else { 0 }).for_each(|_| source.write(TABLE));
                sleep_ms(HOLD_MS).await;
                throttle(world, 0).await;
            }
            Pause => {
                // The quota keeps written batches unconfirmed until the pause.
                source.quota_until_us.set(after_ms(500));
                sleep_ms(200).await;
                pause(world, true).await;
                sleep_ms(HOLD_MS).await;
                pause(world, false).await;
            }
            Quota => source.quota_until_us.set(after_ms(within(500..7_000))),
            Outage => {
                source.quota_until_us.set(after_ms(if chance(80) { 600 } else { 0 }));
                sleep_ms(400).await;
                source.stop_all(within(2_500..6_000));
            }
        }
    };
    let plain = || run_plain(world, DELAYED, end_us);
    let (first, second, third, ()) =
        tokio::join!(plain(), plain(), run_pipelined(world, DELAYED, end_us), hold);
    source.is_reliable.set(false);
    let mut copies = BTreeMap::new();
    for written in source.log(DELAYED).written.values() {
        if let LogEntry::Record(id) = written.entry {
            *copies.entry(id).or_insert(0) += 1;
        }
    }
    for id in [first, second, third].concat() {
        let count = copies.get(&id).copied().unwrap_or(0);
        ensure!(
            count == 1,
            "after a delay by {delay:?}, the source has {count} copies of the forwarded record {id}"
        );
    }
    reach("forwarded writes wait for a delayed mirror");
}
