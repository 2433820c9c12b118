//! Allocates producer ids from the metadata in blocks, so that most allocations are local.

use std::ops::Range;
use std::sync::Arc;

use chronik_base::ErrorCode;
use chronik_context::Metadata;
use chronik_meta::{Command, Image, Reply};
use tokio::sync::Mutex;

/// The number of ids per block. Ids that remain at shutdown are never used.
const BLOCK: u32 = 1000;

/// The node's producer id allocator.
pub struct ProducerIdAllocator {
    metadata: Arc<Metadata>,
    /// The block in use.
    block: Mutex<Range<i64>>,
}

impl ProducerIdAllocator {
    /// Creates an allocator that has not reserved any ids yet.
    pub fn new(metadata: Arc<Metadata>) -> Self {
        Self { metadata, block: Mutex::default() }
    }

    /// Allocates an unused producer id.
    pub async fn next_id(&self) -> Result<i64, ErrorCode> {
        // Requests that arrive during a block allocation wait for it.
        let mut block = self.block.lock().await;
        let cached = next_cached(&mut block, &self.metadata.image());
        if let Some(id) = cached {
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

/// Takes an id from `block`, unless the block predates the first link, whose source may have issued the same ids.
fn next_cached(block: &mut Range<i64>, image: &Image) -> Option<i64> {
    block.next().filter(|id| !image.colliding_producer_ids().contains(id))
}

#[cfg(test)]
mod tests {
    use chronik_meta::LinkCommand;

    use super::*;

    #[test]
    fn a_block_from_before_the_move_is_discarded() {
        let (mut image, mut block) = (Image::default(), 0..i64::from(BLOCK));
        image.apply(&Command::AllocateProducerIds { count: BLOCK });
        assert_eq!(next_cached(&mut block, &image), Some(0));
        let next = 1 << 50;
        image.apply(&Command::Link(LinkCommand::MoveProducerIds { next, colliding_end: 0 }));
        assert_eq!(next_cached(&mut block, &image), None);
        assert_eq!(next_cached(&mut (next..next + 1), &image), Some(next));
    }
}
