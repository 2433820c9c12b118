//! What a change of settings is based on.
//!
//! A node that adds to a list, or checks whether settings fit together, computes the new ones from those that it
//! knows. Another node may change the same ones at that moment, and one of the two changes would be lost. So a
//! change says which settings it is based on, and the metadata leader refuses it if they are others by then.
//!
//! It says so in its first entry, which removes a setting that nobody has. So it changes nothing where it is
//! applied, and earlier versions take it.

use crate::command::Command;
use crate::error::MetaError;
use crate::image::{Configs, Image};

/// What the name in such an entry begins with. No setting's name has a space.
const BASIS: &str = "based on ";

impl Command {
    /// Whether the command changes settings.
    pub fn alters_settings(&self) -> bool {
        matches!(self, Command::AlterTopicConfigs { .. } | Command::AlterBrokerConfigs { .. })
    }
}

impl Image {
    /// Binds a change of settings to those in this image: it is refused once somebody has changed them. Other
    /// commands stay as they are.
    pub fn bind(&self, mut command: Command) -> Command {
        let basis = self.basis(&command);
        if let Command::AlterTopicConfigs { changes, .. } | Command::AlterBrokerConfigs { changes, .. } =
            &mut command
        {
            changes.insert(0, (basis, None));
        }
        command
    }

    /// Checks whether the settings are still those that a change is bound to. Only whoever decides may ask: nodes
    /// of earlier versions apply a command without a look at this.
    ///
    /// # Errors
    /// [`MetaError::SettingsChanged`].
    pub fn check_basis(&self, command: &Command) -> Result<(), MetaError> {
        let first = match command {
            Command::AlterTopicConfigs { changes, .. } | Command::AlterBrokerConfigs { changes, .. } => {
                changes.first()
            }
            _ => None,
        };
        match first {
            Some((name, None)) if name.starts_with(BASIS) && *name != self.basis(command) => {
                Err(MetaError::SettingsChanged)
            }
            _ => Ok(()),
        }
    }

    /// The name that stands for the settings that `command` changes, as they are now.
    fn basis(&self, command: &Command) -> String {
        let none = Configs::new();
        let configs = match command {
            Command::AlterTopicConfigs { topic, .. } => self.topic_by_id(topic).map(|topic| &*topic.configs),
            Command::AlterBrokerConfigs { broker: Some(id), .. } => {
                self.broker_configs(*id).map(|configs| &**configs)
            }
            Command::AlterBrokerConfigs { broker: None, .. } => Some(&**self.default_broker_configs()),
            _ => None,
        };
        format!("{BASIS}{:016x}", fingerprint(configs.unwrap_or(&none)))
    }
}

/// FNV-1a. Nodes of all versions must come to the same number.
fn fingerprint(configs: &Configs) -> u64 {
    let texts = configs.iter().flat_map(|(name, value)| [name, value]);
    // No text has this byte, so it shows where each one ends.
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
