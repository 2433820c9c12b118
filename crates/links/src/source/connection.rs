//! What a link adds to the client's connections: the cluster id check, limits on responses, and its own errors.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use std::{fmt, io};

use chronik_base::{KafkaApi, NodeId};
use chronik_client::{
    BrokerConnectError, BrokerConnection, BrokerDialer, ClientError, ClientOptions, PooledConnection,
    metadata_request,
};
use chronik_protocol::messages::metadata::{MetadataRequest, MetadataResponse};
use chronik_protocol::{ApiKey, Request};
use futures_util::future::BoxFuture;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::error::{SourceError, SourceErrorKind, SourceResult, printable};

/// The first version with leader epochs, from Kafka 2.1.
const METADATA_VERSION_MIN: i16 = 7;

const CLUSTER_ID_BYTES_MAX: usize = 255;

const CHECK_ADDRESS: &str = "check that the broker is running, and that every node can reach its address";
const CHECK_PROTOCOL: &str = "check the port, and that security.protocol matches the source's listener";
const CHECK_TLS: &str = "check security.protocol, the trust store and the client certificate of the link";
const CHECK_CREDENTIALS: &str =
    "correct the link's properties (--source-config) or, if it has one, its file on every node";

/// Maps a bootstrap address to a cluster in this process.
pub(super) type SourceResolver = Arc<dyn Fn(&str) -> Option<Arc<dyn KafkaApi>> + Send + Sync>;

/// The bytes of large responses that all connections to a source may hold together. The source chooses their number.
#[derive(Clone)]
struct SourceResponseBudgets {
    fetches: Arc<Semaphore>,
    /// Separate, because a lane requests metadata while it holds a fetch response.
    others: Arc<Semaphore>,
}

impl SourceResponseBudgets {
    /// Each has room for two of its largest responses.
    fn new() -> Self {
        Self { fetches: Arc::new(Semaphore::new(256 << 20)), others: Arc::new(Semaphore::new(128 << 20)) }
    }

    /// Limits the size of the next response, the memory of its decoded structs, and the total of all connections.
    fn limit(&self, connection: &mut BrokerConnection, api: ApiKey) {
        let (bytes_max, memory_max, budget) = match api {
            // The first batch is returned whatever its size, and Kafka accepts requests of up to 100 MiB by default.
            ApiKey::Fetch => (128 << 20, 64 << 20, &self.fetches),
            // Enough for about a million partitions.
            ApiKey::Metadata => (64 << 20, 128 << 20, &self.others),
            _ => (32 << 20, 64 << 20, &self.others),
        };
        connection.limit_responses(bytes_max, memory_max);
        connection.reserve_responses(budget.clone());
    }
}

/// An authenticated connection to a broker of the source, with one request in flight.
pub struct SourceConnection {
    inner: PooledConnection,
    budgets: SourceResponseBudgets,
    received_bytes: Arc<AtomicU64>,
}

impl SourceConnection {
    /// Returns false once the connection must be replaced: after a failed or cancelled call, when the broker has closed
    /// it, or shortly before its SASL session expires.
    pub fn is_usable(&mut self) -> bool {
        self.inner.is_usable()
    }

    /// Returns whether `dialer` opened this connection. They then share their counter.
    pub(super) fn is_from(&self, dialer: &SourceDialer) -> bool {
        Arc::ptr_eq(&self.received_bytes, &dialer.received_bytes)
    }

    /// Returns the highest version of `R` up to `version_max` that both sides support.
    ///
    /// # Errors
    /// [`SourceErrorKind::Unsupported`].
    pub fn version<R: Request>(&self, version_max: i16) -> SourceResult<i16> {
        self.inner.pick_version::<R>(version_max).map_err(call_failed)
    }

    /// Sends the request that `make` builds for that version. `wait` is how long the broker may delay its response.
    ///
    /// # Errors
    /// Fails if there is no decodable response. The caller must validate its content.
    pub async fn call<R: Request>(
        &mut self,
        version_max: i16,
        wait: Duration,
        make: impl FnOnce(i16) -> R,
    ) -> SourceResult<R::Response> {
        Ok(self.call_reserving(version_max, wait, make).await?.0)
    }

    /// Like [`SourceConnection::call`]. A large response counts against the source's budget until its permit is dropped.
    pub(crate) async fn call_reserving<R: Request>(
        &mut self,
        version_max: i16,
        wait: Duration,
        make: impl FnOnce(i16) -> R,
    ) -> SourceResult<(R::Response, Option<OwnedSemaphorePermit>)> {
        let version = self.version::<R>(version_max)?;
        if self.inner.has_failed() {
            return Err(SourceError::new(
                SourceErrorKind::Unreachable,
                "the connection to the source was lost",
            ));
        }
        self.budgets.limit(&mut self.inner, R::KEY);
        let response = self.inner.call(version, wait, make).await;
        let reservation = self.inner.take_reservation();
        let response = response.map_err(call_failed)?;
        self.received_bytes.fetch_add(self.inner.last_response_bytes() as u64, Ordering::Relaxed);
        Ok((response, reservation))
    }
}

impl fmt::Debug for SourceConnection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SourceConnection")
            .field("has_failed", &self.inner.has_failed())
            .finish_non_exhaustive()
    }
}

/// Opens the connections to one source.
pub(super) struct SourceDialer {
    options: ClientOptions,
    pub(super) bootstrap: Vec<String>,
    resolver: Option<SourceResolver>,
    cluster_id: OnceLock<String>,
    budgets: SourceResponseBudgets,
    /// The total of all connections.
    pub(super) received_bytes: Arc<AtomicU64>,
}

impl SourceDialer {
    pub(super) fn new(
        options: ClientOptions,
        bootstrap: Vec<String>,
        resolver: Option<SourceResolver>,
        cluster_id: Option<&str>,
    ) -> Self {
        let cluster_id = cluster_id.map(|id| OnceLock::from(id.to_owned())).unwrap_or_default();
        Self {
            options,
            bootstrap,
            resolver,
            cluster_id,
            budgets: SourceResponseBudgets::new(),
            received_bytes: Arc::default(),
        }
    }

    /// Applies the source's limits to a connection that this dialer has opened.
    pub(super) fn limited(&self, inner: PooledConnection) -> SourceConnection {
        SourceConnection { inner, budgets: self.budgets.clone(), received_bytes: self.received_bytes.clone() }
    }

    /// Connects, and checks the broker's version and cluster id.
    async fn open_checked(&self, broker: Option<NodeId>, address: &str) -> SourceResult<BrokerConnection> {
        let mut inner = self.open(broker, address).await.map_err(|error| connect_failed(address, error))?;
        if inner.pick_version::<MetadataRequest>(i16::MAX).unwrap_or(0) < METADATA_VERSION_MIN {
            let message = format!(
                "{address} is not a broker of Kafka 2.1 or later: upgrade the source, or use the address of a \
                 broker instead of a controller"
            );
            return Err(SourceError::new(SourceErrorKind::Unsupported, message));
        }
        self.budgets.limit(&mut inner, ApiKey::Metadata);
        let response = inner.call(i16::MAX, Duration::ZERO, |_| metadata_request(Some(&[]))).await;
        drop(inner.take_reservation());
        self.check_cluster(address, &response.map_err(|error| connect_failed(address, error.into()))?)?;
        Ok(inner)
    }

    async fn open(
        &self,
        broker: Option<NodeId>,
        address: &str,
    ) -> Result<BrokerConnection, BrokerConnectError> {
        let Some(resolve) = &self.resolver else {
            return BrokerConnection::open(address, &self.options).await;
        };
        let api = match broker {
            Some(_) => self.bootstrap.iter().find_map(|address| resolve(address.as_str())),
            None => resolve(address),
        };
        let api = api.ok_or_else(|| BrokerConnectError::Unreachable("unknown address".to_owned()))?;
        Ok(BrokerConnection::within(api, broker, &self.options).await?)
    }

    /// Returns the source's cluster id, if the response of `sender` has it too.
    pub(super) fn check_cluster(&self, sender: &str, response: &MetadataResponse) -> SourceResult<&str> {
        SourceError::check(response.error_code, None, "metadata")?;
        let found = response.cluster_id.as_deref().unwrap_or_default();
        if found.is_empty() || found.len() > CLUSTER_ID_BYTES_MAX || printable(found) != found {
            return Err(SourceError::invalid(format!("{sender} reports no valid cluster id")));
        }
        let expected = self.cluster_id.get_or_init(|| found.to_owned()).as_str();
        if found != expected {
            let message = format!(
                "{sender} belongs to cluster {found}, but the link's source is cluster {expected}: correct the \
                 link's servers, or create a new link for that cluster"
            );
            return Err(SourceError::new(SourceErrorKind::DifferentCluster, message));
        }
        Ok(expected)
    }
}

impl BrokerDialer for SourceDialer {
    type Error = SourceError;

    fn dial<'a>(
        &'a self,
        broker: Option<NodeId>,
        address: &'a str,
    ) -> BoxFuture<'a, SourceResult<BrokerConnection>> {
        Box::pin(self.open_checked(broker, address))
    }
}

/// The client's own messages suggest flags of the CLI, and can quote credentials or the bytes of another service.
fn connect_failed(address: &str, error: BrokerConnectError) -> SourceError {
    use SourceErrorKind::{Authentication, Unreachable};
    let (kind, cause, remedy) = match error {
        BrokerConnectError::Unreachable(cause) => (Unreachable, cause, CHECK_ADDRESS),
        BrokerConnectError::Tls(cause) => (Authentication, cause, CHECK_TLS),
        BrokerConnectError::Sasl(cause) => {
            (Authentication, format!("authentication failed: {cause}"), CHECK_CREDENTIALS)
        }
        BrokerConnectError::Credentials(_) => (
            Authentication,
            "authentication failed: the credentials were rejected".to_owned(),
            CHECK_CREDENTIALS,
        ),
        BrokerConnectError::Request(ClientError::Io { source, .. }) => match source.kind() {
            // TLS 1.3 rejects a client certificate only after the handshake.
            io::ErrorKind::InvalidData => (Authentication, format!("TLS failed: {source}"), CHECK_TLS),
            _ => (Unreachable, io_cause(&source), CHECK_PROTOCOL),
        },
        BrokerConnectError::Request(ClientError::NotKafka { .. } | ClientError::Decode { .. }) => {
            (Unreachable, "the response is not in the Kafka protocol".to_owned(), CHECK_PROTOCOL)
        }
        BrokerConnectError::Request(other) => (Unreachable, other.to_string(), CHECK_PROTOCOL),
    };
    SourceError::new(
        kind,
        format!("cannot connect to the source at {address}: {}; {remedy}", printable(&cause)),
    )
}

fn call_failed(error: ClientError) -> SourceError {
    let interrupted =
        |cause: String| SourceError::new(SourceErrorKind::Interrupted, format!("{cause}; {CHECK_ADDRESS}"));
    match &error {
        ClientError::Io { address, api, source } => {
            interrupted(format!("{api} to {address}: {}", io_cause(source)))
        }
        ClientError::TimedOut { .. } => interrupted(error.to_string()),
        ClientError::Unsupported { .. } => SourceError::new(SourceErrorKind::Unsupported, &error),
        _ => SourceError::invalid(&error),
    }
}

fn io_cause(error: &io::Error) -> String {
    match error.kind() {
        io::ErrorKind::UnexpectedEof => "the broker closed the connection".to_owned(),
        _ => error.to_string(),
    }
}
