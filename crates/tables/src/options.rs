//! The settings of the node and of each topic, as tables need them.

use std::sync::{Arc, LazyLock};

use chronik_base::SchemaSubjects;
use chronik_config::{NodeConfig, Settings, SubjectNameStrategy, TopicConfig};
use chronik_meta::Topic;
use chronik_status::TableCatalog;

/// The node's settings.
#[derive(Clone, Debug)]
pub struct TableOptions {
    pub(crate) catalog: TableCatalog,
    pub(crate) is_path_style: bool,
    pub(crate) max_decompressed_bytes: usize,
}

impl TableOptions {
    /// Reads the settings. Returns `None` if the node has no bucket that it writes to.
    ///
    /// # Errors
    /// A setting is invalid.
    pub fn new(config: &NodeConfig) -> Result<Option<Self>, String> {
        let namespace = config.table_namespace.clone();
        let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"_-".contains(&byte);
        if !(1..=200).contains(&namespace.len()) || !namespace.bytes().all(is_plain) {
            return Err(format!(
                "table.namespace {namespace:.250?} is invalid: use 1 to 200 letters, digits, \"_\" and \"-\""
            ));
        }
        let url = config.remote_storage_url.as_deref().filter(|_| config.remote_storage_follow.is_none());
        let Some((scheme, rest)) = url.and_then(|url| url.split_once("://")) else { return Ok(None) };
        let catalog = TableCatalog {
            external_url: config.table_catalog_url.clone(),
            warehouse: config.table_catalog_warehouse.clone(),
            dead_letter_namespace: format!("{namespace}_dead_letters"),
            namespace,
            bucket_url: format!("{}://{}", scheme.to_ascii_lowercase(), rest.trim_end_matches('/')),
            endpoint: config.remote_storage_endpoint.clone(),
            region: config.remote_storage_region.clone(),
        };
        Ok(Some(Self {
            catalog,
            is_path_style: !config.remote_storage_virtual_hosted,
            // The setting may have been larger when the batches were written.
            max_decompressed_bytes: config
                .max_decompressed_bytes
                .max(chronik_records::DEFAULT_MAX_DECOMPRESSED_BYTES),
        }))
    }
}

/// A topic with its settings.
#[derive(Clone)]
pub(crate) struct TableTopic {
    pub(crate) topic: Arc<Topic>,
    pub(crate) config: Arc<TopicConfig>,
}

impl TableTopic {
    pub(crate) fn new(topic: &Arc<Topic>) -> Self {
        // No `table.*` config has its default in a node setting.
        static DEFAULTS: LazyLock<Settings> = LazyLock::new(Settings::defaults);
        Self { topic: topic.clone(), config: Arc::new(TopicConfig::resolve(&topic.configs, &DEFAULTS)) }
    }

    /// Returns the subjects whose schemas give the columns. A producer can name any schema, so with ACLs they are only
    /// those that every reader of the topic may see.
    pub(crate) fn subjects(&self, enforces_acls: bool) -> SchemaSubjects {
        match if enforces_acls { SubjectNameStrategy::Topic } else { self.config.schema_validation_subject } {
            SubjectNameStrategy::Topic => SchemaSubjects::One(format!("{}-value", self.topic.name)),
            SubjectNameStrategy::TopicRecord => SchemaSubjects::StartingWith(format!("{}-", self.topic.name)),
            SubjectNameStrategy::Record => SchemaSubjects::Any,
        }
    }
}
