//! Makes the configs of groups follow the source's.

use std::collections::BTreeSet;

use chronik_access::{Operation, ResourceKind};
use chronik_client::DEAD_LETTER_TOPIC;
use chronik_meta::{ConfigResourceKind, Configs, Image, Link};
use chronik_status::{LinkNotice, LinkSyncStatus, names};

use crate::context::LinkContext;
use crate::source::{ByName, Source, SourceErrorKind, printable};

/// Returns the overrides of `queues`, and of the link's other groups that have any.
pub(super) async fn source_configs(
    link: &Link,
    source: &Source,
    queues: &BTreeSet<String>,
    status: &mut LinkSyncStatus,
) -> ByName<Configs> {
    let mut groups = queues.clone();
    match source.configured_groups().await {
        Ok(listed) => groups.extend(listed.into_iter().filter(|id| link.settings.groups.matches(id))),
        Err(error) if error.kind() == SourceErrorKind::Unsupported => {}
        Err(error) => {
            status.note(LinkNotice::new(format!("only the configs of share groups are synced: {error}"), ""))
        }
    }
    source.group_configs(groups).await
}

/// Sets the `wanted` overrides of a group. Those that only this cluster has stay, with a notice.
pub(super) async fn sync_configs(
    context: &LinkContext,
    link: &Link,
    id: &str,
    mut wanted: Configs,
    status: &mut LinkSyncStatus,
) -> Result<(), String> {
    let image = context.metadata.image();
    let current = image.resource_configs(ConfigResourceKind::Group, id).cloned().unwrap_or_default();
    let own = Vec::from_iter(current.keys().filter(|name| !wanted.contains_key(*name)).cloned());
    if !own.is_empty() {
        status.note(LinkNotice::new(
            format!("group {} has configs that the source lacks ({})", printable(id), names(&own, 0)),
            "unless that is intended, remove them with `chronik group alter --unset`",
        ));
    }
    wanted.retain(|name, value| current.get(name) != Some(&chronik_config::kept(name, value)));
    if wanted.is_empty() {
        return Ok(());
    }
    let changes = Vec::from_iter(wanted.iter().map(|(name, value)| format!("{name}={value}")));
    context.broker.set_group_configs(id.to_owned(), wanted).await.map_err(|error| printable(&error))?;
    let what = format!("link {} synced {}", link.name, changes.join(", "));
    context.broker.audit(Operation::AlterConfigs, ResourceKind::Group, id, what);
    Ok(())
}

/// Names the source's overrides that a group lacks, because it has been used here and no longer follows.
pub(super) fn unsynced_notice(image: &Image, id: &str, wanted: &Configs) -> Option<LinkNotice> {
    let current = image.resource_configs(ConfigResourceKind::Group, id);
    let differing = wanted.iter().filter(|(name, value)| {
        current.and_then(|current| current.get(*name)) != Some(&chronik_config::kept(name, value))
    });
    let differing = Vec::from_iter(differing.map(|(name, value)| printable(&format!("{name}={value}"))));
    (!differing.is_empty()).then(|| {
        let (id, configs) = (printable(id), names(&differing, 0));
        LinkNotice::new(
            format!("group {id} has been used in this cluster, so it lacks the source's {configs}"),
            "set them with `chronik group alter`",
        )
    })
}

/// Names the dead-letter topics of the link's groups that this cluster lacks, or that do not accept dead letters.
pub(super) fn dead_letters_notice(image: &Image, link: &Link) -> Option<LinkNotice> {
    let groups = image.configured_resources(ConfigResourceKind::Group);
    let is_usable = |name: &str| {
        let enabled =
            image.topic(name).and_then(|topic| topic.configs.get("errors.deadletterqueue.group.enable"));
        enabled.is_some_and(|value| value.trim().eq_ignore_ascii_case("true"))
    };
    let missing = groups.filter(|(id, _)| link.settings.groups.matches(id)).filter_map(|(id, configs)| {
        let topic = configs.get(DEAD_LETTER_TOPIC).filter(|name| !name.is_empty() && !is_usable(name))?;
        Some(format!("{} of group {}", printable(topic), printable(id)))
    });
    let missing = Vec::from_iter(missing);
    (!missing.is_empty()).then(|| {
        LinkNotice::new(
            format!(
                "dead letters stay at the source, because their topic is not mirrored or not enabled ({})",
                names(&missing, 0)
            ),
            "add it to the link's --topics; or create it here with errors.deadletterqueue.group.enable=true, so that \
             jobs that fail here are not dropped",
        )
    })
}
