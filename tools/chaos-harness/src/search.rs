//! A client for a node's search API.

use anyhow::{Context, Result, bail};
use chronik_node_launcher as launch;
use serde::Deserialize;
use std::time::Duration;

/// The result of a query.
#[derive(Deserialize)]
pub struct SearchResponse {
    pub count: usize,
    pub hits: Vec<Hit>,
    pub partial: bool,
    index: Vec<Indexed>,
}

#[derive(Deserialize)]
pub struct Hit {
    pub partition: i32,
    pub offset: i64,
}

#[derive(Deserialize)]
struct Indexed {
    partition: i32,
    indexed_to: i64,
    high_watermark: i64,
}

impl SearchResponse {
    /// Returns whether the result is complete and covers `records` records.
    pub fn is_of_all(&self, records: usize) -> bool {
        !self.partial
            && self.index.iter().all(|one| one.indexed_to == one.high_watermark)
            && self.index.iter().map(|one| one.high_watermark).sum::<i64>() == records as i64
    }

    /// Describes what the result does not cover.
    pub fn missing(&self) -> String {
        let partitions = self.index.iter().filter(|one| one.indexed_to != one.high_watermark);
        let behind: Vec<String> = partitions
            .map(|one| format!("{} has {} of {}", one.partition, one.indexed_to, one.high_watermark))
            .collect();
        let known: i64 = self.index.iter().map(|one| one.high_watermark).sum();
        format!(
            "partial: {}, {} partitions with {known} records, behind: [{}]",
            self.partial,
            self.index.len(),
            behind.join(", ")
        )
    }
}

/// Queries the node at HOST:PORT.
pub fn query(address: &str, topic: &str, query: &str) -> Result<SearchResponse> {
    let query = query.replace(' ', "%20").replace('<', "%3C").replace('>', "%3E");
    let path = format!("/v1/search/{topic}?limit=5&q={query}");
    match launch::get(address, &path, Duration::from_secs(30)) {
        Some((200, body)) => serde_json::from_str(&body).with_context(|| format!("reading {body}")),
        Some((status, body)) => bail!("{path} returned status {status}: {body}"),
        None => bail!("no response for {path}"),
    }
}
