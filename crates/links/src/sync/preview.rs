//! Reports what a new link would sync, and what would not carry over.

use std::collections::BTreeSet;
use std::time::Duration;

use chronik_meta::Link;
use chronik_status::{LinkNotice, LinkSyncKind, LinkSyncStatus};
use tokio::time::timeout;

use super::access::{compare_acls, compare_quotas};
use super::offset_plan::SelectedGroups;
use super::visibility::hidden_groups;
use crate::context::LinkContext;
use crate::source::{Source, printable};

/// The number of SCRAM users that a notice names.
const USERS_SHOWN: usize = 10;
/// How long the preview of a sync may wait for the source.
const SYNC_TIMEOUT: Duration = Duration::from_secs(30);
/// The same for a check that only adds a notice.
const NOTICE_TIMEOUT: Duration = Duration::from_secs(10);

/// Previews the offsets, ACLs and quotas of a link that will mirror `topics`, whether it syncs them or not.
pub(crate) async fn dry_run(
    context: &LinkContext,
    link: &Link,
    source: &Source,
    topics: &BTreeSet<String>,
) -> Vec<LinkSyncStatus> {
    let settings = &link.settings;
    let offsets = Box::pin(preview_offsets(link, source, topics));
    let acls = Box::pin(async { compare_acls(context, link, source).await.1 });
    let quotas = Box::pin(async { compare_quotas(context, link, source).await.1 });
    let (offsets, mut acls, quotas, users) = tokio::join!(
        preview(LinkSyncKind::Offsets, settings.syncs_offsets, "groups with offsets", offsets),
        preview(LinkSyncKind::Acls, settings.syncs_acls, "ACLs", acls),
        preview(LinkSyncKind::Quotas, settings.syncs_quotas, "quota entities", quotas),
        timeout(NOTICE_TIMEOUT, Box::pin(source.scram_users())),
    );
    let users = match users {
        Ok(Ok(users)) => list_users(&users),
        _ => "the source does not list its users".to_owned(),
    };
    if !users.is_empty() {
        acls.note(LinkNotice::new(
            format!("SCRAM passwords cannot be copied ({users})"),
            "create the users with `chronik user create`",
        ));
    }
    vec![offsets, acls, quotas]
}

/// Runs one check with its own timeout, so that it cannot fail the others.
async fn preview(
    kind: LinkSyncKind,
    is_on: bool,
    entries: &str,
    check: impl Future<Output = LinkSyncStatus>,
) -> LinkSyncStatus {
    let limit = if is_on { SYNC_TIMEOUT } else { NOTICE_TIMEOUT };
    let status = timeout(limit, check).await.unwrap_or_else(|_| {
        let error = format!(
            "the source did not list its {entries} within {} s: check its logs, and that this node can reach \
             all its brokers",
            limit.as_secs()
        );
        LinkSyncStatus::failed(kind, error)
    });
    unless_off(is_on, status, entries)
}

async fn preview_offsets(link: &Link, source: &Source, topics: &BTreeSet<String>) -> LinkSyncStatus {
    let mut status = LinkSyncStatus::new(LinkSyncKind::Offsets);
    match hidden_groups(link, source).await {
        Ok(notice) => status.error = notice.map(|notice| notice.to_string()),
        Err(error) => return LinkSyncStatus::failed(LinkSyncKind::Offsets, error),
    }
    let groups = match source.list_groups().await {
        Ok(list) => SelectedGroups::new(link, list, &mut status),
        Err(error) => return LinkSyncStatus::failed(LinkSyncKind::Offsets, error),
    };
    for (id, commits) in groups.offsets(source, false).await {
        match commits {
            Ok(commits) if commits.keys().any(|key| topics.contains(&*key.topic)) => {
                status.count += 1;
                if let Some(other) = commits.keys().find(|key| !topics.contains(&*key.topic)) {
                    status.note(LinkNotice::new(
                        format!(
                            "group {} also has offsets in {}, which is not mirrored",
                            printable(&id),
                            other.topic
                        ),
                        "a group moves as a whole, so mirror all topics that it still reads",
                    ));
                }
            }
            Ok(_) => {}
            Err(error) => status.error = Some(error.to_string()),
        }
    }
    status
}

/// Reduces the preview of a sync that is switched off to one notice. Its failure is no error.
fn unless_off(is_on: bool, preview: LinkSyncStatus, entries: &str) -> LinkSyncStatus {
    if is_on {
        return preview;
    }
    let mut status = LinkSyncStatus::new(preview.kind);
    let count = match (preview.error, preview.count) {
        (Some(_), _) => "an unknown number".to_owned(),
        (None, 0) => return status,
        (None, count) => count.to_string(),
    };
    let what = format!("{entries} are not synced, and the source has {count}");
    status.note(LinkNotice::new(what, format!("to sync them, pass --sync-{}", preview.kind.name())));
    status
}

fn list_users(users: &[String]) -> String {
    let mut names: Vec<String> = users.iter().take(USERS_SHOWN).map(|user| printable(user)).collect();
    if users.len() > USERS_SHOWN {
        names.push(format!("and {} more", users.len() - USERS_SHOWN));
    }
    names.join(", ")
}

#[cfg(test)]
mod tests {
    use std::future::pending;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_check_without_a_response_fails_only_a_sync_that_is_on() {
        let on = preview(LinkSyncKind::Acls, true, "ACLs", pending()).await;
        assert!(on.error.unwrap().starts_with("the source did not list its ACLs within 30 s"));
        let off = preview(LinkSyncKind::Acls, false, "ACLs", pending()).await;
        assert_eq!(
            (off.error, &*off.notices[0].what),
            (None, "ACLs are not synced, and the source has an unknown number")
        );
    }
}
