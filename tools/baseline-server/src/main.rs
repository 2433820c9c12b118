//! The floor of replicated writes: servers that do only what has to be done for `acks=all`. They read a produce
//! request's frame, check its batches, append them to one file, send them to the others, flush, and answer once
//! all have flushed. There is no log, no index, no election, and nothing can be read back. What a real cluster
//! costs beyond this is what its features cost, or what it could do better.

mod clients;
mod disk;
mod links;

use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;

use anyhow::{Context, Result, ensure};
use clap::Parser;

#[derive(Parser)]
#[command(about = "The least that three nodes must do for a replicated write")]
struct Args {
    /// Which of the nodes this is, from 1 on.
    #[arg(long)]
    node: usize,
    /// Where clients reach each node. Nodes reach each other one port higher.
    #[arg(long, value_delimiter = ',', required = true)]
    nodes: Vec<SocketAddr>,
    /// Where the file is.
    #[arg(long, default_value = "floor-data")]
    data_dir: PathBuf,
    /// Partitions that every topic has.
    #[arg(long, default_value_t = 6)]
    partitions: i32,
}

fn main() -> Result<()> {
    let args = Args::parse();
    ensure!((1..=args.nodes.len()).contains(&args.node), "--node is from 1 to {}", args.nodes.len());
    let own = args.nodes.get(args.node - 1).copied().context("--nodes has no address for this node")?;
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build()?;
    let peers = args.nodes.iter().filter(|address| **address != own);
    let peers = peers.map(|address| links::port_for_nodes(*address)).collect();
    let (waiting, log) = disk::open(&args.data_dir, args.nodes.len())?;
    links::take(links::port_for_nodes(own), log.clone())?;
    disk::write(&args.data_dir, peers, waiting)?;
    let served = Arc::new(clients::Served { nodes: args.nodes, own, partitions: args.partitions });
    runtime.block_on(clients::serve(served, log))
}
