//! The part of a response for one partition.

use chronik_base::ErrorCode;
use chronik_links::{ForwardAck, ForwardError};
use chronik_log::LogAppendInfo;
use chronik_partitions::PartitionAppendError;
use chronik_protocol::Str;
use chronik_protocol::messages::produce::PartitionProduceResponse;

/// Returns the placeholder for a result that arrives later.
pub(super) fn undecided(index: i32) -> PartitionProduceResponse {
    PartitionProduceResponse { index, ..PartitionProduceResponse::default() }
}

pub(super) fn append_result(
    index: i32,
    appended: Result<LogAppendInfo, PartitionAppendError>,
) -> PartitionProduceResponse {
    match appended {
        Ok(appended) => PartitionProduceResponse {
            index,
            base_offset: appended.base_offset,
            log_append_time_ms: appended.log_append_time,
            log_start_offset: appended.log_start_offset,
            ..PartitionProduceResponse::default()
        },
        Err(error) => rejected(index, error.error_code(), Some(error.to_string())),
    }
}

pub(super) fn forward_result(
    index: i32,
    result: Result<ForwardAck, ForwardError>,
) -> PartitionProduceResponse {
    match result {
        Ok(ack) => PartitionProduceResponse {
            index,
            base_offset: ack.base_offset,
            log_append_time_ms: ack.log_append_time,
            log_start_offset: ack.log_start_offset,
            ..PartitionProduceResponse::default()
        },
        Err(ForwardError { code, message, log_start_offset }) => {
            PartitionProduceResponse { log_start_offset, ..rejected(index, code, Some(message)) }
        }
    }
}

pub(super) fn rejected(index: i32, error: ErrorCode, message: Option<String>) -> PartitionProduceResponse {
    PartitionProduceResponse {
        index,
        error_code: error.code(),
        base_offset: -1,
        log_start_offset: -1,
        error_message: message.map(Str::from),
        ..PartitionProduceResponse::default()
    }
}
