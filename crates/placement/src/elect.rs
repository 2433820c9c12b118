//! Manual leader elections.

use chronik_base::ErrorCode;
use chronik_client::{Client, ClientError};
use chronik_protocol::messages::elect_leaders::{ElectLeadersRequest, ElectLeadersResponse, TopicPartitions};

/// The election types of ElectLeaders (KIP-460).
const PREFERRED: i8 = 0;
const UNCLEAN: i8 = 1;

/// The result of an election.
#[derive(Debug, Default)]
pub struct ElectionSummary {
    /// Partitions whose leader changed.
    pub elected: u64,
    /// Partitions that needed no election.
    pub not_needed: u64,
    /// Partitions that [`elect_preferred`] skipped, because their preferred leader is not available.
    pub unavailable: u64,
    /// The errors of rejected partitions.
    pub rejections: Vec<ClientError>,
}

/// Runs a preferred leader election for all partitions whose preferred leader is available.
///
/// # Errors
/// Fails if the request fails or is rejected.
pub async fn elect_preferred(client: &Client) -> Result<ElectionSummary, ClientError> {
    let mut done = elect(client, false, None).await?;
    let refused = done.rejections.len();
    done.rejections.retain(|refusal| refusal.code() != Some(ErrorCode::PreferredLeaderNotAvailable));
    done.unavailable = (refused - done.rejections.len()) as u64;
    Ok(done)
}

/// Elects leaders for these partitions, or for all: the preferred leaders, or with `unclean`, out-of-sync replicas for
/// partitions without a leader.
///
/// # Errors
/// Fails if the request fails or is rejected.
pub async fn elect(
    client: &Client,
    unclean: bool,
    partitions: Option<Vec<TopicPartitions>>,
) -> Result<ElectionSummary, ClientError> {
    let request = ElectLeadersRequest {
        election_type: if unclean { UNCLEAN } else { PREFERRED },
        topic_partitions: partitions,
        timeout_ms: i32::try_from(client.options().request_timeout.as_millis()).unwrap_or(i32::MAX),
    };
    let codes = |response: &ElectLeadersResponse| {
        let partitions = response.replica_election_results.iter().flat_map(|topic| &topic.partition_result);
        partitions.map(|partition| partition.error_code).collect()
    };
    let response = client.send_until_decided(&request, codes).await?;
    ClientError::check(response.error_code, None, || "election".to_owned())?;
    let mut done = ElectionSummary::default();
    for topic in &response.replica_election_results {
        for partition in &topic.partition_result {
            let what = || format!("{}-{}", topic.topic, partition.partition_id);
            if partition.error_code == ErrorCode::ElectionNotNeeded.code() {
                done.not_needed += 1;
                continue;
            }
            match ClientError::check(partition.error_code, partition.error_message.as_deref(), what) {
                Ok(()) => done.elected += 1,
                Err(refusal) => done.rejections.push(refusal),
            }
        }
    }
    Ok(done)
}
