//! The configs of groups (KIP-848) and of client metrics subscriptions (KIP-714). Such a resource exists in the
//! metadata while it has at least one config.

use std::sync::Arc;

use crate::config_resources::ConfigResourceKind;
use crate::configs::Configs;
use crate::image::Image;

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
