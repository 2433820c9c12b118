//! `chronik link`: mirrors the topics of another cluster, and cuts over.

pub(crate) mod api;
mod cutover;
mod manage;
mod render;
mod settings;
mod status;
#[cfg(test)]
mod tests;

use std::process::ExitCode;

use clap::{Args, Subcommand};

use self::api::LinkApi;
use self::settings::link_name;
use crate::connect::{self, ConnectArgs};

const EXAMPLES: &str = "Examples:
  chronik link create old --from kafka1:9092 --source-config client.properties --topics '*'
  chronik link status old                                  show the lag, and whether it is safe to promote
  chronik link alter old --forward-writes                  let producers move before the promotion
  chronik link alter old --source-config new.properties    rotate the credentials
  chronik link promote old --topics orders

The connection options select the Chronik cluster; --from and --source-config select the source.";

/// Arguments of `chronik link`.
#[derive(Args)]
#[command(after_help = EXAMPLES)]
pub struct LinkArgs {
    #[command(flatten)]
    connect: ConnectArgs,
    #[command(subcommand)]
    action: LinkSubcommand,
}

#[derive(Subcommand)]
enum LinkSubcommand {
    /// Mirror topics of a Kafka or Chronik cluster, at the same offsets
    Create(manage::CreateLinkArgs),
    /// List the links
    List,
    /// Show the lag, the clients that still use the source, and whether it is safe to promote
    Status(status::LinkStatusArgs),
    /// Change a link's settings or credentials. A given list replaces the previous one
    Alter(manage::AlterLinkArgs),
    /// Suspend mirroring, forwarding and syncing
    Pause(LinkNameArgs),
    /// Continue after a pause, and retry the stopped partitions whose cause was corrected
    Resume(LinkNameArgs),
    /// Run the enabled syncs now: topics, configs, offsets, ACLs, quotas and schemas. Exits with 1 if any fails
    Sync(LinkNameArgs),
    /// Delete mirror topics, and copy them again from the source
    Recopy(manage::RecopyArgs),
    /// Copy the last records and committed offsets, and make mirror topics ordinary topics. This cannot be undone.
    /// It is rolled back if the topics have not drained within --timeout (1s to 10min)
    Promote(cutover::LinkPromoteArgs),
    /// Make mirror topics ordinary topics without the source, and abort their open transactions. Records that were not
    /// mirrored stay missing. This cannot be undone
    Failover(cutover::FailoverArgs),
    /// Delete a link whose topics are all promoted or deleted. Promoted topics remain
    Delete(LinkNameArgs),
}

#[derive(Args)]
struct LinkNameArgs {
    /// The link
    #[arg(value_parser = link_name)]
    name: String,
}

/// Runs the command.
pub fn run(args: &LinkArgs) -> ExitCode {
    connect::run(async {
        let api = &LinkApi::select(&args.connect).await?;
        match &args.action {
            LinkSubcommand::Create(args) => manage::create(api, args).await,
            LinkSubcommand::List => status::list(api).await,
            LinkSubcommand::Status(args) => status::show(api, args).await,
            LinkSubcommand::Alter(args) => manage::alter(api, args).await,
            LinkSubcommand::Pause(link) => manage::set_paused(api, &link.name, true).await,
            LinkSubcommand::Resume(link) => manage::set_paused(api, &link.name, false).await,
            LinkSubcommand::Sync(link) => manage::sync(api, &link.name).await,
            LinkSubcommand::Recopy(args) => manage::recopy(api, args).await,
            LinkSubcommand::Promote(args) => cutover::promote(api, args).await,
            LinkSubcommand::Failover(args) => cutover::failover(api, args).await,
            LinkSubcommand::Delete(link) => manage::delete(api, &link.name).await,
        }?;
        Ok(ExitCode::SUCCESS)
    })
}
