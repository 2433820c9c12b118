//! Verifies search on the run's topic: at the end, the results from every node must cover every record.

use super::cluster::Cluster;
use super::{PARTITIONS, TOPIC};
use crate::search;
use anyhow::{Context, Result, ensure};
use std::time::{Duration, Instant};

/// Queries each node for the record count of each partition and compares it with the log end offsets `ends`. Waits for
/// the indexes to catch up.
pub fn compare(cluster: &Cluster, ends: &[i64], within: Duration) -> Result<()> {
    let started = Instant::now();
    let records = ends.iter().sum::<i64>() as usize;
    for (number, node) in (1..).zip(&cluster.nodes) {
        let address = cluster.http_address(node);
        let place = || format!("searching at node {number}");
        loop {
            let response = search::query(&address, TOPIC, "*").with_context(place)?;
            if response.is_of_all(records) {
                break;
            }
            ensure!(
                started.elapsed() < within,
                "the results from node {number} do not cover all {records} records after {} s: {}",
                started.elapsed().as_secs(),
                response.missing()
            );
            std::thread::sleep(Duration::from_millis(100));
        }
        for (partition, end) in (0..PARTITIONS).zip(ends) {
            let found =
                search::query(&address, TOPIC, &format!("partition:{partition}")).with_context(place)?;
            ensure!(
                found.count as i64 == *end,
                "node {number} finds {} records in {TOPIC}-{partition}, which has {end}",
                found.count
            );
        }
    }
    Ok(())
}
