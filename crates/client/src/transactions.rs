//! Transaction administration: listing, describing and aborting.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use chronik_base::ErrorCode;
use chronik_protocol::Str;
use chronik_protocol::messages::describe_transactions::{DescribeTransactionsRequest, DescribedTransaction};
use chronik_protocol::messages::init_producer_id::InitProducerIdRequest;
use chronik_protocol::messages::list_transactions::ListTransactionsRequest;
use schemars::JsonSchema;
use serde::Serialize;

use crate::{Client, ClientError, To};

/// The states of an open transaction.
const OPEN: [&str; 3] = ["Ongoing", "PrepareCommit", "PrepareAbort"];

/// A transactional id in a listing.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct TransactionSummary {
    /// The transactional id.
    pub transactional_id: String,
    /// `Ongoing`, `CompleteCommit`, and so on.
    pub state: String,
    /// The producer id.
    pub producer_id: i64,
    /// The id of the transaction coordinator.
    pub coordinator: i32,
}

/// A listing of transactional ids.
#[derive(Debug, Default)]
pub struct TransactionListing {
    /// The transactional ids, sorted.
    pub transactions: Vec<TransactionSummary>,
    /// The errors of brokers that did not list their transactions.
    pub rejections: Vec<ClientError>,
}

/// The state of a transactional id.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct TransactionDescription {
    /// The transactional id.
    pub transactional_id: String,
    /// `Ongoing`, `CompleteCommit`, and so on.
    pub state: String,
    /// The producer id.
    pub producer_id: i64,
    /// The producer's epoch.
    pub producer_epoch: i16,
    /// The transaction timeout, after which the coordinator aborts it.
    pub timeout_ms: i32,
    /// How long the transaction has been open; absent if none is open.
    pub open_for_ms: Option<i64>,
    /// The partitions in the transaction, such as `orders-0`.
    pub partitions: Vec<String>,
}

impl Client {
    /// Lists transactional ids: all, those with an open transaction, or only those open for `longer_than`.
    ///
    /// # Errors
    /// Fails if no broker is reachable.
    pub async fn transactions(
        &self,
        open: bool,
        longer_than: Option<Duration>,
    ) -> Result<TransactionListing, ClientError> {
        let states: &[&str] = if open || longer_than.is_some() { &OPEN } else { &[] };
        let request = ListTransactionsRequest {
            state_filters: states.iter().map(|state| Str::from(*state)).collect(),
            duration_filter: longer_than
                .map_or(-1, |time| i64::try_from(time.as_millis()).unwrap_or(i64::MAX)),
            ..Default::default()
        };
        let mut found = TransactionListing::default();
        // Each broker lists only the ids that it coordinates, so query all of them.
        for broker in self.metadata(Some(&[]), false).await?.brokers {
            let response = self.send(To::Broker(broker.node_id), &request).await?;
            let checked =
                ClientError::check(response.error_code, None, || format!("broker {}", broker.node_id));
            found.rejections.extend(checked.err());
            found.transactions.extend(response.transaction_states.into_iter().map(|one| {
                TransactionSummary {
                    transactional_id: one.transactional_id.to_string(),
                    state: one.transaction_state.to_string(),
                    producer_id: one.producer_id,
                    coordinator: broker.node_id,
                }
            }));
        }
        found.transactions.sort_by(|a, b| a.transactional_id.cmp(&b.transactional_id));
        Ok(found)
    }

    /// Describes a transactional id.
    ///
    /// # Errors
    /// Fails if the id does not exist or the request fails.
    pub async fn describe_transaction(&self, id: &str) -> Result<TransactionDescription, ClientError> {
        self.state_of(id).await.map(described)
    }

    /// Aborts an open transaction by initializing a producer with the same id, which fences the current one. Returns
    /// the previous state: nothing is done unless it was `Ongoing`.
    ///
    /// # Errors
    /// Fails if the transaction could not be aborted.
    pub async fn abort_transaction(&self, id: &str) -> Result<String, ClientError> {
        let state = self.state_of(id).await?;
        if &*state.transaction_state == "Ongoing" {
            let request = InitProducerIdRequest {
                transactional_id: Some(Str::from(id)),
                transaction_timeout_ms: state.transaction_timeout_ms,
                ..Default::default()
            };
            let response = self.send_to_coordinator(To::Transaction(id), i16::MAX, |_| request).await?;
            ClientError::check(response.error_code, None, || named(id))?;
        }
        Ok(state.transaction_state.to_string())
    }

    async fn state_of(&self, id: &str) -> Result<DescribedTransaction, ClientError> {
        let request = DescribeTransactionsRequest { transactional_ids: vec![Str::from(id)] };
        let response = self.send_to_coordinator(To::Transaction(id), i16::MAX, |_| request).await?;
        let unknown = ErrorCode::UnknownServerError.code();
        let Some(state) = response.transaction_states.into_iter().next() else {
            return Err(ClientError::Refused { what: named(id), code: unknown, message: None });
        };
        ClientError::check(state.error_code, None, || named(id))?;
        Ok(state)
    }
}

fn named(id: &str) -> String {
    format!("transactional id {id}")
}

fn described(one: DescribedTransaction) -> TransactionDescription {
    let is_open = !one.topics.is_empty() && one.transaction_start_time_ms >= 0;
    let since = SystemTime::now().duration_since(UNIX_EPOCH);
    let now_ms = since.map_or(0, |since| i64::try_from(since.as_millis()).unwrap_or(i64::MAX));
    let partitions = one
        .topics
        .iter()
        .flat_map(|topic| topic.partitions.iter().map(|partition| format!("{}-{partition}", topic.topic)));
    TransactionDescription {
        partitions: partitions.collect(),
        open_for_ms: is_open.then(|| now_ms.saturating_sub(one.transaction_start_time_ms).max(0)),
        transactional_id: one.transactional_id.to_string(),
        state: one.transaction_state.to_string(),
        producer_id: one.producer_id,
        producer_epoch: one.producer_epoch,
        timeout_ms: one.transaction_timeout_ms,
    }
}
