//! Finds the link and the topics that a request names, in current metadata.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use chronik_base::ErrorCode;
use chronik_meta::{Image, Link, LinkCommand, glob_matches};

use crate::calls::{CALL_TIMEOUT, ControllerCall};
use crate::context::{LinkContext, MirrorTopic};
use crate::controller::LinkController;
use crate::error::{LinkError, LinkErrorKind};
use crate::report::ControllerReport;
use crate::source::printable;

/// The most patterns with `*` in a request, and their length. Each is compared with every topic.
const WILDCARDS_MAX: usize = 100;
const PATTERN_BYTES_MAX: usize = 255;

/// Returns an image with the changes that were made through other nodes, unless the metadata leader is unreachable.
pub(super) async fn latest_image(context: &LinkContext) -> Arc<Image> {
    let _ = tokio::time::timeout(CALL_TIMEOUT, context.metadata.quorum().catch_up()).await;
    context.metadata.image()
}

/// Returns what the controller has found; nothing if it is unreachable.
pub(super) async fn latest_report(controller: &LinkController, link: &Link) -> ControllerReport {
    controller.call(ControllerCall::Report { link: link.id.0 }).await.unwrap_or_default()
}

/// Commits the command that `plan` returns, if any. A concurrent change makes it plan again.
pub(super) async fn commit_current(
    context: &LinkContext,
    plan: impl Fn(&Image) -> Result<Option<LinkCommand>, LinkError>,
) -> Result<(), LinkError> {
    const ATTEMPTS: usize = 8;
    for _ in 0..ATTEMPTS {
        let image = latest_image(context).await;
        let Some(command) = plan(&image)? else { return Ok(()) };
        match context.commit(command).await {
            Err(error) if error.code() == ErrorCode::InvalidUpdateVersion => {}
            result => return result.map_err(LinkError::from),
        }
    }
    Err(LinkErrorKind::Conflict.error("the link or its topics keep changing: try again"))
}

pub(super) fn find_link<'a>(image: &'a Image, name: &str) -> Result<&'a Arc<Link>, LinkError> {
    image.link(name).ok_or_else(|| {
        LinkErrorKind::NotFound
            .error(format!("link {} does not exist: see `chronik link list`", printable(name)))
    })
}

/// Returns the link's topics that match, ordered by name; all of them for no pattern. Each pattern must match one.
pub(super) fn find_topics<'a>(
    image: &'a Image,
    link: &Link,
    patterns: &[String],
) -> Result<Vec<MirrorTopic<'a>>, LinkError> {
    let wildcards = patterns.iter().filter(|pattern| pattern.contains('*')).count();
    if wildcards > WILDCARDS_MAX || patterns.iter().any(|pattern| pattern.len() > PATTERN_BYTES_MAX) {
        return Err(LinkErrorKind::Invalid.error(format!(
            "a request can have {WILDCARDS_MAX} patterns with *, \
             and a name or pattern {PATTERN_BYTES_MAX} bytes"
        )));
    }
    let mut topics: BTreeMap<&str, MirrorTopic<'a>> =
        image.topics_of_link(link.id).map(|(topic, linked)| (&*topic.name, (topic, linked))).collect();
    let mut selected: BTreeSet<&str> = BTreeSet::new();
    for pattern in patterns.iter().map(|pattern| pattern.trim()) {
        let names: Vec<&str> = match pattern.contains('*') {
            true => topics.keys().copied().filter(|name| glob_matches(pattern, name)).collect(),
            false => Vec::from_iter(topics.contains_key(pattern).then_some(pattern)),
        };
        if names.is_empty() {
            return Err(unknown_topic(link, pattern));
        }
        selected.extend(names);
    }
    topics.retain(|name, _| patterns.is_empty() || selected.contains(name));
    Ok(topics.into_values().collect())
}

pub(super) fn unknown_topic(link: &Link, topic: &str) -> LinkError {
    let (link, topic) = (&link.name, printable(topic));
    LinkErrorKind::NotFound
        .error(format!("link {link} has no topic '{topic}': see `chronik link status {link}`"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::linked_image;

    #[test]
    fn every_pattern_must_match_a_topic_of_the_link() {
        let image = linked_image();
        let find = |patterns: &[&str]| {
            let patterns: Vec<String> = patterns.iter().map(ToString::to_string).collect();
            find_topics(&image, image.link("old").unwrap(), &patterns)
                .map(|found| found.len())
                .map_err(|error| error.kind)
        };
        assert_eq!((find(&[]), find(&["*", " orders"])), (Ok(1), Ok(1)));
        assert_eq!(find(&["orders", "t"]), Err(LinkErrorKind::NotFound));
        assert_eq!(find(&[""]), Err(LinkErrorKind::NotFound));
        assert_eq!(find(&["*"; WILDCARDS_MAX + 1]), Err(LinkErrorKind::Invalid));
    }
}
