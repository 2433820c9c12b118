//! Asks a node's search API.

use anyhow::{Context, Result, bail};
use chronik_node_launcher as launch;
use serde::Deserialize;
use std::time::Duration;

/// What a query found.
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
    /// Whether it is of `records` records, and of all that there are.
    pub fn is_of_all(&self, records: usize) -> bool {
        !self.partial
            && self.index.iter().all(|one| one.indexed_to == one.high_watermark)
            && self.index.iter().map(|one| one.high_watermark).sum::<i64>() == records as i64
    }

    /// What is missing from it, in words.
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

/// Asks the node at HOST:PORT.
pub fn query(address: &str, topic: &str, query: &str) -> Result<SearchResponse> {
    let query = query.replace(' ', "%20").replace('<', "%3C").replace('>', "%3E");
    let path = format!("/v1/search/{topic}?limit=5&q={query}");
    match launch::get(address, &path, Duration::from_secs(30)) {
        Some((200, body)) => serde_json::from_str(&body).with_context(|| format!("reading {body}")),
        Some((status, body)) => bail!("{path} is answered with {status}: {body}"),
        None => bail!("{path} is not answered"),
    }
}
