//! Feature flags (KIP-584): capabilities that the cluster enables once all of its nodes support them. A feature has a
//! name and a cluster-wide level.
//!
//! [`FEATURES`] determines the ApiVersions response, the levels that a node advertises when it registers, the levels
//! that operators can set, and the automatic upgrades.

use std::ops::RangeInclusive;

use chronik_base::NodeId;

use crate::command::Command;
use crate::error::MetaError;
use crate::image::{Broker, Endpoint, Image};
use crate::level::{FeatureLevel, LEVEL};

/// The feature that represents the metadata level: see `level.rs`.
pub const METADATA_LEVEL: &str = "chronik.metadata.level";

/// A feature that this build knows.
#[derive(Debug)]
pub struct Feature {
    /// Its name, as clients and tools know it.
    pub name: &'static str,
    /// The levels that this build supports. A cluster starts at the lowest.
    pub levels: RangeInclusive<FeatureLevel>,
    /// The default level, enabled automatically once all nodes support it: immediately in a new cluster, and after the
    /// last node in a rolling upgrade.
    pub usual: FeatureLevel,
    /// Dependencies: from a given level of this feature on, another feature must have at least a given level.
    pub needs: &'static [(FeatureLevel, &'static str, FeatureLevel)],
}

/// All features, ordered by name. To add a cluster-wide capability, add a row or raise the highest level of an existing
/// one.
///
/// Features with a single level cannot be changed: they describe fixed behaviour.
pub static FEATURES: &[Feature] = &[
    // Raising it finalizes an upgrade: see `Image::data_format`.
    Feature { name: METADATA_LEVEL, levels: 1..=LEVEL, usual: LEVEL, needs: &[] },
    // Eligible leader replicas (KIP-966).
    Feature { name: "eligible.leader.replicas.version", levels: 1..=1, usual: 1, needs: &[] },
    // 1: the consumer group protocol (KIP-848).
    Feature { name: "group.version", levels: 0..=1, usual: 1, needs: &[] },
    // Dynamic voter sets (KIP-853).
    Feature { name: "kraft.version", levels: 1..=1, usual: 1, needs: &[] },
    // Tools infer the Kafka version and its capabilities from this. 33 is Kafka 4.4, whose APIs are served. 29 (Kafka
    // 4.2) is the highest that the releases of some tools know; with a higher level they offer less.
    Feature { name: "metadata.version", levels: 29..=33, usual: 29, needs: &[] },
    // 1: share groups (KIP-932). 2: their dead-letter topics (KIP-1191).
    Feature { name: "share.version", levels: 0..=2, usual: 2, needs: &[] },
    // 1: Streams groups (KIP-1071).
    Feature { name: "streams.version", levels: 0..=1, usual: 1, needs: &[] },
    #[cfg(test)]
    Feature { name: "test.version", levels: 0..=3, usual: 2, needs: &[(3, METADATA_LEVEL, LEVEL)] },
    // 2: an epoch bump per transaction, and partitions are added implicitly by produce requests (KIP-890).
    Feature { name: "transaction.version", levels: 0..=2, usual: 2, needs: &[] },
];

impl Feature {
    /// Looks up a feature by name.
    pub fn find(name: &str) -> Option<&'static Self> {
        FEATURES.iter().find(|feature| feature.name == name)
    }

    /// Returns an unmet dependency of this feature at `level`, as a feature name and its required level. `level_of`
    /// returns the levels of the other features.
    pub fn lacks(
        &self,
        level: FeatureLevel,
        level_of: impl Fn(&str) -> FeatureLevel,
    ) -> Option<(&'static str, FeatureLevel)> {
        let lacks = |(from, other, needed): &&(FeatureLevel, &str, FeatureLevel)| {
            level >= *from && level_of(other) < *needed
        };
        self.needs.iter().find(lacks).map(|(_, other, needed)| (*other, *needed))
    }
}

/// Returns the endpoints by which this build advertises its features at registration: one per changeable feature, with
/// the feature name as the listener and the highest level as the port. The first release has no other field for this,
/// and preserves endpoints.
pub fn feature_endpoints() -> impl Iterator<Item = Endpoint> {
    let can_change = FEATURES.iter().filter(|feature| feature.levels.start() < feature.levels.end());
    can_change.map(|feature| Endpoint {
        listener: listener_of(feature.name).to_owned(),
        host: String::new(),
        port: *feature.levels.end(),
    })
}

/// Returns the listener name of a feature. The metadata level's endpoint predates features.
fn listener_of(feature: &str) -> &str {
    if feature == METADATA_LEVEL { "metadata-level" } else { feature }
}

/// Returns the highest level of a feature that a node with these endpoints supports. A node without the endpoint does
/// not support the feature; the first release advertises none. This must not depend on [`FEATURES`], because different
/// versions must reach the same result.
pub(crate) fn supported(endpoints: &[Endpoint], feature: &str) -> FeatureLevel {
    let reported = endpoints.iter().find(|endpoint| endpoint.listener == listener_of(feature));
    reported.map_or(u16::from(feature == METADATA_LEVEL), |endpoint| endpoint.port)
}

impl Broker {
    /// The highest level of a feature that the broker supports.
    pub fn supports(&self, feature: &str) -> FeatureLevel {
        supported(&self.endpoints, feature)
    }
}

impl Image {
    /// Returns the finalized level of a feature.
    pub fn feature(&self, name: &str) -> FeatureLevel {
        if name == METADATA_LEVEL {
            return self.level();
        }
        let unset = || Feature::find(name).map_or(0, |feature| *feature.levels.start());
        self.features.get(name).copied().unwrap_or_else(unset)
    }

    /// Checks that every registered broker supports these levels.
    pub(crate) fn check_features(&self, levels: &[(String, FeatureLevel)]) -> Result<(), MetaError> {
        for (feature, level) in levels {
            let brokers = self.brokers_below(feature, *level);
            if !brokers.is_empty() {
                return Err(MetaError::FeatureUnsupported {
                    feature: feature.clone(),
                    level: *level,
                    brokers,
                });
            }
        }
        Ok(())
    }

    /// Returns the registered brokers that do not support this level of a feature.
    pub fn brokers_below(&self, feature: &str, level: FeatureLevel) -> Vec<NodeId> {
        self.brokers().filter(|broker| broker.supports(feature) < level).map(|broker| broker.id).collect()
    }

    /// Returns the data format that the cluster may write. Format N comes with metadata level N.
    pub fn data_format(&self) -> u32 {
        // These features store records of format 5, and can be enabled at a lower level.
        let has_new_groups =
            ["group.version", "share.version", "streams.version"].iter().any(|name| self.feature(name) > 0);
        u32::from(self.level()).max(if has_new_groups { 5 } else { 0 })
    }

    /// Returns the level that a feature has once the upgrade is finalized. A level that was set explicitly stays.
    pub fn target_level(&self, feature: &Feature) -> FeatureLevel {
        let level = self.feature(feature.name);
        if self.features.contains_key(feature.name) { level } else { level.max(feature.usual) }
    }

    /// Returns the command for pending automatic upgrades: features whose target level all registered brokers support.
    pub fn due_features(&self) -> Option<Command> {
        let is_due = |feature: &&Feature| {
            self.target_level(feature) > self.feature(feature.name)
                && self.brokers_below(feature.name, feature.usual).is_empty()
                && feature.lacks(feature.usual, |other| self.feature(other)).is_none()
        };
        let levels: Vec<_> =
            FEATURES.iter().filter(is_due).map(|feature| (feature.name.to_owned(), feature.usual)).collect();
        let command = (!levels.is_empty()).then_some(Command::UpdateFeatures { levels });
        command.filter(|command| self.check(command).is_ok())
    }
}

#[cfg(test)]
mod tests {
    use chronik_base::Uuid;

    use super::*;

    const TEST: &str = "test.version";

    fn register(id: NodeId, endpoints: Vec<Endpoint>) -> Command {
        let own = Uuid([id as u8; 16]);
        Command::RegisterBroker { id, rack: None, endpoints, incarnation: own, directory: own }
    }

    fn update(levels: &[(&str, FeatureLevel)]) -> Command {
        let levels = levels.iter().map(|(name, level)| ((*name).to_owned(), *level)).collect();
        Command::UpdateFeatures { levels }
    }

    #[test]
    fn the_table_is_sound() {
        assert!(FEATURES.is_sorted_by_key(|feature| feature.name));
        for feature in FEATURES {
            assert!(feature.levels.contains(&feature.usual), "{}", feature.name);
            assert!(feature.needs.iter().all(|(_, other, level)| {
                Feature::find(other).is_some_and(|other| other.levels.contains(level))
            }));
        }
    }

    #[test]
    fn a_feature_is_used_once_all_nodes_support_it() {
        let mut image = Image::default();
        image.apply(&register(1, feature_endpoints().collect()));
        // The first release advertises nothing, the second only its metadata level.
        image.apply(&register(2, Vec::new()));
        assert!(matches!(image.check(&update(&[(TEST, 1)])), Err(MetaError::OlderBrokers { .. })));
        assert_eq!(image.due_features(), None);
        let level = Endpoint { listener: "metadata-level".to_owned(), host: String::new(), port: LEVEL };
        image.apply(&register(2, vec![level]));
        assert_eq!(
            image.check(&update(&[(TEST, 1)])),
            Err(MetaError::FeatureUnsupported { feature: TEST.to_owned(), level: 1, brokers: vec![2] })
        );
        assert_eq!(image.due_features(), Some(update(&[(METADATA_LEVEL, LEVEL)])));
        image.apply(&register(2, feature_endpoints().collect()));
        let due = update(&[
            (METADATA_LEVEL, LEVEL),
            ("group.version", 1),
            ("share.version", 2),
            ("streams.version", 1),
            (TEST, 2),
            ("transaction.version", 2),
        ]);
        assert_eq!(image.due_features(), Some(due.clone()));
        image.apply(&due);
        assert_eq!((image.feature(TEST), image.due_features()), (2, None));
        // A node that does not support the feature can no longer register.
        let old = register(
            3,
            vec![Endpoint { listener: "metadata-level".to_owned(), host: String::new(), port: LEVEL }],
        );
        assert!(matches!(
            image.check(&old),
            Err(MetaError::FeatureUnknown { broker: 3, level: 0, needed: 1, .. })
        ));
        // A downgrade by an operator is not reverted automatically.
        let all = ["group.version", "share.version", "streams.version", TEST, "transaction.version"];
        image.apply(&update(&all.map(|name| (name, 0))));
        assert_eq!((image.feature(TEST), image.due_features()), (0, None));
        assert_eq!(image.check(&old), Ok(()));
    }

    #[test]
    fn the_metadata_have_a_level_like_a_feature() {
        let mut image = Image::default();
        image.apply(&register(1, feature_endpoints().collect()));
        assert_eq!((image.feature(METADATA_LEVEL), image.feature("metadata.version")), (1, 29));
        assert!(image.check(&update(&[(METADATA_LEVEL, LEVEL + 1)])).is_err());
        let raise = update(&[(METADATA_LEVEL, LEVEL)]);
        assert_eq!(image.check(&raise), Ok(()));
        image.apply(&raise);
        assert_eq!(image.feature(METADATA_LEVEL), LEVEL);
        assert_eq!(Image::decode(&image.encode()), Ok(image));
    }

    #[test]
    fn missing_feature_dependencies_are_reported() {
        let feature = Feature::find(TEST).unwrap();
        assert_eq!(feature.lacks(2, |_| 0), None);
        assert_eq!(feature.lacks(3, |_| LEVEL - 1), Some((METADATA_LEVEL, LEVEL)));
        assert_eq!(feature.lacks(3, |_| LEVEL), None);
    }
}
