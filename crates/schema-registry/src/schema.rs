//! A registered schema: its text, references, metadata and rules.

use chronik_base::SchemaGuid;
use chronik_schemas::SchemaType;
use md5::{Digest as _, Md5};

use crate::contract::{Metadata, Reference, RuleSet};

/// A registered schema, which versions of several subjects may share.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Schema {
    pub(crate) kind: SchemaType,
    pub(crate) text: Box<str>,
    pub(crate) references: Box<[Reference]>,
    pub(crate) metadata: Option<Box<Metadata>>,
    pub(crate) rules: Option<Box<RuleSet>>,
    pub(crate) guid: SchemaGuid,
    /// The size of the text, references, metadata and rules, in bytes.
    pub(crate) size: usize,
}

impl Schema {
    pub(crate) fn new(
        kind: SchemaType,
        text: impl Into<Box<str>>,
        references: Vec<Reference>,
        metadata: Option<Metadata>,
        rules: Option<RuleSet>,
    ) -> Self {
        let text = text.into();
        let mut hash = Md5::new();
        let mut size = 0;
        let mut add = |bytes: &[u8]| {
            size += bytes.len();
            hash.update(bytes);
        };
        add(text.as_bytes());
        for reference in &references {
            add(reference.name.as_bytes());
            add(reference.subject.as_bytes());
            add(&reference.version.to_be_bytes());
        }
        // Absent and empty hash differently.
        if let Some(metadata) = &metadata {
            add(&[1]);
            metadata.digest(&mut add);
        }
        if let Some(rules) = &rules {
            add(&[1]);
            rules.digest(&mut add);
        }
        Self {
            kind,
            text,
            references: references.into(),
            metadata: metadata.map(Box::new),
            rules: rules.map(Box::new),
            guid: <[u8; 16]>::from(hash.finalize()).into(),
            size,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_guid_is_the_digest_in_the_form_of_a_uuid() {
        let schema = Schema::new(SchemaType::Avro, "", Vec::new(), None, None);
        assert_eq!(schema.guid.to_string(), "d41d8cd9-8f00-b204-e980-0998ecf8427e");
        assert_eq!(SchemaGuid::parse("d41d8cd98f00b204e9800998ecf8427e"), Some(schema.guid));
        assert_eq!(SchemaGuid::parse(&schema.guid.to_string()), Some(schema.guid));
        assert_eq!([SchemaGuid::parse("d41d"), SchemaGuid::parse(&"+".repeat(32))], [None, None]);
    }

    #[test]
    fn empty_metadata_differ_from_none() {
        let of = |metadata| Schema::new(SchemaType::Avro, "x", Vec::new(), metadata, None).guid;
        assert_ne!(of(None), of(Some(Metadata::default())));
    }
}
