//! Identifies the schema of a key or value. Serializers put it in a prefix or a record header.

use std::borrow::Cow;

use chronik_base::SchemaName;

use crate::record::Record;

/// Magic byte before a schema id.
const MAGIC_ID: u8 = 0;
/// Magic byte before a schema GUID.
const MAGIC_GUID: u8 = 1;

/// A part of a record that a schema can describe.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum RecordPart {
    /// Its key.
    Key,
    /// Its value.
    Value,
}

/// A payload and its writer schema.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct WrittenBy<'a> {
    /// The schema.
    pub schema: SchemaName,
    /// The payload. In Protobuf it starts with the message's index in the schema file.
    pub bytes: Cow<'a, [u8]>,
}

impl RecordPart {
    /// `key` or `value`.
    pub fn name(self) -> &'static str {
        match self {
            Self::Key => "key",
            Self::Value => "value",
        }
    }

    /// Returns the name of the header that identifies this part's schema.
    pub fn schema_header(self) -> &'static str {
        match self {
            Self::Key => "__key_schema_id",
            Self::Value => "__value_schema_id",
        }
    }
}

impl<'a> Record<'a> {
    /// The bytes of a part.
    pub fn part(&self, part: RecordPart) -> Option<&'a [u8]> {
        match part {
            RecordPart::Key => self.key,
            RecordPart::Value => self.value,
        }
    }

    /// Returns the writer schema of a part, or `None` if it names none.
    pub fn schema_of(&self, part: RecordPart) -> Option<SchemaName> {
        let bytes = self.part(part)?;
        self.naming_header(part).map_or_else(|| id_in(bytes), name_in).map(|(schema, _)| schema)
    }

    /// Returns the writer schema of a part, with its payload.
    pub fn written_by(&self, part: RecordPart) -> Option<WrittenBy<'a>> {
        written_by(self.part(part)?, self.naming_header(part))
    }

    /// The header that names the schema of a part.
    fn naming_header(&self, part: RecordPart) -> Option<&'a [u8]> {
        self.headers.find_last(part.schema_header().as_bytes())?.value
    }
}

/// [`Record::written_by`] for a part's bytes and the value of its schema header, if any. The header takes precedence
/// over the prefix.
pub fn written_by<'a>(bytes: &'a [u8], header: Option<&[u8]>) -> Option<WrittenBy<'a>> {
    let Some(header) = header else {
        let (schema, rest) = id_in(bytes)?;
        return Some(WrittenBy { schema, bytes: Cow::Borrowed(rest) });
    };
    let (schema, rest) = name_in(header)?;
    let bytes = if rest.is_empty() { Cow::Borrowed(bytes) } else { Cow::Owned([rest, bytes].concat()) };
    Some(WrittenBy { schema, bytes })
}

/// Parses the schema from a header value, and returns the remaining bytes too.
fn name_in(header: &[u8]) -> Option<(SchemaName, &[u8])> {
    match header.split_first()? {
        (&MAGIC_GUID, guid) => {
            let (guid, rest) = guid.split_first_chunk()?;
            Some((SchemaName::Guid((*guid).into()), rest))
        }
        _ => id_in(header),
    }
}

/// Parses a zero byte followed by a 4-byte schema id.
fn id_in(bytes: &[u8]) -> Option<(SchemaName, &[u8])> {
    let (head, rest) = bytes.split_first_chunk::<5>()?;
    let [MAGIC_ID, id @ ..] = head else { return None };
    // Ids start at 1. A small 8-byte number would parse as id 0.
    Some(i32::from_be_bytes(*id)).filter(|id| *id > 0).map(|id| (SchemaName::Id(id), rest))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn schemas_are_named_in_front_or_in_a_header() {
        let by = |schema, bytes: &'static [u8]| Some(WrittenBy { schema, bytes: Cow::Borrowed(bytes) });
        let (id, guid) = (SchemaName::Id(258), SchemaName::Guid([7; 16].into()));
        assert_eq!(written_by(b"\0\0\0\x01\x02ab", None), by(id, b"ab"));
        let in_header = [&[1][..], &[7; 16]].concat();
        assert_eq!(written_by(b"ab", Some(&in_header)), by(guid, b"ab"));
        // The Protobuf serializer also puts the message index there.
        let with_index = [&in_header[..], &[2, 0]].concat();
        assert_eq!(written_by(b"ab", Some(&with_index)), by(guid, b"\x02\0ab"));
        assert_eq!(written_by(b"ab", Some(&in_header[..16])), None);
        assert_eq!(written_by(b"\0\0\0\0\x07", Some(b"\0\0\0\x01\x02")), by(id, b"\0\0\0\0\x07"));
        for other in [&b""[..], b"\0\0\0\x01", b"{\"a\":1}", &7_i64.to_be_bytes(), &(-7_i64).to_be_bytes()] {
            assert_eq!(written_by(other, None), None, "{other:?}");
            assert_eq!(written_by(b"\0\0\0\x01\x02", Some(other)), None, "{other:?}");
        }
    }
}
