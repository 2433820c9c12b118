//! The node's tables, or the reason why it has none.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use chronik_base::BoxFuture;
use chronik_broker::Broker;
use chronik_config::NodeConfig;
use chronik_http::axum::http::StatusCode;
use chronik_http::{ApiError, Routes};
use chronik_meta::{Image, Topic};
use chronik_metrics::MetricsPage;
use chronik_schema_registry::Registry;
use chronik_status::{RemoteNotice, TABLES_BUILD, TableDrop, TableList, TableState, TableStatus, names};
#[cfg(feature = "tables")]
use chronik_tables::{CatalogTransport, HttpCatalog, TableError, TableOptions, Tables};
use tokio::task::JoinHandle;

use super::metrics::{self, TableFigures};

/// The first byte of the tables' calls between nodes.
pub(crate) const TABLES_CALL: u8 = 0xFC;
const NOTICE_INTERVAL: Duration = Duration::from_secs(1);

/// The validated `table.*` settings.
pub(crate) struct TableSettings {
    #[cfg(feature = "tables")]
    options: Option<TableOptions>,
    #[cfg(feature = "tables")]
    external: Option<Arc<dyn CatalogTransport>>,
}

impl TableSettings {
    #[cfg(feature = "tables")]
    pub(crate) fn new(config: &NodeConfig) -> Result<Self, String> {
        let external =
            HttpCatalog::new(config)?.map(|catalog| Arc::new(catalog) as Arc<dyn CatalogTransport>);
        Ok(Self { options: TableOptions::new(config)?, external })
    }

    #[cfg(not(feature = "tables"))]
    pub(crate) fn new(_: &NodeConfig) -> Result<Self, String> {
        Ok(Self {})
    }
}

pub(crate) struct TableService {
    broker: Arc<Broker>,
    #[cfg(feature = "tables")]
    tables: Option<Arc<Tables>>,
}

#[cfg(feature = "tables")]
fn api_error(error: TableError) -> ApiError {
    match error {
        TableError::NotFound(message) => ApiError::new(StatusCode::NOT_FOUND, "no_table", message),
        TableError::Conflict(message) => ApiError::new(StatusCode::CONFLICT, "conflict", message),
        TableError::Failed(message) => ApiError::new(StatusCode::SERVICE_UNAVAILABLE, "unavailable", message),
    }
}

#[cfg_attr(
    not(feature = "tables"),
    allow(unused_variables, clippy::unused_async, reason = "only the feature uses them")
)]
impl TableService {
    pub(crate) fn new(broker: &Arc<Broker>, registry: &Arc<Registry>, settings: &TableSettings) -> Arc<Self> {
        #[cfg(feature = "tables")]
        let tables = {
            broker.support_tables();
            let parts =
                super::host::BrokerHost::new(broker, registry, TABLES_CALL).zip(settings.options.clone());
            parts.map(|(host, options)| Tables::new(Arc::new(host), options, settings.external.clone()))
        };
        Arc::new(Self {
            broker: broker.clone(),
            #[cfg(feature = "tables")]
            tables,
        })
    }

    /// Returns why this node runs no tables, and the remedy.
    fn obstacle(&self) -> (String, String) {
        let (node, config) = (self.broker.node_id(), self.broker.startup_config());
        if !cfg!(feature = "tables") {
            (
                format!("node {node} was built without tables"),
                format!("install a package, or build it with `{TABLES_BUILD}`"),
            )
        } else if config.remote_storage_follow.is_some() {
            (format!("node {node} is a read replica"), "query the tables of its source".to_owned())
        } else {
            (format!("node {node} has no bucket"), "restart every node with remote.storage.url".to_owned())
        }
    }

    fn obstacle_text(&self) -> String {
        let (cause, remedy) = self.obstacle();
        format!("{cause}; {remedy}")
    }

    fn unavailable(&self) -> ApiError {
        let (cause, remedy) = self.obstacle();
        ApiError::new(StatusCode::CONFLICT, "no_tables", cause).hint(remedy)
    }

    /// Returns the error for a topic that [`TableService::list`] does not have.
    pub(super) async fn missing(&self, topic: &str) -> ApiError {
        #[cfg(feature = "tables")]
        if let Some(tables) = &self.tables {
            return api_error(tables.missing(topic));
        }
        self.unavailable()
    }

    pub(crate) async fn list(&self, is_wanted: &(dyn Fn(&str) -> bool + Sync)) -> TableList {
        #[cfg(feature = "tables")]
        if let Some(tables) = &self.tables {
            return tables.list(is_wanted).await;
        }
        let image = self.broker.quorum().image();
        // A read replica has only the configs of its source's tables.
        let topics = image.topics().filter(|topic| image.has_table(topic) && !image.is_followed(topic.id));
        let status = |topic: &Arc<Topic>| {
            let progress = image.table(topic.id).map(|table| table.progress.clone()).unwrap_or_default();
            TableStatus {
                topic: topic.name.to_string(),
                state: if topic.is_table_enabled() { TableState::Failing } else { TableState::Paused },
                rows: progress.rows,
                dead_letters: progress.dead_letters,
                skipped_offsets: progress.skipped_offsets,
                problem: Some(self.obstacle_text()),
                ..TableStatus::default()
            }
        };
        TableList {
            tables: topics.filter(|topic| is_wanted(&topic.name)).map(status).collect(),
            ..TableList::default()
        }
    }

    pub(crate) async fn sync(&self, topic: &str) -> Result<(), ApiError> {
        #[cfg(feature = "tables")]
        if let Some(tables) = &self.tables {
            return tables.sync(topic).await.map_err(api_error);
        }
        Err(self.unavailable())
    }

    pub(super) async fn drop_table(&self, topic: &str) -> Result<TableDrop, ApiError> {
        #[cfg(feature = "tables")]
        if let Some(tables) = &self.tables {
            return tables.drop_table(topic).await.map_err(api_error);
        }
        Err(self.unavailable())
    }

    pub(crate) fn handle_peer_call(&self, payload: Bytes) -> BoxFuture<Result<Bytes, String>> {
        #[cfg(feature = "tables")]
        if let Some(tables) = &self.tables {
            return tables.clone().handle_peer_call(payload);
        }
        Box::pin(std::future::ready(Err(self.obstacle_text())))
    }

    pub(super) fn catalog_routes(&self) -> Option<Routes> {
        #[cfg(feature = "tables")]
        if let Some(tables) = &self.tables {
            return Some(chronik_tables::catalog_routes(tables.clone()));
        }
        None
    }

    /// Returns the topics whose tables wait for this node, if it runs none.
    fn stalled<'a>(&self, image: &'a Image) -> impl Iterator<Item = &'a Arc<Topic>> {
        // Its source has the tables.
        let node =
            self.broker.startup_config().remote_storage_follow.is_none().then(|| self.broker.node_id());
        let is_led = move |topic: &Topic| topic.partitions.iter().any(|(_, one)| Some(one.leader) == node);
        image.topics().filter(move |topic| topic.is_table_enabled() && is_led(topic))
    }

    /// Commits the tables and reports their problems, until the tasks are aborted.
    pub(crate) fn spawn(self: &Arc<Self>) -> Vec<JoinHandle<()>> {
        let broker = self.broker.clone();
        #[cfg(feature = "tables")]
        if let Some(tables) = self.tables.clone() {
            let commits = tokio::spawn(tables.clone().run());
            let notices = tokio::spawn(async move {
                loop {
                    broker.set_table_notices(tables.notices());
                    tokio::time::sleep(NOTICE_INTERVAL).await;
                }
            });
            return vec![commits, notices];
        }
        let service = self.clone();
        vec![tokio::spawn(async move {
            loop {
                let (image, (cause, action)) = (broker.quorum().image(), service.obstacle());
                let topics = Vec::from_iter(service.stalled(&image).map(|topic| topic.name.to_string()));
                let what = || format!("the tables of {} are not written: {cause}", names(&topics, 0));
                broker.set_table_notices(Vec::from_iter(
                    (!topics.is_empty()).then(|| RemoteNotice { what: what(), action }),
                ));
                broker.quorum().wait_for(|next| next.offset() != image.offset()).await;
                tokio::time::sleep(NOTICE_INTERVAL).await;
            }
        })]
    }

    pub(crate) fn write_metrics(&self, page: &mut MetricsPage) {
        let (image, topics_max) =
            (self.broker.quorum().image(), self.broker.startup_config().metrics_topics_max);
        let figures = |topic: &Topic, is_failing, overdue_ms, skipped_offsets| {
            let mut progress = image.table(topic.id).map(|table| table.progress.clone()).unwrap_or_default();
            progress.skipped_offsets = progress.skipped_offsets.max(skipped_offsets);
            TableFigures { topic: topic.name.to_string(), is_failing, overdue_ms, progress }
        };
        #[cfg(feature = "tables")]
        if let Some(tables) = &self.tables {
            let all = tables
                .figures()
                .into_iter()
                .map(|one| figures(&one.topic, one.is_failing, one.overdue_ms, one.skipped_offsets));
            return metrics::write(page, all.collect(), topics_max);
        }
        metrics::write(
            page,
            self.stalled(&image).map(|topic| figures(topic, true, 0, 0)).collect(),
            topics_max,
        );
    }
}
