//! The user groups of the access page, and the explanation of an authorization.

use chronik_access::{Operation as Right, Principal, parse_local_group, parse_member, parse_new_member};
use chronik_http::axum::Extension;
use chronik_http::axum::extract::{RawQuery, State};
use chronik_http::{AuditDetail, HttpPeer, Requester, Routes};
use chronik_status::{AclExplainRequest, AclExplanation, UserGroup, UserGroupChanges};
use maud::{Html, html};

use crate::access_forms::{KINDS, PATH, exact_field, exact_value};
use crate::failure::inline_message;
use crate::form::{Form, bad, go_to};
use crate::links::AuditedRedirect;
use crate::operations::{direct_form, page};
use crate::page::{ConsolePage, MenuSection, PageError, confirm, error, sees_cluster, wrapping};
use crate::state::SharedConsole;
use crate::values::number;

const ADD_PATH: &str = "/console/access/members";
const REMOVE_PATH: &str = "/console/access/members/delete";
const DELETE_PATH: &str = "/console/access/user-groups/delete";
const EXPLAIN_PATH: &str = "/console/access/explain";

/// The most members that a group's row names.
const MEMBERS_SHOWN_MAX: usize = 100;

pub(crate) fn add(routes: Routes<SharedConsole>) -> Routes<SharedConsole> {
    routes
        .add(direct_form(ADD_PATH, "console_add_member"), add_member)
        .add(direct_form(REMOVE_PATH, "console_remove_member"), remove_member)
        .add(direct_form(DELETE_PATH, "console_delete_user_group"), delete_group)
        .add(page(EXPLAIN_PATH, "console_explain_acl").for_authenticated(), explain)
}

/// Renders the groups and their forms.
pub(crate) fn section(groups: &[UserGroup], may_alter: bool) -> Html {
    html! {
        @if groups.is_empty() { p { "There are no local groups. An ACL for " code { "Group:NAME" } " applies to the members of a group." } }
        @else {
            div.scroll { table.sortable #user-groups {
                thead { tr { th { "Group" } th { "Members" } @if may_alter { td {} } } }
                tbody { @for group in groups { tr {
                    th scope="row" { (wrapping(&group.name)) }
                    td { (members(&group.members)) }
                    @if may_alter { td.row-end { (deletion(&group.name)) } }
                } } }
            } }
            p.hint { "Groups that tokens claim are not listed." }
        }
        @if may_alter {
            (member_form("Add a member to a group", ADD_PATH, "add", "Add member"))
            @if !groups.is_empty() { (member_form("Remove a member from a group", REMOVE_PATH, "remove", "Remove member")) }
        }
    }
}

fn members(all: &[String]) -> Html {
    let (shown, others) = all.split_at(all.len().min(MEMBERS_SHOWN_MAX));
    html! {
        (wrapping(shown.join(", ")))
        @if !others.is_empty() { " and " (number(others.len() as u64)) " more, which " code { "chronik user group describe" } " lists" }
    }
}

fn deletion(name: &str) -> Html {
    let form = html! {
        form method="post" action=(DELETE_PATH) { (exact_field("group", name)) button.danger { "Delete " (name) } }
    };
    let consequence = format!(
        "All members will be removed, so the allows and the denials of Group:{name} will no longer apply to them. The ACLs will remain."
    );
    confirm("Delete", &consequence, form)
}

fn member_form(summary: &str, path: &str, verb: &str, button: &str) -> Html {
    html! {
        details {
            summary { (summary) }
            form.fields method="post" action=(path) data-command={ "chronik user group " (verb) " {group} {member}" } {
                label { "Group " input name="group" required autocomplete="off" autocapitalize="none"; }
                label { "Member " input name="member" required placeholder="alice" autocomplete="off" autocapitalize="none"; }
                button { (button) }
            }
        }
    }
}

/// Returns the group and the user of a member form.
fn membership(
    form: &Form,
    parse: fn(&str) -> Result<Principal, String>,
) -> Result<(&str, String), PageError> {
    let group = parse_local_group(form.needed("group")?).map_err(bad)?;
    Ok((group, parse(form.needed("member")?).map_err(bad)?.to_string()))
}

async fn add_member(State(console): State<SharedConsole>, form: Form) -> Result<AuditedRedirect, PageError> {
    let (group, user) = membership(&form, parse_new_member)?;
    let detail = AuditDetail::This(format!("add {user} to user group {group}"));
    let changes = UserGroupChanges { add: vec![user], ..UserGroupChanges::default() };
    let outcome = console.node.alter_user_group(group.to_owned(), changes).await;
    Ok((Extension(detail), outcome.map(|_| go_to(PATH)).map_err(PageError::from)))
}

async fn remove_member(
    State(console): State<SharedConsole>,
    form: Form,
) -> Result<AuditedRedirect, PageError> {
    let (group, user) = membership(&form, parse_member)?;
    let detail = AuditDetail::This(format!("remove {user} from user group {group}"));
    let missing = bad(format!("{user} is not a member of {group}: check both names"));
    let changes = UserGroupChanges { remove: vec![user], ..UserGroupChanges::default() };
    let outcome = console.node.alter_user_group(group.to_owned(), changes).await;
    let outcome =
        outcome.and_then(|outcome| if outcome.removed.is_empty() { Err(missing) } else { Ok(go_to(PATH)) });
    Ok((Extension(detail), outcome.map_err(PageError::from)))
}

async fn delete_group(
    State(console): State<SharedConsole>,
    form: Form,
) -> Result<AuditedRedirect, PageError> {
    let name = exact_value(&form, "group")?;
    let detail = AuditDetail::This(format!("delete user group {name}"));
    let outcome = console.node.delete_user_group(name).await;
    Ok((Extension(detail), outcome.map(|()| go_to(PATH)).map_err(PageError::from)))
}

/// Renders the form for an explanation, with the values of `form`.
pub(crate) fn explain_form(requester: &Requester, form: &Form) -> Html {
    let own = requester.principal.to_string();
    let rights = Right::ALL.iter().filter(|right| **right != Right::Everything);
    html! {
        form.fields method="get" action=(EXPLAIN_PATH) {
            label { "User " input name="user" required value=(form.text("user").unwrap_or(&own)) autocomplete="off" autocapitalize="none"; }
            label { "Operation " select name="operation" {
                @for right in rights { option selected[form.text("operation") == Some(right.name())] { (right.name()) } }
            } }
            label { "Resource type " select name="kind" {
                @for (_, name) in KINDS { option selected[form.text("kind") == Some(name)] { (name) } }
            } }
            label { "Resource name " input name="resource" value=[form.text("resource")] autocomplete="off" autocapitalize="none"; }
            label { "Client address " input name="host" value=[form.text("host")] placeholder="yours" autocomplete="off"; }
            @if sees_cluster(requester, Right::Describe) {
                label { "Claimed groups, one per line " textarea name="claimed" rows="2" { (form.text("claimed").unwrap_or_default()) } }
            }
            button { "Explain" }
        }
    }
}

async fn explain(
    State(console): State<SharedConsole>,
    requester: Requester,
    Extension(caller): Extension<HttpPeer>,
    RawQuery(query): RawQuery,
) -> ConsolePage {
    let form = Form::of_query(query.as_deref().unwrap_or_default());
    let text = |name| form.text(name).unwrap_or_default().to_owned();
    let lines =
        |text: &str| text.lines().map(str::trim).filter(|line| !line.is_empty()).map(str::to_owned).collect();
    let request = AclExplainRequest {
        user: text("user"),
        operation: text("operation"),
        resource_type: text("kind"),
        resource: text("resource"),
        host: form.text("host").map(str::to_owned),
        claimed_groups: form.text("claimed").map(lines),
    };
    let outcome = match request.user.is_empty() {
        true => None,
        false => Some(console.node.explain_acl(requester.clone(), caller.peer.ip(), request).await),
    };
    let body = html! {
        h1 { "Explain access" }
        @match &outcome {
            Some(Ok(explanation)) => { (decision(explanation)) }
            Some(Err(problem)) => { (error(&inline_message(problem))) }
            None => {}
        }
        (explain_form(&requester, &form))
    };
    ConsolePage::new(&requester, MenuSection::Access, "Explain access", body)
}

fn decision(explanation: &AclExplanation) -> Html {
    html! {
        p role="status" {
            @if explanation.allowed { strong.good { "Allowed" } } @else { strong.failing { "Denied" } }
            ": " (wrapping(explanation.verdict()))
        }
        div.scroll { table #explanation { tbody {
            @for (label, text) in explanation.details() { tr { th scope="row" { (label) } td { (wrapping(text)) } } }
        } } }
    }
}
