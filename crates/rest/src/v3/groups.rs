//! Groups of every type, their members and lag.

use chronik_client::{GroupDescription, GroupMember, GroupOffset, GroupType};
use chronik_http::{ApiError, Json, Path, Routes};
use serde_json::json;

use super::context::{ClusterContext, V3State, get, refusal};
use super::resource::{List, V3Resource, in_capitals};
use super::topics::TOPIC;
use crate::client::{escaped, numbered as error};

const GROUP: &str = "The group";
const MEMBER: &str = "The member's id";
const NO_GROUP: &str = "The group does not exist";

pub(super) fn add(routes: Routes<V3State>) -> Routes<V3State> {
    let one = "/v3/clusters/{cluster_id}/consumer-groups/{consumer_group_id}";
    let assignments_path = concat!(
        "/v3/clusters/{cluster_id}/consumer-groups/{consumer_group_id}",
        "/consumers/{consumer_id}/assignments"
    );
    let assignment_path = concat!(
        "/v3/clusters/{cluster_id}/consumer-groups/{consumer_group_id}",
        "/consumers/{consumer_id}/assignments/{topic_name}/partitions/{partition_id}"
    );
    let lag_path = concat!(
        "/v3/clusters/{cluster_id}/consumer-groups/{consumer_group_id}",
        "/lags/{topic_name}/partitions/{partition_id}"
    );
    let below = |path, id, about| {
        get(path, id, about).path::<String>("consumer_group_id", GROUP).refuses(404, NO_GROUP)
    };
    routes
        .add(
            get("/v3/clusters/{cluster_id}/consumer-groups", "v3_groups", "Lists the consumer groups")
                .responds::<List>("The groups")
                .refuses(404, "Unknown cluster id"),
            list,
        )
        .add(below(one, "v3_group", "Describes a consumer group").responds::<V3Resource>("The group"), show)
        .add(
            below(
                "/v3/clusters/{cluster_id}/consumer-groups/{consumer_group_id}/consumers",
                "v3_group_consumers",
                "Lists the members of a group",
            )
            .responds::<List>("The members"),
            consumers,
        )
        .add(
            below(
                "/v3/clusters/{cluster_id}/consumer-groups/{consumer_group_id}/consumers/{consumer_id}",
                "v3_group_consumer",
                "Describes a group member",
            )
            .path::<String>("consumer_id", MEMBER)
            .responds::<V3Resource>("The member"),
            consumer,
        )
        .add(
            below(assignments_path, "v3_group_assignments", "Lists the partitions assigned to a member")
                .path::<String>("consumer_id", MEMBER)
                .responds::<List>("The partitions"),
            assignments,
        )
        .add(
            below(assignment_path, "v3_group_assignment", "Describes a partition assigned to a member")
                .path::<String>("consumer_id", MEMBER)
                .path::<String>("topic_name", TOPIC)
                .path::<i32>("partition_id", "The partition")
                .responds::<V3Resource>("The partition"),
            assignment,
        )
        .add(
            below(
                "/v3/clusters/{cluster_id}/consumer-groups/{consumer_group_id}/lags",
                "v3_group_lags",
                "Lists the lag of a group by partition",
            )
            .responds::<List>("The lags"),
            lags,
        )
        .add(
            below(lag_path, "v3_group_lag", "Returns the lag of a group in one partition")
                .path::<String>("topic_name", TOPIC)
                .path::<i32>("partition_id", "The partition")
                .responds::<V3Resource>("The lag"),
            lag,
        )
        .add(
            below(
                "/v3/clusters/{cluster_id}/consumer-groups/{consumer_group_id}/lag-summary",
                "v3_group_lag_summary",
                "Returns the lag summary of a group",
            )
            .responds::<V3Resource>("The lag"),
            lag_summary,
        )
}

fn path_of(group: &str) -> String {
    format!("/consumer-groups/{}", escaped(group))
}

fn group_of(
    cluster: &ClusterContext,
    group: &str,
    state: &str,
    assignor: &str,
    kind: GroupType,
    (is_simple, is_mixed): (bool, bool),
) -> V3Resource {
    let path = path_of(group);
    let fields = json!({
        "consumer_group_id": group,
        "is_simple": is_simple && kind == GroupType::Classic,
        "partition_assignor": assignor,
        "state": in_capitals(state),
        "type": kind.name().to_uppercase(),
        "is_mixed_consumer_group": is_mixed && kind == GroupType::Consumer,
        "coordinator": cluster.link("/brokers"),
        "consumers": cluster.link(&format!("{path}/consumers")),
        "lag_summary": cluster.link(&format!("{path}/lag-summary")),
    });
    cluster.resource("KafkaConsumerGroup", &path, &[("consumer-group", group)], fields)
}

async fn list(cluster: ClusterContext) -> Result<Json<List>, ApiError> {
    let mut found = cluster.client.groups(&[]).await.map_err(refusal)?.groups;
    found.sort_by(|one, other| one.group.cmp(&other.group));
    let groups = found.iter().map(|one| {
        group_of(&cluster, &one.group, &one.state, "", one.group_type(), (one.protocol.is_empty(), false))
    });
    let groups = groups.collect();
    Ok(Json(cluster.list("KafkaConsumerGroupList", "/consumer-groups", groups)))
}

async fn describe(cluster: &ClusterContext, group: &str) -> Result<GroupDescription, ApiError> {
    cluster.client.describe_group(group).await.map_err(refusal)
}

async fn show(
    cluster: ClusterContext,
    Path((_, group)): Path<(String, String)>,
) -> Result<Json<V3Resource>, ApiError> {
    let found = describe(&cluster, &group).await?;
    let is_simple = found.members.is_empty() && found.protocol.is_empty();
    let is_mixed = found.members.iter().any(|member| member.is_classic);
    Ok(Json(group_of(&cluster, &group, &found.state, &found.protocol, found.r#type, (is_simple, is_mixed))))
}

fn member_of(cluster: &ClusterContext, group: &str, member: &GroupMember) -> V3Resource {
    let own = format!("{}/consumers/{}", path_of(group), escaped(&member.id));
    let fields = json!({
        "consumer_group_id": group,
        "consumer_id": member.id,
        "instance_id": member.instance_id,
        "client_id": member.client_id,
        "assignments": cluster.link(&format!("{own}/assignments")),
    });
    cluster.resource("KafkaConsumer", &own, &[("consumer-group", group), ("consumer", &member.id)], fields)
}

async fn consumers(
    cluster: ClusterContext,
    Path((_, group)): Path<(String, String)>,
) -> Result<Json<List>, ApiError> {
    let found = describe(&cluster, &group).await?;
    let members = found.members.iter().map(|member| member_of(&cluster, &group, member)).collect();
    Ok(Json(cluster.list("KafkaConsumerList", &format!("{}/consumers", path_of(&group)), members)))
}

async fn find_member(cluster: &ClusterContext, group: &str, id: &str) -> Result<GroupMember, ApiError> {
    let found = describe(cluster, group).await?.members.into_iter().find(|member| member.id == id);
    found.ok_or_else(|| error(404, 404, format!("Consumer {id} of group {group} not found.")))
}

async fn consumer(
    cluster: ClusterContext,
    Path((_, group, id)): Path<(String, String, String)>,
) -> Result<Json<V3Resource>, ApiError> {
    Ok(Json(member_of(&cluster, &group, &find_member(&cluster, &group, &id).await?)))
}

/// Builds the resource for an assigned partition, such as `orders-0`.
fn assignment_of(cluster: &ClusterContext, group: &str, member: &str, partition: &str) -> Option<V3Resource> {
    let (topic, index) = partition.rsplit_once('-')?;
    let below = format!("{}/partitions/{index}", escaped(topic));
    let fields = json!({
        "consumer_group_id": group,
        "consumer_id": member,
        "topic_name": topic,
        "partition_id": index.parse::<i32>().ok()?,
        "partition": cluster.link(&format!("/topics/{below}")),
        "lag": cluster.link(&format!("{}/lags/{below}", path_of(group))),
    });
    let own = format!("{}/consumers/{}/assignments/{below}", path_of(group), escaped(member));
    let names =
        [("consumer-group", group), ("consumer", member), ("assignment", topic), ("partition", index)];
    Some(cluster.resource("KafkaConsumerAssignment", &own, &names, fields))
}

async fn assignments(
    cluster: ClusterContext,
    Path((_, group, id)): Path<(String, String, String)>,
) -> Result<Json<List>, ApiError> {
    let member = find_member(&cluster, &group, &id).await?;
    let partitions = member.partitions.iter();
    let assigned = partitions.filter_map(|one| assignment_of(&cluster, &group, &id, one)).collect();
    let path = format!("{}/consumers/{}/assignments", path_of(&group), escaped(&id));
    Ok(Json(cluster.list("KafkaConsumerAssignmentList", &path, assigned)))
}

async fn assignment(
    cluster: ClusterContext,
    Path((_, group, id, topic, index)): Path<(String, String, String, String, i32)>,
) -> Result<Json<V3Resource>, ApiError> {
    let member = find_member(&cluster, &group, &id).await?;
    let name = format!("{topic}-{index}");
    let partition = member.partitions.iter().find(|one| **one == name);
    let found = partition.and_then(|partition| assignment_of(&cluster, &group, &id, partition));
    found.map(Json).ok_or_else(|| error(404, 404, format!("Consumer {id} is not assigned {name}.")))
}

/// Returns the member id, instance id and client id of a partition's consumer.
fn owner<'a>(group: &'a GroupDescription, offset: &GroupOffset) -> (&'a str, Option<&'a str>, &'a str) {
    let name = format!("{}-{}", offset.topic, offset.partition);
    let found = group.members.iter().find(|member| member.partitions.contains(&name));
    found.map_or(("", None, ""), |member| (&member.id, member.instance_id.as_deref(), &member.client_id))
}

/// Returns the lag in a partition, or `None` if it has no committed offset or no longer exists.
fn lag_of(cluster: &ClusterContext, group: &GroupDescription, offset: &GroupOffset) -> Option<V3Resource> {
    let (consumer_id, instance_id, client_id) = owner(group, offset);
    let fields = json!({
        "consumer_group_id": group.group,
        "topic_name": offset.topic,
        "partition_id": offset.partition,
        "current_offset": offset.committed?,
        "log_end_offset": offset.end?,
        "lag": offset.lag?,
        "consumer_id": consumer_id,
        "instance_id": instance_id,
        "client_id": client_id,
    });
    let partition = offset.partition.to_string();
    let own = format!("{}/lags/{}/partitions/{partition}", path_of(&group.group), escaped(&offset.topic));
    let names = [("consumer-group", &*group.group), ("lag", &*offset.topic), ("partition", &*partition)];
    Some(cluster.resource("KafkaConsumerLag", &own, &names, fields))
}

async fn lags(
    cluster: ClusterContext,
    Path((_, group)): Path<(String, String)>,
) -> Result<Json<List>, ApiError> {
    let found = describe(&cluster, &group).await?;
    let lags = found.offsets.iter().filter_map(|offset| lag_of(&cluster, &found, offset)).collect();
    Ok(Json(cluster.list("KafkaConsumerLagList", &format!("{}/lags", path_of(&group)), lags)))
}

async fn lag(
    cluster: ClusterContext,
    Path((_, group, topic, index)): Path<(String, String, String, i32)>,
) -> Result<Json<V3Resource>, ApiError> {
    let found = describe(&cluster, &group).await?;
    let offset = found.offsets.iter().find(|one| one.topic == topic && one.partition == index);
    let lag = offset.and_then(|offset| lag_of(&cluster, &found, offset));
    lag.map(Json).ok_or_else(|| error(404, 404, format!("Group {group} has no lag in {topic}-{index}.")))
}

async fn lag_summary(
    cluster: ClusterContext,
    Path((_, group)): Path<(String, String)>,
) -> Result<Json<V3Resource>, ApiError> {
    let found = describe(&cluster, &group).await?;
    let path = path_of(&group);
    // As in Confluent's REST Proxy, only committed offsets count, and a group without any has no summary.
    let lags = || found.offsets.iter().filter_map(|offset| Some((offset, offset.lag?)));
    let Some((largest, max_lag)) = lags().max_by_key(|(_, lag)| *lag) else {
        return Err(error(
            404,
            404,
            format!("Group {group} has no committed offsets, so its lag is unknown."),
        ));
    };
    let (consumer_id, instance_id, client_id) = owner(&found, largest);
    let (topic, partition) = (largest.topic.as_str(), largest.partition);
    let fields = json!({
        "consumer_group_id": group,
        "max_lag_consumer_id": consumer_id,
        "max_lag_instance_id": instance_id,
        "max_lag_client_id": client_id,
        "max_lag_topic_name": topic,
        "max_lag_partition_id": partition,
        "max_lag": max_lag,
        "total_lag": lags().map(|(_, lag)| lag).fold(0, i64::saturating_add),
        "max_lag_consumer": cluster.link(&format!("{path}/consumers/{}", escaped(consumer_id))),
        "max_lag_partition": cluster.link(&format!("/topics/{}/partitions/{partition}", escaped(topic))),
    });
    let own = format!("{path}/lag-summary");
    Ok(Json(cluster.resource("KafkaConsumerGroupLagSummary", &own, &[("consumer-group", &group)], fields)))
}
