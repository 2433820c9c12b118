//! The Protobuf message types of topics without a registry, from the settings `console.protobuf.*`.

use std::fs::File;
use std::io::Read;

use chronik_config::NodeConfig;
use chronik_records::RecordPart;
use chronik_schemas::{DescriptorSets, ProtobufMessage};
use chronik_search::matches_name_pattern;

const FILES: &str = "console.protobuf.files";
const KEYS: &str = "console.protobuf.keys";
const VALUES: &str = "console.protobuf.values";

/// The maximum size of a descriptor set.
const FILE_BYTES_MAX: u64 = 64 << 20;

/// Topic patterns, each with its message type.
type TypeRules = Vec<(String, ProtobufMessage)>;

/// The message types of keys and values, by topic.
#[derive(Debug, Default)]
pub struct ProtobufTopics {
    keys: TypeRules,
    values: TypeRules,
}

impl ProtobufTopics {
    /// Reads the descriptor sets that the settings name.
    ///
    /// # Errors
    /// A message that names the setting and the remedy.
    pub fn load(config: &NodeConfig) -> Result<Self, String> {
        let (keys, values) = (&config.console_protobuf_keys, &config.console_protobuf_values);
        if config.console_protobuf_files.is_empty() {
            return match [(VALUES, values), (KEYS, keys)].into_iter().find(|(_, rules)| !rules.is_empty()) {
                Some((setting, _)) => Err(format!("{setting} names message types, but {FILES} is not set")),
                None => Ok(Self::default()),
            };
        }
        let files = config.console_protobuf_files.iter().map(|path| Ok((path.as_str(), read(path)?)));
        let files: Vec<_> = files.collect::<Result<_, String>>()?;
        let sets = DescriptorSets::parse(&files).map_err(|error| format!("{FILES}: {error}"))?;
        Ok(Self { keys: rules(KEYS, keys, &sets)?, values: rules(VALUES, values, &sets)? })
    }

    /// Returns the type of the first rule that matches a topic.
    pub(crate) fn message_of(&self, topic: &str, part: RecordPart) -> Option<ProtobufMessage> {
        let rules = if part == RecordPart::Key { &self.keys } else { &self.values };
        rules
            .iter()
            .find(|(pattern, _)| matches_name_pattern(pattern, topic))
            .map(|(_, message)| message.clone())
    }
}

fn read(path: &str) -> Result<Vec<u8>, String> {
    let mut bytes = Vec::new();
    match File::open(path).and_then(|file| file.take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes)) {
        Ok(length) if length as u64 <= FILE_BYTES_MAX => Ok(bytes),
        Ok(_) => Err(format!(
            "{FILES}: {path} exceeds the limit of {}: build it without source info, or split it",
            chronik_status::bytes(FILE_BYTES_MAX)
        )),
        Err(error) => Err(format!("{FILES}: cannot read {path}: {error}")),
    }
}

fn rules(setting: &str, texts: &[String], sets: &DescriptorSets) -> Result<TypeRules, String> {
    let is_pattern = |text: &str| {
        !text.is_empty() && text.chars().all(|c| c.is_ascii_alphanumeric() || "._-*".contains(c))
    };
    let rule = |text: &String| {
        let parts = text.split_once('=').map(|(pattern, name)| (pattern.trim(), name.trim()));
        let (pattern, name) = parts.filter(|(pattern, _)| is_pattern(pattern)).ok_or_else(|| {
            format!(
                "{setting}: invalid entry {text:?}: expected TOPIC=TYPE, such as orders-*=shop.Order, where only * is \
                 a wildcard"
            )
        })?;
        Ok((pattern.to_owned(), sets.message(name).map_err(|error| format!("{setting}: {error}"))?))
    };
    texts.iter().map(rule).collect()
}
