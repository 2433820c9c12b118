//! Queries the permissions of the link's principal at the source.

use std::time::Duration;

use chronik_access::Operation;
use chronik_base::ErrorCode;
use chronik_client::metadata_request;
use chronik_protocol::messages::metadata::MetadataRequest;

use super::cluster::Source;
use super::error::{SourceResult, printable};

/// The last version of Metadata with the cluster's authorized operations.
const CLUSTER_OPERATIONS_VERSION_MAX: i16 = 10;

fn allows(operations: i32, operation: Operation) -> bool {
    operations & (1 << operation.code()) != 0
}

impl Source {
    /// Returns the topics on which the source denies an operation. Kafka reports that from version 2.3.
    pub(crate) async fn denied_topics(
        &self,
        topics: &[&str],
        operation: Operation,
    ) -> SourceResult<Vec<String>> {
        let request =
            MetadataRequest { include_topic_authorized_operations: true, ..metadata_request(Some(topics)) };
        let (_, response) = self.send_to_any(request).await?;
        let denied = response.topics.iter().filter(|topic| {
            let operations = topic.topic_authorized_operations;
            // A source that describes a topic without reporting Describe does not report operations.
            let is_reported = topic.error_code == 0 && allows(operations, Operation::Describe);
            topic.error_code == ErrorCode::TopicAuthorizationFailed.code()
                || (is_reported && !allows(operations, operation))
        });
        Ok(denied.filter_map(|topic| topic.name.as_deref()).map(printable).collect())
    }

    /// Returns whether the source confirms Describe on the cluster, with which it lists every group.
    pub(crate) async fn lists_all_groups(&self) -> SourceResult<bool> {
        let request =
            MetadataRequest { include_cluster_authorized_operations: true, ..metadata_request(Some(&[])) };
        let mut connection = self.acquire(None).await?;
        let response =
            connection.call(CLUSTER_OPERATIONS_VERSION_MAX, Duration::ZERO, move |_| request).await;
        Ok(allows(response?.cluster_authorized_operations, Operation::Describe))
    }
}
