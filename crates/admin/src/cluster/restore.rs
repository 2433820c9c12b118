//! `chronik cluster restore`: fills an empty cluster from another cluster's recovery point in the object store.

use std::process::ExitCode;

use anyhow::Context;
use chronik_status::{RestoreRequest, RestoreResponse, count};
use clap::Args;

use crate::config_changes::{self, ConfigAssignment};
use crate::connect::ConnectArgs;
use crate::{output, restore_report, storage};

/// Arguments of `chronik cluster restore`.
#[derive(Args)]
pub struct RestoreArgs {
    /// The bucket. Start the new, empty nodes with it as their remote.storage.url first
    #[arg(long, value_name = "URL")]
    from: String,
    /// The cluster to restore, if the bucket has several
    #[arg(long, value_name = "ID", allow_hyphen_values = true)]
    cluster_id: Option<String>,
    /// Use the last recovery point at or before this time: 2026-01-31T12:00, 15m (ago), or milliseconds since the Unix
    /// epoch [default: the latest]
    #[arg(long, value_name = "TIME", value_parser = crate::arg_parsers::lenient_time)]
    at: Option<i64>,
    /// A config for all tiered topics in place of the restored one; sizes and durations may have a unit (retention.ms=30d)
    #[arg(long, short, value_name = "NAME=VALUE", value_parser = config_changes::assignment)]
    config: Vec<ConfigAssignment>,
    /// Only show what would be restored
    #[arg(long)]
    dry_run: bool,
    /// Omit the records of missing or truncated segments and of corrupt manifests, instead of failing
    #[arg(long)]
    skip_damaged: bool,
}

/// Requests the restore, and reports each partition's recovery point.
pub async fn run(connect: &ConnectArgs, args: &RestoreArgs) -> anyhow::Result<ExitCode> {
    let server = storage::server(connect).await.context(
        "a restore fills a running, empty cluster: start one first, for example with `chronik standalone \
         --remote-storage-url URL`",
    )?;
    connect.name_cluster(None)?;
    let request = RestoreRequest {
        from: args.from.clone(),
        cluster_id: args.cluster_id.clone(),
        at_ms: args.at,
        dry_run: args.dry_run,
        skip_damaged: args.skip_damaged,
        configs: config_changes::review(&args.config, &[]).into_iter().collect(),
    };
    output::progress("reading the manifests");
    let response = storage::post::<RestoreResponse>(connect, &server, "/v1/cluster/restore", &request).await;
    output::progress("");
    let response = response.context("restore failed")?;
    if connect.json {
        output::json(&response);
    } else {
        print(&response);
    }
    warn(&response);
    Ok(ExitCode::SUCCESS)
}

fn print(response: &RestoreResponse) {
    restore_report::print(&response.partitions);
    let users = count(response.users, "user", "users");
    output::line(&format!(
        "\n{} {} into cluster {}: {}, {}, {} and {}",
        if response.done { "restored" } else { "would restore" },
        storage::point_text(&response.recovery_point) + ",",
        response.cluster_id,
        count(response.partitions.len() as u64, "partition", "partitions"),
        match response.memberships {
            0 => users,
            all => format!("{users}, {} in user groups", count(all, "membership", "memberships")),
        },
        count(response.acls, "ACL", "ACLs"),
        count(response.quotas, "quota", "quotas"),
    ));
    let source =
        response.recovery_point.cluster_id.parse::<chronik_base::Uuid>().unwrap_or_default().to_hex();
    output::line(&match response.done {
        true => format!(
            "the history is still in the source's objects, under {source}/: unless this is a drill, make the cluster \
             independent with `chronik storage detach`"
        ),
        false => "nothing was changed".to_owned(),
    });
}

fn warn(response: &RestoreResponse) {
    restore_report::warn(&response.partitions);
    response.warnings.iter().for_each(storage::warn);
    if response.topics_with_fewer_replicas > 0 {
        output::warning(&format!(
            "{} fewer replicas than in the source, because this cluster has fewer nodes",
            count(response.topics_with_fewer_replicas, "topic has", "topics have")
        ));
    }
}
