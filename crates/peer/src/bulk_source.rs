//! The interface through which a link pulls bulk data from its owner.

use crate::out_frame::OutFrame;

/// Bulk data for an accepted link. The link polls it when its socket has room and no small message is queued.
pub trait BulkSource: Send + Sync + 'static {
    /// Returns the next message, or `None` if there is none now; [`InboundLink::wake`](crate::InboundLink::wake) then makes the link poll again.
    /// Runs on the link's task and must not block: return on-disk data as a file range. A payload should not exceed
    /// [`BULK_FRAME_BYTES`](crate::BULK_FRAME_BYTES).
    fn next(&self) -> Option<OutFrame>;
}
