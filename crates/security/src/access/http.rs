//! Authentication and authorization of HTTP requests, with the same users and ACLs as for Kafka clients.

use std::net::IpAddr;
use std::sync::Arc;

use chronik_access::{
    CLUSTER_NAME, DenialCause, GroupNames, Operation, Principal, RequiredPermission, ResourceKind, Subject,
};
use chronik_auth::Secret;
use chronik_config::SecurityMode;
use chronik_context::BorrowingFuture;

use super::{Access, ClientListener, Passwords};
use crate::audit::AuditOrigin;

/// The origin and credentials of an HTTP request.
pub struct HttpRequester {
    /// The requested route.
    pub path: &'static str,
    /// The client's address.
    pub peer: IpAddr,
    /// The named listener that accepted the request, if any.
    pub listener: Option<Arc<ClientListener>>,
    /// The principal of the client certificate.
    pub certified: Option<Arc<Principal>>,
    /// The credentials sent with the request.
    pub proof: Option<HttpCredentials>,
}

/// The credentials of an HTTP request.
pub enum HttpCredentials {
    /// A user name and password.
    Password(String, Secret),
    /// A bearer token from an identity provider.
    Token(Secret),
    /// A session of single sign-on that the caller has verified: its user, and the groups in its ID token.
    Session(Principal, GroupNames),
}

/// The client of an admitted HTTP request.
#[derive(Clone, Debug)]
pub struct AdmittedClient {
    /// The client's principal.
    pub principal: Arc<Principal>,
    /// The groups in the client's token.
    pub groups: GroupNames,
    /// The client's address.
    pub peer: IpAddr,
    /// The requested route.
    pub path: &'static str,
    /// Whether ACLs apply to the client.
    pub is_checked: bool,
}

/// The reason for rejecting an HTTP request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum HttpRejection {
    /// The client is not authenticated.
    Unknown(String),
    /// The client is not authorized.
    Forbidden(String, DenialCause),
}

impl Access {
    /// Returns a user's credentials on a listener, so that long-lived sessions can detect a password change.
    pub fn passwords_of(&self, listener: Option<&ClientListener>, user: &str) -> Passwords {
        self.authenticator.passwords_of(listener, user)
    }

    /// Returns whether a bearer token is still valid.
    pub fn is_valid(&self, token: &Secret) -> bool {
        self.authenticator.is_valid(token)
    }

    /// Waits until a node that has just started has loaded the user.
    pub async fn wait_for_user(&self, user: &str) {
        self.authenticator.wait_for_user(user).await;
    }

    /// Authenticates and authorizes an HTTP request.
    pub fn admit_http(
        &self,
        requester: HttpRequester,
        required: RequiredPermission,
    ) -> BorrowingFuture<'_, Result<AdmittedClient, HttpRejection>> {
        Box::pin(async move {
            let mut groups = GroupNames::default();
            let anonymous = || Arc::new(Principal::anonymous());
            let HttpRequester { path, peer, listener, certified, proof } = requester;
            let listener = listener.as_deref();
            let requires_authentication = self.requires_authentication(listener);
            if self.security == SecurityMode::Open && !self.is_for_all && !requires_authentication {
                let principal = certified.unwrap_or_else(anonymous);
                return Ok(AdmittedClient { principal, groups, peer, path, is_checked: false });
            }
            let authenticated = match proof {
                Some(HttpCredentials::Password(user, password)) => {
                    Some(self.authenticator.check_password(peer, listener, user, password).await)
                }
                Some(HttpCredentials::Token(token)) => {
                    Some(self.authenticator.check_token(peer, &token).await.map(|bearer| {
                        groups = bearer.groups;
                        bearer.principal
                    }))
                }
                Some(HttpCredentials::Session(principal, claimed)) => {
                    groups = claimed;
                    Some(Ok(principal))
                }
                None => None,
            };
            let authenticated = authenticated.transpose().map_err(HttpRejection::Unknown)?;
            let principal = authenticated.map(Arc::new).or(certified);
            if principal.is_none() && requires_authentication {
                let reason = match listener.filter(|listener| listener.uses_sasl.is_some()) {
                    Some(listener) => format!("listener {} requires authentication", listener.name),
                    None => "this node requires authentication (security = required)".to_owned(),
                };
                return Err(HttpRejection::Unknown(reason));
            }
            if !self.checks(listener, principal.is_some()) {
                self.log_unauthenticated(peer, "HTTP");
                return Ok(AdmittedClient {
                    principal: anonymous(),
                    groups: GroupNames::default(),
                    peer,
                    path,
                    is_checked: false,
                });
            }
            let principal = principal.unwrap_or_else(anonymous);
            // The status stays visible, because it explains why a node cannot join.
            if matches!(required, RequiredPermission::ChangeCluster)
                && !self.metadata.is_loaded()
                && !self.rules.super_users.contains(&principal)
            {
                self.audit.deny(
                    &AuditOrigin::new(&principal, peer, None, path),
                    Operation::Alter,
                    ResourceKind::Cluster,
                    CLUSTER_NAME,
                );
                return Err(HttpRejection::Forbidden(
                    super::ACLS_NOT_LOADED.to_owned(),
                    DenialCause::NotAllowed,
                ));
            }
            let image = self.metadata.image();
            let local = image.security().user_groups().of(&principal);
            let subject = Subject { principal: &principal, host: peer, claimed: &groups, local };
            let may = |operation, kind, name: &str| {
                let decision = image.security().acls().decide(&self.rules, &subject, operation, kind, name);
                if decision.is_allowed() {
                    return Ok(());
                }
                self.audit.deny(&AuditOrigin::new(&principal, peer, None, path), operation, kind, name);
                // Quote the resource name and the principal: the client controls both.
                let reason = format!(
                    "{:?} is not authorized: this requires {operation} on {kind} {name:?}",
                    principal.to_string()
                );
                Err((reason, DenialCause::of(decision, &subject)))
            };
            match required {
                RequiredPermission::Entry => Ok(()),
                RequiredPermission::SeeCluster => {
                    may(Operation::Describe, ResourceKind::Cluster, CLUSTER_NAME)
                }
                RequiredPermission::ChangeCluster => {
                    may(Operation::Alter, ResourceKind::Cluster, CLUSTER_NAME)
                }
                RequiredPermission::ReadTopics(names) => {
                    names.iter().try_for_each(|name| may(Operation::Read, ResourceKind::Topic, name))
                }
                RequiredPermission::ReadAllTopics => {
                    let mut topics = image.topics();
                    let all =
                        topics.try_for_each(|topic| may(Operation::Read, ResourceKind::Topic, &topic.name));
                    // The client did not name the denied topic and may not be allowed to know that it exists.
                    let reason = || {
                        format!(
                            "{:?} is not authorized: this requires Read on every topic",
                            principal.to_string()
                        )
                    };
                    all.map_err(|(_, cause)| (reason(), cause))
                }
            }
            .map_err(|(reason, cause)| HttpRejection::Forbidden(reason, cause))
            .map(|()| AdmittedClient {
                principal: principal.clone(),
                groups: groups.clone(),
                peer,
                path,
                is_checked: true,
            })
        })
    }
}
