//! `chronik group describe`: the members of a group, its offsets, its lag and its config overrides.

use std::collections::BTreeMap;
use std::process::ExitCode;

use chronik_client::{Client, ClientError, GroupDescription, GroupType, TotalLag};
use serde::Serialize;

use crate::connect::RejectionCounter;
use crate::group_lookup::{hint, named};
use crate::output;
use crate::topic_describe::ConfigOverride;

#[derive(Serialize)]
struct ConfiguredGroup {
    #[serde(flatten)]
    group: GroupDescription,
    configs: Vec<ConfigOverride>,
    #[serde(flatten)]
    lag: TotalLag,
}

/// Prints groups.
pub async fn run(is_json: bool, client: &Client, groups: &[String]) -> anyhow::Result<ExitCode> {
    let mut rejections = RejectionCounter::default();
    let mut all = Vec::new();
    for group in groups {
        match client.describe_group(group).await {
            Ok(described) => {
                // Configs do not apply to classic groups, and older brokers have none.
                let is_classic = described.r#type == GroupType::Classic;
                let set = if is_classic { Vec::new() } else { client.group_overrides(group).await? };
                let configs =
                    set.into_iter().map(|(name, value)| ConfigOverride { name, value: Some(value) });
                let lag = TotalLag::of(&described.offsets);
                all.push(ConfiguredGroup { group: described, configs: configs.collect(), lag });
            }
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

fn print(ConfiguredGroup { group, configs, lag }: &ConfiguredGroup) {
    output::line(&format!(
        "group {} ({}), {} members, total lag {lag}",
        group.group,
        group.state,
        group.members.len()
    ));
    if let Some(epoch) = group.epoch {
        let assignor =
            if group.protocol.is_empty() { String::new() } else { format!(", assignor {}", group.protocol) };
        output::line(&format!("  type {}, epoch {epoch}{assignor}", group.r#type.name()));
    }
    for config in configs {
        output::line(&format!("  {} = {}", config.name, config.value.as_deref().unwrap_or_default()));
    }
    let is_share = group.r#type == GroupType::Share;
    let number = |offset: Option<i64>| offset.map_or_else(|| "-".to_owned(), |offset| offset.to_string());
    let mut owners: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    for member in &group.members {
        member.partitions.iter().for_each(|name| owners.entry(name).or_default().push(&member.id));
    }
    let rows = group.offsets.iter().map(|offset| {
        let owner = match owners.get(&*format!("{}-{}", offset.topic, offset.partition)).map(Vec::as_slice) {
            None => "-".to_owned(),
            Some([id]) => (*id).to_owned(),
            Some(ids) => format!("({} members)", ids.len()),
        };
        [
            offset.topic.clone(),
            offset.partition.to_string(),
            number(offset.committed),
            number(offset.end),
            number(offset.lag),
            offset.client_id.clone().unwrap_or_else(|| "-".to_owned()),
            owner,
        ]
    });
    let position = if is_share { "START" } else { "COMMITTED" };
    output::table(["TOPIC", "PARTITION", position, "END", "LAG", "CLIENT", "MEMBER"], rows);
    if !group.queues.is_empty() {
        let rows = group.queues.iter().map(|queue| {
            let [ready, in_flight, delayed, dead, dropped] =
                [queue.ready, queue.in_flight, queue.delayed, queue.dead, queue.dropped.total()]
                    .map(|count| count.to_string());
            let oldest = if queue.oldest_age_ms > 0 {
                chronik_status::duration(queue.oldest_age_ms.unsigned_abs())
            } else {
                "-".to_owned()
            };
            [queue.topic.clone(), ready, in_flight, delayed, dead, dropped, oldest]
        });
        output::table(["QUEUE", "READY", "IN-FLIGHT", "DELAYED", "DEAD", "DROPPED", "OLDEST"], rows);
    }
    if !group.members.is_empty() {
        let rows = group.members.iter().map(|member| {
            let instance = member.instance_id.clone().unwrap_or_else(|| "-".to_owned());
            let names = &member.partitions;
            let assignment = if names.is_empty() { "-".to_owned() } else { names.join(",") };
            [member.id.clone(), instance, member.host.clone(), names.len().to_string(), assignment]
        });
        output::table(["MEMBER", "INSTANCE", "HOST", "PARTITIONS", "ASSIGNMENT"], rows);
    }
    for member in &group.members {
        for (role, tasks) in [("active", &member.active_tasks), ("standby", &member.standby_tasks)] {
            if let Some(tasks) = tasks.as_ref().filter(|tasks| !tasks.is_empty()) {
                output::line(&format!("member {} has {role} tasks {}", member.id, tasks.join(", ")));
            }
        }
        if let Some(problem) = &member.problem {
            output::line(&format!("member {}: {problem}", member.id));
        }
    }
    group.warnings.iter().for_each(|warning| output::line(&format!("warning: {warning}")));
}
