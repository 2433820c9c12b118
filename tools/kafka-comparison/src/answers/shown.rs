//! Answers as lines that can be compared: each says where in the answer it is, and what is there.

use std::fmt;
use std::ops::Range;

use chronik_base::ErrorCode;

use crate::world::World;

/// Fields that say what an element of a list is about. Its place in the list says nothing: servers keep no
/// order.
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
];
/// Lists whose elements are the same for every history.
const FIXED: &[&str] = &["configs", "synonyms"];
/// Fields that every server fills in for itself.
const OWN: &[&str] = &[
    "throttle_time_ms",
    "error_message",
    "batch_index_error_message",
    "host",
    "port",
    "cluster_id",
    "client_host",
    "session_id",
    "transaction_start_time_ms",
    "node_endpoints",
    "documentation",
];
/// Timestamps within these (2025 to 2100) come from a server's clock. Those in requests are others.
const OWN_TIMES: Range<i64> = 1_735_689_600_000..4_102_444_800_000;

/// One value of an answer.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Line {
    /// The element of a list that it belongs to, as `topics["a"].partitions[0]`. Empty for the answer itself.
    pub element: String,
    /// The same for all topics, partitions and so on, as `topics.partitions`.
    pub list: String,
    /// The field's name. Empty for what is no struct.
    pub field: String,
    pub value: String,
}

impl Line {
    /// What is there instead of an answer.
    pub fn instead(value: String) -> Self {
        Self { value, ..Self::default() }
    }

    /// The line of the field `name` of the same element, whose value is still to come.
    fn at(&self, name: &str) -> Self {
        Self { field: joined(&self.field, name), ..self.clone() }
    }

    /// An element of the list that this field is.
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
struct Node {
    /// The field's name; empty for an element of a list.
    name: String,
    value: Value,
}

#[derive(Debug)]
enum Value {
    Plain(String),
    /// What is between brackets, and whether it is a list.
    Parts(Vec<Node>, bool),
}

/// The lines of an answer, in an order of their own.
pub fn shown(answer: &impl fmt::Debug, world: &World) -> Vec<Line> {
    let text = world.without_own_names(&format!("{answer:#?}"));
    let mut lines = text.lines();
    let mut shown = Vec::new();
    if let Some(node) = lines.next().map(|line| node(line, &mut lines)) {
        node.show(&Line::default(), world, &mut shown);
    }
    shown.sort();
    shown
}

/// The value that begins with `line`.
fn node<'a>(line: &'a str, rest: &mut impl Iterator<Item = &'a str>) -> Node {
    let line = line.trim().trim_end_matches(',');
    let named = line
        .split_once(": ")
        .filter(|(name, _)| name.bytes().all(|b| b == b'_' || b.is_ascii_alphanumeric()));
    let (name, value) = named.unwrap_or(("", line));
    let is_open = value.ends_with(['(', '[', '{']);
    if !is_open {
        return Node { name: name.to_owned(), value: Value::Plain(value.to_owned()) };
    }
    let mut parts = Vec::new();
    while let Some(line) = rest.next() {
        if line.trim().starts_with([')', ']', '}']) {
            break;
        }
        parts.push(node(line, rest));
    }
    let value = match parts.pop() {
        // What is in there counts, and not that it is there.
        Some(only) if value.ends_with('(') && parts.is_empty() => only.value,
        last => {
            parts.extend(last);
            Value::Parts(parts, value == "[")
        }
    };
    Node { name: name.to_owned(), value }
}

impl Node {
    /// A value that has no parts.
    fn plain(&self, name: &str, world: &World) -> Option<String> {
        match &self.value {
            Value::Plain(value) => Some(plain(name, value, world)),
            Value::Parts(..) => None,
        }
    }

    /// What an element of a list is about.
    fn label(&self, world: &World) -> String {
        let Value::Parts(parts, _) = &self.value else { return String::new() };
        let is_name = |part: &&Node| NAMES.contains(&part.name.as_str());
        let names = parts.iter().filter(is_name).filter_map(|part| part.plain(&part.name, world));
        names.filter(|name| name != "\"\"" && name != "no id").collect::<Vec<_>>().join(" ")
    }

    fn show(&self, place: &Line, world: &World, shown: &mut Vec<Line>) {
        if OWN.contains(&self.name.as_str()) {
            return;
        }
        let place = place.at(&self.name);
        match &self.value {
            // An empty list has no lines, as one that is not empty has them only for its elements.
            Value::Plain(value) if value == "[]" => {}
            Value::Plain(value) => shown.push(Line { value: plain(&self.name, value, world), ..place }),
            Value::Parts(parts, false) => parts.iter().for_each(|part| part.show(&place, world, shown)),
            Value::Parts(parts, true) => {
                // Numbers and words have no names to tell them apart.
                let values: Option<Vec<String>> =
                    parts.iter().map(|part| part.plain(&self.name, world)).collect();
                if let Some(mut values) = values {
                    values.sort();
                    shown.push(Line { value: format!("[{}]", values.join(", ")), ..place });
                    return;
                }
                for part in parts {
                    part.show(&place.within(&part.label(world)), world, shown);
                }
            }
        }
    }
}

/// A value in words that mean the same for every server.
fn plain(name: &str, value: &str, world: &World) -> String {
    let code = || value.parse().ok().and_then(ErrorCode::from_code).map(|code| code.name().to_owned());
    let is_own_time = || value.parse().is_ok_and(|time: i64| OWN_TIMES.contains(&time));
    let known = match name {
        "producer_id" | "ongoing_txn_producer_id" => value.parse().ok().map(|id| world.producer_name(id)),
        _ if name.ends_with("error_code") => code(),
        _ if name.ends_with("topic_id") => Some(world.topic_name(value)),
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

    fn lines(answer: &impl fmt::Debug, world: &World) -> Vec<String> {
        shown(answer, world).iter().map(ToString::to_string).collect()
    }

    #[test]
    fn an_answer_is_shown_by_what_it_is_about() {
        let mut world = World::new("x.".to_owned());
        world.learn_topic("a", Uuid([7; 16]));
        let partition = |index, error_code| PartitionProduceResponse {
            index,
            error_code,
            error_message: Some(Str::from("in words")),
            ..Default::default()
        };
        let answer = ProduceResponse {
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
        let shown = lines(&answer, &world);
        let has = |line: &str| shown.iter().any(|shown| shown == line);
        assert!(
            has("responses[\"b\"].partition_responses[1].error_code: UNKNOWN_TOPIC_OR_PARTITION"),
            "{shown:#?}"
        );
        assert!(has("responses[\"b\"].partition_responses[0].error_code: NONE"), "{shown:#?}");
        assert!(has("responses[id of a].topic_id: id of a"), "{shown:#?}");
        assert!(
            !shown.iter().any(|line| line.contains("throttle") || line.contains("in words")),
            "{shown:#?}"
        );
    }

    #[test]
    fn a_server_has_times_of_its_own() {
        let partition = |timestamp| ListOffsetsPartitionResponse { timestamp, ..Default::default() };
        let topic = |name, timestamp| ListOffsetsTopicResponse {
            name: Str::from_static(name),
            partitions: vec![partition(timestamp)],
        };
        let topics = vec![topic("x.a", 1_800_000_000_000), topic("x.b", 1_700_000_000_000)];
        let answer = ListOffsetsResponse { topics, ..Default::default() };
        let shown = lines(&answer, &World::new("x.".to_owned()));
        let has = |line: &str| shown.iter().any(|shown| shown == line);
        assert!(has("topics[\"a\"].partitions[0].timestamp: the server's time"), "{shown:#?}");
        assert!(has("topics[\"b\"].partitions[0].timestamp: 1700000000000"), "{shown:#?}");
    }

    #[test]
    fn a_list_without_names_is_one_value() {
        let partition = PartitionData {
            aborted_transactions: Some(Vec::new()),
            records: Some(vec![Chunk::Bytes(Bytes::from_static(b"these")), Chunk::Bytes(Bytes::new())]),
            ..Default::default()
        };
        let topic = FetchableTopicResponse { partitions: vec![partition], ..Default::default() };
        let answer = FetchResponse { responses: vec![topic], ..Default::default() };
        let shown = shown(&answer, &World::new("x.".to_owned()));
        let of_field = |field: &str| shown.iter().filter(move |line| line.field == field).collect::<Vec<_>>();
        let records = of_field("records");
        assert_eq!((records.len(), records[0].value.as_str()), (1, "[b\"\", b\"these\"]"));
        assert_eq!(records[0].list, "responses.partitions");
        assert!(of_field("aborted_transactions").is_empty(), "{shown:#?}");
    }
}
