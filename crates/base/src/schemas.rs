//! Schema references in records, and the interface for looking them up.

use std::fmt;

use crate::BoxFuture;

/// How a record identifies its schema.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum SchemaName {
    /// By its registry id.
    Id(i32),
    /// By its content-derived GUID.
    Guid(SchemaGuid),
}

/// A schema identifier that is the same in every registry: a digest of the whole schema except its type.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct SchemaGuid([u8; 16]);

/// The subjects under which a record's schema may be registered.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum SchemaSubjects {
    /// Exactly this subject.
    One(String),
    /// Any subject with this prefix.
    StartingWith(String),
    /// Any subject.
    Any,
}

/// Looks up registered schemas.
pub trait SchemaLookup: Send + Sync + 'static {
    /// Returns whether a schema is registered under one of these subjects, according to the local state. Does not wait.
    fn has(&self, schema: SchemaName, subjects: &SchemaSubjects) -> bool;

    /// Checks several schemas, after catching up with every registration that preceded this call.
    ///
    /// # Errors
    /// The reason why the lookup is currently unavailable.
    fn find(&self, lookups: Vec<(SchemaName, SchemaSubjects)>) -> BoxFuture<Result<Vec<bool>, String>>;
}

impl From<[u8; 16]> for SchemaGuid {
    fn from(bytes: [u8; 16]) -> Self {
        Self(bytes)
    }
}

impl SchemaGuid {
    /// Parses a GUID, with or without dashes.
    pub fn parse(text: &str) -> Option<Self> {
        let digits: String = text.chars().filter(|c| *c != '-').collect();
        if digits.len() != 32 || !digits.bytes().all(|digit| digit.is_ascii_hexdigit()) {
            return None;
        }
        u128::from_str_radix(&digits, 16).ok().map(|number| Self(number.to_be_bytes()))
    }
}

/// Formats the GUID as a UUID.
impl fmt::Display for SchemaGuid {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (at, byte) in self.0.iter().enumerate() {
            let dash = if matches!(at, 4 | 6 | 8 | 10) { "-" } else { "" };
            write!(f, "{dash}{byte:02x}")?;
        }
        Ok(())
    }
}

impl fmt::Debug for SchemaGuid {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl fmt::Display for SchemaName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Id(id) => write!(f, "schema {id}"),
            Self::Guid(guid) => write!(f, "schema {guid}"),
        }
    }
}

impl fmt::Display for SchemaSubjects {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::One(subject) => write!(f, "subject {subject}"),
            Self::StartingWith(first) => write!(f, "a subject with the prefix {first}"),
            Self::Any => f.write_str("the registry"),
        }
    }
}
