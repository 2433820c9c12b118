//! `chronik group`: lists, describes, resets and deletes consumer groups of any Kafka cluster.

use std::process::ExitCode;

use chronik_base::ErrorCode;
use chronik_client::{Client, GroupListing, To};
use chronik_config::nearest;
use chronik_protocol::Str;
use chronik_protocol::messages::delete_groups::DeleteGroupsRequest;
use clap::{Args, Subcommand};

use crate::connect::{self, ConnectArgs, RejectionCounter};
use crate::group_describe;
use crate::group_reset::{self, ResetOffsetsArgs};
use crate::{arg_parsers, output};

const EXAMPLES: &str = "Examples:
  chronik group list --state Stable
  chronik group describe billing
  chronik group reset-offsets billing --topic orders --to-earliest             (dry run)
  chronik group reset-offsets billing --topic orders:0,1 --shift-by -100 --execute
  chronik group delete billing";

/// Arguments of `chronik group`.
#[derive(Args)]
#[command(after_help = EXAMPLES)]
pub struct GroupArgs {
    #[command(flatten)]
    pub(crate) cluster: ConnectArgs,
    #[command(subcommand)]
    action: GroupCommand,
}

#[derive(Subcommand)]
enum GroupCommand {
    /// List groups
    List {
        /// Only groups in this state: Empty, PreparingRebalance, CompletingRebalance, Stable, Dead
        #[arg(long, value_name = "STATE", value_delimiter = ',', value_parser = arg_parsers::group_state)]
        state: Vec<String>,
    },
    /// Show a group's members, committed offsets and lag
    Describe {
        /// Groups
        #[arg(required = true)]
        groups: Vec<String>,
    },
    /// Reset the committed offsets of an empty group
    ResetOffsets(ResetOffsetsArgs),
    /// Delete empty groups and their offsets
    Delete {
        /// Groups
        #[arg(required = true)]
        groups: Vec<String>,
    },
}

/// Runs the command.
pub fn run(args: &GroupArgs) -> ExitCode {
    connect::run(async {
        let client = match args.action {
            GroupCommand::List { .. } | GroupCommand::Describe { .. } => args.cluster.connect().await?,
            _ => args.cluster.connect_to_change().await?,
        };
        match &args.action {
            GroupCommand::List { state } => list(args, &client, state).await,
            GroupCommand::Describe { groups } => {
                group_describe::run(args.cluster.json, &client, groups).await
            }
            GroupCommand::ResetOffsets(reset) => group_reset::run(args.cluster.json, &client, reset).await,
            GroupCommand::Delete { groups } => delete(args, &client, groups).await,
        }
    })
}

/// Formats a group name for a message. The empty name is valid too.
pub fn named(group: &str) -> String {
    if group.is_empty() { "group \"\"".to_owned() } else { format!("group {group}") }
}

async fn list(args: &GroupArgs, client: &Client, states: &[String]) -> anyhow::Result<ExitCode> {
    let GroupListing { mut groups, rejections: refused } = client.groups(states).await?;
    let mut rejections = RejectionCounter::default();
    refused.iter().for_each(|error| rejections.note(error));
    groups.sort_by(|a, b| a.group.cmp(&b.group));
    if args.cluster.json {
        output::json(&groups);
    } else {
        let rows = groups.into_iter().map(|group| [group.group, group.state, group.r#type, group.protocol]);
        output::table(["GROUP", "STATE", "TYPE", "PROTOCOL"], rows);
    }
    Ok(rejections.exit_code())
}

/// Returns a hint for a missing group: the closest name, or how to list all groups.
pub async fn hint(client: &Client, code: i16, name: &str) -> Option<String> {
    if code != ErrorCode::GroupIdNotFound.code() {
        return None;
    }
    let groups = client.groups(&[]).await.ok()?.groups;
    Some(match nearest(name, groups.iter().map(|listed| listed.group.as_str())) {
        Some(near) => format!("the group does not exist; did you mean {near}?"),
        None => "the group does not exist; `chronik group list` shows all groups".to_owned(),
    })
}

async fn delete(args: &GroupArgs, client: &Client, groups: &[String]) -> anyhow::Result<ExitCode> {
    let mut rejections = RejectionCounter::default();
    let mut deleted = Vec::new();
    for group in groups {
        let request = DeleteGroupsRequest { groups_names: vec![Str::from(group)] };
        let response = client.send(To::Group(group), &request).await?;
        for result in &response.results {
            let hint = hint(client, result.error_code, group).await;
            let message = hint.as_deref().or(result.error_message.as_deref());
            if rejections.check(result.error_code, message, || named(group)) {
                deleted.push(group);
            }
        }
    }
    if args.cluster.json {
        output::json(&deleted);
    } else {
        deleted.iter().for_each(|group| output::line(&format!("deleted {group}")));
    }
    Ok(rejections.exit_code())
}
