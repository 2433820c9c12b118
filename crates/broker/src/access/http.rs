//! Requests over HTTP pass the same gate as Kafka's: the same users, the same access control lists.

use std::net::IpAddr;
use std::sync::Arc;

use chronik_access::{CLUSTER_NAME, Operation, Principal, ResourceKind, Wanted};
use chronik_auth::Secret;
use chronik_config::Security;

use super::{Access, Listener, Passwords};
use crate::audit::By;

/// Somebody who asks over HTTP.
pub struct HttpAsker {
    /// The route that was asked for.
    pub path: &'static str,
    /// Where the request comes from.
    pub peer: IpAddr,
    /// The listener by which it came, where it has a name.
    pub listener: Option<Arc<Listener>>,
    /// Whom the client's certificate names.
    pub certified: Option<Arc<Principal>>,
    /// What came with the request to prove who asks.
    pub proof: Option<HttpProof>,
}

/// What proves over HTTP who asks.
pub enum HttpProof {
    /// A user and a password.
    Password(String, Secret),
    /// A token of an identity provider.
    Token(Secret),
}

/// Somebody whose request over HTTP was let in.
#[derive(Clone, Debug)]
pub struct Admitted {
    /// Who it is.
    pub principal: Arc<Principal>,
    /// Where the request comes from.
    pub peer: IpAddr,
    /// The route that was asked for.
    pub path: &'static str,
    /// Whether access control lists say what they may do.
    pub is_checked: bool,
}

/// Why a request over HTTP is not served.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Unwelcome {
    /// It is not known who asks.
    Unknown(String),
    /// They may not do this.
    Forbidden(String),
}

impl Access {
    /// What the passwords of a user are checked with, for those who keep for long that somebody had one.
    pub(crate) fn passwords_of(&self, user: &str) -> Passwords {
        self.sign_in.passwords_of(user)
    }

    /// Whether a token of an identity provider is still valid.
    pub(crate) fn is_valid(&self, token: &Secret) -> bool {
        self.sign_in.is_valid(token)
    }

    /// Waits for a node that has just started to know the user.
    pub(crate) async fn wait_for_user(&self, user: &str) {
        self.sign_in.wait_for_user(user).await;
    }

    /// Lets a request over HTTP in, and says who asks.
    pub(crate) async fn admit_http(&self, asker: HttpAsker, wanted: Wanted) -> Result<Admitted, Unwelcome> {
        let anonymous = || Arc::new(Principal::anonymous());
        let HttpAsker { path, peer, listener, certified, proof } = asker;
        let listener = listener.as_deref();
        let must_sign_in = self.must_sign_in(listener);
        if self.security == Security::Open && !self.is_for_all && !must_sign_in {
            let principal = certified.unwrap_or_else(anonymous);
            return Ok(Admitted { principal, peer, path, is_checked: false });
        }
        let proven = match proof {
            Some(HttpProof::Password(user, password)) => {
                Some(self.sign_in.check_password(peer, listener, user, password).await)
            }
            Some(HttpProof::Token(token)) => Some(self.sign_in.check_token(peer, &token).await),
            None => None,
        };
        let proven = proven.transpose().map_err(Unwelcome::Unknown)?;
        let principal = proven.map(Arc::new).or(certified);
        if principal.is_none() && must_sign_in {
            let reason = match listener.filter(|listener| listener.signs_in.is_some()) {
                Some(listener) => format!("the listener {} serves only who signs in", listener.name),
                None => "this node serves only who signs in (security = required)".to_owned(),
            };
            return Err(Unwelcome::Unknown(reason));
        }
        if !self.checks(listener, principal.is_some()) {
            self.tell_of_unknown(peer, "HTTP");
            return Ok(Admitted { principal: anonymous(), peer, path, is_checked: false });
        }
        let principal = principal.unwrap_or_else(anonymous);
        let image = self.metadata.image();
        let may = |operation, kind, name: &str| {
            let decision =
                image.security().acls().decide(&self.rules, &principal, peer, operation, kind, name);
            if decision.is_allowed() {
                return Ok(());
            }
            self.audit.deny(&By::new(&principal, peer, None, path), operation, kind, name);
            // A name from the request, and the principal's: as literals.
            Err(Unwelcome::Forbidden(format!(
                "{:?} may not do this: it takes {operation} for the {kind} {name:?}",
                principal.to_string()
            )))
        };
        match wanted {
            Wanted::Entry => Ok(()),
            Wanted::SeeCluster => may(Operation::Describe, ResourceKind::Cluster, CLUSTER_NAME),
            Wanted::ChangeCluster => may(Operation::Alter, ResourceKind::Cluster, CLUSTER_NAME),
            Wanted::ReadTopics(names) => {
                names.iter().try_for_each(|name| may(Operation::Read, ResourceKind::Topic, name))
            }
            Wanted::ReadAllTopics => {
                let mut topics = image.topics();
                let all = topics.try_for_each(|topic| may(Operation::Read, ResourceKind::Topic, &topic.name));
                // They did not name the topic that is in the way, and may not know of it.
                let reason =
                    || format!("{:?} may not do this: it takes Read for every topic", principal.to_string());
                all.map_err(|_| Unwelcome::Forbidden(reason()))
            }
        }
        .map(|()| Admitted { principal: principal.clone(), peer, path, is_checked: true })
    }
}
