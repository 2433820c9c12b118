//! Maps error codes for older API versions. A client treats an unknown code as fatal, so it gets the older code that
//! triggers the right behaviour, as Kafka's protocol specifies.

use chronik_base::ErrorCode;
use chronik_protocol::ApiKey;

/// An error code that an API gained in some version, and its equivalent before that.
struct Since {
    key: ApiKey,
    version: i16,
    error: ErrorCode,
    before: ErrorCode,
}

const fn since(key: ApiKey, version: i16, error: ErrorCode, before: ErrorCode) -> Since {
    Since { key, version, error, before }
}

static TABLE: [Since; 13] = [
    since(ApiKey::Produce, 4, ErrorCode::KafkaStorageError, ErrorCode::NotLeaderOrFollower),
    since(ApiKey::Fetch, 6, ErrorCode::KafkaStorageError, ErrorCode::NotLeaderOrFollower),
    since(ApiKey::ListOffsets, 5, ErrorCode::OffsetNotAvailable, ErrorCode::LeaderNotAvailable),
    since(ApiKey::InitProducerId, 4, ErrorCode::ProducerFenced, ErrorCode::InvalidProducerEpoch),
    since(ApiKey::AddPartitionsToTxn, 2, ErrorCode::ProducerFenced, ErrorCode::InvalidProducerEpoch),
    since(ApiKey::AddOffsetsToTxn, 2, ErrorCode::ProducerFenced, ErrorCode::InvalidProducerEpoch),
    since(ApiKey::EndTxn, 2, ErrorCode::ProducerFenced, ErrorCode::InvalidProducerEpoch),
    since(ApiKey::Produce, 11, ErrorCode::TransactionAbortable, ErrorCode::InvalidTxnState),
    since(ApiKey::TxnOffsetCommit, 4, ErrorCode::TransactionAbortable, ErrorCode::InvalidTxnState),
    since(
        ApiKey::TxnOffsetCommit,
        2,
        ErrorCode::CoordinatorLoadInProgress,
        ErrorCode::CoordinatorNotAvailable,
    ),
    since(ApiKey::TxnOffsetCommit, 6, ErrorCode::GroupIdNotFound, ErrorCode::IllegalGeneration),
    since(ApiKey::TxnOffsetCommit, 6, ErrorCode::StaleMemberEpoch, ErrorCode::IllegalGeneration),
    since(ApiKey::DeleteTopics, 3, ErrorCode::TopicDeletionDisabled, ErrorCode::InvalidRequest),
];

/// Returns the code that clients of this version know for an error.
pub(crate) fn code_in(key: ApiKey, version: i16, code: i16) -> i16 {
    let newer = |row: &&Since| row.key == key && version < row.version && row.error.code() == code;
    TABLE.iter().find(newer).map_or(code, |row| row.before.code())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn old_clients_get_errors_that_they_know() {
        let in_version =
            |key, version, error: ErrorCode| ErrorCode::from_code(code_in(key, version, error.code()));
        let storage = ErrorCode::KafkaStorageError;
        assert_eq!(in_version(ApiKey::Fetch, 5, storage), Some(ErrorCode::NotLeaderOrFollower));
        assert_eq!(in_version(ApiKey::Fetch, 6, storage), Some(storage));
        assert_eq!(in_version(ApiKey::Produce, 3, storage), Some(ErrorCode::NotLeaderOrFollower));
        assert_eq!(in_version(ApiKey::Produce, 4, storage), Some(storage));
        let late = ErrorCode::OffsetNotAvailable;
        assert_eq!(in_version(ApiKey::ListOffsets, 4, late), Some(ErrorCode::LeaderNotAvailable));
        assert_eq!(in_version(ApiKey::ListOffsets, 5, late), Some(late));
        let loading = ErrorCode::CoordinatorLoadInProgress;
        assert_eq!(in_version(ApiKey::TxnOffsetCommit, 1, loading), Some(ErrorCode::CoordinatorNotAvailable));
        assert_eq!(in_version(ApiKey::TxnOffsetCommit, 2, loading), Some(loading));
        let abortable = ErrorCode::TransactionAbortable;
        assert_eq!(in_version(ApiKey::TxnOffsetCommit, 3, abortable), Some(ErrorCode::InvalidTxnState));
        assert_eq!(in_version(ApiKey::TxnOffsetCommit, 4, abortable), Some(abortable));
        let unknown = ErrorCode::GroupIdNotFound;
        assert_eq!(in_version(ApiKey::TxnOffsetCommit, 5, unknown), Some(ErrorCode::IllegalGeneration));
        assert_eq!(in_version(ApiKey::TxnOffsetCommit, 6, unknown), Some(unknown));
        assert_eq!(in_version(ApiKey::Fetch, 4, ErrorCode::None), Some(ErrorCode::None));
    }
}
