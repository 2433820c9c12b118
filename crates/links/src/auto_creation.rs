//! Keeps auto-creation from taking the name of a topic that a link is about to mirror. Clients would otherwise write to
//! two unrelated topics.

use std::collections::BTreeSet;
use std::time::Duration;

use chronik_base::{ErrorCode, LogLimiter};
use chronik_meta::{Image, Link};
use futures_util::future::join_all;

use crate::context::LinkContext;
use crate::controller::would_mirror;
use crate::source::{SourceError, SourceErrorKind, SourceMetadata, SourceResult};

/// A client's request waits for the source.
const SOURCE_TIMEOUT: Duration = Duration::from_secs(3);
/// Further names are treated as if the source had not responded.
const NAMES_MAX: usize = 1_000;

/// Returns whether an active link selects a name. Its source may get that topic later, from a client that has not moved.
pub(crate) fn is_reserved(context: &LinkContext, log_line: &LogLimiter, name: &str) -> bool {
    let (image, audit_topic) = (context.metadata.image(), context.settings.fixed.audit_topic.as_deref());
    let selects = |link: &Link| {
        let was_mirrored = link.deleted_topics.contains_key(name) && link.settings.topics.matches(name);
        was_mirrored || would_mirror(&image, link, audit_topic, name)
    };
    let link = image.links().find(|link| selects(link) && is_active(&image, link));
    if let Some(link) = link
        && let Some(suppressed) = log_line.allow(context.node.now_ms())
    {
        tracing::warn!(
            suppressed, link = %link.name, topic = name,
            "not auto-creating a topic that a link selects; create it at the source, or explicitly in this cluster"
        );
    }
    link.is_some()
}

pub(crate) async fn about_to_mirror(
    context: &LinkContext,
    log_line: &LogLimiter,
    names: &[&str],
) -> BTreeSet<String> {
    let (image, mut lookups) = (context.metadata.image(), Vec::new());
    for link in image.links() {
        lookups.push(claimed_by(context, log_line, &image, link, names));
    }
    let claimed = join_all(lookups).await;
    claimed.into_iter().flatten().collect()
}

async fn claimed_by(
    context: &LinkContext,
    log_line: &LogLimiter,
    image: &Image,
    link: &Link,
    names: &[&str],
) -> Vec<String> {
    let (audit_topic, mut names) = (context.settings.fixed.audit_topic.as_deref(), names.to_vec());
    names.retain(|name| image.check_name(name).is_ok() && would_mirror(image, link, audit_topic, name));
    let Some(queried) = names.chunks(NAMES_MAX).next() else { return Vec::new() };
    let metadata = look_up(context, link, queried).await;
    let is_active = is_active(image, link);
    if is_active
        && let Err(error) = &metadata
        && let Some(suppressed) = log_line.allow(context.node.now_ms())
    {
        tracing::warn!(
            suppressed, link = %link.name, topic = queried.first().copied(), %error,
            "not auto-creating a topic that the link's source may have; create it explicitly, or pause the link"
        );
    }
    let metadata = metadata.unwrap_or_default();
    names
        .into_iter()
        .filter(|name| has_topic(&metadata, name).unwrap_or(is_active))
        .map(str::to_owned)
        .collect()
}

async fn look_up(context: &LinkContext, link: &Link, names: &[&str]) -> SourceResult<SourceMetadata> {
    let source = context.sources.of(link)?;
    let response = tokio::time::timeout(SOURCE_TIMEOUT, source.metadata(Some(names))).await;
    response
        .map_err(|_| SourceError::new(SourceErrorKind::Interrupted, "the source did not respond in time"))?
}

/// Returns whether the link still expects its source. After a failover, a lost source must not block auto-creation.
fn is_active(image: &Image, link: &Link) -> bool {
    let mut topics = image.topics_of_link(link.id).peekable();
    !link.settings.paused
        && (topics.peek().is_none() || topics.any(|(_, linked)| linked.state.follows_source()))
}

/// Returns whether the link can see a topic at the source, if that is known.
fn has_topic(metadata: &SourceMetadata, name: &str) -> Option<bool> {
    match metadata.topics.get(name)?.as_ref().map_err(SourceError::code) {
        Ok(topic) => Some(!topic.is_internal),
        Err(Some(ErrorCode::UnknownTopicOrPartition | ErrorCode::TopicAuthorizationFailed)) => Some(false),
        Err(_) => None,
    }
}

#[cfg(test)]
mod tests {
    use chronik_meta::{LinkCommand, MirrorState, MirrorTransition};

    use super::*;
    use crate::testing::{ORDERS, SOURCE_ORDERS, linked_image, source_metadata};

    #[test]
    fn only_a_definite_response_frees_a_name() {
        let mut metadata = source_metadata(&["new"], SOURCE_ORDERS, 1);
        for (name, code) in
            [("free", ErrorCode::UnknownTopicOrPartition), ("young", ErrorCode::LeaderNotAvailable)]
        {
            metadata
                .topics
                .insert(name.to_owned(), Err(SourceError::new(SourceErrorKind::Rejected(code.code()), name)));
        }
        let found = ["new", "free", "young", "omitted"].map(|name| has_topic(&metadata, name));
        assert_eq!(found, [Some(true), Some(false), None, None]);
    }

    #[test]
    fn a_lost_source_claims_no_names_after_the_failover() {
        let mut image = linked_image();
        let link = image.link("old").unwrap().clone();
        assert!(is_active(&image, &link));
        let topics = vec![MirrorTransition { topic: ORDERS, version: 1, ends: Default::default() }];
        let state = MirrorState::Sealing { is_failover: true };
        image.apply(&LinkCommand::ChangeState { state, rollback: None, topics }.into());
        assert!(!is_active(&image, &link));
    }
}
