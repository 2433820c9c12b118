//! Matches differences against the documented departures from Kafka.

mod groups;
mod table;

use chronik_protocol::ApiKey;

use crate::differences::Difference;
use crate::lines::{Line, has_error};
use crate::namespace::Namespace;
use crate::requests::{BatchSpec, Flaw};
use crate::template::Exchange;
pub use groups::ASSIGNOR_CHOICE;

/// Matches every error code except `NONE`.
const ANY_ERROR: &str = "any error";
/// Matches all values, for departures that change the whole response and that `when` identifies.
const ANYTHING: &str = "anything";
/// Matches a server that returns no value that the other lacks.
const NOTHING: &str = "nothing";

/// A row of docs/reference/compatibility.md, and the differences that it explains.
pub struct Departure {
    /// The first column of the row.
    pub what: &'static str,
    /// The last column of the row.
    pub why: &'static str,
    rules: &'static [Rule],
}

/// The conditions that a difference must meet, all at once.
struct Rule {
    apis: &'static [ApiKey],
    /// The path in the response is one of these. A trailing `*` matches any suffix.
    paths: &'static [&'static str],
    /// The values that only Kafka returns are among these.
    kafka: &'static [&'static str],
    /// The values that only Chronik returns are among these.
    chronik: &'static [&'static str],
    /// Whether the request is one that the departure applies to.
    when: fn(&Context<'_>) -> bool,
}

/// The request and the responses in which a difference occurred.
pub struct Context<'a> {
    pub kafka: &'a Exchange,
    pub chronik: &'a Exchange,
    /// The history's earlier exchanges with Kafka.
    pub earlier: &'a [Exchange],
    pub batches: &'a [BatchSpec],
    pub namespace: &'a Namespace,
}

impl Departure {
    fn all() -> impl Iterator<Item = &'static Self> {
        table::DEPARTURES.iter().chain(groups::DEPARTURES).chain(Self::diverging()).chain([&ASSIGNOR_CHOICE])
    }

    fn diverging() -> impl Iterator<Item = &'static Self> {
        table::DIVERGING.iter().chain(groups::DIVERGING)
    }

    /// Returns whether the servers' states differ after this departure.
    pub fn diverges(&self) -> bool {
        Self::diverging().any(|departure| departure.what == self.what)
    }

    /// Returns the departure that explains a difference, if any.
    pub fn of(difference: &Difference, context: &Context<'_>) -> Option<&'static Self> {
        Self::all().find(|row| row.rules.iter().any(|rule| rule.matches(difference, context)))
    }
}

impl Rule {
    fn matches(&self, difference: &Difference, context: &Context<'_>) -> bool {
        let is_path = |path: &&str| match path.strip_suffix('*') {
            Some(prefix) => difference.list.starts_with(prefix),
            None => difference.list == *path,
        };
        self.apis.contains(&difference.api)
            && self.paths.iter().any(is_path)
            && are_among(&difference.kafka, self.kafka)
            && are_among(&difference.chronik, self.chronik)
            && (self.when)(context)
    }
}

/// Returns whether all values are allowed. An error code is allowed by its name alone.
fn are_among(values: &[String], allowed: &[&str]) -> bool {
    let is_allowed = |value: &String| match value.split_once("error_code: ") {
        Some((_, code)) => allowed.contains(&code) || code != "NONE" && allowed.contains(&ANY_ERROR),
        None => allowed.contains(&value.as_str()),
    };
    if allowed.contains(&ANYTHING) {
        return true;
    }
    if values.is_empty() { allowed.contains(&NOTHING) } else { values.iter().all(is_allowed) }
}

impl Context<'_> {
    /// Returns whether the request has a field with this value.
    fn requests(&self, field: &str, value: &str) -> bool {
        self.kafka.requests(field, value)
    }

    /// Returns the values of a request field.
    fn requested<'a>(&'a self, field: &'a str) -> impl Iterator<Item = &'a str> {
        self.kafka.request.iter().filter(move |line| line.field == field).map(|line| line.value.as_str())
    }

    /// Returns whether the request's cursor has a negative partition, or a topic that the request does not list.
    fn has_invalid_cursor(&self) -> bool {
        self.requests("cursor.partition_index", "-1")
            || self.requested("cursor.topic_name").any(|topic| !self.requests("name", topic))
    }

    /// Returns whether this exchange names a group for which all earlier joins and commits were rejected, at least
    /// one of them after Kafka had created the group.
    fn names_rejected_group(&self) -> bool {
        let lines = self.kafka.request.iter().chain(&self.kafka.response);
        lines.filter(|line| line.field == "group_id").any(|group| {
            let is_group = |line: &Line| line.field == group.field && line.value == group.value;
            let is_write =
                |line: &Line| matches!(line.field.as_str(), "session_timeout_ms" | "committed_offset");
            let writes = self.earlier.iter().filter(|exchange| {
                exchange.request.iter().any(is_group) && exchange.request.iter().any(is_write)
            });
            let returned = |code: &str| writes.clone().any(|exchange| has_error(&exchange.response, code));
            let rejections =
                ["INCONSISTENT_GROUP_PROTOCOL", "MEMBER_ID_REQUIRED", "OFFSET_METADATA_TOO_LARGE"];
            rejections.into_iter().any(returned) && !returned("NONE")
        })
    }

    /// Returns whether the request's transactional batches differ in producer id or epoch.
    fn has_several_producers(&self) -> bool {
        let batches = self.batches.iter().filter(|batch| batch.transactional);
        let mut producers = batches.map(|batch| batch.producer(self.namespace));
        let first = producers.next();
        producers.any(|producer| Some(producer) != first)
    }

    fn has_flaw(&self, flaw: Flaw) -> bool {
        self.batches.iter().any(|batch| batch.flaw == flaw)
    }
}

/// Returns whether each element in which `field` has `value` also has an error.
fn only_with_error(response: &[Line], field: &str, value: &str) -> bool {
    let succeeded = |element: &str| {
        response
            .iter()
            .any(|line| line.element == element && line.field == "error_code" && line.value == "NONE")
    };
    !response.iter().any(|line| line.field == field && line.value == value && succeeded(&line.element))
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;

    #[test]
    fn every_departure_is_on_the_compatibility_page() {
        let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs/reference/compatibility.md");
        let page = std::fs::read_to_string(path).unwrap();
        let (_, departures) = page.split_once("## Differences from Apache Kafka").unwrap();
        for Departure { what, why, .. } in Departure::all() {
            let (begin, end) = (format!("| {what} |"), format!("| {why} |"));
            assert!(
                departures.lines().any(|row| row.starts_with(&begin) && row.ends_with(&end)),
                "docs/reference/compatibility.md has no row {begin} ... {end}"
            );
        }
    }

    fn is_documented(api: ApiKey, acks: &str, list: &str, kafka: &str, chronik: &str) -> bool {
        let request = vec![Line { field: "acks".to_owned(), value: acks.to_owned(), ..Line::default() }];
        let exchange = Exchange { request, response: Vec::new() };
        let namespace = Namespace::new("x.".to_owned());
        let context = Context {
            kafka: &exchange,
            chronik: &exchange,
            earlier: &[],
            batches: &[],
            namespace: &namespace,
        };
        let (kafka, chronik) = (vec![kafka.to_owned()], vec![chronik.to_owned()]);
        Departure::of(&Difference { api, list: list.to_owned(), kafka, chronik }, &context).is_some()
    }

    #[test]
    fn a_departure_matches_only_its_api_path_and_values() {
        let (api, config) = (ApiKey::CreateTopics, "topics.configs[\"search.enabled\"]");
        assert!(is_documented(api, "", config, "no entry", "an entry"));
        assert!(!is_documented(api, "", config, "an entry", "no entry"));
        assert!(!is_documented(api, "", "topics.configs[\"retention.ms\"]", "no entry", "an entry"));
        assert!(!is_documented(ApiKey::Metadata, "", config, "no entry", "an entry"));
    }

    #[test]
    fn a_departure_matches_only_its_requests() {
        let (path, chronik) = ("responses.partition_responses", "error_code: INVALID_REQUIRED_ACKS");
        assert!(is_documented(ApiKey::Produce, "2", path, "error_code: UNKNOWN_TOPIC_ID", chronik));
        assert!(!is_documented(ApiKey::Produce, "1", path, "error_code: UNKNOWN_TOPIC_ID", chronik));
        assert!(!is_documented(ApiKey::Produce, "2", path, "error_code: NONE", chronik));
    }
}
