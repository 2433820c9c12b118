//! The departures of consumer, share and Streams groups. Each is a row of docs/reference/compatibility.md.

use chronik_protocol::ApiKey;

use super::{Departure, Rule};

/// Has no rules: [`crate::assignments`] detects it, and the history ends.
pub static ASSIGNOR_CHOICE: Departure = Departure {
    what: "Which member gets a partition or task",
    why: "The protocol leaves it to the assignor",
    rules: &[],
};

const HEARTBEATS: &[ApiKey] =
    &[ApiKey::ConsumerGroupHeartbeat, ApiKey::ShareGroupHeartbeat, ApiKey::StreamsGroupHeartbeat];

pub(super) static DEPARTURES: &[Departure] = &[Departure {
    what: "Member that waits for partitions or tasks",
    why: "Kafka returns the full interval, so each step of a rebalance takes that long",
    rules: &[Rule {
        apis: HEARTBEATS,
        paths: &[""],
        kafka: &["heartbeat_interval_ms: a number"],
        chronik: &["heartbeat_interval_ms: a number"],
        when: |context| {
            let intervals =
                context.chronik.response.iter().filter(|line| line.field == "heartbeat_interval_ms");
            let mut tenfold = intervals.map(|line| format!("{}0", line.value));
            tenfold.any(|interval| context.kafka.returns("heartbeat_interval_ms", &interval))
        },
    }],
}];
