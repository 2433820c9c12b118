//! The report of a translation: what became of each of Kafka's settings.

use super::entry::KafkaEntry;
use super::translation::Translation;
use crate::error::ConfigError;
use crate::node::setting;
use crate::report_entry::{ReportEntry, ReportOutcome};
use crate::settings::Settings;
use crate::sources::SettingSource;

impl KafkaEntry {
    /// Prefixes a message with the entry's name and source.
    fn message(&self, text: &str) -> String {
        match &self.source {
            SettingSource::KafkaVariable(variable) => format!("{variable}: {text}"),
            source => format!("{source}: {}: {text}", self.name),
        }
    }
}

impl Translation<'_> {
    pub(super) fn report(
        &mut self,
        entry: &KafkaEntry,
        outcome: ReportOutcome,
        setting: Option<&str>,
        note: &str,
    ) {
        self.settings.report.push(ReportEntry {
            name: entry.title().to_owned(),
            source: entry.source.clone(),
            outcome,
            setting: setting.map(str::to_owned),
            value: None,
            note: note.to_owned(),
        });
    }

    pub(super) fn no_effect(&mut self, entry: &KafkaEntry, why: &str) {
        self.report(entry, ReportOutcome::NoEffect, None, why);
    }

    pub(super) fn review(&mut self, entry: &KafkaEntry, decision: &str) {
        self.report(entry, ReportOutcome::Review, None, &entry.message(decision));
    }

    pub(super) fn reject(&mut self, entry: &KafkaEntry, problem: &str) {
        self.report(entry, ReportOutcome::Rejected, None, &entry.message(problem));
    }

    pub(super) fn report_error(&mut self, entry: &KafkaEntry, error: &ConfigError) {
        self.report(entry, ReportOutcome::Rejected, None, &error.to_string());
    }

    /// Adds the effective values, and finds the entries that another source overrides.
    pub(super) fn finish_report(&mut self) {
        let mut report = std::mem::take(&mut self.settings.report);
        for entry in report.iter_mut().filter(|entry| entry.outcome == ReportOutcome::Applied) {
            let Some(name) = &entry.setting else { continue };
            let overrides = self.settings.of_listeners().filter(|(title, _)| title == name);
            let of_listener = overrides.map(|(_, layer)| layer).min_by_key(|layer| &layer.source);
            let why = match of_listener.or(self.settings.layers(name).first()) {
                Some(layer) if layer.source == entry.source => {
                    entry.value = Some(layer.value.to_string());
                    continue;
                }
                Some(layer) if layer.source != SettingSource::Default => {
                    format!("Overridden by {}.", layer.source)
                }
                _ if setting(name).is_some() => "It is empty.".to_owned(),
                _ => "The node does not open this listener.".to_owned(),
            };
            (entry.outcome, entry.setting, entry.note) = (ReportOutcome::NoEffect, None, why);
        }
        report.sort_by(|a, b| (a.outcome, &a.source).cmp(&(b.outcome, &b.source)));
        self.settings.report = report;
    }
}

impl Settings {
    /// Returns the errors of the entries that need a decision first.
    pub(crate) fn rejections(&self) -> impl Iterator<Item = ConfigError> {
        let rejected = self.report.iter().filter(|entry| entry.outcome == ReportOutcome::Rejected);
        rejected.map(|entry| ConfigError::conflict(entry.note.clone()))
    }

    /// Returns the report as startup warnings.
    pub(crate) fn report_warnings(&self) -> Vec<String> {
        let with = |outcome| self.report.iter().filter(move |entry| entry.outcome == outcome);
        let mut warnings: Vec<String> = with(ReportOutcome::Review).map(|entry| entry.note.clone()).collect();
        let names: Vec<&str> = with(ReportOutcome::NoEffect).map(|entry| &*entry.name).collect();
        if !names.is_empty() {
            // Without a file, the command reads the node's environment.
            let file = match self.report.first().map(|entry| &entry.source) {
                _ if self
                    .report
                    .iter()
                    .any(|entry| matches!(entry.source, SettingSource::KafkaVariable(_))) =>
                {
                    ""
                }
                Some(SettingSource::File { path, .. }) => &format!(" {path}"),
                _ => "",
            };
            warnings.push(format!(
                "these Kafka settings have no effect: {}; `chronik config import{file} --dry-run` gives the reasons, and lists \
                 those that apply",
                names.join(", ")
            ));
        }
        warnings
    }
}
