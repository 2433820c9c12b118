//! Members that left their groups, with the reason. The broker logs and counts these departures.

use std::fmt;
use std::sync::Arc;

/// A member that is no longer in its group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemberDeparture {
    /// The group's id.
    pub group: Arc<str>,
    /// The member's id.
    pub member: Arc<str>,
    /// The client id from the member's JoinGroup request.
    pub client_id: Arc<str>,
    /// The address that the member joined from.
    pub client_host: Arc<str>,
    /// The group's generation or epoch.
    pub generation: i32,
    /// The reason the member was removed.
    pub why: DepartureReason,
}

/// The reason a member left. `Display` names the relevant setting.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum DepartureReason {
    /// The member or an administrator sent LeaveGroup, optionally with a reason (KIP-800).
    Left(Option<Arc<str>>),
    /// The session timed out: the member sent nothing for this many milliseconds.
    Silent(u64),
    /// The member did not rejoin within this many milliseconds.
    NotRejoined(u64),
    /// The member did not fetch its assignment within this many milliseconds.
    NotSynced(u64),
    /// The group has reached this maximum size.
    GroupFull(usize),
    /// The member did not give up its revoked partitions or tasks within this many milliseconds.
    NotRevoked(u64),
    /// The member of a consumer, share or Streams group sent no heartbeat for this many milliseconds.
    SessionExpired(u64),
}

impl DepartureReason {
    /// The labels of the reasons, indexed by [`DepartureReason::kind`].
    pub const KINDS: [&'static str; 6] =
        ["left", "silent", "not_rejoined", "not_synced", "group_full", "not_revoked"];

    /// Returns the reason's index in [`DepartureReason::KINDS`].
    pub const fn kind(&self) -> usize {
        match self {
            DepartureReason::Left(_) => 0,
            DepartureReason::Silent(_) | DepartureReason::SessionExpired(_) => 1,
            DepartureReason::NotRejoined(_) => 2,
            DepartureReason::NotSynced(_) => 3,
            DepartureReason::GroupFull(_) => 4,
            DepartureReason::NotRevoked(_) => 5,
        }
    }
}

impl fmt::Display for DepartureReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            DepartureReason::Left(None) => f.write_str("the member left the group"),
            // Quote and escape the client's text, so that it cannot forge a log line.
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
            DepartureReason::NotRevoked(ms) => {
                write!(
                    f,
                    "the member did not revoke its partitions within {ms} ms (the client's max.poll.interval.ms)"
                )
            }
            DepartureReason::SessionExpired(ms) => {
                write!(f, "session timed out: no heartbeat for {ms} ms (the group's session.timeout.ms)")
            }
            DepartureReason::GroupFull(max) => {
                write!(f, "the group is limited to {max} members (group.max.size)")
            }
        }
    }
}
