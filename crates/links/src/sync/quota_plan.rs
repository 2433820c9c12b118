//! Decides which of the source's quotas to set and remove. A limit that was set here stays.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use chronik_access::{EntityKind, Limit, QuotaEntity, QuotaKey, Quotas};
use chronik_meta::{Image, Link, SECURITY_NAME_BYTES_MAX};
use chronik_status::{LinkNotice, LinkSyncStatus};

use crate::source::printable;

/// An entity and its changed limits; `None` removes one.
pub(super) type QuotaSyncChange = (QuotaEntity, Vec<(QuotaKey, Option<Limit>)>);

pub(super) fn plan_quotas(
    image: &Image,
    link: &Link,
    source: Vec<(QuotaEntity, Quotas)>,
    status: &mut LinkSyncStatus,
) -> Vec<QuotaSyncChange> {
    let source = BTreeMap::from_iter(source);
    let entities: BTreeSet<&QuotaEntity> = source.keys().chain(link.synced.quotas().keys()).collect();
    let mut plan = Vec::new();
    for entity in entities {
        let (mut changes, mut follows) = (Vec::new(), false);
        for &key in QuotaKey::ALL {
            let [new, synced, local] =
                [source.get(entity), link.synced.quotas().get(entity), image.security().quotas().get(entity)]
                    .map(|quotas| quotas?.get(&key).copied());
            let cause = match new {
                Some(limit) if !is_valid(entity, key, limit) => "it is not valid here",
                Some(_) if local != synced && local != new => "it was set or removed here",
                _ => {
                    follows |= new.is_some();
                    // An equal local limit must not become the link's, or it would be removed with the source's.
                    if new != synced && (local == synced || new.is_none()) {
                        changes.push((key, new));
                    }
                    continue;
                }
            };
            let what = format!("{key} of {} is not synced, because {cause}", describe_entity(entity));
            status.note(LinkNotice::new(what, "change it with `chronik quota set`"));
        }
        status.count += u64::from(follows);
        if !changes.is_empty() {
            plan.push((entity.clone(), changes));
        }
    }
    plan
}

fn is_valid(entity: &QuotaEntity, key: QuotaKey, limit: Limit) -> bool {
    let is_for_address = key == QuotaKey::ConnectionCreationRate;
    let fits_entity = match entity.get(&EntityKind::Ip) {
        Some(address) => {
            is_for_address
                && entity.len() == 1
                && address.as_ref().is_none_or(|text| text.parse::<IpAddr>().is_ok())
        }
        None => !is_for_address,
    };
    fits_entity
        && f64::from(limit) > 0.0
        && entity.values().flatten().all(|name| (1..=SECURITY_NAME_BYTES_MAX).contains(&name.len()))
}

pub(super) fn describe_entity(entity: &QuotaEntity) -> String {
    let parts = entity
        .iter()
        .map(|(kind, name)| format!("{kind} {}", printable(name.as_deref().unwrap_or("(default)"))));
    parts.collect::<Vec<_>>().join(", ")
}

#[cfg(test)]
mod tests {
    use chronik_meta::{Command, LinkCommand};

    use super::*;
    use crate::testing::{LINK, linked_image};

    const KEY: QuotaKey = QuotaKey::ProducerByteRate;

    fn user() -> QuotaEntity {
        [(EntityKind::User, Some("a".to_owned()))].into()
    }

    /// Applies a plan, and returns the local limit with the numbers of changes and notices.
    fn sync(image: &mut Image, limit: Option<f64>) -> (Option<f64>, usize, usize) {
        let source = Vec::from_iter(limit.map(|limit| (user(), Quotas::from([(KEY, limit.into())]))));
        let mut status = LinkSyncStatus::default();
        let plan = plan_quotas(image, image.link("old").unwrap(), source, &mut status);
        let count = plan.len();
        for (entity, changes) in plan {
            image.apply(&LinkCommand::SyncQuotas { link: LINK, entity, changes }.into());
        }
        (
            image.security().quotas().get(&user()).map(|quotas| quotas[&KEY].into()),
            count,
            status.notices.len(),
        )
    }

    #[test]
    fn valid_changes_and_removals_follow() {
        let mut image = linked_image();
        assert_eq!(sync(&mut image, Some(5.0)), (Some(5.0), 1, 0));
        assert_eq!(sync(&mut image, Some(5.0)), (Some(5.0), 0, 0));
        assert_eq!(sync(&mut image, Some(0.0)), (Some(5.0), 0, 1));
        assert_eq!(sync(&mut image, Some(7.0)), (Some(7.0), 1, 0));
        assert_eq!(sync(&mut image, None), (None, 1, 0));
    }

    #[test]
    fn a_local_limit_stays_even_if_the_source_had_the_same() {
        let mut image = linked_image();
        image.apply(&Command::AlterQuotas { entity: user(), changes: vec![(KEY, Some(Limit::from(5.0)))] });
        for (limit, notices) in [(Some(5.0), 0), (Some(7.0), 1), (None, 0)] {
            assert_eq!(sync(&mut image, limit), (Some(5.0), 0, notices));
        }
    }
}
