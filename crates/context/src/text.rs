//! Converts strings between the protocol, which borrows them from a request's frame, and the coordinators, which own
//! them. Limits the length of patterns.

use std::sync::Arc;

use chronik_protocol::Str;

/// Copies a request string for storage.
#[inline]
pub fn arc(text: &str) -> Arc<str> {
    Arc::from(text)
}

/// Copies a stored string for a response.
#[inline]
pub fn text(text: &str) -> Str {
    Str::from(text)
}

/// Returns the maximum length of a regular expression, in bytes. It is lower with the flag `i`, because folding the case
/// of one large class takes milliseconds.
pub fn pattern_bytes_max(pattern: &str) -> usize {
    // As in `(?i)` and `(?si:...)`.
    let sets_flag = |rest: &str| {
        let end = rest.find(|c| !"imsxRUu-".contains(c)).and_then(|at| rest.split_at_checked(at));
        end.is_some_and(|(flags, rest)| flags.contains('i') && rest.starts_with([')', ':']))
    };
    if pattern.split('?').skip(1).any(sets_flag) { 128 } else { 4_096 }
}
