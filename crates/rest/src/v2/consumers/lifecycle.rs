//! Creates and deletes consumer instances.

use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use chronik_access::{Operation as Right, ResourceKind};
use chronik_base::sync::Mutex;
use chronik_client::Consumer;
use chronik_http::axum::extract::State;
use chronik_http::axum::http::{HeaderMap, Method, StatusCode, header};
use chronik_http::schemars::JsonSchema;
use chronik_http::{ApiError, Json, NoSlot, Operation, Path, PathPrefix, Requester, Routes};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use tokio::sync::oneshot;

use super::request::{InstancePath, of};
use crate::client::{client_within, escaped, numbered as error};
use crate::v2::format::EmbeddedFormat;
use crate::v2::instance::{Consumers, Instance, InstanceState, InstancesByName, LatestRights, find};
use crate::v2::response::{MEDIA_TYPE, Typed};
use crate::v2::state::V2State;

/// A consumer that is idle for this long leaves its group.
const IDLE_MAX: Duration = Duration::from_secs(300);

#[derive(Default, Deserialize, JsonSchema)]
struct NewConsumer {
    /// The instance name; generated if omitted.
    name: Option<String>,
    /// `binary` (default), `json`, or `avro`, `jsonschema` or `protobuf` for schema-encoded records.
    format: Option<String>,
    /// `earliest` or `latest` (default).
    #[serde(rename = "auto.offset.reset")]
    auto_offset_reset: Option<String>,
    /// Whether offsets are committed automatically; true by default.
    #[serde(rename = "auto.commit.enable")]
    auto_commit_enable: Option<Value>,
}

#[derive(Serialize, JsonSchema)]
struct CreatedConsumer {
    instance_id: String,
    /// The instance's URL, which is valid only on this node.
    base_uri: String,
}

pub(super) fn add(routes: Routes<V2State>) -> Routes<V2State> {
    routes
        .add(
            Operation::post("/consumers/{group}", "rest_consumer_create", "Creates a consumer instance")
                .for_authenticated()
                .numbers_errors()
                .path::<String>("group", "The consumer group")
                .body_as::<NewConsumer>(MEDIA_TYPE, "The consumer configuration")
                .body_is_optional()
                .responds_as::<CreatedConsumer>(MEDIA_TYPE, "The instance's id and URL")
                .refuses(409, "An instance with this name already exists")
                .refuses(422, "Invalid consumer configuration"),
            create,
        )
        .add(
            of(
                Method::DELETE,
                "/consumers/{group}/instances/{instance}",
                "rest_consumer_delete",
                "Deletes a consumer instance",
            )
            .responds_empty(204, "The consumer has left its group"),
            end,
        )
}

async fn create(
    State(consumers): State<Consumers>,
    requester: Requester,
    Path(group): Path<String>,
    prefix: PathPrefix,
    headers: HeaderMap,
    new: Result<Json<NewConsumer>, ApiError>,
) -> Result<Typed<CreatedConsumer>, ApiError> {
    // The least that any consumer needs: even with assigned partitions it fetches the group's offsets.
    if !requester.rights.may(Right::Describe, ResourceKind::Group, &group) {
        let message = format!("{} is not authorized to access the group {group:?}", requester.principal);
        return Err(error(403, 40_301, message)
            .hint(requester.rights.denial_cause(Right::Describe, ResourceKind::Group, &group).remedy()));
    }
    let new = match new {
        Ok(Json(new)) => new,
        // All fields are optional, and so is the body. The JSON content type is still required.
        Err(refused) if refused.status() == StatusCode::BAD_REQUEST && has_no_body(&headers) => {
            NewConsumer::default()
        }
        Err(refused) => return Err(refused),
    };
    let invalid = |what: String| error(422, 42_204, format!("Invalid consumer configuration: {what}"));
    let format = new.format.as_deref().unwrap_or("binary");
    let format = EmbeddedFormat::of_name(format).ok_or_else(|| {
        let served = "binary, json, avro, jsonschema or protobuf";
        invalid(format!("unsupported format {format:?}: use {served}"))
    })?;
    let from_start = match new.auto_offset_reset.as_deref() {
        None | Some("latest") => false,
        Some("earliest") => true,
        Some(other) => {
            return Err(invalid(format!("auto.offset.reset is {other:?}: expected earliest or latest")));
        }
    };
    let commits = match &new.auto_commit_enable {
        None | Some(Value::Bool(true)) => true,
        Some(Value::Bool(false)) => false,
        Some(Value::String(text)) if text.eq_ignore_ascii_case("true") => true,
        Some(Value::String(text)) if text.eq_ignore_ascii_case("false") => false,
        Some(other) => return Err(invalid(format!("auto.commit.enable is {other}: expected true or false"))),
    };
    let name = new.name.filter(|name| !name.is_empty());
    let name = name.unwrap_or_else(|| format!("rest-consumer-{}", chronik_client::random_id()));
    let slot = requester.rights.consumer_slot().map_err(|limit| too_many(&requester, limit))?;
    let (exists, ended) = oneshot::channel();
    let rights = Arc::new(LatestRights(Mutex::new(requester.rights.clone())));
    let consumer = Consumer::new(client_within(rights.clone()), &group, from_start);
    let instance = Arc::new(Instance {
        principal: requester.principal.clone(),
        rights,
        format,
        commits,
        used: Mutex::new(Instant::now()),
        consumer: tokio::sync::Mutex::new(InstanceState {
            consumer,
            committed: Instant::now(),
            pattern: None,
        }),
        _slot: slot,
        _exists: exists,
    });
    let key = (group.clone(), name.clone());
    {
        let mut consumers = consumers.lock();
        if consumers.contains_key(&key) {
            let message =
                "Consumer with specified consumer ID already exists in the specified consumer group.";
            return Err(error(409, 40_902, message));
        }
        consumers.insert(key.clone(), instance.clone());
    }
    tokio::spawn(end_when_idle(Arc::downgrade(&consumers), key, Arc::downgrade(&instance), ended));
    let host = headers.get(header::HOST).and_then(|host| host.to_str().ok()).unwrap_or("localhost");
    let scheme = if requester.is_over_tls { "https" } else { "http" };
    let base_uri =
        format!("{scheme}://{host}{prefix}/consumers/{}/instances/{}", escaped(&group), escaped(&name));
    Ok(Typed(MEDIA_TYPE, CreatedConsumer { instance_id: name, base_uri }))
}

fn too_many(requester: &Requester, limit: NoSlot) -> ApiError {
    match limit {
        NoSlot::Principal(max) => {
            let message = format!(
                "{} has reached the limit of {max} consumer instances on this node",
                requester.principal
            );
            error(429, 429, message).hint("delete some, or raise http.max.consumers.per.principal")
        }
        NoSlot::Total(max) => {
            error(503, 503, format!("this node has reached the limit of {max} consumer instances"))
                .hint("delete some, use another node, or raise http.max.consumers")
        }
    }
}

fn has_no_body(headers: &HeaderMap) -> bool {
    let length = headers.get(header::CONTENT_LENGTH);
    !headers.contains_key(header::TRANSFER_ENCODING) && length.is_none_or(|length| length == "0")
}

/// Holds no strong reference while it waits, so a deleted consumer frees its slot and its memory at once.
async fn end_when_idle(
    consumers: Weak<Mutex<InstancesByName>>,
    key: (String, String),
    instance: Weak<Instance>,
    mut ended: oneshot::Receiver<()>,
) {
    while let Some(idle) = instance.upgrade().map(|instance| instance.used.lock().elapsed())
        && idle < IDLE_MAX
    {
        if tokio::time::timeout(IDLE_MAX - idle, &mut ended).await.is_ok() {
            return;
        }
    }
    let (Some(consumers), Some(instance)) = (consumers.upgrade(), instance.upgrade()) else { return };
    {
        let mut consumers = consumers.lock();
        if consumers.get(&key).is_some_and(|known| Arc::ptr_eq(known, &instance)) {
            consumers.remove(&key);
        }
    }
    instance.consumer.lock().await.consumer.leave().await;
}

async fn end(
    State(consumers): State<Consumers>,
    requester: Requester,
    Path(key): InstancePath,
) -> Result<StatusCode, ApiError> {
    let instance = find(&consumers, &requester, key.clone())?;
    consumers.lock().remove(&key);
    let mut reading = instance.consumer.lock().await;
    if instance.commits {
        reading.commit().await;
    }
    reading.consumer.leave().await;
    Ok(StatusCode::NO_CONTENT)
}
