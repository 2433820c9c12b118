//! Creates, loads and commits tables. The built-in catalog is the cluster's metadata, which names each metadata file.

use std::collections::HashMap;
use std::sync::Arc;

use chronik_config::TablePartitioning;
use chronik_meta::{Table, TableCommand, TableProgress};
use iceberg::spec::{
    FormatVersion, SortOrder, TableMetadata, TableMetadataBuildResult, TableMetadataBuilder,
};

use super::external::{CatalogTransport, ExternalCatalog};
use super::later::{COMMITTED, CREATED, later_state};
use super::loaded::{IcebergTable, LoadedTable};
use crate::bucket::{Folder, TableFiles, TablePart};
use crate::error::{Result, TableError, unusable};
use crate::host::TableHost;
use crate::options::{TableOptions, TableTopic};
use crate::properties::TABLE_ID;
use crate::rows::{initial_schema, new_spec};

/// How many changes of the metadata a load makes at most, to create a table.
const CREATE_STEPS_MAX: usize = 5;

pub(crate) struct Catalog {
    pub(crate) host: Arc<dyn TableHost>,
    pub(crate) options: TableOptions,
    external: Option<ExternalCatalog>,
}

impl Catalog {
    pub(crate) fn new(
        host: Arc<dyn TableHost>,
        options: TableOptions,
        external: Option<Arc<dyn CatalogTransport>>,
    ) -> Self {
        Self { host, options, external: external.map(ExternalCatalog) }
    }

    /// Returns the current state of a topic's table, which it creates if necessary. `earlier` saves requests.
    pub(crate) async fn load(
        &self,
        topic: &TableTopic,
        earlier: Option<&LoadedTable>,
    ) -> Result<LoadedTable> {
        for _ in 0..CREATE_STEPS_MAX {
            self.host.catch_up().await?;
            let Some(entry) = self.entry(topic).await? else { continue };
            let files = TableFiles::new(&self.host, &self.options, &entry);
            let (records, dead_letters) = match &self.external {
                Some(external) => {
                    let load =
                        |part, is_new| self.load_external(external, topic, &entry, &files, part, is_new);
                    let records = load(TablePart::Records, entry.progress.commit_ms == 0).await?;
                    let dead_letters =
                        load(TablePart::DeadLetters, records.properties.dead_letters == 0).await?;
                    (records, dead_letters)
                }
                None if entry.records_metadata.is_none() => {
                    self.create_built_in(topic, &entry, &files).await?;
                    continue;
                }
                None => (
                    self.load_built_in(&entry, &files, TablePart::Records, earlier).await?,
                    self.load_built_in(&entry, &files, TablePart::DeadLetters, earlier).await?,
                ),
            };
            if records.properties.rewound_cursors(&entry.progress).is_some() {
                // Unless this node was only slow, and the entry has changed meanwhile.
                self.host.catch_up().await?;
                if self.host.image().table(topic.topic.id) != Some(&entry) {
                    continue;
                }
            }
            return Ok(LoadedTable { entry, files, records, dead_letters });
        }
        Err(TableError::Failed("other nodes keep changing the table".to_owned()))
    }

    /// Makes the built-in catalog continue with the bucket's later state of the table, if there is one.
    pub(crate) async fn adopt_later_state(&self, topic: &TableTopic) -> Result<()> {
        self.host.catch_up().await?;
        let image = self.host.image();
        let Some(entry) = image.table(topic.topic.id).filter(|entry| entry.cluster == image.cluster_id())
        else {
            return Ok(());
        };
        if let Some(later) = later_state(&TableFiles::new(&self.host, &self.options, entry), entry).await? {
            self.replace_entry(topic, later).await?;
            tracing::info!(topic = %entry.name, "the bucket has a later state of a table than the metadata; continuing with that");
        }
        Ok(())
    }

    /// Returns the table's entry in the metadata, or `None` after a step to create it.
    async fn entry(&self, topic: &TableTopic) -> Result<Option<Arc<Table>>> {
        let (image, id, name) = (self.host.image(), topic.topic.id, &*topic.topic.name);
        if !image.topic_by_id(&id).is_some_and(|topic| topic.is_table_enabled()) {
            return Err(TableError::NotFound(format!("topic {name} no longer has table.enable=true")));
        }
        let is_external = self.external.is_some();
        let command = match image.table(id) {
            // The other cluster may still write it. Dropping deletes only this cluster's files.
            Some(entry) if entry.cluster != image.cluster_id() => {
                TableCommand::Drop { topic: id, id: entry.id }
            }
            Some(entry) if entry.is_external == is_external => return Ok(Some(entry.clone())),
            Some(_) => {
                let state = if is_external { "set" } else { "unset" };
                let node = self.host.node_id();
                let problem = format_args!(
                    "table.catalog.url is {state} on node {node}, unlike when the table was created"
                );
                return Err(unusable(name, problem));
            }
            None => {
                let (name, cluster) = (name.to_owned(), image.cluster_id());
                let table = Table {
                    id: self.host.random_id(),
                    version: 1,
                    name,
                    cluster,
                    is_external,
                    ..Table::default()
                };
                TableCommand::Put { topic: id, table: Box::new(table) }
            }
        };
        self.host.propose(command).await?;
        Ok(None)
    }

    fn name(&self, entry: &Table, part: TablePart) -> String {
        format!("{}.{}", part.namespace(&self.options), entry.name)
    }

    async fn load_external(
        &self,
        external: &ExternalCatalog,
        topic: &TableTopic,
        entry: &Table,
        files: &TableFiles,
        part: TablePart,
        is_new: bool,
    ) -> Result<Arc<IcebergTable>> {
        let (namespace, name) = (part.namespace(&self.options), self.name(entry, part));
        let found = match external.load(namespace, &entry.name).await? {
            Some(found) => found,
            None if is_new => {
                external.create(namespace, &entry.name, &new_metadata(topic, entry, files, part)?).await?
            }
            // It may have been renamed, and a new table in its directory would delete its files as orphans.
            None => {
                return Err(unusable(&entry.name, format_args!("table {name} was removed from the catalog")));
            }
        };
        Ok(Arc::new(IcebergTable::parse(
            found.metadata.get().as_bytes(),
            found.metadata_location,
            entry,
            &name,
        )?))
    }

    async fn load_built_in(
        &self,
        entry: &Table,
        files: &TableFiles,
        part: TablePart,
        earlier: Option<&LoadedTable>,
    ) -> Result<Arc<IcebergTable>> {
        let location = part.metadata_of(entry).cloned();
        if let Some(same) = earlier.map(|table| table.part(part)).filter(|table| table.location == location) {
            return Ok(same.clone());
        }
        let json = files.get(location.as_deref().unwrap_or_default()).await?;
        Ok(Arc::new(IcebergTable::parse(&json, location, entry, &self.name(entry, part))?))
    }

    async fn create_built_in(&self, topic: &TableTopic, entry: &Table, files: &TableFiles) -> Result<()> {
        let store = async |part| {
            store_metadata(files, part, (0, CREATED), &new_metadata(topic, entry, files, part)?).await
        };
        let table = Table {
            records_metadata: Some(store(TablePart::Records).await?),
            dead_letters_metadata: Some(store(TablePart::DeadLetters).await?),
            ..entry.clone()
        };
        self.replace_entry(topic, table).await
    }

    /// Commits a change, unless the table has changed since it was loaded. After an error, it may still take effect.
    pub(crate) async fn commit(
        &self,
        topic: &TableTopic,
        table: &LoadedTable,
        part: TablePart,
        change: TableMetadataBuildResult,
        progress: TableProgress,
    ) -> Result<()> {
        let (before, mut entry) = (table.part(part), Table::clone(&table.entry));
        // So that only a restore can leave the table with leader epochs that the metadata lacks.
        if part == TablePart::Records && progress.epochs != entry.progress.epochs {
            entry.progress.epochs.clone_from(&progress.epochs);
            self.replace_entry(topic, entry.clone()).await?;
            entry.version += 1;
        }
        if let Some(external) = &self.external {
            return external
                .commit(part.namespace(&self.options), &entry.name, &before.metadata, change.changes)
                .await;
        }
        let name = (before.properties.generation, COMMITTED);
        let location = Some(store_metadata(&table.files, part, name, &change.metadata).await?);
        let next = match part {
            TablePart::Records => Table { records_metadata: location, progress, ..entry },
            TablePart::DeadLetters => Table { dead_letters_metadata: location, ..entry },
        };
        self.replace_entry(topic, next).await
    }

    /// Copies the offsets of an external catalog's table to the metadata.
    pub(crate) async fn publish(&self, topic: &TableTopic, table: &LoadedTable) -> Result<()> {
        let progress = table.records.properties.progress(&table.entry.progress);
        self.replace_entry(topic, Table { progress, ..Table::clone(&table.entry) }).await
    }

    /// Stores the successor of the entry whose version `table` has.
    async fn replace_entry(&self, topic: &TableTopic, table: Table) -> Result<()> {
        let table = Box::new(Table { version: table.version + 1, ..table });
        Ok(self.host.propose(TableCommand::Put { topic: topic.topic.id, table }).await?)
    }
}

async fn store_metadata(
    files: &TableFiles,
    part: TablePart,
    (generation, ending): (u64, &str),
    metadata: &TableMetadata,
) -> Result<String> {
    let url = files.new_url(Folder::Metadata(part), generation, ending);
    files.put(&url, serde_json::to_vec(metadata)?.into()).await?;
    Ok(url)
}

fn new_metadata(
    topic: &TableTopic,
    entry: &Table,
    files: &TableFiles,
    part: TablePart,
) -> Result<TableMetadata> {
    let schema = initial_schema(part)?;
    let partitioning =
        if part == TablePart::Records { topic.config.table_partitioning } else { TablePartitioning::None };
    let properties = [
        (TABLE_ID, &*entry.id.to_hex()),
        ("chronik.topic", &entry.name),
        ("write.metadata.previous-versions-max", "10"),
        // For an external catalog, which writes the metadata files itself.
        ("write.metadata.delete-after-commit.enabled", "true"),
    ];
    let properties = HashMap::from(properties.map(|(name, value)| (name.to_owned(), value.to_owned())));
    let (spec, order) = (new_spec(&schema, partitioning)?, SortOrder::unsorted_order());
    let builder =
        TableMetadataBuilder::new(schema, spec, order, files.location(part), FormatVersion::V2, properties)?;
    Ok(builder.build()?.metadata)
}
