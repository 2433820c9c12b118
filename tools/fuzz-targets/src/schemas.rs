//! Fuzzes schemas of every type, and values encoded with them.

use chronik_schemas::{ParsedSchema, ReferencedSchema, SchemaType};

/// Reads `data` as a schema type and four parts separated by byte 255: a schema, another version of it, a schema that
/// both may reference as `other`, and a value. Everything that parses must survive a round trip.
pub fn schemas(data: &[u8]) {
    let Some((first, rest)) = data.split_first() else { return };
    let kind = match first % 3 {
        0 => SchemaType::Avro,
        1 => SchemaType::Json,
        _ => SchemaType::Protobuf,
    };
    let mut parts = rest.splitn(4, |byte| *byte == 255);
    let mut text = || String::from_utf8_lossy(parts.next().unwrap_or_default()).into_owned();
    let (new, old, other) = (text(), text(), text());
    let references = [ReferencedSchema { name: "other".to_owned(), text: other }];
    let references = if references[0].text.is_empty() { &[] } else { &references[..] };
    let Ok(schema) = ParsedSchema::parse(kind, &new, references) else { return };

    let again = ParsedSchema::parse(kind, schema.canonical(), references).expect("the canonical form parses");
    assert_eq!(again.canonical(), schema.canonical());
    let normal = schema.normalized();
    let again = ParsedSchema::parse_stored(kind, &normal, references).expect("the normalized form parses");
    assert_eq!(again.normalized(), normal);

    if let Ok(old) = ParsedSchema::parse_stored(kind, &old, references) {
        let _ = schema.problems_reading(&old);
        let _ = schema.problems_read_by(&old);
    }
    let Ok(value) = schema.decode(parts.next().unwrap_or_default()) else { return };
    if let Ok(bytes) = schema.encode(&value) {
        assert_eq!(schema.decode(&bytes).as_ref(), Ok(&value), "{bytes:?}");
    }
}
