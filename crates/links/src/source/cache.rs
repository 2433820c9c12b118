//! Keeps one client for each link's source, and replaces it when the link's properties or their file change.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;

use chronik_base::Uuid;
use chronik_base::sync::Mutex;
use chronik_context::Node;
use chronik_meta::{Configs, Image, Link, LinkSettings};

use super::cluster::Source;
use super::config_file::{self, config_file_name};
use super::connector::SourceConnector;
use super::error::{SourceError, SourceErrorKind, SourceResult};

/// The age from which a link's file is read again.
const RELOAD_MS: u64 = 2_000;

/// One client for each link's source.
pub struct SourceCache {
    connector: SourceConnector,
    node: Arc<Node>,
    config_dir: Option<PathBuf>,
    by_link: Mutex<BTreeMap<Uuid, Arc<CachedSource>>>,
}

struct CachedSource {
    settings: Arc<LinkSettings>,
    properties: Configs,
    expires_ms: u64,
    source: Source,
}

impl SourceCache {
    /// Creates an empty cache. `config_dir` is `link.config.dir`.
    pub fn new(connector: SourceConnector, node: Arc<Node>, config_dir: Option<PathBuf>) -> Self {
        Self { connector, node, config_dir, by_link: Mutex::default() }
    }

    /// Returns the client for a link's servers and properties.
    pub(crate) fn of(&self, link: &Link) -> SourceResult<Source> {
        let (settings, now_ms) = (&link.settings, self.node.now_ms());
        let cached = self.by_link.lock().get(&link.id).cloned();
        if let Some(cached) = &cached
            && Arc::ptr_eq(&cached.settings, settings)
            && now_ms < cached.expires_ms
        {
            return Ok(cached.source.clone());
        }
        let (servers, properties) = (&settings.bootstrap_servers, self.properties(settings)?);
        let source = match cached {
            Some(cached)
                if cached.settings.bootstrap_servers == *servers && cached.properties == properties =>
            {
                cached.source.clone()
            }
            _ => self.connector.source(
                &link.name,
                &servers.join(","),
                properties.clone(),
                Some(&link.source_cluster_id),
            )?,
        };
        let expires_ms = config_file_name(settings).map_or(u64::MAX, |_| now_ms + RELOAD_MS);
        let cached =
            CachedSource { settings: settings.clone(), properties, expires_ms, source: source.clone() };
        self.by_link.lock().insert(link.id, Arc::new(cached));
        Ok(source)
    }

    /// Returns a client for settings that are not committed yet.
    pub(crate) fn uncached(
        &self,
        link: &str,
        settings: &LinkSettings,
        cluster_id: Option<&str>,
    ) -> SourceResult<Source> {
        self.connector.source(
            link,
            &settings.bootstrap_servers.join(","),
            self.properties(settings)?,
            cluster_id,
        )
    }

    fn properties(&self, settings: &LinkSettings) -> SourceResult<Configs> {
        let Some(name) = config_file_name(settings) else { return Ok(settings.properties.expose().clone()) };
        chronik_tasks::block_in_place(|| config_file::read(self.config_dir.as_deref(), name, settings))
            .map_err(|problem| {
                SourceError::new(SourceErrorKind::Settings, format!("on node {}, {problem}", self.node.id))
            })
    }

    /// Returns the bytes that a link's current client has received.
    pub(crate) fn received_bytes(&self, link: Uuid) -> u64 {
        self.by_link.lock().get(&link).map_or(0, |cached| cached.source.received_bytes())
    }

    /// Drops the connections and the secrets of deleted links.
    pub(crate) fn follow(&self, image: &Image) {
        self.by_link.lock().retain(|id, _| image.link_by_id(id).is_some());
    }
}
