//! The I/O shell around the state machine: reads the topic on demand and writes to it.

use std::fmt::Display;
use std::panic::resume_unwind;
use std::sync::atomic::{AtomicU64, Ordering::SeqCst};
use std::sync::{Arc, PoisonError, RwLock};
use std::thread::available_parallelism;
use std::time::Duration;

use bytes::Bytes;
use chronik_records::{
    Batch, BatchBuilder, BatchOptions, Batches, Compression, DEFAULT_MAX_DECOMPRESSED_BYTES,
};
use tokio::sync::Mutex;
use tokio::time::Instant;

use crate::decide::{RegistryDecision, check_unlinked};
use crate::error::RegistryError;
use crate::log::{Log, SchemaLogError, SchemaLogPosition, SchemaLogRead, TOPIC};
use crate::parser::CachingParser;
use crate::record::{InvalidRegistryRecord, RegistryKey, RegistryValue};
use crate::state::{RegistryChange, RegistryState, SkipReason};

/// Larger batches are compressed. A record holds its schema as a quoted string, so the largest schemas would otherwise
/// exceed the topic's `max.message.bytes`.
const UNCOMPRESSED_BYTES_MAX: usize = 512 << 10;

/// How long a write is retried while the topic has no leader.
const WRITE_WAIT: Duration = Duration::from_secs(15);
/// How long a read waits for the leader before it falls back to this node's cached state.
const READ_WAIT: Duration = Duration::from_secs(2);
/// The interval after which cached schemas are checked for deletion.
const REFRESH_INTERVAL: Duration = Duration::from_secs(5);
/// Reads of at least this many bytes are parsed by several threads.
const SHARED_BYTES: usize = 128 << 10;
/// The maximum number of parsing threads. A single thread applies their output, so more would only wait for it.
const THREADS_MAX: usize = 4;
/// How long frequent lookups are served from memory after a read of the topic.
const FRESH: Duration = Duration::from_secs(1);
/// The backoff between retries.
const PAUSE: Duration = Duration::from_millis(50);

/// The registry of one node.
pub struct Registry {
    log: Box<dyn Log>,
    known: Arc<RegistryCache>,
    /// The last completed read of the topic.
    reads: Mutex<LastRead>,
    reads_begun: AtomicU64,
    /// Serializes this node's writes, which would otherwise only conflict with each other.
    writing: Mutex<()>,
    /// `schema.registry.max.bytes`.
    pub(crate) bytes_max: usize,
    /// Returns the name of a cluster link that is copying schemas here.
    link: Box<dyn Fn() -> Option<Arc<str>> + Send + Sync>,
}

/// The last completed read. Reads are numbered in the order in which they start.
#[derive(Default)]
struct LastRead {
    number: u64,
    ended: Option<Instant>,
}

/// The state that requests read. Only blocking tasks access it, because comparing large schemas is slow.
#[derive(Default)]
struct RegistryCache {
    /// The standard library's lock, for its poisoning: after an update has panicked, `try_peek` returns `None`
    /// instead of reading a partly updated state.
    loaded: RwLock<LoadedState>,
    parser: CachingParser,
    /// A copy of the progress in `loaded`, for callers that cannot wait for its lock.
    progress: chronik_base::sync::Mutex<LoadProgress>,
}

#[derive(Default)]
struct LoadedState {
    state: RegistryState,
    progress: LoadProgress,
}

/// How much of the topic the state reflects.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
struct LoadProgress {
    /// `None` while the topic does not exist.
    position: Option<SchemaLogPosition>,
    /// True once the topic has been read to its end.
    is_whole: bool,
}

impl LoadProgress {
    /// Returns the progress after this read.
    fn after(self, read: &SchemaLogRead) -> Self {
        match read {
            SchemaLogRead::Missing => Self { position: None, is_whole: true },
            SchemaLogRead::Changed => Self::default(),
            SchemaLogRead::Batches { next, at_end, .. } => {
                Self { position: Some(*next), is_whole: self.is_whole || *at_end }
            }
        }
    }
}

/// The result of a state lookup.
type LookupResult<T> = Result<T, RegistryError>;

impl Registry {
    /// Creates a registry on this topic. Nothing is read until the first request.
    pub fn new(log: Box<dyn Log>) -> Self {
        Self {
            log,
            known: Arc::default(),
            reads: Mutex::default(),
            reads_begun: Default::default(),
            writing: Mutex::default(),
            bytes_max: usize::MAX,
            link: Box::new(|| None),
        }
    }

    /// Rejects new versions once the registered ones have this many bytes (`schema.registry.max.bytes`).
    #[must_use]
    pub fn with_max_bytes(self, bytes_max: usize) -> Self {
        Self { bytes_max, ..self }
    }

    /// Rejects clients' new versions and configs while `link` returns the name of a cluster link.
    #[must_use]
    pub fn with_link(self, link: impl Fn() -> Option<Arc<str>> + Send + Sync + 'static) -> Self {
        Self { link: Box::new(link), ..self }
    }

    /// Catches up with the end of the topic.
    ///
    /// # Errors
    /// A human-readable message if the topic is unavailable.
    pub(crate) async fn catch_up_soon(&self) -> Result<(), String> {
        let is_whole = self.known.progress.lock().is_whole;
        // The initial load has no timeout.
        let caught_up = match is_whole {
            true => tokio::time::timeout(READ_WAIT, self.catch_up_with_new_topic()).await,
            false => Ok(self.catch_up_with_new_topic().await),
        };
        match caught_up {
            Ok(caught_up) => caught_up.map_err(|error| error.to_string()),
            Err(_) => Err(format!("the leader of {TOPIC} did not respond within {READ_WAIT:?}")),
        }
    }

    /// Retries briefly if nothing has been read yet: a new topic is in the metadata before its leader serves it.
    async fn catch_up_with_new_topic(&self) -> Result<(), SchemaLogError> {
        let started = Instant::now();
        loop {
            let caught_up = self.catch_up().await;
            let is_new = self.known.progress.lock().position.is_none();
            // After half of the wait, the error still has time to name its cause.
            if !(is_new
                && started.elapsed() < READ_WAIT / 2
                && matches!(caught_up, Err(SchemaLogError::Unavailable(_))))
            {
                return caught_up;
            }
            tokio::time::sleep(PAUSE).await;
        }
    }

    /// Runs a lookup on the latest state, or on the cached state if the topic's leader is unreachable.
    pub(crate) async fn read<T: Send + 'static>(
        &self,
        look: impl FnOnce(&RegistryState, &CachingParser) -> LookupResult<T> + Send + 'static,
    ) -> LookupResult<T> {
        let problem = self.catch_up_soon().await.err();
        self.look(move |loaded, parser| match problem {
            Some(problem) if !loaded.progress.is_whole => Err(RegistryError::store(problem)),
            // Anything missing from the cached state may be new.
            Some(problem) => {
                look(&loaded.state, parser).map_err(|rejection| match rejection.status() == 404 {
                    true => RegistryError::store(problem),
                    false => rejection,
                })
            }
            None => look(&loaded.state, parser),
        })
        .await
    }

    /// Runs a lookup on the cached state. Fails while that is being read again.
    pub(crate) async fn read_cached<T: Send + 'static>(
        &self,
        look: impl FnOnce(&RegistryState, &CachingParser) -> LookupResult<T> + Send + 'static,
    ) -> LookupResult<T> {
        self.look(move |loaded, parser| match loaded.progress.is_whole {
            true => look(&loaded.state, parser),
            false => Err(RegistryError::store("the schemas are being read again")),
        })
        .await
    }

    /// Runs a lookup on the cached state, and falls back to [`Registry::read`] if that fails. For immutable data, such
    /// as the schema of an id. A schema that another node hard-deleted may be served a little longer.
    pub(crate) async fn read_immutable<T: Send + 'static>(
        self: &Arc<Self>,
        look: impl Fn(&RegistryState, &CachingParser) -> LookupResult<T> + Clone + Send + 'static,
    ) -> LookupResult<T> {
        let first = look.clone();
        let Ok(found) = self.look(move |loaded, parser| first(&loaded.state, parser)).await else {
            return self.read(look).await;
        };
        self.refresh_in_background();
        Ok(found)
    }

    /// Runs a lookup on the cached state, unless the state is being updated.
    pub(crate) fn try_peek<T>(self: &Arc<Self>, look: impl FnOnce(&RegistryState) -> T) -> Option<T> {
        let found = look(&self.known.loaded.try_read().ok()?.state);
        self.refresh_in_background();
        Some(found)
    }

    /// Catches up in the background, unless the topic was read recently.
    fn refresh_in_background(self: &Arc<Self>) {
        if let Ok(last) = self.reads.try_lock()
            && last.ended.is_none_or(|ended| ended.elapsed() > REFRESH_INTERVAL)
        {
            let registry = self.clone();
            // The result is ignored: the next request retries.
            tokio::spawn(chronik_tasks::panics::contained_task(
                async move { drop(registry.catch_up().await) },
            ));
        }
    }

    /// Runs a lookup of immutable data that may never have existed, such as bytes that only look like a schema id. May
    /// miss what other nodes wrote within the last second.
    pub(crate) async fn read_recent<T: Send + 'static>(
        self: &Arc<Self>,
        look: impl Fn(&RegistryState, &CachingParser) -> LookupResult<T> + Clone + Send + 'static,
    ) -> LookupResult<T> {
        if self.is_fresh() {
            return self.look(move |loaded, parser| look(&loaded.state, parser)).await;
        }
        self.read_immutable(look).await
    }

    /// Runs a lookup whose result may grow, on a state that was loaded whole. If it `must_be_recent`, it misses at most
    /// what other nodes wrote within the last second.
    pub(crate) async fn read_loaded<T: Send + 'static>(
        self: &Arc<Self>,
        must_be_recent: bool,
        look: impl Fn(&RegistryState, &CachingParser) -> LookupResult<T> + Clone + Send + 'static,
    ) -> LookupResult<T> {
        let is_whole = self.known.progress.lock().is_whole;
        match is_whole && (!must_be_recent || self.is_fresh()) {
            true => self.read_immutable(look).await,
            false => self.read(look).await,
        }
    }

    fn is_fresh(&self) -> bool {
        self.reads.try_lock().is_ok_and(|last| last.ended.is_some_and(|ended| ended.elapsed() < FRESH))
    }

    /// Evaluates a request on the latest state and writes the resulting records. Evaluates it again after a write
    /// conflict.
    pub(crate) async fn write<T: Send + 'static>(
        &self,
        decide: impl Fn(&RegistryState, &CachingParser) -> LookupResult<RegistryDecision<T>>
        + Send
        + Sync
        + 'static,
    ) -> LookupResult<T> {
        let link = (self.link)();
        self.write_unchecked(move |state, parser| check_unlinked(link.as_deref(), decide(state, parser)?))
            .await
    }

    /// Like [`Registry::write`], also while a cluster link copies schemas.
    pub(crate) async fn write_unchecked<T: Send + 'static>(
        &self,
        decide: impl Fn(&RegistryState, &CachingParser) -> LookupResult<RegistryDecision<T>>
        + Send
        + Sync
        + 'static,
    ) -> LookupResult<T> {
        let decide = Arc::new(decide);
        let deadline = Instant::now() + WRITE_WAIT;
        // Most schemas that clients register already exist, so the first attempt takes no lock.
        let mut alone = None;
        loop {
            let tried = self.try_write(decide.clone(), alone.is_some()).await;
            let has_time = Instant::now() < deadline;
            match tried {
                Ok(Some(response)) => return response,
                Ok(None) if alone.is_none() => alone = Some(self.writing.lock().await),
                Ok(None) | Err(SchemaLogError::Overtaken) if has_time => {}
                Ok(None) | Err(SchemaLogError::Overtaken) => {
                    return Err(RegistryError::store(format!(
                        "timed out after {WRITE_WAIT:?} because of concurrent writes; retry the request"
                    )));
                }
                Err(SchemaLogError::Unavailable(_)) if has_time => tokio::time::sleep(PAUSE).await,
                Err(SchemaLogError::Unavailable(problem)) => return Err(RegistryError::store(problem)),
                Err(SchemaLogError::Refused(problem)) => return Err(RegistryError::too_large(problem)),
                Err(SchemaLogError::Undecided(problem)) => {
                    let message =
                        format!("the outcome of the write is unknown; retry the request: {problem}");
                    return Err(RegistryError::undecided(message));
                }
            }
        }
    }

    /// Makes one attempt. Returns `None` if it must be retried.
    async fn try_write<T: Send + 'static>(
        &self,
        decide: Arc<
            impl Fn(&RegistryState, &CachingParser) -> LookupResult<RegistryDecision<T>> + Send + Sync + 'static,
        >,
        may_write: bool,
    ) -> Result<Option<LookupResult<T>>, SchemaLogError> {
        self.catch_up().await?;
        let (now_ms, bytes_max) = (self.log.now_ms(), self.bytes_max);
        let decided = self
            .look(move |loaded, parser| {
                let RegistryDecision { response, records } = decide(&loaded.state, parser)?;
                check_size(&loaded.state, &records, bytes_max)?;
                let batch =
                    if records.is_empty() { None } else { Some(batch(&loaded.state, &records, now_ms)?) };
                Ok((response, batch, loaded.progress.position))
            })
            .await;
        match decided {
            Err(rejection) => Ok(Some(Err(rejection))),
            Ok((response, None, _)) => Ok(Some(Ok(response))),
            Ok(_) if !may_write => Ok(None),
            Ok((_, Some(_), None)) => {
                self.log.create().await?;
                Ok(None)
            }
            Ok((response, Some(batch), Some(position))) => {
                self.log.append(position, batch).await?;
                // Make the write visible on this node at once. If this fails, the next request catches up.
                let _ = self.catch_up().await;
                Ok(Some(Ok(response)))
            }
        }
    }

    /// Reads the topic to its current end. Concurrent callers share a read that started after they arrived.
    async fn catch_up(&self) -> Result<(), SchemaLogError> {
        let begun = self.reads_begun.load(SeqCst);
        let mut last = self.reads.lock().await;
        if last.number > begun {
            return Ok(());
        }
        let number = self.reads_begun.fetch_add(1, SeqCst) + 1;
        loop {
            let from = *self.known.progress.lock();
            let read = self.log.read(from.position.unwrap_or_default()).await?;
            let is_end = matches!(read, SchemaLogRead::Missing | SchemaLogRead::Batches { at_end: true, .. });
            let is_news = matches!(&read, SchemaLogRead::Batches { bytes, .. } if !bytes.is_empty());
            if is_news || from != from.after(&read) {
                let known = self.known.clone();
                let work = chronik_tasks::spawn_blocking(move || known.take(from, read));
                work.await.map_err(|error| SchemaLogError::Unavailable(error.to_string()))??;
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
        look: impl FnOnce(&LoadedState, &CachingParser) -> LookupResult<T> + Send + 'static,
    ) -> LookupResult<T> {
        let known = self.known.clone();
        let work = chronik_tasks::spawn_blocking(move || {
            look(&known.loaded.read().unwrap_or_else(PoisonError::into_inner), &known.parser)
        });
        work.await
            .unwrap_or_else(|_| Err(RegistryError::store("internal error; see the node's log for details")))
    }
}

impl RegistryCache {
    /// Applies `read`, which started at `from`, to the state.
    fn take(&self, from: LoadProgress, read: SchemaLogRead) -> Result<(), SchemaLogError> {
        let mut loaded = self.loaded.write().unwrap_or_else(PoisonError::into_inner);
        if loaded.progress != from {
            // The task of a cancelled request has already done the same work.
            return Ok(());
        }
        match &read {
            SchemaLogRead::Missing | SchemaLogRead::Changed => loaded.state = RegistryState::default(),
            SchemaLogRead::Batches { bytes, .. } => {
                let first = from.position.unwrap_or_default().offset;
                if let Err(error) = apply(&mut loaded.state, bytes, first) {
                    // An earlier update stopped partway.
                    *loaded = LoadedState::default();
                    self.note(LoadProgress::default());
                    return Err(error);
                }
            }
        }
        loaded.progress = from.after(&read);
        self.note(loaded.progress);
        Ok(())
    }

    fn note(&self, progress: LoadProgress) {
        *self.progress.lock() = progress;
    }
}

/// Applies the records from an offset. Every node skips the same unreadable records.
fn apply(state: &mut RegistryState, bytes: &[u8], first: i64) -> Result<(), SchemaLogError> {
    let batches: Vec<Batch> = Batches::new(bytes).collect::<Result<_, _>>().map_err(damaged)?;
    // Parsing is most of the work, and can run in parallel.
    let threads = if bytes.len() < SHARED_BYTES { 1 } else { available_parallelism().map_or(1, usize::from) };
    let share = batches.len().div_ceil(threads.min(THREADS_MAX)).max(1);
    let parts = std::thread::scope(|scope| {
        let mut shares = batches.chunks(share);
        let own = shares.next().unwrap_or_default();
        let others: Vec<_> = shares
            .map(|share| scope.spawn(chronik_tasks::panics::inherit(move || changes(share, first))))
            .collect();
        let mut parts = vec![changes(own, first)];
        parts.extend(
            others.into_iter().map(|other| other.join().unwrap_or_else(|panic| resume_unwind(panic))),
        );
        parts
    });
    for part in parts {
        for TimestampedChange { offset, time, change } in part? {
            if let Err(skipped) = change.map_err(SkipReason::from).and_then(|change| state.make(change, time))
            {
                tracing::warn!(topic = TOPIC, offset, error = %skipped, "skipping invalid schema registry record");
            }
        }
    }
    Ok(())
}

/// A parsed record with its timestamp.
struct TimestampedChange {
    offset: i64,
    time: i64,
    change: Result<RegistryChange, InvalidRegistryRecord>,
}

/// Parses the records of these batches, from an offset.
fn changes(batches: &[Batch], first: i64) -> Result<Vec<TimestampedChange>, SchemaLogError> {
    let mut changes = Vec::new();
    for batch in batches.iter().filter(|batch| !batch.header().attributes.is_control()) {
        for record in batch.records(DEFAULT_MAX_DECOMPRESSED_BYTES).map_err(damaged)?.iter() {
            let record = record.map_err(damaged)?;
            let Some(key) = record.key.filter(|_| record.offset >= first) else { continue };
            let change = RegistryChange::read(key, record.value);
            changes.push(TimestampedChange { offset: record.offset, time: record.timestamp, change });
        }
    }
    Ok(changes)
}

fn damaged(error: impl Display) -> SchemaLogError {
    SchemaLogError::Unavailable(format!("failed to read {TOPIC}: {error}"))
}

/// Rejects records that add a version to a full registry. Deletions always pass.
fn check_size(
    state: &RegistryState,
    records: &[(RegistryKey, Option<RegistryValue>)],
    bytes_max: usize,
) -> LookupResult<()> {
    let adds =
        records.iter().any(|(_, value)| matches!(value, Some(RegistryValue::Schema(new)) if !new.deleted));
    if !adds || state.bytes() < bytes_max {
        return Ok(());
    }
    Err(RegistryError::too_large(format!(
        "the registered schemas total {} bytes, and the limit is {bytes_max}: delete unused versions \
         permanently, or raise schema.registry.max.bytes",
        state.bytes()
    )))
}

/// Encodes the records as one batch, which is written atomically.
fn batch(
    state: &RegistryState,
    records: &[(RegistryKey, Option<RegistryValue>)],
    now_ms: i64,
) -> LookupResult<Bytes> {
    let mut encoded = Vec::new();
    for (key, value) in records {
        encoded.extend(state.other_spelling(key).map(|spelling| (spelling.to_vec(), None)));
        encoded.push((key.write().to_vec(), value.as_ref().map(RegistryValue::write)));
    }
    let bytes: usize =
        encoded.iter().map(|(key, value)| key.len() + value.as_ref().map_or(0, |value| value.len())).sum();
    let compression = if bytes > UNCOMPRESSED_BYTES_MAX { Compression::Gzip } else { Compression::None };
    let mut batch =
        BatchBuilder::new(BatchOptions { encoding: compression.into(), ..BatchOptions::default() });
    for (key, value) in &encoded {
        batch.append(now_ms, Some(key), value.as_deref(), &[]).map_err(RegistryError::too_large)?;
    }
    batch.finish().map_err(RegistryError::too_large)
}

#[cfg(test)]
mod tests;
