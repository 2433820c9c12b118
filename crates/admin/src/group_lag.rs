//! `chronik group lag`: the total lag of groups, which is the sum of their `chronik_consumer_lag` series.

use std::process::ExitCode;

use chronik_base::ErrorCode;
use chronik_client::{Client, ClientError, TotalLag};
use serde::Serialize;

use crate::connect::RejectionCounter;
use crate::group_lookup::{ensure_all_coordinated, hint, named};
use crate::output;

#[derive(Serialize)]
struct GroupLagRow {
    group: String,
    state: String,
    members: usize,
    #[serde(flatten)]
    lag: TotalLag,
    partitions_without_commit: usize,
}

/// Prints the lag of these groups, or of all, with the largest first.
pub async fn run(is_json: bool, client: &Client, groups: &[String]) -> anyhow::Result<ExitCode> {
    let mut rejections = RejectionCounter::default();
    let mut names = groups.to_vec();
    if groups.is_empty() {
        let listing = client.groups(&[]).await?;
        listing.rejections.iter().for_each(|error| rejections.note(error));
        names.extend(listing.groups.into_iter().map(|listed| listed.group));
    }
    let mut rows = Vec::new();
    for name in &names {
        match describe(client, name).await {
            Ok(row) => rows.push(row),
            // The group was deleted since it was listed.
            Err(error) if groups.is_empty() && error.code() == Some(ErrorCode::GroupIdNotFound) => {}
            Err(ClientError::Refused { code, message, .. }) => {
                let message = hint(client, code, name).await.or(message);
                rejections.check(code, message.as_deref(), || named(name));
            }
            Err(error) => return Err(error.into()),
        }
    }
    rows.sort_by(|a, b| b.lag.total_lag.cmp(&a.lag.total_lag).then_with(|| a.group.cmp(&b.group)));
    print(is_json, &rows);
    if groups.is_empty() {
        ensure_all_coordinated(client).await?;
    }
    anyhow::ensure!(
        rows.iter().all(|row| row.lag.partitions_with_unknown_lag == 0),
        "the lag omits partitions whose end offset is unknown; `chronik group describe GROUP` lists them"
    );
    Ok(rejections.exit_code())
}

async fn describe(client: &Client, name: &str) -> Result<GroupLagRow, ClientError> {
    let group = client.describe_group_with_all_partitions(name).await?;
    Ok(GroupLagRow {
        members: group.members.len(),
        lag: TotalLag::of(&group.offsets),
        partitions_without_commit: group.offsets.iter().filter(|offset| offset.committed.is_none()).count(),
        group: group.group,
        state: group.state,
    })
}

fn print(is_json: bool, rows: &[GroupLagRow]) {
    if is_json {
        return output::json(&rows);
    }
    let cells = rows.iter().map(|row| {
        [
            row.group.clone(),
            row.state.clone(),
            row.members.to_string(),
            row.lag.to_string(),
            row.partitions_without_commit.to_string(),
        ]
    });
    output::table(["GROUP", "STATE", "MEMBERS", "LAG", "PARTITIONS-WITHOUT-COMMIT"], cells);
}
