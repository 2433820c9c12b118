//! A group's configs, and changes to them. They have their own page, because a queue is configured before it exists.

use chronik_access::Operation as Right;
use chronik_client::ConfigOwner;
use chronik_client::protocol::messages::describe_configs::DescribeConfigsResourceResult as Config;
use chronik_http::Requester;
use chronik_http::axum::extract::RawQuery;
use chronik_http::axum::response::{IntoResponse, Response};
use chronik_rest::client_of;
use maud::{Html, html};

use super::paths::path_of;
use crate::configs::{ChangePreview, change_form, changed_values, edit_button, go_to_changed};
use crate::form::{Form, go_to};
use crate::page::{ConsolePage, MenuSection, PageError, confirm, may_with_group, prose, wrapping};
use crate::path_name::PathName;
use crate::values::{setting, setting_from};

pub(super) fn configs_path(group: &str) -> String {
    format!("{}/configs", path_of(group))
}

/// Opens the configs of the group that the query names.
pub(super) async fn open(RawQuery(query): RawQuery) -> Result<Response, PageError> {
    Ok(go_to(&configs_path(Form::of_query(&query.unwrap_or_default()).needed("group")?)))
}

pub(super) async fn show(
    requester: Requester,
    PathName(group): PathName,
    RawQuery(query): RawQuery,
) -> Result<ConsolePage, PageError> {
    let (client, owner) = (client_of(&requester), ConfigOwner::Group(&group));
    let mut configs = client.documented_configs(owner).await?;
    configs.sort_by_cached_key(|config| (!owner.overrides(config), config.name.to_string()));
    let own = configs.iter().filter(|config| owner.overrides(config));
    let own = Vec::from_iter(
        own.filter_map(|config| Some((config.name.to_string(), config.value.as_ref()?.to_string()))),
    );
    let warning = client.dead_letter_warning(&own).await;
    let may_alter = may_with_group(&requester, Right::AlterConfigs, &group);
    let title = format!("Configs of {group}");
    let body = html! {
        h1 { (title) }
        (changed_values(query.as_deref(), &configs))
        @if let Some(warning) = warning { p.at-risk role="alert" { (prose(&warning)) "." } }
        @if may_alter { (change_form("Config", &configs_path(&group), "chronik group alter {group}", &[("group", &group)], &configs)) }
        (table(&group, &configs, may_alter))
    };
    Ok(ConsolePage::new(&requester, MenuSection::Groups, title, body))
}

fn table(group: &str, configs: &[Config], may_alter: bool) -> Html {
    html! {
        div.scroll { table.configs {
            thead { tr { th { "Name" } th { "Value" } th { "Source" } @if may_alter { td {} } } }
            tbody {
                @for config in configs {
                    @let exact = config.value.as_deref().filter(|value| !value.is_empty()).unwrap_or("–");
                    @let shown = setting(&config.name, exact);
                    @let is_override = ConfigOwner::Group(group).overrides(config);
                    tr {
                        th scope="row" { (config.name) }
                        td { @if shown != exact { span.unbroken { (shown) } " " } code { (wrapping(exact)) } }
                        td { @if is_override { "group override" } @else { "default" } }
                        @if may_alter {
                            td { div.row-actions { (edit_button(config)) @if is_override { (reset_form(group, &config.name)) } } }
                        }
                    }
                }
            }
        } }
    }
}

fn reset_form(group: &str, name: &str) -> Html {
    let form = html! {
        form method="post" action=(configs_path(group)) {
            input type="hidden" name="name" value=(name);
            button.danger { "Reset " (name) }
        }
    };
    confirm("Reset", "The group will use the default value.", form)
}

/// Sets a config, or resets it if the form has no value. With `preview`, a value with a warning needs confirmation.
pub(super) async fn alter(
    requester: Requester,
    PathName(group): PathName,
    form: Form,
) -> Result<Response, PageError> {
    let (client, owner, path) = (client_of(&requester), ConfigOwner::Group(&group), configs_path(&group));
    let name = form.needed("name")?;
    match form.text("value").map(|typed| setting_from(name, typed)).transpose()? {
        None => client.alter_configs(owner, &[], &[name.to_owned()], false).await?,
        Some(new) if new.warning.is_some() && form.text("preview").is_some() => {
            let preview = ChangePreview {
                verb: &format!("Change {name}"),
                action: &path,
                back: &path,
                fields: &[("name", name), ("value", &new.value)],
                warnings: new.warning.as_slice(),
                losses: &[],
            };
            let title = format!("Change {name} of {group}?");
            let body = html! { h1 { (title) } (preview.render()) };
            return Ok(ConsolePage::new(&requester, MenuSection::Groups, title, body).into_response());
        }
        Some(new) => client.alter_configs(owner, &[(name.to_owned(), new.value)], &[], false).await?,
    }
    Ok(go_to_changed(&path, [name]))
}

/// Renders the form that opens the configs of any group.
pub(super) fn open_form() -> Html {
    html! {
        details {
            summary { "Configure a group" }
            form.fields method="get" action="/console/group-configs" {
                label { "Group id (the group need not exist yet) " input name="group" required autocomplete="off"; }
                button { "Show its configs" }
            }
        }
    }
}
