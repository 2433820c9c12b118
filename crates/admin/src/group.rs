//! `chronik group`: lists, describes, configures, resets and deletes groups of every type, in any Kafka cluster.

use std::collections::BTreeMap;
use std::process::ExitCode;

use chronik_base::{ErrorCode, topic_name};
use chronik_client::{Client, ClientError, ConfigOwner, GroupListing, GroupType};
use clap::{Args, Subcommand};

use crate::config_changes::{self, ConfigAssignment};
use crate::config_effects::AcceptedChange;
use crate::connect::{self, ConnectArgs, RejectionCounter};
use crate::group_describe;
use crate::group_lookup::{ensure_all_coordinated, hint, named};
use crate::group_redrive::{self, DeadLettersArgs, RedriveArgs};
use crate::group_reset::{self, ResetOffsetsArgs};
use crate::{arg_parsers, group_lag, output};

const EXAMPLES: &str = "Examples:
  chronik group list --state Stable
  chronik group list --type share,streams
  chronik group describe billing
  chronik group lag
  chronik group alter workers --set share.auto.offset.reset=earliest --set share.record.lock.duration.ms=45s
  chronik group reset-offsets billing --topic orders --to-earliest             (dry run)
  chronik group reset-offsets billing --topic orders:0,1 --shift-by -100 --execute
  chronik group redrive workers --all
  chronik group delete-offsets billing --topic orders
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
        /// Only groups in this state: Empty, PreparingRebalance, CompletingRebalance, Assigning, Reconciling,
        /// NotReady, Stable, Dead
        #[arg(long, value_name = "STATE", value_delimiter = ',', value_parser = arg_parsers::group_state)]
        state: Vec<String>,
        /// Only groups of this type: classic, consumer, share, streams
        #[arg(long = "type", value_name = "TYPE", value_delimiter = ',', value_parser = arg_parsers::group_type)]
        types: Vec<GroupType>,
    },
    /// Show a group's members, offsets, lag and config overrides, and why members get no records
    Describe {
        /// Groups
        #[arg(required = true)]
        groups: Vec<String>,
    },
    /// Show the total lag of groups, largest first. Only partitions with a committed offset count
    Lag {
        /// Groups [default: all]
        groups: Vec<String>,
    },
    /// Show all configs of a group, which need not exist
    Configs {
        /// The group
        #[arg(value_parser = arg_parsers::group)]
        group: String,
    },
    /// Set and unset configs of a group, which need not exist
    Alter {
        /// The group
        #[arg(value_parser = arg_parsers::group)]
        group: String,
        /// Set a config; durations may have a unit (consumer.session.timeout.ms=1m)
        #[arg(long, value_name = "NAME=VALUE", value_parser = config_changes::assignment)]
        #[arg(required_unless_present = "unset")]
        set: Vec<ConfigAssignment>,
        /// Reset a config to the broker's default
        #[arg(long, value_name = "NAME")]
        unset: Vec<String>,
    },
    /// Reset the offsets of an empty group
    ResetOffsets(ResetOffsetsArgs),
    /// List the dead letters of a share group that are not redriven yet
    DeadLetters(DeadLettersArgs),
    /// Produce the records of dead letters to their topics again, for every group that reads those
    Redrive(RedriveArgs),
    /// Delete a group's offsets in topics that it no longer consumes
    DeleteOffsets {
        /// The group; a share group must have no active members
        #[arg(value_parser = arg_parsers::group)]
        group: String,
        /// A topic
        #[arg(long, value_name = "TOPIC", required = true, value_parser = topic_name)]
        topic: Vec<String>,
    },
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
            GroupCommand::List { .. }
            | GroupCommand::Describe { .. }
            | GroupCommand::Lag { .. }
            | GroupCommand::Configs { .. }
            | GroupCommand::DeadLetters(_) => args.cluster.connect().await?,
            _ => args.cluster.connect_to_change().await?,
        };
        match &args.action {
            GroupCommand::List { state, types } => list(args, &client, state, types).await,
            GroupCommand::Describe { groups } => {
                group_describe::run(args.cluster.json, &client, groups).await
            }
            GroupCommand::Lag { groups } => group_lag::run(args.cluster.json, &client, groups).await,
            GroupCommand::Configs { group } => configs(args, &client, group).await,
            GroupCommand::Alter { group, set, unset } => alter(args, &client, group, set, unset).await,
            GroupCommand::DeleteOffsets { group, topic } => delete_offsets(args, &client, group, topic).await,
            GroupCommand::ResetOffsets(reset) => group_reset::run(args.cluster.json, &client, reset).await,
            GroupCommand::DeadLetters(list) => group_redrive::list(args.cluster.json, &client, list).await,
            GroupCommand::Redrive(redrive) => {
                group_redrive::redrive(args.cluster.json, &client, redrive).await
            }
            GroupCommand::Delete { groups } => delete(args, &client, groups).await,
        }
    })
}

async fn list(
    args: &GroupArgs,
    client: &Client,
    states: &[String],
    types: &[GroupType],
) -> anyhow::Result<ExitCode> {
    let GroupListing { mut groups, rejections: refused } = client.groups(states).await?;
    let mut rejections = RejectionCounter::default();
    refused.iter().for_each(|error| rejections.note(error));
    groups.retain(|group| types.is_empty() || types.contains(&group.group_type()));
    groups.sort_by(|a, b| a.group.cmp(&b.group));
    if args.cluster.json {
        output::json(&groups);
    } else {
        let rows = groups.into_iter().map(|group| [group.group, group.state, group.r#type, group.protocol]);
        output::table(["GROUP", "STATE", "TYPE", "PROTOCOL"], rows);
    }
    if let Err(omission) = ensure_all_coordinated(client).await {
        output::warning(&omission.to_string());
    }
    Ok(rejections.exit_code())
}

/// Returns the cause and the remedy of an authorization failure. `operation` is spelled as in Kafka.
fn missing_permission(operation: &str, group: &str) -> String {
    format!(
        "this needs the {operation} operation on the group; an administrator can grant it with `chronik acl allow \
         User:NAME {operation} --group {group}`"
    )
}

async fn alter(
    args: &GroupArgs,
    client: &Client,
    group: &String,
    set: &[ConfigAssignment],
    unset: &[String],
) -> anyhow::Result<ExitCode> {
    let set = &config_changes::review(set, unset);
    let mut altered = client.alter_configs(ConfigOwner::Group(group), set, unset, false).await;
    if let Err(ClientError::Refused { code, message, .. }) = &mut altered
        && *code == ErrorCode::GroupAuthorizationFailed.code()
    {
        *message = Some(missing_permission("AlterConfigs", group));
    }
    altered?;
    print_done(args, "altered", vec![group]);
    config_changes::print(set, args.cluster.json);
    AcceptedChange { owner: ConfigOwner::Group(group), set, unset, is_json: args.cluster.json }
        .report(client)
        .await;
    if let Some(warning) = client.dead_letter_warning(set).await {
        output::warning(&warning);
    }
    Ok(ExitCode::SUCCESS)
}

async fn delete(args: &GroupArgs, client: &Client, groups: &[String]) -> anyhow::Result<ExitCode> {
    let mut rejections = RejectionCounter::default();
    let mut deleted = Vec::new();
    for group in groups {
        let (code, message) = match client.delete_group(group).await {
            Ok(()) => (ErrorCode::None.code(), None),
            // This includes FindCoordinator, which needs Describe. Delete implies that.
            Err(ClientError::Refused { code, message, .. }) => (code, message),
            Err(error) => return Err(error.into()),
        };
        let hint = match ErrorCode::from_code(code) {
            Some(ErrorCode::NonEmptyGroup) => Some(format!(
                "the group has members; stop them first. `chronik group describe {group}` lists them"
            )),
            Some(ErrorCode::GroupAuthorizationFailed) => Some(missing_permission("Delete", group)),
            _ => hint(client, code, group).await,
        };
        if rejections.check(code, hint.or(message).as_deref(), || named(group)) {
            deleted.push(group);
        }
    }
    print_done(args, "deleted", deleted);
    Ok(rejections.exit_code())
}

async fn delete_offsets(
    args: &GroupArgs,
    client: &Client,
    group: &str,
    topics: &[String],
) -> anyhow::Result<ExitCode> {
    let mut rejections = RejectionCounter::default();
    let mut deleted = Vec::new();
    for topic in topics {
        match client.delete_offsets(group, topic).await {
            Ok(()) => deleted.push(topic),
            Err(ClientError::Refused { what, code, message }) => {
                let message = hint(client, code, group).await.or(message);
                rejections.check(code, message.as_deref(), || what);
            }
            Err(error) => return Err(error.into()),
        }
    }
    print_done(args, "deleted the offsets in", deleted);
    Ok(rejections.exit_code())
}

async fn configs(args: &GroupArgs, client: &Client, group: &str) -> anyhow::Result<ExitCode> {
    let configs = client.configs(ConfigOwner::Group(group), None).await?;
    let by_name: BTreeMap<&str, Option<&str>> =
        configs.iter().map(|config| (&*config.name, config.value.as_deref())).collect();
    if args.cluster.json {
        output::json(&by_name);
    } else {
        by_name
            .iter()
            .for_each(|(name, value)| output::line(&format!("{name} = {}", value.unwrap_or_default())));
    }
    Ok(ExitCode::SUCCESS)
}

fn print_done(args: &GroupArgs, done: &str, names: Vec<&String>) {
    if args.cluster.json {
        output::json(&names);
    } else {
        names.iter().for_each(|name| output::line(&format!("{done} {name}")));
    }
}
