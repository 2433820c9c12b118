//! One line of the report on Kafka's settings.

use crate::sources::SettingSource;

/// What became of one of Kafka's settings.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ReportOutcome {
    /// It determines a Chronik setting.
    Applied,
    /// Chronik does not need it, or lacks the feature.
    NoEffect,
    /// It needs a decision, although the settings load.
    Review,
    /// It needs a decision before the settings load.
    Rejected,
}

/// One line of the report. It contains no secrets.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReportEntry {
    /// The property or variable, as the user wrote it. Empty for a conflict between several, and for lines that
    /// are not settings.
    pub name: String,
    /// Where it was written.
    pub source: SettingSource,
    /// What became of it.
    pub outcome: ReportOutcome,
    /// The Chronik setting that it sets, if any.
    pub setting: Option<String>,
    /// That setting's value, if it is applied.
    pub value: Option<String>,
    /// The reason, or the decision to make. A decision begins with the name and the source.
    pub note: String,
}

impl ReportEntry {
    /// Returns a line that is not about one setting.
    pub(crate) fn general(outcome: ReportOutcome, note: String) -> Self {
        Self {
            name: String::new(),
            source: SettingSource::Default,
            outcome,
            setting: None,
            value: None,
            note,
        }
    }
}
