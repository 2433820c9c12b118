//! Names the replication throttle that delays this node's followers.

use super::StatusReporter;

/// A throttle that is delaying followers.
pub(super) struct LimitingThrottle {
    /// The setting and its value.
    pub(super) description: String,
    /// The command that lifts it.
    pub(super) remedy: String,
}

impl StatusReporter {
    pub(super) fn limiting_throttle(&self) -> Option<LimitingThrottle> {
        let (rate, id, image) = (self.replicas.limiting_throttle()?, self.node.id, self.metadata.image());
        // The lower of the two settings applies.
        let (name, unlimited) = match self.settings.now().config.replication_throttle_bytes_per_sec == rate {
            true => ("replication.throttle.bytes.per.sec", 0),
            false => ("leader.replication.throttled.rate", i64::MAX),
        };
        let change = if image.broker_configs(id).is_some_and(|own| own.contains_key(name)) {
            format!("--node {id} --unset {name}")
        } else if image.default_broker_configs().contains_key(name) {
            format!("--unset {name}")
        } else {
            format!("--set {name}={unlimited}")
        };
        Some(LimitingThrottle {
            description: format!("throttled to {}/s by {name} on node {id}", chronik_status::bytes(rate)),
            remedy: format!("chronik cluster alter {change}"),
        })
    }
}
