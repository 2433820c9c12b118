//! One of Kafka's settings, as the user gave it.

use crate::file_entry::FileEntry;
use crate::sources::SettingSource;

/// One line of a properties file, or one variable, under the name that Kafka would read.
#[derive(Clone)]
pub(crate) struct KafkaEntry {
    pub(super) name: String,
    /// May be a secret.
    pub(super) value: String,
    pub(super) source: SettingSource,
}

impl KafkaEntry {
    /// Converts a line of a properties file.
    pub(crate) fn from_file(path: &str, entry: FileEntry) -> Self {
        let source = SettingSource::File { path: path.to_owned(), line: entry.line };
        Self { name: entry.name, value: entry.text.unwrap_or_default(), source }
    }

    /// Returns the entry's value, if it sets `container`.
    pub(crate) fn container_switch(&self) -> Option<bool> {
        (self.name == "container").then(|| self.value.eq_ignore_ascii_case("true"))
    }

    pub(super) fn list(&self) -> Vec<&str> {
        self.value.split(',').map(str::trim).filter(|part| !part.is_empty()).collect()
    }

    pub(super) fn line(&self) -> Option<usize> {
        match self.source {
            SettingSource::File { line, .. } => Some(line),
            _ => None,
        }
    }

    pub(super) fn may_be_secret(&self) -> bool {
        ["password", "secret", "key", "token", "jaas.config"].iter().any(|end| self.name.ends_with(end))
    }

    pub(super) fn is_variable(&self) -> bool {
        matches!(self.source, SettingSource::KafkaVariable(_))
    }

    /// Returns the name as the user wrote it.
    pub(super) fn title(&self) -> &str {
        match &self.source {
            SettingSource::KafkaVariable(variable) => variable,
            _ => &self.name,
        }
    }
}
