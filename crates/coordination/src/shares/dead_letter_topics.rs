//! What share groups need from the broker to write dead letters.

use std::collections::BTreeMap;

use bytes::Bytes;
use chronik_base::NodeId;
use chronik_context::BorrowingFuture;

/// Creates dead-letter topics, and appends to them.
pub trait DeadLetterTopics: Send + Sync {
    /// Returns whether the topic is missing, and a cluster link is about to mirror it.
    fn is_about_to_mirror<'a>(&'a self, name: &'a str) -> BorrowingFuture<'a, bool>;

    /// Creates a topic with the node's defaults and these configs, and audits that. A failure leaves it missing.
    fn create<'a>(&'a self, name: &'a str, configs: BTreeMap<String, String>) -> BorrowingFuture<'a, ()>;

    /// Appends a batch to a partition that `leader` leads. On success, every in-sync replica has it.
    fn append<'a>(
        &'a self,
        leader: NodeId,
        partition: (&'a str, i32),
        batch: Bytes,
    ) -> BorrowingFuture<'a, Result<(), String>>;
}
