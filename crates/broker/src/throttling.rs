//! Charges Kafka requests to their clients' quotas, and throttles the responses.
//!
//! - A client first gets its response, with the throttle time. The connection then reads no requests until that has
//!   elapsed.
//! - Producers pipeline requests, so a producer over its quota gets its response before its next request is processed.

use std::future::poll_fn;
use std::sync::Arc;
use std::time::Duration;

use chronik_access::{Principal, QuotaKey};
use chronik_base::ErrorCode;
use chronik_context::refusal::RequestError;
use chronik_protocol::{ApiKey, Str, set_throttle_time};
use chronik_security::quotas::{QuotaClient, QuotaManager};
use tokio::time::Instant;

use crate::call::{Call, Responder};
use crate::outcome::{Outcome, Response};

impl Call<'_> {
    /// Charges the creation or deletion of `partitions` partitions. A client over its quota is rejected if it knows the
    /// error, and throttled otherwise.
    pub(crate) fn change_partitions(
        &self,
        quotas: &QuotaManager,
        partitions: usize,
    ) -> Result<(), RequestError> {
        if !self.is_limited {
            return Ok(());
        }
        let (requester, key) = (OwnedQuotaClient::of(self), QuotaKey::ControllerMutationRate);
        let amount = partitions as f64;
        if !knows_quota_error(self) {
            let wait_ms = quotas.charge(key, requester.client(), amount);
            self.wait_ms.set(self.wait_ms.get().max(wait_ms));
            return Ok(());
        }
        quotas.take(key, requester.client(), amount).map_err(|wait_ms| {
            // Producers and consumers send Metadata on their data connections, which must not be throttled for this.
            if self.responder.key != ApiKey::Metadata {
                self.wait_ms.set(self.wait_ms.get().max(wait_ms));
            }
            let message = "The throttling quota has been exceeded.";
            RequestError::new(ErrorCode::ThrottlingQuotaExceeded, message)
        })
    }

    /// Returns the maximum size of one fetch response.
    pub(crate) fn fetch_bytes_max(&self, quotas: &QuotaManager) -> usize {
        if !self.is_limited {
            return usize::MAX;
        }
        let client_id = self.client_id.as_deref().unwrap_or_default();
        quotas.read_bytes_max(&self.requester.connection().principal(), client_id)
    }

    /// Charges a request of `request_bytes`, and adds the throttle time to its outcome.
    pub(crate) fn throttle(
        &self,
        quotas: &Arc<QuotaManager>,
        request_bytes: usize,
        outcome: Outcome,
    ) -> Outcome {
        let requester = OwnedQuotaClient::of(self);
        let owes = self.responder.key == ApiKey::Produce
            && quotas.charge(QuotaKey::ProducerByteRate, requester.client(), request_bytes as f64) > 0;
        let served = RequestUsage {
            quotas: quotas.clone(),
            requester,
            responder: self.responder,
            owes,
            spent: self.began.elapsed(),
            wait_ms: self.wait_ms.get(),
        };
        served.throttle(outcome)
    }
}

/// Returns whether the client knows the quota error (KIP-599). Topics that would be auto-created are then reported as
/// missing.
fn knows_quota_error(call: &Call<'_>) -> bool {
    match call.responder.key {
        ApiKey::CreateTopics => call.version >= 6,
        ApiKey::DeleteTopics => call.version >= 5,
        ApiKey::CreatePartitions => call.version >= 3,
        _ => true,
    }
}

/// An owned copy of a request's quota identity.
struct OwnedQuotaClient {
    principal: Arc<Principal>,
    client_id: Option<Str>,
}

impl OwnedQuotaClient {
    fn of(call: &Call<'_>) -> Self {
        Self { principal: call.requester.connection().principal(), client_id: call.client_id.clone() }
    }

    fn client(&self) -> QuotaClient<'_> {
        QuotaClient { user: self.principal.name(), client_id: self.client_id.as_deref().unwrap_or_default() }
    }
}

/// A request's usage, to be charged with its response. Produced bytes are charged earlier.
struct RequestUsage {
    quotas: Arc<QuotaManager>,
    requester: OwnedQuotaClient,
    responder: Responder,
    /// Whether the request exceeded the client's produce quota.
    owes: bool,
    /// CPU time.
    spent: Duration,
    /// The minimum throttle time.
    wait_ms: u64,
}

impl RequestUsage {
    fn throttle(self, outcome: Outcome) -> Outcome {
        match outcome {
            // A client that gets no response (`acks=0`) is still throttled.
            Outcome::NoResponse => match self.charge_response(Response::default()) {
                response if response.throttle_ms == 0 => Outcome::NoResponse,
                response => Outcome::Ready(response),
            },
            Outcome::Ready(response) => Outcome::Ready(self.charge_response(response)),
            Outcome::Pending(mut work) => {
                let owes = self.owes;
                let charged = async move {
                    let mut served = self;
                    let response = poll_fn(|cx| {
                        let began = Instant::now();
                        let polled = work.as_mut().poll(cx);
                        served.spent += began.elapsed();
                        polled
                    });
                    let response = response.await;
                    served.charge_response(response)
                };
                match owes {
                    true => Outcome::Deferred(Box::pin(async { Outcome::Ready(charged.await) })),
                    false => Outcome::Pending(Box::pin(charged)),
                }
            }
            Outcome::Deferred(work) => Outcome::Deferred(Box::pin(async move { self.throttle(work.await) })),
            Outcome::Close(_) => outcome,
        }
    }

    fn charge_response(self, mut response: Response) -> Response {
        let (client, key) = (self.requester.client(), self.responder.key);
        let wait_ms = self.wait_ms.max(self.quotas.charge_response(client, key, self.spent, response.len()));
        if wait_ms > 0 {
            let wait_ms = i32::try_from(wait_ms).unwrap_or(i32::MAX);
            set_throttle_time(&mut response.chunks, key, self.responder.version, wait_ms);
            response.throttle_ms = wait_ms.unsigned_abs();
            self.quotas.count_throttled(u64::from(response.throttle_ms));
        }
        response
    }
}
