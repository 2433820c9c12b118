//! The identity that a mechanism has verified.

use chronik_access::{GroupNames, Principal};
use chronik_base::Timestamp;

/// The authenticated identity, before session rules are applied.
pub(super) struct VerifiedIdentity {
    pub(super) reply: Vec<u8>,
    pub(super) principal: Principal,
    pub(super) groups: GroupNames,
    pub(super) expires_ms: Option<Timestamp>,
    pub(super) by_token: bool,
}
