//! Client errors.

use std::fmt;
use std::io;
use std::time::Duration;

use chronik_base::{BadServer, ErrorCode};
use chronik_protocol::{ApiKey, DecodeError};
use chronik_records::{BatchScanError, RecordsError};

use crate::api_kinds::is_change;

/// The addresses that were tried, each with its error.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Unreachable(pub Vec<(String, String)>);

impl fmt::Display for Unreachable {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (index, (address, reason)) in self.0.iter().enumerate() {
            let separator = if index == 0 { "" } else { "; " };
            write!(f, "{separator}{address}: {reason}")?;
        }
        Ok(())
    }
}

/// Returns what to add to the error of a request that got no response.
fn uncertainty(api: ApiKey) -> &'static str {
    if is_change(api) { "; the request may have taken effect" } else { "" }
}

/// Why a request failed.
#[derive(Debug, thiserror::Error)]
pub enum ClientError {
    /// The broker address is invalid.
    #[error(transparent)]
    BadAddress(#[from] BadServer),
    /// No bootstrap server responds.
    #[error(
        "cannot connect to any broker ({0}); check that the cluster is running and that the addresses \
         are correct"
    )]
    NoBootstrap(Unreachable),
    /// A broker is reachable, but SASL authentication or the TLS handshake failed. Retrying does not help.
    #[error("{address}: {reason}")]
    Authentication {
        /// The broker's address.
        address: String,
        /// The reason for the failure.
        reason: String,
    },
    /// A broker from the cluster metadata does not respond.
    #[error(
        "cannot connect to broker {id} at its advertised address ({tried}); check that it is running \
         (`chronik cluster status`). If it is, but that address is not reachable from this machine, \
         change the broker's `advertise` setting"
    )]
    BrokerUnreachable {
        /// The broker.
        id: i32,
        /// The address and the reason.
        tried: Unreachable,
    },
    /// The broker is not in the cluster metadata.
    #[error("broker {id} is not in the cluster metadata; known brokers: {known:?}")]
    UnknownBroker {
        /// The requested broker.
        id: i32,
        /// The known brokers.
        known: Vec<i32>,
    },
    /// The connection broke.
    #[error("{api} to {address}: {source}{}", uncertainty(*api))]
    Io {
        /// The broker's address.
        address: String,
        /// The request.
        api: ApiKey,
        /// The I/O error.
        source: io::Error,
    },
    /// The response is not in the Kafka protocol.
    #[error("the response to {api} from {address} is not in the Kafka protocol: received {seen}")]
    NotKafka {
        /// The address.
        address: String,
        /// The request.
        api: ApiKey,
        /// What was received instead.
        seen: String,
    },
    /// The request timed out.
    #[error("{api} to {address} timed out after {timeout:?}{}", uncertainty(*api))]
    TimedOut {
        /// The broker's address.
        address: String,
        /// The request.
        api: ApiKey,
        /// The timeout that expired.
        timeout: Duration,
    },
    /// The client and the broker have no version of the request in common.
    #[error("{address} does not support {api} in versions {first} to {last}; it supports {theirs}")]
    Unsupported {
        /// The broker's address.
        address: String,
        /// The request.
        api: ApiKey,
        /// The lowest usable version.
        first: i16,
        /// The highest usable version.
        last: i16,
        /// The versions that the broker supports.
        theirs: String,
    },
    /// The response cannot be decoded.
    #[error("cannot decode the response from {address} to {api}: {source}")]
    Decode {
        /// The broker's address.
        address: String,
        /// The request.
        api: ApiKey,
        /// The decoding error.
        source: DecodeError,
    },
    /// The request is too large for a frame, or has chunks that are not in memory.
    #[error("{api} of {size} bytes is too large for one request")]
    TooLarge {
        /// The request.
        api: ApiKey,
        /// The size in bytes.
        size: usize,
    },
    /// The broker returned an error code.
    #[error("{what}: {}", BrokerErrorText { code: *code, message: message.as_deref() })]
    Refused {
        /// The subject of the request, for example `topic orders`.
        what: String,
        /// The error code.
        code: i16,
        /// The broker's error message.
        message: Option<String>,
    },
    /// The password is invalid.
    #[error("{0}")]
    BadPassword(String),
    /// The group has no committed offset to shift.
    #[error("{topic}-{partition} has no committed offset to shift")]
    NothingCommitted {
        /// The topic.
        topic: String,
        /// The partition.
        partition: i32,
    },
    /// A topic that is being read has a new id.
    #[error(
        "topic {0} was deleted, and then created or restored; run the command again to read the new topic"
    )]
    TopicReplaced(String),
    /// The record batches are malformed.
    #[error("{topic}-{partition} at offset {offset}: {source}")]
    Batches {
        /// The topic.
        topic: String,
        /// The partition.
        partition: i32,
        /// The requested offset.
        offset: i64,
        /// The parse error.
        source: BatchScanError,
    },
    /// The records cannot be decoded.
    #[error("{topic}-{partition} at offset {offset}: {source}")]
    Records {
        /// The topic.
        topic: String,
        /// The partition.
        partition: i32,
        /// The requested offset.
        offset: i64,
        /// The decoding error.
        source: RecordsError,
    },
}

impl ClientError {
    /// Returns whether the broker's error is transient, as during a leader election.
    pub fn is_temporary(&self) -> bool {
        matches!(self, ClientError::Refused { code, .. } if is_retriable(*code))
    }

    /// Returns whether the broker's error is a fault of the cluster, and not of the request. Unlike after a temporary
    /// error, the request may have had an effect, and the fault may last.
    pub fn is_unavailable(&self) -> bool {
        const FAULTS: [ErrorCode; 10] = [
            ErrorCode::CorruptMessage,
            ErrorCode::RequestTimedOut,
            ErrorCode::BrokerNotAvailable,
            ErrorCode::ReplicaNotAvailable,
            ErrorCode::NetworkException,
            ErrorCode::NotEnoughReplicasAfterAppend,
            ErrorCode::ConcurrentTransactions,
            ErrorCode::KafkaStorageError,
            ErrorCode::UnstableOffsetCommit,
            ErrorCode::ShareSessionLimitReached,
        ];
        self.is_temporary() || self.code().is_some_and(|code| FAULTS.contains(&code))
    }

    /// Turns an error code into a result: `Ok` for 0. `what` describes the subject.
    ///
    /// # Errors
    /// [`ClientError::Refused`] for any other code.
    pub fn check(code: i16, message: Option<&str>, what: impl FnOnce() -> String) -> Result<(), ClientError> {
        if code == 0 {
            return Ok(());
        }
        Err(ClientError::Refused { what: what(), code, message: message.map(str::to_owned) })
    }

    /// Returns the error code, if the broker returned a known one.
    pub fn code(&self) -> Option<ErrorCode> {
        match self {
            ClientError::Refused { code, .. } => ErrorCode::from_code(*code),
            _ => None,
        }
    }
}

/// An error code with its optional message.
struct BrokerErrorText<'a> {
    code: i16,
    message: Option<&'a str>,
}

impl fmt::Display for BrokerErrorText<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match ErrorCode::from_code(self.code) {
            Some(error) => write!(f, "{error}")?,
            None => write!(f, "error code {}", self.code)?,
        }
        match self.message {
            Some(message)
                if !message.is_empty()
                    && ErrorCode::from_code(self.code).is_none_or(|error| error.name() != message) =>
            {
                write!(f, " ({message})")
            }
            _ => Ok(()),
        }
    }
}

/// Returns the cause of an error of a read, for the codes that brokers send without a message.
pub(crate) fn read_failure_cause(code: i16) -> Option<&'static str> {
    match ErrorCode::from_code(code)? {
        ErrorCode::KafkaStorageError => {
            Some("the broker failed to read its disk or the object store; its log has the cause")
        }
        ErrorCode::CorruptMessage => Some("a stored batch is corrupt; see `chronik cluster status`"),
        _ => None,
    }
}

/// Returns whether an error is transient and guarantees that the request had no effect.
pub(crate) fn is_retriable(code: i16) -> bool {
    matches!(
        ErrorCode::from_code(code),
        Some(
            ErrorCode::UnknownTopicOrPartition
                | ErrorCode::LeaderNotAvailable
                | ErrorCode::NotLeaderOrFollower
                | ErrorCode::NotController
                | ErrorCode::NotCoordinator
                | ErrorCode::CoordinatorNotAvailable
                | ErrorCode::CoordinatorLoadInProgress
                | ErrorCode::NotEnoughReplicas
                | ErrorCode::FencedLeaderEpoch
                | ErrorCode::UnknownLeaderEpoch
                | ErrorCode::OffsetNotAvailable
        )
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn errors_name_what_was_tried() {
        let tried = Unreachable(vec![
            ("a:1".into(), "connection refused".into()),
            ("b:2".into(), "timed out after 5s".into()),
        ]);
        assert_eq!(
            ClientError::NoBootstrap(tried).to_string(),
            "cannot connect to any broker (a:1: connection refused; b:2: timed out after 5s); check that the cluster \
             is running and that the addresses are correct"
        );
        let refused = ClientError::check(36, Some("it is there"), || "topic orders".into()).unwrap_err();
        assert_eq!(refused.to_string(), "topic orders: TOPIC_ALREADY_EXISTS (it is there)");
        assert_eq!(refused.code(), Some(ErrorCode::TopicAlreadyExists));
    }
}
