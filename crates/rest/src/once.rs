//! Requests that are carried out once, however often they are sent (`Idempotency-Key`).

use std::collections::{HashMap, VecDeque};
use std::sync::{Arc, Mutex, PoisonError};

use chronik_client::Client;
use chronik_http::ApiError;
use chronik_http::axum::http::{HeaderMap, StatusCode};
use tokio::sync::OnceCell;

use crate::write::Producer;

/// Requests that are remembered. Beyond it, the principal with the most loses its oldest.
const ANSWERS_MAX: usize = 10_000;

/// A request counts once more for each this many records, because its response has an entry for each.
const RECORDS_PER_ANSWER: usize = 250;

/// The longest key, in bytes.
const KEY_BYTES_MAX: usize = 255;

/// The answers to requests with a key, of this node.
pub(crate) struct Once<T> {
    answers: Mutex<Answers<T>>,
    /// Producers whose requests are answered. Later ones use them again, because a partition remembers each
    /// producer for a day (`producer.id.expiration.ms`).
    idle: Mutex<Vec<Producer>>,
}

struct Answers<T> {
    by_key: HashMap<String, Arc<Request<T>>>,
    by_principal: HashMap<String, Keys>,
    /// The sum of all weights.
    weight: usize,
}

/// The keys of one principal.
#[derive(Default)]
struct Keys {
    /// Each with its weight, the oldest first.
    queue: VecDeque<(String, usize)>,
    weight: usize,
}

impl<T> Answers<T> {
    /// Forgets the oldest request of the principal that has the most. `None` if there is none.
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

/// A request with a key.
pub(crate) struct Request<T> {
    /// What it was answered. A failure is not remembered.
    pub(crate) answer: OnceCell<T>,
    /// Who writes its records, also when it is tried again: so they are there once.
    pub(crate) producer: OnceCell<Producer>,
}

impl<T> Default for Once<T> {
    fn default() -> Self {
        let answers = Mutex::new(Answers { by_key: HashMap::new(), by_principal: HashMap::new(), weight: 0 });
        Self { answers, idle: Mutex::default() }
    }
}

impl<T> Once<T> {
    /// The request with this key, which writes this many records.
    pub(crate) fn request(&self, principal: &str, key: String, records: usize) -> Arc<Request<T>> {
        let mut answers = self.answers.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(request) = answers.by_key.get(&key) {
            return request.clone();
        }
        let weight = 1 + records / RECORDS_PER_ANSWER;
        while answers.weight + weight > ANSWERS_MAX && answers.evict().is_some() {}
        let request = Arc::new(Request { answer: OnceCell::new(), producer: OnceCell::new() });
        let keys = answers.by_principal.entry(principal.to_owned()).or_default();
        keys.queue.push_back((key.clone(), weight));
        keys.weight += weight;
        answers.weight += weight;
        answers.by_key.insert(key, request.clone());
        request
    }

    /// A producer for a request that is tried for the first time.
    pub(crate) async fn producer(&self, client: &Client) -> Result<Producer, ApiError> {
        let idle = self.idle.lock().unwrap_or_else(PoisonError::into_inner).pop();
        match idle.and_then(Producer::for_next_request) {
            Some(producer) => Ok(producer),
            None => Producer::new(client).await,
        }
    }

    /// Every record of the producer's request is there, so it will not be tried again.
    pub(crate) fn give_back(&self, producer: Producer) {
        self.idle.lock().unwrap_or_else(PoisonError::into_inner).push(producer);
    }
}

/// The key that a request has, with what else makes it the same one.
pub(crate) fn key_of(headers: &HeaderMap, scope: &[&str]) -> Result<Option<String>, ApiError> {
    let Some(value) = headers.get("idempotency-key") else { return Ok(None) };
    let text = value.to_str().unwrap_or_default().trim();
    if text.is_empty() || text.len() > KEY_BYTES_MAX {
        let message =
            format!("the header Idempotency-Key has {} bytes: expected 1 to {KEY_BYTES_MAX}", text.len());
        return Err(ApiError::new(StatusCode::BAD_REQUEST, "bad_idempotency_key", message));
    }
    Ok(Some([scope, &[text]].concat().join("\n")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_principal_with_the_most_requests_loses_its_oldest() {
        let once: Once<u32> = Once::default();
        let request = |principal, key: &str| once.request(principal, key.to_owned(), 1);
        let (of_bob, first) = (request("bob", "other"), request("alice", "first"));
        assert!(Arc::ptr_eq(&first, &request("alice", "first")));
        (0..ANSWERS_MAX).for_each(|at| drop(request("alice", &at.to_string())));
        assert!(!Arc::ptr_eq(&first, &request("alice", "first")));
        assert!(Arc::ptr_eq(&of_bob, &request("bob", "other")));
        assert_eq!(once.answers.lock().unwrap().by_key.len(), ANSWERS_MAX);
    }

    #[test]
    fn fewer_large_requests_are_remembered() {
        let once: Once<u32> = Once::default();
        (0..200).for_each(|at| drop(once.request("alice", at.to_string(), 99 * RECORDS_PER_ANSWER)));
        assert_eq!(once.answers.lock().unwrap().by_key.len(), 100);
    }
}
