//! A connection to one broker: version negotiation, and one request at a time.

use std::collections::HashMap;
use std::io;
use std::ops::RangeInclusive;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Waker};
use std::time::Duration;

use bytes::{Buf, Bytes, BytesMut};
use chronik_auth::{KerberosLogin, Mechanism, SaslClient, SaslClientError};
use chronik_base::{Chunk, ErrorCode, KafkaApi, NodeId};
use chronik_protocol::messages::api_versions::{ApiVersionsRequest, ApiVersionsResponse};
use chronik_protocol::messages::sasl_authenticate::SaslAuthenticateRequest;
use chronik_protocol::messages::sasl_handshake::SaslHandshakeRequest;
use chronik_protocol::{ApiKey, Decode, Reader, Request, ResponseHeader, Str, Versioned, request_frame};
use futures_util::future::BoxFuture;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWriteExt, ReadBuf};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::{Instant, timeout};

use crate::api_kinds::is_change;
use crate::oauth::TokenProvider;
use crate::security::Stream;
use crate::{ClientError, ClientOptions};

/// The maximum response size, in bytes.
const RESPONSE_MAX: usize = 512 << 20;

/// The memory limit for one decoded response, in bytes: enough for the metadata of a million partitions.
const RESPONSE_MEMORY_MAX: usize = 1 << 30;

/// Both limits until the connection is authenticated, in bytes.
const HANDSHAKE_RESPONSE_MAX: usize = 1 << 20;

/// A response of up to this many bytes is read into one allocation, and never copied.
const PREALLOCATED_MAX: usize = 64 << 20;

/// A response of up to this many bytes never waits for a budget.
const UNRESERVED_MAX: usize = 32 << 10;

/// The size of a frame's length prefix.
const LENGTH_BYTES: usize = 4;

/// The ApiVersions version to try first: the earliest one that carries the client's software name.
const FIRST_API_VERSIONS: i16 = 3;

/// Connects to `HOST:PORT` like any client, authenticates if a user is configured, and disconnects. Returns the
/// broker's supported API versions.
///
/// # Errors
/// Returns the reason for the failure, without the address.
pub async fn greet(address: &str, options: &ClientOptions) -> Result<ApiVersionsResponse, String> {
    match BrokerConnection::greet(address, options).await.map_err(|error| OpenError::new(error, options)) {
        Ok((_, served)) => Ok(served),
        Err(OpenError::Unreachable(reason) | OpenError::Rejected(reason)) => Err(reason),
    }
}

/// The step at which opening a connection failed.
#[derive(Debug, thiserror::Error)]
pub enum BrokerConnectError {
    /// No connection was established.
    #[error("{0}")]
    Unreachable(String),
    /// Either side rejected the TLS handshake.
    #[error("{0}")]
    Tls(String),
    /// One of the first requests failed.
    #[error(transparent)]
    Request(#[from] ClientError),
    /// The SASL exchange could not be started or completed.
    #[error("{0}")]
    Sasl(String),
    /// The broker rejected the credentials with this message, which may quote them.
    #[error("{0}")]
    Credentials(String),
}

impl From<SaslClientError> for BrokerConnectError {
    fn from(error: SaslClientError) -> Self {
        match &error {
            SaslClientError::Refused(_) => Self::Credentials(error.to_string()),
            _ => Self::Sasl(error.to_string()),
        }
    }
}

/// Why a connection could not be opened, as a command reports it, without the address.
pub(crate) enum OpenError {
    /// No broker responded.
    Unreachable(String),
    /// SASL authentication or the TLS handshake failed.
    Rejected(String),
}

impl OpenError {
    pub(crate) fn new(error: BrokerConnectError, options: &ClientOptions) -> Self {
        let reason = error.to_string();
        match (error, options.security.login()) {
            (BrokerConnectError::Unreachable(_) | BrokerConnectError::Request(_), _) => {
                Self::Unreachable(reason)
            }
            (BrokerConnectError::Tls(_), _) | (_, None) => Self::Rejected(reason),
            (_, Some(login)) => Self::Rejected(login.failure(&reason)),
        }
    }
}

/// The transport to a broker.
enum BrokerTransport {
    Stream(Box<dyn Stream>),
    /// In-process, from inside a node, to that node or another one.
    Within(Arc<dyn KafkaApi>, Option<NodeId>),
}

/// A connection to one broker, with one request in flight.
pub struct BrokerConnection {
    address: String,
    way: BrokerTransport,
    client_id: Str,
    timeout: Duration,
    correlation_id: i32,
    versions: HashMap<i16, RangeInclusive<i16>>,
    /// True while a response is outstanding, and after an undecodable one. If the caller gave up, the next response would
    /// be matched to the wrong request.
    in_doubt: bool,
    /// When to replace the connection, because its SASL session is about to expire (KIP-368).
    replace_at: Option<Instant>,
    response_bytes_max: usize,
    response_memory_max: usize,
    last_response_bytes: usize,
    budget: Option<Arc<Semaphore>>,
    /// The last response's share of `budget`.
    reservation: Option<OwnedSemaphorePermit>,
}

impl BrokerConnection {
    /// Connects, negotiates API versions, and authenticates.
    ///
    /// # Errors
    /// See [`BrokerConnectError`].
    pub async fn open(address: &str, options: &ClientOptions) -> Result<Self, BrokerConnectError> {
        Self::greet(address, options).await.map(|(connection, _)| connection)
    }

    /// Opens an in-process connection from inside a node. `None` is the local node.
    ///
    /// # Errors
    /// Fails if the node does not respond to ApiVersions.
    pub async fn within(
        api: Arc<dyn KafkaApi>,
        node: Option<NodeId>,
        options: &ClientOptions,
    ) -> Result<Self, ClientError> {
        let address = node.map_or_else(|| "this node".to_owned(), |node| format!("node {node}"));
        let mut connection = Self::new(address, BrokerTransport::Within(api, node), options);
        connection.negotiate().await?;
        connection.end_handshake(options);
        Ok(connection)
    }

    fn new(address: String, way: BrokerTransport, options: &ClientOptions) -> Self {
        Self {
            address,
            way,
            client_id: Str::from(&options.client_id),
            timeout: options.connect_timeout,
            correlation_id: 0,
            versions: HashMap::new(),
            in_doubt: false,
            replace_at: None,
            response_bytes_max: HANDSHAKE_RESPONSE_MAX,
            response_memory_max: HANDSHAKE_RESPONSE_MAX,
            last_response_bytes: 0,
            budget: None,
            reservation: None,
        }
    }

    fn end_handshake(&mut self, options: &ClientOptions) {
        self.timeout = options.request_timeout;
        self.limit_responses(RESPONSE_MAX, RESPONSE_MEMORY_MAX);
    }

    /// Limits the size of later responses, and the memory of their decoded structs. Both are in bytes.
    pub fn limit_responses(&mut self, bytes_max: usize, memory_max: usize) {
        (self.response_bytes_max, self.response_memory_max) = (bytes_max, memory_max);
    }

    /// Makes each later response above 32 KiB wait, within its request's timeout, for one permit per byte. `budget` must
    /// cover the largest response. Call [`BrokerConnection::take_reservation`] after each call.
    pub fn reserve_responses(&mut self, budget: Arc<Semaphore>) {
        self.budget = Some(budget);
    }

    /// Returns the permits of the last response.
    pub fn take_reservation(&mut self) -> Option<OwnedSemaphorePermit> {
        self.reservation.take()
    }

    /// Boxed, so that the handshakes are compiled once, and do not enlarge the future of every call.
    fn greet<'a>(
        address: &'a str,
        options: &'a ClientOptions,
    ) -> BoxFuture<'a, Result<(Self, ApiVersionsResponse), BrokerConnectError>> {
        Box::pin(Self::handshake(address, options))
    }

    async fn handshake(
        address: &str,
        options: &ClientOptions,
    ) -> Result<(Self, ApiVersionsResponse), BrokerConnectError> {
        let stream = match timeout(options.connect_timeout, options.security.connect(address)).await {
            Ok(Ok(stream)) => stream,
            Ok(Err(error)) if error.kind() == io::ErrorKind::InvalidData => {
                return Err(BrokerConnectError::Tls(error.to_string()));
            }
            Ok(Err(error)) => return Err(BrokerConnectError::Unreachable(error.to_string())),
            Err(_) => {
                return Err(BrokerConnectError::Unreachable(format!(
                    "connection timed out after {:?}",
                    options.connect_timeout
                )));
            }
        };
        let mut connection = Self::new(address.to_owned(), BrokerTransport::Stream(stream), options);
        let served = connection.negotiate().await?;
        if let Some(tokens) = options.security.tokens() {
            connection.authenticate_with_token(tokens).await?;
        } else if let Some(login) = options.security.login() {
            let start = match &login.kerberos {
                Some(tickets) => {
                    let start = tickets.for_broker(address, KerberosLogin::start_sasl);
                    let late = |_| format!("the KDC did not respond within {:?}", options.request_timeout);
                    let start = timeout(options.request_timeout, start).await.map_err(late);
                    start.map_err(BrokerConnectError::Unreachable)?.map_err(BrokerConnectError::Sasl)?
                }
                None => login.start()?,
            };
            connection.authenticate(login.mechanism, start).await?;
        }
        connection.end_handshake(options);
        Ok((connection, served))
    }

    async fn negotiate(&mut self) -> Result<ApiVersionsResponse, ClientError> {
        let request = ApiVersionsRequest {
            client_software_name: Str::from_static("chronik"),
            client_software_version: Str::from_static(env!("CARGO_PKG_VERSION")),
            ..Default::default()
        };
        let mut version = FIRST_API_VERSIONS;
        let mut reply = self.exchange(version, &request, self.timeout).await?;
        // Kafka before 2.4 rejects that version, and lists no APIs. Every version starts with the error code.
        if reply.starts_with(&ErrorCode::UnsupportedVersion.code().to_be_bytes()) {
            version = 0;
            reply = self.exchange(version, &request, self.timeout).await?;
        }
        let response = self.decode::<ApiVersionsResponse>(ApiKey::ApiVersions, version, reply)?;
        ClientError::check(response.error_code, None, || format!("ApiVersions of {}", self.address))?;
        let ranges = response.api_keys.iter().map(|api| (api.api_key, api.min_version..=api.max_version));
        self.versions = ranges.collect();
        Ok(response)
    }

    async fn authenticate_with_token(&mut self, tokens: &TokenProvider) -> Result<(), BrokerConnectError> {
        let token = tokens.token().await.map_err(BrokerConnectError::Sasl)?;
        let start = tokens.start(&token)?;
        let result = self.authenticate(Mechanism::OauthBearer, start).await;
        if matches!(result, Err(BrokerConnectError::Credentials(_))) {
            tokens.on_rejected().await;
        }
        result
    }

    /// Runs a SASL exchange from its first message.
    async fn authenticate(
        &mut self,
        mechanism: Mechanism,
        (mut client, mut message): (SaslClient, Vec<u8>),
    ) -> Result<(), BrokerConnectError> {
        let request = SaslHandshakeRequest { mechanism: Str::from_static(mechanism.name()) };
        let chosen = self.call(1, Duration::ZERO, |_| request).await?;
        if chosen.error_code != 0 {
            let offered: Vec<&str> = chosen.mechanisms.iter().map(|name| &**name).collect();
            return Err(BrokerConnectError::Sasl(match offered.is_empty() {
                true => "the broker does not have SASL enabled: connect without a user".to_owned(),
                false => format!("the broker supports only {}", offered.join(", ")),
            }));
        }
        loop {
            let (request, sent_at) = (SaslAuthenticateRequest { auth_bytes: message.into() }, Instant::now());
            let reply = self.call(2, Duration::ZERO, |_| request).await?;
            if reply.error_code != 0 {
                let reason = reply.error_message.as_deref().unwrap_or("rejected by the broker");
                return Err(BrokerConnectError::Credentials(reason.to_owned()));
            }
            self.replace_at = replacement_time(sent_at, reply.session_lifetime_ms);
            // The broker chooses SCRAM's iterations, which can take a second.
            let step = tokio::task::spawn_blocking(move || (client.step(&reply.auth_bytes), client));
            let (next, stepped) = step.await.map_err(|error| BrokerConnectError::Sasl(error.to_string()))?;
            let Some(next) = next? else { return Ok(()) };
            (client, message) = (stepped, next);
        }
    }

    /// Returns whether the connection can carry another request: it is open, has no response outstanding, and its SASL
    /// session is not about to expire.
    pub fn is_usable(&mut self) -> bool {
        !self.in_doubt && self.replace_at.is_none_or(|time| Instant::now() < time) && !self.has_ended()
    }

    /// Returns whether the last call failed after it was sent, or was cancelled.
    pub fn has_failed(&self) -> bool {
        self.in_doubt
    }

    /// Returns whether the broker has closed the connection since its last response, as it does with idle connections.
    fn has_ended(&mut self) -> bool {
        let BrokerTransport::Stream(stream) = &mut self.way else { return false };
        // A broker sends nothing between requests, so a readable socket means that it was closed.
        let mut byte = [0; 1];
        let mut context = Context::from_waker(Waker::noop());
        Pin::new(stream).poll_read(&mut context, &mut ReadBuf::new(&mut byte)).is_ready()
    }

    /// Sends the request that `make` builds for the highest version up to `version_max`. Extends the timeout by
    /// `longer`.
    ///
    /// # Errors
    /// Fails if there is no valid response. The caller must check the error codes in the response.
    pub async fn call<R: Request>(
        &mut self,
        version_max: i16,
        longer: Duration,
        make: impl FnOnce(i16) -> R,
    ) -> Result<R::Response, ClientError> {
        let version = self.pick_version::<R>(version_max)?;
        self.send(version, longer, &make(version)).await
    }

    /// Like [`BrokerConnection::call`], for a version from [`BrokerConnection::pick_version`].
    pub(crate) async fn send<R: Request>(
        &mut self,
        version: i16,
        longer: Duration,
        request: &R,
    ) -> Result<R::Response, ClientError> {
        let reply = self.exchange(version, request, self.timeout + longer).await?;
        self.last_response_bytes = reply.len();
        self.decode(R::KEY, version, reply).inspect_err(|_| self.in_doubt = true)
    }

    /// Returns the size of the response to the last [`BrokerConnection::call`], without its header.
    pub fn last_response_bytes(&self) -> usize {
        self.last_response_bytes
    }

    /// Sends the request that `make` builds for the highest version up to `version_max`, without expecting a response.
    pub(crate) async fn send_one_way<R: Request>(
        &mut self,
        version_max: i16,
        make: impl FnOnce(i16) -> R,
    ) -> Result<(), ClientError> {
        let version = self.pick_version::<R>(version_max)?;
        let frame = self.frame(version, &make(version))?;
        self.in_doubt = true;
        match timeout(self.timeout, self.write(R::KEY, &frame)).await {
            Ok(written) => written?,
            Err(_) => return Err(self.timed_out(R::KEY, self.timeout)),
        }
        self.in_doubt = false;
        Ok(())
    }

    /// Returns the highest version up to `version_max` that both sides support.
    ///
    /// # Errors
    /// [`ClientError::Unsupported`] if there is none.
    pub fn pick_version<R: Request>(&self, version_max: i16) -> Result<i16, ClientError> {
        let first = *R::VERSIONS.start();
        let last = (*R::VERSIONS.end()).min(version_max);
        let theirs = self.versions.get(&R::KEY.code());
        let best = theirs.map(|theirs| ((*theirs.start()).max(first), (*theirs.end()).min(last)));
        match best {
            Some((least, best)) if least <= best => Ok(best),
            _ => Err(ClientError::Unsupported {
                address: self.address.clone(),
                api: R::KEY,
                first,
                last,
                theirs: theirs
                    .map_or("none".into(), |theirs| format!("{} to {}", theirs.start(), theirs.end())),
            }),
        }
    }

    fn decode<T: Decode + Versioned>(
        &self,
        api: ApiKey,
        version: i16,
        reply: Bytes,
    ) -> Result<T, ClientError> {
        let mut reader = Reader::with_memory_limit(reply, self.response_memory_max);
        T::decode(&mut reader, version).map_err(|source| self.undecodable(api, source))
    }

    fn undecodable(&self, api: ApiKey, source: chronik_protocol::DecodeError) -> ClientError {
        ClientError::Decode { address: self.address.clone(), api, source }
    }

    /// Encodes the next request as a frame.
    fn frame<R: Request>(&mut self, version: i16, request: &R) -> Result<Vec<Chunk>, ClientError> {
        self.correlation_id = self.correlation_id.wrapping_add(1);
        let frame = request_frame(version, self.correlation_id, Some(self.client_id.clone()), request);
        let size: usize = frame.iter().map(Chunk::len).sum();
        if size > i32::MAX as usize {
            return Err(ClientError::TooLarge { api: R::KEY, size });
        }
        Ok(frame)
    }

    fn timed_out(&self, api: ApiKey, limit: Duration) -> ClientError {
        ClientError::TimedOut { address: self.address.clone(), api, timeout: limit }
    }

    /// Writes the request and reads the response body.
    async fn exchange<R: Request>(
        &mut self,
        version: i16,
        request: &R,
        limit: Duration,
    ) -> Result<Bytes, ClientError> {
        let frame = self.frame(version, request)?;
        self.in_doubt = true;
        let reply = match timeout(limit, self.write_and_read(R::KEY, &frame, limit)).await {
            Ok(reply) => reply?,
            Err(_) => return Err(self.timed_out(R::KEY, limit)),
        };
        let mut reader = Reader::new(reply);
        let header = ResponseHeader::decode(&mut reader, ResponseHeader::version(R::KEY, version))
            .map_err(|source| self.undecodable(R::KEY, source))?;
        if header.correlation_id != self.correlation_id {
            let seen = format!("correlation id {} instead of {}", header.correlation_id, self.correlation_id);
            return Err(ClientError::NotKafka { address: self.address.clone(), api: R::KEY, seen });
        }
        self.in_doubt = false;
        Ok(reader.rest())
    }

    /// Sends a request that has no response.
    async fn write(&mut self, api: ApiKey, frame: &[Chunk]) -> Result<(), ClientError> {
        match &mut self.way {
            BrokerTransport::Stream(stream) => {
                write(stream, frame).await.map_err(|source| self.io_error(api, source))
            }
            BrokerTransport::Within(..) => self.write_and_read(api, frame, self.timeout).await.map(|_| ()),
        }
    }

    fn io_error(&self, api: ApiKey, source: io::Error) -> ClientError {
        ClientError::Io { address: self.address.clone(), api, source }
    }

    async fn write_and_read(
        &mut self,
        api: ApiKey,
        frame: &[Chunk],
        limit: Duration,
    ) -> Result<Bytes, ClientError> {
        let (address, bytes_max) = (self.address.clone(), self.response_bytes_max);
        let io = |source: io::Error| ClientError::Io { address: address.clone(), api, source };
        let stream = match &mut self.way {
            BrokerTransport::Stream(stream) => stream,
            BrokerTransport::Within(way, node) => {
                let reply = way.send_request(*node, without_length(frame), limit).await;
                return reply.map_err(|problem| io(io::Error::other(problem)));
            }
        };
        write(stream, frame).await.map_err(io)?;
        let mut prefix = [0; 4];
        stream.read_exact(&mut prefix).await.map_err(|error| io(closed(api, error)))?;
        let length = match usize::try_from(i32::from_be_bytes(prefix)) {
            Ok(length) if length <= bytes_max => length,
            _ => {
                let seen = match prefix {
                    [b'H', b'T', b'T', b'P'] => "HTTP".to_owned(),
                    [0x15 | 0x16, 3, ..] => {
                        "TLS: pass --ca or a client properties file (--command-config)".to_owned()
                    }
                    _ => format!(
                        "a frame of {} bytes, which exceeds the limit of {bytes_max}",
                        u32::from_be_bytes(prefix)
                    ),
                };
                return Err(ClientError::NotKafka { address, api, seen });
            }
        };
        let reservation = match self.budget.clone().filter(|_| length > UNRESERVED_MAX) {
            Some(budget) => budget.acquire_many_owned(u32::from_be_bytes(prefix)).await.ok(),
            None => None,
        };
        // The pages become resident only as the bytes arrive.
        let mut reply = BytesMut::with_capacity(length.min(PREALLOCATED_MAX));
        let mut rest = stream.take(length as u64);
        while reply.len() < length {
            if rest.read_buf(&mut reply).await.map_err(io)? == 0 {
                return Err(io(closed(api, io::ErrorKind::UnexpectedEof.into())));
            }
        }
        debug_assert_eq!(reply.remaining(), length);
        self.reservation = reservation;
        Ok(reply.freeze())
    }
}

/// Returns the time at which four fifths of a SASL session have passed. A lifetime of 0 is unlimited.
fn replacement_time(start: Instant, lifetime_ms: i64) -> Option<Instant> {
    let lifetime_ms = u64::try_from(lifetime_ms).ok().filter(|ms| *ms > 0)?;
    start.checked_add(Duration::from_millis(lifetime_ms / 5 * 4))
}

async fn write(stream: &mut Box<dyn Stream>, frame: &[Chunk]) -> io::Result<()> {
    for bytes in in_memory(frame) {
        stream.write_all(bytes).await?;
    }
    // TLS may still buffer the end of the frame, and reading does not flush it.
    stream.flush().await
}

/// Returns the chunks of a request. They are all in memory, since a client has no log files to send ranges of.
fn in_memory(frame: &[Chunk]) -> impl Iterator<Item = &Bytes> {
    frame.iter().filter_map(|chunk| if let Chunk::Bytes(bytes) = chunk { Some(bytes) } else { None })
}

/// Strips the length prefix, as [`KafkaApi`] expects.
fn without_length(frame: &[Chunk]) -> Bytes {
    let mut whole = BytesMut::with_capacity(frame.iter().map(Chunk::len).sum());
    in_memory(frame).for_each(|bytes| whole.extend_from_slice(bytes));
    whole.advance(whole.len().min(LENGTH_BYTES));
    whole.freeze()
}

/// Describes an unexpected end of stream. A change follows other requests, which exclude the usual causes.
fn closed(api: ApiKey, error: io::Error) -> io::Error {
    if error.kind() != io::ErrorKind::UnexpectedEof {
        return error;
    }
    let causes = match is_change(api) {
        true => "",
        false => "; it may require TLS (--ca) or authentication (--user), or still be joining its cluster",
    };
    io::Error::new(error.kind(), format!("the broker closed the connection without responding{causes}"))
}

#[cfg(test)]
mod tests {
    use tokio::io::{BufWriter, duplex};

    use super::*;

    #[tokio::test]
    async fn a_request_is_flushed_on_a_buffering_stream() {
        let (ours, mut theirs) = duplex(64);
        let mut stream: Box<dyn Stream> = Box::new(BufWriter::new(ours));
        write(&mut stream, &[Chunk::Bytes(Bytes::from_static(b"request"))]).await.unwrap();
        let mut sent = [0; 7];
        timeout(Duration::from_secs(5), theirs.read_exact(&mut sent)).await.unwrap().unwrap();
        assert_eq!(&sent, b"request");
    }
}
