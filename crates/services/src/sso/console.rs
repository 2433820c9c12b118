//! Turns a login at the identity provider into a console session.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Instant;

use chronik_auth::Bearer;
use chronik_base::{BoxFuture, Clock, LogLimiter};
use chronik_broker::Broker;
use chronik_http::axum::http::StatusCode;
use chronik_http::{ApiError, SingleSignOn};
use chronik_node::SystemClock;
use chronik_sso::{PendingLogin, SsoError};
use tokio::sync::Semaphore;

use super::SsoService;
use crate::sessions::{HttpSessions, SessionUser};

/// The most codes that a node redeems at once. Anyone can make it send one to the provider.
const REDEMPTIONS_MAX: usize = 16;

/// Burst limit for log lines about failed logins.
const FAILED_LINES: u64 = 20;

/// The console's single sign-on.
pub(crate) struct ConsoleSso {
    pub(crate) service: Arc<SsoService>,
    broker: Arc<Broker>,
    sessions: Arc<HttpSessions>,
    redemptions: Semaphore,
    failed_line: LogLimiter,
    clock: SystemClock,
}

impl ConsoleSso {
    pub(crate) fn new(service: Arc<SsoService>, broker: Arc<Broker>, sessions: Arc<HttpSessions>) -> Self {
        Self {
            service,
            broker,
            sessions,
            redemptions: Semaphore::new(REDEMPTIONS_MAX),
            failed_line: LogLimiter::with_burst(FAILED_LINES),
            clock: SystemClock::new(),
        }
    }

    async fn log_in(
        &self,
        peer: SocketAddr,
        secrets: Option<String>,
        query: &str,
    ) -> Result<String, SsoError> {
        let SsoService { issuer, client, session_lifetime, .. } = &*self.service;
        let login = secrets.as_deref().and_then(PendingLogin::parse).ok_or_else(|| {
            SsoError::Invalid(
                "this browser has no login in progress: it expired, or cookies are blocked".to_owned(),
            )
        })?;
        let code = login.code_in(query, issuer)?;
        let _permit = self.redemptions.acquire().await;
        let provider = self.service.provider().await?;
        let id_token = provider.redeem(client, &login, code).await?;
        let Bearer { principal, groups, .. } = match self.service.verify(&provider, &id_token, login.nonce())
        {
            Ok(bearer) => bearer,
            // The provider may have rotated its keys.
            Err(_) => {
                self.service.verify(&*self.service.current_provider().await?, &id_token, login.nonce())?
            }
        };
        self.broker
            .check_claims(&principal, &groups)
            .map_err(|reason| SsoError::Invalid(reason.to_owned()))?;
        tracing::info!(principal = ?principal.to_string(), groups = groups.len(), %peer, "single sign-on succeeded");
        let ends = Instant::now() + *session_lifetime;
        Ok(self.sessions.begin(
            SessionUser { principal, groups, password_listener: None },
            Arc::new(move || Instant::now() < ends),
            provider.logout_url(client, &id_token).map(String::from),
        ))
    }

    /// Logs a failure, and returns it for the login page.
    fn failed(&self, peer: Option<SocketAddr>, error: &SsoError) -> ApiError {
        let reason = error.to_string();
        if let Some(suppressed) = self.failed_line.allow(self.clock.monotonic_ms()) {
            tracing::warn!(
                suppressed,
                ?reason,
                peer = peer.map(tracing::field::display),
                "single sign-on failed"
            );
        }
        let message = format!("Single sign-on failed: {reason}");
        match error {
            SsoError::Unavailable(_) => ApiError::new(StatusCode::BAD_GATEWAY, "sso_unavailable", message)
                .hint("Retry later. Local users can still use their passwords."),
            _ => ApiError::new(StatusCode::FORBIDDEN, "sso_failed", message)
                .hint("Start again. If it persists, an administrator must compare the sso.* settings with the provider's."),
        }
    }
}

impl SingleSignOn for ConsoleSso {
    fn base_url(&self) -> &str {
        &self.service.base_url
    }

    fn begin(self: Arc<Self>) -> BoxFuture<Result<(String, String), ApiError>> {
        Box::pin(async move {
            let begun =
                self.service.provider().await.and_then(|provider| provider.begin_login(&self.service.client));
            begun
                .map(|(url, login)| (url.into(), login.to_string()))
                .map_err(|error| self.failed(None, &error))
        })
    }

    fn finish(
        self: Arc<Self>,
        peer: SocketAddr,
        secrets: Option<String>,
        query: String,
    ) -> BoxFuture<Result<String, ApiError>> {
        Box::pin(async move {
            let session = self.log_in(peer, secrets, &query).await;
            self.broker.count_authentication(session.is_ok());
            session.map_err(|error| self.failed(Some(peer), &error))
        })
    }
}
