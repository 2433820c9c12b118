//! A group's configs, and changes to them. A queue's page has those of share groups. All have their own page,
//! because a queue is configured before it exists.

use chronik_access::Operation as Right;
use chronik_client::protocol::messages::describe_configs::DescribeConfigsResourceResult as Config;
use chronik_client::{Client, ClientError, ConfigOwner, DEAD_LETTER_TOPIC};
use chronik_http::Requester;
use chronik_http::axum::extract::RawQuery;
use chronik_http::axum::response::{IntoResponse, Response};
use chronik_rest::client_of;
use maud::{Html, html};

use super::paths::path_of;
use crate::configs::{ChangePreview, change_form, changed_values, edit_button, go_to_changed};
use crate::form::{Form, go_to};
use crate::page::{ConsolePage, MenuSection, PageError, confirm, may_with_group, prose, wrappable, wrapping};
use crate::path_name::PathName;
use crate::values::{setting, setting_from};

/// The configs that a queue's page always shows, in order.
const COMMON: [&str; 6] = [
    "share.auto.offset.reset",
    "share.record.lock.duration.ms",
    "share.delivery.count.limit",
    "share.retry.backoff.ms",
    "share.delay.header",
    DEAD_LETTER_TOPIC,
];

/// The query of a form that returns to the group's page.
const FROM_GROUP: &str = "from=group";

pub(super) fn configs_path(group: &str) -> String {
    format!("{}/configs", path_of(group))
}

/// Opens the configs of the group that the query names.
pub(super) async fn open(RawQuery(query): RawQuery) -> Result<Response, PageError> {
    Ok(go_to(&configs_path(Form::of_query(&query.unwrap_or_default()).needed("group")?)))
}

/// The configs of a group, as one principal may see and change them.
pub(super) struct GroupConfigs<'a> {
    group: &'a str,
    /// The overrides, then the others by name.
    configs: Vec<Config>,
    warning: Option<String>,
    may_alter: bool,
}

impl<'a> GroupConfigs<'a> {
    pub(super) async fn load(
        client: &Client,
        requester: &Requester,
        group: &'a str,
    ) -> Result<Self, ClientError> {
        let owner = ConfigOwner::Group(group);
        let mut configs = client.documented_configs(owner).await?;
        configs.sort_by_cached_key(|config| (!owner.overrides(config), config.name.to_string()));
        let may_alter = may_with_group(requester, Right::AlterConfigs, group);
        let mut loaded = Self { group, configs, warning: None, may_alter };
        loaded.warning = client.dead_letter_warning(&loaded.overrides()).await;
        Ok(loaded)
    }

    /// Returns the names and values that are set for the group.
    pub(super) fn overrides(&self) -> Vec<(String, String)> {
        let own = self.configs.iter().filter(|config| ConfigOwner::Group(self.group).overrides(config));
        own.map(|config| (config.name.to_string(), config.value.as_deref().unwrap_or_default().to_owned()))
            .collect()
    }

    /// States what the URL's query names as changed, and warns of a dead-letter topic that loses letters.
    pub(super) fn notices(&self, query: Option<&str>) -> Html {
        html! {
            (changed_values(query, &self.configs))
            @if let Some(warning) = &self.warning { p.at-risk role="alert" { (prose(warning)) "." } }
        }
    }

    /// Renders the section of a queue's page: the common configs and the overrides, then the others of share groups.
    pub(super) fn of_queue(&self) -> Html {
        let is_override = |config: &Config| ConfigOwner::Group(self.group).overrides(config);
        let applies =
            |config: &Config| ["share.", "errors."].iter().any(|kind| config.name.starts_with(kind));
        let rank = |config: &Config| COMMON.iter().position(|name| **name == *config.name);
        let mut configs =
            Vec::from_iter(self.configs.iter().filter(|one| applies(one) || is_override(one)).cloned());
        configs.sort_by_key(|config| rank(config).unwrap_or(COMMON.len()));
        let shown = configs.iter().take_while(|config| rank(config).is_some() || is_override(config)).count();
        let (shown, others) = configs.split_at_checked(shown).unwrap_or_default();
        let action = format!("{}?{FROM_GROUP}", configs_path(self.group));
        html! {
            h2 { "Configs" }
            (self.table(shown, &action))
            details { summary { "Other inherited configs" } (self.table(others, &action)) }
            (self.form(&configs, &action))
        }
    }

    fn form(&self, configs: &[Config], action: &str) -> Html {
        html! {
            @if self.may_alter { (change_form("Config", action, "chronik group alter {group}", &[("group", self.group)], configs)) }
        }
    }

    fn table(&self, configs: &[Config], action: &str) -> Html {
        let Self { group, may_alter, .. } = *self;
        html! {
            div.scroll { table.configs {
                thead { tr { th { "Name" } th { "Value" } th { "Source" } @if may_alter { td {} } } }
                tbody {
                    @for config in configs {
                        @let exact = config.value.as_deref().filter(|value| !value.is_empty()).unwrap_or("–");
                        @let shown = setting(&config.name, exact);
                        @let is_override = ConfigOwner::Group(group).overrides(config);
                        tr {
                            th scope="row" { (wrappable(&config.name)) }
                            td { @if shown != exact { span.unbroken { (shown) } " " } code { (wrapping(exact)) } }
                            td { @if is_override { "group override" } @else { "default" } }
                            @if may_alter {
                                td { div.row-actions { (edit_button(config)) @if is_override { (reset_form(action, &config.name)) } } }
                            }
                        }
                    }
                }
            } }
        }
    }
}

pub(super) async fn show(
    requester: Requester,
    PathName(group): PathName,
    RawQuery(query): RawQuery,
) -> Result<ConsolePage, PageError> {
    let all = GroupConfigs::load(&client_of(&requester), &requester, &group).await?;
    let (title, action) = (format!("Configs of {group}"), configs_path(&group));
    let body = html! {
        h1 { (title) }
        (all.notices(query.as_deref()))
        (all.form(&all.configs, &action))
        (all.table(&all.configs, &action))
    };
    Ok(ConsolePage::new(&requester, MenuSection::Groups, title, body))
}

fn reset_form(action: &str, name: &str) -> Html {
    let form = html! {
        form method="post" action=(action) {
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
    RawQuery(query): RawQuery,
    form: Form,
) -> Result<Response, PageError> {
    let (client, owner, path) = (client_of(&requester), ConfigOwner::Group(&group), configs_path(&group));
    let (action, back) = match query.as_deref() {
        Some(FROM_GROUP) => (format!("{path}?{FROM_GROUP}"), path_of(&group)),
        _ => (path.clone(), path),
    };
    let name = form.needed("name")?;
    match form.text("value").map(|typed| setting_from(name, typed)).transpose()? {
        None => client.alter_configs(owner, &[], &[name.to_owned()], false).await?,
        Some(new) if new.warning.is_some() && form.text("preview").is_some() => {
            let preview = ChangePreview {
                verb: &format!("Change {name}"),
                action: &action,
                back: &back,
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
    Ok(go_to_changed(&back, [name]))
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
