//! A topic's configs, and changes to them.

use chronik_client::protocol::messages::describe_configs::DescribeConfigsResourceResult as Config;
use chronik_client::{Client, ClientError, ConfigOwner};
use chronik_http::axum::response::{IntoResponse, Response};
use chronik_http::{Path, Requester};
use chronik_rest::client_of;
use maud::{Html, html};

use crate::configs::{ChangePreview, change_form, data_loss, edit_button, go_to_changed, stated};
use crate::form::Form;
use crate::page::{ConsolePage, MenuSection, PageError, command, confirm, wrappable, wrapping};
use crate::values::{setting, setting_from};

/// The DescribeConfigs source of a topic-level override.
const OVERRIDE: i8 = 1;

/// The configs that a page always shows, in order.
const COMMON: [&str; 5] =
    ["retention.ms", "retention.bytes", "cleanup.policy", "min.insync.replicas", "max.message.bytes"];

/// The configs of a topic: the common ones, then the others by name.
pub(super) struct TopicConfigs(pub(super) Vec<Config>);

impl TopicConfigs {
    pub(super) async fn load(client: &Client, topic: &str) -> Result<Self, ClientError> {
        let mut configs = client.documented_configs(ConfigOwner::Topic(topic)).await?;
        configs.sort_by_cached_key(|config| {
            (
                COMMON.iter().position(|name| **name == *config.name).unwrap_or(COMMON.len()),
                config.name.to_string(),
            )
        });
        Ok(Self(configs))
    }

    pub(super) fn value(&self, name: &str) -> Option<&str> {
        self.0.iter().find(|config| &*config.name == name)?.value.as_deref()
    }

    pub(super) fn render(&self, topic: &str, may_alter: bool) -> Html {
        let (shown, others): (Vec<_>, Vec<_>) = self
            .0
            .iter()
            .partition(|config| config.config_source == OVERRIDE || COMMON.contains(&&*config.name));
        html! {
            (table_of(topic, &shown, may_alter))
            details {
                summary { "Other inherited configs" }
                (table_of(topic, &others, may_alter))
            }
            @if may_alter {
                (change_form("Config", &format!("/console/topics/{topic}/settings"), &format!("chronik topic alter {topic}"), &[], &self.0))
            }
        }
    }
}

fn source(config: &Config) -> &'static str {
    match config.config_source {
        OVERRIDE => "topic override",
        2..=4 => "broker config",
        5 => "default",
        _ => "unknown",
    }
}

fn table_of(topic: &str, configs: &[&Config], may_alter: bool) -> Html {
    html! {
        div.scroll {
            table.configs {
                thead { tr { th { "Name" } th { "Value" } th { "Source" } @if may_alter { td {} } } }
                tbody {
                    @for config in configs {
                        @let exact = config.value.as_deref().unwrap_or("–");
                        @let shown = setting(&config.name, exact);
                        tr {
                            th scope="row" { (wrappable(&config.name)) }
                            td { @if shown != exact { span.unbroken { (shown) } " " } code { (wrapping(exact)) } }
                            td { (source(config)) }
                            @if may_alter {
                                td { div.row-actions {
                                    (edit_button(config))
                                    @if config.config_source == OVERRIDE { (reset_form(topic, config)) }
                                } }
                            }
                        }
                    }
                }
            }
        }
    }
}

/// Returns the value that a config would have without the topic's override.
fn inherited(config: &Config) -> Option<String> {
    let synonym = config.synonyms.iter().find(|synonym| synonym.source != OVERRIDE)?;
    let value = synonym.value.as_deref()?;
    // `log.retention.hours` is the default of `retention.ms`, for example.
    match synonym.name.rsplit('.').next() {
        Some(unit @ ("hours" | "minutes")) if !value.starts_with('-') => {
            setting_from(&config.name, &format!("{value} {unit}")).ok().map(|typed| typed.value)
        }
        _ => Some(value.to_owned()),
    }
}

fn reset_form(topic: &str, config: &Config) -> Html {
    let (name, now) = (&*config.name, config.value.as_deref().unwrap_or_default());
    let consequence = match inherited(config) {
        Some(value) => {
            let loss = data_loss(name, now, &value).unwrap_or_default();
            format!("The topic will inherit the value {}. {loss}", setting(name, &value))
        }
        None => "The topic will use the default value.".to_owned(),
    };
    let form = html! {
        form method="post" action={ "/console/topics/" (topic) "/settings" } {
            input type="hidden" name="name" value=(name);
            button.danger { "Reset " (name) }
        }
    };
    confirm("Reset", &consequence, form)
}

/// Sets a config, or resets it if the form has no value. With `preview`, a change that loses records or has a warning
/// needs confirmation.
pub(super) async fn alter(
    requester: Requester,
    Path(topic): Path<String>,
    form: Form,
) -> Result<Response, PageError> {
    let (client, name) = (client_of(&requester), form.needed("name")?);
    let path = format!("/console/topics/{topic}");
    let Some(typed) = form.text("value") else {
        client.alter_topic(&topic, &[], &[name.to_owned()]).await?;
        return Ok(go_to_changed(&path, [name]));
    };
    let new = setting_from(name, typed)?;
    if form.text("preview").is_some() {
        let configs = TopicConfigs::load(&client, &topic).await?;
        let old = configs.value(name);
        let loss = data_loss(name, old.unwrap_or_default(), &new.value);
        if loss.is_some() || new.warning.is_some() {
            let preview = ChangePreview {
                verb: &format!("Change {name}"),
                action: &format!("{path}/settings"),
                back: &path,
                fields: &[("name", name), ("value", &new.value)],
                warnings: new.warning.as_slice(),
                losses: loss.as_slice(),
            };
            let title = format!("Change {name} of {topic}?");
            let body = html! {
                h1 { (title) }
                p { code { (name) } " changes from " (stated(name, old)) " to " (stated(name, Some(&new.value))) "." }
                (preview.render())
                (command(&format!("chronik topic alter {topic} --set {name}={}", new.value.replace(' ', ""))))
            };
            return Ok(ConsolePage::new(&requester, MenuSection::Topics, title, body).into_response());
        }
    }
    client.alter_topic(&topic, &[(name.to_owned(), new.value)], &[]).await?;
    Ok(go_to_changed(&path, [name]))
}
