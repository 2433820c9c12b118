//! Appends the batches of another cluster, for the leader of a link's mirror topic.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use chronik_records::BatchHeader;

use super::{LogAppendInfo, LogState, PartitionLog, PrincipalLookup};
use crate::error::AppendError;
use crate::producers::SequenceVerdict;

/// Each leader epoch takes memory, and space in every checkpoint.
const MIRRORED_EPOCHS_MAX: usize = 100_000;

/// The owner of the producer ids that cluster links mirror from their sources' own clients.
const LINKS: &str = "cluster links";

impl PartitionLog {
    /// Like [`PartitionLog::begin_epoch`], but records no epoch: the source's lower ones would be ignored after it.
    pub fn begin_mirroring(&self) {
        self.lock().head.begin_mirroring(self.shared.clock.wall_ms());
    }

    pub(super) fn append_mirrored(
        self: &Arc<Self>,
        header: &BatchHeader,
        batch: &Bytes,
        log_end: i64,
        now_ms: i64,
    ) -> Result<LogAppendInfo, AppendError> {
        let mut state = self.lock();
        state.usable()?;
        if state.head.end() != log_end || header.base_offset < state.head.end() {
            return Err(AppendError::NotContiguous { expected: state.head.end(), found: header.base_offset });
        }
        let is_new_epoch = state.head.epochs().latest() < Some(header.partition_leader_epoch);
        if is_new_epoch && state.head.epochs().entries().len() >= MIRRORED_EPOCHS_MAX {
            return Err(AppendError::TooManyEpochs { limit: MIRRORED_EPOCHS_MAX });
        }
        let owner = self.admit_mirrored_producer(&mut state, header)?;
        self.push(&mut state, header, batch, now_ms, false)?;
        if let Some(owner) = owner.filter(|_| state.head.producers.contains(header.producer_id)) {
            state.producer_ids.assign(&self.shared.producer_id_limits, header.producer_id, &owner);
        }
        Ok(LogAppendInfo::new(header, self.log_start_offset()))
    }

    /// Returns the owner of a mirrored batch's producer id, if that is new to this partition. A forwarded one was
    /// admitted already: rejecting it now would stop the mirror.
    fn admit_mirrored_producer(
        &self,
        state: &mut LogState,
        header: &BatchHeader,
    ) -> Result<Option<Arc<str>>, AppendError> {
        if !header.has_producer_id() || state.head.producers.contains(header.producer_id) {
            return Ok(None);
        }
        if let Some(principal) = state.producer_ids.take_expected(header.producer_id) {
            return Ok(Some(principal));
        }
        let owner = || Some(Arc::from(LINKS));
        // Only this cluster's coordinators are exempt for having no sequence.
        self.check_producer_limit(state, &BatchHeader { base_sequence: 0, ..*header }, &owner)?;
        Ok(owner())
    }

    /// Checks a client's batch that the link's source is to append. Returns its base offset if the log already has it.
    /// A new producer id counts for `principal` once the batch is mirrored.
    ///
    /// # Errors
    /// The batch could overtake another of its producer, is outdated, or would exceed the limit on producers.
    pub fn check_forwarded(
        &self,
        header: &BatchHeader,
        now_ms: i64,
        principal: PrincipalLookup<'_>,
    ) -> Result<Option<i64>, AppendError> {
        let mut state = self.lock();
        let led_since_ms = state.head.led_since().map(|(since_ms, _)| since_ms);
        let expire_ms = self.shared.options.producer_id_expiration_ms;
        match state.head.producers.judge_forwarded(
            header,
            led_since_ms,
            self.high_watermark(),
            now_ms,
            expire_ms,
        )? {
            SequenceVerdict::Append => {
                self.check_producer_limit(&state, header, principal)?;
                if header.has_producer_id()
                    && !state.head.producers.contains(header.producer_id)
                    && let Some(principal) = principal()
                {
                    state.producer_ids.expect(header.producer_id, principal);
                }
                Ok(None)
            }
            SequenceVerdict::Duplicate { base_offset, .. } => Ok(Some(base_offset)),
        }
    }

    /// Returns the producer id and the first offset of up to `most` open transactions, oldest first.
    pub fn open_transactions(&self, most: usize) -> Vec<(i64, i64)> {
        self.lock().head.producers.transactions.open().take(most).collect()
    }

    /// Forgets what the batches below `mirrored_end` say about the producers with these `ids`, which both clusters have
    /// issued. Replication and recovery learn it again, so each new leader must call this.
    pub fn forget_mirrored_producers(&self, ids: Range<i64>, mirrored_end: i64) {
        let mut state = self.lock();
        state.head.producers.forget_mirrored(ids, mirrored_end);
        self.count_producers(&mut state);
    }
}
