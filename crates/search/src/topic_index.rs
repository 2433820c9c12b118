//! The index of one topic: opening and verifying or creating it, writing, committing, and snapshots for readers.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use chronik_config::SearchSchema;
use tantivy::indexer::{IndexWriterOptions, LogMergePolicy};
use tantivy::{Index, IndexReader, IndexSettings, IndexWriter, ReloadPolicy, Searcher, TantivyError};

use crate::arena::ArenaDocument;
use crate::directory::IndexDirectory;
use crate::fields::{IndexFields, tokenizers};
use crate::state::CommitState;

/// The number of similarly sized segments that are merged into one. A larger number makes indexing cheaper, because
/// each record is merged less often, but queries slower, because they search every segment.
const MERGED_AT_ONCE: usize = 16;
/// Segments with fewer records than this count as equally large.
const SMALL_SEGMENT: u32 = 20_000;
/// Segments with more records than this are no longer merged.
const MERGED_MAX: usize = 20_000_000;
/// A segment is merged to reclaim space once this fraction of it is deleted.
const DELETED_RATIO: f32 = 0.3;

/// Why an index cannot be used.
#[derive(Debug, thiserror::Error)]
pub(crate) enum IndexError {
    /// The index files are corrupt.
    #[error("the index is corrupt: {0}")]
    Damaged(String),
    /// The index was built by another version, or with another `search.schema`.
    #[error("the index was {0}")]
    Other(&'static str),
    /// The index cannot currently be read or written.
    #[error(transparent)]
    Tantivy(#[from] TantivyError),
    /// Indexing panicked.
    #[error("indexing failed; see the node's log")]
    Panicked,
    /// The index directory cannot be created.
    #[error("{path}: {error}")]
    Io {
        /// The path.
        path: PathBuf,
        /// The OS error.
        error: std::io::Error,
    },
}

/// A reader's view of an index: its documents and progress.
#[derive(Clone)]
pub(crate) struct IndexSnapshot {
    pub(crate) searcher: Searcher,
    pub(crate) state: Arc<CommitState>,
}

/// The index of a topic.
pub(crate) struct TopicIndex {
    pub(crate) schema: Arc<SearchSchema>,
    index: Index,
    reader: IndexReader,
    writer: Option<IndexWriter<ArenaDocument>>,
    /// The progress of the documents that were handed to the writer.
    pub(crate) state: CommitState,
    /// Documents and deletions since the last commit.
    pub(crate) uncommitted: u64,
}

impl TopicIndex {
    /// Opens the index in `dir`, or creates one. An unusable index is deleted, and the reason is returned with the new
    /// one.
    pub(crate) fn open(
        dir: &Path,
        schema_text: &str,
        restricts_schemas: bool,
        fields: &IndexFields,
    ) -> Result<(Self, Option<IndexError>), IndexError> {
        // The setting was validated when it was set.
        let schema = Arc::new(SearchSchema::parse(schema_text).unwrap_or_default());
        let empty = CommitState::new(schema_text, restricts_schemas);
        if !dir.exists() {
            return Ok((Self::create(dir, schema, empty, fields)?, None));
        }
        match Self::open_whole(dir, schema.clone(), &empty, fields) {
            Ok(index) => Ok((index, None)),
            Err(why) => {
                remove(dir)?;
                Ok((Self::create(dir, schema, empty, fields)?, Some(why)))
            }
        }
    }

    fn open_whole(
        dir: &Path,
        schema: Arc<SearchSchema>,
        expected: &CommitState,
        fields: &IndexFields,
    ) -> Result<Self, IndexError> {
        let directory = IndexDirectory::open(dir).map_err(TantivyError::from)?;
        let mut index = Index::open(directory).map_err(|error| IndexError::Damaged(error.to_string()))?;
        if index.schema() != fields.schema {
            return Err(IndexError::Other("built with another format version"));
        }
        let damaged = index.validate_checksum().map_err(|error| IndexError::Damaged(error.to_string()))?;
        if let Some(path) = damaged.iter().next() {
            return Err(IndexError::Damaged(format!("checksum mismatch in {}", path.display())));
        }
        let meta = index.load_metas().map_err(|error| IndexError::Damaged(error.to_string()))?;
        let state = match meta.payload.as_deref() {
            // Only a commit stores a state, and an empty topic has had none.
            None if meta.segments.is_empty() => expected.clone(),
            payload => {
                CommitState::read(payload).ok_or(IndexError::Other("built with another format version"))?
            }
        };
        if state.restricts_schemas != expected.restricts_schemas {
            return Err(IndexError::Other("built with different access to the schemas of other topics"));
        }
        if state.schema != expected.schema {
            return Err(IndexError::Other("built with another search.schema"));
        }
        index.set_tokenizers(tokenizers());
        let reader = reader(&index)?;
        Ok(Self { schema, index, reader, writer: None, state, uncommitted: 0 })
    }

    fn create(
        dir: &Path,
        schema: Arc<SearchSchema>,
        state: CommitState,
        fields: &IndexFields,
    ) -> Result<Self, IndexError> {
        let directory = IndexDirectory::open(dir).map_err(TantivyError::from)?;
        let mut index = Index::create(directory, fields.schema.clone(), IndexSettings::default())?;
        index.set_tokenizers(tokenizers());
        let reader = reader(&index)?;
        Ok(Self { schema, index, reader, writer: None, state, uncommitted: 0 })
    }

    /// Returns a snapshot of the last commit.
    pub(crate) fn snapshot(&self) -> Result<IndexSnapshot, IndexError> {
        self.reader.reload()?;
        Ok(IndexSnapshot { searcher: self.reader.searcher(), state: Arc::new(self.state.clone()) })
    }

    /// Returns whether a writer is open, and holds memory and threads.
    pub(crate) fn is_writing(&self) -> bool {
        self.writer.is_some()
    }

    /// Returns the writer, opening it with `memory` bytes if necessary.
    pub(crate) fn writer(&mut self, memory: usize) -> Result<&mut IndexWriter<ArenaDocument>, IndexError> {
        if self.writer.is_none() {
            let options = IndexWriterOptions::builder()
                .memory_budget_per_thread(memory)
                .num_worker_threads(1)
                .num_merge_threads(1)
                .build();
            let writer: IndexWriter<ArenaDocument> = self.index.writer_with_options(options)?;
            let mut policy = LogMergePolicy::default();
            policy.set_min_num_segments(MERGED_AT_ONCE);
            policy.set_min_layer_size(SMALL_SEGMENT);
            policy.set_max_docs_before_merge(MERGED_MAX);
            policy.set_del_docs_ratio_before_merge(DELETED_RATIO);
            writer.set_merge_policy(Box::new(policy));
            self.writer = Some(writer);
        }
        self.writer.as_mut().ok_or(IndexError::Other("closed"))
    }

    /// Commits the written documents together with the progress. Returns the new snapshot.
    pub(crate) fn commit(&mut self) -> Result<IndexSnapshot, IndexError> {
        if let Some(writer) = &mut self.writer {
            let mut prepared = writer.prepare_commit()?;
            prepared.set_payload(&self.state.write());
            prepared.commit()?;
        }
        self.uncommitted = 0;
        self.snapshot()
    }

    /// Waits for running merges, and frees the writer's memory and threads. Uncommitted documents are discarded.
    pub(crate) fn close_writer(&mut self) -> Result<(), IndexError> {
        match self.writer.take() {
            Some(writer) => Ok(writer.wait_merging_threads()?),
            None => Ok(()),
        }
    }

    /// Returns the size of the index files, in bytes.
    pub(crate) fn bytes(&self) -> u64 {
        self.reader.searcher().space_usage().map_or(0, |usage| usage.total().get_bytes())
    }
}

fn reader(index: &Index) -> Result<IndexReader, TantivyError> {
    index
        .reader_builder()
        .reload_policy(ReloadPolicy::Manual)
        // Nothing is stored.
        .doc_store_cache_num_blocks(0)
        .try_into()
}

/// Removes an index.
pub(crate) fn remove(dir: &Path) -> Result<(), IndexError> {
    match fs::remove_dir_all(dir) {
        Err(error) if error.kind() != std::io::ErrorKind::NotFound => {
            Err(IndexError::Io { path: dir.to_owned(), error })
        }
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_index_without_a_commit_is_not_reported_as_rebuilt() {
        let directory = tempfile::tempdir().unwrap();
        for _ in 0..2 {
            let (_, rebuilt) =
                TopicIndex::open(&directory.path().join("index"), "", false, &IndexFields::new()).unwrap();
            assert!(rebuilt.is_none(), "{rebuilt:?}");
        }
    }
}
