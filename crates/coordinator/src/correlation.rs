//! The ids that match a response to its request, and a completion to its write.

/// Identifies a request. It is returned in exactly one [`Action::Reply`](crate::Action::Reply), and must never be reused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct RequestId(pub u64);

/// Identifies a write. Tokens increase by one with each write.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct WriteToken(pub u64);
