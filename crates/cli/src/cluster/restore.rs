//! `chronik cluster restore`: fills an empty cluster from another cluster's recovery point in the object store.

use std::process::ExitCode;

use anyhow::Context;
use chronik_status::{RestoreRequest, RestoreResponse, RestoredPartition, RestoredRecords, count};
use clap::Args;

use crate::connect::ConnectArgs;
use crate::{output, storage};

/// Maximum number of partitions in the text output. `--json` lists all.
const LISTED_MAX: usize = 200;

/// Arguments of `chronik cluster restore`.
#[derive(Args)]
pub struct RestoreArgs {
    /// The bucket. Start the new, empty nodes with it as their remote.storage.url first
    #[arg(long, value_name = "URL")]
    from: String,
    /// The cluster to restore, if the bucket has several
    #[arg(long, value_name = "ID", allow_hyphen_values = true)]
    cluster_id: Option<String>,
    /// Only show what would be restored
    #[arg(long)]
    dry_run: bool,
    /// Restore a partition without records if its manifest is missing or corrupt, instead of failing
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
        dry_run: args.dry_run,
        skip_damaged: args.skip_damaged,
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
    // Most partitions of the committed offsets are empty.
    let is_listed = |one: &&RestoredPartition| one.topic != "__consumer_offsets" || one.next_offset > 0;
    let mut listed: Vec<_> = response.partitions.iter().filter(is_listed).collect();
    listed.sort_by_key(|one| one.records != RestoredRecords::Missing);
    let rows = listed.iter().take(LISTED_MAX).map(|one| {
        let mut note = match one.records {
            RestoredRecords::Complete => "complete",
            RestoredRecords::Partial => "partial: uploads were delayed or disabled",
            RestoredRecords::NotTiered => "none: the topic is not tiered",
            RestoredRecords::Missing => "none: the manifest is missing or corrupt",
        }
        .to_owned();
        if one.aborted_transactions > 0 {
            note += &format!(
                "; {} aborted",
                count(one.aborted_transactions, "open transaction", "open transactions")
            );
        }
        let offsets = [one.start_offset, one.end_offset, one.next_offset].map(|offset| offset.to_string());
        let [start, end, next] = offsets;
        [one.topic.clone(), one.partition.to_string(), start, end, next, note]
    });
    output::table(["TOPIC", "PARTITION", "START", "END", "NEXT OFFSET", "RECORDS"], rows);
    if listed.len() > LISTED_MAX {
        output::line(&format!("and {} more; --json lists all", listed.len() - LISTED_MAX));
    }
    output::line(&format!(
        "\n{} {} into cluster {}: {}, {}, {} and {}",
        if response.done { "restored" } else { "would restore" },
        storage::point_text(&response.recovery_point) + ",",
        response.cluster_id,
        count(response.partitions.len() as u64, "partition", "partitions"),
        count(response.users, "user", "users"),
        count(response.acls, "ACL", "ACLs"),
        count(response.quotas, "quota", "quotas"),
    ));
    let source =
        response.recovery_point.cluster_id.parse::<chronik_base::Uuid>().unwrap_or_default().to_hex();
    output::line(&match response.done {
        true => format!(
            "the history stays in the bucket, under {source}/ and under any cluster that that one was restored from: \
             `chronik storage verify` checks it, and lists the directories that must not be deleted"
        ),
        false => "nothing was changed".to_owned(),
    });
}

fn warn(response: &RestoreResponse) {
    let lacks_records =
        |one: &&RestoredPartition| one.records != RestoredRecords::Complete && one.next_offset > 0;
    let incomplete = response.partitions.iter().filter(lacks_records).count() as u64;
    if incomplete > 0 {
        output::warning(&format!(
            "{} records that the source had",
            count(incomplete, "partition lacks", "partitions lack")
        ));
    }
    if response.topics_with_fewer_replicas > 0 {
        output::warning(&format!(
            "{} fewer replicas than in the source, because this cluster has fewer nodes",
            count(response.topics_with_fewer_replicas, "topic has", "topics have")
        ));
    }
}
