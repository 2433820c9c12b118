//! The state of a translation, and the operations that its steps share.

use super::entry::KafkaEntry;
use crate::error::ConfigError;
use crate::listener_config;
use crate::listener_config::{Protocol, key_of};
use crate::listener_text::split_name;
use crate::listeners;
use crate::node::setting;
use crate::properties;
use crate::report_entry::ReportOutcome;
use crate::setting::{Setting, ValueType};
use crate::settings;
use crate::settings::Settings;
use crate::sources::{ReadFile, SettingSource};

/// A translation in progress. Each step takes the entries that it understands, and reports what became of them.
pub(super) struct Translation<'a> {
    pub(super) settings: &'a mut Settings,
    pub(super) pending: Vec<KafkaEntry>,
    pub(super) read_file: Option<ReadFile>,
    /// The lines that set nothing. They may be parts of a secret.
    pub(super) stray_lines: Vec<KafkaEntry>,
    /// The numbers of the lines that directly follow a secret, and may be its wrapped rest.
    pub(super) lines_after_secrets: std::collections::BTreeSet<usize>,
}

impl Translation<'_> {
    pub(super) fn take(&mut self, name: &str) -> Option<KafkaEntry> {
        let at = self.pending.iter().position(|entry| entry.name == name)?;
        Some(self.pending.remove(at))
    }

    pub(super) fn peek(&self, name: &str) -> Option<&KafkaEntry> {
        self.pending.iter().find(|entry| entry.name == name)
    }

    pub(super) fn is_set(&self, name: &str) -> bool {
        *self.settings.source(name) != SettingSource::Default
    }

    pub(super) fn text(&self, name: &str) -> Option<String> {
        self.settings.get(name).map(ToString::to_string)
    }

    /// Returns each named listener in `listeners` with its protocol. Call it after the entries are applied.
    pub(super) fn protocols(&self) -> Vec<(String, Protocol)> {
        let names = settings::list(self.settings, "listeners").iter().filter_map(|part| split_name(part).0);
        names.map(|name| (name.clone(), self.protocol_of(&name))).collect()
    }

    pub(super) fn protocol_of(&self, listener: &str) -> Protocol {
        // A missing protocol is reported when the listeners are resolved.
        listeners::protocol_of(self.settings, listener).ok().flatten().unwrap_or(Protocol::Plaintext)
    }

    /// Sets the node setting `name` on behalf of `entry`.
    pub(super) fn apply(&mut self, entry: &KafkaEntry, name: &str, text: &str) {
        let Some(setting) = setting(name) else { return };
        if !setting.inert && !self.accepts_quotes(entry, setting) {
            return;
        }
        let mut errors = Vec::new();
        match self.settings.line_in_file(name).filter(|_| !entry.is_variable()) {
            Some(line) => errors.push(ConfigError::duplicate(name, &entry.source, line)),
            None => self.settings.read(setting, text, entry.source.clone(), &mut errors),
        }
        match errors.pop() {
            Some(error) => self.report_error(entry, &error),
            None if setting.inert => {
                let why = setting.doc.trim().trim_start_matches("Accepted but has no effect: ");
                self.report(entry, ReportOutcome::NoEffect, Some(name), why);
            }
            None => self.report(entry, ReportOutcome::Applied, Some(setting.name), ""),
        }
    }

    /// Sets a per-listener override on behalf of `entry`.
    pub(super) fn apply_to_listener(&mut self, entry: &KafkaEntry, listener: &str, name: &str, text: &str) {
        let Some(setting) = setting(name) else { return };
        if !self.accepts_quotes(entry, setting) {
            return;
        }
        let mut errors = Vec::new();
        self.settings.read_own(key_of(listener), setting, text, entry.source.clone(), &mut errors);
        let title = listener_config::title(&key_of(listener), name);
        match errors.pop() {
            Some(error) => self.report_error(entry, &error),
            None => self.report(entry, ReportOutcome::Applied, Some(&title), ""),
        }
    }

    /// Quotes are part of a value. That is possible for a password, and a mistake in any other setting.
    fn accepts_quotes(&mut self, entry: &KafkaEntry, setting: &Setting) -> bool {
        if !properties::is_quoted(&entry.value) || setting.name == "sasl.users" {
            return true;
        }
        if setting.kind == ValueType::Secret {
            self.review(
                entry,
                "the quotes are part of the value, as in Kafka: remove them unless that is intended",
            );
            return true;
        }
        self.reject(entry, "the quotes would be part of the value, as in Kafka: remove them");
        false
    }
}
