//! A seeded simulation of the planner, the writer and the reader, against models of the object store, the metadata
//! and the local log. `cargo xtask simulate --tiering` runs it.
//!
//! With tiny capacities, pages nest, segments have several blocks, and a trim takes several steps.

#![allow(clippy::unwrap_used, reason = "a failed assumption fails the seed")]

mod cluster;
mod histories;
mod keyed_cluster;
mod keyed_leader;
mod keyed_log;
mod leader;
mod model;
mod reads;
mod restore_histories;
#[cfg(test)]
mod scenarios;
mod snapshot_histories;
#[cfg(test)]
mod snapshot_scenarios;
mod store;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use chronik_base::sync::Mutex;
use chronik_base::{BoxFuture, Random, Uuid};
use chronik_meta::{RemoteLog, RemoteLogKind};
use chronik_records::{BatchBuilder, BatchOptions};
use chronik_store::{ObjectStore, StoreError};
use serde_json::Value;
use tokio::sync::oneshot;
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::{Instant, sleep_until};

use self::cluster::Simulation;
use self::keyed_cluster::{ClusterState, KeyedCluster};
use self::keyed_log::{KeyedLog, KeyedRecord};
use self::leader::{Leader, LeaderView};
use self::model::Model;
use self::store::StoreSnapshot;
use chronik_remote::{
    AbortedRange, FoundRecord, LedPartition, LocalBatches, LocalLog, PartitionCut, PartitionPrefix,
    RemoteError, RemoteRead, RemoteReader, RemoteWriter, Step, TieringPolicy, delete_topic, log_start,
    next_step, sweep, upload_start,
};
use chronik_simulation_host::executor::run_tasks;
use chronik_simulation_host::runner::{SeedArguments, Simulator};
use clap::Parser;

const CACHE_BYTES: u64 = 16 << 10;
/// All delays are whole ticks.
const TICK_MS: u64 = 16;
const CLUSTER: Uuid = Uuid([1; 16]);
const TOPIC: Uuid = Uuid([2; 16]);

/// Uploads one batch per segment at once, and deletes nothing.
const KEEP: TieringPolicy = TieringPolicy {
    is_enabled: true,
    copies: true,
    is_compacted: false,
    retention_ms: -1,
    retention_bytes: -1,
    segment_bytes: 1,
    interval_ms: 0,
};

/// Runs tiered storage of one partition in a deterministic simulation.
#[derive(Parser)]
struct Arguments {
    #[command(flatten)]
    seeds: SeedArguments,
}

fn main() -> ExitCode {
    Simulator::default().run(&Arguments::parse().seeds, |seed| {
        run_tasks(seed, histories::simulate(seed));
        run_tasks(seed, snapshot_histories::simulate(seed));
        let objects = run_tasks(seed, restore_histories::simulate(seed));
        objects.values().for_each(|bytes| chronik_simulation_host::trace::record(bytes));
        format!("{} objects", objects.len())
    })
}

/// Returns one of three shares of faults, independently of whether the seed has tiny capacities.
fn fault_percent(seed: u64, shares: [u64; 3]) -> u64 {
    shares[((seed + seed / 3) % 3) as usize]
}

fn prefix() -> PartitionPrefix {
    PartitionPrefix::new(CLUSTER, TOPIC, 1)
}

fn directory() -> String {
    directory_of(CLUSTER)
}

fn directory_of(cluster: Uuid) -> String {
    format!("{}/{}/1", cluster.to_hex(), TOPIC.to_hex())
}

fn manifest_key(number: u64) -> String {
    format!("{}/{number:020}.manifest", directory())
}

fn read_from(offset: i64) -> RemoteRead {
    RemoteRead { offset, upper_bound: i64::MAX, max_bytes: usize::MAX, at_least_one: true }
}

/// Does the metadata leader's work, as if every committed manifest were a recovery point without a grace period.
async fn collect(
    store: &Simulation,
    prefix: PartitionPrefix,
    swept: &Mutex<Option<u64>>,
    remote: Option<RemoteLog>,
) -> Result<(), RemoteError> {
    let Some(remote @ RemoteLog { manifest: manifest @ 1.., .. }) = remote else { return Ok(()) };
    let since = swept.lock().take();
    if since != Some(manifest) {
        sweep(store, &prefix, since, &remote).await?;
    }
    *swept.lock() = Some(manifest);
    Ok(())
}
