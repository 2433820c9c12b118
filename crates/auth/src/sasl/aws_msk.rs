//! The OAUTHBEARER token of Amazon MSK's IAM access control: a URL that is presigned with AWS Signature Version 4.

use std::fmt::Write;

use base64::prelude::*;
use chronik_base::Timestamp;
use ring::{digest, hmac};
use time::OffsetDateTime;

use crate::Secret;

const ALGORITHM: &str = "AWS4-HMAC-SHA256";
const SERVICE: &str = "kafka-cluster";
const LIFETIME_SECONDS: &str = "900";

/// The credentials of an IAM identity, and the region of its cluster.
#[derive(Clone, Debug)]
pub struct MskSigner {
    /// The region, such as `eu-west-1`.
    pub region: String,
    /// The access key id.
    pub key_id: String,
    /// The secret access key.
    pub secret_key: Secret,
    /// The session token of temporary credentials.
    pub session_token: Option<Secret>,
}

impl MskSigner {
    /// Returns a token that is valid for 15 minutes from `now_ms`.
    pub fn token(&self, now_ms: Timestamp) -> Secret {
        // The brokers log the user agent, which is not signed.
        let url = format!("{}&User-Agent=chronik", self.presigned_url(now_ms));
        Secret::from(BASE64_URL_SAFE_NO_PAD.encode(url))
    }

    fn presigned_url(&self, now_ms: Timestamp) -> String {
        let now = OffsetDateTime::from_unix_timestamp(now_ms / 1_000).unwrap_or(OffsetDateTime::UNIX_EPOCH);
        let date = format!("{:04}{:02}{:02}", now.year(), u8::from(now.month()), now.day());
        let time = format!("{date}T{:02}{:02}{:02}Z", now.hour(), now.minute(), now.second());
        let scope_parts = [&date, &self.region, SERVICE, "aws4_request"];
        let (host, scope) = (format!("kafka.{}.amazonaws.com", self.region), scope_parts.join("/"));
        let credential = format!("{}/{scope}", self.key_id);
        // The canonical query is sorted by name.
        let parameters = [
            ("Action", Some("kafka-cluster:Connect")),
            ("X-Amz-Algorithm", Some(ALGORITHM)),
            ("X-Amz-Credential", Some(&credential)),
            ("X-Amz-Date", Some(&time)),
            ("X-Amz-Expires", Some(LIFETIME_SECONDS)),
            ("X-Amz-Security-Token", self.session_token.as_ref().map(Secret::expose)),
            ("X-Amz-SignedHeaders", Some("host")),
        ];
        let pairs =
            parameters.iter().filter_map(|(name, value)| Some(format!("{name}={}", escaped((*value)?))));
        let query = Vec::from_iter(pairs).join("&");
        let request = format!("GET\n/\n{query}\nhost:{host}\n\nhost\n{}", sha256(""));
        let signed = format!("{ALGORITHM}\n{time}\n{scope}\n{}", sha256(&request));
        let sign = |key: Vec<u8>, text: &str| {
            hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, &key), text.as_bytes()).as_ref().to_vec()
        };
        let key =
            scope_parts.into_iter().fold(format!("AWS4{}", self.secret_key.expose()).into_bytes(), sign);
        format!("https://{host}/?{query}&X-Amz-Signature={}", hex(&sign(key, &signed)))
    }
}

/// Percent-encodes all but the unreserved characters of RFC 3986.
fn escaped(text: &str) -> String {
    text.bytes().fold(String::new(), |mut out, byte| {
        match byte.is_ascii_alphanumeric() || b"-._~".contains(&byte) {
            true => out.push(byte.into()),
            false => drop(write!(out, "%{byte:02X}")),
        }
        out
    })
}

fn sha256(text: &str) -> String {
    hex(digest::digest(&digest::SHA256, text.as_bytes()).as_ref())
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The signatures are those of aws-msk-iam-sasl-signer-python 1.0.2.
    #[test]
    fn the_signature_is_that_of_the_signer_of_aws() {
        for (session_token, signature) in [
            (None, "aabdd0949aed6bb076f1e4d604275606556e8603b37cc408c060be1e1d0bc91f"),
            (Some("a/b+c=="), "664e714a82d84ee825acb3aed8bd81b09891b2d8f2420fad5165a0aa0a5b090b"),
        ] {
            let signer = MskSigner {
                region: "eu-west-1".to_owned(),
                key_id: "AKIDEXAMPLE".to_owned(),
                secret_key: Secret::from("example/secret+key"),
                session_token: session_token.map(Secret::from),
            };
            let url = BASE64_URL_SAFE_NO_PAD.decode(signer.token(1_800_000_000_999).expose()).unwrap();
            let url = String::from_utf8(url).unwrap();
            assert!(
                url.starts_with("https://kafka.eu-west-1.amazonaws.com/?Action=kafka-cluster%3AConnect&")
            );
            assert!(url.ends_with(&format!("&X-Amz-Signature={signature}&User-Agent=chronik")), "{url}");
        }
    }
}
