//! Tokens for OAUTHBEARER: a fixed one, a signed one for Amazon MSK, or one from an identity provider by the client credentials grant (RFC 6749, 4.4).
//!
//! A link's properties choose the endpoint, so an error never contains text from its response.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use chronik_auth::{
    ClientTls, MskSigner, SaslClient, SaslClientError, Secret, TlsError, TlsSettings, TrustStore,
};
use chronik_base::{BoxFuture, Timestamp};
use chronik_http_client::{read_body, root_cause};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use reqwest::header::{ACCEPT, CONTENT_TYPE};
use reqwest::{StatusCode, Url};
use serde_json::Value;
use tokio::sync::Mutex as AsyncMutex;
use tokio::time::{Instant, timeout};
use tokio_rustls::rustls::ClientConfig;

use crate::read_secret;

const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
const RESPONSE_BYTES_MAX: usize = 256 << 10;

/// The minimum time between two requests to an endpoint.
const REQUEST_INTERVAL: Duration = Duration::from_secs(1);

/// How long a token that a broker rejected stays in use, at most.
const REJECTED_LIFETIME: Duration = Duration::from_secs(5);

/// The longest that a token is cached.
const LIFETIME_MAX: Duration = Duration::from_secs(24 * 3600);

/// The error codes of RFC 6749, 5.2.
const ERROR_CODES: [&str; 6] = [
    "invalid_request",
    "invalid_client",
    "invalid_grant",
    "unauthorized_client",
    "unsupported_grant_type",
    "invalid_scope",
];

/// The characters that are escaped in a form.
const FORM_ESCAPES: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'*');

/// The OAUTHBEARER settings of a client.
#[derive(Debug)]
pub struct OauthSettings {
    pub(crate) origin: TokenOrigin,
    /// SASL extensions (KIP-342).
    pub(crate) extensions: BTreeMap<String, String>,
}

#[derive(Debug)]
pub(crate) enum TokenOrigin {
    Static(Secret),
    /// The path of a file whose first line is the token.
    File(String),
    Endpoint(Box<TokenEndpoint>),
    Msk(MskSigner),
    Source(Arc<dyn TokenSource>),
}

/// Supplies tokens that the caller stores and renews.
pub trait TokenSource: std::fmt::Debug + Send + Sync {
    /// Returns a current token, or why there is none.
    fn token(self: Arc<Self>) -> BoxFuture<Result<Secret, String>>;
}

#[derive(Debug)]
pub(crate) struct TokenEndpoint {
    pub(crate) url: Url,
    pub(crate) client_id: String,
    pub(crate) client_secret: Secret,
    pub(crate) scope: Option<String>,
    /// Whether the id and the secret are form-encoded. The RFC requires it, but Kafka's clients default to not.
    pub(crate) encodes_credentials: bool,
    /// Defaults to the operating system's trust store.
    pub(crate) trust: Option<TrustStore>,
}

/// Supplies the token for each new connection.
pub(crate) struct TokenProvider {
    settings: Arc<OauthSettings>,
    tls: Option<Arc<ClientConfig>>,
    /// Locked during a request, so that simultaneous connections share it.
    cached: AsyncMutex<Option<CachedToken>>,
}

struct CachedToken {
    token: Result<Secret, String>,
    renew_at: Instant,
    expires_at: Instant,
}

impl CachedToken {
    /// Applies the outcome of a request. The previous token covers an outage of the endpoint until it expires.
    fn renewed(previous: Option<Self>, outcome: Result<(Secret, Duration), String>, now: Instant) -> Self {
        let soon = now + REQUEST_INTERVAL;
        match (outcome, previous) {
            // This is before the connections whose sessions end with the token are replaced.
            (Ok((token, lifetime)), _) => {
                Self { token: Ok(token), renew_at: soon.max(now + lifetime / 2), expires_at: now + lifetime }
            }
            (Err(_), Some(previous)) if previous.expires_at > soon => Self { renew_at: soon, ..previous },
            (Err(problem), _) => Self { token: Err(problem), renew_at: soon, expires_at: now },
        }
    }
}

impl TokenProvider {
    pub(crate) fn new(settings: Arc<OauthSettings>, now_ms: Timestamp) -> Result<Self, TlsError> {
        let tls = match &settings.origin {
            TokenOrigin::Endpoint(endpoint) if endpoint.url.scheme() == "https" => {
                let tls = ClientTls { trust: endpoint.trust.clone(), ..ClientTls::default() };
                Some(tls.load(now_ms)?.config)
            }
            _ => None,
        };
        Ok(Self { settings, tls, cached: AsyncMutex::new(None) })
    }

    /// Returns a current token, or why there is none.
    pub(crate) async fn token(&self) -> Result<Secret, String> {
        let endpoint = match &self.settings.origin {
            TokenOrigin::Static(token) => return Ok(token.clone()),
            TokenOrigin::File(path) => return read_token(path),
            TokenOrigin::Msk(signer) => return Ok(signer.token(crate::timestamp::now_ms())),
            TokenOrigin::Source(source) => return source.clone().token().await,
            TokenOrigin::Endpoint(endpoint) => endpoint,
        };
        let mut cached = self.cached.lock().await;
        if let Some(fresh) = cached.as_ref().filter(|cached| Instant::now() < cached.renew_at) {
            return fresh.token.clone();
        }
        let outcome = match timeout(REQUEST_TIMEOUT, endpoint.post(self.tls.as_deref())).await {
            Ok(Ok((status, body))) => parse_response(status, &body),
            Ok(Err(error)) => Err(format!("{error}; check the URL, and for a private CA https.ca.location")),
            Err(_) => Err(format!("the request timed out after {REQUEST_TIMEOUT:?}; check the URL")),
        };
        let outcome = outcome.map_err(|problem| {
            format!("cannot get a token from sasl.oauthbearer.token.endpoint.url: {problem}")
        });
        let renewed = CachedToken::renewed(cached.take(), outcome, Instant::now());
        cached.insert(renewed).token.clone()
    }

    /// Starts a SASL exchange with `token`, and returns its first message.
    pub(crate) fn start(&self, token: &Secret) -> Result<(SaslClient, Vec<u8>), SaslClientError> {
        SaslClient::with_bearer_extensions(token, &self.settings.extensions)
    }

    /// Renews the token early, because a broker rejected it. The provider may have replaced its keys.
    pub(crate) async fn on_rejected(&self) {
        if let Some(cached) = self.cached.lock().await.as_mut() {
            cached.renew_at = cached.renew_at.min(Instant::now() + REJECTED_LIFETIME);
        }
    }
}

/// Reads the token in the first line of a file.
pub(crate) fn read_token(path: &str) -> Result<Secret, String> {
    read_secret(path).map(|line| Secret::from(line.expose().trim())).map_err(|error| error.to_string())
}

impl TokenEndpoint {
    async fn post(&self, tls: Option<&ClientConfig>) -> io::Result<(StatusCode, Vec<u8>)> {
        let [id, secret] = [self.client_id.as_str(), self.client_secret.expose()]
            .map(|text| if self.encodes_credentials { form_encoded(text) } else { text.to_owned() });
        let scope = self.scope.as_deref().map(|scope| format!("&scope={}", form_encoded(scope)));
        let client = chronik_http_client::builder(tls)?.build().map_err(root_cause)?;
        let request = client
            .post(self.url.clone())
            .basic_auth(id, Some(secret))
            .header(ACCEPT, "application/json")
            .header(CONTENT_TYPE, "application/x-www-form-urlencoded")
            .body(format!("grant_type=client_credentials{}", scope.unwrap_or_default()));
        let mut response = request.send().await.map_err(|error| root_cause(error.without_url()))?;
        let body = read_body(&mut response, RESPONSE_BYTES_MAX).await?;
        Ok((response.status(), body))
    }
}

fn form_encoded(text: &str) -> String {
    utf8_percent_encode(text, FORM_ESCAPES).to_string()
}

/// Returns the token and its lifetime, which is zero if the endpoint states none.
fn parse_response(status: StatusCode, body: &[u8]) -> Result<(Secret, Duration), String> {
    let json: Value = serde_json::from_slice(body).unwrap_or_default();
    let text = |name: &str| json.get(name).and_then(Value::as_str);
    if !status.is_success() {
        let code = ERROR_CODES.into_iter().find(|code| text("error") == Some(*code));
        let code = code.map(|code| format!(" ({code})")).unwrap_or_default();
        return Err(format!("HTTP {status}{code}; check the URL, the client id, its secret and the scope"));
    }
    let token = text("access_token").ok_or("the response is not JSON with an access_token; check the URL")?;
    // Some providers send the number as a string.
    let seconds = json.get("expires_in").and_then(Value::as_u64).or_else(|| text("expires_in")?.parse().ok());
    Ok((Secret::from(token), Duration::from_secs(seconds.unwrap_or(0)).min(LIFETIME_MAX)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lifetimes_are_read_and_bounded() {
        for (field, seconds) in [("300", 300), ("\"300\"", 300), ("-1", 0), ("18446744073709551615", 86_400)]
        {
            let body = format!(r#"{{"access_token":"t","expires_in":{field}}}"#);
            let expected = (Secret::from("t"), Duration::from_secs(seconds));
            assert_eq!(parse_response(StatusCode::OK, body.as_bytes()), Ok(expected));
        }
    }

    #[test]
    fn errors_omit_the_body() {
        for (status, body, expected) in [
            (StatusCode::OK, "private", "not JSON with an access_token"),
            (StatusCode::BAD_REQUEST, r#"{"error":"private"}"#, "HTTP 400 Bad Request;"),
            (StatusCode::UNAUTHORIZED, r#"{"error":"invalid_client","more":"private"}"#, "(invalid_client)"),
        ] {
            let error = parse_response(status, body.as_bytes()).unwrap_err();
            assert!(error.contains(expected) && !error.contains("private"), "{error}");
        }
    }

    #[test]
    fn a_token_outlives_an_outage_until_it_expires() {
        let start = Instant::now();
        let at = |seconds: u64| start + Duration::from_secs(seconds);
        let first = CachedToken::renewed(None, Ok((Secret::from("t"), Duration::from_secs(100))), at(0));
        assert_eq!(first.renew_at, at(50));
        let kept = CachedToken::renewed(Some(first), Err("down".to_owned()), at(60));
        assert_eq!((kept.token.clone(), kept.renew_at), (Ok(Secret::from("t")), at(61)));
        let expired = CachedToken::renewed(Some(kept), Err("down".to_owned()), at(100));
        assert_eq!(expired.token, Err("down".to_owned()));
    }
}
