//! Limits duplicate entries in a request.

/// The total number of duplicates allowed per request.
const REPEATS_MAX: usize = 10;

/// A request's remaining budget of duplicates. Kafka responds once for each occurrence of an entry. So does this node,
/// but only up to a limit, because a response entry can be a thousand times as long as its name.
#[derive(Debug)]
pub(super) struct Repeats {
    left: usize,
}

impl Repeats {
    pub(super) fn new() -> Self {
        Self { left: REPEATS_MAX }
    }

    /// Returns whether to respond to an entry. A first occurrence (`is_new`) is always allowed.
    pub(super) fn allow(&mut self, is_new: bool) -> bool {
        let is_allowed = is_new || self.left > 0;
        if !is_new {
            self.left = self.left.saturating_sub(1);
        }
        is_allowed
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_first_occurrence_is_always_allowed() {
        let mut repeats = Repeats::new();
        let allowed = (0..50).filter(|_| repeats.allow(false)).count();
        assert_eq!(allowed, REPEATS_MAX);
        assert!(repeats.allow(true) && !repeats.allow(false));
    }
}
