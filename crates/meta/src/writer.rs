//! The writer thread that owns the store. It takes commands from all other threads and group-commits them with one
//! fsync.

use std::sync::Arc;

use chronik_base::Capacity;
use chronik_base::sync::RwLock;
use chronik_base::sync::{Receiver, channel};
use chronik_files::Worker;

use crate::command::{Command, Reply};
use crate::error::MetaError;
use crate::history::MetaOffset;
use crate::image::Image;
use crate::store::MetaStore;

/// The result of each command of a submission, in order.
pub type Results = Vec<Result<Reply, MetaError>>;

/// A change of the image.
#[derive(Debug)]
pub struct ImageChange<'a> {
    /// The image before.
    pub before: &'a Arc<Image>,
    /// The image after the change. Readers already see it.
    pub after: &'a Arc<Image>,
    /// The commands between the two, in order.
    pub commands: &'a [Command],
}

/// The maximum number of commands per fsync. This bounds the size and latency of a frame.
const COMMIT_MAX: Capacity = Capacity::new(10_000, 2);

struct StoreSubmission {
    commands: Vec<Command>,
    done: Box<dyn FnOnce(Results) + Send>,
}

/// Notifies an observer that replicated metadata is durable.
type DurableCallback = Box<dyn FnOnce(Result<(), MetaError>) + Send>;

enum WriterJob {
    Commit(StoreSubmission),
    /// Commands committed by another node.
    Follow {
        first: MetaOffset,
        commands: Vec<Command>,
        done: DurableCallback,
    },
    /// An image from another node.
    Install {
        image: Box<Image>,
        done: DurableCallback,
    },
    /// Makes this node the leader, and raises the partition epochs by the given amount.
    TakeOver {
        epochs: i32,
        done: DurableCallback,
    },
    /// Makes this node a follower.
    StepBack,
}

/// The metadata interface for the rest of the node: reads the image and submits changes.
pub struct MetaHandle {
    image: Arc<RwLock<Arc<Image>>>,
    worker: Worker<WriterJob>,
}

impl MetaHandle {
    /// Starts the thread that owns `store`. It calls `on_change` after each commit, before the submitters get their
    /// results, so the node can act on a change before it responds to a client.
    pub fn start(
        mut store: MetaStore,
        mut on_change: impl FnMut(ImageChange<'_>) + Send + 'static,
    ) -> std::io::Result<Self> {
        let image = Arc::new(RwLock::new(Arc::clone(store.image())));
        let (published, mut decides) = (Arc::clone(&image), true);
        let worker = store.host().clone().worker("metadata", move |work, queue| {
            run(&mut store, &mut decides, (work, queue), &published, &mut on_change);
        })?;
        Ok(Self { image, worker })
    }

    /// The image as of the last commit.
    pub fn image(&self) -> Arc<Image> {
        Arc::clone(&self.image.read())
    }

    /// Queues `commands` to be validated, persisted and applied in order. `done` gets the result of each. It is called
    /// on the writer thread (or on this one, if the writer has stopped) and must not block.
    pub fn submit(&self, commands: Vec<Command>, done: impl FnOnce(Results) + Send + 'static) {
        self.give(WriterJob::Commit(StoreSubmission { commands, done: Box::new(done) }));
    }

    /// Appends commands that another node committed: see [`MetaStore::follow`]. `done` is called when they are durable
    /// and applied, or with the error.
    pub fn append(
        &self,
        first: MetaOffset,
        commands: Vec<Command>,
        done: impl FnOnce(Result<(), MetaError>) + Send + 'static,
    ) {
        self.give(WriterJob::Follow { first, commands, done: Box::new(done) });
    }

    /// Makes this node the leader, which is also the initial state: replicated changes are rejected with
    /// [`MetaError::Leads`]. The epochs of all partitions are raised by `epochs`, because the previous leader may
    /// continue for a while and two partition leaders must never write in the same epoch. `done` is called when that is
    /// durable, or with the error.
    pub fn take_over(&self, epochs: i32, done: impl FnOnce(Result<(), MetaError>) + Send + 'static) {
        self.give(WriterJob::TakeOver { epochs, done: Box::new(done) });
    }

    /// Makes this node a follower: submissions, including those already queued, are rejected with
    /// [`MetaError::NotLeader`]. If they were applied after the new leader's changes, they would never be undone.
    pub fn follow(&self) {
        self.give(WriterJob::StepBack);
    }

    /// Replaces everything by an image: see [`MetaStore::install`]. `done` is called when it is durable, or
    /// with the error.
    pub fn install(&self, image: Image, done: impl FnOnce(Result<(), MetaError>) + Send + 'static) {
        self.give(WriterJob::Install { image: Box::new(image), done: Box::new(done) });
    }

    fn give(&self, work: WriterJob) {
        if let Err(work) = self.worker.send(work) {
            refuse(work);
        }
    }

    /// A blocking [`MetaHandle::submit`]. Do not call it on threads that serve connections.
    pub fn commit(&self, commands: Vec<Command>) -> Results {
        let count = commands.len();
        let (sender, receiver) = channel();
        self.submit(commands, move |results| {
            // The receiver is waiting below.
            let _ = sender.send(results);
        });
        receiver.recv().unwrap_or_else(|| vec![Err(MetaError::Closed); count])
    }

    /// Stops the writer after the commands submitted so far. Later ones are rejected with [`MetaError::Closed`].
    pub fn close(&self) {
        if !self.worker.join() {
            tracing::error!("metadata writer thread panicked");
        }
    }
}

impl Drop for MetaHandle {
    fn drop(&mut self) {
        self.close();
    }
}

impl std::fmt::Debug for MetaHandle {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "MetaHandle(at {})", self.image().offset())
    }
}

fn refuse(work: WriterJob) {
    match work {
        WriterJob::Commit(StoreSubmission { commands, done }) => {
            done(commands.iter().map(|_| Err(MetaError::Closed)).collect());
        }
        WriterJob::Follow { done, .. }
        | WriterJob::Install { done, .. }
        | WriterJob::TakeOver { done, .. } => {
            done(Err(MetaError::Closed));
        }
        WriterJob::StepBack => {}
    }
}

/// Executes `work`, and any other job dequeued while batching submissions.
fn run(
    store: &mut MetaStore,
    decides: &mut bool,
    (work, receiver): (WriterJob, &Receiver<WriterJob>),
    published: &RwLock<Arc<Image>>,
    mut on_change: impl FnMut(ImageChange<'_>),
) {
    let mut next = Some(work);
    while let Some(work) = next.take() {
        match work {
            WriterJob::StepBack => *decides = false,
            WriterJob::TakeOver { epochs, done } => {
                *decides = true;
                let before = Arc::clone(store.image());
                let result = store.install(Arc::new(before.ahead_by(epochs)));
                publish(store, &before, &[], published, &mut on_change);
                done(result.map_err(|error| MetaError::Storage(error.to_string())));
            }
            WriterJob::Commit(StoreSubmission { commands, done }) if !*decides => {
                done(commands.iter().map(|_| Err(MetaError::NotLeader { leader: None })).collect());
            }
            WriterJob::Follow { done, .. } | WriterJob::Install { done, .. } if *decides => {
                done(Err(MetaError::Leads));
            }
            WriterJob::Commit(first) => {
                let mut count = first.commands.len();
                let mut submissions = vec![first];
                while count < COMMIT_MAX.get() {
                    match receiver.try_recv() {
                        Some(WriterJob::Commit(more)) => {
                            count += more.commands.len();
                            submissions.push(more);
                        }
                        other => {
                            next = other;
                            break;
                        }
                    }
                }
                commit(store, submissions, published, &mut on_change);
            }
            WriterJob::Follow { first, commands, done } => {
                let before = Arc::clone(store.image());
                let result = store.follow(first, &commands);
                let applied = store.image().offset().saturating_sub(before.offset());
                let known = commands.len().saturating_sub(usize::try_from(applied).unwrap_or(usize::MAX));
                publish(store, &before, commands.get(known..).unwrap_or(&[]), published, &mut on_change);
                done(result);
            }
            WriterJob::Install { image, done } => {
                let before = Arc::clone(store.image());
                let result = store.install(Arc::from(image));
                publish(store, &before, &[], published, &mut on_change);
                done(result.map_err(|error| MetaError::Storage(error.to_string())));
            }
        }
        if store.wants_snapshot()
            && let Err(error) = store.snapshot()
        {
            tracing::error!(%error, "failed to write metadata snapshot");
        }
    }
}

/// Publishes the store's image and reports the change, if it differs from `before`.
fn publish(
    store: &MetaStore,
    before: &Arc<Image>,
    commands: &[Command],
    published: &RwLock<Arc<Image>>,
    on_change: &mut impl FnMut(ImageChange<'_>),
) {
    let after = Arc::clone(store.image());
    if !Arc::ptr_eq(&after, before) {
        *published.write() = Arc::clone(&after);
        on_change(ImageChange { before, after: &after, commands });
    }
}

fn commit(
    store: &mut MetaStore,
    submissions: Vec<StoreSubmission>,
    published: &RwLock<Arc<Image>>,
    on_change: &mut impl FnMut(ImageChange<'_>),
) {
    let mut commands = Vec::new();
    let mut waiting = Vec::new();
    for submission in submissions {
        waiting.push((submission.commands.len(), submission.done));
        commands.extend(submission.commands);
    }
    let before = Arc::clone(store.image());
    let mut results = store.commit(&commands);
    let mut outcomes = results.iter();
    commands.retain(|_| outcomes.next().is_some_and(Result::is_ok));
    if !commands.is_empty() {
        publish(store, &before, &commands, published, on_change);
    }
    for (count, done) in waiting {
        let rest = results.split_off(count.min(results.len()));
        done(std::mem::replace(&mut results, rest));
    }
}
