//! Schemas that another schema references.

/// A referenced schema.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReferencedSchema {
    /// The reference name: a full type name in Avro, a URL in JSON Schema, an imported file in Protobuf.
    pub name: String,
    /// The schema text.
    pub text: String,
}
