//! Checks the link's permissions on the source's topics, before a change depends on them.

use chronik_access::Operation;
use chronik_status::names;

use crate::source::{Source, SourceResult};

/// Describes the permissions that are missing for mirroring `topics`, and for forwarding, with the remedy.
pub(super) async fn missing_permissions(
    source: &Source,
    topics: &[&str],
    forwards_writes: bool,
) -> SourceResult<Option<String>> {
    let mut missing = Vec::new();
    let unreadable = source.denied_topics(topics, Operation::Read).await?;
    if !unreadable.is_empty() {
        missing.push(format!("Read on {}", names(&unreadable, 0)));
    }
    if forwards_writes {
        let unwritable = source.denied_topics(topics, Operation::Write).await?;
        if !unwritable.is_empty() {
            missing.push(format!("Write on {} (for --forward-writes)", names(&unwritable, 0)));
        }
    }
    Ok((!missing.is_empty())
        .then(|| format!("the link's principal lacks {}: allow that at the source", missing.join(", and "))))
}
