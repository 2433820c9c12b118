//! The shell around the state machine: follows the topic once somebody asks, and writes to it.

use std::fmt::Display;
use std::panic::resume_unwind;
use std::sync::atomic::{AtomicU64, Ordering::SeqCst};
use std::sync::{Arc, PoisonError, RwLock};
use std::thread::available_parallelism;
use std::time::Duration;

use bytes::Bytes;
use chronik_records::{Batch, BatchBuilder, BatchOptions, Batches, DEFAULT_MAX_DECOMPRESSED_BYTES};
use tokio::sync::Mutex;
use tokio::time::Instant;

use crate::decide::Decision;
use crate::log::{Log, LogError, Position, Read, TOPIC};
use crate::parser::Parser;
use crate::record::{Key, Unreadable, Value};
use crate::refusal::Refusal;
use crate::state::{Change, Skipped, State};

/// How long a write is tried again while the topic has no leader.
const WRITE_WAIT: Duration = Duration::from_secs(15);
/// How long a reader waits for the leader. Then it is told what this node knows.
const READ_WAIT: Duration = Duration::from_secs(2);
/// After this time, somebody looks whether schemas in memory were deleted.
const LASTING: Duration = Duration::from_secs(5);
/// From so many bytes on, several threads read records.
const SHARED_BYTES: usize = 128 << 10;
/// The most threads that do. One alone then applies what they read, so that more would wait for it.
const THREADS_MAX: usize = 4;
/// For this time, who asks often is told what is in memory.
const FRESH: Duration = Duration::from_secs(1);
/// The pause between two tries.
const PAUSE: Duration = Duration::from_millis(50);

/// The registry of one node.
pub struct Registry {
    log: Box<dyn Log>,
    known: Arc<Known>,
    /// The last read of the topic that ended.
    reads: Mutex<LastRead>,
    reads_begun: AtomicU64,
    /// One request of this node writes at a time: they would only overtake each other.
    writing: Mutex<()>,
    /// `schema.registry.max.bytes`.
    bytes_max: usize,
}

/// Reads are numbered as they begin.
#[derive(Default)]
struct LastRead {
    number: u64,
    ended: Option<Instant>,
}

/// What a request looks at. Only tasks that may block do: comparing large schemas takes a while.
#[derive(Default)]
struct Known {
    loaded: RwLock<Loaded>,
    parser: Parser,
    /// The same as in `loaded`, for those who can't wait for that.
    place: std::sync::Mutex<Place>,
}

#[derive(Default)]
struct Loaded {
    state: State,
    place: Place,
}

/// How far the state is.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
struct Place {
    /// `None` while there is no topic.
    position: Option<Position>,
    /// True once the topic was read to its end.
    is_whole: bool,
}

impl Place {
    /// Where this leads.
    fn after(self, read: &Read) -> Self {
        match read {
            Read::Missing => Self { position: None, is_whole: true },
            Read::Changed => Self::default(),
            Read::Batches { next, at_end, .. } => {
                Self { position: Some(*next), is_whole: self.is_whole || *at_end }
            }
        }
    }
}

/// What a look at the state gives.
type Found<T> = Result<T, Refusal>;

impl Registry {
    /// The registry in this topic. Nothing is read before somebody asks.
    pub fn new(log: Box<dyn Log>) -> Self {
        Self {
            log,
            known: Arc::default(),
            reads: Mutex::default(),
            reads_begun: Default::default(),
            writing: Mutex::default(),
            bytes_max: usize::MAX,
        }
    }

    /// Rejects new versions once the registered ones have this many bytes (`schema.registry.max.bytes`).
    #[must_use]
    pub fn with_max_bytes(self, bytes_max: usize) -> Self {
        Self { bytes_max, ..self }
    }

    /// Brings the state to where the topic is now.
    ///
    /// # Errors
    /// Why that can't be done now, for people.
    pub(crate) async fn catch_up_soon(&self) -> Result<(), String> {
        let is_whole = self.known.place.lock().unwrap_or_else(PoisonError::into_inner).is_whole;
        // The first one waits until everything is read, however long that takes.
        let caught_up = match is_whole {
            true => tokio::time::timeout(READ_WAIT, self.catch_up()).await,
            false => Ok(self.catch_up().await),
        };
        match caught_up {
            Ok(caught_up) => caught_up.map_err(|error| error.to_string()),
            Err(_) => Err(format!("the leader of {TOPIC} did not answer within {READ_WAIT:?}")),
        }
    }

    /// Answers from the latest state. If the topic's leader can't be asked, from what this node knows.
    pub(crate) async fn read<T: Send + 'static>(
        &self,
        look: impl FnOnce(&State, &Parser) -> Found<T> + Send + 'static,
    ) -> Found<T> {
        let problem = self.catch_up_soon().await.err();
        self.look(move |loaded, parser| match problem {
            Some(problem) if !loaded.place.is_whole => Err(Refusal::store(problem)),
            // What this node doesn't know may be new.
            Some(problem) => look(&loaded.state, parser).map_err(|refusal| match refusal.status() == 404 {
                true => Refusal::store(problem),
                false => refusal,
            }),
            None => look(&loaded.state, parser),
        })
        .await
    }

    /// Answers from what is in memory if that has an answer; else as [`Registry::read`]. For what stays as it
    /// is: the schema of an id. One that was deleted for good by another node may be given a little longer.
    pub(crate) async fn read_lasting<T: Send + 'static>(
        self: &Arc<Self>,
        look: impl Fn(&State, &Parser) -> Found<T> + Clone + Send + 'static,
    ) -> Found<T> {
        let first = look.clone();
        let Ok(found) = self.look(move |loaded, parser| first(&loaded.state, parser)).await else {
            return self.read(look).await;
        };
        self.look_for_deleted();
        Ok(found)
    }

    /// What is in memory, if nobody changes it at this moment.
    pub(crate) fn glance<T>(self: &Arc<Self>, look: impl FnOnce(&State) -> T) -> Option<T> {
        let found = look(&self.known.loaded.try_read().ok()?.state);
        self.look_for_deleted();
        Some(found)
    }

    /// Catches up in the background, if nobody did lately.
    fn look_for_deleted(self: &Arc<Self>) {
        if let Ok(last) = self.reads.try_lock()
            && last.ended.is_none_or(|ended| ended.elapsed() > LASTING)
        {
            let registry = self.clone();
            // Nobody waits for it, and the next request tries again.
            tokio::spawn(async move { drop(registry.catch_up().await) });
        }
    }

    /// The same for what may never have been there: bytes that only look like the id of a schema. What others
    /// wrote within the last second may be missed.
    pub(crate) async fn read_often<T: Send + 'static>(
        self: &Arc<Self>,
        look: impl Fn(&State, &Parser) -> Found<T> + Clone + Send + 'static,
    ) -> Found<T> {
        let is_fresh = |last: &LastRead| last.ended.is_some_and(|ended| ended.elapsed() < FRESH);
        if self.reads.try_lock().is_ok_and(|last| is_fresh(&last)) {
            return self.look(move |loaded, parser| look(&loaded.state, parser)).await;
        }
        self.read_lasting(look).await
    }

    /// Decides on the latest state, and writes what was decided. If somebody else writes first, it decides
    /// again.
    pub(crate) async fn write<T: Send + 'static>(
        &self,
        decide: impl Fn(&State, &Parser) -> Found<Decision<T>> + Send + Sync + 'static,
    ) -> Found<T> {
        let decide = Arc::new(decide);
        let deadline = Instant::now() + WRITE_WAIT;
        // Most schemas that clients register are there already.
        let mut alone = None;
        loop {
            let tried = self.try_write(decide.clone(), alone.is_some()).await;
            let has_time = Instant::now() < deadline;
            match tried {
                Ok(Some(answer)) => return answer,
                Ok(None) if alone.is_none() => alone = Some(self.writing.lock().await),
                Ok(None) | Err(LogError::Overtaken) if has_time => {}
                Ok(None) | Err(LogError::Overtaken) => {
                    return Err(Refusal::store(format!(
                        "others wrote first for {WRITE_WAIT:?}, try it again"
                    )));
                }
                Err(LogError::Unavailable(_)) if has_time => tokio::time::sleep(PAUSE).await,
                Err(LogError::Unavailable(problem)) => return Err(Refusal::store(problem)),
                Err(LogError::Refused(problem)) => return Err(Refusal::too_large(problem)),
                Err(LogError::Undecided(problem)) => {
                    let message = format!("nobody knows whether it was done, try it again: {problem}");
                    return Err(Refusal::undecided(message));
                }
            }
        }
    }

    /// Tries it once. `None` if it has to be tried again.
    async fn try_write<T: Send + 'static>(
        &self,
        decide: Arc<impl Fn(&State, &Parser) -> Found<Decision<T>> + Send + Sync + 'static>,
        may_write: bool,
    ) -> Result<Option<Found<T>>, LogError> {
        self.catch_up().await?;
        let (now_ms, bytes_max) = (self.log.now_ms(), self.bytes_max);
        let decided = self
            .look(move |loaded, parser| {
                let Decision { answer, records } = decide(&loaded.state, parser)?;
                check_size(&loaded.state, &records, bytes_max)?;
                let batch =
                    if records.is_empty() { None } else { Some(batch(&loaded.state, &records, now_ms)?) };
                Ok((answer, batch, loaded.place.position))
            })
            .await;
        match decided {
            Err(refusal) => Ok(Some(Err(refusal))),
            Ok((answer, None, _)) => Ok(Some(Ok(answer))),
            Ok(_) if !may_write => Ok(None),
            Ok((_, Some(_), None)) => {
                self.log.create().await?;
                Ok(None)
            }
            Ok((answer, Some(batch), Some(position))) => {
                self.log.append(position, batch).await?;
                // So that this node knows it at once. If that fails, the next request sees to it.
                let _ = self.catch_up().await;
                Ok(Some(Ok(answer)))
            }
        }
    }

    /// Reads the topic to its end, as it is now. Several callers share a read that began after they came.
    async fn catch_up(&self) -> Result<(), LogError> {
        let begun = self.reads_begun.load(SeqCst);
        let mut last = self.reads.lock().await;
        if last.number > begun {
            return Ok(());
        }
        let number = self.reads_begun.fetch_add(1, SeqCst) + 1;
        loop {
            let from = *self.known.place.lock().unwrap_or_else(PoisonError::into_inner);
            let read = self.log.read(from.position.unwrap_or_default()).await?;
            let is_end = matches!(read, Read::Missing | Read::Batches { at_end: true, .. });
            let is_news = matches!(&read, Read::Batches { bytes, .. } if !bytes.is_empty());
            if is_news || from != from.after(&read) {
                let known = self.known.clone();
                let work = tokio::task::spawn_blocking(move || known.take(from, read));
                work.await.map_err(|error| LogError::Unavailable(error.to_string()))??;
            }
            if is_end {
                break;
            }
        }
        *last = LastRead { number, ended: Some(Instant::now()) };
        Ok(())
    }

    async fn look<T: Send + 'static>(
        &self,
        look: impl FnOnce(&Loaded, &Parser) -> Found<T> + Send + 'static,
    ) -> Found<T> {
        let known = self.known.clone();
        let work = tokio::task::spawn_blocking(move || {
            look(&known.loaded.read().unwrap_or_else(PoisonError::into_inner), &known.parser)
        });
        work.await.unwrap_or_else(|_| Err(Refusal::store("the node failed to answer; its log says where")))
    }
}

impl Known {
    /// Brings the state from a place to where `read` leads.
    fn take(&self, from: Place, read: Read) -> Result<(), LogError> {
        let mut loaded = self.loaded.write().unwrap_or_else(PoisonError::into_inner);
        if loaded.place != from {
            // Somebody who did not wait for it left the same work behind, and it is done.
            return Ok(());
        }
        match &read {
            Read::Missing | Read::Changed => loaded.state = State::default(),
            Read::Batches { bytes, .. } => {
                let first = from.position.unwrap_or_default().offset;
                if let Err(error) = apply(&mut loaded.state, bytes, first) {
                    // It stopped in the middle.
                    *loaded = Loaded::default();
                    self.note(Place::default());
                    return Err(error);
                }
            }
        }
        loaded.place = from.after(&read);
        self.note(loaded.place);
        Ok(())
    }

    fn note(&self, place: Place) {
        *self.place.lock().unwrap_or_else(PoisonError::into_inner) = place;
    }
}

/// Applies the records from an offset on. What can't be read is left out, on every node alike.
fn apply(state: &mut State, bytes: &[u8], first: i64) -> Result<(), LogError> {
    let batches: Vec<Batch> = Batches::new(bytes).collect::<Result<_, _>>().map_err(damaged)?;
    // Most of the work is to read them, which several threads can do at a time.
    let threads = if bytes.len() < SHARED_BYTES { 1 } else { available_parallelism().map_or(1, usize::from) };
    let share = batches.len().div_ceil(threads.min(THREADS_MAX)).max(1);
    let parts = std::thread::scope(|scope| {
        let mut shares = batches.chunks(share);
        let own = shares.next().unwrap_or_default();
        let others: Vec<_> = shares.map(|share| scope.spawn(move || changes(share, first))).collect();
        let mut parts = vec![changes(own, first)];
        parts.extend(
            others.into_iter().map(|other| other.join().unwrap_or_else(|panic| resume_unwind(panic))),
        );
        parts
    });
    for part in parts {
        for Dated { offset, time, change } in part? {
            if let Err(skipped) = change.map_err(Skipped::from).and_then(|change| state.make(change, time)) {
                tracing::warn!("the record at offset {offset} of {TOPIC} is left out: {skipped}");
            }
        }
    }
    Ok(())
}

/// A record that was read, and when it was written.
struct Dated {
    offset: i64,
    time: i64,
    change: Result<Change, Unreadable>,
}

/// Reads the records of these batches, from an offset on.
fn changes(batches: &[Batch], first: i64) -> Result<Vec<Dated>, LogError> {
    let mut changes = Vec::new();
    for batch in batches.iter().filter(|batch| !batch.header().attributes.is_control()) {
        for record in batch.records(DEFAULT_MAX_DECOMPRESSED_BYTES).map_err(damaged)?.iter() {
            let record = record.map_err(damaged)?;
            let Some(key) = record.key.filter(|_| record.offset >= first) else { continue };
            let change = Change::read(key, record.value);
            changes.push(Dated { offset: record.offset, time: record.timestamp, change });
        }
    }
    Ok(changes)
}

fn damaged(error: impl Display) -> LogError {
    LogError::Unavailable(format!("{TOPIC} can't be read: {error}"))
}

/// Rejects records that add a version to a full registry. Deletions always pass.
fn check_size(state: &State, records: &[(Key, Option<Value>)], bytes_max: usize) -> Found<()> {
    let adds = records.iter().any(|(_, value)| matches!(value, Some(Value::Schema(new)) if !new.deleted));
    if !adds || state.bytes() < bytes_max {
        return Ok(());
    }
    Err(Refusal::too_large(format!(
        "the registered schemas have {} bytes, and the limit is {bytes_max}: delete unused versions permanently, or raise \
         schema.registry.max.bytes",
        state.bytes()
    )))
}

/// The records as a batch, which is written whole or not at all.
fn batch(state: &State, records: &[(Key, Option<Value>)], now_ms: i64) -> Found<Bytes> {
    let mut batch = BatchBuilder::new(BatchOptions::default());
    let mut add = |key: &[u8], value: Option<&[u8]>| {
        batch.append(now_ms, Some(key), value, &[]).map_err(Refusal::too_large)
    };
    for (key, value) in records {
        if let Some(spelling) = state.other_spelling(key) {
            add(spelling, None)?;
        }
        add(&key.write(), value.as_ref().map(Value::write).as_deref())?;
    }
    batch.finish().map_err(Refusal::too_large)
}

#[cfg(test)]
#[path = "registry_tests.rs"]
mod tests;
