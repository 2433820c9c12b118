//! The lines of Kafka's log that Testcontainers and scripts wait for (`container.compat`).

use std::convert::Infallible;
use std::time::Duration;

use chronik_admin::output;
use chronik_base::NodeId;

const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Prints the lines once the node is ready, and never returns. They bypass the logger, so `log.level` cannot hide them.
pub(super) async fn print_when(id: NodeId, is_ready: impl Fn() -> bool) -> Infallible {
    while !is_ready() {
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    output::note(&format!(
        "[BrokerLifecycleManager id={id}] Transitioning from RECOVERY to RUNNING.\n\
         [KafkaServer id={id}] started (kafka.server.KafkaServer)\n\
         [KafkaRaftServer nodeId={id}] Kafka Server started (kafka.server.KafkaRaftServer)"
    ));
    std::future::pending().await
}
