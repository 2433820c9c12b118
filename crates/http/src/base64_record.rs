//! The exact bytes of a record, which routes add with `base64=true`.

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The stored bytes of a record, in Base64.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Base64Record {
    /// The key, if there is one.
    pub key: Option<String>,
    /// The value, if there is one.
    pub value: Option<String>,
    /// The headers in their order, including repeated names.
    pub headers: Vec<Base64Header>,
    /// The number of headers beyond the first 10,000, which are omitted.
    pub headers_omitted: usize,
}

/// A record header, in Base64.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Base64Header {
    /// The name.
    pub name: String,
    /// The value, if there is one.
    pub value: Option<String>,
}

impl Base64Record {
    /// The description of the parameter.
    pub const ABOUT: &str = "Add each record's exact key, value and headers, as the field `base64`";

    /// Encodes a record that has `header_count` headers in all.
    pub fn new<'a>(
        key: Option<&[u8]>,
        value: Option<&[u8]>,
        headers: impl Iterator<Item = (&'a [u8], Option<&'a [u8]>)>,
        header_count: usize,
    ) -> Self {
        let encode = |bytes: &[u8]| BASE64_STANDARD.encode(bytes);
        let headers = Vec::from_iter(
            headers.map(|(name, value)| Base64Header { name: encode(name), value: value.map(encode) }),
        );
        let headers_omitted = header_count.saturating_sub(headers.len());
        Self { key: key.map(encode), value: value.map(encode), headers, headers_omitted }
    }

    /// Returns about how much memory it takes.
    pub fn bytes(&self) -> usize {
        let length = |text: &Option<String>| text.as_ref().map_or(0, String::len);
        let headers =
            self.headers.iter().map(|one| size_of::<Base64Header>() + one.name.len() + length(&one.value));
        length(&self.key) + length(&self.value) + headers.sum::<usize>()
    }
}
