//! Connects cluster links to the schema registry.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use chronik_base::sync::Mutex;
use chronik_base::{BoxFuture, Uuid};
use chronik_broker::{Broker, LinkSource, SchemaSync, SchemaSyncMode};
use chronik_client::SchemaRegistry;
use chronik_meta::{Image, Link};
use chronik_schema_registry::{Registry, SchemaCopyReport};
use chronik_status::{LinkNotice, LinkSyncKind, LinkSyncStatus};

/// The timeout of one request to a source's registry.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);

/// Returns the name of a link that copies schemas, or will once it is resumed.
pub(crate) fn syncing_link(image: &Image) -> Option<Arc<str>> {
    let link = image.links().find(|link| link.settings.syncs_schemas && !image.is_link_promoted(link.id))?;
    Some(link.name.clone())
}

/// Copies the schemas of links' sources.
#[derive(Clone)]
pub(crate) struct LinkSchemas {
    broker: Weak<Broker>,
    registry: Weak<Registry>,
    /// [`SchemaCopyReport::next_config`] of each link for which it is not 0.
    next_configs: Arc<Mutex<BTreeMap<Uuid, usize>>>,
}

impl LinkSchemas {
    pub(crate) fn new(broker: &Arc<Broker>, registry: &Arc<Registry>) -> Self {
        Self {
            broker: Arc::downgrade(broker),
            registry: Arc::downgrade(registry),
            next_configs: Arc::default(),
        }
    }

    async fn copy(
        &self,
        link: Uuid,
        source: &LinkSource,
        mode: SchemaSyncMode,
    ) -> Result<LinkSyncStatus, String> {
        let image = self.broker.upgrade().map(|broker| broker.quorum().image());
        let (image, registry) = image.zip(self.registry.upgrade()).ok_or("the node is shutting down")?;
        if image.is_link_promoted(link) {
            return Ok(LinkSyncStatus::new(LinkSyncKind::Schemas));
        }
        let client = client(source)?;
        let next = self.next_configs.lock().remove(&link).unwrap_or(0);
        let first = (mode != SchemaSyncMode::Full).then_some(next);
        let is_dry_run = mode == SchemaSyncMode::DryRun;
        let report =
            registry.copy_from(&client, first, is_dry_run).await.map_err(|error| error.to_string())?;
        if report.next_config > 0 {
            self.next_configs.lock().insert(link, report.next_config);
        }
        Ok(status(report))
    }
}

impl SchemaSync for LinkSchemas {
    fn sync(&self, link: Arc<Link>, source: LinkSource, mode: SchemaSyncMode) -> BoxFuture<LinkSyncStatus> {
        let schemas = self.clone();
        Box::pin(async move {
            let result = schemas.copy(link.id, &source, mode).await;
            result.unwrap_or_else(|error| LinkSyncStatus::failed(LinkSyncKind::Schemas, error))
        })
    }
}

fn client(source: &LinkSource) -> Result<SchemaRegistry, String> {
    let registry =
        source.registry().ok_or("schema.registry.url is missing from the link's --source-config")?;
    let settings = &registry.settings;
    SchemaRegistry::elsewhere(&registry.urls, settings, settings.login.as_ref(), REQUEST_TIMEOUT)
        .map_err(|error| format!("the properties schema.registry.ssl.* are unusable: {error}"))
}

fn status(report: SchemaCopyReport) -> LinkSyncStatus {
    let mut status = LinkSyncStatus::new(LinkSyncKind::Schemas);
    let rejected = report.rejections.len();
    status.count = report.versions.saturating_sub(rejected) as u64;
    if rejected > 0 {
        status.error = Some(format!(
            "{rejected} of {} schema versions cannot be copied: delete the conflicting ones with \
             `chronik schema delete`, and again with --permanent, or set --sync-schemas=false",
            report.versions
        ));
    }
    if report.next_config > 0 {
        status.note(LinkNotice::new(
            "some subjects' configs were not compared yet",
            "the next sync continues with them",
        ));
    }
    for rejection in report.rejections {
        status.note(LinkNotice::new(rejection, ""));
    }
    status
}
