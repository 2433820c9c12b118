//! Reads the source's ACLs and quotas, and commits and audits their changes. Both end once all of the link's topics are
//! promoted, so that retiring the source does not affect this cluster's clients.

use chronik_access::{Acl, CLUSTER_NAME, Operation, ResourceKind};
use chronik_base::ErrorCode;
use chronik_config::SecurityMode;
use chronik_meta::{Link, LinkCommand, MetaError};
use chronik_status::{LinkNotice, LinkSyncKind, LinkSyncStatus};

use super::acl_plan::{AclSyncPlan, describe_acl, plan_acls};
use super::limits::{limit_acls, limit_quotas};
use super::quota_plan::{QuotaSyncChange, describe_entity, plan_quotas};
use crate::context::LinkContext;
use crate::source::{Source, SourceErrorKind, SourceListing, SourceResult};

/// The number of ACLs in one metadata command.
const ACLS_PER_COMMAND: usize = 250;

pub(crate) async fn sync_acls(context: &LinkContext, link: &Link, source: &Source) -> LinkSyncStatus {
    if is_promoted(context, link) {
        return LinkSyncStatus::new(LinkSyncKind::Acls);
    }
    let (plan, mut status) = compare_acls(context, link, source).await;
    if let Err(error) = commit_acls(context, link, plan).await {
        status.error = Some(format!("failed to store the source's ACLs: {error}"));
    }
    status
}

pub(crate) async fn sync_quotas(context: &LinkContext, link: &Link, source: &Source) -> LinkSyncStatus {
    if is_promoted(context, link) {
        return LinkSyncStatus::new(LinkSyncKind::Quotas);
    }
    let (plan, mut status) = compare_quotas(context, link, source).await;
    if let Err(error) = commit_quotas(context, link, plan).await {
        status.error = Some(format!("failed to store the source's quotas: {error}"));
    }
    status
}

fn is_promoted(context: &LinkContext, link: &Link) -> bool {
    context.metadata.image().is_link_promoted(link.id)
}

pub(super) async fn compare_acls(
    context: &LinkContext,
    link: &Link,
    source: &Source,
) -> (AclSyncPlan, LinkSyncStatus) {
    let mut status = LinkSyncStatus::new(LinkSyncKind::Acls);
    let Some(bindings) = entries(source.acls().await, "ACLs", &mut status) else {
        return (AclSyncPlan::default(), status);
    };
    if !bindings.is_empty() {
        note_enforcement(context, &mut status);
    }
    let image = context.metadata.image();
    let mut plan = plan_acls(&image, link, bindings, &mut status);
    limit_acls(image.security(), &context.settings.now().config, &mut plan, &mut status);
    (plan, status)
}

pub(super) async fn compare_quotas(
    context: &LinkContext,
    link: &Link,
    source: &Source,
) -> (Vec<QuotaSyncChange>, LinkSyncStatus) {
    let mut status = LinkSyncStatus::new(LinkSyncKind::Quotas);
    let Some(quotas) = entries(source.quotas().await, "quotas", &mut status) else {
        return (Vec::new(), status);
    };
    let image = context.metadata.image();
    let plan = plan_quotas(&image, link, quotas, &mut status);
    (limit_quotas(image.security(), &context.settings.now().config, plan, &mut status), status)
}

/// Returns the source's entries; `None` if they are unknown, so that nothing may be removed.
fn entries<T>(
    listing: SourceResult<SourceListing<T>>,
    name: &str,
    status: &mut LinkSyncStatus,
) -> Option<Vec<T>> {
    match listing {
        Ok(SourceListing { items, unsupported }) => {
            for entry in unsupported {
                status.note(LinkNotice::new(format!("Chronik cannot store {entry}"), ""));
            }
            return Some(items);
        }
        Err(error) if error.code() == Some(ErrorCode::SecurityDisabled) => {
            status.note(LinkNotice::new("the source has no authorizer, and so no ACLs", ""))
        }
        Err(error) if error.kind() == SourceErrorKind::Unsupported => status
            .note(LinkNotice::new(format!("the source cannot list its {name}"), "set them here yourself")),
        Err(error) => status.error = Some(error.to_string()),
    }
    None
}

/// Warns if ACLs have less, or more, effect in this cluster than an operator may expect.
fn note_enforcement(context: &LinkContext, status: &mut LinkSyncStatus) {
    let config = &context.settings.fixed;
    if config.authorizer_class_name.is_none() && config.security != SecurityMode::Required {
        status.note(LinkNotice::new(
            "this cluster does not apply ACLs to clients that need not authenticate",
            "set authorizer.class.name=acl",
        ));
    }
    if config.allow_everyone_if_no_acl_found {
        status.note(LinkNotice::new(
            "with allow.everyone.if.no.acl.found, a resource's first synced ACL closes it to all other principals, \
             and the removal of its last one opens it",
            "grant this cluster's own clients access with `chronik acl allow`",
        ));
    }
}

async fn commit_acls(context: &LinkContext, link: &Link, plan: AclSyncPlan) -> Result<(), MetaError> {
    for acls in plan.added.chunks(ACLS_PER_COMMAND) {
        context
            .commit(LinkCommand::SyncAcls { link: link.id, added: acls.to_vec(), removed: Vec::new() })
            .await?;
        audit_acls(context, link, "added", acls);
    }
    for acls in plan.removed.chunks(ACLS_PER_COMMAND) {
        context
            .commit(LinkCommand::SyncAcls { link: link.id, added: Vec::new(), removed: acls.to_vec() })
            .await?;
        audit_acls(context, link, "removed", acls);
    }
    Ok(())
}

fn audit_acls(context: &LinkContext, link: &Link, change: &str, acls: &[Acl]) {
    for acl in acls {
        let what = format!("link {} {change} the ACL: {}", link.name, describe_acl(acl));
        context.broker.audit(Operation::Alter, ResourceKind::Cluster, CLUSTER_NAME, what);
    }
}

async fn commit_quotas(
    context: &LinkContext,
    link: &Link,
    plan: Vec<QuotaSyncChange>,
) -> Result<(), MetaError> {
    for (entity, changes) in plan {
        let limits: Vec<String> = changes
            .iter()
            .map(|(key, limit)| match limit {
                Some(limit) => format!("{key}={}", f64::from(*limit)),
                None => format!("{key} removed at the source"),
            })
            .collect();
        let what = format!("link {} synced {}: {}", link.name, describe_entity(&entity), limits.join(", "));
        context.commit(LinkCommand::SyncQuotas { link: link.id, entity, changes }).await?;
        context.broker.audit(Operation::AlterConfigs, ResourceKind::Cluster, CLUSTER_NAME, what);
    }
    Ok(())
}
