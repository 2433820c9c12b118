//! Decides what becomes of each record: a row of decoded columns, a raw row, or a dead letter.

use std::collections::HashMap;
use std::sync::Arc;

use chronik_base::{Capacity, SchemaName, SchemaSubjects, Uuid};
use chronik_config::TablePartitioning;
use chronik_records::{Record, RecordPart};
use chronik_schemas::{ParsedSchema, RowDecoder};
use iceberg::spec::{DataFile, Schema, TableMetadata};

use super::arrays::{MappedCells, RowMisfit};
use super::columns::{ColumnSources, StructMapping, TableColumns};
use super::system::{self, RowKind};
use super::writer::RowWriter;
use crate::bucket::TablePart;
use crate::error::{Result, TableError, unusable};
use crate::host::TableHost;
use crate::options::TableTopic;
use crate::parquet_file::FileTarget;

/// A short list of structs in a wide table can expand greatly, as each item has a cell in every column.
const ROW_BYTES_MAX: usize = 128 << 20;
/// A commit gets no more records once it has this many bytes of rows, or this many files.
const COMMIT_ROW_BYTES: Capacity<u64> = Capacity::new(1 << 30, 8_000);
const COMMIT_FILES: Capacity = Capacity::new(256, 6);
/// The number of schemas, and of message types of each, whose decoders are kept.
const CACHED_MAX: Capacity = Capacity::new(32, 1);

/// The rows of one of the two tables.
struct Destination<'a> {
    columns: TableColumns,
    system: StructMapping,
    writer: RowWriter<'a>,
}

/// How to read one message type of a schema.
struct Layout {
    selector: Vec<u8>,
    decoder: Result<Arc<RowDecoder>, String>,
    mapping: Option<Arc<StructMapping>>,
}

struct KnownSchema {
    id: i32,
    parsed: Arc<ParsedSchema>,
    layouts: Vec<Layout>,
}

/// The result of a conversion.
pub(crate) struct Converted {
    pub(crate) rows: Vec<DataFile>,
    pub(crate) dead_letters: Vec<DataFile>,
    /// The table's schema, if the rows have changed it.
    pub(crate) schema: Option<Schema>,
    pub(crate) sources: ColumnSources,
}

pub(crate) struct RecordConverter<'a> {
    host: &'a dyn TableHost,
    subjects: SchemaSubjects,
    has_schemas: bool,
    /// The link that copies the topic's schemas, which may arrive after their records. `None` once it has run.
    schema_link: Option<Uuid>,
    schemas: HashMap<SchemaName, Option<KnownSchema>>,
    rows: Destination<'a>,
    dead_letters: Destination<'a>,
    has_new_schema: bool,
}

impl<'a> Destination<'a> {
    fn new(
        topic: &TableTopic,
        part: TablePart,
        (metadata, target): (&TableMetadata, FileTarget<'a>),
        sources: ColumnSources,
    ) -> Result<Self> {
        let schema = metadata.current_schema();
        let columns = TableColumns::new(schema, metadata.last_column_id(), sources);
        let system = columns
            .map_system(&system::columns(part))
            .ok_or_else(|| unusable(&topic.topic.name, "another writer has changed a _kafka_* column"))?;
        let partitioning = if part == TablePart::Records {
            topic.config.table_partitioning
        } else {
            TablePartitioning::None
        };
        Ok(Self { columns, system, writer: RowWriter::new(target, partitioning, Schema::clone(schema))? })
    }

    /// Appends a row, unless it does not fit. Returns whether the writer must encode its buffer.
    fn push(
        &mut self,
        partition: i32,
        record: &Record<'_>,
        kind: &RowKind<'_>,
        decoded: Option<MappedCells<'_>>,
    ) -> Result<bool, RowMisfit> {
        let (cells, none) = (system::cells(partition, record, kind), StructMapping::default());
        let row = [(&self.system, &cells[..]), decoded.unwrap_or((&none, &[]))];
        let bytes = self.writer.buffer.measure(&row)?;
        if decoded.is_some() && bytes > ROW_BYTES_MAX {
            let reason =
                format!("the row would take {bytes} bytes, which is above the limit of {ROW_BYTES_MAX}");
            return Err(RowMisfit::Rejected(reason.into()));
        }
        Ok(self.writer.push(&row, bytes, system::timestamp_ms(record)))
    }
}

impl<'a> RecordConverter<'a> {
    /// Starts a conversion of records that were committed before this call, so that their schemas are registered.
    pub(crate) async fn start(
        host: &'a dyn TableHost,
        topic: &TableTopic,
        rows: (&TableMetadata, FileTarget<'a>),
        sources: ColumnSources,
        dead_letters: (&TableMetadata, FileTarget<'a>),
    ) -> Result<Self> {
        // A promotion syncs the schemas first, so this must precede the registry's state.
        let (image, subjects) = (host.image(), topic.subjects(host.enforces_acls()));
        let mirror = image.linked_topic(&topic.topic.id).filter(|linked| !linked.state.is_promoted());
        let link = mirror.and_then(|linked| image.link_by_id(&linked.link));
        Ok(Self {
            host,
            has_schemas: host.has_schemas(subjects.clone()).await.map_err(registry_failure)?,
            subjects,
            schema_link: link.filter(|link| link.settings.syncs_schemas).map(|link| link.id),
            schemas: HashMap::new(),
            rows: Destination::new(topic, TablePart::Records, rows, sources)?,
            dead_letters: Destination::new(
                topic,
                TablePart::DeadLetters,
                dead_letters,
                ColumnSources::new(),
            )?,
            has_new_schema: false,
        })
    }

    /// Returns whether one commit should get no more records.
    pub(crate) fn is_full(&self) -> bool {
        let (rows, dead_letters) = (&self.rows.writer, &self.dead_letters.writer);
        rows.row_bytes + dead_letters.row_bytes >= COMMIT_ROW_BYTES.get()
            || rows.stored.len() + dead_letters.stored.len() >= COMMIT_FILES.get()
    }

    pub(crate) async fn add(&mut self, partition: i32, record: &Record<'_>) -> Result<()> {
        if let Some(link) = self.schema_link
            && let Some(written) = record.written_by(RecordPart::Value)
            && !self.schemas.contains_key(&written.schema)
        {
            Box::pin(self.await_mirrored_schema(link, written.schema)).await?;
        }
        let outcome = match system::misfit(record) {
            Some(reason) => Err(reason),
            None if self.has_schemas && record.value.is_some() => self.add_decoded(partition, record).await?,
            None => self.rows.push(partition, record, &RowKind::Raw, None).map_err(reason_of),
        };
        let (destination, is_due) = match outcome {
            Ok(is_due) => (&mut self.rows, is_due),
            Err(reason) => {
                let pushed = self.dead_letters.push(partition, record, &RowKind::DeadLetter(&reason), None);
                (&mut self.dead_letters, pushed.map_err(reason_of)?)
            }
        };
        if is_due {
            Box::pin(destination.writer.encode()).await?;
        }
        Ok(())
    }

    /// The inner error is the reason for a dead letter.
    async fn add_decoded(&mut self, partition: i32, record: &Record<'_>) -> Result<Result<bool, String>> {
        let Some(written) = record.written_by(RecordPart::Value) else {
            return Ok(Err("the value names no schema, although the topic has schemas".to_owned()));
        };
        let name = written.schema;
        if !self.schemas.contains_key(&name) {
            Box::pin(self.look_up(name)).await?;
        }
        let Some(Some(schema)) = self.schemas.get_mut(&name) else {
            let remedy = match self.host.enforces_acls() {
                true => "with ACLs enforced, register it under the subject TOPIC-value",
                false => "see schema.validation.subject.name.strategy",
            };
            return Ok(Err(format!("{name} is not registered for the topic; {remedy}")));
        };
        let (id, mismatch) = (schema.id, |error: &dyn ToString| format!("{name}: {}", error.to_string()));
        let (layout, value) = match RowDecoder::split(&schema.parsed, &written.bytes) {
            Ok((selector, value)) => (schema.layout(selector), value),
            Err(error) => return Ok(Err(mismatch(&error))),
        };
        let decoder = match layout.map(|layout| (&layout.decoder, &mut layout.mapping)) {
            Some((Ok(decoder), mapping)) => (decoder.clone(), mapping),
            Some((Err(error), _)) => return Ok(Err(mismatch(error))),
            None => return Ok(Err(mismatch(&"unknown message"))),
        };
        let (decoder, mapping) = decoder;
        let row = match decoder.decode(value) {
            Ok(row) => row,
            Err(error) => return Ok(Err(mismatch(&error))),
        };
        if let Some(mapping) = mapping {
            match self.rows.push(partition, record, &RowKind::Decoded, Some((mapping, &row.cells))) {
                Err(RowMisfit::NeedsColumn) => {}
                pushed => return Ok(pushed.map_err(|misfit| mismatch(&reason_of(misfit)))),
            }
        }
        let before = self.rows.columns.fields.clone();
        let mapping = mapping.insert(Arc::new(self.rows.columns.evolve(id, decoder.columns(), &row.cells)));
        if self.rows.columns.fields != before {
            self.has_new_schema = true;
            Box::pin(self.rows.writer.change_schema(self.rows.columns.schema()?)).await?;
        }
        let pushed = self.rows.push(partition, record, &RowKind::Decoded, Some((mapping, &row.cells)));
        Ok(pushed.map_err(|misfit| mismatch(&reason_of(misfit))))
    }

    /// Runs the link's schema sync, unless the registry has the schema. Only a complete sync proves that the source
    /// lacks it too.
    async fn await_mirrored_schema(&mut self, link: Uuid, name: SchemaName) -> Result<()> {
        if self.is_registered(name).await? {
            return Ok(());
        }
        let synced = self.host.sync_schemas(link).await;
        self.has_schemas = self.host.has_schemas(self.subjects.clone()).await.map_err(registry_failure)?;
        match (synced, self.is_registered(name).await?) {
            (Ok(()), _) => self.schema_link = None,
            (Err(_), true) => {}
            (Err(error), false) => {
                let problem = format!("the mirror has a record of {name}, which its link has not copied");
                return Err(format!("{problem}: {error}").into());
            }
        }
        Ok(())
    }

    async fn is_registered(&mut self, name: SchemaName) -> Result<bool> {
        self.look_up(name).await?;
        Ok(self.has_schemas && matches!(self.schemas.get(&name), Some(Some(_))))
    }

    async fn look_up(&mut self, name: SchemaName) -> Result<()> {
        let found = self.host.schema(self.subjects.clone(), name).await.map_err(registry_failure)?;
        if self.schemas.len() >= CACHED_MAX.get() {
            // Records that name unknown schemas must not evict the known ones.
            let had_unknown = self.schemas.values().any(Option::is_none);
            self.schemas.retain(|_, schema| schema.is_some() && (had_unknown || found.is_none()));
        }
        self.schemas.insert(name, found.map(|(id, parsed)| KnownSchema { id, parsed, layouts: Vec::new() }));
        Ok(())
    }

    pub(crate) async fn finish(mut self) -> Result<Converted> {
        self.rows.writer.flush().await?;
        self.dead_letters.writer.flush().await?;
        Ok(Converted {
            schema: self.has_new_schema.then(|| self.rows.columns.schema()).transpose()?,
            rows: self.rows.writer.stored,
            dead_letters: self.dead_letters.writer.stored,
            sources: self.rows.columns.sources,
        })
    }
}

impl KnownSchema {
    fn layout(&mut self, selector: &[u8]) -> Option<&mut Layout> {
        if !self.layouts.iter().any(|layout| layout.selector == selector) {
            self.layouts.truncate(CACHED_MAX.get() - 1);
            let decoder =
                RowDecoder::new(&self.parsed, selector).map(Arc::new).map_err(|error| error.to_string());
            self.layouts.push(Layout { selector: selector.to_vec(), decoder, mapping: None });
        }
        self.layouts.iter_mut().find(|layout| layout.selector == selector)
    }
}

fn reason_of(misfit: RowMisfit) -> String {
    match misfit {
        RowMisfit::Rejected(reason) => reason.to_string(),
        RowMisfit::NeedsColumn => "a value has no column".to_owned(),
    }
}

fn registry_failure(error: String) -> TableError {
    TableError::Failed(format!("the schema registry is unavailable: {error}"))
}
