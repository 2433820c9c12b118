//! What reads and appends return: positions, records and errors.

use bytes::Bytes;
use chronik_base::TopicId;

/// A reader's position. The default is the beginning.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Bookmark {
    /// The topic id, which changes if the topic is deleted and recreated.
    pub topic: TopicId,
    /// The leader epoch of the last read.
    pub epoch: i32,
    /// The offset after the last record.
    pub offset: i64,
}

/// The result of a read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SharedRead {
    /// The topic does not exist.
    Missing,
    /// Records that were read are no longer in the log. The reader must discard its state and start over.
    Changed,
    /// Committed records.
    Batches {
        /// Whole record batches. The first may begin before the bookmark.
        bytes: Bytes,
        /// The position for the next read.
        next: Bookmark,
        /// Whether that is the end of the log.
        at_end: bool,
    },
}

/// A failure to read or write the topic.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SharedTopicError {
    /// Another append came first, so this one was not applied.
    #[error("a concurrent write was appended first")]
    Overtaken,
    /// The records are rejected permanently.
    #[error("{0}")]
    Refused(String),
    /// The topic is temporarily unavailable. Nothing was written.
    #[error("{0}")]
    Unavailable(String),
    /// The outcome of the write is unknown.
    #[error("the write may or may not have succeeded: {0}")]
    Undecided(String),
}
