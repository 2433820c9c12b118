//! Rows that measure the cost of committing transactions and of reading committed records.

use super::matrix::{Row, Section, Setup, row};

/// Returns the rows for commits, consumer latency after a commit, and reading a transactional topic.
pub fn transactions() -> Section {
    let commits = [
        (Setup::Standalone, "one", "one producer, 1 message each", "--transaction-size 1"),
        (Setup::Standalone, "many", "16 producers, 100 messages each", "--transaction-size 100 --clients 16"),
        (Setup::ThreeNodes, "three", "three nodes, one producer, 1 message each", "--transaction-size 1"),
    ];
    let commits = commits.map(|(setup, name, title, size)| {
        let arguments = format!("produce --acks all --transactional {size}");
        row(setup, format!("transactions-{name}"), title, &arguments)
    });
    let lag = row(
        Setup::Standalone,
        "transactions-lag",
        "tailing consumer",
        "e2e --acks all --transactional --transaction-size 10",
    );
    let read = ["read_committed", "read_uncommitted"].map(|level| {
        let arguments = format!(
            "consume --partitions 8 --consumers 3 --cache warm --transactional --transaction-size 10000 -X isolation.level={level}"
        );
        let name = format!("transactions-{}", level.replace('_', "-"));
        Row { quick: false, ..row(Setup::Standalone, name, format!("3 consumers, {level}"), &arguments) }
    });
    Section {
        title: "Transactions",
        text: &[
            "Six partitions, or eight in the rows with three consumers. Each producer has one \
             transaction open at a time. A message counts as acknowledged when its transaction commits. \
             Chronik commits to disk, and Apache Kafka to the page cache.",
            "The tailing consumer uses `read_committed`, and its latency starts at the commit response.",
        ],
        x_title: None,
        rows: commits.into_iter().chain([lag]).chain(read).collect(),
    }
}
