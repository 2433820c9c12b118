//! The path, the bodies and the description that the operations on a consumer instance share.

use chronik_client::TopicPartition;
use chronik_http::axum::http::Method;
use chronik_http::schemars::JsonSchema;
use chronik_http::{Operation, Path};
use serde::Deserialize;

use crate::lenient::Lenient;

#[derive(Deserialize, JsonSchema)]
struct RequestedPartition {
    topic: String,
    partition: Lenient<i32>,
}

#[derive(Deserialize, JsonSchema)]
pub(super) struct RequestedPartitions {
    partitions: Vec<RequestedPartition>,
}

impl RequestedPartitions {
    pub(super) fn into_vec(self) -> Vec<TopicPartition> {
        self.partitions.into_iter().map(|one| (one.topic, one.partition.0)).collect()
    }
}

pub(super) type InstancePath = Path<(String, String)>;

/// Declares an operation on one consumer instance.
pub(super) fn of(method: Method, path: &'static str, id: &'static str, about: &'static str) -> Operation {
    Operation::new(method, path, id, about)
        .for_authenticated()
        .numbers_errors()
        .path::<String>("group", "The group")
        .path::<String>("instance", "The consumer instance")
        .refuses(404, "The consumer instance does not exist on this node")
}
