//! The state machine: the metadata image, on a thread of its own, where the owner's `on_change` runs too.

use std::io;
use std::sync::Arc;

use chronik_base::sync::{Mutex, RwLock};
use chronik_meta::{CodecError, Command, Image, ImageChange, Results};
use futures_util::{Stream, TryStreamExt};
use openraft::storage::{EntryResponder, RaftStateMachine};
use openraft::{EntryPayload, OptionalSend, RaftSnapshotBuilder};
use tokio::sync::oneshot;

use crate::blocking_work::blocking;
use crate::error::RaftStartError;
use crate::options::OnRaftChange;
use crate::storage::{LogStore, SnapshotFile, io_error};
use crate::types::{
    Applied, Entry, LogId, PayloadContent, Snapshot, SnapshotImage, SnapshotMeta, StoredMembership,
    TypeConfig,
};

pub(crate) type Raft = openraft::Raft<TypeConfig, Machine>;

/// The applied state, for all readers.
#[derive(Default)]
pub(crate) struct MachineShared {
    image: RwLock<Arc<Image>>,
    applied: Mutex<(Option<LogId>, StoredMembership)>,
}

impl MachineShared {
    pub(crate) fn image(&self) -> Arc<Image> {
        Arc::clone(&self.image.read())
    }

    /// The last applied entry, and the voters at that point.
    pub(crate) fn applied(&self) -> (Option<LogId>, StoredMembership) {
        self.applied.lock().clone()
    }

    fn publish(&self, image: &Arc<Image>, applied: Option<LogId>, membership: StoredMembership) {
        *self.image.write() = Arc::clone(image);
        *self.applied.lock() = (applied, membership);
    }
}

enum MachineJob {
    Apply(Vec<Entry>, oneshot::Sender<Result<Vec<Applied>, UndecodableEntry>>),
    Install(SnapshotMeta, Arc<Image>, oneshot::Sender<()>),
}

/// An entry that cannot be read, and the reason.
struct UndecodableEntry(LogId, CodecError);

/// The state machine, as openraft uses it.
pub(crate) struct Machine {
    shared: Arc<MachineShared>,
    jobs: chronik_files::Worker<MachineJob>,
    snapshots: SnapshotFile,
    log: LogStore,
}

impl Machine {
    /// Starts the thread, with the image of the snapshot.
    pub(crate) fn start(
        snapshots: SnapshotFile,
        log: LogStore,
        on_change: OnRaftChange,
    ) -> Result<(Self, Arc<MachineShared>), RaftStartError> {
        let shared = Arc::new(MachineShared::default());
        let current = snapshots.current();
        let found = current.map(|(meta, image)| (image, meta.last_log_id, meta.last_membership));
        let (image, applied, membership) = found.unwrap_or_default();
        shared.publish(&image, applied, membership.clone());
        let mut worker = MachineWorker { shared: Arc::clone(&shared), image, applied, membership, on_change };
        let jobs = snapshots.host().worker("raft-apply", move |job, _| worker.run(job));
        let jobs = jobs.map_err(io_error("start a thread for", "the metadata image".as_ref()))?;
        Ok((Self { shared: Arc::clone(&shared), jobs, snapshots, log }, shared))
    }
}

struct MachineWorker {
    shared: Arc<MachineShared>,
    image: Arc<Image>,
    applied: Option<LogId>,
    membership: StoredMembership,
    on_change: OnRaftChange,
}

impl MachineWorker {
    fn run(&mut self, job: MachineJob) {
        // The response is dropped if openraft has stopped in between.
        match job {
            MachineJob::Apply(entries, done) => drop(done.send(self.apply(entries))),
            MachineJob::Install(meta, image, done) => {
                self.install(meta, &image);
                let _ = done.send(());
            }
        }
    }

    fn apply(&mut self, entries: Vec<Entry>) -> Result<Vec<Applied>, UndecodableEntry> {
        let mut next = (*self.image).clone();
        let mut accepted = Vec::new();
        let mut replaced = false;
        let mut responses = Vec::with_capacity(entries.len());
        for entry in entries {
            let mut results = Results::new();
            match entry.payload {
                EntryPayload::Blank => {}
                EntryPayload::Membership(membership) => {
                    self.membership = StoredMembership::new(Some(entry.log_id), membership);
                }
                EntryPayload::Normal(payload) => match payload.content() {
                    Ok(PayloadContent::Commands(commands)) => {
                        for command in commands {
                            results.push(apply_one(&mut next, command, &mut accepted));
                        }
                    }
                    Ok(PayloadContent::Image(image)) => {
                        // An image entry bootstraps a cluster. A second one comes from a concurrent bootstrap, and
                        // every node ignores it.
                        if next.offset() == 0 {
                            next = *image;
                            replaced = true;
                        }
                    }
                    Err(error) => return Err(UndecodableEntry(entry.log_id, error)),
                },
            }
            self.applied = Some(entry.log_id);
            responses.push(Applied(results));
        }
        if replaced {
            accepted.clear();
        }
        self.put(next, &accepted);
        Ok(responses)
    }

    fn install(&mut self, meta: SnapshotMeta, image: &Image) {
        self.applied = meta.last_log_id;
        self.membership = meta.last_membership;
        self.put(image.clone(), &[]);
    }

    /// Publishes `next` as the image. Readers see it before the owner is notified, and the owner is notified before any
    /// submitter.
    fn put(&mut self, next: Image, commands: &[Command]) {
        if next.offset() == self.image.offset() {
            self.shared.publish(&self.image, self.applied, self.membership.clone());
            return;
        }
        let before = std::mem::replace(&mut self.image, Arc::new(next));
        self.shared.publish(&self.image, self.applied, self.membership.clone());
        (self.on_change)(ImageChange { before: &before, after: &self.image, commands });
    }
}

fn apply_one(
    image: &mut Image,
    command: Command,
    accepted: &mut Vec<Command>,
) -> Result<chronik_meta::Reply, chronik_meta::MetaError> {
    image.check(&command)?;
    let reply = image.apply(&command);
    accepted.push(command);
    Ok(reply)
}

impl RaftStateMachine<TypeConfig> for Machine {
    type SnapshotData = SnapshotImage;
    type SnapshotBuilder = ImageSnapshotBuilder;

    async fn applied_state(&mut self) -> io::Result<(Option<LogId>, StoredMembership)> {
        Ok(self.shared.applied())
    }

    async fn apply<S>(&mut self, entries: S) -> io::Result<()>
    where
        S: Stream<Item = io::Result<EntryResponder<TypeConfig>>> + Unpin + OptionalSend,
    {
        let (entries, responders): (Vec<_>, Vec<_>) = entries.try_collect().await?;
        let (sender, receiver) = oneshot::channel();
        // If the thread is gone, the sender is dropped too.
        let _ = self.jobs.send(MachineJob::Apply(entries, sender));
        let applied = receiver.await.map_err(io::Error::other)?;
        let applied = applied.map_err(|UndecodableEntry(id, error)| {
            io::Error::other(format!("entry {}: {error}", id.index))
        })?;
        for (responder, results) in responders.into_iter().zip(applied) {
            if let Some(responder) = responder {
                responder.send(results);
            }
        }
        Ok(())
    }

    async fn get_snapshot_builder(&mut self) -> ImageSnapshotBuilder {
        let (last_log_id, last_membership) = self.shared.applied();
        let meta = SnapshotMeta { last_log_id, last_membership };
        ImageSnapshotBuilder {
            meta,
            image: self.shared.image(),
            snapshots: self.snapshots.clone(),
            log: self.log.clone(),
        }
    }

    async fn install_snapshot(&mut self, meta: &SnapshotMeta, snapshot: SnapshotImage) -> io::Result<()> {
        let (snapshots, log) = (self.snapshots.clone(), self.log.clone());
        ImageSnapshotBuilder { meta: meta.clone(), image: Arc::clone(&snapshot.0), snapshots, log }
            .build_snapshot()
            .await?;
        let (sender, receiver) = oneshot::channel();
        let _ = self.jobs.send(MachineJob::Install(meta.clone(), snapshot.0, sender));
        receiver.await.map_err(io::Error::other)
    }

    async fn get_current_snapshot(&mut self) -> io::Result<Option<Snapshot>> {
        Ok(self.snapshots.current().map(|(meta, image)| Snapshot { meta, snapshot: SnapshotImage(image) }))
    }
}

/// Writes a snapshot of the image from the time of its creation.
pub(crate) struct ImageSnapshotBuilder {
    meta: SnapshotMeta,
    image: Arc<Image>,
    snapshots: SnapshotFile,
    log: LogStore,
}

impl RaftSnapshotBuilder<TypeConfig> for ImageSnapshotBuilder {
    type SnapshotData = SnapshotImage;

    async fn build_snapshot(&mut self) -> io::Result<Snapshot> {
        let (snapshots, log) = (self.snapshots.clone(), self.log.clone());
        let (meta, image) = (self.meta.clone(), Arc::clone(&self.image));
        let write = move || {
            snapshots.write_with_retry(&meta, &image, log.closing())?;
            log.covered(meta.last_log_id);
            io::Result::Ok(())
        };
        blocking(self.snapshots.host(), write).await??;
        Ok(Snapshot { meta: self.meta.clone(), snapshot: SnapshotImage(Arc::clone(&self.image)) })
    }
}
