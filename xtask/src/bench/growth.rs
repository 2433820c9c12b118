//! What very many partitions cost.

use super::matrix::{Kind, Row, Section, Setup, row};

/// Partitions of one topic: as many as one request may make.
pub const PARTITIONS_OF_TOPIC: u32 = 10_000;

/// Making them, keeping them, and losing a node that leads a third of them.
pub fn growth() -> Section {
    let ours =
        |setup, kind, name: &str, title| Row { kind, sides: &["chronik"], ..row(setup, name, title, "") };
    let (one, three) = (Setup::Standalone, Setup::ThreeNodes);
    Section {
        title: "Very many partitions",
        text: &[
            "Chronik alone. `chronik topic create` makes empty topics of 10,000 partitions. The time is that of the command; memory is that of all nodes, two \
             seconds later. The last row is the failover above, beside such a topic.",
        ],
        x_title: None,
        rows: vec![
            ours(one, Kind::Growth { topics: 10 }, "growth-standalone", "100,000 on one node"),
            ours(three, Kind::Growth { topics: 1 }, "growth-three", "10,000 of three replicas"),
            ours(
                three,
                Kind::Failover { beside: 1 },
                "growth-failover",
                "10,000 of three replicas, a leader is killed",
            ),
        ],
    }
}
