//! Which failures the client repeats a request for. It does so until the request timeout, and then reports the last one.
//!
//! | failure | repeated by |
//! |---|---|
//! | a node is joining its cluster | every request that any broker can serve |
//! | the connection broke | once, every request that only lists or describes; a batch with a producer id |
//! | a coordinator is loading or has moved | [`Client::send_to_coordinator`], and [`Client::retry_transient`] for several requests |
//! | there is no metadata leader | [`Client::send_until_decided`] |
//! | a partition has no leader, or another one | reads and writes, for the codes of [`is_retriable`] |
//!
//! A group's heartbeats in the background and its last request are sent once.

use chronik_base::ErrorCode;
use chronik_protocol::Request;
use chronik_protocol::messages::alter_share_group_offsets::AlterShareGroupOffsetsResponse;
use chronik_protocol::messages::delete_groups::DeleteGroupsResponse;
use chronik_protocol::messages::delete_share_group_offsets::DeleteShareGroupOffsetsResponse;
use chronik_protocol::messages::describe_transactions::DescribeTransactionsResponse;
use chronik_protocol::messages::init_producer_id::InitProducerIdResponse;
use chronik_protocol::messages::offset_commit::OffsetCommitResponse;
use chronik_protocol::messages::offset_delete::OffsetDeleteResponse;
use chronik_protocol::messages::offset_fetch::OffsetFetchResponse;
use chronik_protocol::messages::share_group_heartbeat::ShareGroupHeartbeatResponse;

use crate::backoff::RetryBackoff;
use crate::error::is_retriable;
use crate::{Client, ClientError, To};

/// The response to a request that is safe to repeat.
pub(crate) trait RepeatableResponse {
    fn error_codes(&self) -> impl Iterator<Item = i16>;
}

impl RepeatableResponse for OffsetFetchResponse {
    fn error_codes(&self) -> impl Iterator<Item = i16> {
        self.groups.iter().map(|group| group.error_code).chain([self.error_code])
    }
}

impl RepeatableResponse for OffsetCommitResponse {
    fn error_codes(&self) -> impl Iterator<Item = i16> {
        self.topics.iter().flat_map(|topic| &topic.partitions).map(|partition| partition.error_code)
    }
}

impl RepeatableResponse for DeleteGroupsResponse {
    fn error_codes(&self) -> impl Iterator<Item = i16> {
        self.results.iter().map(|group| group.error_code)
    }
}

impl RepeatableResponse for DescribeTransactionsResponse {
    fn error_codes(&self) -> impl Iterator<Item = i16> {
        self.transaction_states.iter().map(|transaction| transaction.error_code)
    }
}

macro_rules! with_one_error_code {
    ($($response:ty),+) => {$(
        impl RepeatableResponse for $response {
            fn error_codes(&self) -> impl Iterator<Item = i16> {
                std::iter::once(self.error_code)
            }
        }
    )+};
}

with_one_error_code!(
    AlterShareGroupOffsetsResponse,
    DeleteShareGroupOffsetsResponse,
    InitProducerIdResponse,
    OffsetDeleteResponse,
    ShareGroupHeartbeatResponse
);

pub(crate) fn is_loading_or_moved(code: i16) -> bool {
    matches!(
        ErrorCode::from_code(code),
        Some(
            ErrorCode::CoordinatorLoadInProgress
                | ErrorCode::NotCoordinator
                | ErrorCode::CoordinatorNotAvailable
        )
    )
}

impl Client {
    /// Sends a request to the coordinator of a group or a transactional id.
    pub(crate) async fn send_to_coordinator<R: Request<Response: RepeatableResponse>>(
        &self,
        to: To<'_>,
        version_max: i16,
        make: impl FnOnce(i16) -> R + Clone,
    ) -> Result<R::Response, ClientError> {
        let mut backoff = RetryBackoff::new(self.options().request_timeout);
        loop {
            let response = self.send_up_to(to, version_max, make.clone()).await?;
            let must_wait = response.error_codes().any(is_loading_or_moved);
            if !must_wait || !backoff.pause().await {
                return Ok(response);
            }
        }
    }

    /// Sends a change, and retries while there is no metadata leader, since elections finish quickly. Use only for
    /// requests that are safe to repeat. `codes` extracts the error codes of a response.
    ///
    /// # Errors
    /// As [`Client::send`].
    pub async fn send_until_decided<R: Request + Clone>(
        &self,
        request: &R,
        codes: impl Fn(&R::Response) -> Vec<i16>,
    ) -> Result<R::Response, ClientError> {
        let mut backoff = RetryBackoff::new(self.options().request_timeout);
        loop {
            let response = self.send(To::Controller, request).await?;
            let is_undecided = codes(&response).contains(&ErrorCode::RequestTimedOut.code());
            if !is_undecided || !backoff.pause().await {
                return Ok(response);
            }
        }
    }

    /// Repeats an attempt until the request timeout while it fails transiently, as at a coordinator that is starting.
    pub(crate) async fn retry_transient<T, F: Future<Output = Result<T, ClientError>>>(
        &self,
        attempt: impl Fn() -> F,
    ) -> Result<T, ClientError> {
        let mut backoff = RetryBackoff::new(self.options().request_timeout);
        loop {
            let result = attempt().await;
            let is_transient =
                matches!(&result, Err(ClientError::Refused { code, .. }) if is_retriable(*code));
            if !is_transient || !backoff.pause().await {
                return result;
            }
        }
    }
}
