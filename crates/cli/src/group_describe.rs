//! `chronik group describe`: the members of a group, its committed offsets, and its lag.

use std::process::ExitCode;

use chronik_client::{Client, ClientError, GroupDescription};

use crate::connect::RejectionCounter;
use crate::group::{hint, named};
use crate::output;

/// Prints groups.
pub async fn run(is_json: bool, client: &Client, groups: &[String]) -> anyhow::Result<ExitCode> {
    let mut rejections = RejectionCounter::default();
    let mut all = Vec::new();
    for group in groups {
        match client.describe_group(group).await {
            Ok(described) => all.push(described),
            Err(ClientError::Refused { code, message, .. }) => {
                let message = hint(client, code, group).await.or(message);
                rejections.check(code, message.as_deref(), || named(group));
            }
            Err(error) => return Err(error.into()),
        }
    }
    if is_json {
        output::json(&all);
    } else {
        all.iter().for_each(print);
    }
    Ok(rejections.exit_code())
}

fn print(group: &GroupDescription) {
    output::line(&format!("group {} ({}), {} members", group.group, group.state, group.members.len()));
    let number = |offset: Option<i64>| offset.map_or_else(|| "-".to_owned(), |offset| offset.to_string());
    let rows = group.offsets.iter().map(|offset| {
        [
            offset.topic.clone(),
            offset.partition.to_string(),
            number(offset.committed),
            number(offset.end),
            number(offset.lag),
            offset.client_id.clone().unwrap_or_else(|| "-".to_owned()),
        ]
    });
    output::table(["TOPIC", "PARTITION", "COMMITTED", "END", "LAG", "CLIENT"], rows);
    if !group.members.is_empty() {
        let rows = group.members.iter().map(|member| {
            let instance = member.instance_id.clone().unwrap_or_else(|| "-".to_owned());
            [member.id.clone(), instance, member.host.clone(), member.partitions.len().to_string()]
        });
        output::table(["MEMBER", "INSTANCE", "HOST", "PARTITIONS"], rows);
    }
}
