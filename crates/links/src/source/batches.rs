//! Runs a query about many items: in batches, at several brokers at once, and with one result for each item.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use chronik_base::NodeId;
use chronik_protocol::Request;
use futures_util::future::join_all;
use tokio::sync::Semaphore;

use super::cluster::Source;
use super::error::{SourceError, SourceErrorKind, SourceResult};

/// The number of brokers that one query waits for at a time, which bounds the memory of its responses.
const BROKERS_AT_ONCE: usize = 8;

/// The limit on the estimated memory of one query's results, in bytes.
const RESULT_BYTES_MAX: usize = 256 << 20;

/// The estimated memory of an entry of a result, without its text.
pub(super) const ENTRY_BYTES: usize = 128;

/// The broker of each item, where `None` is any broker, or why the item has none.
pub(super) type ItemRoutes<K> = BTreeMap<K, SourceResult<Option<NodeId>>>;

type ItemResults<K, V> = BTreeMap<K, SourceResult<V>>;

/// Builds the requests of one API and reads its responses, without I/O.
pub(super) trait BatchQuery {
    type Key: Ord + Clone;
    type Value;
    type Request: Request;

    const VERSION_MAX: i16 = i16::MAX;

    /// Returns the number of items in one request; at least 1.
    fn batch_max(version: i16) -> usize;

    /// Builds a request. The keys are sorted.
    fn request(&self, keys: &[Self::Key]) -> Self::Request;

    fn read(
        response: <Self::Request as Request>::Response,
        batch: &mut QueryBatch<'_, Self::Key, Self::Value>,
    );

    /// Estimates the memory of a value whose size the source chooses, in bytes.
    fn memory(_value: &Self::Value) -> usize {
        0
    }
}

/// The items of one request, with the results that its response has for them.
pub(super) struct QueryBatch<'a, K, V> {
    pub(super) version: i16,
    keys: &'a [K],
    results: ItemResults<K, V>,
}

impl<K: Ord + Clone, V> QueryBatch<'_, K, V> {
    /// Records the result of an item, unless the item was not requested or is repeated.
    pub(super) fn set(&mut self, key: K, result: impl FnOnce(&K) -> SourceResult<V>) {
        if self.keys.binary_search(&key).is_ok() {
            self.results.entry(key).or_insert_with_key(result);
        }
    }

    /// Records the result of a request for a single item, which the response does not name.
    pub(super) fn set_single(&mut self, result: impl FnOnce(&K) -> SourceResult<V>) {
        if let [key] = self.keys {
            self.set(key.clone(), result);
        }
    }
}

/// What the brokers of one query share.
struct SourceQueryBudget {
    turns: Semaphore,
    result_bytes: AtomicUsize,
}

impl SourceQueryBudget {
    fn charge(&self, bytes: usize) -> SourceResult<()> {
        if self.result_bytes.fetch_add(bytes, Ordering::Relaxed) + bytes <= RESULT_BYTES_MAX {
            return Ok(());
        }
        let message = format!(
            "the source's responses exceed the limit of {} MiB: select fewer topics or groups for this link",
            RESULT_BYTES_MAX >> 20
        );
        Err(SourceError::new(SourceErrorKind::InvalidResponse, message))
    }
}

impl Source {
    /// Returns a result for exactly the items of `routes`.
    pub(super) async fn query<Q: BatchQuery>(
        &self,
        query: &Q,
        routes: ItemRoutes<Q::Key>,
    ) -> ItemResults<Q::Key, Q::Value> {
        let mut results = BTreeMap::new();
        let mut by_broker: BTreeMap<Option<NodeId>, Vec<Q::Key>> = BTreeMap::new();
        for (key, route) in routes {
            match route {
                Ok(broker) => by_broker.entry(broker).or_default().push(key),
                Err(error) => _ = results.insert(key, Err(error)),
            }
        }
        let budget =
            SourceQueryBudget { turns: Semaphore::new(BROKERS_AT_ONCE), result_bytes: AtomicUsize::new(0) };
        let mut calls = Vec::new();
        for (broker, keys) in by_broker {
            calls.push(self.query_broker(query, broker, keys, &budget));
        }
        let of_brokers = join_all(calls).await;
        results.extend(of_brokers.into_iter().flatten());
        results
    }

    async fn query_broker<Q: BatchQuery>(
        &self,
        query: &Q,
        broker: Option<NodeId>,
        keys: Vec<Q::Key>,
        budget: &SourceQueryBudget,
    ) -> ItemResults<Q::Key, Q::Value> {
        let _turn = budget.turns.acquire().await;
        let mut results = BTreeMap::new();
        let outcome = self.send_batches(query, broker, &keys, budget, &mut results).await;
        let api = <Q::Request as Request>::KEY;
        let error =
            outcome.err().unwrap_or_else(|| SourceError::invalid(format!("{api} omits a requested item")));
        for key in keys {
            results.entry(key).or_insert_with(|| Err(error.clone()));
        }
        results
    }

    /// Stops at the first request that fails as a whole.
    async fn send_batches<Q: BatchQuery>(
        &self,
        query: &Q,
        broker: Option<NodeId>,
        mut remaining: &[Q::Key],
        budget: &SourceQueryBudget,
        results: &mut ItemResults<Q::Key, Q::Value>,
    ) -> SourceResult<()> {
        while !remaining.is_empty() {
            let mut connection = self.acquire(broker).await?;
            // Without a common version, the call fails.
            let version = connection.version::<Q::Request>(Q::VERSION_MAX).unwrap_or(Q::VERSION_MAX);
            let (keys, rest) = remaining.split_at(Q::batch_max(version).min(remaining.len()));
            let request = query.request(keys);
            let response = connection.call(version, Duration::ZERO, move |_| request).await;
            drop(connection);
            let mut batch = QueryBatch { version, keys, results: BTreeMap::new() };
            Q::read(response?, &mut batch);
            budget.charge(batch.results.values().flatten().map(Q::memory).sum())?;
            results.extend(batch.results);
            remaining = rest;
        }
        Ok(())
    }
}
