//! The baseline server: the minimum work that a Produce request needs, on one node or replicated to several.
//!
//! A node reads the frame, verifies the batch checksums, sends the batches to the other nodes, appends them to
//! one file and fsyncs it. It responds once every node has done so. There are no partition logs, indexes or
//! elections, and records cannot be fetched. What a real broker costs beyond this is the price of its features,
//! or room for improvement.

mod clients;
mod disk;
mod links;

use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;

use anyhow::{Context, Result, ensure};
use clap::Parser;

#[derive(Parser)]
#[command(about = "A minimal produce-only server, as a baseline for benchmarks")]
struct Args {
    /// Position of this node in --nodes, starting at 1.
    #[arg(long, default_value_t = 1)]
    node: usize,
    /// Client address of each node; one address runs standalone. Replication uses the next higher port.
    #[arg(long, value_delimiter = ',', default_value = "127.0.0.1:9092")]
    nodes: Vec<SocketAddr>,
    /// Directory of the log file, which grows until it is removed.
    #[arg(long, default_value = "baseline-data")]
    data_dir: PathBuf,
    /// Number of partitions that every topic appears to have.
    #[arg(long, default_value_t = 6)]
    partitions: i32,
    /// Whether a write is fsynced before it is acknowledged.
    #[arg(long, value_enum, default_value_t = disk::FsyncMode::Group)]
    fsync: disk::FsyncMode,
}

fn main() -> Result<()> {
    let args = Args::parse();
    ensure!((1..=args.nodes.len()).contains(&args.node), "--node must be between 1 and {}", args.nodes.len());
    let own = args.nodes.get(args.node - 1).copied().context("--nodes has no address for this node")?;
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build()?;
    let peers = args.nodes.iter().filter(|address| **address != own);
    let peers = peers.map(|address| links::replication_address(*address)).collect();
    let (queue, log) = disk::open(&args.data_dir, args.nodes.len())?;
    if args.nodes.len() > 1 {
        links::listen(links::replication_address(own), log.clone())?;
    }
    disk::start_writer(&args.data_dir, peers, queue, args.fsync)?;
    let cluster = Arc::new(clients::ClusterView { nodes: args.nodes, own, partitions: args.partitions });
    runtime.block_on(clients::serve(cluster, log))
}
