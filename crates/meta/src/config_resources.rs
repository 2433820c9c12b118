//! The kinds of resources that exist only through their configs, and the table of those configs.

use std::sync::Arc;

use chronik_base::OrderedMap;

use crate::codec::{CodecError, MetaDecoder, MetaEncoder};
use crate::configs::{ConfigChanges, Configs, change_configs, get_configs, put_configs};

/// A type of resource that has only a name and configs, with Kafka's codes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub enum ConfigResourceKind {
    /// A group of any type.
    Group = 32,
    /// A client metrics subscription.
    ClientMetrics = 16,
}

impl ConfigResourceKind {
    pub(crate) const ALL: [Self; 2] = [Self::Group, Self::ClientMetrics];

    pub(crate) fn decode(input: &mut MetaDecoder<'_>) -> Result<Self, CodecError> {
        let code = input.u8("a resource type")?;
        Self::ALL.into_iter().find(|kind| *kind as u8 == code).ok_or(CodecError::Malformed("a resource type"))
    }
}

type ConfigsByName = OrderedMap<Arc<str>, Arc<Configs>>;

/// The configs of all groups and subscriptions.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct ResourceConfigs {
    groups: ConfigsByName,
    client_metrics: ConfigsByName,
}

impl ResourceConfigs {
    pub(crate) fn of(&self, kind: ConfigResourceKind) -> &ConfigsByName {
        match kind {
            ConfigResourceKind::Group => &self.groups,
            ConfigResourceKind::ClientMetrics => &self.client_metrics,
        }
    }

    fn of_mut(&mut self, kind: ConfigResourceKind) -> &mut ConfigsByName {
        match kind {
            ConfigResourceKind::Group => &mut self.groups,
            ConfigResourceKind::ClientMetrics => &mut self.client_metrics,
        }
    }

    pub(crate) fn alter(&mut self, kind: ConfigResourceKind, name: &str, changes: &ConfigChanges) {
        let resources = self.of_mut(kind);
        let mut configs = resources.get(name).map(|configs| (**configs).clone()).unwrap_or_default();
        change_configs(&mut configs, changes);
        if configs.is_empty() {
            resources.remove(name);
        } else {
            resources.insert(name.into(), Arc::new(configs));
        }
    }

    pub(crate) fn encode(&self, out: &mut MetaEncoder) {
        for kind in ConfigResourceKind::ALL {
            out.unsigned(self.of(kind).len() as u64);
            for (name, configs) in self.of(kind).iter() {
                out.text(name);
                put_configs(out, configs);
            }
        }
    }

    pub(crate) fn decode(input: &mut MetaDecoder<'_>) -> Result<Self, CodecError> {
        let mut all = Self::default();
        for kind in ConfigResourceKind::ALL {
            for _ in 0..input.count("resources with configs")? {
                let name = input.text("a resource's name")?.into();
                all.of_mut(kind).insert(name, Arc::new(get_configs(input)?));
            }
        }
        Ok(all)
    }
}
