//! `chronik cluster`: shows the cluster's state and manages its nodes.

mod balance;
pub mod brokers;
mod configs;
mod cordon;
mod drain;
mod kubernetes;
mod lag;
mod log_dirs;
mod move_replicas;
mod offline;
mod pod_config;
mod promote;
mod rebalance;
mod render;
mod replace_pods;
mod restore;
mod safe_to_stop;
mod scale;
mod status;
#[cfg(test)]
mod tests;
mod upgrade;
mod voters;

pub use log_dirs::describe as describe_log_dirs;
pub use offline::{ForgetDirArgs, NewIdArgs, OfflineCommands, RecoverArgs};
pub use status::{DEFAULT_WAIT, poll};
pub use voters::quorum as describe_quorum;

use std::process::ExitCode;

use chronik_config::Peer;
use clap::{Args, Subcommand};

use crate::arg_parsers;
use crate::connect::{self, ConnectArgs};

const EXAMPLES: &str = "Examples:
  chronik cluster status                      show cluster health, problems and remedies
  chronik cluster status --wait 5m            wait until the cluster is healthy
  chronik cluster configs --changed           show the brokers' configs that are not at their default
  chronik cluster alter --set log.retention.ms=30d
  chronik cluster log-dirs                    show the brokers' disks and their free space
  chronik cluster move-replicas --node 1 --from /disk1 --to /disk2
  chronik cluster safe-to-stop 2              exit with 0 if the cluster stays available without node 2
  chronik cluster maintenance enable 2        keep leadership off node 2
  chronik cluster upgrade status              show the versions, and whether the upgrade is finalized
  chronik cluster cordon 2                    place no new replicas on node 2
  chronik cluster lag --watch                 show replication lag and catch-up rates
  chronik cluster add-voter 4@10.0.0.4:9092   make node 4, which runs with --join, a voter
  chronik cluster remove-voter 1
  chronik cluster drain 1                     cordon node 1 and reassign all its replicas
  chronik cluster drain 1 --unregister        drain and unregister a permanently stopped node
  chronik cluster rebalance --dry-run         show the plan to spread replicas and leaders evenly
  chronik cluster balance --mode dry-run      show what the background balancer would move, and why
  chronik cluster promote --bootstrap-server hostB:9092
                                              fail over to hostB after permanently losing the only voter
  chronik cluster recover --data-dir DIR      after losing most voters, show what recovering from DIR may lose
  chronik cluster restore --from URL          fill a new, empty cluster from the bucket of a lost one
  chronik cluster new-id --data-dir DIR       give a restored copy its own cluster id";

/// Arguments of `chronik cluster`.
#[derive(Args)]
#[command(after_help = EXAMPLES)]
pub struct ClusterArgs {
    #[command(flatten)]
    connect: ConnectArgs,
    #[command(subcommand)]
    action: ClusterCommand,
}

#[derive(Subcommand)]
enum ClusterCommand {
    /// Show cluster health, with problems and their remedies
    Status(status::StatusArgs),
    /// List the live brokers with their advertised addresses
    Brokers,
    /// Show the effective configs of the running brokers, and their sources
    Configs(configs::BrokerConfigsArgs),
    /// Set and unset broker configs without a restart, for the cluster or one node
    Alter(configs::AlterBrokersArgs),
    /// Show the brokers' log directories, or the replicas in them
    LogDirs(log_dirs::LogDirsArgs),
    /// Move replicas to another log directory of their node
    MoveReplicas(move_replicas::MoveReplicasArgs),
    /// Exit with 0 only if every partition and the metadata quorum stay available without a node
    SafeToStop(safe_to_stop::SafeToStopArgs),
    /// Show the replication lag of followers
    Lag(lag::LagArgs),
    /// Show the progress of an upgrade, or finalize it
    #[command(subcommand)]
    Upgrade(upgrade::UpgradeCommand),
    /// Add an observer to the voters of the metadata quorum
    AddVoter {
        /// The node id and address
        #[arg(value_name = "ID@HOST:PORT", value_parser = Peer::parse)]
        voter: Peer,
    },
    /// Remove a voter from the metadata quorum
    RemoveVoter {
        /// The node id
        #[arg(value_name = "ID", value_parser = arg_parsers::node)]
        id: i32,
        /// Remove one of three voters although it is down. The remaining two cannot tolerate a failure
        #[arg(long)]
        force: bool,
    },
    /// Place no new replicas on a node
    Cordon {
        /// The node id
        #[arg(value_name = "NODE", value_parser = arg_parsers::node)]
        node: i32,
    },
    /// Allow new replicas on a cordoned or drained node again
    Uncordon {
        /// The node id
        #[arg(value_name = "NODE", value_parser = arg_parsers::node)]
        node: i32,
    },
    /// Keep partition leadership off a node, even across restarts; its replicas stay in place
    Maintenance(cordon::MaintenanceArgs),
    /// Cordon a node and reassign all its replicas, to decommission it
    Drain(drain::DrainArgs),
    /// Spread replicas and leaders evenly across the nodes
    Rebalance(rebalance::RebalanceArgs),
    /// Drain, remove and add nodes, votes and replicas until the cluster is the nodes 1 to N. The Helm chart runs this
    Scale(scale::ScaleArgs),
    /// Write a Kubernetes pod's configuration file, with its zone as the rack. The Helm chart runs this
    PodConfig(pod_config::PodConfigArgs),
    /// Delete the outdated Kubernetes pods whose node does not run, so that an update proceeds. The Helm chart runs this
    ReplacePods(replace_pods::ReplacePodsArgs),
    /// Show the background balancer's plan and its reasons, or enable or disable it
    Balance(balance::BalanceArgs),
    /// Fail over to the specified node after permanently losing the voters
    Promote(promote::PromoteArgs),
    /// Rebuild the metadata quorum from a stopped node's data directory, after losing a majority of the voters
    Recover(offline::RecoverArgs),
    /// Fill a new, empty cluster from the object store: topics, offsets, settings, users, ACLs, quotas and schemas
    Restore(restore::RestoreArgs),
    /// Assign a new cluster id to a stopped node's data directory
    NewId(offline::NewIdArgs),
    /// Give up a lost log directory or journal.dir of a stopped node; its records are then copied from other nodes
    ForgetDir(offline::ForgetDirArgs),
}

/// Runs the command.
pub fn run(args: &ClusterArgs, offline: &OfflineCommands) -> ExitCode {
    let connect = &args.connect;
    connect::run(async {
        match &args.action {
            ClusterCommand::Status(args) => status::run(connect, args).await,
            ClusterCommand::Brokers => brokers::run(connect).await,
            ClusterCommand::Configs(args) => configs::list(connect, args).await,
            ClusterCommand::Alter(args) => configs::alter(connect, args).await,
            ClusterCommand::LogDirs(args) => log_dirs::run(connect, args).await,
            ClusterCommand::MoveReplicas(args) => move_replicas::run(connect, args).await,
            ClusterCommand::SafeToStop(args) => safe_to_stop::run(connect, args).await,
            ClusterCommand::Lag(args) => lag::run(connect, args).await,
            ClusterCommand::Upgrade(command) => upgrade::run(connect, command).await,
            ClusterCommand::AddVoter { voter } => {
                voters::add(connect, voter).await.map(|()| ExitCode::SUCCESS)
            }
            ClusterCommand::RemoveVoter { id, force } => {
                voters::remove(connect, *id, *force).await.map(|()| ExitCode::SUCCESS)
            }
            ClusterCommand::Cordon { node } => cordon::run(connect, *node, true).await,
            ClusterCommand::Uncordon { node } => cordon::run(connect, *node, false).await,
            ClusterCommand::Maintenance(args) => cordon::maintenance(connect, args).await,
            ClusterCommand::Drain(args) => drain::run(connect, args).await,
            ClusterCommand::Rebalance(args) => rebalance::run(connect, args).await,
            ClusterCommand::Scale(args) => scale::run(connect, args).await,
            ClusterCommand::PodConfig(args) => pod_config::run(connect, args).await,
            ClusterCommand::ReplacePods(args) => replace_pods::run(connect, args).await,
            ClusterCommand::Balance(args) => balance::run(connect, args).await,
            ClusterCommand::Promote(args) => promote::run(connect, args).await,
            ClusterCommand::Recover(args) => (offline.recover)(args, connect.json),
            ClusterCommand::Restore(args) => restore::run(connect, args).await,
            ClusterCommand::NewId(args) => (offline.new_id)(args, connect.json),
            ClusterCommand::ForgetDir(args) => (offline.forget_dir)(args, connect.json),
        }
    })
}
