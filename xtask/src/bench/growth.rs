//! Rows that measure the cost of large partition counts.

use super::matrix::{Row, RowKind, Section, Setup, row};

/// Partitions per topic: the most that one request may create.
pub const PARTITIONS_OF_TOPIC: u32 = 10_000;

/// Returns the rows for creating the partitions, their memory, and losing the leader of a third of them.
pub fn growth() -> Section {
    let ours =
        |setup, kind, name: &str, title| Row { kind, sides: &["chronik"], ..row(setup, name, title, "") };
    let (one, three) = (Setup::Standalone, Setup::ThreeNodes);
    Section {
        title: "Large partition counts",
        text: &["Chronik only. `chronik topic create` creates empty topics of 10,000 partitions. The table \
             shows the duration of the commands, and the memory of all nodes two seconds later. The last \
             row repeats the failover test on a cluster with such a topic."],
        x_title: None,
        rows: vec![
            ours(one, RowKind::Growth { topics: 10 }, "growth-standalone", "100,000 on one node"),
            ours(three, RowKind::Growth { topics: 1 }, "growth-three", "10,000 with three replicas"),
            ours(
                three,
                RowKind::Failover { beside: 1 },
                "growth-failover",
                "10,000 with three replicas, leader killed",
            ),
        ],
    }
}
