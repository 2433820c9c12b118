//! The quotas section of the access page.

use chronik_access::{EntityKind, QuotaEntity, QuotaKey, Quotas};
use chronik_http::axum::response::Response;
use chronik_http::{ApiError, Requester, Routes};
use chronik_rest::client_of;
use maud::{Html, html};

use crate::access_forms::PATH;
use crate::form::{Form, bad, go_to};
use crate::operations::page_form;
use crate::page::{PageError, confirm, wrapping};
use crate::state::SharedConsole;
use crate::values::{setting, setting_from};

/// The default entity, for clients without their own quota.
const ALL: &str = "*";

pub(crate) fn add(routes: Routes<SharedConsole>) -> Routes<SharedConsole> {
    routes.add(page_form("/console/access/quotas", "console_set_quota"), set)
}

/// Returns the label of a quota type.
fn words_of(key: QuotaKey) -> &'static str {
    match key {
        QuotaKey::ProducerByteRate => "bytes produced per second",
        QuotaKey::ConsumerByteRate => "bytes fetched per second",
        QuotaKey::RequestPercentage => "percent of one CPU",
        QuotaKey::ControllerMutationRate => "partitions created or deleted per second",
        QuotaKey::ConnectionCreationRate => "new connections per second (per IP address)",
    }
}

/// Returns the form field name and the label of an entity type.
fn field_of(kind: EntityKind) -> (&'static str, &'static str) {
    match kind {
        EntityKind::User => ("user", "User"),
        EntityKind::ClientId => ("client", "Client id"),
        EntityKind::Ip => ("ip", "IP address"),
    }
}

pub(crate) fn section(quotas: &[(QuotaEntity, Quotas)], may_alter: bool) -> Html {
    html! {
        @if quotas.is_empty() { p { "No quotas are set." } }
        @else {
            div.scroll {
                table.sortable #quotas {
                    thead { tr { th { "Entity" } th { "Quota" } th.number { "Limit" } @if may_alter { td {} } } }
                    tbody {
                        @for (entity, quotas) in quotas {
                            @for (key, limit) in quotas {
                                tr {
                                    th scope="row" { (wrapping(in_words(entity))) }
                                    td { (words_of(*key)) }
                                    td.number data-sort=(f64::from(*limit)) { (amount(*key, f64::from(*limit))) }
                                    @if may_alter { td.row-end { (removal_of(entity, *key)) } }
                                }
                            }
                        }
                    }
                }
            }
        }
        @if may_alter { (new_quota()) }
    }
}

/// Formats an entity: `User alice, client id billing`.
fn in_words(entity: &QuotaEntity) -> String {
    let part = |(kind, name): (&EntityKind, &Option<String>)| match name {
        Some(name) => format!("{} {name}", field_of(*kind).1),
        None => format!("{} (default)", field_of(*kind).1),
    };
    entity.iter().map(part).collect::<Vec<_>>().join(", ")
}

fn is_byte_rate(key: QuotaKey) -> bool {
    matches!(key, QuotaKey::ProducerByteRate | QuotaKey::ConsumerByteRate)
}

/// Formats a limit exactly.
fn amount(key: QuotaKey, limit: f64) -> String {
    if is_byte_rate(key) { setting(key.name(), &limit.to_string()) } else { limit.to_string() }
}

fn removal_of(entity: &QuotaEntity, key: QuotaKey) -> Html {
    let form = html! {
        form method="post" action="/console/access/quotas" {
            @for (kind, name) in entity { input type="hidden" name=(field_of(*kind).0) value=(name.as_deref().unwrap_or(ALL)); }
            input type="hidden" name="limit" value=(key.name());
            button.danger { "Remove the quota" }
        }
    };
    let consequence = format!(
        "{}: the limit on {} will be removed. A less specific quota may apply instead.",
        in_words(entity),
        words_of(key)
    );
    confirm("Remove", &consequence, form)
}

fn new_quota() -> Html {
    html! {
        details {
            summary { "Add or change a quota" }
            form.fields method="post" action="/console/access/quotas"
                data-command="chronik quota set {limit}={value} --for-user {user} --for-client-id {client} --for-ip {ip}" {
                p.hint { "A quota applies to a user, a client id, a user and client id, or an IP address. " code { "*" } " sets the default for those without their own quota." }
                @for kind in EntityKind::ALL {
                    @let (name, words) = field_of(*kind);
                    label { (words) " " input name=(name) autocomplete="off" autocapitalize="none"; }
                }
                label { "Quota " select name="limit" {
                    @for key in QuotaKey::ALL { option value=(key.name()) { (words_of(*key)) } }
                } }
                label { "Limit (a number, or a size such as 10 MiB) "
                    input name="value" required pattern=".*\\S.*" autocomplete="off" data-command-accepts="[\\d.]* ?[a-z/]*";
                }
                button { "Set quota" }
            }
        }
    }
}

fn entity_of(form: &Form) -> Result<QuotaEntity, ApiError> {
    let part = |kind: &EntityKind| {
        let name = form.text(field_of(*kind).0)?;
        Some((*kind, (name != ALL).then(|| name.to_owned())))
    };
    let entity: QuotaEntity = EntityKind::ALL.iter().filter_map(part).collect();
    match entity.is_empty() {
        true => Err(bad("the entity is missing: enter a user, a client id or an IP address".to_owned())),
        false => Ok(entity),
    }
}

/// Sets a quota, or removes it if the form has no value.
async fn set(requester: Requester, form: Form) -> Result<Response, PageError> {
    let name = form.needed("limit")?;
    let key = QuotaKey::from_name(name).ok_or_else(|| bad(format!("unknown quota {name:?}")))?;
    let limit = match form.number("value") {
        Err(error) if is_byte_rate(key) => {
            Some(setting_from(name, form.needed("value")?)?.value.parse().map_err(|_| error)?)
        }
        limit => limit?,
    };
    client_of(&requester).set_quota(&entity_of(&form)?, key, limit).await?;
    Ok(go_to(PATH))
}
