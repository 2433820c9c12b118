//! The node's current settings: the startup configuration plus dynamic overrides.

mod topic;

use std::collections::BTreeMap;
use std::sync::Arc;

use chronik_base::NodeId;
use chronik_base::sync::RwLock;
use chronik_config::{NodeConfig, Settings};
use chronik_meta::Image;

pub use topic::{SchemaRequirement, TopicSettings};

/// The settings of this node.
pub struct NodeSettings {
    /// The static settings.
    pub fixed: NodeConfig,
    now: RwLock<Arc<SettingsSnapshot>>,
}

/// A snapshot of all settings, in raw and typed form.
#[derive(Debug)]
pub struct SettingsSnapshot {
    /// The raw values, with their sources.
    pub settings: Settings,
    /// The typed values.
    pub config: NodeConfig,
}

impl NodeSettings {
    /// Creates the settings from the startup configuration.
    pub fn new(settings: Settings) -> Self {
        let config = NodeConfig::from_settings(&settings);
        let dynamic_only = [
            ("cordoned.log.dirs", !config.cordoned_log_dirs.is_empty()),
            ("maintenance.mode", config.maintenance_mode),
        ];
        for (setting, _) in dynamic_only.into_iter().filter(|(_, is_set)| *is_set) {
            tracing::warn!(
                setting,
                "ignoring a setting that only works dynamically: use `chronik cluster cordon` or `chronik cluster maintenance`"
            );
        }
        Self { fixed: config.clone(), now: RwLock::new(Arc::new(SettingsSnapshot { settings, config })) }
    }

    /// Returns the current settings.
    #[inline]
    pub fn now(&self) -> Arc<SettingsSnapshot> {
        self.now.read().clone()
    }

    /// Applies the dynamic overrides of `node`, which take precedence over the startup configuration.
    pub fn refresh(&self, node: NodeId, image: &Image) {
        let none = Arc::new(BTreeMap::new());
        let own = image.broker_configs(node).unwrap_or(&none);
        let settings = self.now().settings.with_dynamic(image.default_broker_configs(), own);
        let config = NodeConfig::from_settings(&settings);
        *self.now.write() = Arc::new(SettingsSnapshot { settings, config });
    }
}
