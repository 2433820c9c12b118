//! Per-connection state of the broker.

use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use chronik_access::{GroupNames, Principal};
use chronik_auth::{Mechanism, SaslServer, SaslSuccess};
use chronik_base::Timestamp;
use chronik_base::sync::Mutex;
use tokio::sync::SetOnce;

use super::allowed::AuthorizationCache;
use super::listener::ClientListener;

/// One client connection, shared by its requests.
#[derive(Debug)]
pub struct ConnectionContext {
    /// Unique in this process.
    pub id: u64,
    /// The client's address.
    pub peer: SocketAddr,
    /// The address that the client connected to. Metadata responses use it if no address is advertised.
    pub local: SocketAddr,
    /// The named listener that accepted the connection, if any.
    listener: Option<Arc<ClientListener>>,
    /// Whether the connection is encrypted.
    is_over_tls: bool,
    /// The principal of the client certificate.
    certified: Option<Arc<Principal>>,
    /// Set if another layer admitted the client. The value says whether ACLs apply.
    preauthorized: Option<bool>,
    /// The SASL session, once the client has authenticated.
    sasl_session: OnceLock<SaslSession>,
    /// The SASL exchange in progress, between two client messages.
    exchange: Mutex<Option<Box<Exchange>>>,
    is_bare: AtomicBool,
    was_without_user: AtomicBool,
    /// The groups in the client's latest token.
    groups: Mutex<GroupNames>,
    /// Cached authorizations.
    pub(super) allowed: Mutex<AuthorizationCache>,
    software: OnceLock<ClientSoftware>,
    met_stale_leadership: AtomicBool,
    /// Set once the client has closed its end.
    closed: SetOnce<()>,
}

/// The SASL session of an authenticated connection.
#[derive(Debug)]
pub(crate) struct SaslSession {
    pub(crate) principal: Arc<Principal>,
    pub(crate) mechanism: Mechanism,
    /// The deadline for re-authentication, or [`Timestamp::MAX`] if there is none.
    expires_ms: AtomicI64,
    /// Whether the latest authentication used a delegation token.
    by_token: AtomicBool,
}

/// A SASL exchange in progress.
#[derive(Debug)]
pub struct Exchange {
    pub(crate) server: SaslServer,
    /// The mechanism that the client chose in its handshake.
    pub mechanism: Mechanism,
    /// Whether SASL messages arrive without Kafka request framing.
    pub(crate) is_bare: bool,
}

/// The client software name and version reported in ApiVersions (KIP-511).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClientSoftware {
    /// For example `librdkafka`.
    pub name: String,
    /// For example `2.10.0`.
    pub version: String,
}

static NEXT_ID: AtomicU64 = AtomicU64::new(1);

impl ConnectionContext {
    /// Returns whether fetched records pass through memory: to be encrypted, or for an HTTP service.
    #[inline]
    pub fn copies_records(&self) -> bool {
        self.is_over_tls || self.preauthorized.is_some()
    }

    /// Creates the context of a connection from `peer` to `local`.
    pub fn new(peer: SocketAddr, local: SocketAddr) -> Self {
        Self {
            id: NEXT_ID.fetch_add(1, Ordering::Relaxed),
            peer,
            local,
            listener: None,
            is_over_tls: false,
            certified: None,
            preauthorized: None,
            sasl_session: OnceLock::new(),
            exchange: Mutex::default(),
            is_bare: AtomicBool::new(false),
            was_without_user: AtomicBool::new(false),
            groups: Mutex::default(),
            allowed: Mutex::default(),
            software: OnceLock::new(),
            met_stale_leadership: AtomicBool::new(false),
            closed: SetOnce::new(),
        }
    }

    /// Sets the listener that accepted the connection.
    #[must_use]
    pub fn by(self, listener: Option<Arc<ClientListener>>) -> Self {
        Self { listener, ..self }
    }

    /// Returns the named listener that accepted the connection, if any.
    #[inline]
    pub fn listener(&self) -> Option<&ClientListener> {
        self.listener.as_deref()
    }

    /// Marks the connection as using TLS.
    #[must_use]
    pub fn over_tls(self) -> Self {
        Self { is_over_tls: true, ..self }
    }

    /// Returns whether the connection uses TLS.
    pub fn is_over_tls(&self) -> bool {
        self.is_over_tls
    }

    /// Sets the principal of the client certificate.
    #[must_use]
    pub fn of(self, principal: Principal) -> Self {
        Self { certified: Some(Arc::new(principal)), ..self }
    }

    /// Sets the groups in the token of a client that another layer admitted.
    #[must_use]
    pub fn claiming(self, groups: GroupNames) -> Self {
        Self { groups: Mutex::new(groups), ..self }
    }

    /// Returns the groups in the client's token.
    pub fn claimed_groups(&self) -> GroupNames {
        self.groups.lock().clone()
    }

    /// Marks the context as admitted by another layer, for requests that arrive without a Kafka connection.
    /// `is_checked` says whether ACLs apply.
    #[must_use]
    pub fn preauthorized(self, is_checked: bool) -> Self {
        Self { preauthorized: Some(is_checked), ..self }
    }

    /// Returns the value passed to [`ConnectionContext::preauthorized`].
    #[inline]
    pub fn preauthorization(&self) -> Option<bool> {
        self.preauthorized
    }

    /// Returns the SASL principal, else the certificate's principal, else the anonymous one.
    #[inline]
    pub fn principal(&self) -> Arc<Principal> {
        static ANONYMOUS: OnceLock<Arc<Principal>> = OnceLock::new();
        let anonymous = || ANONYMOUS.get_or_init(|| Arc::new(Principal::anonymous()));
        let sasl_session = self.sasl_session.get().map(|sasl_session| &sasl_session.principal);
        sasl_session.or(self.by_certificate()).unwrap_or_else(anonymous).clone()
    }

    /// Returns the certificate's principal, if a certificate suffices for authentication.
    pub fn certified(&self) -> Option<Arc<Principal>> {
        self.by_certificate().cloned()
    }

    /// Returns whether the client certificate determines the principal. As in Kafka, a `SASL_SSL` listener also
    /// requires SASL, and there a certificate only permits the connection.
    #[inline]
    pub fn is_named_by_certificate(&self) -> bool {
        self.listener().and_then(|listener| listener.uses_sasl) != Some(true)
    }

    #[inline]
    fn by_certificate(&self) -> Option<&Arc<Principal>> {
        self.certified.as_ref().filter(|_| self.is_named_by_certificate())
    }

    /// Returns the principal that `max.usage.percent.per.principal` applies to; `None` for an unauthenticated client.
    pub fn limited_principal(&self) -> Option<Arc<str>> {
        let principal = self.is_known().then(|| self.principal())?;
        (*principal != Principal::anonymous()).then(|| principal.to_string().into())
    }

    /// Returns whether the client is authenticated.
    #[inline]
    pub fn is_known(&self) -> bool {
        self.by_certificate().is_some() || self.sasl_session.get().is_some()
    }

    /// Returns true on the first call for an unauthenticated client.
    pub(crate) fn is_first_without_user(&self) -> bool {
        !self.is_known() && !self.was_without_user.swap(true, Ordering::Relaxed)
    }

    /// Returns the SASL session, if any.
    #[inline]
    pub(crate) fn sasl_session(&self) -> Option<&SaslSession> {
        self.sasl_session.get()
    }

    /// Records a successful authentication. A connection's principal never changes: re-authentication (KIP-368) only
    /// updates the session expiry, the groups and whether a token was used.
    pub(crate) fn set_authenticated(&self, mechanism: Mechanism, done: SaslSuccess) {
        let expires_ms = done.expires_ms.unwrap_or(Timestamp::MAX);
        let sasl_session = self.sasl_session.get_or_init(|| SaslSession {
            principal: Arc::new(done.principal),
            mechanism,
            expires_ms: AtomicI64::new(expires_ms),
            by_token: AtomicBool::new(done.by_token),
        });
        sasl_session.expires_ms.store(expires_ms, Ordering::Relaxed);
        sasl_session.by_token.store(done.by_token, Ordering::Relaxed);
        *self.groups.lock() = done.groups;
        // Earlier entries were cached for other groups, the certificate's principal or the anonymous one.
        *self.allowed.lock() = AuthorizationCache::default();
    }

    /// Returns whether the client authenticated with a delegation token.
    pub(crate) fn is_by_token(&self) -> bool {
        self.sasl_session.get().is_some_and(|sasl_session| sasl_session.by_token.load(Ordering::Relaxed))
    }

    /// Stores the SASL exchange for the client's next message.
    pub(crate) fn begin(&self, exchange: Exchange) {
        self.is_bare.store(exchange.is_bare, Ordering::Release);
        *self.exchange.lock() = Some(Box::new(exchange));
    }

    /// Takes the SASL exchange in progress, if any.
    pub fn take_exchange(&self) -> Option<Exchange> {
        self.is_bare.store(false, Ordering::Release);
        self.exchange.lock().take().map(|exchange| *exchange)
    }

    /// Returns whether the next frame is a SASL message without Kafka request framing.
    #[inline]
    pub fn expects_bare_message(&self) -> bool {
        self.is_bare.load(Ordering::Acquire)
    }

    /// Records that the client has closed its end, so that its pending share fetches get no records.
    pub fn note_closed(&self) {
        let _ = self.closed.set(());
    }

    /// Returns whether the client has closed its end.
    #[inline]
    pub fn is_closed(&self) -> bool {
        self.closed.initialized()
    }

    /// Completes when the client has closed its end.
    pub async fn closed(&self) {
        self.closed.wait().await;
    }

    /// Records that a request was rejected because this node may have lost leadership of the partition.
    pub fn note_stale_leadership(&self) {
        self.met_stale_leadership.store(true, Ordering::Relaxed);
    }

    /// Returns whether a request was rejected for possibly stale leadership.
    #[inline]
    pub fn met_stale_leadership(&self) -> bool {
        self.met_stale_leadership.load(Ordering::Relaxed)
    }

    /// Returns the client software, once the client has reported it.
    pub fn software(&self) -> Option<&ClientSoftware> {
        self.software.get()
    }

    /// Records the client software. The first report wins.
    pub fn set_software(&self, software: ClientSoftware) {
        let _ = self.software.set(software);
    }
}

impl SaslSession {
    /// Returns whether the re-authentication deadline has passed.
    pub(crate) fn is_over(&self, now_ms: impl FnOnce() -> Timestamp) -> bool {
        let expires_ms = self.expires_ms.load(Ordering::Relaxed);
        expires_ms != Timestamp::MAX && expires_ms <= now_ms()
    }
}
