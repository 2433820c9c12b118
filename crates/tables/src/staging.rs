//! Reads the records that a table lacks, and writes the files of its next commit.

use std::collections::VecDeque;
use std::ops::Range;

use chronik_config::TablePartitioning;
use chronik_records::Batches;
use iceberg::spec::{DataFile, PartitionSpec, TableMetadata};

use crate::bucket::{Folder, TablePart};
use crate::catalog::{Catalog, LoadedTable};
use crate::commit::{LayoutChange, TableChange};
use crate::error::{Result, unusable};
use crate::history::{BatchId, PartitionHistory};
use crate::manifests::{NewManifest, read_manifest};
use crate::options::TableTopic;
use crate::parquet_file::FileTarget;
use crate::partitions::{self, Cursor, ReadOutcome, TopicOffsets};
use crate::properties::TableProperties;
use crate::rows::{Converted, RecordConverter, new_spec, spec_matches};

/// What one read of a partition has achieved.
enum ReadProgress {
    Continues,
    Ended,
    /// The other partitions go on.
    Failed(String),
}

struct Staging<'a> {
    catalog: &'a Catalog,
    topic: &'a TableTopic,
    converter: RecordConverter<'a>,
    properties: TableProperties,
}

/// Stages the records up to the ends in `offsets`, or as many as one commit takes. A partition that cannot be read gets
/// an error there. Returns `None` if no offset changes.
pub(crate) async fn stage(
    catalog: &Catalog,
    topic: &TableTopic,
    table: &LoadedTable,
    offsets: &mut TopicOffsets,
) -> Result<Option<TableChange>> {
    let (before, metadata) = (&table.records.properties, &table.records.metadata);
    let (schema, partitioning) = (metadata.current_schema(), topic.config.table_partitioning);
    let (mut layout, mut spec_id) = (LayoutChange::default(), metadata.default_partition_spec_id());
    if !spec_matches(metadata.default_partition_spec(), schema, partitioning) {
        layout.spec = Some(new_spec(schema, partitioning)?);
        let spec = PartitionSpec::clone(layout.preview(metadata)?.default_partition_spec());
        // With its field ids, which an external catalog would otherwise assign differently.
        (spec_id, layout.spec) = (spec.spec_id(), Some(spec.into_unbound()));
    }
    let (files, generation) = (&table.files, before.generation);
    let (dead_letters, dead_letter_spec) = (&table.dead_letters.metadata, unpartitioned(table)?);
    let converter = RecordConverter::start(
        &*catalog.host,
        topic,
        (metadata, FileTarget { files, folder: Folder::Data(TablePart::Records), generation, spec_id }),
        before.columns.clone(),
        (
            dead_letters,
            FileTarget {
                files,
                folder: Folder::NewDeadLetters,
                generation,
                spec_id: dead_letter_spec.spec_id(),
            },
        ),
    );
    let mut staging = Staging { catalog, topic, converter: converter.await?, properties: before.clone() };
    staging.read_all(offsets).await?;
    let Staging { converter, mut properties, .. } = staging;
    if properties.cursors == before.cursors {
        return Ok(None);
    }
    let Converted { rows, dead_letters: rejected, schema, sources } = converter.finish().await?;
    let count = |files: &[DataFile]| files.iter().map(DataFile::record_count).sum::<u64>();
    properties.rows += count(&rows);
    // After a restore, the table may continue from a failed commit that had fewer than were delivered.
    properties.dead_letters =
        properties.dead_letters.max(table.dead_letters.properties.rows) + count(&rejected);
    (properties.columns, properties.commit_ms, layout.schema) = (sources, catalog.host.wall_ms(), schema);
    let snapshot_id = files.new_snapshot_id();
    let store = async |folder, metadata: &TableMetadata, spec: &PartitionSpec, added: Vec<DataFile>| {
        let url = files.new_url(folder, generation, ".avro");
        let mut manifest =
            NewManifest::new(url, snapshot_id, metadata.current_schema().clone(), spec.clone())?;
        manifest.add(added)?;
        manifest.store(files).await
    };
    properties.dead_letter_manifest = match rejected.is_empty() {
        true => None,
        false => {
            Some(store(Folder::NewDeadLetters, dead_letters, dead_letter_spec, rejected).await?.manifest_path)
        }
    };
    let mut added = None;
    if !rows.is_empty() {
        let next = layout.preview(metadata)?;
        added = Some(
            store(Folder::Metadata(TablePart::Records), &next, next.default_partition_spec(), rows).await?,
        );
    }
    Ok(Some(TableChange { snapshot_id, added, replaced: Vec::new(), layout, properties }))
}

fn unpartitioned(table: &LoadedTable) -> Result<&PartitionSpec> {
    let metadata = &table.dead_letters.metadata;
    let mut specs = metadata.partition_specs_iter();
    let spec = specs.find(|spec| spec_matches(spec, metadata.current_schema(), TablePartitioning::None));
    let problem = "another writer has removed the partition spec of the dead-letter table";
    spec.map(|spec| &**spec).ok_or_else(|| unusable(&table.entry.name, problem))
}

/// Returns the change that appends the last commit's dead letters to their table.
pub(crate) async fn stage_delivery(table: &LoadedTable) -> Result<TableChange> {
    let (records, files, part) = (&table.records.properties, &table.files, TablePart::DeadLetters);
    let mut change = TableChange::empty(table, part);
    let missing = || {
        unusable(
            &table.entry.name,
            "another writer has changed the property chronik.rows of the dead-letter table",
        )
    };
    let staged = read_manifest(files, records.dead_letter_manifest.as_ref().ok_or_else(missing)?).await?;
    let url = files.new_url(Folder::Metadata(part), change.properties.generation, ".avro");
    let schema = table.dead_letters.metadata.current_schema().clone();
    let mut manifest = NewManifest::new(url, change.snapshot_id, schema, unpartitioned(table)?.clone())?;
    manifest.add(staged.entries().iter().map(|entry| entry.data_file().clone()))?;
    change.added = Some(manifest.store(files).await?);
    change.properties.rows = records.dead_letters;
    Ok(change)
}

/// Compares a history with the batches of these offsets, up to the first damaged one.
fn compare(history: &mut PartitionHistory, offsets: Range<i64>, bytes: &[u8]) -> Option<i64> {
    let (mut batches, mut intact) = (Vec::new(), offsets.start);
    for batch in Batches::new(bytes) {
        let Some(batch) = batch.ok().filter(|batch| batch.verify_crc().is_ok()) else {
            return history.compare(offsets.start..intact, &batches);
        };
        let header = batch.header();
        intact = header.next_offset();
        batches.extend(
            (!header.attributes.is_control() && header.record_count > 0).then(|| BatchId::from(header)),
        );
    }
    history.compare(offsets, &batches)
}

/// Returns how many of these offsets have neither a record nor a marker in the batches.
fn missing_offsets(offsets: Range<i64>, bytes: &[u8], max_decompressed_bytes: usize) -> u64 {
    if offsets.is_empty() {
        return 0;
    }
    let batches = Batches::new(bytes).map_while(Result::ok);
    let present = batches.filter_map(|batch| {
        let records = batch.records(max_decompressed_bytes).ok()?;
        Some(records.iter().map_while(Result::ok).filter(|record| offsets.contains(&record.offset)).count()
            as u64)
    });
    offsets.end.abs_diff(offsets.start).saturating_sub(present.sum())
}

impl Staging<'_> {
    /// Reads the partitions in turns. Each commit begins with another one, so that none starves in a backfill.
    async fn read_all(&mut self, offsets: &mut TopicOffsets) -> Result<()> {
        let TableProperties { cursors, histories, compacted_ends, .. } = &mut self.properties;
        histories.resize(histories.len().max(offsets.len()), PartitionHistory::default());
        // A partition that was added after the table's start begins at 0.
        let added = (!cursors.is_empty()).then_some(Cursor { offset: 0, epoch: -1 });
        cursors.resize(cursors.len().max(offsets.len()), added);
        for ((partition, cursor), offsets) in (0..).zip(cursors.iter_mut()).zip(&*offsets) {
            let (None, Ok(range)) = (*cursor, offsets) else { continue };
            *cursor = Some(Cursor { offset: range.start, epoch: -1 });
            if range.compacted_end > range.start {
                compacted_ends.insert(partition, range.compacted_end);
            }
        }
        for (history, cursor) in histories.iter_mut().zip(cursors) {
            history.trim(cursor.map_or(0, |cursor| cursor.offset));
        }
        let mut due = VecDeque::from_iter(0..offsets.len());
        due.rotate_left((self.properties.rows ^ self.properties.generation) as usize % offsets.len().max(1));
        while let Some(index) = due.pop_front().filter(|_| !self.converter.is_full()) {
            let Some(place) = offsets.get_mut(index) else { continue };
            let Ok(range) = place.clone() else { continue };
            let Some(mut cursor) = self.properties.cursor(index) else { continue };
            let progress = match range.ends_at(cursor) {
                true => ReadProgress::Ended,
                false => self.read(index as i32, &mut cursor, range.end.offset).await?,
            };
            self.properties.cursors.splice(index..=index, [Some(cursor)]);
            match progress {
                ReadProgress::Continues => due.push_back(index),
                ReadProgress::Ended => {}
                ReadProgress::Failed(problem) => *place = Err(problem),
            }
        }
        Ok(())
    }

    async fn read(&mut self, partition: i32, cursor: &mut Cursor, end: i64) -> Result<ReadProgress> {
        let (host, topic, from) = (&*self.catalog.host, &*self.topic.topic, cursor.offset);
        match partitions::read(host, topic, partition, *cursor, end).await {
            Err(problem) => Ok(ReadProgress::Failed(problem)),
            Ok((ReadOutcome::Deleted(offset), _)) => {
                let mut from = from;
                if let Some(history) = self.properties.histories.get_mut(partition as usize) {
                    // Without the first batch of an epoch, its other records cannot be recognised.
                    history.compare(from..offset, &[]);
                    from = from.max(history.end());
                }
                if from < offset {
                    tracing::warn!(topic = %topic.name, partition, from, to = offset, "records were deleted before their table had them");
                    self.count_skipped(offset.abs_diff(from));
                }
                *cursor = Cursor { offset, epoch: -1 };
                Ok(ReadProgress::Continues)
            }
            Ok((ReadOutcome::Diverged(offset), _)) => {
                *cursor = Cursor { offset, epoch: -1 };
                Ok(ReadProgress::Continues)
            }
            Ok((ReadOutcome::Batches { next, .. }, _)) if next.offset == from && from < end => {
                Ok(ReadProgress::Failed(format!("its leader has no record at offset {from} yet")))
            }
            Ok((ReadOutcome::Batches { next, compacted_end }, bytes)) => {
                let mut counted_from =
                    self.properties.compacted_ends.get(&partition).map_or(from, |end| from.max(*end));
                if let Some(history) = self.properties.histories.get_mut(partition as usize)
                    && history.has(from)
                {
                    if let Some(offset) = compare(history, from..next.offset, &bytes) {
                        tracing::warn!(topic = %topic.name, partition, offset, "the log has lost records that its table keeps; adding those that reuse their offsets");
                    }
                    counted_from = counted_from.max(history.end());
                }
                let progress = match self.add_batches(partition, &bytes, cursor).await? {
                    ReadProgress::Continues if next.offset >= cursor.offset => {
                        // The leader knows only the epochs of local records.
                        *cursor = Cursor { epoch: next.epoch.max(cursor.epoch), ..next };
                        if next.offset < end { ReadProgress::Continues } else { ReadProgress::Ended }
                    }
                    ReadProgress::Continues => ReadProgress::Ended,
                    stopped => stopped,
                };
                let compacted = counted_from..compacted_end.min(cursor.offset);
                self.count_skipped(missing_offsets(
                    compacted,
                    &bytes,
                    self.catalog.options.max_decompressed_bytes,
                ));
                Ok(progress)
            }
        }
    }

    fn count_skipped(&mut self, offsets: u64) {
        if offsets > 0 {
            self.properties.skipped_offsets += offsets;
            self.properties.skipped_ms = self.catalog.host.wall_ms();
        }
    }

    /// Converts the records from the cursor on, and advances it with each. Continues only if that was all of them.
    async fn add_batches(
        &mut self,
        partition: i32,
        bytes: &[u8],
        cursor: &mut Cursor,
    ) -> Result<ReadProgress> {
        let Some(history) = self.properties.histories.get_mut(partition as usize) else {
            return Ok(ReadProgress::Ended);
        };
        let damaged = |offset: i64, error: &dyn std::fmt::Display| {
            ReadProgress::Failed(format!(
                "the batch at offset {offset} is unreadable: {error}; see docs/guides/disks.md"
            ))
        };
        for batch in Batches::new(bytes) {
            let batch = match batch {
                Ok(batch) => batch,
                Err(error) => return Ok(damaged(cursor.offset, &error)),
            };
            if let Err(error) = batch.verify_crc() {
                return Ok(damaged(cursor.offset, &error));
            }
            if batch.header().attributes.is_control() {
                continue;
            }
            let records = match batch.records(self.catalog.options.max_decompressed_bytes) {
                Ok(records) => records,
                Err(error) => {
                    return Ok(damaged(cursor.offset, &format_args!("{error} (max.decompressed.bytes)")));
                }
            };
            for record in records.iter() {
                match record {
                    Err(error) => return Ok(damaged(cursor.offset, &error)),
                    Ok(record) if record.offset < cursor.offset => {}
                    Ok(_) if self.converter.is_full() => return Ok(ReadProgress::Ended),
                    Ok(record) => {
                        if !history.has(record.offset) {
                            self.converter.add(partition, &record).await?;
                            history.add(batch.header().into(), record.offset);
                        }
                        *cursor = Cursor {
                            offset: record.offset + 1,
                            epoch: batch.header().partition_leader_epoch,
                        };
                    }
                }
            }
        }
        Ok(ReadProgress::Continues)
    }
}
