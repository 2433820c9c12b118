//! The last step of the demo: queries the flights and verifies the result.

use super::data::SourceRecord;
use crate::search;
use anyhow::{Context, Result, ensure};
use chronik_node_launcher::{chronik, output};
use serde::Deserialize;
use std::path::Path;
use std::time::{Duration, Instant};

pub const TOPIC: &str = "flights";
/// The query selects short flights with long delays. The units are minutes and miles.
const DELAY: i64 = 180;
const DISTANCE: i64 = 300;

const INDEXED_WITHIN: Duration = Duration::from_secs(300);

/// The result of the search.
pub struct SearchReport {
    /// Time from enabling search until the last record is searchable.
    pub indexed_within: Duration,
    pub indexed: usize,
    pub count: usize,
    pub took: Duration,
}

#[derive(Deserialize)]
struct Flight {
    delay: i64,
    distance: i64,
}

/// Enables search on the existing flights and runs the query.
pub fn run(binary: &Path, bootstrap: &str, source: &[SourceRecord], topic: usize) -> Result<SearchReport> {
    let flights: Vec<Flight> = source
        .iter()
        .filter(|record| record.topic == topic)
        .map(|record| serde_json::from_slice(&record.value).context("reading a flight"))
        .collect::<Result<_>>()?;
    let expected = flights.iter().filter(|flight| flight.delay > DELAY && flight.distance < DISTANCE).count();
    let words = ["topic", "alter", TOPIC, "--set", "search.enabled=true", "--bootstrap-server", bootstrap];
    output(chronik(binary).args(words)).context("enabling search")?;
    let began = Instant::now();
    loop {
        let requested_at = Instant::now();
        let response = search::query(bootstrap, TOPIC, &query());
        let took = requested_at.elapsed();
        match response {
            Ok(response) if response.is_of_all(flights.len()) => {
                let count = response.count;
                ensure!(count == expected, "{} found {count} flights, expected {expected}", query());
                let indexed_within = began.elapsed();
                return Ok(SearchReport { indexed_within, indexed: flights.len(), count, took });
            }
            // The topic is not searchable until the setting has reached the index.
            Err(error) if began.elapsed() > INDEXED_WITHIN => return Err(error),
            _ => ensure!(began.elapsed() < INDEXED_WITHIN, "the flights are not all indexed"),
        }
        std::thread::sleep(Duration::from_millis(20));
    }
}

/// Returns the query string.
pub fn query() -> String {
    format!("delay:>{DELAY} AND distance:<{DISTANCE}")
}
