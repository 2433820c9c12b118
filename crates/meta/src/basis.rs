//! Optimistic concurrency control for config changes.
//!
//! A node that appends to a list setting, or validates settings together, computes the new values from those it knows.
//! A concurrent change by another node would be lost. So a change carries a fingerprint of the settings it is based on,
//! and the metadata leader rejects it if they have changed.
//!
//! The fingerprint is the change's first entry, which removes a setting that cannot exist. Applying it is a no-op, so
//! earlier versions accept it.

use crate::command::Command;
use crate::configs::Configs;
use crate::error::MetaError;
use crate::image::Image;

/// The name prefix of the fingerprint entry. No real setting name contains a space.
const BASIS: &str = "based on ";

impl Command {
    /// Whether the command changes settings.
    pub fn alters_settings(&self) -> bool {
        matches!(
            self,
            Command::AlterTopicConfigs { .. }
                | Command::AlterBrokerConfigs { .. }
                | Command::AlterResourceConfigs { .. }
        )
    }
}

impl Image {
    /// Binds a config change to the settings in this image, so that it is rejected if they change first. Other commands
    /// are returned unchanged.
    pub fn bind(&self, mut command: Command) -> Command {
        let basis = self.basis(&command);
        if let Command::AlterTopicConfigs { changes, .. }
        | Command::AlterBrokerConfigs { changes, .. }
        | Command::AlterResourceConfigs { changes, .. } = &mut command
        {
            changes.insert(0, (basis, None));
        }
        command
    }

    /// Checks that the settings a change is bound to are unchanged. Only the metadata leader may call this: earlier
    /// versions apply a command without the check.
    ///
    /// # Errors
    /// [`MetaError::SettingsChanged`].
    pub fn check_basis(&self, command: &Command) -> Result<(), MetaError> {
        let first = match command {
            Command::AlterTopicConfigs { changes, .. }
            | Command::AlterBrokerConfigs { changes, .. }
            | Command::AlterResourceConfigs { changes, .. } => changes.first(),
            _ => None,
        };
        match first {
            Some((name, None)) if name.starts_with(BASIS) && *name != self.basis(command) => {
                Err(MetaError::SettingsChanged)
            }
            _ => Ok(()),
        }
    }

    /// Returns the fingerprint entry name for the current values of the settings that `command` changes.
    fn basis(&self, command: &Command) -> String {
        let none = Configs::new();
        let configs = match command {
            Command::AlterTopicConfigs { topic, .. } => self.topic_by_id(topic).map(|topic| &*topic.configs),
            Command::AlterBrokerConfigs { broker: Some(id), .. } => {
                self.broker_configs(*id).map(|configs| &**configs)
            }
            Command::AlterBrokerConfigs { broker: None, .. } => Some(&**self.default_broker_configs()),
            Command::AlterResourceConfigs { kind, name, .. } => {
                self.resource_configs(*kind, name).map(|configs| &**configs)
            }
            _ => None,
        };
        format!("{BASIS}{:016x}", fingerprint(configs.unwrap_or(&none)))
    }
}

/// FNV-1a. All versions must compute the same value.
fn fingerprint(configs: &Configs) -> u64 {
    let texts = configs.iter().flat_map(|(name, value)| [name, value]);
    // This byte never occurs in UTF-8, so it works as a terminator.
    let bytes = texts.flat_map(|text| text.bytes().chain([0xff]));
    let next = |hash: u64, byte: u8| (hash ^ u64::from(byte)).wrapping_mul(0x100_0000_01b3);
    bytes.fold(0xcbf2_9ce4_8422_2325, next)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn set(broker: Option<i32>, value: &str) -> Command {
        Command::AlterBrokerConfigs { broker, changes: vec![("a".to_owned(), Some(value.to_owned()))] }
    }

    #[test]
    fn a_change_is_rejected_after_a_concurrent_change() {
        let mut image = Image::default();
        let (first, second) = (image.bind(set(None, "1")), image.bind(set(None, "2")));
        let other = image.bind(set(Some(1), "3"));
        assert_eq!(image.check_basis(&first), Ok(()));
        image.apply(&first);
        assert_eq!(image.check_basis(&second), Err(MetaError::SettingsChanged));
        let unbound = [set(None, "2"), Command::UnregisterBroker { id: 1 }];
        for passes in [other, image.bind(set(None, "2"))].iter().chain(&unbound) {
            assert_eq!(image.check_basis(passes), Ok(()), "{passes:?}");
        }
    }

    #[test]
    fn earlier_versions_apply_it_like_any_other_change() {
        let (mut image, mut plain) = (Image::default(), Image::default());
        let bound = image.bind(set(None, "1"));
        assert_eq!(bound.level(), 1);
        assert_eq!(image.check(&bound), Ok(()));
        image.apply(&bound);
        plain.apply(&set(None, "1"));
        assert_eq!(image, plain);
    }

    #[test]
    fn the_fingerprint_is_stable() {
        let configs = Configs::from([("a".to_owned(), "1".to_owned())]);
        assert_eq!(fingerprint(&configs), 0xd3b9_7181_9376_d835);
    }
}
