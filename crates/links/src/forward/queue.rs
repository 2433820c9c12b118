//! The unacknowledged batches of one partition, in the order of their arrival.
//!
//! The source accepts any sequence from a producer that it does not know, so it cannot be relied on for the order. It
//! gets one batch at a time, and a batch that fails takes its producer's unsent ones with it.

use std::collections::BTreeSet;

use chronik_base::ErrorCode;
use chronik_records::BatchHeader;

use super::policy::ForwardDeadline;
use super::result::{ForwardAck, ForwardError, ForwardResult};
use crate::source::{SourceError, SourceErrorKind};

pub(super) const RETRY_BACKOFF_MS: u64 = 100;
/// While a written batch has waited this long for the mirror, no further one is sent.
pub(super) const STALL_MS: u64 = 2_000;
/// The time of a fetch's read at the source is known to within this much.
pub(super) const FETCH_MARGIN_MS: u64 = 1_000;

/// What the source's response, or the lack of one, means for a batch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum SourceVerdict {
    Appended(ForwardAck),
    /// Nothing was written, and another attempt may succeed.
    Unavailable,
    /// The batch is written only if the broker lost its leadership during the request. It is sent again even without a
    /// sequence, as clients do: otherwise each election would reorder their records.
    Moved,
    /// The batch may be written.
    Unknown,
    Rejected(ForwardError),
}

impl SourceVerdict {
    /// Classifies the error of a Produce request, or of one of its partitions.
    pub(super) fn of(error: &SourceError, log_start_offset: i64) -> Self {
        use ErrorCode as E;
        let rejected =
            |code| Self::Rejected(ForwardError { code, message: error.to_string(), log_start_offset });
        match (error.code(), error.kind()) {
            (Some(E::NotLeaderOrFollower), _) => Self::Moved,
            // Clients take DUPLICATE_SEQUENCE_NUMBER as an acknowledgement, but it has no offset to wait for.
            (
                Some(
                    E::RequestTimedOut
                    | E::NotEnoughReplicasAfterAppend
                    | E::KafkaStorageError
                    | E::NetworkException
                    | E::DuplicateSequenceNumber,
                ),
                _,
            )
            | (None, SourceErrorKind::Interrupted | SourceErrorKind::InvalidResponse) => Self::Unknown,
            (Some(_), _) if error.is_retriable() => Self::Unavailable,
            // A Java producer would stop for good, also for its other topics.
            (Some(E::ClusterAuthorizationFailed), _) => rejected(E::TopicAuthorizationFailed),
            (Some(code), _) => rejected(code),
            (None, SourceErrorKind::Rejected(_)) => rejected(E::UnknownServerError),
            (None, _) => Self::Unavailable,
        }
    }
}

/// The next step for the batch with an id.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum ForwardAction {
    /// Wait until it is committed here, and call [`ForwardQueue::on_confirmed`].
    Confirm(u64, ForwardAck),
    Respond(u64, ForwardResult),
}

pub(super) struct ForwardEntry {
    pub(super) id: u64,
    header: BatchHeader,
    deadline: ForwardDeadline,
    /// Whether a failed attempt may have written the batch.
    pub(super) is_uncertain: bool,
    ack: Option<ForwardAck>,
    /// The source's claim that it is out of order, which only the mirror can verify: Kafka remembers five batches of a
    /// producer, and one after a restart.
    rejection: Option<ForwardError>,
    /// When the source returned `ack` or `rejection`.
    responded_ms: Option<u64>,
}

impl ForwardEntry {
    /// Returns for how long a slow response is better than another attempt, which only a sequence makes safe.
    pub(super) fn response_timeout_ms(&self, now_ms: u64) -> u64 {
        if producer_of(&self.header).is_some() { 0 } else { self.deadline.sent_ms.saturating_sub(now_ms) }
    }

    fn may_be_written(&self) -> bool {
        self.is_uncertain || self.ack.is_some() || self.rejection.is_some()
    }
}

#[derive(Default)]
pub(super) struct ForwardQueue {
    entries: Vec<ForwardEntry>,
    /// The batch whose response is outstanding, even if it has failed meanwhile.
    sending: Option<u64>,
    retry_at_ms: u64,
    /// Whether the partition's mirror has a problem of its own, which must not close the window of the others.
    pub(super) is_failing: bool,
}

fn producer_of(header: &BatchHeader) -> Option<(i64, i16)> {
    (header.has_producer_id() && header.base_sequence >= 0)
        .then_some((header.producer_id, header.producer_epoch))
}

impl ForwardQueue {
    pub(super) fn len(&self) -> usize {
        self.entries.len()
    }

    pub(super) fn is_idle(&self) -> bool {
        self.entries.is_empty() && !self.is_sending()
    }

    pub(super) fn is_sending(&self) -> bool {
        self.sending.is_some()
    }

    /// Returns whether the source may have a batch whose offsets are not known yet.
    pub(super) fn has_unknown_offsets(&self) -> bool {
        self.is_sending() || self.entries.iter().any(|entry| entry.ack.is_none() && entry.may_be_written())
    }

    /// Returns whether the producer's previous batch is here. The log may not know that one yet.
    pub(super) fn has_predecessor(&self, header: &BatchHeader) -> bool {
        let Some(producer) = producer_of(header) else { return false };
        self.entries.iter().rev().any(|entry| {
            producer_of(&entry.header) == Some(producer)
                && entry.header.last_sequence().checked_add(1).unwrap_or(0) == header.base_sequence
        })
    }

    /// Adds a batch. `ack` is its position if the log already has it.
    pub(super) fn push(
        &mut self,
        id: u64,
        header: BatchHeader,
        deadline: ForwardDeadline,
        ack: Option<ForwardAck>,
    ) -> Vec<ForwardAction> {
        self.entries.push(ForwardEntry {
            id,
            header,
            deadline,
            is_uncertain: false,
            ack,
            rejection: None,
            responded_ms: None,
        });
        Vec::from_iter(ack.map(|ack| ForwardAction::Confirm(id, ack)))
    }

    /// Returns the batch that can be sent now.
    pub(super) fn sendable(&self, now_ms: u64) -> Option<&ForwardEntry> {
        if self.is_sending() || now_ms < self.retry_at_ms || self.is_stalled(now_ms) {
            return None;
        }
        self.entries.iter().find(|entry| entry.ack.is_none()).filter(|entry| entry.rejection.is_none())
    }

    pub(super) fn is_stalled(&self, now_ms: u64) -> bool {
        self.entries
            .iter()
            .find_map(|entry| entry.responded_ms)
            .is_some_and(|at_ms| now_ms >= at_ms + STALL_MS)
    }

    /// Returns whether a batch that was sent waits for the mirror, or is about to.
    pub(super) fn awaits_mirror(&self) -> bool {
        self.is_sending() || self.entries.iter().any(|entry| entry.responded_ms.is_some())
    }

    pub(super) fn unconfirmed_bytes(&self) -> usize {
        self.entries.iter().filter(|entry| entry.ack.is_some()).map(|entry| entry.header.total_size()).sum()
    }

    /// Settles the next batches that `find` has in the log, and a rejection that the mirror has confirmed. The source had
    /// no more than the mirror at `caught_up_ms`.
    pub(super) fn compare_with_log(
        &mut self,
        caught_up_ms: Option<u64>,
        find: impl Fn(&BatchHeader) -> Option<ForwardResult>,
    ) -> Vec<ForwardAction> {
        let (mut actions, sending) = (Vec::new(), self.sending);
        for entry in self.entries.iter_mut().filter(|entry| entry.ack.is_none() && Some(entry.id) != sending)
        {
            let is_verified = entry
                .responded_ms
                .zip(caught_up_ms)
                .is_some_and(|(at_ms, caught_up_ms)| caught_up_ms >= at_ms + FETCH_MARGIN_MS);
            let error = match producer_of(&entry.header).and_then(|_| find(&entry.header)) {
                Some(Ok(ack)) => {
                    (entry.ack, entry.rejection) = (Some(ack), None);
                    actions.push(ForwardAction::Confirm(entry.id, ack));
                    continue;
                }
                Some(Err(error)) => Some(error),
                None => entry.rejection.take_if(|_| is_verified),
            };
            if let Some(error) = error {
                let id = entry.id;
                entry.rejection = None;
                actions.extend(self.fail(&error, |entry| entry.id == id));
            }
            break;
        }
        actions
    }

    pub(super) fn on_sent(&mut self, id: u64) {
        self.sending = Some(id);
    }

    pub(super) fn on_response(&mut self, verdict: SourceVerdict, now_ms: u64) -> Vec<ForwardAction> {
        let sent = self.sending.take();
        let Some(entry) = self.entries.iter_mut().find(|entry| Some(entry.id) == sent) else {
            return Vec::new();
        };
        let id = entry.id;
        entry.is_uncertain |= matches!(verdict, SourceVerdict::Moved | SourceVerdict::Unknown);
        let error = match verdict {
            SourceVerdict::Appended(ack) => {
                (entry.ack, entry.responded_ms) = (Some(ack), Some(now_ms));
                return vec![ForwardAction::Confirm(id, ack)];
            }
            SourceVerdict::Rejected(error) if error.code == ErrorCode::OutOfOrderSequenceNumber => {
                (entry.rejection, entry.responded_ms) = (Some(error), Some(now_ms));
                return Vec::new();
            }
            SourceVerdict::Rejected(error) => error,
            // Only the producer may risk a duplicate.
            SourceVerdict::Unknown if producer_of(&entry.header).is_none() => {
                ForwardError::retriable("the link's source did not acknowledge it: see `chronik link status`")
            }
            SourceVerdict::Unavailable | SourceVerdict::Moved | SourceVerdict::Unknown => {
                self.retry_at_ms = now_ms + RETRY_BACKOFF_MS;
                return Vec::new();
            }
        };
        self.fail(&error, |entry| entry.id == id)
    }

    /// Handles the end of the wait for a batch in the local log.
    pub(super) fn on_confirmed(&mut self, id: u64, is_committed: bool) -> Vec<ForwardAction> {
        if !is_committed {
            let error = ForwardError::retriable("the link has not mirrored it: see `chronik link status`");
            return self.fail(&error, |entry| entry.id == id);
        }
        let at = self.entries.iter().position(|entry| entry.id == id);
        let ack = at.and_then(|at| self.entries.remove(at).ack);
        Vec::from_iter(ack.map(|ack| ForwardAction::Respond(id, Ok(ack))))
    }

    pub(super) fn expire(&mut self, now_ms: u64) -> Vec<ForwardAction> {
        let error =
            ForwardError::retriable("forwarding to the link's source timed out: see `chronik link status`");
        let sending = self.sending;
        self.fail(&error, |entry| {
            let is_sent = entry.may_be_written() || Some(entry.id) == sending;
            now_ms >= if is_sent { entry.deadline.sent_ms } else { entry.deadline.unsent_ms }
        })
    }

    pub(super) fn fail_unsent(&mut self, error: &ForwardError) -> Vec<ForwardAction> {
        let sending = self.sending;
        self.fail(error, |entry| entry.ack.is_none() && Some(entry.id) != sending)
    }

    /// Fails the selected batches, and the unsent ones of their producers that follow.
    pub(super) fn fail(
        &mut self,
        error: &ForwardError,
        is_selected: impl Fn(&ForwardEntry) -> bool,
    ) -> Vec<ForwardAction> {
        let (mut actions, mut failed, sending) = (Vec::new(), BTreeSet::<(i64, i16)>::new(), self.sending);
        self.entries.retain(|entry| {
            let producer = producer_of(&entry.header);
            let is_sent = entry.ack.is_some() || Some(entry.id) == sending;
            let error = if is_selected(entry) {
                failed.extend(producer);
                error.clone()
            } else if !is_sent && producer.is_some_and(|producer| failed.contains(&producer)) {
                ForwardError::retriable("an earlier batch of this producer failed: retry")
            } else {
                return true;
            };
            let error = if is_sent || entry.may_be_written() { error.after_send() } else { error };
            actions.push(ForwardAction::Respond(entry.id, Err(error)));
            false
        });
        actions
    }
}
