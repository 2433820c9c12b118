//! Serializes byte strings between nodes in one piece. By default `serde` writes them byte by byte, which is slow for
//! large records. The encoding is the same.

use std::fmt;

use serde::de::{Deserializer, Error, Visitor};
use serde::{Deserialize, Serialize, Serializer};

struct Borrowed<'a>(&'a [u8]);

impl Serialize for Borrowed<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_bytes(self.0)
    }
}

struct Owned(Vec<u8>);

impl<'de> Deserialize<'de> for Owned {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct BytesVisitor;
        impl Visitor<'_> for BytesVisitor {
            type Value = Owned;
            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("bytes")
            }
            fn visit_bytes<E: Error>(self, bytes: &[u8]) -> Result<Owned, E> {
                Ok(Owned(bytes.to_vec()))
            }
        }
        deserializer.deserialize_bytes(BytesVisitor)
    }
}

/// For `#[serde(with = "blob")]`.
pub(crate) fn serialize<S: Serializer>(bytes: &Option<Vec<u8>>, serializer: S) -> Result<S::Ok, S::Error> {
    bytes.as_deref().map(Borrowed).serialize(serializer)
}

/// For `#[serde(with = "blob")]`.
pub(crate) fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<Vec<u8>>, D::Error> {
    Ok(Option::<Owned>::deserialize(deserializer)?.map(|Owned(bytes)| bytes))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_encoding_of_bytes_is_unchanged() {
        #[derive(Debug, PartialEq, Serialize, Deserialize)]
        struct Whole(#[serde(with = "crate::blob")] Option<Vec<u8>>);
        for bytes in [None, Some(Vec::new()), Some((0..=255).collect::<Vec<u8>>())] {
            let written = postcard::to_vec(&Whole(bytes.clone())).unwrap();
            assert_eq!(written, postcard::to_vec(&bytes).unwrap());
            assert_eq!(postcard::from_bytes(&written), Ok(Whole(bytes)));
        }
    }
}
