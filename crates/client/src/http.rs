//! JSON over HTTP, which a node serves on the same port as the Kafka protocol. Each request uses its own connection,
//! unless it continues a SCRAM session.
//!
//! A SCRAM login authenticates with SCRAM (RFC 7804) and never sends its password. Only a PLAIN login uses Basic.
//! A GSSAPI login sends a Kerberos ticket with each request (`Negotiate`, RFC 4559).

use std::error::Error;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use bytes::Bytes;
use chronik_auth::{KerberosLogin, Mechanism, Secret};
use chronik_http_client::{read_body, root_cause};
use reqwest::header::{AUTHORIZATION, CONNECTION, CONTENT_TYPE, HeaderMap, WWW_AUTHENTICATE};
use reqwest::{Method, StatusCode, Url};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;
use tokio::time::{sleep, timeout};
use tower::util::MapFutureLayer;

use crate::http_session::{IdleSession, ScramSession};
use crate::{Login, ScramParameters, Security};

/// The route of the first SCRAM message. It requires authentication and changes nothing, so the actual request and
/// its body are sent only once.
const SCRAM_PATH: &str = "/v1/cluster/status";

/// The maximum response size: 256 MiB.
const RESPONSE_BYTES_MAX: usize = 256 << 20;

/// The longest URL that the `http` crate accepts.
const URL_BYTES_MAX: usize = 65_534;

/// How long a request waits for the connection of the previous one, which a background task returns to the pool.
const REUSE_TIMEOUT: Duration = Duration::from_secs(2);

/// Why an HTTP request failed.
#[derive(Debug, thiserror::Error)]
pub enum HttpError {
    /// The connection failed.
    #[error("{address}: {source}")]
    Unreachable {
        /// The server's address.
        address: String,
        /// The I/O error.
        source: io::Error,
    },
    /// The SCRAM exchange or the TLS handshake failed. Retrying does not help.
    #[error("{address}: {reason}")]
    Authentication {
        /// The node's address.
        address: String,
        /// The reason for the failure.
        reason: String,
    },
    /// A name in the path cannot be sent.
    #[error("cannot request {path}: a URL cannot contain the name \".\" or \"..\"; use another name")]
    DotSegment {
        /// The path.
        path: String,
    },
    /// The path and the query do not fit into a URL.
    #[error("cannot request a URL of {0} bytes (the limit is {URL_BYTES_MAX}): use a shorter name or query")]
    UrlTooLong(usize),
    /// The request timed out.
    #[error("the request to {address} timed out after {timeout:?}")]
    TimedOut {
        /// The server's address.
        address: String,
        /// The timeout that expired.
        timeout: Duration,
    },
    /// The server does not support HTTP. Apache Kafka brokers do not.
    #[error(
        "{address} does not respond to HTTP ({reason}): check that it is a Chronik node, and pass --ca if it requires TLS"
    )]
    NotHttp {
        /// The server's address.
        address: String,
        /// The cause.
        reason: String,
    },
    /// The path does not exist.
    #[error("{address} does not serve {path}: check that it is a Chronik node of this version")]
    NotFound {
        /// The server's address.
        address: String,
        /// The path.
        path: String,
    },
    /// The node rejected the request.
    #[error("{address} rejected the request: {message}")]
    Refused {
        /// The server's address.
        address: String,
        /// The HTTP status.
        status: u16,
        /// The numeric error code, in the error format of Confluent's APIs.
        code: Option<u64>,
        /// The response body, or its `message` and `hint`.
        message: String,
    },
    /// The response is not the expected JSON.
    #[error("cannot decode the response from {address} for {path}: {reason}")]
    Unreadable {
        /// The server's address.
        address: String,
        /// The path.
        path: String,
        /// The decoding error.
        reason: String,
    },
}

impl HttpError {
    /// Returns whether authentication or authorization failed.
    pub fn is_denial(&self) -> bool {
        matches!(self, Self::Authentication { .. } | Self::Refused { status: 401 | 403, .. })
    }
}

/// A parsed HTTP URL.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HttpUrl {
    /// Whether the scheme is `https`.
    pub is_tls: bool,
    /// `HOST:PORT`.
    pub address: String,
    /// The path; `/` if the URL has none.
    pub path: String,
}

impl HttpUrl {
    /// Parses `http://HOST[:PORT][/PATH]`, or the same with `https`. Returns `None` for anything else.
    pub fn parse(url: &str) -> Option<Self> {
        let (scheme, rest) = url.split_once("://")?;
        let is_tls = match scheme {
            "https" => true,
            "http" => false,
            _ => return None,
        };
        let (host, path) = rest.split_at(rest.find('/').unwrap_or(rest.len()));
        let has_port = host.rsplit_once(':').is_some_and(|(_, port)| port.parse::<u16>().is_ok());
        let port = if is_tls { 443 } else { 80 };
        let address = if has_port { host.to_owned() } else { format!("{host}:{port}") };
        let path = if path.is_empty() { "/" } else { path };
        Some(Self { is_tls, address, path: path.to_owned() })
    }
}

/// Sends a GET for `path`, which may have a query, to the node at `address` (HOST:PORT), and decodes the response.
///
/// # Errors
/// Fails if there is no valid response within `limit`.
pub async fn get_json<T: DeserializeOwned>(
    security: &Security,
    address: &str,
    path: &str,
    limit: Duration,
) -> Result<T, HttpError> {
    exchange(security, None, address, Method::GET, path, Bytes::new(), limit).await
}

/// Like [`get_json`], for a server that authenticates requests by a bearer token. `security` has no login.
///
/// # Errors
/// Fails if there is no valid response within `limit`.
pub async fn get_json_with_token<T: DeserializeOwned>(
    security: &Security,
    token: &Secret,
    address: &str,
    path: &str,
    limit: Duration,
) -> Result<T, HttpError> {
    exchange(security, Some(token), address, Method::GET, path, Bytes::new(), limit).await
}

/// Like [`get_json_with_token`], for a DELETE with a body.
///
/// # Errors
/// Fails if there is no valid response within `limit`.
pub async fn delete_with_token(
    security: &Security,
    token: &Secret,
    address: &str,
    path: &str,
    body: &Value,
    limit: Duration,
) -> Result<Value, HttpError> {
    exchange(security, Some(token), address, Method::DELETE, path, body.to_string().into(), limit).await
}

/// POSTs `body` to `path` on the node at `address`, and decodes the response.
///
/// # Errors
/// Fails if there is no valid response within `limit`; [`HttpError::Refused`] if the node rejects the request.
pub async fn post_json<T: DeserializeOwned>(
    security: &Security,
    address: &str,
    path: &str,
    body: &impl Serialize,
    limit: Duration,
) -> Result<T, HttpError> {
    request_json(security, address, Method::POST, path, body, limit).await
}

/// Like [`post_json`], with any method.
///
/// # Errors
/// See [`post_json`].
pub async fn request_json<T: DeserializeOwned>(
    security: &Security,
    address: &str,
    method: Method,
    path: &str,
    body: &impl Serialize,
    limit: Duration,
) -> Result<T, HttpError> {
    let body = serde_json::to_vec(body).map_err(|error| unreadable(address, path, error.to_string()))?;
    exchange(security, None, address, method, path, body.into(), limit).await
}

pub(crate) fn unreadable(address: &str, path: &str, reason: String) -> HttpError {
    HttpError::Unreadable { address: address.to_owned(), path: path.to_owned(), reason }
}

pub(crate) async fn exchange<T: DeserializeOwned>(
    security: &Security,
    token: Option<&Secret>,
    address: &str,
    method: Method,
    path: &str,
    body: Bytes,
    limit: Duration,
) -> Result<T, HttpError> {
    let HttpResponse { status, body, .. } =
        match timeout(limit, send(security, token, address, method, path, body)).await {
            Ok(result) => result?,
            Err(_) => return Err(HttpError::TimedOut { address: address.to_owned(), timeout: limit }),
        };
    match status {
        status if status.is_success() => {
            serde_json::from_slice(&body).map_err(|error| unreadable(address, path, error.to_string()))
        }
        status => Err(refused(address, path, status, &body)),
    }
}

pub(crate) fn refused(address: &str, path: &str, status: StatusCode, body: &[u8]) -> HttpError {
    let json: Option<Value> = serde_json::from_slice(body).ok();
    let code = json.as_ref().and_then(|json| json.get("error_code")).and_then(Value::as_u64);
    // A 404 with a specific error code refers to a resource, not to the route.
    let name = json.as_ref().and_then(|json| json.get("code")).and_then(Value::as_str);
    let is_specific = code.is_some_and(|code| code != 404) || name.is_some_and(|name| name != "not_found");
    if status == StatusCode::NOT_FOUND && !is_specific {
        return HttpError::NotFound { address: address.to_owned(), path: path.to_owned() };
    }
    let message = Some(message(json.as_ref(), body)).filter(|message| !message.is_empty());
    let message = message.unwrap_or_else(|| format!("HTTP {status}"));
    HttpError::Refused { address: address.to_owned(), status: status.as_u16(), code, message }
}

async fn send(
    security: &Security,
    token: Option<&Secret>,
    address: &str,
    method: Method,
    path: &str,
    body: Bytes,
) -> Result<HttpResponse, HttpError> {
    if let Some(result) = send_in_session(security, address, &method, path, &body).await {
        return result;
    }
    let sender = Sender::new(security, address).map_err(|source| unreachable(address, source))?;
    if let Some(tokens) = security.tokens() {
        let failed = |reason| HttpError::Authentication { address: address.to_owned(), reason };
        let bearer = format!("Bearer {}", tokens.token().await.map_err(failed)?.expose());
        return sender.send(method, path, Some(bearer), body).await;
    }
    match security.login() {
        None => {
            let bearer = token.map(|token| format!("Bearer {}", token.expose()));
            sender.send(method, path, bearer, body).await
        }
        Some(login @ Login { kerberos: Some(tickets), .. }) => {
            let ticket = tickets.for_broker(address, KerberosLogin::http_authorization).await;
            let ticket = ticket.map_err(|problem| HttpError::Authentication {
                address: address.to_owned(),
                reason: login.failure(&problem),
            })?;
            sender.send(method, path, Some(ticket), body).await
        }
        Some(login) if login.mechanism == Mechanism::Plain => {
            let pair = BASE64_STANDARD.encode(format!("{}:{}", login.user, login.password.expose()));
            sender.send(method, path, Some(format!("Basic {pair}")), body).await
        }
        Some(login) => sender.send_with_scram(login, security.http_session(), method, path, body).await,
    }
}

/// Returns `None` if there is no session, or if it has ended and the request can be repeated safely.
async fn send_in_session(
    security: &Security,
    address: &str,
    method: &Method,
    path: &str,
    body: &Bytes,
) -> Option<Result<HttpResponse, HttpError>> {
    let idle = security.http_session()?;
    let ScramSession { client, authorization } = idle.take()?;
    let sender = Sender { client, scheme: scheme(security), address };
    match sender.send(method.clone(), path, Some(authorization.clone()), body.clone()).await {
        Ok(response) if response.status == StatusCode::UNAUTHORIZED => None,
        Ok(response) => {
            sender.keep(idle, authorization, &response);
            Some(Ok(response))
        }
        Err(error) if *method == Method::GET || matches!(error, HttpError::Unreachable { .. }) => None,
        Err(error) => Some(Err(error)),
    }
}

fn scheme(security: &Security) -> &'static str {
    if security.tls().is_some() { "https" } else { "http" }
}

fn unreachable(address: &str, source: io::Error) -> HttpError {
    HttpError::Unreachable { address: address.to_owned(), source }
}

fn request_failed(address: &str, path: &str, error: reqwest::Error) -> HttpError {
    let (is_invalid, is_connect) = (error.is_builder(), error.is_connect());
    let cause = root_cause(error);
    if is_invalid {
        unreadable(address, path, cause.to_string())
    } else if !is_connect {
        HttpError::NotHttp { address: address.to_owned(), reason: cause.to_string() }
    } else if cause.kind() == io::ErrorKind::InvalidData {
        let reason = format!("the TLS handshake failed: {cause}");
        HttpError::Authentication { address: address.to_owned(), reason }
    } else if cause.kind() == io::ErrorKind::UnexpectedEof {
        unreachable(address, io::Error::new(cause.kind(), format!("the TLS handshake failed: {cause}")))
    } else {
        unreachable(address, cause)
    }
}

/// A node binds a SCRAM exchange to its connection, and reqwest races a new connection against the one that is
/// returning to its pool. So only the first attempt may connect.
async fn connect_once<T>(
    is_repeated: bool,
    connect: impl Future<Output = Result<T, Box<dyn Error + Send + Sync>>>,
) -> Result<T, Box<dyn Error + Send + Sync>> {
    if is_repeated {
        sleep(REUSE_TIMEOUT).await;
        return Err("the server closed the connection during the SCRAM exchange".into());
    }
    connect.await
}

/// Returns whether parsing `path` as a URL would remove a segment, so that it names another resource.
fn has_dot_segment(path: &str) -> bool {
    let path = path.split('?').next().unwrap_or(path).to_ascii_lowercase().replace("%2e", ".");
    path.split('/').any(|segment| matches!(segment, "." | ".."))
}

struct HttpResponse {
    status: StatusCode,
    headers: HeaderMap,
    body: Vec<u8>,
}

/// Sends requests on one connection.
struct Sender<'a> {
    client: reqwest::Client,
    scheme: &'static str,
    address: &'a str,
}

impl<'a> Sender<'a> {
    fn new(security: &Security, address: &'a str) -> io::Result<Self> {
        let has_connected = Arc::new(AtomicBool::new(false));
        let once = MapFutureLayer::new(move |connect| {
            connect_once(has_connected.swap(true, Ordering::Relaxed), connect)
        });
        let builder = chronik_http_client::builder(security.tls())?.connector_layer(once);
        Ok(Self { client: builder.build().map_err(root_cause)?, scheme: scheme(security), address })
    }

    /// Keeps the connection for the next request, unless the server closes it.
    fn keep(&self, idle: &IdleSession, authorization: String, response: &HttpResponse) {
        if response.headers.get(CONNECTION).is_none_or(|value| value != "close") {
            idle.put(ScramSession { client: self.client.clone(), authorization });
        }
    }

    /// Returns `None` unless the address is HOST:PORT. An IPv6 address may lack its brackets.
    fn url(&self, path: &str) -> Option<Url> {
        let (host, port) = self.address.rsplit_once(':')?;
        let port: u16 = port.parse().ok()?;
        let host = host.trim_matches(['[', ']']);
        let host = if host.contains(':') { format!("[{host}]") } else { host.to_owned() };
        let mut url = Url::parse(&format!("{}://host:{port}{path}", self.scheme)).ok()?;
        url.set_host(Some(&host)).ok()?;
        Some(url)
    }

    async fn send(
        &self,
        method: Method,
        path: &str,
        authorization: Option<String>,
        body: Bytes,
    ) -> Result<HttpResponse, HttpError> {
        let address = self.address;
        if has_dot_segment(path) {
            return Err(HttpError::DotSegment { path: path.to_owned() });
        }
        let url =
            self.url(path).ok_or_else(|| unreachable(address, io::Error::other("expected HOST:PORT")))?;
        if url.as_str().len() > URL_BYTES_MAX {
            return Err(HttpError::UrlTooLong(url.as_str().len()));
        }
        let mut request = self.client.request(method, url).header(CONTENT_TYPE, "application/json");
        if let Some(authorization) = authorization {
            request = request.header(AUTHORIZATION, authorization);
        }
        let mut response =
            request.body(body).send().await.map_err(|error| request_failed(address, path, error))?;
        let body = read_body(&mut response, RESPONSE_BYTES_MAX).await;
        let body = body.map_err(|error| unreadable(address, path, error.to_string()))?;
        Ok(HttpResponse { status: response.status(), headers: response.headers().clone(), body })
    }

    /// Sends the request as the second step of a SCRAM exchange, and verifies the server's signature.
    async fn send_with_scram(
        &self,
        login: &Login,
        idle: Option<&IdleSession>,
        method: Method,
        path: &str,
        body: Bytes,
    ) -> Result<HttpResponse, HttpError> {
        let address = self.address;
        let failed = |problem: &str| HttpError::Authentication {
            address: address.to_owned(),
            reason: login.failure(problem),
        };
        let invalid = |error: chronik_auth::SaslClientError| failed(&error.to_string());
        let header = |sid, data| Some(format!("{} {}", login.mechanism, ScramParameters { sid, data }));

        let (mut client, first) = login.start().map_err(invalid)?;
        let response = self.send(Method::GET, SCRAM_PATH, header(None, first), Bytes::new()).await?;
        match response.status {
            StatusCode::UNAUTHORIZED => {}
            // The node does not authenticate clients (`security = open`).
            status if status.is_success() => return self.send(method, path, None, body).await,
            _ => return Ok(response),
        }
        let Some(challenge) = scram_challenge(&response, login.mechanism) else {
            return Err(failed(&why_no_challenge(&response)));
        };
        let proof = client.step(&challenge.data).map_err(invalid)?.unwrap_or_default();
        let suffix = idle.map(|_| format!(", {}=new", ScramParameters::SESSION)).unwrap_or_default();
        let response =
            self.send(method, path, header(challenge.sid, proof).map(|text| text + &suffix), body).await?;
        if response.status == StatusCode::UNAUTHORIZED {
            let json: Option<Value> = serde_json::from_slice(&response.body).ok();
            return Err(failed(&message(json.as_ref(), &response.body)));
        }
        let info = response.headers.get("authentication-info").and_then(|info| info.to_str().ok());
        match info.and_then(ScramParameters::parse) {
            Some(signature) => drop(client.step(&signature.data).map_err(invalid)?),
            None if response.status.is_success() => {
                return Err(failed("the response has no server signature (Authentication-Info)"));
            }
            None => return Ok(response),
        }
        if let Some((idle, id)) =
            idle.zip(info.and_then(|info| ScramParameters::value(info, ScramParameters::SESSION)))
        {
            self.keep(idle, format!("{} {}={id}", login.mechanism, ScramParameters::SESSION), &response);
        }
        Ok(response)
    }
}

/// Extracts the server-first SCRAM message from a response.
fn scram_challenge(response: &HttpResponse, mechanism: Mechanism) -> Option<ScramParameters> {
    response.headers.get_all(WWW_AUTHENTICATE).iter().find_map(|header| {
        let (scheme, parameters) = header.to_str().ok()?.split_once(' ')?;
        ScramParameters::parse(parameters).filter(|_| scheme.eq_ignore_ascii_case(mechanism.name()))
    })
}

/// Explains why a node responded to the first SCRAM message with 401 and no challenge.
fn why_no_challenge(response: &HttpResponse) -> String {
    let json: Option<Value> = serde_json::from_slice(&response.body).ok();
    match json.as_ref().and_then(|json| json.get("code")).and_then(Value::as_str) {
        Some("mechanism_not_enabled" | "scram_failed") => message(json.as_ref(), &response.body),
        _ => "the node does not support SCRAM over HTTP, and the password was not sent; upgrade the node, or set \
              sasl.mechanism=PLAIN in --command-config to send the password as HTTP Basic (use TLS for that)"
            .to_owned(),
    }
}

/// Returns the text of an error response: its `message` and `hint`, if present.
fn message(json: Option<&Value>, body: &[u8]) -> String {
    let text = |name: &str| json.and_then(|json| json.get(name)).and_then(Value::as_str);
    match (text("message"), text("hint")) {
        (Some(message), Some(hint)) if !hint.is_empty() => format!("{message}; {hint}"),
        (Some(message), _) => message.to_owned(),
        _ => String::from_utf8_lossy(body).trim().chars().take(300).collect(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_names_that_a_url_would_drop_are_rejected() {
        assert!(
            ["/config/.", "/subjects/%2E%2e/versions", "/config/..?a=b"].into_iter().all(has_dot_segment)
        );
        assert!(!["/config/...", "/subjects/.a/versions", "/search?q=/./"].into_iter().any(has_dot_segment));
    }
}
