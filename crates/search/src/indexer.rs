//! The indexing thread. It reads the log like a consumer, at low priority. If it cannot keep up, the indexes lag and
//! producers are unaffected.

use std::collections::HashMap;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use chronik_base::{NodeId, TopicId};
use chronik_records::Batches;
use chronik_tasks::panics;
use tantivy::IndexWriter;
use tantivy::indexer::UserOperation;

use crate::arena::{ArenaDocument, PendingIndexBytes};
use crate::batches::visit_records;
use crate::document::DocumentBuilder;
use crate::fields::IndexFields;
use crate::host::{Bounds, HostError, SearchHost, TopicInfo};
use crate::prune::{OffsetQuery, OffsetSelection, OffsetSet};
use crate::schemas::TopicSchemaCache;
use crate::shared::SharedIndexState;
use crate::state::PartitionIndexState;
use crate::topic_index::{IndexError, TopicIndex, remove};

/// The polling interval for new records, while any topic is searchable.
const TICK: Duration = Duration::from_millis(100);
/// The polling interval for searchable topics, while there are none.
const IDLE_TICK: Duration = Duration::from_secs(1);
/// The minimum interval between commits of a topic's index.
const COMMIT_EVERY: Duration = Duration::from_millis(300);
/// The commit interval while an index is far behind. Fewer, larger segments speed up catching up.
const COMMIT_EVERY_FAR_BEHIND: Duration = Duration::from_secs(5);
const FAR_BEHIND: i64 = 200_000;
/// A topic's time slice while other topics wait.
const TURN: Duration = Duration::from_millis(250);
/// The log read size.
pub(crate) const READ_BYTES: usize = 1 << 20;
/// Documents are handed to the writer once they reach this many bytes.
const ARENA_BYTES: usize = 1 << 20;
/// The backpressure limit on bytes queued for the writer. The writer's own limit counts documents regardless of their
/// size.
const PENDING_BYTES_MAX: usize = 8 << 20;
const PENDING_TICK: Duration = Duration::from_millis(1);
/// If the writer frees nothing for this long, it gets more documents anyway, which surfaces the error if it has failed.
const PENDING_WAIT_MAX: Duration = Duration::from_secs(10);
/// An idle writer is closed after this time.
const WRITER_IDLE: Duration = Duration::from_secs(30);
/// The backoff after a failure.
const RETRY: Duration = Duration::from_secs(2);
/// The memory of one writer, if `search.memory` allows several.
const WRITER_BYTES: usize = 32 << 20;
/// The minimum memory for a writer.
const WRITER_BYTES_MIN: usize = 15_000_000;
/// Indexing pauses below this much free disk space, which is reserved for the log.
pub(crate) const ROOM_BYTES_MIN: u64 = 256 << 20;
/// The interval for removing documents whose records are no longer in the log.
const PRUNE_EVERY: Duration = Duration::from_secs(5);
/// The thread's niceness, relative to the broker. Unit tests wait for the index, and the tests beside them would
/// leave it a tenth of its share of the CPU.
const NICENESS: i32 = if cfg!(test) { 0 } else { 10 };

/// The state of the indexing thread.
pub(crate) struct Indexer {
    pub(crate) host: Arc<dyn SearchHost>,
    pub(crate) shared: Arc<SharedIndexState>,
    pub(crate) dir: PathBuf,
    pub(crate) fields: IndexFields,
    /// The memory for all writers and for decompressing records, in bytes.
    pub(crate) memory: usize,
    pub(crate) max_decompressed: usize,
    /// The free disk space required for indexing, in bytes: [`ROOM_BYTES_MIN`].
    pub(crate) room_min: u64,
    /// The bytes that writers have yet to index.
    pub(crate) pending: PendingIndexBytes,
    pub(crate) open: HashMap<TopicId, OpenIndex>,
    /// When to retry an index that failed to open.
    pub(crate) open_again: Option<Instant>,
}

/// A topic whose index is open.
pub(crate) struct OpenIndex {
    pub(crate) info: TopicInfo,
    pub(crate) index: TopicIndex,
    pub(crate) schemas: TopicSchemaCache,
    committed_at: Instant,
    written_at: Instant,
    pruned_at: Instant,
    /// When to retry after a failure.
    retry_at: Option<Instant>,
}

/// The result of one turn of a topic.
#[derive(Clone, Copy, PartialEq, Eq)]
enum IndexingOutcome {
    /// There is more to do.
    More,
    /// All committed records were handed to the writer.
    UpToDate,
}

impl Indexer {
    /// Runs until the node shuts down.
    pub(crate) fn run(mut self) {
        // If the OS does not allow this, the thread keeps its priority.
        let _ = chronik_platform::set_thread_niceness(NICENESS);
        let mut version = None;
        while !self.shared.is_stopping() {
            let now = self.host.version();
            if version != Some(now) || self.open_again.is_some_and(|at| at <= Instant::now()) {
                version = Some(now);
                self.open_again = None;
                self.follow_topics();
            }
            let more = self.round();
            if !more {
                self.close_idle();
                self.shared.wait(if self.open.is_empty() { IDLE_TICK } else { TICK });
            }
        }
        for (_, mut topic) in self.open.drain() {
            // Documents that cannot be committed now are read from the log again. Running merges are cancelled.
            if topic.index.uncommitted > 0 {
                let _ = topic.index.commit();
            }
        }
    }

    /// Opens and closes indexes to match the topics, and deletes those of topics that were deleted or are no longer
    /// searchable.
    pub(crate) fn follow_topics(&mut self) {
        let me = self.host.node_id();
        let topics = self.host.topics();
        let wanted = |topic: &&TopicInfo| topic.enabled && hosts(topic, me);
        let wanted: HashMap<TopicId, &TopicInfo> =
            topics.iter().filter(wanted).map(|topic| (topic.id, topic)).collect();
        self.open.retain(|id, open| {
            let stays = wanted.get(id).is_some_and(|topic| topic.schema == open.info.schema);
            if !stays {
                self.shared.forget(id);
            }
            stays
        });
        if self.host.is_ready() {
            self.remove_others(&wanted);
        }
        for (id, info) in wanted {
            if let Some(open) = self.open.get_mut(&id) {
                open.info = info.clone();
                continue;
            }
            self.shared.set_building(info);
            match self.open_topic(info) {
                Ok(open) => {
                    self.open.insert(id, open);
                }
                Err(error) => {
                    tracing::error!(topic = %info.name, %error, "failed to open search index");
                    self.shared.set_problem(&id, error.to_string());
                    self.open_again = Some(Instant::now() + RETRY);
                }
            }
        }
    }

    /// Removes the index directories that belong to no searchable topic on this node.
    fn remove_others(&self, wanted: &HashMap<TopicId, &TopicInfo>) {
        let Ok(entries) = std::fs::read_dir(&self.dir) else { return };
        for entry in entries.flatten() {
            let id = entry.file_name().to_str().and_then(TopicId::from_hex);
            if let Some(id) = id
                && !wanted.contains_key(&id)
                && let Err(error) = remove(&entry.path())
            {
                tracing::warn!(path = %entry.path().display(), %error, "failed to remove obsolete search index");
            }
        }
    }

    fn open_topic(&self, info: &TopicInfo) -> Result<OpenIndex, IndexError> {
        let dir = self.dir.join(info.id.to_hex());
        let (index, rebuilt) =
            TopicIndex::open(&dir, &info.schema, self.host.restricts_schemas(), &self.fields)?;
        if let Some(why) = rebuilt {
            tracing::warn!(topic = %info.name, reason = %why, "rebuilding search index");
            self.shared.counters.rebuilt.fetch_add(1, Ordering::Relaxed);
        }
        self.shared.publish(info, index.snapshot()?, index.bytes());
        let now = Instant::now();
        let pruned_at = now.checked_sub(PRUNE_EVERY).unwrap_or(now);
        let (info, schemas) = (info.clone(), TopicSchemaCache::default());
        Ok(OpenIndex { info, index, schemas, committed_at: now, written_at: now, pruned_at, retry_at: None })
    }

    /// Gives every topic a turn. Returns true if more work is ready.
    pub(crate) fn round(&mut self) -> bool {
        let mut more = false;
        let ids: Vec<TopicId> = self.open.keys().copied().collect();
        for id in ids {
            if self.shared.is_stopping() {
                return false;
            }
            let Some(mut open) = self.open.remove(&id) else { continue };
            if open.retry_at.is_some_and(|at| Instant::now() < at) {
                self.open.insert(id, open);
                continue;
            }
            open.retry_at = None;
            // Otherwise a record that makes the index panic would stop every replica, again after each restart.
            let turn = catch_unwind(AssertUnwindSafe(|| panics::contained(|| self.turn(&mut open))));
            match turn.unwrap_or(Err(IndexError::Panicked)) {
                Ok(turn) => {
                    more |= turn == IndexingOutcome::More;
                    self.open.insert(id, open);
                }
                Err(error) => self.reopen(open, &error),
            }
        }
        more
    }

    /// Reopens an index after a write failure. Uncommitted documents are read from the log again, because the writer
    /// has lost some and would commit without them.
    fn reopen(&mut self, open: OpenIndex, why: &IndexError) {
        let info = open.info.clone();
        tracing::error!(topic = %info.name, error = %why, "failed to write search index; retrying");
        self.shared.set_problem(&info.id, why.to_string());
        drop(open);
        match self.open_topic(&info) {
            Ok(mut open) => {
                open.retry_at = Some(Instant::now() + RETRY);
                self.open.insert(info.id, open);
            }
            Err(error) => {
                tracing::error!(topic = %info.name, %error, "failed to reopen search index");
                self.shared.set_problem(&info.id, error.to_string());
                self.open_again = Some(Instant::now() + RETRY);
            }
        }
    }

    fn turn(&mut self, open: &mut OpenIndex) -> Result<IndexingOutcome, IndexError> {
        self.prune(open)?;
        let me = self.host.node_id();
        let ends = Instant::now() + TURN;
        let partitions: Vec<i32> = hosted(&open.info, me).collect();
        let mut lag = 0;
        for partition in partitions {
            let Some(bounds) = self.host.bounds(&open.info.id, partition) else { continue };
            let next = open.index.state.partitions.get(&partition).map_or(bounds.log_start, |p| p.next);
            lag += (bounds.high_watermark - next.max(bounds.log_start)).max(0);
            if next >= bounds.high_watermark {
                continue;
            }
            if !self.has_room(&open.info) {
                open.retry_at = Some(Instant::now() + RETRY);
                break;
            }
            self.make_room_for_writer(&open.info.id);
            while Instant::now() < ends && !self.shared.is_stopping() {
                match self.index_some(open, partition, bounds) {
                    Ok(0) => break,
                    Ok(records) => lag -= records,
                    Err(error) => return Err(error),
                }
            }
        }
        let is_noted = !open.index.state.noted.is_empty();
        let again = is_noted && self.has_room(&open.info) && self.reindex_deferred(open)?;
        let far = lag > FAR_BEHIND;
        let every = if far { COMMIT_EVERY_FAR_BEHIND } else { COMMIT_EVERY };
        if open.index.uncommitted > 0 && open.committed_at.elapsed() >= every {
            let began = Instant::now();
            let snapshot = open.index.commit()?;
            open.committed_at = Instant::now();
            self.shared.counters.commits.fetch_add(1, Ordering::Relaxed);
            self.shared
                .counters
                .commit_nanos
                .fetch_add(u64::try_from(began.elapsed().as_nanos()).unwrap_or(0), Ordering::Relaxed);
            self.shared.publish(&open.info, snapshot, open.index.bytes());
        }
        Ok(if (lag > 0 || again) && open.retry_at.is_none() {
            IndexingOutcome::More
        } else {
            IndexingOutcome::UpToDate
        })
    }

    /// Hands the next records of a partition to the writer. Returns the number of offsets covered.
    fn index_some(
        &mut self,
        open: &mut OpenIndex,
        partition: i32,
        bounds: Bounds,
    ) -> Result<i64, IndexError> {
        let mut at = open.index.state.partitions.get(&partition).copied().unwrap_or(PartitionIndexState {
            next: bounds.log_start,
            epoch: -1,
            seen: 0,
            start: bounds.log_start,
            cleaned: bounds.cleaned,
            skipped: 0,
        });
        // The log may have been truncated and grown again. That is undetectable once its new records are indexed.
        self.follow_truncation(open, partition, &mut at)?;
        let from = at.next.max(bounds.log_start);
        if from >= bounds.high_watermark {
            return Ok(0);
        }
        let read = match self.host.read(&open.info.id, partition, from, READ_BYTES) {
            Ok(read) => read,
            // Retention overtook the indexer; resume at the log start offset.
            Err(HostError::OutOfRange { start, .. }) if start > from => {
                at.next = start;
                open.index.state.partitions.insert(partition, at);
                return Ok(start - from);
            }
            Err(error) => {
                self.shared.set_problem(&open.info.id, error.to_string());
                open.retry_at = Some(Instant::now() + RETRY);
                return Ok(0);
            }
        };
        let mut next = read.next_offset.max(from);
        let mut count = 0;
        let schema = Arc::clone(&open.index.schema);
        let mut paths = std::mem::take(&mut open.index.state.paths);
        let mut noted = open.index.state.noted.remove(&partition).unwrap_or_default();
        let mut documents = DocumentBuilder::new(&self.fields, &schema, &mut paths);
        let writer = open.index.writer(self.writer_bytes())?;
        for batch in Batches::new(&read.bytes) {
            let batch = match batch {
                Ok(batch) => batch,
                Err(error) => {
                    at.skipped = next;
                    self.report_skipped(&open.info, partition, from, &error.to_string());
                    break;
                }
            };
            let header = batch.header();
            if header.last_offset() >= bounds.high_watermark {
                next = next.min(header.base_offset.max(from));
                break;
            }
            at.epoch = header.partition_leader_epoch;
            at.seen = header.next_offset();
            next = next.max(header.next_offset());
            let problem = visit_records(batch.bytes(), self.max_decompressed, |record| {
                if record.offset >= from {
                    let decoded = open.schemas.read(&*self.host, &open.info.id, record);
                    for (part, schema) in &decoded.awaited {
                        if noted.add(*part, *schema, record.offset) {
                            tracing::info!(
                                topic = %open.info.name, partition, %schema, offset = record.offset,
                                "schema not found; values will be indexed by field once it is available"
                            );
                        }
                    }
                    documents.add(partition, record, decoded.parts());
                    count += 1;
                }
                self.submit_if_full(writer, &mut documents)
            })?;
            if let Some(error) = problem {
                at.skipped = header.next_offset();
                self.report_skipped(&open.info, partition, header.base_offset, &error);
            }
        }
        self.submit(writer, &mut documents)?;
        open.index.state.paths = paths;
        if !noted.is_empty() {
            open.index.state.noted.insert(partition, noted);
        }
        let came = next - from;
        at.next = next;
        open.index.state.partitions.insert(partition, at);
        open.index.uncommitted += count.max(1);
        open.written_at = Instant::now();
        self.shared.counters.indexed.fetch_add(count, Ordering::Relaxed);
        self.shared.counters.read_bytes.fetch_add(read.bytes.len() as u64, Ordering::Relaxed);
        Ok(came)
    }

    /// Counts and logs a batch at or after `offset` that cannot be read.
    pub(crate) fn report_skipped(&self, topic: &TopicInfo, partition: i32, offset: i64, error: &str) {
        self.shared.counters.skipped.fetch_add(1, Ordering::Relaxed);
        tracing::warn!(topic = %topic.name, partition, offset, error, "skipping batch that cannot be indexed");
    }

    /// Hands documents to the writer, if enough have accumulated.
    pub(crate) fn submit_if_full(
        &self,
        writer: &IndexWriter<ArenaDocument>,
        documents: &mut DocumentBuilder<'_>,
    ) -> Result<(), IndexError> {
        if documents.bytes() >= ARENA_BYTES { self.submit(writer, documents) } else { Ok(()) }
    }

    /// Hands documents to the writer, waiting until it has capacity.
    pub(crate) fn submit(
        &self,
        writer: &IndexWriter<ArenaDocument>,
        documents: &mut DocumentBuilder<'_>,
    ) -> Result<(), IndexError> {
        let since = Instant::now();
        while self.pending.bytes() >= PENDING_BYTES_MAX
            && since.elapsed() < PENDING_WAIT_MAX
            && !self.shared.is_stopping()
        {
            std::thread::sleep(PENDING_TICK);
        }
        // Submit in bulk: submitting documents one by one costs a tenth of the indexing work.
        writer.run(documents.take(&self.pending).map(UserOperation::Add))?;
        Ok(())
    }

    /// Removes documents whose records are no longer in the log because of retention, deletion, compaction, truncation
    /// or a reassignment.
    fn prune(&mut self, open: &mut OpenIndex) -> Result<(), IndexError> {
        if open.pruned_at.elapsed() < PRUNE_EVERY {
            return Ok(());
        }
        open.pruned_at = Instant::now();
        let partitions: Vec<(i32, PartitionIndexState)> =
            open.index.state.partitions.iter().map(|(index, state)| (*index, *state)).collect();
        for (partition, mut state) in partitions {
            let Some(bounds) = self.host.bounds(&open.info.id, partition) else {
                self.delete(open, partition, OffsetSelection::From(i64::MIN))?;
                open.index.state.partitions.remove(&partition);
                continue;
            };
            self.follow_truncation(open, partition, &mut state)?;
            if bounds.log_start > state.start {
                self.delete(open, partition, OffsetSelection::Below(bounds.log_start))?;
                state.start = bounds.log_start;
                state.next = state.next.max(bounds.log_start);
            }
            // After a restart, a replica learns the high watermark only later, and cannot read beyond it.
            let end = bounds.cleaned.0.min(state.next);
            if bounds.cleaned != state.cleaned
                && end <= bounds.high_watermark
                && self.compare(open, partition, bounds.log_start, end)?
            {
                state.cleaned = bounds.cleaned;
            }
            if open.index.state.partitions.get(&partition) != Some(&state) {
                open.index.state.partitions.insert(partition, state);
                open.index.uncommitted += 1;
            }
        }
        Ok(())
    }

    /// If the log was truncated below what was read, removes the documents of the lost records. Records after the last
    /// batch read may belong to a later epoch.
    fn follow_truncation(
        &mut self,
        open: &mut OpenIndex,
        partition: i32,
        state: &mut PartitionIndexState,
    ) -> Result<(), IndexError> {
        let seen = if state.seen > 0 { state.seen } else { state.next };
        if state.epoch >= 0
            && let Some(end) = self.host.end_of_epoch(&open.info.id, partition, state.epoch)
            && end < seen
        {
            tracing::warn!(
                topic = %open.info.name, partition, offset = end,
                "truncating search index after log truncation"
            );
            self.delete(open, partition, OffsetSelection::From(end))?;
            (state.next, state.seen) = (end, end);
            open.index.state.partitions.insert(partition, *state);
        }
        Ok(())
    }

    pub(crate) fn delete(
        &mut self,
        open: &mut OpenIndex,
        partition: i32,
        which: OffsetSelection,
    ) -> Result<(), IndexError> {
        self.make_room_for_writer(&open.info.id);
        let memory = self.writer_bytes();
        open.index.writer(memory)?.delete_query(Box::new(OffsetQuery { partition, which }))?;
        open.index.uncommitted += 1;
        open.written_at = Instant::now();
        Ok(())
    }

    /// Removes the documents of records that compaction removed between two offsets, by rereading the log and deleting
    /// what is missing. Returns false if it did not finish and must be repeated.
    fn compare(
        &mut self,
        open: &mut OpenIndex,
        partition: i32,
        start: i64,
        end: i64,
    ) -> Result<bool, IndexError> {
        let mut at = start;
        while at < end {
            let (from, mut left, mut unreadable_from) = (at, OffsetSet::default(), None);
            while at < end && !left.is_full() && unreadable_from.is_none() {
                if self.shared.is_stopping() {
                    return Ok(false);
                }
                let Ok(read) = self.host.read(&open.info.id, partition, at, READ_BYTES) else {
                    return Ok(false);
                };
                let problem = visit_records(&read.bytes, self.max_decompressed, |record| {
                    // The first batch may begin before this offset.
                    if record.offset >= at {
                        left.add(record.offset);
                    }
                    Ok::<(), IndexError>(())
                })?;
                if let Some(error) = problem {
                    self.report_skipped(&open.info, partition, at, &error);
                    unreadable_from = Some(at);
                }
                // There are no more records.
                at = if read.next_offset > at { read.next_offset } else { end };
            }
            // Unreadable records keep their documents, because a repair may bring them back.
            let compared = from..unreadable_from.unwrap_or(at).min(end);
            self.delete(open, partition, OffsetSelection::Gone(compared, Arc::new(left)))?;
        }
        Ok(true)
    }

    /// Returns the memory of one writer, which determines how many may be open.
    pub(crate) fn writer_bytes(&self) -> usize {
        let writers = self.writers();
        (self.memory / 2 / writers).clamp(WRITER_BYTES_MIN, 1 << 30)
    }

    fn writers(&self) -> usize {
        (self.memory / 2 / WRITER_BYTES).max(1)
    }

    /// Closes the least recently used writer, if the memory allows no more open writers.
    pub(crate) fn make_room_for_writer(&mut self, id: &TopicId) {
        let writing = |open: &&mut OpenIndex| open.index.is_writing();
        // The topic itself is removed from the map during its turn.
        let count = self.open.values_mut().filter(writing).count();
        if count < self.writers() {
            return;
        }
        let oldest = self
            .open
            .values_mut()
            .filter(|open| open.info.id != *id)
            .filter(writing)
            .min_by_key(|open| open.written_at)
            .map(|open| open.info.id);
        let Some(mut open) = oldest.and_then(|oldest| self.open.remove(&oldest)) else { return };
        match self.close_writer(&mut open) {
            Ok(()) => {
                self.open.insert(open.info.id, open);
            }
            Err(error) => self.reopen(open, &error),
        }
    }

    /// Commits and closes a topic's writer.
    fn close_writer(&self, open: &mut OpenIndex) -> Result<(), IndexError> {
        if open.index.uncommitted > 0 {
            let snapshot = open.index.commit()?;
            open.committed_at = Instant::now();
            self.shared.publish(&open.info, snapshot, open.index.bytes());
        }
        open.index.close_writer()
    }

    fn close_idle(&mut self) {
        for open in self.open.values_mut() {
            if open.index.is_writing()
                && open.index.uncommitted == 0
                && open.written_at.elapsed() >= WRITER_IDLE
            {
                let closed = open.index.close_writer().and_then(|()| open.index.snapshot());
                match closed {
                    // Merged segments replace their sources.
                    Ok(snapshot) => self.shared.publish(&open.info, snapshot, open.index.bytes()),
                    Err(error) => {
                        tracing::warn!(topic = %open.info.name, %error, "failed to close search index writer")
                    }
                }
            }
        }
    }

    /// Returns false while the disk is so full that the log may need the remaining space.
    fn has_room(&self, info: &TopicInfo) -> bool {
        let Ok(stat) = rustix::fs::statvfs(&self.dir) else { return true };
        let room = stat.f_bavail.saturating_mul(stat.f_frsize);
        let enough = room >= self.room_min;
        if !enough {
            let problem = format!("the disk has {room} bytes free; indexing resumes at {}", self.room_min);
            self.shared.set_problem(&info.id, problem);
        }
        enough
    }
}

fn hosts(topic: &TopicInfo, node: NodeId) -> bool {
    hosted(topic, node).next().is_some()
}

/// Returns the partitions of a topic that have a replica on a node.
pub(crate) fn hosted(topic: &TopicInfo, node: NodeId) -> impl Iterator<Item = i32> {
    topic
        .replicas
        .iter()
        .enumerate()
        .filter(move |(_, replicas)| replicas.contains(&node))
        .filter_map(|(index, _)| i32::try_from(index).ok())
}
