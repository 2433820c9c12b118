//! What a top-level field accepts, for input that has no types of its own, such as CSV.

use std::collections::HashMap;

/// The JSON values that a field accepts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct FieldForm {
    /// Whether text such as `007` or `true` stands for a string.
    pub is_text: bool,
    /// Whether `null` is a value. Otherwise a field without a value is omitted.
    pub is_nullable: bool,
    /// Whether a number is encoded as an integer, however it is written.
    pub is_integer: bool,
    /// Whether a number stands for days since 1970.
    pub is_date: bool,
}

/// The forms by field name. A Protobuf field has two names.
pub type FieldForms = HashMap<String, FieldForm>;

#[cfg(test)]
mod tests {
    use crate::{ParsedSchema, SchemaType};

    #[test]
    fn each_language_names_its_text_and_nullable_fields() {
        let avro = r#"{"type":"record","name":"R","fields":[{"name":"zip","type":"string"},
            {"name":"n","type":["null","long"]},{"name":"either","type":["int","string"]},
            {"name":"price","type":{"type":"bytes","logicalType":"decimal","precision":4}}]}"#;
        let json = r##"{"allOf":[{"$ref":"#/$defs/r"}],"$defs":{"r":{"type":"object","properties":{"zip":{"type":"string"},
            "n":{"type":["null","integer"],"enum":[1,null]},"either":{},"price":{"type":"number"}}}}}"##;
        let protobuf = r#"syntax = "proto3"; import "google/protobuf/wrappers.proto";
            message R { google.protobuf.StringValue zip_code = 1; int64 n = 2; repeated string tags = 3; }"#;
        for (kind, text, expected) in [
            (SchemaType::Avro, avro, "either:text n:null price: zip:text"),
            (SchemaType::Json, json, "either:text n:null price: zip:text"),
            (SchemaType::Protobuf, protobuf, "n: tags: zipCode:text zip_code:text"),
            (SchemaType::Avro, "\"string\"", ""),
        ] {
            let forms = ParsedSchema::parse(kind, text, &[]).unwrap().field_forms();
            let mut found = Vec::from_iter(forms.iter().map(|(name, form)| {
                let flag = |is_set, word| if is_set { word } else { "" };
                format!("{name}:{}{}", flag(form.is_text, "text"), flag(form.is_nullable, "null"))
            }));
            found.sort();
            assert_eq!(found.join(" "), expected, "{kind:?}");
        }
    }
}
