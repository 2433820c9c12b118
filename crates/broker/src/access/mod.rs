//! Who is asking, and what they may do. This is the gate of Kafka's clients: no request reaches its handler
//! without passing it. Requests over HTTP pass it as well (`http.rs`). Other nodes have their own, in
//! `chronik_peer`.

mod allowed;
mod connection;
mod http;
mod listener;
mod sign_in;

use std::net::IpAddr;
use std::sync::Arc;

use chronik_access::{CLUSTER_NAME, Operation, Principal, ResourceKind, Rules};
use chronik_config::{Protocol, Security};
use chronik_metrics::Page;
use chronik_protocol::ApiKey;

use crate::audit::{Audit, By, Change};
use crate::metadata::Metadata;
use crate::node::Node;
use crate::outcome::CloseReason;
use crate::settings::NodeSettings;
use crate::util::rate_limit::BurstLimit;
use crate::util::sync::Hold;

pub use connection::{ClientSoftware, ConnectionContext};
pub use http::{Admitted, HttpAsker, HttpProof, Unwelcome};
pub use listener::Listener;
pub(crate) use listener::{endpoint_by, is_reached_by};
pub use sign_in::{Administrator, Passwords, strangers};
pub(crate) use sign_in::{Proofs, SignIn};

/// Log lines of clients without a user that may come at a time.
const UNKNOWN_LINES: u64 = 20;
/// The operations of a client that did not ask for them (KIP-430).
const NOT_ASKED: i32 = i32::MIN;

/// Decides what a principal may do, by the access control lists in the metadata.
pub(crate) struct Access {
    node: Arc<Node>,
    metadata: Arc<Metadata>,
    security: Security,
    /// Whether clients of any listener may sign in, so that there are users and access control lists.
    has_users: bool,
    /// Whether access control lists are for everybody, also for those who did not sign in.
    is_for_all: bool,
    rules: Rules,
    sign_in: SignIn,
    audit: Arc<Audit>,
    unknown: BurstLimit,
}

/// Who sent a request, and what they may do.
#[derive(Clone, Copy)]
pub(crate) struct RequestContext<'a> {
    access: &'a Arc<Access>,
    connection: &'a Arc<ConnectionContext>,
    key: ApiKey,
    /// The answer says what is recorded of the request, and so of what is refused.
    is_recorded_by_answer: bool,
}

/// An [`RequestContext`] that outlives the call.
pub(crate) struct OwnedRequestContext {
    access: Arc<Access>,
    connection: Arc<ConnectionContext>,
    key: ApiKey,
    is_recorded_by_answer: bool,
}

impl Access {
    pub(crate) fn new(
        node: Arc<Node>,
        settings: &Arc<NodeSettings>,
        metadata: Arc<Metadata>,
        audit: Arc<Audit>,
        proofs: Proofs,
    ) -> Arc<Self> {
        let config = &settings.fixed;
        let sign_in = SignIn::new(node.clone(), metadata.clone(), settings, proofs);
        let signs_in =
            |listener: &chronik_config::Listener| listener.protocol.is_some_and(Protocol::signs_in);
        let some_sign_in = settings.now().settings.listeners().iter().any(signs_in);
        let super_users = config.super_users.0.iter().cloned().chain(sign_in.administrator());
        Arc::new(Self {
            node,
            metadata,
            security: config.security,
            has_users: config.security != Security::Open || some_sign_in,
            is_for_all: config.authorizer_class_name.is_some() || config.security == Security::Required,
            rules: Rules {
                super_users: super_users.collect(),
                allow_without_acl: config.allow_everyone_if_no_acl_found,
            },
            sign_in,
            audit,
            unknown: BurstLimit::new(UNKNOWN_LINES),
        })
    }

    /// Whether any client is subject to ACLs.
    pub(crate) fn enforces_acls(&self) -> bool {
        self.is_for_all || self.has_users
    }

    /// How clients sign in.
    pub(crate) fn sign_in(&self) -> &SignIn {
        &self.sign_in
    }

    /// Lets a request of `connection` in, or says why the connection ends.
    pub(crate) fn admit<'a>(
        self: &'a Arc<Self>,
        connection: &'a Arc<ConnectionContext>,
        key: ApiKey,
    ) -> Result<RequestContext<'a>, CloseReason> {
        let is_signing_in =
            || matches!(key, ApiKey::ApiVersions | ApiKey::SaslHandshake | ApiKey::SaslAuthenticate);
        if self.has_users && !is_signing_in() {
            let session = connection.signed_in();
            if session.is_some_and(|session| session.is_over(|| self.node.wall_ms())) {
                let detail =
                    "the client did not sign in again in time (connections.max.reauth.ms)".to_owned();
                return Err(CloseReason { kind: "the session is over", detail });
            }
            if self.security == Security::Mixed && connection.is_first_without_user() {
                let software = connection.software().map(|software| software.name.as_str());
                self.tell_of_unknown(connection.peer.ip(), software.unwrap_or("Kafka's protocol"));
            }
            if !self.serves(connection) {
                let asks = match connection.listener().filter(|listener| listener.signs_in.is_some()) {
                    Some(listener) => format!("the listener {} is for clients that sign in", listener.name),
                    None => "the setting `security` is `required`".to_owned(),
                };
                let detail = format!(
                    "it sent {} first, and {asks}: let the client sign in (security.protocol=SASL_SSL)",
                    key.name()
                );
                return Err(CloseReason { kind: "the client did not sign in", detail });
            }
        }
        Ok(RequestContext { access: self, connection, key, is_recorded_by_answer: false })
    }

    /// Whether a client is served without signing in first.
    pub(crate) fn serves(&self, connection: &ConnectionContext) -> bool {
        connection.was_let_in().is_some()
            || !self.must_sign_in(connection.listener())
            || connection.is_known()
    }

    /// Whether clients that came by `listener` must sign in.
    fn must_sign_in(&self, listener: Option<&Listener>) -> bool {
        let own = listener.and_then(|listener| listener.signs_in);
        own.unwrap_or(self.security == Security::Required)
    }

    /// Whether access control lists say what a client that came by `listener` may do.
    fn checks(&self, listener: Option<&Listener>, is_known: bool) -> bool {
        self.is_for_all || is_known && (self.security == Security::Mixed || self.must_sign_in(listener))
    }

    /// Says who is served without a user while a cluster is moved over, so that they can be found.
    fn tell_of_unknown(&self, peer: IpAddr, software: &str) {
        if let Some(suppressed) = self.unknown.allow(self.node.now_ms()) {
            // The name is the client's own text: as a literal, so that it can't look like a line of the log.
            tracing::info!(suppressed, ?software, "{peer} is served without a user (security = mixed)");
        }
    }

    /// Writes what is counted of clients that sign in.
    pub(crate) fn write_metrics(&self, page: &mut Page) {
        self.sign_in.write_metrics(page);
    }
}

impl OwnedRequestContext {
    /// The same, as the handlers of requests have it.
    pub(crate) fn now(&self) -> RequestContext<'_> {
        RequestContext {
            access: &self.access,
            connection: &self.connection,
            key: self.key,
            is_recorded_by_answer: self.is_recorded_by_answer,
        }
    }
}

impl<'a> RequestContext<'a> {
    /// Keeps it for later.
    pub(crate) fn later(self) -> OwnedRequestContext {
        OwnedRequestContext {
            access: self.access.clone(),
            connection: self.connection.clone(),
            key: self.key,
            is_recorded_by_answer: self.is_recorded_by_answer,
        }
    }

    /// The same for a request of which the answer says what is recorded.
    pub(crate) fn recorded_by_answer(self) -> Self {
        Self { is_recorded_by_answer: true, ..self }
    }

    /// Who asks, for the record of changes.
    pub(crate) fn by(self) -> By {
        By::new(
            &self.connection.principal(),
            self.connection.peer.ip(),
            Some(self.connection.id),
            self.key.name(),
        )
    }

    /// Records what the request changed on its way to something else.
    pub(crate) fn record(self, changes: Vec<Change>) {
        if !changes.is_empty() {
            self.access.audit.record(&self.by(), changes);
        }
    }

    /// The connection that the request came by.
    pub(crate) fn connection(self) -> &'a Arc<ConnectionContext> {
        self.connection
    }

    /// Whether they may ask for anything about delegation tokens: who signed in, and not with a token itself.
    pub(crate) fn may_use_tokens(self) -> bool {
        self.connection.is_known() && !self.connection.is_by_token()
    }

    /// Whether this cluster has access control lists at all.
    pub(crate) fn has_acls(self) -> bool {
        self.access.enforces_acls()
    }

    /// Whether they say what this client may do.
    pub(crate) fn is_checked(self) -> bool {
        let connection = self.connection;
        let by_itself = || self.access.checks(connection.listener(), connection.is_known());
        connection.was_let_in().unwrap_or_else(by_itself)
    }

    /// Whether they may do `operation` with a resource that they named. A refusal is recorded.
    pub(crate) fn may(self, operation: Operation, kind: ResourceKind, name: &str) -> bool {
        let is_allowed = self.sees(operation, kind, name);
        if !is_allowed && !self.is_recorded_by_answer {
            self.access.audit.deny(&self.by(), operation, kind, name);
        }
        is_allowed
    }

    /// The same for a resource that they did not name, such as one of a list.
    pub(crate) fn sees(self, operation: Operation, kind: ResourceKind, name: &str) -> bool {
        if !self.is_checked() {
            return true;
        }
        let image = self.access.metadata.image();
        let security = image.security();
        if self.connection.allowed.hold().knows(security, operation, kind, name) {
            return true;
        }
        let (rules, principal) = (&self.access.rules, self.connection.principal());
        let decision = security.acls().decide(rules, &principal, self.host(), operation, kind, name);
        if decision.is_allowed() {
            self.connection.allowed.hold().keep(security, operation, kind, name);
        }
        decision.is_allowed()
    }

    /// Whether they may do `operation` with the cluster.
    pub(crate) fn may_with_cluster(self, operation: Operation) -> bool {
        self.may(operation, ResourceKind::Cluster, CLUSTER_NAME)
    }

    /// Whether they may do `operation` with any resource of a kind at all.
    pub(crate) fn may_with_any(self, operation: Operation, kind: ResourceKind) -> bool {
        if !self.is_checked() {
            return true;
        }
        let image = self.access.metadata.image();
        let acls = image.security().acls();
        acls.decide_for_any(&self.access.rules, &self.connection.principal(), self.host(), operation, kind)
    }

    /// Everything that they may do with a resource, as bits of Kafka's codes (KIP-430). Where the client has
    /// not `asked`, it is told nothing.
    pub(crate) fn operations(self, kind: ResourceKind, name: &str, asked: bool) -> i32 {
        if !asked {
            return NOT_ASKED;
        }
        let allowed = kind.operations().iter().filter(|operation| self.sees(**operation, kind, name));
        allowed.fold(0, |bits, operation| bits | 1 << operation.code())
    }

    /// The same for the cluster. Nothing may be done by who may not even see it.
    pub(crate) fn cluster_operations(self, asked: bool) -> i32 {
        match asked && !self.sees(Operation::Describe, ResourceKind::Cluster, CLUSTER_NAME) {
            true => 0,
            false => self.operations(ResourceKind::Cluster, CLUSTER_NAME, asked),
        }
    }

    /// Whether `principal` is the built-in administrator, whose name nobody else may use.
    pub(crate) fn is_reserved(self, principal: &Principal) -> bool {
        self.access.sign_in.is_reserved(principal)
    }

    /// Whether this node takes the password of `user` from `admin.password.file`.
    pub(crate) fn has_password_file(self, user: &str) -> bool {
        self.access.sign_in.administrator().is_some_and(|administrator| administrator.name() == user)
    }

    fn host(self) -> IpAddr {
        self.connection.peer.ip()
    }
}
