//! Holds requests back while a node with a new data directory loads the metadata.
//!
//! Until then, its image is empty or replays the cluster's past, so it may lack any broker, topic or ACL. Clients would
//! act on their absence: librdkafka drops its records for an unknown topic, and may never connect again after a response
//! without brokers. A Kafka broker accepts no connections at this stage, and clients try another one.

use std::time::Duration;

use chronik_context::Metadata;
use chronik_protocol::ApiKey;
use chronik_security::access::CloseReason;

/// How long a request waits for the cluster to admit this node.
pub(crate) const FORMATION_WAIT: Duration = Duration::from_secs(3);

/// The [`CloseReason::kind`] of a request that waited in vain.
pub const NOT_JOINED: &str = "the node has not joined its cluster";

/// Returns whether a request must wait until the metadata is loaded.
#[inline]
pub(crate) fn must_wait(metadata: &Metadata, key: ApiKey) -> bool {
    use ApiKey::*;
    match key {
        // Their errors send the client to the leader or the coordinator at once.
        Produce | Fetch | ListOffsets | ShareFetch | ShareAcknowledge => false,
        Heartbeat | ConsumerGroupHeartbeat | ShareGroupHeartbeat | StreamsGroupHeartbeat => false,
        // An operator needs these to learn why the node has not joined.
        ApiVersions | SaslHandshake | SaslAuthenticate | DescribeQuorum => false,
        _ => !metadata.is_loaded(),
    }
}

/// Waits up to [`FORMATION_WAIT`] until the metadata is loaded.
pub(crate) async fn wait(metadata: &Metadata, key: ApiKey) -> Result<(), CloseReason> {
    let loaded = metadata.quorum().wait_for(|_| metadata.is_loaded());
    let _ = tokio::time::timeout(FORMATION_WAIT, loaded).await;
    if metadata.is_loaded() {
        return Ok(());
    }
    let detail = format!(
        "{} needs the cluster's metadata, which this node has not loaded yet: use another node, or run \
         `chronik cluster status` for the cause",
        key.name()
    );
    Err(CloseReason { kind: NOT_JOINED, detail })
}
