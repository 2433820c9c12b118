//! The errors of parsing, comparing and applying schemas.

/// Why a schema is invalid.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct InvalidSchema(pub String);

/// Why a value cannot be encoded or decoded with a schema.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct SchemaMismatch(pub String);

/// Two schemas could not be compared within the limits. They may or may not be compatible.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ComparisonLimit {
    /// The comparison needs more than this many steps.
    #[error("the comparison exceeds the limit of {0} steps")]
    Steps(usize),
    /// The compared types nest more than this many levels deep.
    #[error("the compared types exceed the limit of {0} nested levels")]
    Depth(usize),
    /// A Protobuf comparison involves too many pairs of types, or too many fields.
    #[error("the comparison exceeds the limit on pairs of types and their fields")]
    Pairs,
}
