//! The configs of groups (KIP-848) and of client metrics subscriptions (KIP-714). Such a resource exists in the
//! metadata while it has at least one config.

use std::sync::Arc;

use crate::apply::change_configs;
use crate::codec::{CodecError, MetaDecoder, MetaEncoder};
use crate::command::ConfigChanges;
use crate::command_codec::{get_configs, put_configs};
use crate::image::{Configs, Image};
use crate::ordered::OrderedMap;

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
    fn of(&self, kind: ConfigResourceKind) -> &ConfigsByName {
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

impl Image {
    /// Returns the configs of a group or subscription, or `None` if it has none.
    pub fn resource_configs(&self, kind: ConfigResourceKind, name: &str) -> Option<&Arc<Configs>> {
        self.resource_configs.of(kind).get(name)
    }

    /// Returns the resources of a kind that have configs, ordered by name.
    pub fn configured_resources(
        &self,
        kind: ConfigResourceKind,
    ) -> impl Iterator<Item = (&Arc<str>, &Arc<Configs>)> {
        self.resource_configs.of(kind).iter()
    }

    /// Returns the number of [`Image::configured_resources`].
    pub fn configured_resource_count(&self, kind: ConfigResourceKind) -> usize {
        self.resource_configs.of(kind).len()
    }

    /// Returns whether any resource of a kind has different configs in `other`. Parts that the images share are
    /// skipped.
    pub fn resource_configs_differ(&self, other: &Image, kind: ConfigResourceKind) -> bool {
        let mut differ = false;
        let same = |one: &Arc<Configs>, other: &Arc<Configs>| Arc::ptr_eq(one, other) || one == other;
        self.resource_configs
            .of(kind)
            .difference(other.resource_configs.of(kind), same, |_, _, _| differ = true);
        differ
    }
}

#[cfg(test)]
mod tests {
    use super::ConfigResourceKind::{ClientMetrics, Group};
    use super::*;
    use crate::{Command, MetaError};

    fn set(kind: ConfigResourceKind, value: Option<&str>) -> Command {
        let changes = vec![("a".to_owned(), value.map(str::to_owned))];
        Command::AlterResourceConfigs { kind, name: "name".to_owned(), changes }
    }

    #[test]
    fn a_resource_exists_while_it_has_configs() {
        let (empty, mut image) = (Image::default(), Image::default());
        image.apply(&set(Group, Some("1")));
        assert_eq!(image.resource_configs(Group, "name").unwrap()["a"], "1");
        assert_eq!(image.resource_configs(ClientMetrics, "name"), None);
        assert!(image.resource_configs_differ(&empty, Group));
        assert!(!image.resource_configs_differ(&empty, ClientMetrics));
        let decoded = Image::decode(&image.encode()).unwrap();
        assert!(!image.resource_configs_differ(&decoded, Group));
        image.apply(&set(Group, Some("2")));
        assert!(image.resource_configs_differ(&decoded, Group));
        image.apply(&set(Group, None));
        assert_eq!(image.configured_resource_count(Group), 0);
    }

    #[test]
    fn a_change_is_bound_to_the_configs_of_its_own_resource() {
        let mut image = Image::default();
        let (group, subscription) = (image.bind(set(Group, None)), image.bind(set(ClientMetrics, None)));
        image.apply(&set(Group, Some("1")));
        assert_eq!(image.check_basis(&group), Err(MetaError::SettingsChanged));
        assert_eq!(image.check_basis(&subscription), Ok(()));
    }
}
