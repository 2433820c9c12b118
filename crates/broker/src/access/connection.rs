//! What the broker knows of a connection.

use std::any::Any;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, OnceLock};

use chronik_access::Principal;
use chronik_auth::{Done, Mechanism, SaslServer};
use chronik_base::Timestamp;

use super::allowed::Allowed;
use super::listener::Listener;
use crate::util::sync::Hold;

/// One client connection, shared by its requests.
#[derive(Debug)]
pub struct ConnectionContext {
    /// Unique in this process.
    pub id: u64,
    /// Where the client is.
    pub peer: SocketAddr,
    /// The address by which the client reached this node: what Metadata names where nothing is advertised.
    pub local: SocketAddr,
    /// The listener by which it came, where it has a name.
    listener: Option<Arc<Listener>>,
    /// Whether nobody on the way can read what is sent.
    is_over_tls: bool,
    /// Whom the client's certificate names.
    certified: Option<Arc<Principal>>,
    /// It was let in by another gate, which says whether access control lists hold for it.
    let_in: Option<bool>,
    /// Who signed in; nobody, if it is not set.
    signed_in: OnceLock<SignedIn>,
    /// Signing in, between two messages of the client.
    exchange: Mutex<Option<Box<Exchange>>>,
    is_bare: AtomicBool,
    was_without_user: AtomicBool,
    /// What it was allowed to do.
    pub(super) allowed: Mutex<Allowed>,
    software: OnceLock<ClientSoftware>,
    was_refused: AtomicBool,
    /// What later answers of this connection need of the node. Only who keeps it knows what it is.
    kept: OnceLock<Box<dyn Any + Send + Sync>>,
}

/// Who signed in by a connection.
#[derive(Debug)]
pub(crate) struct SignedIn {
    pub(crate) principal: Arc<Principal>,
    pub(crate) mechanism: Mechanism,
    /// When the client must have done so again; [`Timestamp::MAX`] for never.
    expires_ms: AtomicI64,
    /// With a delegation token, the last time.
    by_token: AtomicBool,
}

/// A client that is signing in.
#[derive(Debug)]
pub(crate) struct Exchange {
    pub(crate) server: SaslServer,
    pub(crate) mechanism: Mechanism,
    /// Its messages come without a request around them.
    pub(crate) is_bare: bool,
}

/// What a client says of itself in ApiVersions (KIP-511).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClientSoftware {
    /// For example `librdkafka`.
    pub name: String,
    /// For example `2.10.0`.
    pub version: String,
}

static NEXT_ID: AtomicU64 = AtomicU64::new(1);

impl ConnectionContext {
    /// A new connection from `peer`, which reached this node at `local`.
    pub fn new(peer: SocketAddr, local: SocketAddr) -> Self {
        Self {
            id: NEXT_ID.fetch_add(1, Ordering::Relaxed),
            peer,
            local,
            listener: None,
            is_over_tls: false,
            certified: None,
            let_in: None,
            signed_in: OnceLock::new(),
            exchange: Mutex::default(),
            is_bare: AtomicBool::new(false),
            was_without_user: AtomicBool::new(false),
            allowed: Mutex::default(),
            software: OnceLock::new(),
            was_refused: AtomicBool::new(false),
            kept: OnceLock::new(),
        }
    }

    /// The same connection, by one of several listeners.
    #[must_use]
    pub fn by(self, listener: Option<Arc<Listener>>) -> Self {
        Self { listener, ..self }
    }

    /// The listener by which it came, where it has a name.
    pub(crate) fn listener(&self) -> Option<&Listener> {
        self.listener.as_deref()
    }

    /// The same connection, if it speaks TLS.
    #[must_use]
    pub fn over_tls(self) -> Self {
        Self { is_over_tls: true, ..self }
    }

    /// Whether it speaks TLS.
    pub fn is_over_tls(&self) -> bool {
        self.is_over_tls
    }

    /// The same connection, of somebody whose certificate says who they are.
    #[must_use]
    pub fn of(self, principal: Principal) -> Self {
        Self { certified: Some(Arc::new(principal)), ..self }
    }

    /// The same for requests that come without a connection of Kafka's protocol, once another gate has let
    /// them in. `is_checked` says whether access control lists hold for them.
    #[must_use]
    pub(crate) fn let_in(self, is_checked: bool) -> Self {
        Self { let_in: Some(is_checked), ..self }
    }

    /// What [`ConnectionContext::let_in`] was told.
    pub(crate) fn was_let_in(&self) -> Option<bool> {
        self.let_in
    }

    /// Who asks: who signed in, else whom the certificate names, else nobody in particular.
    pub fn principal(&self) -> Arc<Principal> {
        static ANONYMOUS: OnceLock<Arc<Principal>> = OnceLock::new();
        let anonymous = || ANONYMOUS.get_or_init(|| Arc::new(Principal::anonymous()));
        let signed_in = self.signed_in.get().map(|signed_in| &signed_in.principal);
        signed_in.or(self.by_certificate()).unwrap_or_else(anonymous).clone()
    }

    /// Whom the client's certificate names, where a certificate is enough.
    pub fn certified(&self) -> Option<Arc<Principal>> {
        self.by_certificate().cloned()
    }

    /// Whether a certificate says who its client is. A listener with the protocol `SASL_SSL` asks for both, as
    /// Kafka's: there a certificate only lets its client speak.
    pub fn is_named_by_certificate(&self) -> bool {
        self.listener().and_then(|listener| listener.signs_in) != Some(true)
    }

    fn by_certificate(&self) -> Option<&Arc<Principal>> {
        self.certified.as_ref().filter(|_| self.is_named_by_certificate())
    }

    /// Whether it is known who asks.
    pub(crate) fn is_known(&self) -> bool {
        self.by_certificate().is_some() || self.signed_in.get().is_some()
    }

    /// True once, if it is not known who asks.
    pub(crate) fn is_first_without_user(&self) -> bool {
        !self.is_known() && !self.was_without_user.swap(true, Ordering::Relaxed)
    }

    /// Who signed in, if somebody did.
    pub(crate) fn signed_in(&self) -> Option<&SignedIn> {
        self.signed_in.get()
    }

    /// Somebody signed in. A connection never changes hands: a second time only the end of the session
    /// changes (KIP-368), and whether it was with a token.
    pub(crate) fn sign_in(&self, mechanism: Mechanism, done: Done) {
        let expires_ms = done.expires_ms.unwrap_or(Timestamp::MAX);
        let signed_in = self.signed_in.get_or_init(|| SignedIn {
            principal: Arc::new(done.principal),
            mechanism,
            expires_ms: AtomicI64::new(expires_ms),
            by_token: AtomicBool::new(done.by_token),
        });
        signed_in.expires_ms.store(expires_ms, Ordering::Relaxed);
        signed_in.by_token.store(done.by_token, Ordering::Relaxed);
        // Before the first time it was asked by whom the certificate names, or by nobody in particular.
        *self.allowed.hold() = Allowed::default();
    }

    /// Whether who signed in did so with a delegation token.
    pub(crate) fn is_by_token(&self) -> bool {
        self.signed_in.get().is_some_and(|signed_in| signed_in.by_token.load(Ordering::Relaxed))
    }

    /// The client is signing in: its next message goes on with this.
    pub(crate) fn begin(&self, exchange: Exchange) {
        self.is_bare.store(exchange.is_bare, Ordering::Release);
        *self.exchange.hold() = Some(Box::new(exchange));
    }

    /// What the client's message goes on with, if it is signing in.
    pub(crate) fn take_exchange(&self) -> Option<Exchange> {
        self.is_bare.store(false, Ordering::Release);
        self.exchange.hold().take().map(|exchange| *exchange)
    }

    /// Whether the next frame is a message of SASL without a request around it.
    pub(crate) fn expects_bare_message(&self) -> bool {
        self.is_bare.load(Ordering::Acquire)
    }

    /// A request of the client was refused because this node may not lead the partition any more.
    pub(crate) fn note_refused(&self) {
        self.was_refused.store(true, Ordering::Relaxed);
    }

    /// Whether that has happened.
    pub(crate) fn was_refused(&self) -> bool {
        self.was_refused.load(Ordering::Relaxed)
    }

    /// Keeps what `make` gives for as long as the connection is there, the first time. Answers that find it here
    /// need no handles of their own, whose references all connections would count in the same places.
    pub(crate) fn keep<T: Any + Send + Sync>(&self, make: impl FnOnce() -> T) {
        self.kept.get_or_init(|| Box::new(make()));
    }

    /// What is kept.
    pub(crate) fn kept<T: Any>(&self) -> Option<&T> {
        self.kept.get()?.downcast_ref()
    }

    /// What the client said of itself, once it did.
    pub fn software(&self) -> Option<&ClientSoftware> {
        self.software.get()
    }

    /// Remembers what the client says of itself; the first word counts.
    pub(crate) fn set_software(&self, software: ClientSoftware) {
        let _ = self.software.set(software);
    }
}

impl SignedIn {
    /// Whether the client should have signed in again by now.
    pub(crate) fn is_over(&self, now_ms: impl FnOnce() -> Timestamp) -> bool {
        let expires_ms = self.expires_ms.load(Ordering::Relaxed);
        expires_ms != Timestamp::MAX && expires_ms <= now_ms()
    }
}
