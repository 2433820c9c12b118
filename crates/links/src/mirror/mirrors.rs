//! The interface of mirroring: starts a driver for each link, and reports on its partitions.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use chronik_base::Uuid;
use chronik_meta::{Image, MirrorEnd};
use chronik_partitions::Partition;
use tokio::sync::watch;
use tokio::task::JoinSet;

use super::assignment::AwaitedPartitions;
use super::driver::MirrorDriver;
use super::logs::position_of;
use super::progress::ProgressTable;
use crate::context::LinkContext;
use crate::report::MirrorReport;

/// Mirrors the partitions that this node leads.
pub(crate) struct Mirrors {
    context: Arc<LinkContext>,
    images: watch::Sender<Arc<Image>>,
    /// By link.
    awaited: watch::Sender<BTreeMap<Uuid, AwaitedPartitions>>,
    table: ProgressTable,
}

impl Mirrors {
    pub(crate) fn new(context: &Arc<LinkContext>) -> Arc<Self> {
        Arc::new(Self {
            context: context.clone(),
            images: watch::Sender::new(Arc::default()),
            awaited: watch::Sender::default(),
            table: Arc::default(),
        })
    }

    /// Runs until it is dropped. Without links it has no timer.
    pub(crate) async fn run(self: Arc<Self>) {
        let mut images = self.images.subscribe();
        let (mut drivers, mut running) = (JoinSet::<Uuid>::new(), BTreeSet::new());
        loop {
            let image = images.borrow_and_update().clone();
            for link in image.links() {
                if running.insert(link.id) {
                    let driver = MirrorDriver::new(self.context.clone(), self.table.clone(), link.clone());
                    drivers.spawn(driver.run(images.clone(), self.awaited.subscribe()));
                }
            }
            tokio::select! {
                biased;
                Some(Ok(link)) = drivers.join_next() => {
                    running.remove(&link);
                }
                _ = images.changed() => {}
            }
        }
    }

    /// Hands over an image that the replicas have applied. It needs no runtime.
    pub(crate) fn follow(&self, image: &Arc<Image>) {
        self.images.send_replace(image.clone());
    }

    /// Replaces the partitions that a link's forwarded writes wait for.
    pub(crate) fn set_awaited(&self, link: Uuid, partitions: AwaitedPartitions) {
        self.awaited.send_modify(|by_link| match partitions.is_empty() {
            true => drop(by_link.remove(&link)),
            false => drop(by_link.insert(link, partitions)),
        });
    }

    /// Returns `None` unless this node leads the partition, and its topic is a mirror.
    pub(crate) fn report(&self, partition: &Partition) -> Option<MirrorReport> {
        let position = position_of(partition)?;
        let progress = self.table.lock().get(&partition.key()).cloned();
        let mut report = progress.unwrap_or_default().lock().report(&position, self.context.node.now_ms());
        if report.transactions.is_empty() {
            report.transactions = partition.open_transactions(MirrorEnd::ABORTED_MAX);
        }
        Some(report)
    }
}
