//! Authentication and authorization of clients.
//!
//! Every Kafka request passes through here before it reaches its handler, and so does every HTTP request (`http.rs`).
//! Inter-broker authentication is in `chronik_peer`.

mod allowed;
mod authenticator;
mod close_reason;
mod configured_users;
mod connection;
mod explain;
mod http;
mod kerberos;
mod listener;

use std::net::IpAddr;
use std::sync::Arc;

use chronik_access::{
    AuthorizerRules, CLUSTER_NAME, DenialCause, Operation, Principal, ResourceKind, Subject,
};
use chronik_base::LogLimiter;
use chronik_config::{Protocol, SecurityMode};
use chronik_context::{Metadata, Node, NodeSettings};
use chronik_meta::SecurityMetadata;
use chronik_metrics::MetricsPage;
use chronik_protocol::ApiKey;

use crate::audit::{Audit, AuditEntry, AuditOrigin};

pub use authenticator::{
    Administrator, Authenticator, CredentialSources, Passwords, SaslChallenge, mock_credentials,
};
pub use close_reason::CloseReason;
pub use connection::{ClientSoftware, ConnectionContext, Exchange};
pub use http::{AdmittedClient, HttpCredentials, HttpRejection, HttpRequester};
pub use kerberos::kerberos_service;
pub use listener::ClientListener;
pub use listener::{endpoint_by, is_reached_by};

/// Burst limit for log lines about unauthenticated clients.
const UNKNOWN_LINES: u64 = 20;

const ACLS_NOT_LOADED: &str =
    "this node serves only super users until it has joined the cluster and received the ACLs: retry later";
/// The authorized operations value for a client that did not request them (KIP-430).
const NOT_REQUESTED: i32 = i32::MIN;

/// Authorizes principals against the ACLs in the metadata.
pub struct Access {
    node: Arc<Node>,
    metadata: Arc<Metadata>,
    security: SecurityMode,
    /// Whether any listener supports authentication, which enables users and ACLs.
    has_users: bool,
    /// Whether ACLs also apply to unauthenticated clients.
    is_for_all: bool,
    rules: AuthorizerRules,
    authenticator: Authenticator,
    audit: Arc<Audit>,
    unknown: LogLimiter,
}

/// The principal of a request, with methods to authorize it.
#[derive(Clone, Copy)]
pub struct RequestContext<'a> {
    access: &'a Arc<Access>,
    connection: &'a Arc<ConnectionContext>,
    key: ApiKey,
    /// Whether the audit records, including denials, are derived from the response.
    is_audited_from_response: bool,
}

/// A [`RequestContext`] that outlives the call.
pub struct OwnedRequestContext {
    access: Arc<Access>,
    connection: Arc<ConnectionContext>,
    key: ApiKey,
    is_audited_from_response: bool,
}

impl Access {
    /// Sets up authentication and authorization from the settings as of startup.
    pub fn new(
        node: Arc<Node>,
        settings: &Arc<NodeSettings>,
        metadata: Arc<Metadata>,
        audit: Arc<Audit>,
        proofs: CredentialSources,
    ) -> Arc<Self> {
        let config = &settings.fixed;
        let authenticator = Authenticator::new(node.clone(), metadata.clone(), settings, proofs);
        let uses_sasl =
            |listener: &chronik_config::ListenerConfig| listener.protocol.is_some_and(Protocol::uses_sasl);
        let any_requires_sasl = settings.now().settings.listeners().iter().any(uses_sasl);
        for group in config.super_users.0.iter().filter(|principal| principal.is_group()) {
            tracing::warn!(%group, remedy = "list its members, or grant it ACLs", "super.users ignores a group");
        }
        let super_users = config.super_users.0.iter().cloned().chain(authenticator.administrator());
        Arc::new(Self {
            node,
            metadata,
            security: config.security,
            has_users: config.security != SecurityMode::Open || any_requires_sasl,
            is_for_all: config.authorizer_class_name.is_some() || config.security == SecurityMode::Required,
            rules: AuthorizerRules {
                super_users: super_users.collect(),
                allow_without_acl: config.allow_everyone_if_no_acl_found,
            },
            authenticator,
            audit,
            unknown: LogLimiter::with_burst(UNKNOWN_LINES),
        })
    }

    /// Returns whether any client is subject to ACLs.
    #[inline]
    pub fn enforces_acls(&self) -> bool {
        self.is_for_all || self.has_users
    }

    /// Returns the authenticator.
    pub fn authenticator(&self) -> &Authenticator {
        &self.authenticator
    }

    /// Admits a request on `connection`, or returns the reason for closing the connection.
    #[inline]
    pub fn admit<'a>(
        self: &'a Arc<Self>,
        connection: &'a Arc<ConnectionContext>,
        key: ApiKey,
    ) -> Result<RequestContext<'a>, CloseReason> {
        let is_authenticating =
            || matches!(key, ApiKey::ApiVersions | ApiKey::SaslHandshake | ApiKey::SaslAuthenticate);
        if self.has_users && !is_authenticating() {
            let session = connection.sasl_session();
            if session.is_some_and(|session| session.is_over(|| self.node.wall_ms())) {
                let detail =
                    "the client did not re-authenticate in time (connections.max.reauth.ms)".to_owned();
                return Err(CloseReason { kind: "SASL session expired", detail });
            }
            if self.security == SecurityMode::Mixed && connection.is_first_without_user() {
                let software = connection.software().map(|software| software.name.as_str());
                self.log_unauthenticated(connection.peer.ip(), software.unwrap_or("Kafka protocol"));
            }
            if !self.serves(connection) {
                let requirement = match connection.listener().filter(|listener| listener.uses_sasl.is_some())
                {
                    Some(listener) => format!("listener {} requires authentication", listener.name),
                    None => "the setting `security` is `required`".to_owned(),
                };
                let detail = format!(
                    "the client sent {} before authenticating, and {requirement}: configure it to authenticate \
                     (security.protocol=SASL_SSL, or SASL_PLAINTEXT without TLS)",
                    key.name()
                );
                return Err(CloseReason { kind: "authentication required", detail });
            }
        }
        let context = RequestContext { access: self, connection, key, is_audited_from_response: false };
        // Clients treat a denial as fatal, but retry after a disconnect.
        if !self.metadata.is_loaded()
            && !is_authenticating()
            && context.is_checked()
            && !self.rules.super_users.contains(&connection.principal())
        {
            return Err(CloseReason { kind: "ACLs are not loaded", detail: ACLS_NOT_LOADED.to_owned() });
        }
        Ok(context)
    }

    /// Returns whether a client is served without authenticating first.
    #[inline]
    pub fn serves(&self, connection: &ConnectionContext) -> bool {
        connection.preauthorization().is_some()
            || !self.requires_authentication(connection.listener())
            || connection.is_known()
    }

    /// Returns whether clients of `listener` must authenticate.
    #[inline]
    fn requires_authentication(&self, listener: Option<&ClientListener>) -> bool {
        let own = listener.and_then(|listener| listener.uses_sasl);
        own.unwrap_or(self.security == SecurityMode::Required)
    }

    /// Returns whether ACLs apply to a client of `listener`.
    #[inline]
    fn checks(&self, listener: Option<&ClientListener>, is_known: bool) -> bool {
        self.is_for_all
            || is_known && (self.security == SecurityMode::Mixed || self.requires_authentication(listener))
    }

    /// Logs an unauthenticated client, so that operators can find those that remain during a migration to
    /// authentication.
    fn log_unauthenticated(&self, peer: IpAddr, software: &str) {
        if let Some(suppressed) = self.unknown.allow(self.node.now_ms()) {
            // The client controls the name. Quote it to prevent log injection.
            tracing::info!(suppressed, ?software, %peer, "serving unauthenticated client (security = mixed)");
        }
    }

    /// Writes the authentication metrics.
    pub fn write_metrics(&self, page: &mut MetricsPage) {
        self.authenticator.write_metrics(page);
    }
}

impl OwnedRequestContext {
    /// Borrows the context in the form that handlers use.
    #[inline]
    pub fn now(&self) -> RequestContext<'_> {
        RequestContext {
            access: &self.access,
            connection: &self.connection,
            key: self.key,
            is_audited_from_response: self.is_audited_from_response,
        }
    }
}

impl<'a> RequestContext<'a> {
    /// Converts to an owned context.
    #[inline]
    pub fn later(self) -> OwnedRequestContext {
        OwnedRequestContext {
            access: self.access.clone(),
            connection: self.connection.clone(),
            key: self.key,
            is_audited_from_response: self.is_audited_from_response,
        }
    }

    /// Marks the request as one whose audit records are derived from its response.
    pub fn audited_from_response(self) -> Self {
        Self { is_audited_from_response: true, ..self }
    }

    /// Returns the requester, for the audit log.
    pub fn by(self) -> AuditOrigin {
        AuditOrigin::new(
            &self.connection.principal(),
            self.connection.peer.ip(),
            Some(self.connection.id),
            self.key.name(),
        )
    }

    /// Audits changes that the request made as a side effect.
    pub fn record(self, changes: Vec<AuditEntry>) {
        if !changes.is_empty() {
            self.access.audit.record(&self.by(), changes);
        }
    }

    /// Returns the request's connection.
    #[inline]
    pub fn connection(self) -> &'a Arc<ConnectionContext> {
        self.connection
    }

    /// Returns whether the client may use the delegation token APIs: it must have authenticated, and not with a token.
    pub fn may_use_tokens(self) -> bool {
        self.connection.is_known() && !self.connection.is_by_token()
    }

    /// Returns whether ACLs are enabled in this cluster.
    pub fn has_acls(self) -> bool {
        self.access.enforces_acls()
    }

    /// Returns whether ACLs apply to this client.
    #[inline]
    pub fn is_checked(self) -> bool {
        let connection = self.connection;
        let by_itself = || self.access.checks(connection.listener(), connection.is_known());
        connection.preauthorization().unwrap_or_else(by_itself)
    }

    /// Authorizes `operation` on a resource that the client named. A denial is audited.
    #[inline]
    pub fn may(self, operation: Operation, kind: ResourceKind, name: &str) -> bool {
        let is_allowed = self.sees(operation, kind, name);
        if !is_allowed && !self.is_audited_from_response {
            self.access.audit.deny(&self.by(), operation, kind, name);
        }
        is_allowed
    }

    /// Authorizes `operation` on a resource that the client did not name, such as an entry of a listing. A denial is
    /// not audited.
    #[inline]
    pub fn sees(self, operation: Operation, kind: ResourceKind, name: &str) -> bool {
        !self.is_checked() || self.is_allowed_by_acls(operation, kind, name)
    }

    fn is_allowed_by_acls(self, operation: Operation, kind: ResourceKind, name: &str) -> bool {
        let image = self.access.metadata.image();
        let security = image.security();
        // Holding the lock keeps a re-authentication from clearing the cache before this decision enters it.
        let mut cache = self.connection.allowed.lock();
        if cache.knows(security, operation, kind, name) {
            return true;
        }
        let is_allowed = self.with_subject(security, |subject| {
            security.acls().decide(&self.access.rules, subject, operation, kind, name).is_allowed()
        });
        if is_allowed {
            cache.keep(security, operation, kind, name);
        }
        is_allowed
    }

    /// Returns why `operation` on a resource was denied.
    pub fn denial_cause(self, operation: Operation, kind: ResourceKind, name: &str) -> DenialCause {
        let image = self.access.metadata.image();
        let security = image.security();
        self.with_subject(security, |subject| {
            DenialCause::of(
                security.acls().decide(&self.access.rules, subject, operation, kind, name),
                subject,
            )
        })
    }

    fn with_subject<T>(self, security: &SecurityMetadata, decide: impl FnOnce(&Subject<'_>) -> T) -> T {
        let (principal, claimed) = (self.connection.principal(), self.connection.claimed_groups());
        let local = security.user_groups().of(&principal);
        decide(&Subject { principal: &principal, host: self.connection.peer.ip(), claimed: &claimed, local })
    }

    /// Authorizes `operation` on the cluster.
    #[inline]
    pub fn may_with_cluster(self, operation: Operation) -> bool {
        self.may(operation, ResourceKind::Cluster, CLUSTER_NAME)
    }

    /// Returns whether `operation` is allowed on at least one resource of a type.
    pub fn may_with_any(self, operation: Operation, kind: ResourceKind) -> bool {
        if !self.is_checked() {
            return true;
        }
        let image = self.access.metadata.image();
        let (security, rules) = (image.security(), &self.access.rules);
        self.with_subject(security, |subject| security.acls().decide_for_any(rules, subject, operation, kind))
    }

    /// Returns the authorized operations on a resource as a bit set of Kafka's codes (KIP-430), if the client requested
    /// them.
    pub fn operations(self, kind: ResourceKind, name: &str, requested: bool) -> i32 {
        if !requested {
            return NOT_REQUESTED;
        }
        let allowed = kind.operations().iter().filter(|operation| self.sees(**operation, kind, name));
        allowed.fold(0, |bits, operation| bits | 1 << operation.code())
    }

    /// Returns the authorized operations on the cluster. The set is empty for a client that may not describe it.
    pub fn cluster_operations(self, requested: bool) -> i32 {
        match requested && !self.sees(Operation::Describe, ResourceKind::Cluster, CLUSTER_NAME) {
            true => 0,
            false => self.operations(ResourceKind::Cluster, CLUSTER_NAME, requested),
        }
    }

    /// Returns whether `principal` is the built-in administrator, whose name is reserved.
    pub fn is_reserved(self, principal: &Principal) -> bool {
        self.access.authenticator.is_reserved(principal)
    }

    /// Returns whether this node reads the password of `user` from `admin.password.file`.
    pub fn has_password_file(self, user: &str) -> bool {
        self.access.authenticator.administrator().is_some_and(|administrator| administrator.name() == user)
    }
}
