//! Recognises messages from another history. Raft itself assumes that there is only one, which is no longer true
//! after a restore from snapshots or an offline recovery.

use crate::types::{LogId, Vote};

/// The low bits of a term count elections. The high bits are its *era*, which only an offline recovery raises.
/// Every Raft message and the stored vote carry a term, so both carry the era, and nodes of two eras never talk.
const ERA_SHIFT: u32 = 32;

/// The era of a term: 0 unless the quorum was recovered.
pub fn era_of(term: u64) -> u64 {
    term >> ERA_SHIFT
}

/// A term without its era, as it is shown to operators and clients.
pub fn term_in_era(term: u64) -> u64 {
    term & ((1 << ERA_SHIFT) - 1)
}

/// The term after `term`, in `era`.
pub fn first_term_of(era: u32, term: u64) -> u64 {
    u64::from(era) << ERA_SHIFT | term_in_era(term.saturating_add(1))
}

/// Whether a log that contains `theirs` lacks `committed`. `own` is this node's entry at the index of `theirs`, if
/// it still has one.
pub(crate) fn contradicts(committed: LogId, own: Option<LogId>, theirs: LogId) -> bool {
    if theirs.index > committed.index {
        return theirs.leader_id < committed.leader_id;
    }
    theirs.leader_id > committed.leader_id || own.is_some_and(|own| own != theirs)
}

/// Returns the vote to adopt when `responder` responds with `theirs` to a request with `sent`.
///
/// A restored node may learn that it campaigned in a later term. With that vote, openraft would not step down, or would
/// lead that term without its entries. The node takes only the term, as if it had voted for the responder.
pub(crate) fn adoptable(theirs: Vote, sent: Vote, responder: u64) -> Vote {
    let (later, own) = (theirs.leader_id, sent.leader_id);
    if later.node_id == own.node_id && later.term > own.term {
        Vote::new(later.term, responder)
    } else {
        theirs
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::log_id;

    #[test]
    fn only_a_log_without_the_committed_entry_contradicts_it() {
        let id = |term, index| log_id(term, 1, index);
        for (own, theirs, expected) in [
            (Some(id(3, 10)), id(3, 10), false),
            (Some(id(2, 5)), id(2, 5), false),
            (None, id(2, 5), false),
            (Some(id(3, 11)), id(4, 11), false),
            (Some(id(3, 10)), id(4, 10), true),
            (None, id(4, 5), true),
            (Some(id(3, 9)), id(2, 9), true),
            (None, id(2, 11), true),
        ] {
            assert_eq!(contradicts(id(3, 10), own, theirs), expected, "{own:?} {theirs}");
        }
    }

    #[test]
    fn a_node_does_not_resume_a_term_that_it_has_forgotten() {
        let sent = Vote::new_committed(5, 1);
        for forgotten in [Vote::new(6, 1), Vote::new_committed(6, 1)] {
            assert_eq!(adoptable(forgotten, sent, 2), Vote::new(6, 2));
        }
        for other in [sent, Vote::new(4, 1), Vote::new_committed(6, 3)] {
            assert_eq!(adoptable(other, sent, 2), other);
        }
    }

    #[test]
    fn a_recovery_continues_the_visible_term() {
        let term = first_term_of(7, first_term_of(2, 40));
        assert_eq!((era_of(term), term_in_era(term)), (7, 42));
    }
}
