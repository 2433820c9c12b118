//! `chronik group lag`: the total lag of groups, which is the sum of their `chronik_consumer_lag` series.

use std::fmt;
use std::process::ExitCode;

use chronik_base::ErrorCode;
use chronik_client::{Client, ClientError, GroupOffset};
use serde::Serialize;

use crate::connect::RejectionCounter;
use crate::group::{hint, named};
use crate::output;

/// The lag of a group in the partitions that have a committed offset.
#[derive(Serialize)]
pub struct TotalLag {
    total_lag: i64,
    /// Partitions with a committed offset whose leader did not respond. The total omits them.
    partitions_with_unknown_lag: usize,
}

impl TotalLag {
    /// Sums the lag.
    pub fn of(offsets: &[GroupOffset]) -> Self {
        let lags = || offsets.iter().filter(|offset| offset.committed.is_some()).map(|offset| offset.lag);
        Self {
            total_lag: lags().flatten().fold(0, i64::saturating_add),
            partitions_with_unknown_lag: lags().filter(Option::is_none).count(),
        }
    }
}

impl fmt::Display for TotalLag {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}{}", if self.partitions_with_unknown_lag > 0 { ">=" } else { "" }, self.total_lag)
    }
}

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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_unknown_lag_makes_the_total_a_lower_bound() {
        let offsets = [(Some(1), Some(5)), (Some(9), Some(3)), (None, None), (Some(1), None)]
            .map(|(committed, lag)| GroupOffset { committed, lag, ..GroupOffset::default() });
        assert_eq!(TotalLag::of(&offsets[..3]).to_string(), "8");
        assert_eq!(TotalLag::of(&offsets).to_string(), ">=8");
    }
}
