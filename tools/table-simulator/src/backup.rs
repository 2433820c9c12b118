//! A backup of the nodes' data directories. Restoring it leaves the bucket and an external catalog as they are.

use std::sync::Arc;

use chronik_meta::Image;
use chronik_simulation_host::chance;
use chronik_simulation_host::reach::reach;

use crate::log::PartitionLog;
use crate::world::{NODES, TOPIC, World};

pub struct Backup {
    image: Arc<Image>,
    logs: Vec<PartitionLog>,
    records: usize,
}

impl Backup {
    pub fn take(world: &World) -> Self {
        Self { image: world.image.clone(), logs: world.logs.clone(), records: world.records.len() }
    }

    /// Each log then begins a leader epoch that it may have had before.
    pub fn restore(self, world: &mut World) {
        (world.image, world.logs) = (self.image, self.logs);
        world.records[self.records..].iter_mut().for_each(|record| record.is_excused = true);
        world.restored_version = world.image.table(TOPIC).map(|table| table.version);
        world.begin_epochs();
        // Those epochs may end before a committer runs, so that only their first batches show that they are new.
        if chance(60) {
            for (partition, log) in world.logs.iter_mut().enumerate() {
                log.append(partition, &mut world.records);
            }
            world.begin_epochs();
        }
        NODES.into_iter().for_each(|node| world.update_view(node));
        reach("a backup was restored");
    }
}
