//! `chronik cluster`: shows a cluster's state, and changes its nodes.

mod balance;
mod cordon;
mod drain;
mod lag;
mod offline;
mod promote;
mod rebalance;
mod render;
mod safe_to_stop;
mod status;
#[cfg(test)]
mod tests;
mod view;
mod voters;

pub use lag::of_moves as lag_of_moves;

use std::process::ExitCode;

use chronik_config::Peer;
use clap::{Args, Subcommand};

use crate::connect::{self, ConnectArgs};
use crate::typed;

const EXAMPLES: &str = "\
Examples:
  chronik cluster status                      what is wrong, and what to do
  chronik cluster status --wait 5m            wait until the cluster is healthy
  chronik cluster safe-to-stop 2              exit with 0 if the cluster stays available without node 2
  chronik cluster maintenance enable 2        keep leadership off node 2
  chronik cluster cordon 2                    node 2 gets no new replicas
  chronik cluster lag --watch                 how far followers are behind, and how fast they catch up
  chronik cluster add-voter 4@10.0.0.4:9092   node 4, which runs with --join, gets a vote
  chronik cluster remove-voter 1
  chronik cluster drain 1                     cordon node 1, and move everything off it
  chronik cluster drain 1 --unregister        the same for a node that was stopped for good, and forget it
  chronik cluster rebalance --dry-run         what it would take to spread replicas and leaders evenly
  chronik cluster balance --mode dry-run      what the background balancer would move, and why
  chronik cluster promote --bootstrap-server hostB:9092
                                              the only voter is gone for good: go on at hostB
  chronik cluster recover --data-dir DIR      most voters are gone for good: what a recovery from here may lose
  chronik cluster new-id --data-dir DIR       give a restored copy its own cluster id";

/// Arguments of `chronik cluster`.
#[derive(Args)]
#[command(after_help = EXAMPLES)]
pub struct ClusterArgs {
    #[command(flatten)]
    connect: ConnectArgs,
    #[command(subcommand)]
    action: Action,
}

#[derive(Subcommand)]
enum Action {
    /// Show on one screen what is wrong with the cluster, and what to do
    Status(status::StatusArgs),
    /// Exit with 0 only if every partition and the metadata quorum stay available without a node
    SafeToStop(safe_to_stop::SafeToStopArgs),
    /// Show how far followers are behind
    Lag(lag::LagArgs),
    /// Give a node that follows a vote on the metadata
    AddVoter {
        /// The node
        #[arg(value_name = "ID@HOST:PORT", value_parser = Peer::parse)]
        voter: Peer,
    },
    /// Take a node's vote on the metadata
    RemoveVoter {
        /// The node
        #[arg(value_name = "ID", value_parser = typed::node)]
        id: i32,
        /// Remove one of three voters although it is down. The two that are left survive no failure
        #[arg(long)]
        force: bool,
    },
    /// Place no new replicas on a node
    Cordon {
        /// The node
        #[arg(value_name = "NODE", value_parser = typed::node)]
        node: i32,
    },
    /// Let a cordoned or drained node get new replicas again
    Uncordon {
        /// The node
        #[arg(value_name = "NODE", value_parser = typed::node)]
        node: i32,
    },
    /// Keep partition leadership off a node, also across its restarts; its replicas stay
    Maintenance(cordon::MaintenanceArgs),
    /// Cordon a node, and move every replica off it
    Drain(drain::DrainArgs),
    /// Spread replicas and leaders evenly over the nodes
    Rebalance(rebalance::RebalanceArgs),
    /// Show the background balancer's plan and its reasons, or switch it on or off
    Balance(balance::BalanceArgs),
    /// Go on without voters that are gone for good, from the copy of the node that is asked
    Promote(promote::PromoteArgs),
    /// Rebuild the metadata quorum from a stopped node's data directory, after losing a majority of the voters
    Recover(offline::RecoverArgs),
    /// Give a stopped node's data directory another cluster id
    NewId(offline::NewIdArgs),
}

/// Runs the command.
pub fn run(args: &ClusterArgs) -> ExitCode {
    let connect = &args.connect;
    connect::run(async {
        match &args.action {
            Action::Status(args) => status::run(connect, args).await,
            Action::SafeToStop(args) => safe_to_stop::run(connect, args).await,
            Action::Lag(args) => lag::run(connect, args).await,
            Action::AddVoter { voter } => voters::add(connect, voter).await,
            Action::RemoveVoter { id, force } => voters::remove(connect, *id, *force).await,
            Action::Cordon { node } => cordon::run(connect, *node, true).await,
            Action::Uncordon { node } => cordon::run(connect, *node, false).await,
            Action::Maintenance(args) => cordon::maintenance(connect, args).await,
            Action::Drain(args) => drain::run(connect, args).await,
            Action::Rebalance(args) => rebalance::run(connect, args).await,
            Action::Balance(args) => balance::run(connect, args).await,
            Action::Promote(args) => promote::run(connect, args).await,
            Action::Recover(args) => offline::recover(args, connect.json),
            Action::NewId(args) => offline::new_id(args, connect.json),
        }
    })
}
