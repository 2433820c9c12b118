//! What one server calls the things that both servers have.

use chronik_base::Uuid;
use chronik_kafka_comparison::Topics;
use chronik_protocol::Str;

/// A producer id that no server gives.
const NOBODY: i64 = 1 << 40;

/// Names and ids in a history, on one server.
pub struct World {
    /// What the names of all topics, groups and transactional ids begin with, so that each history has its own.
    /// It ends with a dot, which no id has in it.
    prefix: String,
    topics: Topics,
    /// Ids and epochs, in the order in which they were given.
    producers: Vec<(i64, i16)>,
    /// Ids and generations, too.
    members: Vec<(Str, i32)>,
}

impl World {
    pub fn new(prefix: String) -> Self {
        Self { prefix, topics: Topics::default(), producers: Vec::new(), members: Vec::new() }
    }

    /// A name as the server knows it. Names that are no names stay as they are.
    pub fn name(&self, name: &str) -> Str {
        let is_word = !name.is_empty() && name.bytes().all(|byte| byte.is_ascii_lowercase());
        if is_word { Str::from(format!("{}{name}", self.prefix)) } else { Str::from(name) }
    }

    /// Whether a name is one of this history.
    pub fn is_own(&self, name: &str) -> bool {
        name.starts_with(&self.prefix)
    }

    /// A text without what only this server calls so.
    pub fn without_own_names(&self, text: &str) -> String {
        let mut text = text.replace(&self.prefix, "");
        for (n, (id, _)) in self.members.iter().enumerate() {
            text = text.replace(&**id, &format!("member {n}"));
        }
        text
    }

    /// Notes the id of a topic.
    pub fn learn_topic(&mut self, name: &str, id: Uuid) {
        let name = name.strip_prefix(&self.prefix).unwrap_or(name);
        if id != Uuid::ZERO {
            self.topics.0.insert(name.to_owned(), id);
        }
    }

    /// The id that the topic has or had last; of one that never was there, an id that no topic has.
    pub fn topic_id(&self, name: &str) -> Uuid {
        self.topics.id(name)
    }

    /// What a topic id in an answer stands for.
    pub fn topic_name(&self, id: &str) -> String {
        let id: Option<Uuid> = id.parse().ok();
        id.filter(|id| !id.is_zero()).map_or_else(|| "no id".to_owned(), |id| self.topics.name("", id))
    }

    /// Notes a producer that the server told of: a new one, or the new epoch of a known one.
    pub fn learn_producer(&mut self, id: i64, epoch: i16) {
        if id < 0 {
            return;
        }
        match self.producers.iter_mut().find(|(known, _)| *known == id) {
            Some(known) => known.1 = epoch,
            None => self.producers.push((id, epoch)),
        }
    }

    /// A producer's id and last epoch; of one that is not there, an id that nobody has.
    pub fn producer(&self, n: usize) -> (i64, i16) {
        self.producers.get(n).copied().unwrap_or((NOBODY, 0))
    }

    /// What a producer id in an answer stands for.
    pub fn producer_name(&self, id: i64) -> String {
        match self.producers.iter().position(|(known, _)| *known == id) {
            Some(n) => format!("producer {n}"),
            None if id == NOBODY => "producer of nobody".to_owned(),
            None if id < 0 => id.to_string(),
            None => "an unknown producer".to_owned(),
        }
    }

    /// Notes a member that the server told of, and its generation.
    pub fn learn_member(&mut self, id: &Str, generation: i32) {
        if id.is_empty() {
            return;
        }
        match self.members.iter_mut().find(|(known, _)| known == id) {
            Some(known) => known.1 = generation,
            None => self.members.push((id.clone(), generation)),
        }
    }

    /// A member's id and last generation; of one that is not there, an id that nobody has.
    pub fn member(&self, n: usize) -> (Str, i32) {
        self.members.get(n).cloned().unwrap_or((Str::from_static("nobody"), 0))
    }
}
