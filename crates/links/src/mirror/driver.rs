//! The task of one link on one node: connects the scheduler to the metadata, the clock, the logs and its jobs.

use std::collections::BTreeMap;
use std::mem;
use std::sync::Arc;
use std::time::Duration;

use chronik_base::Uuid;
use chronik_log::PartitionKey;
use chronik_meta::{Image, Link};
use tokio::sync::watch;
use tokio::task::JoinSet;

use super::assignment::{AwaitedPartitions, LinkAssignment};
use super::executor::MirrorExecutor;
use super::job::MirrorEvent;
use super::logs::HostedMirrorLogs;
use super::progress::ProgressTable;
use super::scheduler::MirrorScheduler;
use crate::context::{LinkContext, has_same_connection};

/// How often sealing is repeated until it is complete.
const SEAL_INTERVAL_MS: u64 = 100;

pub(super) struct MirrorDriver {
    context: Arc<LinkContext>,
    table: ProgressTable,
    link: Arc<Link>,
    scheduler: MirrorScheduler,
    logs: HostedMirrorLogs,
    jobs: JoinSet<MirrorEvent>,
    unsealed: Vec<PartitionKey>,
    seal_ms: u64,
}

impl MirrorDriver {
    pub(super) fn new(context: Arc<LinkContext>, table: ProgressTable, link: Arc<Link>) -> Self {
        let (scheduler, logs) =
            (MirrorScheduler::new(table.clone()), HostedMirrorLogs::new(context.replicas.clone()));
        Self { context, table, link, scheduler, logs, jobs: JoinSet::new(), unsealed: Vec::new(), seal_ms: 0 }
    }

    /// Runs until the link is deleted, and returns its id.
    pub(super) async fn run(
        mut self,
        mut images: watch::Receiver<Arc<Image>>,
        mut awaited: watch::Receiver<BTreeMap<Uuid, AwaitedPartitions>>,
    ) -> Uuid {
        'images: loop {
            let image = images.borrow_and_update().clone();
            let Some(executor) = self.follow(&image) else { break };
            loop {
                let delay = self.advance(&executor);
                tokio::select! {
                    biased;
                    changed = images.changed() => match changed {
                        Ok(()) => break,
                        Err(_) => break 'images,
                    },
                    Ok(()) = awaited.changed() => {
                        let keys = awaited.borrow_and_update().get(&self.link.id).cloned().unwrap_or_default();
                        if mem::replace(&mut self.scheduler.awaited, keys) != self.scheduler.awaited
                            && self.link.settings.paused
                        {
                            break;
                        }
                    }
                    Some(Ok(event)) = self.jobs.join_next() => self.on_event(event),
                    () = tokio::time::sleep(delay) => {}
                }
            }
        }
        self.scheduler.assign(LinkAssignment::default());
        self.link.id
    }

    /// Returns the executor for the link's current settings, unless it is deleted.
    fn follow(&mut self, image: &Image) -> Option<Arc<MirrorExecutor>> {
        let link = image.link_by_id(&self.link.id)?;
        let before = mem::replace(&mut self.link, link.clone());
        if before.settings.paused != link.settings.paused
            || !has_same_connection(&before.settings, &link.settings)
        {
            self.jobs = JoinSet::new();
            self.scheduler.restart();
        }
        let node = &self.context.node;
        let origin = node.wall_ms().saturating_sub_unsigned(node.now_ms());
        let mut assigned = LinkAssignment::of(image, link, node.id, origin, &self.scheduler.awaited);
        (self.unsealed, self.seal_ms) = (mem::take(&mut assigned.sealing), 0);
        self.scheduler.assign(assigned);
        Some(Arc::new(MirrorExecutor { context: self.context.clone(), link: link.clone() }))
    }

    fn on_event(&mut self, event: MirrorEvent) {
        self.scheduler.on_event(event, &mut self.logs, self.context.node.now_ms());
    }

    /// Does all that is due, and returns the time until more is.
    fn advance(&mut self, executor: &Arc<MirrorExecutor>) -> Duration {
        while let Some(Ok(event)) = self.jobs.try_join_next() {
            self.on_event(event);
        }
        let now_ms = self.context.node.now_ms();
        if now_ms >= self.seal_ms {
            self.unsealed.retain(|key| {
                let progress = self.table.lock().get(key).cloned();
                !self.logs.seal(*key, &progress.unwrap_or_default())
            });
            self.seal_ms = if self.unsealed.is_empty() { u64::MAX } else { now_ms + SEAL_INTERVAL_MS };
        }
        self.logs.flush();
        for job in self.scheduler.poll(&self.logs, now_ms) {
            self.jobs.spawn(executor.clone().run(job));
        }
        Duration::from_millis(self.scheduler.due_ms().min(self.seal_ms).saturating_sub(now_ms))
    }
}
