//! `chronik cluster upgrade`: shows the progress of an upgrade, and finalizes it.

use std::collections::BTreeSet;
use std::process::ExitCode;

use anyhow::Context;
use chronik_base::NodeId;
use chronik_client::ClientError;
use chronik_placement::listed;
use chronik_protocol::Str;
use chronik_protocol::messages::update_features::{FeatureUpdate, UpdateFeaturesRequest};
use chronik_status::{ClusterStatus, FeatureStatus};
use clap::Subcommand;
use serde::Serialize;

use super::status::poll;
use crate::cluster_view::query_cluster;
use crate::connect::ConnectArgs;
use crate::output;

/// The `upgrade_type` of UpdateFeatures that only raises a level.
const UPGRADE: i8 = 1;

/// Subcommands of `chronik cluster upgrade`.
#[derive(Subcommand)]
pub enum UpgradeCommand {
    /// Show each node's version and data format, and what finalizing would enable
    Status,
    /// Enable the new version's features and raise the data format. This cannot be undone
    Finalize,
}

#[derive(Serialize)]
struct UpgradeReport {
    finalized: bool,
    /// Whether every node that reports its mode waits for the operator.
    manual: bool,
    /// The nodes that must be upgraded first.
    outdated_nodes: Vec<NodeId>,
    pending: Vec<FeatureStatus>,
    nodes: Vec<NodeVersion>,
}

/// A field is `None` if the node does not respond or does not report it.
#[derive(Serialize)]
struct NodeVersion {
    id: NodeId,
    version: Option<String>,
    data_format: Option<u32>,
    data_format_max: Option<u32>,
    finalized: Option<bool>,
}

/// Runs the command.
pub async fn run(connect: &ConnectArgs, command: &UpgradeCommand) -> anyhow::Result<ExitCode> {
    let mut report = gather(connect).await?;
    if matches!(command, UpgradeCommand::Finalize) && !report.finalized {
        finalize(connect, &report).await?;
        let is_applied =
            |node: &NodeVersion| node.finalized != Some(false) && node.data_format == node.data_format_max;
        let is_done = |report: &anyhow::Result<UpgradeReport>| {
            report.as_ref().is_ok_and(|report| report.nodes.iter().all(is_applied))
        };
        report = poll(Some(connect.timeout()), async || gather(connect).await, is_done).await?;
    }
    if connect.json {
        output::json(&report);
    } else {
        print(&report);
    }
    Ok(ExitCode::SUCCESS)
}

async fn gather(connect: &ConnectArgs) -> anyhow::Result<UpgradeReport> {
    let (security, servers) = (connect.security()?, connect.servers()?);
    let responses =
        query_cluster::<ClusterStatus>(&security, &servers, "/v1/cluster/status", connect.http_limit())
            .await?;
    let (mut nodes, mut views) = (Vec::new(), Vec::new());
    for (id, (_, response)) in &responses {
        let status = response.as_ref().ok();
        let upgrade = status.and_then(|status| status.upgrade.as_ref());
        nodes.push(NodeVersion {
            id: *id,
            version: status.map(|status| status.version.clone()),
            data_format: upgrade.map(|upgrade| upgrade.data_format),
            data_format_max: upgrade.map(|upgrade| upgrade.data_format_max),
            finalized: upgrade.map(|upgrade| upgrade.pending().next().is_none()),
        });
        views.extend(status.zip(upgrade));
    }
    // Only the newest version knows all target levels.
    let (status, newest) = views
        .iter()
        .max_by_key(|(status, upgrade)| (upgrade.data_format_max, status.metadata.applied_offset))
        .context(
            "no node runs a version that reports on upgrades: upgrade one first (docs/guides/upgrade.md)",
        )?;
    let pending: Vec<FeatureStatus> = newest.pending().cloned().collect();
    let mut outdated: BTreeSet<NodeId> =
        pending.iter().flat_map(|feature| &feature.unsupported_by).copied().collect();
    // The version of a voter that has never registered is unknown.
    let voters = status.metadata.voters.iter().map(|voter| voter.id);
    outdated.extend(voters.filter(|id| status.brokers.iter().all(|broker| broker.id != *id)));
    Ok(UpgradeReport {
        finalized: pending.is_empty(),
        manual: views.iter().all(|(_, upgrade)| upgrade.manual),
        outdated_nodes: outdated.into_iter().collect(),
        pending,
        nodes,
    })
}

async fn finalize(connect: &ConnectArgs, report: &UpgradeReport) -> anyhow::Result<()> {
    anyhow::ensure!(
        report.outdated_nodes.is_empty(),
        "cannot finalize the upgrade: {}",
        upgrade_first(report)
    );
    let update = |feature: &FeatureStatus| FeatureUpdate {
        feature: Str::from(feature.name.as_str()),
        max_version_level: i16::try_from(feature.target).unwrap_or(i16::MAX),
        allow_downgrade: false,
        upgrade_type: UPGRADE,
    };
    let request = UpdateFeaturesRequest {
        timeout_ms: connect.timeout_ms(),
        feature_updates: report.pending.iter().map(update).collect(),
        validate_only: false,
    };
    let client = connect.connect_to_change().await?;
    let response = client.send_until_decided(&request, |response| vec![response.error_code]).await?;
    let what = || "finalizing the upgrade".to_owned();
    Ok(ClientError::check(response.error_code, response.error_message.as_deref(), what)?)
}

fn upgrade_first(report: &UpgradeReport) -> String {
    let noun = if report.outdated_nodes.len() == 1 { "node" } else { "nodes" };
    format!("first start {noun} {} with the new version", listed(&report.outdated_nodes))
}

fn print(report: &UpgradeReport) {
    let number = |format: Option<u32>| format.map_or_else(|| "-".to_owned(), |format| format.to_string());
    let row = |node: &NodeVersion| {
        let version = node.version.clone().unwrap_or_else(|| "no response".to_owned());
        [node.id.to_string(), version, number(node.data_format), number(node.data_format_max)]
    };
    output::table(["NODE", "VERSION", "DATA FORMAT", "SUPPORTS"], report.nodes.iter().map(row));
    output::line("");
    let is_mixed = report.nodes.iter().any(|node| node.version.is_some() && node.data_format.is_none());
    if is_mixed {
        output::line("the nodes without a data format still run an earlier version");
    }
    if report.finalized {
        return output::line(match is_mixed {
            true => "there is nothing to finalize: both versions have the same features and data format",
            false => "the upgrade is finalized",
        });
    }
    let row = |feature: &FeatureStatus| {
        [feature.name.clone(), feature.level.to_string(), feature.target.to_string()]
    };
    output::table(["FEATURE", "LEVEL", "TARGET"], report.pending.iter().map(row));
    output::line("");
    let next = if !report.outdated_nodes.is_empty() {
        upgrade_first(report)
    } else if report.manual {
        "once you no longer need to roll back, run `chronik cluster upgrade finalize`".to_owned()
    } else {
        "a metadata leader with features.upgrade = automatic will finalize it".to_owned()
    };
    output::line(&format!("the upgrade is not finalized: {next}"));
}
