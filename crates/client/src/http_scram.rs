//! The header parameters of SCRAM over HTTP (RFC 7804), for both the client and the node.

use std::fmt;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;

/// The parameters that follow the mechanism's name in `Authorization` and `WWW-Authenticate`, and that make up
/// `Authentication-Info`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ScramParameters {
    /// The server's identifier of the exchange. The client's first message has none.
    pub sid: Option<String>,
    /// A SCRAM message (RFC 5802).
    pub data: Vec<u8>,
}

impl ScramParameters {
    /// The parameter with which a client requests a session in its final message. The node grants one by naming it in
    /// `Authentication-Info`. It then authenticates further requests on that connection, in place of `data`.
    pub const SESSION: &str = "session";

    /// Parses `sid=ID, data=BASE64`. Values may be quoted, and other parameters such as `realm` are skipped.
    /// Returns `None` if `data` is missing or is not Base64.
    pub fn parse(text: &str) -> Option<Self> {
        let value = |wanted| Self::value(text, wanted);
        Some(Self {
            sid: value("sid").map(str::to_owned),
            data: BASE64_STANDARD.decode(value("data")?).ok()?,
        })
    }

    /// Returns the value of one parameter in a header.
    pub fn value<'a>(text: &'a str, wanted: &str) -> Option<&'a str> {
        let mut pairs = text.split(',').filter_map(|pair| pair.split_once('='));
        let (_, value) = pairs.find(|(name, _)| name.trim().eq_ignore_ascii_case(wanted))?;
        Some(value.trim().trim_matches('"'))
    }
}

impl fmt::Display for ScramParameters {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(sid) = &self.sid {
            write!(f, "sid={sid}, ")?;
        }
        write!(f, "data={}", BASE64_STANDARD.encode(&self.data))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parameters_are_parsed_and_formatted() {
        let first = ScramParameters::parse(r#"realm="a@example.com", DATA="biwsbj11""#).unwrap();
        assert_eq!(first, ScramParameters { sid: None, data: b"n,,n=u".to_vec() });
        let last = ScramParameters { sid: Some("AAAA".to_owned()), data: b"v=ab".to_vec() };
        assert_eq!(last.to_string(), "sid=AAAA, data=dj1hYg==");
        assert_eq!(ScramParameters::parse(&last.to_string()), Some(last));
        for malformed in ["", "sid=AAAA", "data=!", "data"] {
            assert_eq!(ScramParameters::parse(malformed), None, "{malformed}");
        }
    }
}
