//! The access page: lists and edits users, user groups, ACLs and quotas.

use std::collections::BTreeMap;

use chronik_access::{
    CLUSTER_NAME, Operation as Right, Pattern, Permission, Principal, ResourceKind, ScramMechanism,
};
use chronik_client::{AclBinding, AclBindingFilter, ClientError, ScramUsers, Secret};
use chronik_http::axum::extract::State;
use chronik_http::axum::http::StatusCode;
use chronik_http::axum::response::Response;
use chronik_http::{ApiError, Requester, Routes};
use chronik_rest::client_of;
use chronik_status::UserGroup;
use maud::{Html, html};

use crate::access_forms::{KINDS, PATH, exact_field, exact_value};
use crate::form::{Form, bad, go_to};
use crate::operations::{page, page_form};
use crate::page::{ConsolePage, MenuSection, PageError, confirm, may_with_cluster, sees_cluster, wrapping};
use crate::state::SharedConsole;

pub(crate) fn add(routes: Routes<SharedConsole>) -> Routes<SharedConsole> {
    routes
        .add(page(PATH, "console_access").for_authenticated(), show)
        .add(page_form("/console/access/rules", "console_create_acl"), create_acl)
        .add(page_form("/console/access/rules/delete", "console_delete_acl"), delete_acl)
        .add(page_form("/console/access/users", "console_set_password"), set_password)
        .add(page_form("/console/access/users/delete", "console_delete_user"), delete_user)
}

async fn show(State(console): State<SharedConsole>, requester: Requester) -> Result<ConsolePage, PageError> {
    let client = client_of(&requester);
    let users = refused_as_none(client.users().await)?;
    let acls = refused_as_none(client.acls(&[AclBindingFilter::default()]).await)?;
    let quotas = refused_as_none(client.quotas().await)?;
    let groups = match sees_cluster(&requester, Right::Describe) {
        true => Some(console.node.user_groups().await?.groups),
        false => None,
    };
    let may_alter = may_with_cluster(&requester, Right::Alter);
    let body = html! {
        h1 { "Access" }
        @if !requester.is_authentication_enabled {
            p.hint { "Authentication is disabled on this node, so ACLs are not enforced. See " code { "docs/guides/security.md" } " to secure it." }
        }
        h2 { "Users" }
        @match &users {
            None => { p { "You are not authorized to view users." } }
            Some(users) => { (users_of(users, groups.as_deref().unwrap_or_default(), requester.principal.name(), may_alter)) }
        }
        h2 { "User groups" }
        @match &groups {
            None => { p { "You are not authorized to view user groups." } }
            Some(groups) => { (crate::user_groups::section(groups, may_alter)) }
        }
        h2 { "ACLs" }
        @match &acls {
            None if !requester.is_authentication_enabled => { p { "There are no ACLs while authentication is disabled." } }
            None => { p { "You are not authorized to view ACLs." } }
            Some(acls) => { (rules_of(acls, may_alter)) }
        }
        details {
            summary { "Explain why an operation is allowed or denied" }
            (crate::user_groups::explain_form(&requester, &Form::default()))
        }
        h2 { "Quotas" }
        @match &quotas {
            None => { p { "You are not authorized to view quotas." } }
            Some(quotas) => { (crate::quotas::section(quotas, may_with_cluster(&requester, Right::AlterConfigs))) }
        }
    };
    Ok(ConsolePage::new(&requester, MenuSection::Access, "Access", body))
}

fn refused_as_none<T>(response: Result<T, ClientError>) -> Result<Option<T>, ClientError> {
    match response {
        Err(ClientError::Refused { .. }) => Ok(None),
        other => other.map(Some),
    }
}

fn users_of(users: &ScramUsers, groups: &[UserGroup], own: &str, may_alter: bool) -> Html {
    let mut groups_of: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    for group in groups {
        for user in group.members.iter().filter_map(|member| member.strip_prefix("User:")) {
            groups_of.entry(user).or_default().push(&group.name);
        }
    }
    html! {
        @if users.is_empty() { p { "No users have a password yet." } }
        @else {
            div.scroll {
                table.sortable {
                    thead { tr { th { "User" } th { "Mechanisms" } @if !groups.is_empty() { th { "Groups" } } @if may_alter { td {} } } }
                    tbody {
                        @for (user, mechanisms) in users {
                            tr {
                                th scope="row" { (wrapping(user)) }
                                td { (mechanisms.keys().map(|one| one.name()).collect::<Vec<_>>().join(", ")) }
                                @if !groups.is_empty() { td { @if let Some(names) = groups_of.get(user.as_str()) { (wrapping(names.join(", "))) } } }
                                @if may_alter { td.row-end { (user_deletion(user, user == own)) } }
                            }
                        }
                    }
                }
            }
        }
        @if may_alter {
            details {
                summary { "Add a user or change a password" }
                form.fields method="post" action="/console/access/users" data-command="chronik user create {name}" {
                    label { "User " input name="name" required autocomplete="off" autocapitalize="none"; }
                    label { "New password " input name="password" type="password" required autocomplete="new-password"; }
                    button { "Set password" }
                }
            }
        }
    }
}

fn user_deletion(user: &str, is_own: bool) -> Html {
    let consequence = match is_own {
        true => {
            "This is your own user: your session will end, and you will not be able to authenticate again."
                .to_owned()
        }
        false => {
            format!(
                "{user} will no longer be able to authenticate with a password. The user's ACLs, quotas and group memberships will remain, and will apply to a new user of that name."
            )
        }
    };
    let form = html! {
        form method="post" action="/console/access/users/delete" {
            (exact_field("name", user))
            button.danger { "Delete " (user) }
        }
    };
    confirm("Delete", &consequence, form)
}

fn rules_of(acls: &[AclBinding], may_alter: bool) -> Html {
    html! {
        @if acls.is_empty() { p { "There are no ACLs." } }
        @else {
            div.bar { label { "Filter " input type="search" data-filter="rules" placeholder="principal, operation or resource"; } }
            (acl_table(acls, may_alter))
        }
        @if may_alter { (new_rule()) }
    }
}

pub(crate) fn acl_table(acls: &[AclBinding], may_alter: bool) -> Html {
    html! {
        div.scroll {
            table.sortable #rules {
                thead { tr { th { "Principal" } th { "Permission" } th { "Operation" } th { "Resource" } th { "Host" } @if may_alter { td {} } } }
                tbody {
                    @for acl in acls {
                        tr data-name={ (acl.principal) " " (acl.operation) " " (acl.resource()) } {
                            th scope="row" { (wrapping(&acl.principal)) }
                            td { @if acl.permission == Permission::Allow { span.good { "Allow" } } @else { span.failing { "Deny" } } }
                            td { (acl.operation) }
                            td { (wrapping(acl.resource())) @if let Some(mistake) = acl.stored_mistake() { p.hint { (mistake) } } }
                            td { (acl.host) }
                            @if may_alter { td.row-end { (removal_of(acl)) } }
                        }
                    }
                }
            }
        }
    }
}

fn removal_of(acl: &AclBinding) -> Html {
    let fields = [
        ("permission", acl.permission.code().to_string()),
        ("principal", acl.principal.clone()),
        ("operation", acl.operation.name().to_owned()),
        ("kind", acl.kind.code().to_string()),
        ("pattern", acl.pattern.code().to_string()),
        ("resource", acl.pattern.name().to_owned()),
        ("host", acl.host.clone()),
    ];
    let AclBinding { principal, operation, .. } = acl;
    let consequence = match acl.permission {
        Permission::Allow => {
            format!("{principal} will lose {operation} on {}, unless another ACL allows it.", acl.resource())
        }
        Permission::Deny => {
            format!("{principal} will gain {operation} on {} where another ACL allows it.", acl.resource())
        }
    };
    let form = html! {
        form method="post" action="/console/access/rules/delete" {
            @for (name, value) in fields { (exact_field(name, &value)) }
            button.danger { "Remove the ACL" }
        }
    };
    confirm("Remove", &consequence, form)
}

fn new_rule() -> Html {
    html! {
        details {
            summary { "New ACL" }
            form.fields method="post" action="/console/access/rules"
                data-command="chronik acl {permission} {principal} {operation} --{kind} {resource} --{literal}" {
                label { "Principal " input name="principal" required placeholder="User:alice or Group:ops" autocomplete="off" autocapitalize="none"; }
                label { "Permission " select name="permission" { option value="allow" { "Allow" } option value="deny" { "Deny" } } }
                label { "Operation " select name="operation" {
                    @for right in Right::ALL { option value=(right.name()) { (right.name()) } }
                } }
                label { "Resource type " select name="kind" { @for (_, name) in KINDS { option value=(name) { (name) } } } }
                label { "Resource name (orders* matches a prefix) " input name="resource" autocomplete="off"; }
                label.choice { input type="checkbox" name="literal" value="literal"; " Literal (exactly as written)" }
                button { "Add" }
            }
        }
    }
}

fn right_of(name: &str) -> Result<Right, PageError> {
    let found = Right::ALL.iter().copied().find(|right| right.name() == name);
    Ok(found.ok_or_else(|| bad(format!("unknown operation {name:?}")))?)
}

async fn create_acl(requester: Requester, form: Form) -> Result<Response, PageError> {
    let principal: Principal = form
        .needed("principal")?
        .parse()
        .map(Principal::with_group_spelling)
        .map_err(|_| bad("invalid principal: expected User:NAME or Group:NAME".to_owned()))?;
    let kind = form.needed("kind")?;
    let kind = KINDS.into_iter().find(|(_, name)| *name == kind).map(|(kind, _)| kind);
    let kind = kind.ok_or_else(|| bad("unknown resource type".to_owned()))?;
    let is_literal = form.text("literal").is_some();
    let pattern = match kind {
        ResourceKind::Cluster => Pattern::Literal(CLUSTER_NAME.to_owned()),
        _ if is_literal => Pattern::Literal(form.needed("resource")?.to_owned()),
        _ => Pattern::from_shorthand(form.needed("resource")?),
    };
    let acl = AclBinding {
        permission: if form.text("permission") == Some("deny") {
            Permission::Deny
        } else {
            Permission::Allow
        },
        principal: principal.to_string(),
        operation: right_of(form.needed("operation")?)?,
        kind,
        pattern,
        host: "*".to_owned(),
    };
    if let Some(mistake) = acl.mistake().filter(|_| !is_literal) {
        return Err(bad(format!("{mistake}. If you mean exactly this, select Literal")).into());
    }
    first(client_of(&requester).create_acls(vec![acl]).await?.rejections)
}

async fn delete_acl(requester: Requester, form: Form) -> Result<Response, PageError> {
    let code = |name: &str| Ok::<i8, PageError>(form.number(name)?.unwrap_or_default());
    let name = exact_value(&form, "resource")?;
    let is_prefixed = code("pattern")? == Pattern::PREFIXED;
    let kind = ResourceKind::from_code(code("kind")?)
        .ok_or_else(|| bad("the resource type is missing".to_owned()))?;
    let is_allowed = code("permission")? == Permission::Allow.code();
    let acl = AclBinding {
        permission: if is_allowed { Permission::Allow } else { Permission::Deny },
        principal: exact_value(&form, "principal")?,
        operation: right_of(form.needed("operation")?)?,
        kind,
        pattern: if is_prefixed { Pattern::Prefixed(name) } else { Pattern::Literal(name) },
        host: exact_value(&form, "host")?,
    };
    let filter = acl.as_filter();
    // A filter without a principal would match the same ACL of every principal.
    if filter.principal.is_none() {
        return Err(bad(format!("invalid principal {:?}: expected User:NAME", acl.principal)).into());
    }
    first(client_of(&requester).delete_acls(&[filter]).await?.rejections)
}

/// Redirects back to the page, or returns the first error.
fn first(rejections: Vec<ClientError>) -> Result<Response, PageError> {
    match rejections.into_iter().next() {
        Some(refusal) => Err(refusal.into()),
        None => Ok(go_to(PATH)),
    }
}

async fn set_password(requester: Requester, form: Form) -> Result<Response, PageError> {
    let password = Secret::from(form.raw("password").unwrap_or_default());
    if password.expose().is_empty() {
        return Err(bad("password is required".to_owned()).into());
    }
    let name = form.needed("name")?;
    if name.contains(char::is_control) {
        return Err(bad("the user name must not contain control characters".to_owned()).into());
    }
    client_of(&requester).set_password(name, &password).await?;
    Ok(go_to(PATH))
}

async fn delete_user(requester: Requester, form: Form) -> Result<Response, PageError> {
    let (client, name) = (client_of(&requester), exact_value(&form, "name")?);
    let mechanisms = if sees_cluster(&requester, Right::Describe) {
        let missing =
            || ApiError::new(StatusCode::NOT_FOUND, "not_found", format!("user {name:?} does not exist"));
        client.users().await?.remove(&name).ok_or_else(missing)?.into_keys().collect()
    } else {
        // The broker authorizes the deletion itself, so that the audit log names the user.
        ScramMechanism::ALL.to_vec()
    };
    client.delete_user(&name, mechanisms).await?;
    Ok(go_to(PATH))
}
