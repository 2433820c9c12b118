//! Converts Kafka's configuration to a TOML file (`chronik config import`).

use std::collections::BTreeSet;

use crate::listener_text::split_name;
use crate::report_entry::{ReportEntry, ReportOutcome};
use crate::setting::{Chapter, ValueType};
use crate::settings::{self, Settings};
use crate::sources::{Layer, SettingSource, Sources};
use crate::value::Value;

/// The result of converting Kafka's configuration.
#[derive(Clone, PartialEq, Eq)]
pub struct KafkaImport {
    /// What became of each entry, ordered by outcome.
    pub report: Vec<ReportEntry>,
    /// A commented configuration file with the same settings, including passwords. `None` if an entry is rejected.
    pub toml: Option<String>,
    /// Whether the file contains a password or a key.
    pub has_secrets: bool,
}

impl std::fmt::Debug for KafkaImport {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("KafkaImport").field("report", &self.report).finish_non_exhaustive()
    }
}

impl KafkaImport {
    /// Converts the settings of `sources`.
    pub fn new(sources: &Sources) -> Self {
        let (settings, errors) = Settings::merge(sources);
        let mut report = settings.report.clone();
        let is_kafkas = |dir: &String| {
            sources.read_file.is_some_and(|read| read(&format!("{dir}/meta.properties")).is_ok())
        };
        for data_dir in settings.log_dirs().into_iter().filter(is_kafkas) {
            let note = format!(
                "{data_dir} contains Kafka's data, which Chronik neither reads nor changes, so the node does not start: \
                 set data.dir to a separate directory, or log.dirs to several"
            );
            report.push(ReportEntry::general(ReportOutcome::Review, note));
        }
        report.extend(
            errors.iter().map(|error| ReportEntry::general(ReportOutcome::Rejected, error.to_string())),
        );
        report.sort_by_key(|entry| entry.outcome);
        let is_complete = report.iter().all(|entry| entry.outcome != ReportOutcome::Rejected);
        let of_node = settings
            .effective()
            .any(|(setting, value, _)| setting.kind == ValueType::Secret && value.is_some());
        let has_secrets =
            of_node || settings.of_listeners().any(|(_, layer)| matches!(layer.value, Value::Secret(_)));
        Self { toml: is_complete.then(|| render(&settings, &report)), report, has_secrets }
    }
}

fn render(settings: &Settings, report: &[ReportEntry]) -> String {
    let mut text =
        comment("Written by `chronik config import`. `chronik standalone --help` describes every setting.");
    let with = |outcome| report.iter().filter(move |entry| entry.outcome == outcome);
    for entry in with(ReportOutcome::Review) {
        text += &format!("\n{}", comment(&format!("To decide: {}", entry.note)));
    }
    let line = |name: &str, layer: &Layer| {
        let origin =
            report.iter().find(|entry| entry.source == layer.source).map(|entry| entry.name.as_str());
        let source = layer.source.to_string();
        let origin = origin.filter(|origin| *origin != name && *origin != source);
        let from = origin.map_or(source.clone(), |origin| format!("{origin}, {source}"));
        format!("{name} = {}  {}", literal(&layer.value), comment(&from))
    };
    for chapter in Chapter::ALL {
        let of_chapter = settings.effective().filter(|(setting, _, source)| {
            setting.chapter == chapter
                && !setting.inert
                && **source != SettingSource::Default
                && !is_derived(settings, setting.name)
        });
        let layers = of_chapter
            .filter_map(|(setting, ..)| Some(line(setting.name, settings.layers(setting.name).first()?)));
        let mut lines: String = layers.collect();
        if chapter == Chapter::Listeners {
            let mut overrides: Vec<_> = settings.of_listeners().collect();
            // Of two overrides from the same source, the later one is effective.
            overrides.reverse();
            overrides.sort_by(|a, b| (&a.0, &a.1.source).cmp(&(&b.0, &b.1.source)));
            overrides.dedup_by(|a, b| a.0 == b.0);
            lines.extend(overrides.iter().map(|(name, layer)| line(&key(name), layer)));
        }
        if !lines.is_empty() {
            text += &format!("\n{}{lines}", comment(chapter.title()));
        }
    }
    let reasons: BTreeSet<&str> = with(ReportOutcome::NoEffect).map(|entry| &*entry.note).collect();
    for reason in reasons {
        text += &format!("\n{}", comment(&format!("No effect. {reason}")));
        let entries = with(ReportOutcome::NoEffect).filter(|entry| entry.note == reason);
        text.extend(entries.map(|entry| comment(&format!("  {}", entry.name))));
    }
    text
}

/// Returns whether a setting only repeats the main listener's address or the first log directory.
fn is_derived(settings: &Settings, name: &str) -> bool {
    let is_repeated = |part: &String| settings.get(name) == Some(&Value::Text(split_name(part).1.to_owned()));
    match name {
        "listen" => !settings::list(settings, "listeners").is_empty(),
        "data.dir" => settings.log_dirs().len() > 1,
        "advertise" => settings::list(settings, "advertised.listeners").iter().any(is_repeated),
        _ => false,
    }
}

fn comment(text: &str) -> String {
    // Three quotes anywhere in a file change how its dotted keys are read.
    let text = text.replace("''", "' ' ").replace("\"\"", "\" \" ");
    format!("# {}\n", text.replace(char::is_control, " "))
}

fn key(name: &str) -> String {
    if name.is_ascii() { name.to_owned() } else { quoted(name) }
}

fn literal(value: &Value) -> String {
    match value {
        Value::Bool(_) | Value::Int(_) => value.to_string(),
        Value::Double(number) => format!("{number:?}"),
        Value::Text(text) => quoted(text),
        Value::Secret(password) => quoted(password.expose()),
        Value::List(parts) => {
            format!("[{}]", parts.iter().map(|part| quoted(part)).collect::<Vec<_>>().join(", "))
        }
    }
}

fn quoted(text: &str) -> String {
    let escape = |c: char| match c {
        '"' | '\\' => format!("\\{c}"),
        '\n' => "\\n".to_owned(),
        _ if c.is_control() || c == '\'' => format!("\\u{:04X}", u32::from(c)),
        _ => c.to_string(),
    };
    format!("\"{}\"", text.chars().map(escape).collect::<String>())
}
