//! Flattens responses into comparable lines, each with a path and a value.

use std::fmt;
use std::ops::Range;

use chronik_base::ErrorCode;

use crate::namespace::Namespace;

/// Fields that identify an array element. Its position does not, because the servers do not guarantee an order.
pub const NAMES: &[&str] = &[
    "name",
    "topic",
    "topic_name",
    "topic_id",
    "partition_index",
    "partition",
    "partition_id",
    "index",
    "group_id",
    "key",
    "resource_type",
    "resource_name",
    "transactional_id",
    "producer_id",
    "member_id",
    "user",
    "mechanism",
    "entity_type",
    "entity_name",
    "subtopology_id",
    "status_code",
];
/// Arrays whose elements have the same names in every history.
const FIXED: &[&str] = &["configs", "synonyms"];
/// Fields whose values are server-specific. They are not compared.
const SERVER_SPECIFIC: &[&str] = &[
    "throttle_time_ms",
    "error_message",
    "batch_index_error_message",
    "acknowledge_error_message",
    "status_detail",
    "host",
    "port",
    "cluster_id",
    "client_host",
    "session_id",
    "transaction_start_time_ms",
    "node_endpoints",
    "documentation",
];
/// Timestamps in this range (2025 to 2100) come from a server's clock. Requests never use them.
const SERVER_TIMES: Range<i64> = 1_735_689_600_000..4_102_444_800_000;

/// One value of a response.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Line {
    /// The array element that contains the value, such as `topics["a"].partitions[0]`. Empty for the top level.
    pub element: String,
    /// The element's path without keys, such as `topics.partitions`.
    pub list: String,
    /// The field name. Empty if the value is not in a struct.
    pub field: String,
    pub value: String,
}

impl Line {
    /// Returns the line that stands in for a missing response.
    pub fn missing_response(value: String) -> Self {
        Self { value, ..Self::default() }
    }

    /// Returns a line, still without a value, for the field `name` of the same element.
    fn at(&self, name: &str) -> Self {
        Self { field: joined(&self.field, name), ..self.clone() }
    }

    /// Returns a line for an element of this array field.
    fn within(&self, label: &str) -> Self {
        let list = joined(&self.list, &self.field);
        let is_fixed = FIXED.contains(&self.field.as_str());
        Self {
            element: format!("{}[{label}]", joined(&self.element, &self.field)),
            list: if is_fixed { format!("{list}[{label}]") } else { list },
            ..Self::default()
        }
    }
}

impl fmt::Display for Line {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let place = joined(&self.element, &self.field);
        write!(f, "{place}{}{}", if place.is_empty() { "" } else { ": " }, self.value)
    }
}

fn joined(path: &str, name: &str) -> String {
    let between = if path.is_empty() || name.is_empty() { "" } else { "." };
    format!("{path}{between}{name}")
}

/// A value as `{:#?}` prints it.
#[derive(Debug)]
struct DebugNode {
    /// The field name. Empty for an array element.
    name: String,
    value: Value,
}

#[derive(Debug)]
enum Value {
    Plain(String),
    /// The values between brackets, and whether they form an array.
    Parts(Vec<DebugNode>, bool),
}

/// Returns the sorted lines of a response.
pub fn flatten(response: &impl fmt::Debug, namespace: &Namespace) -> Vec<Line> {
    let text = namespace.without_own_names(&format!("{response:#?}"));
    let mut lines = text.lines();
    let mut flat = Vec::new();
    if let Some(node) = lines.next().map(|line| node(line, &mut lines)) {
        node.show(&Line::default(), namespace, &mut flat);
    }
    flat.sort();
    flat
}

/// Returns whether a response contains this error code.
pub fn has_error(response: &[Line], code: &str) -> bool {
    response.iter().any(|line| line.field.ends_with("error_code") && line.value == code)
}

/// Parses the value that starts at `line`.
fn node<'a>(line: &'a str, rest: &mut impl Iterator<Item = &'a str>) -> DebugNode {
    let line = line.trim().trim_end_matches(',');
    let named = line
        .split_once(": ")
        .filter(|(name, _)| name.bytes().all(|b| b == b'_' || b.is_ascii_alphanumeric()));
    let (name, value) = named.unwrap_or(("", line));
    let is_open = value.ends_with(['(', '[', '{']);
    if !is_open {
        return DebugNode { name: name.to_owned(), value: Value::Plain(value.to_owned()) };
    }
    let mut parts = Vec::new();
    while let Some(line) = rest.next() {
        if line.trim().starts_with([')', ']', '}']) {
            break;
        }
        parts.push(node(line, rest));
    }
    let value = match parts.pop() {
        // Unwrap `Some` and newtypes.
        Some(only) if value.ends_with('(') && parts.is_empty() => only.value,
        last => {
            parts.extend(last);
            Value::Parts(parts, value == "[")
        }
    };
    DebugNode { name: name.to_owned(), value }
}

impl DebugNode {
    /// Returns the normalized value if it is a scalar.
    fn plain(&self, name: &str, namespace: &Namespace) -> Option<String> {
        match &self.value {
            Value::Plain(value) => Some(plain(name, value, namespace)),
            Value::Parts(..) => None,
        }
    }

    /// Returns the key of an array element.
    fn label(&self, namespace: &Namespace) -> String {
        let Value::Parts(parts, _) = &self.value else { return String::new() };
        let is_name = |part: &&DebugNode| NAMES.contains(&part.name.as_str());
        let names = parts.iter().filter(is_name).filter_map(|part| part.plain(&part.name, namespace));
        names.filter(|name| name != "\"\"" && name != "no id").collect::<Vec<_>>().join(" ")
    }

    fn show(&self, place: &Line, namespace: &Namespace, flat: &mut Vec<Line>) {
        if SERVER_SPECIFIC.contains(&self.name.as_str()) {
            return;
        }
        let place = place.at(&self.name);
        match &self.value {
            // Only elements produce lines, so an empty array has none.
            Value::Plain(value) if value == "[]" => {}
            Value::Plain(value) => flat.push(Line { value: plain(&self.name, value, namespace), ..place }),
            Value::Parts(parts, false) => parts.iter().for_each(|part| part.show(&place, namespace, flat)),
            Value::Parts(parts, true) => {
                // Scalars have no keys, so their array is compared as one value.
                let values: Option<Vec<String>> =
                    parts.iter().map(|part| part.plain(&self.name, namespace)).collect();
                if let Some(mut values) = values {
                    values.sort();
                    flat.push(Line { value: format!("[{}]", values.join(", ")), ..place });
                    return;
                }
                for part in parts {
                    part.show(&place.within(&part.label(namespace)), namespace, flat);
                }
            }
        }
    }
}

/// Converts a value to a server-independent form.
fn plain(name: &str, value: &str, namespace: &Namespace) -> String {
    let code = || value.parse().ok().and_then(ErrorCode::from_code).map(|code| code.name().to_owned());
    let is_own_time = || value.parse().is_ok_and(|time: i64| SERVER_TIMES.contains(&time));
    let known = match name {
        "producer_id" | "ongoing_txn_producer_id" => value.parse().ok().map(|id| namespace.producer_name(id)),
        _ if name.ends_with("error_code") => code(),
        _ if name.ends_with("topic_id") => Some(namespace.topic_name(value)),
        _ if name.ends_with("timestamp") && is_own_time() => Some("the server's time".to_owned()),
        _ => None,
    };
    known.unwrap_or_else(|| value.to_owned())
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use chronik_base::{Chunk, Uuid};
    use chronik_protocol::Str;
    use chronik_protocol::messages::fetch::{FetchResponse, FetchableTopicResponse, PartitionData};
    use chronik_protocol::messages::list_offsets::{
        ListOffsetsPartitionResponse, ListOffsetsResponse, ListOffsetsTopicResponse,
    };
    use chronik_protocol::messages::produce::{
        PartitionProduceResponse, ProduceResponse, TopicProduceResponse,
    };

    use super::*;

    fn lines(response: &impl fmt::Debug, namespace: &Namespace) -> Vec<String> {
        flatten(response, namespace).iter().map(ToString::to_string).collect()
    }

    #[test]
    fn elements_are_labelled_by_their_keys() {
        let mut namespace = Namespace::new("x.".to_owned());
        namespace.learn_topic("a", Uuid([7; 16]));
        let partition = |index, error_code| PartitionProduceResponse {
            index,
            error_code,
            error_message: Some(Str::from("in words")),
            ..Default::default()
        };
        let response = ProduceResponse {
            responses: vec![
                TopicProduceResponse {
                    name: Str::from("x.b"),
                    topic_id: Uuid::ZERO,
                    partition_responses: vec![partition(1, 3), partition(0, 0)],
                },
                TopicProduceResponse { topic_id: Uuid([7; 16]), ..Default::default() },
            ],
            throttle_time_ms: 5,
            ..Default::default()
        };
        let flat = lines(&response, &namespace);
        let has = |line: &str| flat.iter().any(|flat| flat == line);
        assert!(
            has("responses[\"b\"].partition_responses[1].error_code: UNKNOWN_TOPIC_OR_PARTITION"),
            "{flat:#?}"
        );
        assert!(has("responses[\"b\"].partition_responses[0].error_code: NONE"), "{flat:#?}");
        assert!(has("responses[id of a].topic_id: id of a"), "{flat:#?}");
        assert!(!flat.iter().any(|line| line.contains("throttle") || line.contains("in words")), "{flat:#?}");
    }

    #[test]
    fn server_timestamps_are_normalized() {
        let partition = |timestamp| ListOffsetsPartitionResponse { timestamp, ..Default::default() };
        let topic = |name, timestamp| ListOffsetsTopicResponse {
            name: Str::from_static(name),
            partitions: vec![partition(timestamp)],
        };
        let topics = vec![topic("x.a", 1_800_000_000_000), topic("x.b", 1_700_000_000_000)];
        let response = ListOffsetsResponse { topics, ..Default::default() };
        let flat = lines(&response, &Namespace::new("x.".to_owned()));
        let has = |line: &str| flat.iter().any(|flat| flat == line);
        assert!(has("topics[\"a\"].partitions[0].timestamp: the server's time"), "{flat:#?}");
        assert!(has("topics[\"b\"].partitions[0].timestamp: 1700000000000"), "{flat:#?}");
    }

    #[test]
    fn an_array_of_scalars_is_one_value() {
        let partition = PartitionData {
            aborted_transactions: Some(Vec::new()),
            records: Some(vec![Chunk::Bytes(Bytes::from_static(b"these")), Chunk::Bytes(Bytes::new())]),
            ..Default::default()
        };
        let topic = FetchableTopicResponse { partitions: vec![partition], ..Default::default() };
        let response = FetchResponse { responses: vec![topic], ..Default::default() };
        let flat = flatten(&response, &Namespace::new("x.".to_owned()));
        let of_field = |field: &str| flat.iter().filter(move |line| line.field == field).collect::<Vec<_>>();
        let records = of_field("records");
        assert_eq!((records.len(), records[0].value.as_str()), (1, "[b\"\", b\"these\"]"));
        assert_eq!(records[0].list, "responses.partitions");
        assert!(of_field("aborted_transactions").is_empty(), "{flat:#?}");
    }
}
