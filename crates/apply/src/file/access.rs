//! Validates the ACLs, user groups and quotas of a file.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use chronik_access::{
    Acl, CLUSTER_NAME, EntityKind, Limit, Operation, Pattern, Permission, Principal, QuotaEntity, QuotaKey,
    Quotas, ResourceKind, check_new_group, parse_local_group, parse_new_member,
};
use chronik_base::units;
use serde_saphyr::Spanned;

use super::checker::{SpecChecker, check_length};
use super::document::{DeclaredAcls, DeclaredQuotas, DeclaredUserGroup};
use crate::change::entity_text;
use crate::spec::{DEFAULT_ENTITY, GroupMembers};

/// Returns the ACLs, and adds the mistakes of those that are not declared as literal.
pub(super) fn acls(
    checker: &mut SpecChecker<'_>,
    entries: &[Spanned<DeclaredAcls>],
    mistakes: &mut BTreeMap<Acl, String>,
) -> BTreeSet<Acl> {
    let mut acls = BTreeSet::new();
    for entry in entries {
        for acl in checker.check(entry, |checker, _| expand(checker, entry)).into_iter().flatten() {
            if let Some(mistake) = acl.mistake().filter(|_| !entry.value.literal) {
                mistakes.insert(acl.clone(), format!("{}: {mistake}", checker.place(entry)));
            }
            acls.insert(acl);
        }
    }
    acls
}

/// Returns whether an operation has a meaning for a resource type.
pub(super) fn applies(operation: Operation, kind: ResourceKind) -> bool {
    operation == Operation::Everything || kind.operations().contains(&operation)
}

/// Returns an ACL for each operation of an entry and each resource that it applies to, as `chronik acl` does.
fn expand(checker: &mut SpecChecker<'_>, placed: &Spanned<DeclaredAcls>) -> Result<Vec<Acl>, String> {
    let entry = &placed.value;
    let host = entry.host.as_deref().unwrap_or("*");
    check_length(&entry.principal).and(check_length(host))?;
    let principal: Principal = entry
        .principal
        .parse()
        .map_err(|_| format!("invalid principal {:?}: write User:NAME or Group:NAME", entry.principal))?;
    let (resources, mut acls) = (resources(entry)?, Vec::new());
    for (permission, operation) in operations(entry)? {
        // Brokers accept such ACLs, so an export has to be able to declare them.
        let has_no_effect = !resources.iter().any(|(kind, _)| applies(operation, *kind));
        if has_no_effect {
            checker.warn(placed, &format!("{operation} has no effect on these resources"));
        }
        for (kind, pattern) in
            resources.iter().filter(|(kind, _)| has_no_effect || applies(operation, *kind)).cloned()
        {
            check_length(pattern.name())?;
            checker.expand(size_of::<Acl>() + entry.principal.len() + host.len() + pattern.name().len())?;
            let acl = Acl {
                kind,
                pattern,
                principal: principal.clone(),
                host: host.to_owned(),
                operation,
                permission,
            };
            acl.check().map_err(|problem| problem.to_string())?;
            acls.push(acl);
        }
    }
    Ok(acls)
}

fn operations(entry: &DeclaredAcls) -> Result<BTreeSet<(Permission, Operation)>, String> {
    if entry.allow.is_empty() && entry.deny.is_empty() {
        return Err("the ACL has no operation: add one, as in `allow: [read]`".to_owned());
    }
    let allowed = entry.allow.iter().map(|name| Ok((Permission::Allow, operation(name)?)));
    allowed.chain(entry.deny.iter().map(|name| Ok((Permission::Deny, operation(name)?)))).collect()
}

fn operation(name: &str) -> Result<Operation, String> {
    Operation::from_name(name).ok_or_else(|| {
        let names: Vec<&str> = Operation::ALL.iter().map(|one| one.name()).collect();
        format!("unknown operation {name:?}: expected one of {}", names.join(", "))
    })
}

fn resources(entry: &DeclaredAcls) -> Result<Vec<(ResourceKind, Pattern)>, String> {
    if entry.prefixed && !entry.literal {
        return Err("`prefixed` needs `literal: true`: otherwise write a prefix as orders*".to_owned());
    }
    let pattern = |name: &String| match entry.literal {
        true => Pattern::exactly(name, entry.prefixed),
        false => Pattern::from_shorthand(name),
    };
    let named = [
        (ResourceKind::Topic, &entry.topics),
        (ResourceKind::Group, &entry.groups),
        (ResourceKind::TransactionalId, &entry.transactional_ids),
        (ResourceKind::DelegationToken, &entry.delegation_tokens),
        (ResourceKind::User, &entry.users),
    ];
    let named =
        named.into_iter().flat_map(|(kind, names)| names.iter().map(move |name| (kind, pattern(name))));
    let cluster = entry.cluster.then(|| (ResourceKind::Cluster, Pattern::Literal(CLUSTER_NAME.to_owned())));
    let resources: Vec<_> = named.chain(cluster).collect();
    if resources.is_empty() {
        return Err(
            "the ACL has no resource: add one, as in `topics: [orders]` or `cluster: true`".to_owned()
        );
    }
    Ok(resources)
}

pub(super) fn user_groups(
    checker: &mut SpecChecker<'_>,
    entries: &[Spanned<DeclaredUserGroup>],
) -> GroupMembers {
    let (mut groups, mut lines) = (BTreeMap::new(), BTreeMap::new());
    for entry in entries {
        groups.extend(checker.check(entry, |_, group| {
            let name = parse_local_group(&group.name)?.to_owned();
            check_new_group(&name)?;
            if let Some(line) = lines.insert(name.clone(), entry.defined.line()) {
                return Err(format!("user group {name} is already declared in line {line}"));
            }
            let members: Result<BTreeSet<_>, _> =
                group.members.iter().map(|user| parse_new_member(user)).collect();
            Ok((name, members?))
        }));
    }
    groups
}

pub(super) fn quotas(
    checker: &mut SpecChecker<'_>,
    entries: &[Spanned<DeclaredQuotas>],
) -> BTreeMap<QuotaEntity, Quotas> {
    let (mut quotas, mut lines) = (BTreeMap::new(), BTreeMap::new());
    for entry in entries {
        quotas.extend(checker.check(entry, |checker, quota| {
            let entity = entity(quota)?;
            if let Some(line) = lines.insert(entity.clone(), entry.defined.line()) {
                return Err(format!("quota {} is already declared in line {line}", entity_text(&entity)));
            }
            // Brokers accept such names, so an export has to be able to declare them.
            if let Some(name) = quota.user.as_ref().and_then(|user| user.strip_prefix("User:")) {
                checker
                    .warn(entry, &format!("a quota names a user without the principal type: write {name:?}"));
            }
            if entity.values().flatten().any(|name| name == "*") {
                checker
                    .warn(entry, &format!("* is a literal name in a quota: {DEFAULT_ENTITY} applies to all"));
            }
            let limits = quota.limits.iter().filter_map(|(name, value)| {
                checker.check(value, |_, text| {
                    let key = quota_key(name, quota.ip.is_some())?;
                    Ok((key, limit(key, text)?))
                })
            });
            Ok((entity, limits.collect::<Quotas>()))
        }));
    }
    quotas
}

fn entity(entry: &DeclaredQuotas) -> Result<QuotaEntity, String> {
    if entry.ip.is_some() == (entry.user.is_some() || entry.client_id.is_some()) {
        return Err("a quota needs either `ip`, or one or both of `user` and `client_id`".to_owned());
    }
    let mut entity = QuotaEntity::new();
    for (kind, name) in [
        (EntityKind::User, &entry.user),
        (EntityKind::ClientId, &entry.client_id),
        (EntityKind::Ip, &entry.ip),
    ] {
        let Some(name) = name else { continue };
        check_length(name)?;
        let is_default = name == DEFAULT_ENTITY;
        if name.is_empty() || kind == EntityKind::Ip && !is_default && name.parse::<IpAddr>().is_err() {
            return Err(format!("invalid {kind} {name:?}: name one, or write {DEFAULT_ENTITY}"));
        }
        entity.insert(kind, (!is_default).then(|| name.clone()));
    }
    Ok(entity)
}

fn quota_key(name: &str, is_for_ip: bool) -> Result<QuotaKey, String> {
    let keys =
        QuotaKey::ALL.iter().copied().filter(|key| (*key == QuotaKey::ConnectionCreationRate) == is_for_ip);
    keys.clone().find(|key| key.name() == name).ok_or_else(|| {
        format!(
            "unknown limit {name}: this entity has {}",
            keys.map(QuotaKey::name).collect::<Vec<_>>().join(", ")
        )
    })
}

fn limit(key: QuotaKey, text: &str) -> Result<Limit, String> {
    let number = text.trim().parse::<f64>().ok();
    let whole = number.filter(|number| number.fract() == 0.0);
    let (value, expected) = match key {
        QuotaKey::ProducerByteRate | QuotaKey::ConsumerByteRate => {
            let size = || units::bytes(text.trim_end_matches("/s")).map(|bytes| bytes as f64);
            (if number.is_some() { whole } else { size() }, "number of bytes per second, such as 10MiB")
        }
        QuotaKey::ConnectionCreationRate => (whole, "integer"),
        QuotaKey::RequestPercentage | QuotaKey::ControllerMutationRate => (number, "number"),
    };
    let value = value.filter(|value| *value > 0.0);
    value.map(Limit::from).ok_or_else(|| format!("{key} = {text:?}: expected a positive {expected}"))
}
