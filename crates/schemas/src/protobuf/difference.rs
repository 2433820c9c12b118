//! Differences between schema versions, in the wording of Confluent's registry. `%s` stands for `new` or `old`: first
//! the reader, then the writer.

use std::fmt;

/// A difference that makes values unreadable.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct Difference {
    pub kind: DifferenceKind,
    /// The location: message and oneof names, and a field number.
    pub path: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum DifferenceKind {
    Package,
    MessageRemoved,
    FieldKind,
    FieldScalarKind,
    FieldNamedType,
    FieldNumericLabel,
    RequiredFieldAdded,
    RequiredFieldRemoved,
    OneofFieldRemoved,
    MultipleFieldsMovedToOneof,
    FieldMovedToExistingOneof,
}

impl fmt::Display for Difference {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (name, before, after) = match self.kind {
            DifferenceKind::Package => (
                "PACKAGE_CHANGED",
                "The package at",
                "in the %s schema does not match the package in the %s schema",
            ),
            DifferenceKind::MessageRemoved => {
                ("MESSAGE_REMOVED", "The %s schema is missing a MESSAGE type at path", "in the %s schema")
            }
            DifferenceKind::FieldKind => (
                "FIELD_KIND_CHANGED",
                "The type of a field at path",
                "in the %s schema does not match the %s schema",
            ),
            DifferenceKind::FieldScalarKind => (
                "FIELD_SCALAR_KIND_CHANGED",
                "The kind of a SCALAR field at path",
                "in the %s schema does not match its kind in the %s schema",
            ),
            DifferenceKind::FieldNamedType => (
                "FIELD_NAMED_TYPE_CHANGED",
                "The type of a MESSAGE field at path",
                "in the %s schema does not match its type in the %s schema",
            ),
            DifferenceKind::FieldNumericLabel => (
                "FIELD_NUMERIC_LABEL_CHANGED",
                "The label for a NUMERIC field at path",
                "in the %s schema does not match its label in the %s schema",
            ),
            DifferenceKind::RequiredFieldAdded => (
                "REQUIRED_FIELD_ADDED",
                "A required field  at path",
                "in the %s schema is missing in the %s schema",
            ),
            DifferenceKind::RequiredFieldRemoved => (
                "REQUIRED_FIELD_REMOVED",
                "The %s schema is missing a required field at path:",
                "in the %s schema",
            ),
            DifferenceKind::OneofFieldRemoved => {
                ("ONEOF_FIELD_REMOVED", "The %s schema is missing a oneof field at path", "in the %s schema")
            }
            DifferenceKind::MultipleFieldsMovedToOneof => (
                "MULTIPLE_FIELDS_MOVED_TO_ONEOF",
                "Multiple fields in the oneof at path",
                "in the %s schema are outside a oneof in the %s schema",
            ),
            DifferenceKind::FieldMovedToExistingOneof => (
                "FIELD_MOVED_TO_EXISTING_ONEOF",
                "A field in the oneof at path",
                "in the %s schema is outside an existing oneof in the %s schema",
            ),
        };
        write!(f, "{{errorType:\"{name}\", description:\"{before} '{}' {after}\"}}", self.path)
    }
}
