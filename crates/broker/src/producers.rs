//! Allocates producer ids from the metadata in blocks, so that most allocations are local.

use std::ops::Range;
use std::sync::Arc;

use chronik_base::ErrorCode;
use chronik_context::Metadata;
use chronik_meta::{Command, Reply};
use tokio::sync::Mutex;

/// The number of ids per block. Ids that remain at shutdown are never used.
const BLOCK: u32 = 1000;

/// The node's producer id allocator.
pub(crate) struct ProducerIdAllocator {
    metadata: Arc<Metadata>,
    /// The block in use.
    block: Mutex<Range<i64>>,
}

impl ProducerIdAllocator {
    pub(crate) fn new(metadata: Arc<Metadata>) -> Self {
        Self { metadata, block: Mutex::default() }
    }

    /// Allocates an unused producer id.
    pub(crate) async fn next_id(&self) -> Result<i64, ErrorCode> {
        // Requests that arrive during a block allocation wait for it.
        let mut block = self.block.lock().await;
        if let Some(id) = block.next() {
            return Ok(id);
        }
        let results = self.metadata.commit(vec![Command::AllocateProducerIds { count: BLOCK }]).await;
        match results.first() {
            Some(Ok(Reply::ProducerIds { first, count })) => {
                *block = *first..first.saturating_add(i64::from(*count));
                block.next().ok_or(ErrorCode::UnknownServerError)
            }
            Some(Err(error)) => {
                tracing::warn!(%error, "failed to allocate a block of producer ids");
                Err(error.code())
            }
            _ => Err(ErrorCode::UnknownServerError),
        }
    }
}
