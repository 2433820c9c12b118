//! Wakes the metadata leader's tasks when the image changes.

use std::sync::atomic::{AtomicU8, Ordering};

use chronik_meta::{AlterPartition, Command, Image};
use tokio::sync::Notify;

use crate::plan;

/// A broker registered, or was fenced or unfenced.
pub(crate) const BROKERS: u8 = 1;
/// Partitions were created.
pub(crate) const PARTITIONS: u8 = 2;
/// A preferred leader could be elected.
pub(crate) const LEADERSHIPS: u8 = 4;

/// Signals to the leader's tasks which image changes may concern them.
#[derive(Default)]
pub(crate) struct ControllerSignals {
    placement: AtomicU8,
    pub(crate) sessions_changed: Notify,
    pub(crate) placement_changed: Notify,
}

impl ControllerSignals {
    /// Inspects an image change. Free for changes that no task needs.
    pub(crate) fn on_change(&self, image: &Image, commands: &[Command]) {
        let mut what = if commands.is_empty() { BROKERS | PARTITIONS | LEADERSHIPS } else { 0 };
        for command in commands {
            what |= match command {
                Command::RegisterBroker { .. }
                | Command::UnfenceBroker { .. }
                | Command::FenceBroker { .. }
                | Command::UnregisterBroker { .. } => BROKERS,
                Command::CreateTopic { .. } | Command::CreatePartitions { .. } => PARTITIONS,
                Command::AlterPartition(AlterPartition { topic, partition, .. })
                | Command::Reassign { topic, partition, .. } => {
                    let (key, topic) = ((*topic, *partition), image.topic_by_id(topic));
                    let partition = topic.and_then(|topic| topic.partitions.get(*partition));
                    let could =
                        partition.is_some_and(|partition| plan::prefers_another(image, key, partition));
                    if could { LEADERSHIPS } else { 0 }
                }
                _ => 0,
            };
        }
        if what & BROKERS != 0 {
            self.sessions_changed.notify_one();
        }
        self.raise(what);
    }

    /// Requests a placement check.
    pub(crate) fn raise(&self, what: u8) {
        if what != 0 {
            self.placement.fetch_or(what, Ordering::AcqRel);
            self.placement_changed.notify_one();
        }
    }

    pub(crate) fn take(&self) -> u8 {
        self.placement.swap(0, Ordering::AcqRel)
    }
}
