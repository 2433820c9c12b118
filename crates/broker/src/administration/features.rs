//! Plans feature level updates by the rules of Apache Kafka's controller.

use std::collections::BTreeMap;

use chronik_base::ErrorCode;
use chronik_context::refusal::RequestError;
use chronik_meta::{Command, Feature, FeatureLevel, Image, METADATA_LEVEL};

/// The permitted direction of a feature level update.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Direction {
    /// Upgrade.
    Up,
    /// Downgrade, if no metadata is lost.
    SafelyDown,
    /// Downgrade unconditionally.
    Down,
}

/// A requested feature level update.
#[derive(Clone, Debug)]
pub(crate) struct FeatureLevelUpdate {
    pub(crate) feature: String,
    pub(crate) level: i16,
    /// `None` for an upgrade type that this version does not know.
    pub(crate) direction: Option<Direction>,
}

/// Returns the command that applies all updates, or `None` if nothing changes.
pub(crate) fn plan(updates: &[FeatureLevelUpdate], image: &Image) -> Result<Option<Command>, RequestError> {
    let mut requested = BTreeMap::new();
    for update in updates {
        let (feature, level) = checked(update, image).map_err(|reason| invalid(update, &reason))?;
        requested.insert(feature.name, level);
    }
    let level_of = |name: &str| requested.get(name).copied().unwrap_or_else(|| image.feature(name));
    for update in updates {
        let Some(feature) = Feature::find(&update.feature) else { continue };
        if let Some((other, level)) = feature.lacks(level_of(feature.name), level_of) {
            let reason = format!("It depends on {other} level {level}");
            return Err(invalid(update, &reason));
        }
    }
    let is_new = |(name, level): &(&str, FeatureLevel)| *level != image.feature(name);
    let levels: Vec<_> =
        requested.into_iter().filter(is_new).map(|(name, level)| (name.to_owned(), level)).collect();
    if levels.is_empty() {
        return Ok(None);
    }
    let command = Command::UpdateFeatures { levels };
    image.check(&command)?;
    Ok(Some(command))
}

fn checked(update: &FeatureLevelUpdate, image: &Image) -> Result<(&'static Feature, FeatureLevel), String> {
    let direction = update.direction.ok_or("The controller does not support the given upgrade type.")?;
    let level =
        FeatureLevel::try_from(update.level).map_err(|_| "A feature version cannot be less than 0.")?;
    let feature = Feature::find(&update.feature).ok_or("This cluster does not support this feature.")?;
    if !feature.levels.contains(&level) {
        let (lowest, highest) = (feature.levels.start(), feature.levels.end());
        return Err(format!("This node only supports versions {lowest}-{highest}"));
    }
    let current = image.feature(feature.name);
    if level < current && direction == Direction::Up {
        return Err(
            "Can't downgrade the version of this feature without setting the upgrade type to either safe or unsafe downgrade."
                .to_owned(),
        );
    }
    if level > current && direction != Direction::Up {
        return Err("Can't downgrade to a newer version.".to_owned());
    }
    if feature.name == METADATA_LEVEL && level != current {
        check_metadata_level(level, current, direction)?;
    }
    Ok((feature, level))
}

/// Validates a metadata level update. Records written at a level stay in the metadata, so downgrades are impossible.
/// The command that raises the level also requires a minimum level itself.
fn check_metadata_level(
    level: FeatureLevel,
    current: FeatureLevel,
    direction: Direction,
) -> Result<(), String> {
    if level < current {
        return Err(match direction {
            Direction::Down => "Unsafe metadata downgrade is not supported in this version.",
            _ => "Refusing to perform the requested downgrade because it might delete metadata information.",
        }
        .to_owned());
    }
    let lowest = Command::UpdateFeatures { levels: Vec::new() }.level();
    if level < lowest { Err(format!("The lowest level that can be set is {lowest}.")) } else { Ok(()) }
}

fn invalid(update: &FeatureLevelUpdate, reason: &str) -> RequestError {
    let message = format!("Invalid update version {} for feature {}. {reason}", update.level, update.feature);
    RequestError::new(ErrorCode::InvalidUpdateVersion, message)
}

#[cfg(test)]
mod tests {
    use chronik_base::Uuid;
    use chronik_meta::{LEVEL, feature_endpoints};

    use super::*;

    fn image() -> Image {
        let mut image = Image::default();
        let (rack, endpoints, own) = (None, feature_endpoints().collect(), Uuid([1; 16]));
        image.apply(&Command::RegisterBroker { id: 1, rack, endpoints, incarnation: own, directory: own });
        image
    }

    fn update(feature: &str, level: i16, direction: Direction) -> FeatureLevelUpdate {
        FeatureLevelUpdate { feature: feature.to_owned(), level, direction: Some(direction) }
    }

    #[test]
    fn the_level_of_the_metadata_only_rises() {
        let mut image = image();
        let newest = LEVEL as i16;
        let to = |level, direction| update(METADATA_LEVEL, level, direction);
        let raise = plan(&[to(newest, Direction::Up)], &image).unwrap().unwrap();
        assert_eq!(raise, Command::UpdateFeatures { levels: vec![(METADATA_LEVEL.to_owned(), LEVEL)] });
        assert!(
            plan(&[to(2, Direction::Up)], &image)
                .unwrap_err()
                .message
                .contains("lowest level that can be set")
        );
        image.apply(&raise);
        assert_eq!(plan(&[to(newest, Direction::Up)], &image), Ok(None));
        for (direction, reason) in [
            (Direction::Up, "without setting the upgrade type"),
            (Direction::SafelyDown, "might delete metadata"),
            (Direction::Down, "Unsafe metadata downgrade is not supported"),
        ] {
            let refusal = plan(&[to(1, direction)], &image).unwrap_err();
            assert_eq!(refusal.code, ErrorCode::InvalidUpdateVersion);
            assert!(refusal.message.contains(reason), "{}", refusal.message);
        }
    }

    #[test]
    fn an_invalid_update_rejects_the_whole_request() {
        let good = update(METADATA_LEVEL, LEVEL as i16, Direction::Up);
        let unknown = FeatureLevelUpdate { direction: None, ..good.clone() };
        for (bad, reason) in [
            (update("no.such", 1, Direction::Up), "does not support this feature"),
            (update("metadata.version", 34, Direction::Up), "versions 29-33"),
            (update("metadata.version", -1, Direction::Up), "less than 0"),
            (update(METADATA_LEVEL, LEVEL as i16, Direction::Down), "Can't downgrade to a newer version"),
            (unknown, "upgrade type"),
        ] {
            let refusal = plan(&[good.clone(), bad], &image()).unwrap_err();
            assert!(refusal.message.contains(reason), "{}", refusal.message);
        }
        // Requesting the current level is allowed.
        assert_eq!(plan(&[update("metadata.version", 29, Direction::Up)], &image()), Ok(None));
    }
}
