//! Chooses the message of a file that a JSON value stands for.
//!
//! `"@type"` names the message. Otherwise the field names decide, never the field values: a wrong value must be an
//! error, not a record of another type.

use serde_json::{Map, Value};

use super::TYPE_KEY;
use super::types::{MessageTypes, RootMessage};
use super::well_known::WellKnownType;
use crate::SchemaMismatch;

enum MessageChoice<'a> {
    Named(&'a RootMessage),
    Inferred(&'a RootMessage),
    /// Two of the messages that have all the value's fields.
    Ambiguous(&'a RootMessage, &'a RootMessage),
    /// No top-level message matches.
    Unmatched,
}

impl MessageTypes {
    /// Encodes a value as the message that it stands for. `first` is the first message of the file.
    pub(in crate::protobuf) fn encode_root<'a>(
        &'a self,
        first: &'a RootMessage,
        value: &Value,
    ) -> Result<(&'a RootMessage, Vec<u8>), SchemaMismatch> {
        match self.choose(first, value) {
            MessageChoice::Named(root) => Ok((root, self.encode_typed(&root.name, value, 0)?)),
            MessageChoice::Inferred(root) => Ok((root, self.encode(&root.name, value, 0)?)),
            MessageChoice::Ambiguous(RootMessage { name: one, .. }, RootMessage { name: other, .. }) => {
                Err(SchemaMismatch(format!(
                    "both {one} and {other} have these fields: name the message, as in \"{TYPE_KEY}\": \"{one}\""
                )))
            }
            MessageChoice::Unmatched => {
                let bytes = self.encode(&first.name, value, 0).map_err(|fault| {
                    let SchemaMismatch(reason) = fault.into();
                    SchemaMismatch(reason + &self.remedy(value).unwrap_or_default())
                });
                Ok((first, bytes?))
            }
        }
    }

    /// Adds `"@type"` to a decoded value that could otherwise be encoded as another message.
    pub(in crate::protobuf) fn with_name(
        &self,
        first: &RootMessage,
        root: &RootMessage,
        value: Value,
    ) -> Value {
        let is_well_known = WellKnownType::of(&root.name).is_some();
        if root.name == first.name && !is_well_known {
            return value;
        }
        let needs_name = match self.choose(first, &value) {
            MessageChoice::Inferred(chosen) => chosen.name != root.name,
            MessageChoice::Named(_) | MessageChoice::Ambiguous(..) => true,
            MessageChoice::Unmatched => false,
        };
        if !needs_name {
            return value;
        }
        let mut object = Map::from_iter([(TYPE_KEY.to_owned(), Value::from(root.name.as_str()))]);
        match value {
            Value::Object(fields) if !is_well_known => object.extend(fields),
            value => _ = object.insert("value".to_owned(), value),
        }
        Value::Object(object)
    }

    fn choose<'a>(&'a self, first: &'a RootMessage, value: &Value) -> MessageChoice<'a> {
        let is_well_known = |root: &RootMessage| WellKnownType::of(&root.name).is_some();
        if !is_well_known(first) && self.has_fields(first, value) {
            return MessageChoice::Inferred(first);
        }
        if let Some(url) = value.get(TYPE_KEY).and_then(Value::as_str) {
            // A type URL belongs to the value if the record is itself an `Any`.
            let name = url.rsplit_once('/').filter(|_| !is_well_known(first)).map_or(url, |(_, name)| name);
            if let Some(root) = self.roots.iter().find(|root| root.name == name) {
                return MessageChoice::Named(root);
            }
        }
        let mut top_level = self.roots.iter().take_while(|root| root.indexes.len() == 1);
        if is_well_known(first) {
            // The values of a file like `wrappers.proto` have no field names.
            let root =
                top_level.find(|root| is_well_known(root) && self.encode(&root.name, value, 0).is_ok());
            return root.map_or(MessageChoice::Unmatched, MessageChoice::Inferred);
        }
        let matching = top_level.filter(|root| self.has_fields(root, value)).collect::<Vec<_>>();
        let count = value.as_object().map(Map::len);
        let is_complete = |root: &&RootMessage| self.message(&root.name).map(|one| one.fields.len()) == count;
        let complete = matching.iter().copied().filter(is_complete).collect::<Vec<_>>();
        match if complete.is_empty() { matching.as_slice() } else { complete.as_slice() } {
            [] => MessageChoice::Unmatched,
            [root] => MessageChoice::Inferred(root),
            [one, other, ..] => MessageChoice::Ambiguous(one, other),
        }
    }

    /// Returns whether the value is an object whose keys are all fields of this message.
    fn has_fields(&self, root: &RootMessage, value: &Value) -> bool {
        let both = self.message(&root.name).zip(value.as_object());
        both.is_some_and(|(layout, object)| object.keys().all(|key| layout.named(key).is_some()))
    }

    /// Returns the end of the error message for a value that matches no top-level message.
    fn remedy(&self, value: &Value) -> Option<String> {
        let nested = self.roots.iter().find(|root| self.has_fields(root, value));
        let RootMessage { name, .. } = nested.or_else(|| value.get(TYPE_KEY).and(self.roots.last()))?;
        Some(format!(". To write another message of the schema, name it, as in \"{TYPE_KEY}\": \"{name}\""))
    }
}
