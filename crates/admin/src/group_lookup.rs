//! Names groups in messages, and explains why a group is not found.

use chronik_base::ErrorCode;
use chronik_client::Client;
use chronik_config::nearest;

/// Formats a group name for a message. The empty name is valid too.
pub fn named(group: &str) -> String {
    if group.is_empty() { "group \"\"".to_owned() } else { format!("group {group}") }
}

/// Fails if some groups have no coordinator, so that no broker lists them.
pub async fn ensure_all_coordinated(client: &Client) -> anyhow::Result<()> {
    // Few users may describe the topic, and each denial is audited.
    if crate::cluster::brokers::ensure_none_omitted(client).await.is_ok() {
        return Ok(());
    }
    let topics = client.metadata(Some(&["__consumer_offsets"]), false).await?.topics;
    anyhow::ensure!(
        topics.iter().flat_map(|topic| &topic.partitions).all(|partition| partition.leader_id >= 0),
        "the result omits groups whose partition of __consumer_offsets has no leader; see `chronik cluster status`"
    );
    Ok(())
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
