//! Bounds the wait for another node, so that a page is served while that node is down.

use std::time::Duration;

use chronik_client::ClientError;

/// How long a page waits for a node's settings and replica sizes.
pub(super) const TIMEOUT: Duration = Duration::from_secs(2);

pub(super) async fn within_timeout<T>(
    request: impl Future<Output = Result<T, ClientError>>,
) -> Result<T, String> {
    let late = |_| format!("the node did not respond within {} s", TIMEOUT.as_secs());
    tokio::time::timeout(TIMEOUT, request).await.map_err(late)?.map_err(|error| match error {
        // The client's advice about advertised addresses does not apply between nodes.
        ClientError::BrokerUnreachable { .. } => "the node is unreachable".to_owned(),
        other => other.to_string(),
    })
}
