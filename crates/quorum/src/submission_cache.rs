//! Deduplicates submissions on the metadata leader. A node that retries after a lost response gets the cached response
//! instead of a second execution.
//!
//! The cache is local to one leader. [`crate::lost_response`] handles responses that were lost along with their leader.

use std::collections::{HashMap, VecDeque};

use chronik_base::sync::Mutex;
use chronik_base::{NodeId, Uuid};
use tokio::sync::watch;

use crate::message::Submitted;

/// The maximum number of cached submissions. To reach 4096 within 5 s (the submission timeout), a node would have to
/// make 800 metadata changes per second.
const MAX: usize = 4096;

/// Identifies a submission: node, process, number.
pub(crate) type SubmissionKey = (NodeId, Uuid, u64);

/// The outcome, when it is known.
pub(crate) type SubmissionOutcome = watch::Receiver<Option<Submitted>>;

#[derive(Default)]
struct SubmissionEntries {
    outcomes: HashMap<SubmissionKey, SubmissionOutcome>,
    order: VecDeque<SubmissionKey>,
}

/// The last submissions.
#[derive(Default)]
pub(crate) struct SubmissionCache {
    known: Mutex<SubmissionEntries>,
}

/// Whether a submission is new.
pub(crate) enum SubmissionLookup {
    /// The submission is new. Execute it, and send the result here.
    New(watch::Sender<Option<Submitted>>, SubmissionOutcome),
    /// The submission is a retry.
    Before(SubmissionOutcome),
}

impl SubmissionCache {
    /// Looks up a submission, and remembers it if it is new.
    pub(crate) fn see(&self, key: SubmissionKey) -> SubmissionLookup {
        let mut known = self.known.lock();
        if let Some(outcome) = known.outcomes.get(&key) {
            return SubmissionLookup::Before(outcome.clone());
        }
        while known.order.len() >= MAX
            && let Some(oldest) = known.order.pop_front()
        {
            known.outcomes.remove(&oldest);
        }
        let (sender, outcome) = watch::channel(None);
        known.outcomes.insert(key, outcome.clone());
        known.order.push_back(key);
        SubmissionLookup::New(sender, outcome)
    }

    /// Removes a submission that was not executed.
    pub(crate) fn forget(&self, key: &SubmissionKey) {
        let mut known = self.known.lock();
        known.outcomes.remove(key);
        known.order.retain(|other| other != key);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_same_submission_is_seen_once() {
        let remembered = SubmissionCache::default();
        let key = |sequence| (3, Uuid::from_random([9; 16]), sequence);
        let SubmissionLookup::New(sender, _) = remembered.see(key(1)) else { panic!("seen") };
        let SubmissionLookup::Before(outcome) = remembered.see(key(1)) else { panic!("new") };
        assert_eq!(*outcome.borrow(), None);
        sender.send_replace(Some(Submitted::NotLeader(None)));
        assert_eq!(*outcome.borrow(), Some(Submitted::NotLeader(None)));
        remembered.forget(&key(1));
        assert!(matches!(remembered.see(key(1)), SubmissionLookup::New(..)));
        for sequence in 2..MAX as u64 + 2 {
            assert!(matches!(remembered.see(key(sequence)), SubmissionLookup::New(..)));
        }
        assert!(matches!(remembered.see(key(1)), SubmissionLookup::New(..)), "the oldest one is forgotten");
        assert_eq!(remembered.known.lock().outcomes.len(), MAX);
    }
}
