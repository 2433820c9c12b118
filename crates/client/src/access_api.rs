//! Local user groups, checks of passwords, and explanations of ACLs. Kafka's protocol has none of them, so these requests use HTTP.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use bytes::Bytes;
use chronik_access::ScramMechanism;
use chronik_auth::{Secret, credential_of};
use chronik_status::{
    AclExplainRequest, AclExplanation, CredentialCandidate, CredentialCheck, CredentialCheckRequest,
    CredentialCheckResponse, UserGroup, UserGroupChanges, UserGroupList, UserGroupOutcome,
};
use reqwest::Method;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use crate::http::exchange;
use crate::registry::{encoded, within};
use crate::{HttpError, InProcessRoutes, Security};

const GROUPS_PATH: &str = "/v1/user-groups";
const ANY_NODE: &str = "the node";

/// A client for a cluster's user groups and ACL explanations. Every request can be repeated safely.
#[derive(Clone, Debug)]
pub struct AccessApi(AccessTransport);

#[derive(Clone, Debug)]
enum AccessTransport {
    Servers { servers: Vec<String>, security: Box<Security>, limit: Duration },
    Within(Arc<dyn InProcessRoutes>),
}

impl AccessApi {
    /// Creates a client for the nodes at `servers` (`HOST:PORT`). `limit` is the timeout per node.
    pub fn of_cluster(servers: Vec<String>, security: Security, limit: Duration) -> Self {
        Self(AccessTransport::Servers { servers, security: Box::new(security), limit })
    }

    /// Creates an in-process client that acts as the principal of `routes`.
    pub fn within(routes: Arc<dyn InProcessRoutes>) -> Self {
        Self(AccessTransport::Within(routes))
    }

    /// Lists all local groups, or those of one user.
    ///
    /// # Errors
    /// The request fails or is denied.
    pub async fn user_groups(&self, member: Option<&str>) -> Result<Vec<UserGroup>, HttpError> {
        let query = member.map(|member| format!("?member={}", encoded(member))).unwrap_or_default();
        let list: UserGroupList = self.send(Method::GET, &format!("{GROUPS_PATH}{query}"), None).await?;
        Ok(list.groups)
    }

    /// Returns one local group.
    ///
    /// # Errors
    /// The request fails or is denied, or the group has no members.
    pub async fn user_group(&self, name: &str) -> Result<UserGroup, HttpError> {
        self.send(Method::GET, &path_of(name), None).await
    }

    /// Adds and removes members.
    ///
    /// # Errors
    /// The request fails or is rejected.
    pub async fn alter_user_group(
        &self,
        name: &str,
        changes: &UserGroupChanges,
    ) -> Result<UserGroupOutcome, HttpError> {
        self.send(Method::PATCH, &path_of(name), Some(json!(changes))).await
    }

    /// Removes all members.
    ///
    /// # Errors
    /// The request fails or is denied, or the group has no members.
    pub async fn delete_user_group(&self, name: &str) -> Result<UserGroupOutcome, HttpError> {
        self.send(Method::DELETE, &path_of(name), None).await
    }

    /// Returns the rule that decides an operation.
    ///
    /// # Errors
    /// The request fails or is rejected.
    pub async fn explain(&self, request: &AclExplainRequest) -> Result<AclExplanation, HttpError> {
        self.send(Method::POST, "/v1/acls/explain", Some(json!(request))).await
    }

    /// Returns whether each of at most 500 users has this password, for both SCRAM mechanisms. The passwords are not
    /// sent. Hashing each takes milliseconds.
    ///
    /// # Errors
    /// The request fails or is denied.
    pub async fn check_passwords(&self, users: &[(&String, &Secret)]) -> Result<Vec<bool>, HttpError> {
        let pairs =
            users.iter().flat_map(|(user, password)| ScramMechanism::ALL.map(|one| (*user, *password, one)));
        let pairs = Vec::from_iter(pairs);
        let candidates = pairs.iter().map(|(user, _, mechanism)| CredentialCandidate {
            user: (*user).clone(),
            mechanism: mechanism.to_string(),
            stored_key: None,
        });
        let mut request = CredentialCheckRequest { credentials: candidates.collect() };
        let salts = self.check_credentials(&request).await?;
        for ((candidate, (_, password, mechanism)), stored) in
            request.credentials.iter_mut().zip(pairs).zip(salts)
        {
            candidate.stored_key = stored.and_then(|stored| {
                let salt = BASE64_STANDARD.decode(stored.salt).ok()?;
                let credential =
                    credential_of(password.expose(), mechanism, stored.iterations, &salt).ok()?;
                Some(BASE64_STANDARD.encode(credential.stored_key))
            });
            tokio::task::yield_now().await;
        }
        let results = self.check_credentials(&request).await?;
        let matches = |result: &Option<CredentialCheck>| result.as_ref().is_some_and(|one| one.matches);
        Ok(results.chunks(ScramMechanism::ALL.len()).map(|of_user| of_user.iter().all(matches)).collect())
    }

    async fn check_credentials(
        &self,
        request: &CredentialCheckRequest,
    ) -> Result<Vec<Option<CredentialCheck>>, HttpError> {
        let response: CredentialCheckResponse =
            self.send(Method::POST, "/v1/users/check", Some(json!(request))).await?;
        Ok(response.results)
    }

    /// Returns this client's principal, as the cluster sees it.
    ///
    /// # Errors
    /// The request fails.
    pub async fn own_principal(&self) -> Result<String, HttpError> {
        #[derive(serde::Deserialize)]
        struct OwnIdentity {
            principal: String,
        }
        Ok(self.send::<OwnIdentity>(Method::GET, "/v1/identity", None).await?.principal)
    }

    /// Sends a request to the first node that can handle it.
    async fn send<T: DeserializeOwned>(
        &self,
        method: Method,
        path: &str,
        body: Option<Value>,
    ) -> Result<T, HttpError> {
        let body = Bytes::from(body.as_ref().map(Value::to_string).unwrap_or_default());
        let (servers, security, limit) = match &self.0 {
            AccessTransport::Within(routes) => {
                return within::send(&**routes, ANY_NODE, method, path, body).await;
            }
            AccessTransport::Servers { servers, security, limit } => (servers, security, *limit),
        };
        let mut problem = None;
        for server in servers {
            match exchange(security, None, server, method.clone(), path, body.clone(), limit).await {
                Err(error) if !matches!(error, HttpError::Refused { status: ..500, .. }) => {
                    // The response of a node says more than the failure to reach another.
                    if problem.as_ref().is_none_or(|first| matches!(first, HttpError::Unreachable { .. })) {
                        problem = Some(error);
                    }
                }
                response => return response,
            }
        }
        let source = io::Error::other("no bootstrap server is given");
        Err(problem.unwrap_or(HttpError::Unreachable { address: ANY_NODE.to_owned(), source }))
    }
}

fn path_of(group: &str) -> String {
    format!("{GROUPS_PATH}/{}", encoded(group))
}
