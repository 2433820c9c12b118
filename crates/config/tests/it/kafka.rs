//! Compares the settings with Apache Kafka's, using the list that `cargo xtask kafka-settings` generates.

use chronik_config::{Settings, Unit, UpdateMode, ValueType, departs_from_kafka, setting, topic_setting};

/// One of Kafka's settings.
struct Theirs<'a> {
    scope: &'a str,
    name: &'a str,
    kind: &'a str,
    default: Option<&'a str>,
    range: &'a str,
    is_alterable: bool,
}

impl<'a> Theirs<'a> {
    fn read(line: &'a str) -> Self {
        let columns: Vec<&str> = line.split('\t').collect();
        let [scope, name, kind, default, range, alterable] = columns[..] else { panic!("{line:?}") };
        Self {
            scope,
            name,
            kind,
            default: default.strip_prefix('='),
            range,
            is_alterable: alterable == "alterable",
        }
    }

    /// The minimum and maximum. Kafka prints them as `[1,...,9]`, may omit either, and sometimes adds a separate value.
    fn bounds(&self) -> (Option<f64>, Option<f64>) {
        let inner = self.range.split(']').next().unwrap().trim_start_matches('[');
        match inner.split_once("...") {
            Some((min, max)) => {
                let apart = self.range.split_once(" or ").and_then(|(_, apart)| apart.parse().ok());
                (apart.or(min.trim_end_matches(',').parse().ok()), max.trim_start_matches(',').parse().ok())
            }
            None => (None, None),
        }
    }

    /// The accepted values in order, if they are restricted.
    fn words(&self) -> Option<Vec<String>> {
        let range = self.range.trim_start_matches("(case insensitive) ");
        let inner = range.strip_prefix('[')?.strip_suffix(']')?;
        let mut words: Vec<String> = inner.split(", ").map(str::to_lowercase).collect();
        words.sort();
        (!inner.contains("...") && !inner.contains("[")).then_some(words)
    }

    /// Describes the differences from a Chronik setting.
    fn differences(&self, kind: ValueType, unit: Unit, default: Option<&str>) -> Vec<String> {
        let mut found = Vec::new();
        if self.kind != kind.kafka_name() {
            found.push(format!("type {}, here {}", self.kind, kind.kafka_name()));
        }
        // Kafka's default, parsed by Chronik's rules, must equal Chronik's default.
        let canonical =
            |text: &str| chronik_config::normalized(kind, unit, text).unwrap_or_else(|_| text.to_owned());
        let (theirs, ours) = (self.default.map(canonical), default.map(canonical));
        if theirs.as_deref().unwrap_or_default() != ours.as_deref().unwrap_or_default() {
            found.push(format!("default {theirs:?}, here {ours:?}"));
        }
        let (min, max) = self.bounds();
        let own = match kind {
            ValueType::Short { min, max } | ValueType::Int { min, max } | ValueType::Long { min, max } => {
                (min as f64, max as f64)
            }
            ValueType::Double { min, max } => (min, max),
            _ => (0.0, 0.0),
        };
        // Kafka often enforces a limit elsewhere, so a limit that only Chronik declares is not a difference.
        if min.is_some_and(|min| min != own.0) || max.is_some_and(|max| max != own.1) {
            found.push(format!("range {}, here {own:?}", self.range));
        }
        if let ValueType::Choice(words) | ValueType::List(words) = kind {
            let mut own: Vec<String> = words.iter().map(|word| word.to_lowercase()).collect();
            own.sort();
            if self.words().unwrap_or_default() != own {
                found.push(format!("words {}, here {own:?}", self.range));
            }
        }
        found
    }
}

#[test]
#[ignore = "needs the list that `cargo xtask kafka-settings LIBS` makes"]
fn settings_match_kafka_or_document_the_difference() {
    let path = std::env::var("KAFKA_SETTINGS").expect("KAFKA_SETTINGS names Kafka's list");
    let list = std::fs::read_to_string(path).unwrap();
    let defaults = Settings::defaults();
    let mut wrong = 0;
    let mut seen = 0;
    for theirs in list.lines().map(Theirs::read) {
        seen += 1;
        // Differences are documented for node settings. A topic setting inherits that of its default.
        let (differences, known_as) = match theirs.scope {
            "topic" => match topic_setting(theirs.name) {
                Some(own) => {
                    let default = own.default_value(&defaults).to_string();
                    let known_as = own.defaults.first().map_or(own.name, |default| default.name);
                    (theirs.differences(own.kind, own.unit, Some(&default)), known_as)
                }
                None => (vec!["not there".to_owned()], theirs.name),
            },
            _ => match setting(theirs.name) {
                Some(own) => {
                    let mut found = theirs.differences(own.kind, own.unit, own.default);
                    if theirs.is_alterable && own.change == UpdateMode::AtStart {
                        found.push("alterable, here not".to_owned());
                    }
                    (found, theirs.name)
                }
                None => (vec!["not there".to_owned()], theirs.name),
            },
        };
        let reason = departs_from_kafka(known_as);
        let verdict = match (differences.is_empty(), reason) {
            (true, None) => continue,
            (true, Some(_)) if theirs.scope == "topic" => continue,
            (true, Some(_)) => "WRONG: it does not differ, and the tables say so:",
            (false, Some(_)) => "on purpose:",
            (false, None) => "WRONG:",
        };
        wrong += usize::from(verdict.starts_with("WRONG"));
        println!(
            "{} {}: {verdict} {} {}",
            theirs.scope,
            theirs.name,
            differences.join("; "),
            reason.unwrap_or_default()
        );
    }
    println!("{seen} settings of Kafka, {wrong} of them wrong");
    assert!(seen > 100 && wrong == 0);
}
