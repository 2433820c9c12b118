//! Consumers that live on this node, as members of their groups, for programs that ask for their records.

mod life;
mod offsets;
mod records;
mod subscriptions;

use std::collections::HashMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Instant;

use chronik_access::Principal;
use chronik_client::Consumer;
use chronik_http::axum::http::Method;
use chronik_http::schemars::JsonSchema;
use chronik_http::{ApiError, Asker, Operation, Path, Routes, Slot};
use serde::{Deserialize, Serialize};
use tokio::sync::oneshot;

use self::subscriptions::Pattern;
use super::format::Format;
use super::{Shared, error};

/// The consumers of this node, by group and name.
pub(super) type Consumers = Arc<Mutex<ByName>>;
type ByName = HashMap<(String, String), Arc<Instance>>;

pub(super) struct Instance {
    /// Nobody else may use it.
    principal: Arc<Principal>,
    format: Format,
    commits: bool,
    used: Mutex<Instant>,
    consumer: tokio::sync::Mutex<Reading>,
    _slot: Slot,
    /// Dropping it ends the task that watches for idleness.
    _exists: oneshot::Sender<()>,
}

struct Reading {
    consumer: Consumer,
    committed: Instant,
    /// Where topics were not named one by one.
    pattern: Option<Pattern>,
}

#[derive(Clone, Serialize, Deserialize, JsonSchema)]
struct Place {
    topic: String,
    partition: i32,
}

#[derive(Default, Serialize, Deserialize, JsonSchema)]
struct Places {
    partitions: Vec<Place>,
}

type InstancePath = Path<(String, String)>;

pub(super) fn add(routes: Routes<Shared>) -> Routes<Shared> {
    offsets::add(records::add(subscriptions::add(life::add(routes))))
}

/// An operation on one consumer.
fn of(method: Method, path: &'static str, id: &'static str, about: &'static str) -> Operation {
    Operation::new(method, path, id, about)
        .for_the_served()
        .numbers_errors()
        .path::<String>("group", "The group")
        .path::<String>("instance", "The consumer")
        .refuses(404, "There is no such consumer on this node")
}

fn hold<T>(mutex: &Mutex<T>) -> std::sync::MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// The consumer, if it is there and belongs to `asker`.
fn find(consumers: &Consumers, asker: &Asker, key: (String, String)) -> Result<Arc<Instance>, ApiError> {
    let found = hold(consumers).get(&key).filter(|one| one.principal == asker.principal).cloned();
    let found = found.ok_or_else(|| error(404, 40_403, "Consumer instance not found."))?;
    *hold(&found.used) = Instant::now();
    Ok(found)
}

impl Reading {
    /// Commits where it is. The group may have gone on without it: then it joins again.
    async fn commit(&mut self) {
        let positions = self.consumer.positions().clone();
        let _ = self.consumer.commit(&positions).await;
        self.committed = Instant::now();
    }
}
