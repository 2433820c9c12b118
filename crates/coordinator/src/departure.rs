//! Members that left their groups, and why. The broker logs and counts them.

use std::fmt;
use std::sync::Arc;

use crate::member::Member;

/// A member that is no longer in its group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Departure {
    /// The group's id.
    pub group: Arc<str>,
    /// The member's id.
    pub member: Arc<str>,
    /// The client id of the member's join.
    pub client_id: Arc<str>,
    /// The address that the member joined from.
    pub client_host: Arc<str>,
    /// The group's generation.
    pub generation: i32,
    /// Why it is gone.
    pub why: DepartureReason,
}

/// Why a member left. `Display` names the setting behind it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum DepartureReason {
    /// The member itself or an administrator asked for it. The text is their reason, if they gave one
    /// (KIP-800).
    Left(Option<Arc<str>>),
    /// It sent nothing for this many milliseconds.
    Silent(u64),
    /// It did not join the new generation within this many milliseconds.
    NotRejoined(u64),
    /// It did not fetch its assignment within this many milliseconds.
    NotSynced(u64),
    /// The group is full: it has this many members.
    GroupFull(usize),
}

impl DepartureReason {
    /// The kinds of reasons, in the order of [`DepartureReason::kind`].
    pub const KINDS: [&'static str; 5] = ["left", "silent", "not_rejoined", "not_synced", "group_full"];

    /// Which of [`DepartureReason::KINDS`] it is.
    pub const fn kind(&self) -> usize {
        match self {
            DepartureReason::Left(_) => 0,
            DepartureReason::Silent(_) => 1,
            DepartureReason::NotRejoined(_) => 2,
            DepartureReason::NotSynced(_) => 3,
            DepartureReason::GroupFull(_) => 4,
        }
    }
}

impl fmt::Display for DepartureReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            DepartureReason::Left(None) => f.write_str("the member left the group"),
            // Written as a literal, so that a client's text can't look like a line of the log.
            DepartureReason::Left(Some(reason)) => write!(f, "the member left the group: {reason:?}"),
            DepartureReason::Silent(ms) => {
                write!(f, "session timed out: no heartbeat for {ms} ms (the client's session.timeout.ms)")
            }
            DepartureReason::NotRejoined(ms) => {
                write!(f, "the member did not rejoin within {ms} ms (the client's max.poll.interval.ms)")
            }
            DepartureReason::NotSynced(ms) => {
                write!(
                    f,
                    "the member did not send SyncGroup within {ms} ms (the client's max.poll.interval.ms)"
                )
            }
            DepartureReason::GroupFull(max) => {
                write!(f, "the group is limited to {max} members (group.max.size)")
            }
        }
    }
}

impl Departure {
    pub(crate) fn new(group: &Arc<str>, generation: i32, member: &Member, why: DepartureReason) -> Self {
        Self {
            group: group.clone(),
            member: member.id.clone(),
            client_id: member.client_id.clone(),
            client_host: member.client_host.clone(),
            generation,
            why,
        }
    }
}
