//! Topic ids, which each server assigns independently.

use std::collections::BTreeMap;

use chronik_base::Uuid;

/// The ids of topics on one server, by name.
#[derive(Default)]
pub struct Topics(pub BTreeMap<String, Uuid>);

impl Topics {
    /// Returns the topic's id, or an unused id if the topic does not exist.
    pub fn id(&self, name: &str) -> Uuid {
        self.0.get(name).copied().unwrap_or_else(|| {
            let mut id = [0xab; 16];
            id.iter_mut().zip(name.bytes()).for_each(|(byte, own)| *byte = own);
            Uuid(id)
        })
    }

    /// Returns a server-independent label for a topic in a response: its name, or else a description of its id.
    pub fn name(&self, name: &str, id: Uuid) -> String {
        let found = self.0.iter().find(|(_, known)| **known == id);
        match found {
            _ if !name.is_empty() => name.to_owned(),
            Some((name, _)) => format!("id of {name}"),
            None => "id of no topic".to_owned(),
        }
    }
}
