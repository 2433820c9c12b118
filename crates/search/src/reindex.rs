//! Reindexes records whose schema was missing when they were first indexed.

use std::sync::Arc;

use chronik_base::SchemaName;
use chronik_records::{Record, RecordPart};

use crate::batches::visit_records;
use crate::document::DocumentBuilder;
use crate::indexer::{Indexer, OpenIndex, READ_BYTES};
use crate::prune::{OffsetSelection, OffsetSet};
use crate::topic_index::IndexError;

impl Indexer {
    /// Reindexes some of the deferred records whose schema is now available. Returns true if there may be more.
    pub(crate) fn reindex_deferred(&mut self, open: &mut OpenIndex) -> Result<bool, IndexError> {
        open.schemas.allow_retry();
        let topic = open.info.id;
        let partitions: Vec<i32> = open.index.state.noted.keys().copied().collect();
        for partition in partitions {
            let Some(noted) = open.index.state.noted.get(&partition) else { continue };
            let found = noted
                .first(|schema| open.schemas.get(&*self.host, &topic, RecordPart::Value, schema).is_some());
            let Some((schema, first, last)) = found else { continue };
            let done = self.read_window(open, partition, schema, (first, last))?;
            let Some(done) = done else { continue };
            if let Some(noted) = open.index.state.noted.get_mut(&partition) {
                noted.done(schema, done);
                if noted.is_empty() {
                    open.index.state.noted.remove(&partition);
                }
            }
            open.index.uncommitted += 1;
            return Ok(true);
        }
        Ok(false)
    }

    /// Replaces the documents of a schema's records from `first`, for one read of the log. Returns the offset below
    /// which they are replaced, or `None` if the log cannot be read now.
    fn read_window(
        &mut self,
        open: &mut OpenIndex,
        partition: i32,
        noted: SchemaName,
        (first, last): (i64, i64),
    ) -> Result<Option<i64>, IndexError> {
        let bounds = self.host.bounds(&open.info.id, partition);
        let indexed = open.index.state.partitions.get(&partition).map(|state| state.next);
        let (Some(bounds), Some(indexed)) = (bounds, indexed) else { return Ok(Some(i64::MAX)) };
        let from = first.max(bounds.log_start);
        // Records that are not indexed yet will be indexed with their schema.
        let end = last.saturating_add(1).min(indexed);
        if from >= end {
            return Ok(Some(i64::MAX));
        }
        let Ok(read) = self.host.read(&open.info.id, partition, from, READ_BYTES) else { return Ok(None) };
        if read.next_offset <= from {
            // After a restart, a replica learns the high watermark only later.
            return Ok(None);
        }
        let until = read.next_offset.min(end);
        let max_decompressed = self.max_decompressed;
        let each = |visit: &mut dyn FnMut(&Record<'_>) -> Result<(), IndexError>| {
            visit_records(&read.bytes, max_decompressed, |record| {
                let is_of_schema = [RecordPart::Value, RecordPart::Key]
                    .iter()
                    .any(|part| record.schema_of(*part) == Some(noted));
                if is_of_schema && (from..until).contains(&record.offset) { visit(record) } else { Ok(()) }
            })
        };
        let mut replaced = OffsetSet::default();
        let problem = each(&mut |record| {
            replaced.add(record.offset);
            Ok(())
        })?;
        if let (Some(error), Some(state)) = (problem, open.index.state.partitions.get_mut(&partition)) {
            state.skipped = state.skipped.max(until);
            self.report_skipped(&open.info, partition, from, &error);
        }
        self.delete(open, partition, OffsetSelection::These(Arc::new(replaced)))?;
        let schema = Arc::clone(&open.index.schema);
        let mut paths = std::mem::take(&mut open.index.state.paths);
        let mut documents = DocumentBuilder::new(&self.fields, &schema, &mut paths);
        let writer = open.index.writer(self.writer_bytes())?;
        let (schemas, topic) = (&mut open.schemas, open.info.id);
        each(&mut |record| {
            let decoded = schemas.read(&*self.host, &topic, record);
            documents.add(partition, record, decoded.parts());
            self.submit_if_full(writer, &mut documents)
        })?;
        self.submit(writer, &mut documents)?;
        open.index.state.paths = paths;
        Ok(Some(until))
    }
}
