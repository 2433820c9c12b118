//! Makes one snapshot, and commits it. Every commit of Chronik is made here.

use std::collections::HashMap;

use chronik_base::{Capacity, Timestamp};
use iceberg::spec::{
    MAIN_BRANCH, ManifestContentType, ManifestFile, Operation, Schema, Snapshot, Summary, TableMetadata,
    TableMetadataBuilder, UnboundPartitionSpec,
};

use crate::bucket::{Folder, TablePart};
use crate::catalog::{Catalog, IcebergTable, LoadedTable};
use crate::error::Result;
use crate::manifests::{live_files, read_list, write_list};
use crate::options::TableTopic;
use crate::properties::TableProperties;

/// Every commit rewrites the list of all snapshots.
const SNAPSHOTS_MAX: Capacity = Capacity::new(1_000, 6);

/// A change of one Iceberg table. Its manifest is stored.
#[derive(Clone)]
pub(crate) struct TableChange {
    pub(crate) snapshot_id: i64,
    pub(crate) added: Option<ManifestFile>,
    /// The URLs of the manifests that `added` replaces.
    pub(crate) replaced: Vec<String>,
    pub(crate) layout: LayoutChange,
    /// With the generation that the change is based on.
    pub(crate) properties: TableProperties,
}

/// A new schema and a new partition spec.
#[derive(Clone, Default)]
pub(crate) struct LayoutChange {
    pub(crate) schema: Option<Schema>,
    pub(crate) spec: Option<UnboundPartitionSpec>,
}

impl LayoutChange {
    /// Returns the metadata with the change. Only its schemas and specs may be used.
    pub(crate) fn preview(&self, metadata: &TableMetadata) -> Result<TableMetadata> {
        // A snapshot keeps the builder from checking the table's times against the system's clock.
        let (builder, id) = (self.apply(metadata.clone().into_builder(None))?, 0);
        let snapshot = new_snapshot(metadata, id, 0, String::new(), summary(&[], None, false), 0);
        Ok(builder.set_branch_snapshot(snapshot, MAIN_BRANCH)?.build()?.metadata)
    }

    fn apply(&self, mut builder: TableMetadataBuilder) -> Result<TableMetadataBuilder> {
        if let Some(schema) = &self.schema {
            builder = builder.add_current_schema(schema.clone())?;
        }
        if let Some(spec) = &self.spec {
            builder = builder.add_default_partition_spec(spec.clone())?;
        }
        Ok(builder)
    }
}

impl TableChange {
    /// Returns a change that only expires snapshots.
    pub(crate) fn empty(table: &LoadedTable, part: TablePart) -> Self {
        Self {
            snapshot_id: table.files.new_snapshot_id(),
            added: None,
            replaced: Vec::new(),
            layout: LayoutChange::default(),
            properties: table.part(part).properties.clone(),
        }
    }

    /// Commits the change on top of the loaded snapshot, and expires old ones.
    pub(crate) async fn commit(
        &self,
        catalog: &Catalog,
        topic: &TableTopic,
        table: &LoadedTable,
        part: TablePart,
    ) -> Result<()> {
        let (before, files, now_ms) = (table.part(part), &table.files, catalog.host.wall_ms());
        let (metadata, generation) = (&before.metadata, before.properties.generation);
        let mut manifests = read_list(files, before.snapshot()).await?;
        manifests
            .retain(|manifest| live_files(manifest) > 0 && !self.replaced.contains(&manifest.manifest_path));
        manifests.splice(..0, self.added.clone());
        let schema_id = match self.layout.schema {
            Some(_) => self.layout.preview(metadata)?.current_schema_id(),
            None => metadata.current_schema_id(),
        };
        let list = files.new_url(Folder::Metadata(part), generation, ".list.avro");
        let summary = summary(&manifests, self.added.as_ref(), !self.replaced.is_empty());
        let snapshot = new_snapshot(metadata, self.snapshot_id, now_ms, list, summary, schema_id);
        write_list(files, &snapshot, manifests).await?;
        let properties = TableProperties { generation: generation + 1, ..self.properties.clone() };
        let change = self
            .layout
            .apply(metadata.clone().into_builder(before.location.clone()))?
            .set_branch_snapshot(snapshot, MAIN_BRANCH)?
            .set_properties(properties.changes(&before.properties)?)?
            .remove_snapshots(&expired_snapshots(before, topic, now_ms))
            .build()?;
        catalog.commit(topic, table, part, change, properties.progress(&table.entry.progress)).await
    }
}

fn new_snapshot(
    before: &TableMetadata,
    id: i64,
    now_ms: Timestamp,
    list: String,
    summary: Summary,
    schema_id: i32,
) -> Snapshot {
    // Readers reject a history whose times go back, as they would after a committer with a fast clock.
    let last_ms = before.history().last().map_or(0, |entry| entry.timestamp_ms).max(before.last_updated_ms());
    Snapshot::builder()
        .with_snapshot_id(id)
        .with_parent_snapshot_id(before.current_snapshot_id())
        .with_sequence_number(before.next_sequence_number())
        .with_timestamp_ms(now_ms.max(last_ms))
        .with_manifest_list(list)
        .with_summary(summary)
        .with_schema_id(schema_id)
        .build()
}

fn summary(manifests: &[ManifestFile], added: Option<&ManifestFile>, is_replace: bool) -> Summary {
    let data = || manifests.iter().filter(|manifest| manifest.content == ManifestContentType::Data);
    let rows = |one: &ManifestFile| {
        one.added_rows_count.unwrap_or(0).saturating_add(one.existing_rows_count.unwrap_or(0))
    };
    let mut figures = vec![
        ("total-data-files", data().map(live_files).sum()),
        ("total-records", data().map(rows).fold(0, u64::saturating_add)),
        ("added-data-files", added.and_then(|one| one.added_files_count).unwrap_or(0).into()),
        ("added-records", added.and_then(|one| one.added_rows_count).unwrap_or(0)),
        ("deleted-data-files", added.and_then(|one| one.deleted_files_count).unwrap_or(0).into()),
        ("deleted-records", added.and_then(|one| one.deleted_rows_count).unwrap_or(0)),
    ];
    if data().count() == manifests.len() {
        figures.extend(
            ["total-delete-files", "total-position-deletes", "total-equality-deletes"].map(|name| (name, 0)),
        );
    }
    let figures = figures.into_iter().map(|(name, figure): (_, u64)| (name.to_owned(), figure.to_string()));
    let operation = if is_replace { Operation::Replace } else { Operation::Append };
    Summary { operation, additional_properties: HashMap::from_iter(figures) }
}

/// Returns the snapshots that were succeeded longer ago than their retention, or that exceed the limit.
pub(crate) fn expired_snapshots(table: &IcebergTable, topic: &TableTopic, now_ms: Timestamp) -> Vec<i64> {
    if table.metadata.properties().get("gc.enabled").is_some_and(|value| value == "false") {
        return Vec::new();
    }
    let mut all = Vec::from_iter(table.metadata.snapshots());
    all.sort_by_key(|snapshot| snapshot.sequence_number());
    let excess = all.len().saturating_sub(SNAPSHOTS_MAX.get() - 1);
    let until_ms = now_ms.saturating_sub_unsigned(topic.config.table_snapshot_retention_ms);
    let pairs = all.iter().zip(all.iter().skip(1)).enumerate();
    let expired = pairs.take_while(|(index, (_, next))| *index < excess || next.timestamp_ms() <= until_ms);
    let is_used =
        |id: &i64| table.referenced.contains(id) || table.metadata.current_snapshot_id() == Some(*id);
    expired.map(|(_, (snapshot, _))| snapshot.snapshot_id()).filter(|id| !is_used(id)).collect()
}
