//! Topics, to which each server gives ids of its own.

use std::collections::BTreeMap;

use chronik_base::Uuid;

/// The ids of topics on one server, by name.
#[derive(Default)]
pub struct Topics(pub BTreeMap<String, Uuid>);

impl Topics {
    /// The topic's id; of a topic that is not there, one that no topic has.
    pub fn id(&self, name: &str) -> Uuid {
        self.0.get(name).copied().unwrap_or_else(|| {
            let mut id = [0xab; 16];
            id.iter_mut().zip(name.bytes()).for_each(|(byte, own)| *byte = own);
            Uuid(id)
        })
    }

    /// What an answer calls a topic: its name, or else what its id stands for, which each server answers in the
    /// same words.
    pub fn name(&self, name: &str, id: Uuid) -> String {
        let found = self.0.iter().find(|(_, known)| **known == id);
        match found {
            _ if !name.is_empty() => name.to_owned(),
            Some((name, _)) => format!("id of {name}"),
            None => "id of no topic".to_owned(),
        }
    }
}
