//! Starts and stops the shards as leadership changes, and runs their timers.

use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};
use std::time::Duration;

use chronik_base::TopicId;
use chronik_partitions::TopicWatcher;

use super::shard::NEVER;
use super::{CoordinatorHooks, Coordinators, Shard, Shards, load};

impl<K: CoordinatorHooks> Coordinators<K> {
    /// Starts loading the persisted state in the background, and starts the timers.
    pub(crate) fn start_shards(self: &Arc<Self>) {
        let watcher: Arc<dyn TopicWatcher> = self.clone();
        self.replicas.add_watcher(Arc::downgrade(&watcher));
        self.refresh();
        self.runtime.spawn(run_timers(Arc::downgrade(self)));
    }

    /// Reconciles the shards with partition leadership. A coordinator starts when this node becomes leader and stops
    /// when it resigns. It reloads in each new epoch, because records behind its in-memory state may have been
    /// truncated.
    fn refresh(self: &Arc<Self>) {
        let topic = self.replicas.topics().by_name(K::TOPIC);
        let mut begun = Vec::new();
        let mut ended = Vec::new();
        {
            let mut known = self.shards.write();
            let old = std::mem::take(&mut *known);
            let same_topic = topic.as_ref().is_some_and(|topic| topic.id == old.topic);
            let count = topic.as_ref().map_or(0, |topic| topic.partition_count());
            let mut shards: Vec<Option<Arc<Shard<K>>>> = vec![None; count];
            for partition in topic.iter().flat_map(|topic| topic.partitions()) {
                let Some(slot) =
                    usize::try_from(partition.index).ok().and_then(|index| shards.get_mut(index))
                else {
                    continue;
                };
                let Some(epoch) = partition.led_epoch() else { continue };
                let before = usize::try_from(partition.index)
                    .ok()
                    .and_then(|index| old.by_partition.get(index)?.clone())
                    .filter(|shard| same_topic && shard.epoch == epoch);
                *slot = Some(before.unwrap_or_else(|| {
                    let shard = Shard::new(partition.clone(), epoch, self.kind.machine());
                    begun.push(shard.clone());
                    shard
                }));
            }
            for shard in old.by_partition.iter().flatten() {
                if !shards.iter().flatten().any(|kept| Arc::ptr_eq(kept, shard)) {
                    ended.push(shard.clone());
                }
            }
            *known =
                Shards { topic: topic.map_or(TopicId::ZERO, |topic| topic.id), by_partition: shards.into() };
        }
        ended.iter().for_each(|shard| shard.close());
        begun.iter().for_each(|shard| load::start(shard, self));
        self.timers.wake();
    }
}

impl<K: CoordinatorHooks> TopicWatcher for Coordinators<K> {
    fn internal_topic_changed(self: Arc<Self>) {
        self.refresh();
    }

    fn topic_deleted(self: Arc<Self>, topic: &str) {
        K::on_topic_deleted(&self, topic);
    }
}

/// Ticks every coordinator. Runs for the lifetime of the broker.
async fn run_timers<K: CoordinatorHooks>(coordinators: Weak<Coordinators<K>>) {
    loop {
        let Some(strong) = coordinators.upgrade() else { return };
        let shards = strong.shards();
        let now = strong.node.now_ms();
        // From here on, every new deadline wakes this task, because it appears to sleep forever.
        strong.timers.armed.store(NEVER, Ordering::SeqCst);
        shards.iter().for_each(|shard| shard.tick(&strong, now));
        let earliest = shards.iter().map(|shard| shard.deadline()).min().unwrap_or(NEVER);
        strong.timers.armed.store(earliest, Ordering::SeqCst);
        let sleep = match earliest {
            NEVER => Duration::MAX,
            deadline => Duration::from_millis(deadline.saturating_sub(strong.node.now_ms())),
        };
        tokio::select! {
            () = tokio::time::sleep(sleep.min(Duration::from_secs(3600))) => {}
            () = strong.timers.changed.notified() => {}
            () = strong.node.closing() => return,
        }
    }
}
