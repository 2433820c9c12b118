//! Reports what a new link would sync, and what would not carry over.

use std::collections::BTreeSet;

use chronik_meta::Link;
use chronik_status::{LinkNotice, LinkSyncKind, LinkSyncStatus};

use super::access::{compare_acls, compare_quotas};
use super::offset_plan::select_groups;
use super::visibility::hidden_groups;
use crate::context::LinkContext;
use crate::source::{Source, printable};

/// The number of SCRAM users that a notice names.
const USERS_SHOWN: usize = 10;

/// Previews the offsets, ACLs and quotas of a link that will mirror `topics`, whether it syncs them or not.
pub(crate) async fn dry_run(
    context: &LinkContext,
    link: &Link,
    source: &Source,
    topics: &BTreeSet<String>,
) -> Vec<LinkSyncStatus> {
    let offsets = preview_offsets(link, source, topics).await;
    let (_, acls) = compare_acls(context, link, source).await;
    let (_, quotas) = compare_quotas(context, link, source).await;
    let mut acls = unless_off(link.settings.syncs_acls, acls, "ACLs");
    let users = match source.scram_users().await {
        Ok(users) => list_users(&users),
        Err(_) => "the source does not list its users".to_owned(),
    };
    if !users.is_empty() {
        acls.note(LinkNotice::new(
            format!("SCRAM passwords cannot be copied ({users})"),
            "create the users with `chronik user create`",
        ));
    }
    vec![
        unless_off(link.settings.syncs_offsets, offsets, "groups with offsets"),
        acls,
        unless_off(link.settings.syncs_quotas, quotas, "quota entities"),
    ]
}

async fn preview_offsets(link: &Link, source: &Source, topics: &BTreeSet<String>) -> LinkSyncStatus {
    let mut status = LinkSyncStatus::new(LinkSyncKind::Offsets);
    match hidden_groups(link, source).await {
        Ok(notice) => status.error = notice.map(|notice| notice.to_string()),
        Err(error) => return LinkSyncStatus::failed(LinkSyncKind::Offsets, error),
    }
    let groups = match source.list_groups().await {
        Ok(list) => select_groups(link, list, &mut status),
        Err(error) => return LinkSyncStatus::failed(LinkSyncKind::Offsets, error),
    };
    let ids: Vec<&str> = groups.iter().map(String::as_str).collect();
    for (id, commits) in source.committed_offsets(&ids, false).await {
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
