//! Requests that are repeated while a group's coordinator loads or moves, as it does in a new cluster.

use chronik_base::ErrorCode;
use chronik_protocol::Request;
use chronik_protocol::messages::offset_commit::OffsetCommitResponse;
use chronik_protocol::messages::offset_fetch::OffsetFetchResponse;

use crate::client::RetryBackoff;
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
    /// Sends a request to a group's coordinator. After the request timeout, it returns the last response.
    pub(crate) async fn send_to_coordinator<R: Request<Response: RepeatableResponse>>(
        &self,
        group: &str,
        version_max: i16,
        make: impl FnOnce(i16) -> R + Clone,
    ) -> Result<R::Response, ClientError> {
        let mut backoff = RetryBackoff::new(self.options().request_timeout);
        loop {
            let response = self.send_up_to(To::Group(group), version_max, make.clone()).await?;
            let must_wait = response.error_codes().any(is_loading_or_moved);
            if !must_wait || !backoff.pause().await {
                return Ok(response);
            }
        }
    }
}
