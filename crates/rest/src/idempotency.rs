//! Idempotent requests, which are executed once however often they are retried (`Idempotency-Key`).

use std::collections::{HashMap, VecDeque};
use std::hash::{BuildHasher, Hash, RandomState};
use std::sync::Arc;

use chronik_base::sync::Mutex;
use chronik_client::Client;
use chronik_http::ApiError;
use chronik_http::axum::http::{HeaderMap, StatusCode};
use tokio::sync::OnceCell;

use crate::write::IdempotentProducer;

/// The cache capacity, in requests. Beyond it, the principal with the most entries loses its oldest.
const ENTRIES_MAX: usize = 10_000;

/// A request counts as one more entry per this many records, because its response lists each record.
const RECORDS_PER_ENTRY: usize = 250;

/// The maximum key length, in bytes.
const KEY_BYTES_MAX: usize = 255;

/// This node's cache of responses to requests with an idempotency key.
pub(crate) struct IdempotencyCache<T> {
    cache: Mutex<CachedResponses<T>>,
    /// The producers of completed requests. They are reused, because a partition retains each producer's state for a
    /// day (`producer.id.expiration.ms`).
    idle: Mutex<Vec<IdempotentProducer>>,
    /// Computes fingerprints, with a random key so that clients cannot construct a collision.
    hasher: RandomState,
}

struct CachedResponses<T> {
    by_key: HashMap<String, Arc<IdempotentRequest<T>>>,
    by_principal: HashMap<String, PrincipalKeys>,
    /// The sum of all weights.
    weight: usize,
}

/// The keys of one principal.
#[derive(Default)]
struct PrincipalKeys {
    /// The keys with their weights, oldest first.
    queue: VecDeque<(String, usize)>,
    weight: usize,
}

impl<T> CachedResponses<T> {
    /// Evicts the oldest request of the principal with the most entries. Returns `None` if the cache is empty.
    fn evict(&mut self) -> Option<()> {
        let (principal, keys) = self.by_principal.iter_mut().max_by_key(|(_, keys)| keys.weight)?;
        let (key, weight) = keys.queue.pop_front()?;
        keys.weight -= weight;
        self.weight -= weight;
        self.by_key.remove(&key);
        if keys.queue.is_empty() {
            let principal = principal.clone();
            self.by_principal.remove(&principal);
        }
        Some(())
    }
}

/// A request with an idempotency key.
pub(crate) struct IdempotentRequest<T> {
    /// The hash of the content of the first attempt.
    fingerprint: u64,
    /// The cached response. Failures are not cached.
    pub(crate) response: OnceCell<T>,
    /// The idempotent producer for all attempts of the request, which prevents duplicates.
    pub(crate) producer: OnceCell<IdempotentProducer>,
}

impl<T> Default for IdempotencyCache<T> {
    fn default() -> Self {
        let cache =
            Mutex::new(CachedResponses { by_key: HashMap::new(), by_principal: HashMap::new(), weight: 0 });
        Self { cache, idle: Mutex::default(), hasher: RandomState::new() }
    }
}

impl<T> IdempotencyCache<T> {
    /// Returns the entry for this key, for a request that writes `records` records.
    ///
    /// # Errors
    /// 422 if the key was used with another `fingerprint`, even by a request that failed: it may have written some records.
    pub(crate) fn request(
        &self,
        principal: &str,
        key: String,
        fingerprint: u64,
        records: usize,
    ) -> Result<Arc<IdempotentRequest<T>>, ApiError> {
        let mut cache = self.cache.lock();
        match cache.by_key.get(&key) {
            Some(request) if request.fingerprint == fingerprint => return Ok(request.clone()),
            Some(_) => {
                let message = "the Idempotency-Key was already used for other records of this topic";
                return Err(ApiError::new(
                    StatusCode::UNPROCESSABLE_ENTITY,
                    "idempotency_key_reused",
                    message,
                )
                .hint("use a new key for these records, or retry with the original ones"));
            }
            None => {}
        }
        let weight = 1 + records / RECORDS_PER_ENTRY;
        while cache.weight + weight > ENTRIES_MAX && cache.evict().is_some() {}
        let request =
            Arc::new(IdempotentRequest { fingerprint, response: OnceCell::new(), producer: OnceCell::new() });
        let keys = cache.by_principal.entry(principal.to_owned()).or_default();
        keys.queue.push_back((key.clone(), weight));
        keys.weight += weight;
        cache.weight += weight;
        cache.by_key.insert(key, request.clone());
        Ok(request)
    }

    /// Returns the fingerprint of a request's content.
    pub(crate) fn fingerprint(&self, content: impl Hash) -> u64 {
        self.hasher.hash_one(content)
    }

    /// Returns a producer for the first attempt of a request. One with an id below `id_min` is not reused.
    pub(crate) async fn producer(
        &self,
        client: &Client,
        id_min: i64,
    ) -> Result<IdempotentProducer, ApiError> {
        let idle = self.idle.lock().pop().filter(|producer| producer.id >= id_min);
        match idle.and_then(IdempotentProducer::for_next_request) {
            Some(producer) => Ok(producer),
            None => IdempotentProducer::new(client).await,
        }
    }

    /// Releases a producer whose request has written all its records, and so will not be retried.
    pub(crate) fn give_back(&self, producer: IdempotentProducer) {
        self.idle.lock().push(producer);
    }
}

/// Returns the request's idempotency key, combined with `scope`.
pub(crate) fn key_of(headers: &HeaderMap, scope: &[&str]) -> Result<Option<String>, ApiError> {
    let Some(value) = headers.get("idempotency-key") else { return Ok(None) };
    let text = value.to_str().unwrap_or_default().trim();
    if text.is_empty() || text.len() > KEY_BYTES_MAX {
        let message =
            format!("the Idempotency-Key header is {} bytes: expected 1 to {KEY_BYTES_MAX}", text.len());
        return Err(ApiError::new(StatusCode::BAD_REQUEST, "bad_idempotency_key", message));
    }
    Ok(Some([scope, &[text]].concat().join("\n")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_principal_with_the_most_requests_loses_its_oldest() {
        let once: IdempotencyCache<u32> = IdempotencyCache::default();
        let request = |principal, key: &str| once.request(principal, key.to_owned(), 0, 1).unwrap();
        let (of_bob, first) = (request("bob", "other"), request("alice", "first"));
        assert!(Arc::ptr_eq(&first, &request("alice", "first")));
        (0..ENTRIES_MAX).for_each(|at| drop(request("alice", &at.to_string())));
        assert!(!Arc::ptr_eq(&first, &request("alice", "first")));
        assert!(Arc::ptr_eq(&of_bob, &request("bob", "other")));
        assert_eq!(once.cache.lock().by_key.len(), ENTRIES_MAX);
    }

    #[test]
    fn fewer_large_requests_are_remembered() {
        let once: IdempotencyCache<u32> = IdempotencyCache::default();
        (0..200).for_each(|at| drop(once.request("alice", at.to_string(), 0, 99 * RECORDS_PER_ENTRY)));
        assert_eq!(once.cache.lock().by_key.len(), 100);
    }
}
