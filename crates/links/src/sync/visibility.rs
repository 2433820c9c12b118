//! Detects that the source may hide some of a link's groups: ListGroups omits them without an error.

use std::collections::BTreeMap;

use chronik_base::ErrorCode;
use chronik_meta::{Image, Link};
use chronik_status::{LinkNotice, names};

use crate::blockers::validation_config;
use crate::source::{Source, SourceResult, printable};

/// Replaces the `*` of a pattern. Only an ACL that covers the whole pattern is expected to cover the resulting id.
const PROBE: &str = "~chronik-link-probe";

/// Returns a notice if the source's list may lack groups that the link selects.
pub(crate) async fn hidden_groups(link: &Link, source: &Source) -> SourceResult<Option<LinkNotice>> {
    if source.lists_all_groups().await == Ok(true) {
        return Ok(None);
    }
    let groups = &link.settings.groups;
    let probes: BTreeMap<String, &String> = groups
        .include
        .iter()
        .filter(|pattern| groups.matches(pattern))
        .map(|pattern| (probe_id(pattern), pattern))
        .collect();
    let denied = source.denied_groups(probes.keys().cloned().collect()).await?;
    let patterns: Vec<String> = denied
        .iter()
        .filter_map(|id| probes.get(id))
        .map(|pattern| format!("'{}'", printable(pattern)))
        .collect();
    Ok((!patterns.is_empty()).then(|| {
        LinkNotice::new(
            format!("the source may hide groups that match {}, whose offsets would be lost", names(&patterns, 0)),
            "at the source, allow the link's principal Describe on these groups; or limit the link's --groups to \
             those that it may describe, or set --sync-offsets=false and promote with --allow-active-groups",
        )
    }))
}

fn probe_id(pattern: &str) -> String {
    pattern.split_once('*').map_or_else(|| pattern.to_owned(), |(prefix, _)| format!("{prefix}{PROBE}"))
}

/// Returns why a mirror that validates schemas may lack some. Chronik's registry lists a subject only to those who may
/// describe the topic of its name, which is the mirror's only with the default strategy.
pub(crate) async fn hidden_subjects(image: &Image, link: &Link, source: &Source) -> Option<String> {
    let mirrors = image.topics_of_link(link.id).filter(|(_, linked)| linked.state.follows_source());
    let probes = mirrors.filter(|(topic, _)| validation_config(topic).is_some()).filter_map(|(topic, _)| {
        let strategy = topic.configs.get("schema.validation.subject.name.strategy")?;
        let prefix =
            if strategy.contains("TopicRecord") { format!("{:.200}-", topic.name) } else { String::new() };
        strategy.contains("Record").then(|| (format!("{prefix}-chronik-link-probe"), (&topic.name, prefix)))
    });
    let probes = BTreeMap::from_iter(probes);
    let names = Vec::from_iter(probes.keys().map(String::as_str));
    names.first()?;
    let metadata = source.metadata(Some(&names)).await.ok()?;
    let is_denied = |name: &str| matches!(metadata.topics.get(name), Some(Err(error)) if error.code() == Some(ErrorCode::TopicAuthorizationFailed));
    let (_, (topic, prefix)) = probes.iter().find(|(name, _)| is_denied(name))?;
    Some(format!(
        "the source's registry may hide the subjects that topic {topic} validates: allow the link's principal Describe \
         on the topics '{prefix}*'"
    ))
}
