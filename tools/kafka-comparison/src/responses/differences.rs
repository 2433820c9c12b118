//! Classifies the differences between two responses.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use chronik_kafka_comparison::only;
use chronik_protocol::ApiKey;

use crate::lines::{Line, NAMES};

/// Longer values are not used to distinguish kinds of differences.
const LONGEST_WORD: usize = 60;
/// Numeric fields whose values do distinguish kinds of differences.
const ENUMERATED: &[&str] = &["config_source", "source"];

/// A difference in an API's response, independent of the particular topic, partition or group.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Difference {
    pub api: ApiKey,
    /// The path in the response; see [`Line::list`]. Empty for the top level.
    pub list: String,
    /// The values that only Kafka returns.
    pub kafka: Vec<String>,
    /// The values that only Chronik returns.
    pub chronik: Vec<String>,
}

impl Difference {
    /// Returns whether one server succeeded where the other failed, after which their states may diverge.
    pub fn only_one_succeeded(&self) -> bool {
        self.kafka.iter().chain(&self.chronik).any(|word| word.ends_with("error_code: NONE"))
    }
}

impl fmt::Display for Difference {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let said = |words: &[String]| if words.is_empty() { "nothing".to_owned() } else { words.join(", ") };
        write!(f, "{}", self.api.name())?;
        if !self.list.is_empty() {
            write!(f, ", {}", self.list)?;
        }
        write!(f, ": Kafka returns {}, Chronik {}", said(&self.kafka), said(&self.chronik))
    }
}

/// The lines of an element that only one server returns.
#[derive(Default)]
struct Element<'a> {
    kafka: Vec<&'a Line>,
    chronik: Vec<&'a Line>,
}

/// Returns the kinds of differences between two responses. Skips the children of an element that one server lacks or
/// returns another error for.
pub fn differences(api: ApiKey, kafka: &[Line], chronik: &[Line]) -> BTreeSet<Difference> {
    let (kafka, chronik) = (&without_topic_groups(api, kafka), &without_topic_groups(api, chronik));
    let mut elements: BTreeMap<&str, Element<'_>> = BTreeMap::new();
    for line in only(kafka, chronik) {
        elements.entry(&line.element).or_default().kafka.push(line);
    }
    for line in only(chronik, kafka) {
        elements.entry(&line.element).or_default().chronik.push(line);
    }
    let has = |lines: &[Line], element: &str| lines.iter().any(|line| line.element == element);
    let mut kinds = BTreeSet::new();
    let mut decided: Vec<&str> = Vec::new();
    for (name, Element { kafka: of_kafka, chronik: of_chronik }) in elements {
        if decided.iter().any(|above| is_below(name, above)) {
            continue;
        }
        let (in_kafka, in_chronik) = (has(kafka, name), has(chronik, name));
        let mut lines = of_kafka.iter().chain(&of_chronik);
        if !in_kafka || !in_chronik || lines.any(|line| is_error(line)) {
            decided.push(name);
        }
        let list = of_kafka.first().or(of_chronik.first()).map(|line| line.list.clone());
        kinds.insert(Difference {
            api,
            list: list.unwrap_or_default(),
            kafka: words(&of_kafka, in_kafka, in_chronik),
            chronik: words(&of_chronik, in_chronik, in_kafka),
        });
    }
    kinds
}

/// Removes the keys of topic entries that only group partitions. The servers differ in whether they merge repeated
/// entries and omit empty ones. No partition's result is lost: its path still contains the topic's key.
fn without_topic_groups(api: ApiKey, lines: &[Line]) -> Vec<Line> {
    let group = match api {
        ApiKey::Produce | ApiKey::Fetch => Some("responses"),
        ApiKey::DeleteRecords
        | ApiKey::OffsetDelete
        | ApiKey::ListOffsets
        | ApiKey::OffsetCommit
        | ApiKey::TxnOffsetCommit => Some("topics"),
        ApiKey::AddPartitionsToTxn => Some("results_by_topic_v3_and_below"),
        ApiKey::ElectLeaders => Some("replica_election_results"),
        _ => None,
    };
    let is_key = |line: &Line| group == Some(line.list.as_str()) && NAMES.contains(&line.field.as_str());
    lines.iter().filter(|line| !is_key(line)).cloned().collect()
}

/// Returns whether `element` is nested in `above`. The top level has an empty name.
fn is_below(element: &str, above: &str) -> bool {
    let rest = element.strip_prefix(above);
    rest.is_some_and(|rest| !rest.is_empty() && (above.is_empty() || rest.starts_with('.')))
}

fn is_error(line: &Line) -> bool {
    line.field.ends_with("error_code")
}

/// Summarizes one server's lines for an element, without values that vary between runs. If the error code differs,
/// other fields are ignored.
fn words(lines: &[&Line], is_here: bool, is_there: bool) -> Vec<String> {
    if !is_here {
        return vec!["no entry".to_owned()];
    }
    let errors = lines.iter().filter(|line| is_error(line));
    let mut words: Vec<String> = errors.map(|line| word(line)).collect();
    if words.is_empty() && !is_there && lines.iter().all(|line| !line.field.is_empty()) {
        return vec!["an entry".to_owned()];
    }
    if words.is_empty() {
        words = lines.iter().map(|line| word(line)).collect();
    }
    words.sort();
    words.dedup();
    words
}

fn word(line: &Line) -> String {
    let Line { field, value, .. } = line;
    // -1 means "none".
    let is_number = value.parse::<f64>().is_ok() && value != "-1" && !ENUMERATED.contains(&field.as_str());
    match value.as_str() {
        value if field.is_empty() => value.to_owned(),
        _ if NAMES.contains(&field.as_str()) => field.clone(),
        _ if is_number => format!("{field}: a number"),
        value if value.len() > LONGEST_WORD => format!("{field}: something else"),
        value => format!("{field}: {value}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn line(element: &str, field: &str, value: &str) -> Line {
        let list = element.split(['[', ']']).step_by(2).collect();
        Line { element: element.to_owned(), list, field: field.to_owned(), value: value.to_owned() }
    }

    fn kinds(kafka: &[Line], chronik: &[Line]) -> Vec<String> {
        differences(ApiKey::Fetch, kafka, chronik).iter().map(ToString::to_string).collect()
    }

    #[test]
    fn a_kind_is_the_same_for_all_partitions() {
        let response = |codes: [&str; 3]| -> Vec<Line> {
            let of = |(n, code): (usize, &&str)| {
                let element = format!("topics[a].partitions[{n}]");
                let offset = if *code == "NONE" { "3" } else { "-1" };
                [line(&element, "error_code", code), line(&element, "offset", offset)]
            };
            codes.iter().enumerate().flat_map(of).collect()
        };
        let (kafka, chronik) = (response(["NONE", "NONE", "NONE"]), response(["GONE", "NONE", "GONE"]));
        assert_eq!(
            kinds(&kafka, &chronik),
            ["Fetch, topics.partitions: Kafka returns error_code: NONE, Chronik error_code: GONE"]
        );
        assert!(kinds(&kafka, &kafka).is_empty());
    }

    #[test]
    fn consequent_differences_are_skipped() {
        let partition = line("topics[a].partitions[0]", "leader", "1");
        let kafka = [line("topics[a]", "error_code", "NONE"), partition.clone()];
        let chronik = [line("topics[a]", "error_code", "GONE")];
        assert_eq!(
            kinds(&kafka, &chronik),
            ["Fetch, topics: Kafka returns error_code: NONE, Chronik error_code: GONE"]
        );
        let without = [line("topics[a]", "error_code", "NONE")];
        assert_eq!(
            kinds(&kafka, &without),
            ["Fetch, topics.partitions: Kafka returns an entry, Chronik no entry"]
        );
        let none = [Line::missing_response("request timed out".to_owned())];
        assert_eq!(kinds(&kafka, &none), ["Fetch: Kafka returns no entry, Chronik request timed out"]);
    }

    #[test]
    fn numbers_do_not_distinguish_kinds() {
        let group = |state, offset| [line("groups[g]", "state", state), line("groups[g]", "offset", offset)];
        let kind = "Fetch, groups: Kafka returns offset: a number, Chronik offset: a number";
        assert_eq!(kinds(&group("Empty", "3"), &group("Empty", "4")), [kind]);
        let kind =
            "Fetch, groups: Kafka returns offset: -1, state: Empty, Chronik offset: a number, state: Dead";
        assert_eq!(kinds(&group("Empty", "-1"), &group("Dead", "4")), [kind]);
    }
}
