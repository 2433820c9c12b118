//! Request and response headers.

use crate::{ApiKey, Decode, DecodeError, Encode, Reader, Str, Writer};

/// The header of a request: version 1, or 2 (with tagged fields) for flexible versions.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RequestHeader {
    /// The API key, which may be one that Kafka does not define.
    pub api_key: i16,
    /// The version of the request that follows.
    pub api_version: i16,
    /// A client-chosen number that the response echoes.
    pub correlation_id: i32,
    /// The client-supplied client id.
    pub client_id: Option<Str>,
}

impl RequestHeader {
    /// Returns the API key, if Kafka defines it.
    pub fn key(&self) -> Option<ApiKey> {
        ApiKey::from_code(self.api_key)
    }

    fn is_flexible(&self) -> bool {
        self.key().is_some_and(|key| key.is_flexible(self.api_version))
    }

    /// Decodes a header, whose leading fields determine its version. The request body follows.
    ///
    /// # Errors
    /// The bytes are not a valid header.
    pub fn decode(r: &mut Reader) -> Result<Self, DecodeError> {
        let header = Self {
            api_key: r.i16("RequestHeader.api_key")?,
            api_version: r.i16("RequestHeader.api_version")?,
            correlation_id: r.i32("RequestHeader.correlation_id")?,
            // KIP-511: this field uses the classic encoding in every version, so that a broker can respond to an
            // ApiVersions request of an unknown version.
            client_id: r.nullable_string(false, "RequestHeader.client_id")?,
        };
        r.skip_tags(header.is_flexible(), "RequestHeader")?;
        Ok(header)
    }

    /// Encodes the header in the format that its API and version require.
    pub fn encode(&self, w: &mut Writer) {
        w.i16(self.api_key);
        w.i16(self.api_version);
        w.i32(self.correlation_id);
        w.nullable_string(false, self.client_id.as_ref());
        w.no_tags(self.is_flexible());
    }
}

/// The header of a response: version 0, or 1 (with tagged fields) for flexible versions. An ApiVersions response always
/// uses version 0, because the client does not yet know what the broker supports (KIP-511).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ResponseHeader {
    /// The correlation id of the corresponding request.
    pub correlation_id: i32,
}

impl ResponseHeader {
    /// Returns the response header version for `key` at `version`.
    pub const fn version(key: ApiKey, version: i16) -> i16 {
        (key.is_flexible(version) && !matches!(key, ApiKey::ApiVersions)) as i16
    }
}

impl Decode for ResponseHeader {
    fn decode(r: &mut Reader, version: i16) -> Result<Self, DecodeError> {
        let correlation_id = r.i32("ResponseHeader.correlation_id")?;
        r.skip_tags(version >= 1, "ResponseHeader")?;
        Ok(Self { correlation_id })
    }
}

impl Encode for ResponseHeader {
    fn encode(&self, w: &mut Writer, version: i16) {
        w.i32(self.correlation_id);
        w.no_tags(version >= 1);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use bytes::Bytes;

    #[test]
    fn header_format_depends_on_the_version() {
        for (key, version, length) in
            [(ApiKey::Fetch, 11, 12), (ApiKey::Fetch, 12, 13), (ApiKey::SaslHandshake, 1, 12)]
        {
            let header = RequestHeader {
                api_key: key.code(),
                api_version: version,
                correlation_id: 7,
                client_id: Some(Str::from("me")),
            };
            let mut w = Writer::new();
            header.encode(&mut w);
            let bytes = w.into_bytes().unwrap();
            assert_eq!(bytes.len(), length);
            let mut r = Reader::new(bytes);
            assert_eq!(RequestHeader::decode(&mut r), Ok(header));
            assert_eq!(r.remaining(), 0);
        }
        assert_eq!(ResponseHeader::version(ApiKey::Fetch, 12), 1);
        assert_eq!(ResponseHeader::version(ApiKey::ApiVersions, 3), 0);
    }

    #[test]
    fn an_unknown_key_still_yields_its_correlation_id() {
        let bytes = Bytes::from_static(&[0x7f, 0, 0, 3, 0, 0, 0, 9, 0xff, 0xff]);
        let header = RequestHeader::decode(&mut Reader::new(bytes)).unwrap();
        assert_eq!((header.key(), header.correlation_id, header.client_id), (None, 9, None));
    }
}
