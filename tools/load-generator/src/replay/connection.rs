//! Connections that can have several requests in flight, unlike those of `chronik-client`.

use super::TIMEOUT;
use anyhow::{Context, Result, bail, ensure};
use bytes::{Buf, Bytes, BytesMut};
use chronik_auth::{SaslClient, TlsSettings};
use chronik_base::Chunk;
use chronik_client::protocol::messages::sasl_authenticate::SaslAuthenticateRequest;
use chronik_client::protocol::messages::sasl_handshake::SaslHandshakeRequest;
use chronik_client::protocol::{Decode, Reader, Request, ResponseHeader, Str, request_frame};
use chronik_client::{ClientError, Login, Mechanism, SecuritySettings};
use std::collections::BTreeMap;
use std::time::{SystemTime, UNIX_EPOCH};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::rustls::pki_types::ServerName;

/// The last version of Produce and of Fetch that identifies topics by name.
const VERSION_MAX: i16 = 12;
/// The maximum response size, in bytes.
const RESPONSE_MAX: usize = 128 << 20;
/// The minimum free space for a read, so that one read can return many small responses.
const READ_BYTES: usize = 16 << 10;

/// Opens connections with the same security settings.
pub struct Connector {
    tls: Option<TlsConnector>,
    login: Option<Login>,
    /// The minimum and maximum version of each API key.
    versions: BTreeMap<i16, (i16, i16)>,
}

impl Connector {
    /// Reads the certificate files.
    pub fn new(settings: &SecuritySettings, versions: BTreeMap<i16, (i16, i16)>) -> Result<Self> {
        let now_ms = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_millis() as i64;
        let tls = settings.tls.as_ref().map(|tls| tls.load(now_ms)).transpose()?;
        Ok(Self { tls: tls.map(|tls| tls.config.into()), login: settings.login.clone(), versions })
    }

    /// Returns the highest version of a request that both sides support.
    pub fn version<R: Request>(&self) -> Result<i16> {
        let (first, last) = (*R::VERSIONS.start(), VERSION_MAX.min(*R::VERSIONS.end()));
        match self.versions.get(&R::KEY.code()) {
            Some(&(min, max)) if min.max(first) <= max.min(last) => Ok(max.min(last)),
            _ => bail!("the broker supports no version of {:?} from {first} to {last}", R::KEY),
        }
    }

    /// Connects to `HOST:PORT`, and authenticates.
    pub async fn connect(&self, address: &str) -> Result<Connection> {
        let opened = tokio::time::timeout(TIMEOUT, self.open(address)).await;
        opened
            .unwrap_or_else(|elapsed| Err(elapsed.into()))
            .with_context(|| format!("connecting to {address}"))
    }

    async fn open(&self, address: &str) -> Result<Connection> {
        let stream = TcpStream::connect(address).await?;
        stream.set_nodelay(true)?;
        let mut connection = match &self.tls {
            None => Connection::over(stream),
            Some(tls) => {
                let host = address.rsplit_once(':').map_or(address, |(host, _)| host);
                let name = ServerName::try_from(host.trim_matches(['[', ']']).to_owned())?;
                Connection::over(tls.connect(name, stream).await.context("the TLS handshake failed")?)
            }
        };
        if let Some(login) = &self.login {
            self.authenticate(&mut connection, login).await?;
        }
        Ok(connection)
    }

    async fn authenticate(&self, connection: &mut Connection, login: &Login) -> Result<()> {
        let what = || format!("authenticating as {}", login.user);
        let request = SaslHandshakeRequest { mechanism: Str::from_static(login.mechanism.name()) };
        ClientError::check(connection.call(1, &request).await?.error_code, None, what)?;
        let (mut client, mut message) = match login.mechanism {
            Mechanism::Scram(mechanism) if login.is_delegation_token => {
                SaslClient::with_delegation_token(mechanism, &login.user, &login.password)
            }
            mechanism => SaslClient::with_password(mechanism, &login.user, &login.password),
        }?;
        let version = self.version::<SaslAuthenticateRequest>()?;
        loop {
            let request = SaslAuthenticateRequest { auth_bytes: message.into() };
            let response = connection.call(version, &request).await?;
            ClientError::check(response.error_code, response.error_message.as_deref(), what)?;
            match client.step(&response.auth_bytes)? {
                Some(next) => message = next,
                None => return Ok(()),
            }
        }
    }
}

/// Both directions of a connection.
pub struct Connection {
    pub requests: RequestWriter,
    pub responses: ResponseReader,
}

impl Connection {
    fn over(stream: impl AsyncRead + AsyncWrite + Send + 'static) -> Self {
        let (reader, writer) = tokio::io::split(stream);
        Self {
            requests: RequestWriter(Box::new(writer)),
            responses: ResponseReader { stream: Box::new(reader), buffer: BytesMut::new() },
        }
    }

    /// Sends a request and waits for its response.
    pub async fn call<R: Request>(&mut self, version: i16, request: &R) -> Result<R::Response> {
        self.requests.send(&encode(version, 0, request)).await?;
        self.responses.next::<R>(version, 0).await
    }
}

/// Encodes a request as one contiguous frame.
pub fn encode<R: Request>(version: i16, correlation_id: i32, request: &R) -> Bytes {
    let chunks = request_frame(version, correlation_id, Some(Str::from_static("chronik-bench")), request);
    // Only a broker's responses have ranges of files.
    let parts = chunks.iter().filter_map(|chunk| match chunk {
        Chunk::Bytes(bytes) => Some(&bytes[..]),
        Chunk::File(_) => None,
    });
    parts.collect::<Vec<_>>().concat().into()
}

/// The sending direction.
pub struct RequestWriter(Box<dyn AsyncWrite + Send + Unpin>);

impl RequestWriter {
    /// Sends an encoded request.
    pub async fn send(&mut self, frame: &[u8]) -> Result<()> {
        self.0.write_all(frame).await.context("sending a request")?;
        // TLS may still buffer the end of the frame.
        self.0.flush().await.context("sending a request")
    }
}

/// The receiving direction. It reuses its buffer once the previous response has been dropped.
pub struct ResponseReader {
    stream: Box<dyn AsyncRead + Send + Unpin>,
    buffer: BytesMut,
}

impl ResponseReader {
    /// Reads the next response. Its records are slices of the buffer.
    pub async fn next<R: Request>(&mut self, version: i16, correlation_id: i32) -> Result<R::Response> {
        self.fill(size_of::<u32>()).await?;
        let length = self.buffer.get_u32() as usize;
        ensure!(length <= RESPONSE_MAX, "a response of {length} bytes exceeds the limit of {RESPONSE_MAX}");
        self.fill(length).await?;
        let mut reader = Reader::new(self.buffer.split_to(length).freeze());
        let header = ResponseHeader::decode(&mut reader, ResponseHeader::version(R::KEY, version))?;
        ensure!(
            header.correlation_id == correlation_id,
            "a response has the correlation id {} instead of {correlation_id}",
            header.correlation_id
        );
        R::Response::decode(&mut reader, version).with_context(|| format!("decoding a {:?} response", R::KEY))
    }

    /// Reads until the buffer has `length` bytes.
    async fn fill(&mut self, length: usize) -> Result<()> {
        while self.buffer.len() < length {
            self.buffer.reserve((length - self.buffer.len()).max(READ_BYTES));
            let count = self.stream.read_buf(&mut self.buffer).await.context("reading a response")?;
            ensure!(count > 0, "the broker closed the connection; check its log");
        }
        Ok(())
    }
}
