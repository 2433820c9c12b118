//! `/v1/groups`: groups of every type with their lag, offset resets, and deletion.

use chronik_client::{GroupDescription, GroupSummary, MoveTo, OffsetMove, TopicPartition, TotalLag};
use chronik_http::axum::http::{Method, StatusCode};
use chronik_http::schemars::JsonSchema;
use chronik_http::{ApiError, Json, Operation, Path, Requester, Routes};
use serde::{Deserialize, Serialize};

use crate::client::{client_of, refusal};
use crate::state::SharedRestState;

/// The groups that the caller is authorized to describe.
#[derive(Serialize, JsonSchema)]
struct GroupList {
    groups: Vec<GroupSummary>,
    /// The errors of nodes that did not list their groups.
    problems: Vec<String>,
}

#[derive(Serialize, JsonSchema)]
struct GroupDetails {
    #[serde(flatten)]
    group: GroupDescription,
    /// The total lag. All records of a partition without a committed offset count. Null if the lag is unknown: a
    /// partition has no leader, or the group has no partitions.
    lag: Option<i64>,
    #[serde(flatten)]
    total: TotalLag,
}

/// The target of an offset reset. Exactly one of `to`, `offset`, `shift` and `time` must be set.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct OffsetResetRequest {
    /// One topic; defaults to all partitions with a committed offset.
    topic: Option<String>,
    to: Option<OffsetResetBound>,
    offset: Option<i64>,
    /// Shifts forward by this many records, or backward if negative.
    shift: Option<i64>,
    /// The first record at or after this time, in milliseconds since the Unix epoch.
    time: Option<i64>,
    /// Creates the group as a share group if it does not exist. The type of an existing group is detected.
    #[serde(default)]
    share: bool,
    /// Commits the new offsets. Without it, the request is a dry run.
    #[serde(default)]
    execute: bool,
}

#[derive(Clone, Copy, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
enum OffsetResetBound {
    Earliest,
    Latest,
}

#[derive(Serialize, JsonSchema)]
struct OffsetResetResponse {
    /// Whether the offsets were committed.
    executed: bool,
    offsets: Vec<OffsetMove>,
}

/// A deleted group, or the topic whose offsets were deleted.
#[derive(Serialize, JsonSchema)]
struct DeletedGroup {
    deleted: String,
}

pub(crate) fn add(routes: Routes<SharedRestState>) -> Routes<SharedRestState> {
    let (path, group, none) = ("/v1/groups/{group}", "The group", "The group does not exist");
    routes
        .add(
            Operation::get("/v1/groups", "list_groups", "Lists the groups")
                .for_authenticated()
                .responds::<GroupList>("The groups, sorted by name"),
            list,
        )
        .add(
            Operation::get(path, "describe_group", "Describes a group with its members and lag")
                .for_authenticated()
                .path::<String>("group", group)
                .responds::<GroupDetails>("The group")
                .refuses(404, none),
            describe,
        )
        .add(
            Operation::new(Method::DELETE, path, "delete_group", "Deletes an empty group and its offsets")
                .writes_on_behalf()
                .path::<String>("group", group)
                .responds::<DeletedGroup>("The group was deleted")
                .refuses(404, none)
                .refuses(409, "The group has active members"),
            delete,
        )
        .add(
            Operation::post(
                "/v1/groups/{group}/offsets",
                "move_offsets",
                "Resets the offsets of an empty group",
            )
            .writes_on_behalf()
            .path::<String>("group", group)
            .body::<OffsetResetRequest>("The reset target")
            .responds::<OffsetResetResponse>("The offsets before and after")
            .refuses(404, "The topic does not exist")
            .refuses(409, "The group has active members, or no committed offset to shift"),
            move_offsets,
        )
        .add(
            Operation::new(
                Method::DELETE,
                "/v1/groups/{group}/offsets/{topic}",
                "delete_offsets",
                "Deletes a group's offsets in a topic",
            )
            .writes_on_behalf()
            .path::<String>("group", group)
            .path::<String>("topic", "The topic")
            .responds::<DeletedGroup>("The offsets were deleted")
            .refuses(404, "The group or the topic does not exist")
            .refuses(409, "A member subscribes to the topic, or the share group has members"),
            delete_offsets,
        )
}

async fn list(requester: Requester) -> Result<Json<GroupList>, ApiError> {
    let mut found = client_of(&requester).groups(&[]).await.map_err(refusal)?;
    found.groups.sort_by(|one, other| one.group.cmp(&other.group));
    let problems = found.rejections.iter().map(ToString::to_string).collect();
    Ok(Json(GroupList { groups: found.groups, problems }))
}

async fn describe(requester: Requester, Path(group): Path<String>) -> Result<Json<GroupDetails>, ApiError> {
    let group = client_of(&requester).describe_group(&group).await.map_err(refusal)?;
    Ok(Json(GroupDetails { lag: group.lag(), total: TotalLag::of(&group.offsets), group }))
}

async fn delete(requester: Requester, Path(group): Path<String>) -> Result<Json<DeletedGroup>, ApiError> {
    client_of(&requester).delete_group(&group).await.map_err(refusal)?;
    Ok(Json(DeletedGroup { deleted: group }))
}

async fn delete_offsets(
    requester: Requester,
    Path((group, topic)): Path<(String, String)>,
) -> Result<Json<DeletedGroup>, ApiError> {
    client_of(&requester).delete_offsets(&group, &topic).await.map_err(refusal)?;
    Ok(Json(DeletedGroup { deleted: topic }))
}

async fn move_offsets(
    requester: Requester,
    Path(group): Path<String>,
    Json(moving): Json<OffsetResetRequest>,
) -> Result<Json<OffsetResetResponse>, ApiError> {
    let to = match (moving.to, moving.offset, moving.shift, moving.time) {
        (Some(OffsetResetBound::Earliest), None, None, None) => MoveTo::Earliest,
        (Some(OffsetResetBound::Latest), None, None, None) => MoveTo::Latest,
        (None, Some(offset), None, None) => MoveTo::Offset(offset),
        (None, None, Some(by), None) => MoveTo::Shift(by),
        (None, None, None, Some(time)) => MoveTo::Time(time),
        _ => {
            let message = "expected one of to, offset, shift and time";
            return Err(ApiError::new(StatusCode::BAD_REQUEST, "bad_body", message));
        }
    };
    let client = client_of(&requester);
    let positions = client.group_positions(&group, moving.share).await.map_err(refusal)?;
    let committed = &positions.committed;
    let partitions: Vec<TopicPartition> = match &moving.topic {
        // Offsets may be set for a topic that the group has not consumed yet.
        Some(topic) => {
            let known = client.topic(topic, false).await.map_err(refusal)?;
            known.partitions.keys().map(|partition| (topic.clone(), *partition)).collect()
        }
        None => committed.keys().cloned().collect(),
    };
    let offsets = client.plan_moves(&partitions, committed, to).await.map_err(refusal)?;
    if moving.execute {
        let refused = client.reset_offsets(&positions, &offsets).await;
        if let Some(error) = refused.map_err(refusal)?.into_iter().next() {
            return Err(refusal(error));
        }
    }
    Ok(Json(OffsetResetResponse { executed: moving.execute, offsets }))
}
