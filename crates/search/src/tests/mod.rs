//! Search with a fake node, whose logs are lists of batches in memory.

mod cluster;
mod es;
mod fake;
mod indexing;
mod limits;
mod locate;
mod matcher;
mod model;
mod patterns;
mod queries;
mod schemas;
mod values;

use std::sync::Arc;
use std::time::{Duration, Instant};

use serde_json::{Value, json};

use crate::model::{SearchRequest, SearchResponse};
use crate::{Search, SearchOptions};
use fake::Fake;

/// How long a test waits for an expected result. A busy machine is slow.
const TIMEOUT: Duration = Duration::from_secs(60);

pub(crate) struct Node {
    pub(crate) fake: Arc<Fake>,
    pub(crate) search: Arc<Search>,
    pub(crate) dir: Arc<tempfile::TempDir>,
}

impl Node {
    pub(crate) fn start(fake: &Arc<Fake>) -> Self {
        Self::start_in(fake, Arc::new(tempfile::tempdir().unwrap()))
    }

    pub(crate) fn start_in(fake: &Arc<Fake>, dir: Arc<tempfile::TempDir>) -> Self {
        Self::start_with(fake, dir, |_| {})
    }

    pub(crate) fn start_with(
        fake: &Arc<Fake>,
        dir: Arc<tempfile::TempDir>,
        change: impl FnOnce(&mut SearchOptions),
    ) -> Self {
        let mut options = SearchOptions {
            dir: dir.path().join("search"),
            memory: 32 << 20,
            max_response_bytes: 32 << 20,
            // A busy machine must not make a result partial. Tests of the timeout set their own.
            timeout_ms: 600_000,
            max_decompressed: 1 << 20,
        };
        change(&mut options);
        let search = Search::start(true, options, fake.clone()).unwrap();
        Self { fake: fake.clone(), search, dir }
    }

    /// Stops search and starts it again on the same directory.
    pub(crate) fn restart(self) -> Self {
        self.search.stop();
        Self::start_in(&self.fake, self.dir.clone())
    }

    /// Repeats a search until the response is as expected or the timeout expires. Returns the last response.
    pub(crate) async fn until(
        &self,
        request: &SearchRequest,
        is_good: impl Fn(&SearchResponse) -> bool,
    ) -> SearchResponse {
        let began = Instant::now();
        loop {
            let response = self.search.search("logs", request.clone()).await;
            match response {
                Ok(response) if is_good(&response) || began.elapsed() > TIMEOUT => return response,
                Err(error) if began.elapsed() > TIMEOUT => panic!("{error:?}"),
                _ => tokio::time::sleep(Duration::from_millis(20)).await,
            }
        }
    }

    /// Waits until everything is indexed, and then runs the search.
    pub(crate) async fn run_search(&self, request: SearchRequest) -> SearchResponse {
        self.until(&request, |response| {
            !response.index.is_empty()
                && response.index.iter().all(|index| index.indexed_to >= index.high_watermark)
        })
        .await
    }

    /// Returns the partitions and offsets of a query's hits, in order.
    pub(crate) async fn find(&self, q: &str) -> Vec<(u32, i64)> {
        let response = self.run_search(SearchRequest { limit: Some(1000), ..query(q) }).await;
        assert_eq!(response.problems, Vec::<String>::new(), "{q}");
        let mut found: Vec<_> =
            response.hits.iter().map(|hit| (hit.record.partition, hit.record.offset)).collect();
        assert_eq!(response.count, found.len() as u64, "{q}");
        found.sort_unstable();
        found
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        self.search.stop();
    }
}

pub(crate) fn query(q: &str) -> SearchRequest {
    SearchRequest { q: q.to_owned(), ..SearchRequest::default() }
}

/// Returns a few records of every kind, in two partitions.
pub(crate) fn sample() -> Vec<(i32, Option<&'static str>, Value)> {
    vec![
        (
            0,
            Some("order-1"),
            json!({"level": "error", "msg": "connection reset by peer", "user": {"id": 42}, "ms": 250}),
        ),
        (
            0,
            Some("order-2"),
            json!({"level": "info", "msg": "connection opened by peer number one of the day", "user": {"id": 7}, "ms": 12.5}),
        ),
        (
            0,
            Some("order-1"),
            json!({"level": "ERROR", "msg": "disk full", "at": "2026-11-25T12:00:00Z", "ok": false}),
        ),
        (1, None, json!("plain text about a connection")),
        (
            1,
            Some("k"),
            json!({"level": "warn", "tags": ["red", "blue"], "user": {"id": 42}, "city": "New York"}),
        ),
    ]
}

pub(crate) fn with_sample() -> Arc<Fake> {
    let fake = Fake::new(2, "");
    for (index, (partition, key, value)) in sample().into_iter().enumerate() {
        let value = match value {
            Value::String(text) => text,
            other => other.to_string(),
        };
        fake.add(partition, key, Some(&value), 1_000_000 + 1000 * index as i64);
    }
    fake
}
