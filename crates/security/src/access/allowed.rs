//! A per-connection cache of granted authorizations, so that repeated checks are cheap.

use std::sync::Arc;

use chronik_access::{Operation, ResourceKind};
use chronik_meta::SecurityMetadata;

/// Cache entries per connection. A client that uses more resources has its ACLs evaluated more often.
const KEPT: usize = 32;
/// Longer names are not cached, because the client chooses their size. Every valid topic name fits.
const NAME_BYTES_MAX: usize = 255;

/// The cached authorizations of one connection. Denials are not cached, because each one is logged.
#[derive(Debug, Default)]
pub(super) struct AuthorizationCache {
    /// The security state that the entries were decided under. A change invalidates all of them.
    by: Option<Arc<SecurityMetadata>>,
    resources: Vec<(Operation, ResourceKind, Box<str>)>,
    /// The slot to evict next when the cache is full.
    next: usize,
}

impl AuthorizationCache {
    pub(super) fn knows(
        &self,
        by: &Arc<SecurityMetadata>,
        operation: Operation,
        kind: ResourceKind,
        name: &str,
    ) -> bool {
        self.by.as_ref().is_some_and(|before| Arc::ptr_eq(before, by))
            && self.resources.iter().any(|one| one.0 == operation && one.1 == kind && *one.2 == *name)
    }

    pub(super) fn keep(
        &mut self,
        by: &Arc<SecurityMetadata>,
        operation: Operation,
        kind: ResourceKind,
        name: &str,
    ) {
        if name.len() > NAME_BYTES_MAX {
            return;
        }
        if !self.by.as_ref().is_some_and(|before| Arc::ptr_eq(before, by)) {
            self.by = Some(by.clone());
            self.resources.clear();
        }
        let resource = (operation, kind, Box::from(name));
        if self.resources.len() < KEPT {
            self.resources.push(resource);
        } else {
            self.next = (self.next + 1) % KEPT;
            self.resources[self.next] = resource;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_names_are_not_cached() {
        let (by, mut allowed) = (Arc::new(SecurityMetadata::default()), AuthorizationCache::default());
        for (length, is_cached) in [(255, true), (256, false)] {
            let name = "a".repeat(length);
            allowed.keep(&by, Operation::Read, ResourceKind::Topic, &name);
            assert_eq!(allowed.knows(&by, Operation::Read, ResourceKind::Topic, &name), is_cached);
        }
    }

    #[test]
    fn cached_authorizations_are_valid_until_the_acls_change() {
        let (first, second) = (Arc::new(SecurityMetadata::default()), Arc::new(SecurityMetadata::default()));
        let mut allowed = AuthorizationCache::default();
        let knows = |allowed: &AuthorizationCache, by, name: &str| {
            allowed.knows(by, Operation::Read, ResourceKind::Topic, name)
        };
        for at in 0..=KEPT {
            allowed.keep(&first, Operation::Read, ResourceKind::Topic, &at.to_string());
        }
        assert!(knows(&allowed, &first, "32") && knows(&allowed, &first, "0"));
        assert!(!knows(&allowed, &first, "1"), "it had to make room");
        assert!(!allowed.knows(&first, Operation::Write, ResourceKind::Topic, "2"));
        assert!(!allowed.knows(&first, Operation::Read, ResourceKind::Group, "2"));
        assert!(!knows(&allowed, &second, "2"));
        allowed.keep(&second, Operation::Read, ResourceKind::Topic, "new");
        assert!(knows(&allowed, &second, "new") && !knows(&allowed, &second, "2"));
    }
}
