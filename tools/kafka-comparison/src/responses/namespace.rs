//! Maps the resources of a history to one server's names and ids.

use std::collections::BTreeMap;

use chronik_base::Uuid;
use chronik_kafka_comparison::Topics;
use chronik_protocol::Str;
use chronik_protocol::messages::consumer_group_heartbeat::TopicPartitions;
use chronik_protocol::messages::streams_group_heartbeat::TaskIds;

/// A producer id that is never assigned.
const UNASSIGNED_PRODUCER: i64 = 1 << 40;

/// What a member of a consumer, share or Streams group last received.
#[derive(Clone, Default)]
pub struct MemberState {
    /// 0 outside the group.
    pub epoch: i32,
    pub partitions: Vec<TopicPartitions>,
    pub tasks: Vec<TaskIds>,
    /// The epoch of its next request in a share session.
    pub session_epoch: i32,
    /// The first and last offset of each acquired range.
    pub acquired: Vec<(i64, i64)>,
}

/// The names and ids of a history on one server.
#[derive(Default)]
pub struct Namespace {
    /// Prefixes all topic names, group ids and transactional ids, to isolate histories. It ends with a dot, which no
    /// generated id contains.
    prefix: String,
    topics: Topics,
    /// Producer ids and epochs, in order of assignment.
    producers: Vec<(i64, i16)>,
    /// Member ids and generations, in order of assignment.
    members: Vec<(Str, i32)>,
    /// By group and member, for members that choose their own ids.
    pub member_states: BTreeMap<(&'static str, &'static str), MemberState>,
    /// Identifies the first Streams topology that the server accepted.
    pub topology: Option<usize>,
    /// The latest subscription id of each client instance.
    pub subscriptions: BTreeMap<u8, i32>,
}

impl Namespace {
    pub fn new(prefix: String) -> Self {
        Self { prefix, ..Self::default() }
    }

    /// Returns the name to send to the server. Names that a prefix would make valid or ordinary get none.
    pub fn name(&self, name: &str) -> Str {
        let is_shared = matches!(name, "" | ".") || name.starts_with("__");
        if is_shared { Str::from(name) } else { Str::from(format!("{}{name}", self.prefix)) }
    }

    pub fn names(&self, names: &[&str]) -> Vec<Str> {
        names.iter().map(|name| self.name(name)).collect()
    }

    /// Returns a regex that applies `pattern` to this history's names.
    pub fn regex(&self, pattern: &str) -> Str {
        Str::from(format!("{}{pattern}", self.prefix.replace('.', r"\.")))
    }

    /// Returns the id of one of this history's client instances.
    pub fn client_instance_id(&self, n: u8) -> Uuid {
        let own = u128::from(crc32c::crc32c(self.prefix.as_bytes()));
        Uuid((1 << 120 | own << 8 | u128::from(n)).to_be_bytes())
    }

    /// Returns the address that this history's `ip` quotas are for.
    pub fn quota_address(&self) -> Str {
        let [a, b, c, _] = crc32c::crc32c(self.prefix.as_bytes()).to_be_bytes();
        Str::from(format!("10.{a}.{b}.{c}"))
    }

    /// Returns whether a name belongs to this history.
    pub fn is_own(&self, name: &str) -> bool {
        name.starts_with(&self.prefix)
    }

    /// Removes the prefix and replaces member ids with their indexes.
    pub fn without_own_names(&self, text: &str) -> String {
        let mut text = text.replace(&self.prefix, "");
        for (n, (id, _)) in self.members.iter().enumerate() {
            text = text.replace(&**id, &format!("member {n}"));
        }
        text
    }

    /// Records the id of a topic.
    pub fn learn_topic(&mut self, name: &str, id: Uuid) {
        let name = name.strip_prefix(&self.prefix).unwrap_or(name);
        if id != Uuid::ZERO {
            self.topics.0.insert(name.to_owned(), id);
        }
    }

    /// Returns the topic's latest id, or an unused id if the topic never existed.
    pub fn topic_id(&self, name: &str) -> Uuid {
        self.topics.id(name)
    }

    /// Returns a server-independent label for a topic id.
    pub fn topic_name(&self, id: &str) -> String {
        let id: Option<Uuid> = id.parse().ok();
        id.filter(|id| !id.is_zero()).map_or_else(|| "no id".to_owned(), |id| self.topics.name("", id))
    }

    /// Records a new producer, or the new epoch of a known one.
    pub fn learn_producer(&mut self, id: i64, epoch: i16) {
        if id < 0 {
            return;
        }
        match self.producers.iter_mut().find(|(known, _)| *known == id) {
            Some(known) => known.1 = epoch,
            None => self.producers.push((id, epoch)),
        }
    }

    /// Returns a producer's id and latest epoch, or an unassigned id if there is no such producer.
    pub fn producer(&self, n: usize) -> (i64, i16) {
        self.producers.get(n).copied().unwrap_or((UNASSIGNED_PRODUCER, 0))
    }

    /// Returns a server-independent label for a producer id.
    pub fn producer_name(&self, id: i64) -> String {
        match self.producers.iter().position(|(known, _)| *known == id) {
            Some(n) => format!("producer {n}"),
            None if id == UNASSIGNED_PRODUCER => "the unassigned producer".to_owned(),
            None if id < 0 => id.to_string(),
            None => "an unknown producer".to_owned(),
        }
    }

    /// Records a member and its generation.
    pub fn learn_member(&mut self, id: &Str, generation: i32) {
        if id.is_empty() {
            return;
        }
        match self.members.iter_mut().find(|(known, _)| known == id) {
            Some(known) => known.1 = generation,
            None => self.members.push((id.clone(), generation)),
        }
    }

    /// Returns a member's id and latest generation, or an unassigned id if there is no such member.
    pub fn member(&self, n: usize) -> (Str, i32) {
        self.members.get(n).cloned().unwrap_or((Str::from_static("unknown"), 0))
    }
}
