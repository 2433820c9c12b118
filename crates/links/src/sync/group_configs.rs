//! Makes the configs of groups follow the source's.

use std::collections::BTreeSet;

use chronik_access::{Operation, ResourceKind};
use chronik_meta::{ConfigResourceKind, Configs, Link};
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
