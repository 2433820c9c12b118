//! A topic's configs, and changes to them.

use chronik_client::protocol::Str;
use chronik_client::protocol::messages::describe_configs::{
    DescribeConfigsRequest, DescribeConfigsResource, DescribeConfigsResourceResult as Config,
};
use chronik_client::{Client, ClientError, To};
use chronik_http::axum::response::{IntoResponse, Response};
use chronik_http::{Path, Requester};
use chronik_rest::client_of;
use maud::{Markup, html};

use crate::form::{Form, go_to};
use crate::page::{ConsolePage, MenuSection, PageError, command, confirm, prose};
use crate::values::{setting, setting_from};

/// The DescribeConfigs resource type of topics.
const TOPIC: i8 = 2;

/// The DescribeConfigs source of a topic-level override.
const OVERRIDE: i8 = 1;

/// The configs that a page always shows, in order.
const COMMON: [&str; 5] =
    ["retention.ms", "retention.bytes", "cleanup.policy", "min.insync.replicas", "max.message.bytes"];

/// The configs of a topic: the common ones, then the others by name.
pub(super) struct TopicConfigs(Vec<Config>);

impl TopicConfigs {
    pub(super) async fn load(client: &Client, topic: &str) -> Result<Self, ClientError> {
        let resource = DescribeConfigsResource {
            resource_type: TOPIC,
            resource_name: Str::from(topic),
            configuration_keys: None,
        };
        let request = DescribeConfigsRequest {
            resources: vec![resource],
            include_synonyms: true,
            include_documentation: true,
        };
        let mut configs = Vec::new();
        for result in client.send(To::Any, &request).await?.results {
            ClientError::check(result.error_code, result.error_message.as_deref(), || {
                format!("topic {topic}")
            })?;
            configs.extend(result.configs);
        }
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

    pub(super) fn render(&self, topic: &str, may_alter: bool) -> Markup {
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
            @if may_alter { (self.change_form(topic)) }
        }
    }

    fn change_form(&self, topic: &str) -> Markup {
        html! {
            details #change-config {
                summary { "Change a config" }
                form.fields method="post" action={ "/console/topics/" (topic) "/settings" }
                    data-command={ "chronik topic alter " (topic) " --set {name}={value}" } {
                    input type="hidden" name="preview" value="1";
                    label { "Config " select name="name" {
                        @for config in &self.0 {
                            option data-value=(editable(config)) data-about=[config.documentation.as_deref().map(|text| text.trim().replace('`', ""))] { (config.name) }
                        }
                    } }
                    p.hint data-about {}
                    label { "New value (durations and sizes may have a unit, such as 3d or 10 GiB) "
                        input name="value" required autocomplete="off" data-command-accepts="(?!unlimited|forever|infinite|.*\\d,\\d).*";
                    }
                    button { "Change" }
                }
            }
        }
    }
}

/// Returns the text that the form starts with. It is exact, and the CLI accepts it too.
fn editable(config: &Config) -> String {
    let exact = config.value.as_deref().unwrap_or_default();
    let shown = setting(&config.name, exact);
    if shown.contains(',') || shown == "unlimited" { exact.to_owned() } else { shown }
}

fn source(config: &Config) -> &'static str {
    match config.config_source {
        OVERRIDE => "topic override",
        2..=4 => "broker config",
        5 => "default",
        _ => "unknown",
    }
}

fn table_of(topic: &str, configs: &[&Config], may_alter: bool) -> Markup {
    html! {
        div.scroll {
            table.configs {
                thead { tr { th { "Name" } th { "Value" } th { "Source" } @if may_alter { td {} } } }
                tbody {
                    @for config in configs {
                        @let exact = config.value.as_deref().unwrap_or("–");
                        @let shown = setting(&config.name, exact);
                        tr {
                            th scope="row" { (config.name) }
                            td { @if shown != exact { span.unbroken { (shown) } " " } code { (exact) } }
                            td { (source(config)) }
                            @if may_alter {
                                td { div.row-actions {
                                    button.link type="button" hidden data-edit=(config.name) { "Edit" span.unseen { " " (config.name) } }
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
            setting_from(&config.name, &format!("{value} {unit}")).ok()
        }
        _ => Some(value.to_owned()),
    }
}

fn reset_form(topic: &str, config: &Config) -> Markup {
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

/// Describes the records that a change from `old` to `new` deletes or puts at risk, if any.
fn data_loss(name: &str, old: &str, new: &str) -> Option<String> {
    // A negative limit is no limit.
    let limit = |text: &str| text.parse::<i64>().ok().map(|limit| u64::try_from(limit).unwrap_or(u64::MAX));
    let is_lower = limit(old).zip(limit(new)).is_some_and(|(old, new)| new < old);
    let adds = |word: &str| new.to_lowercase().contains(word) && !old.to_lowercase().contains(word);
    let shown = setting(name, new);
    let loss = match name {
        "retention.ms" if is_lower => format!("Records older than {shown} will be deleted."),
        "retention.bytes" if is_lower => format!("Each partition's oldest records beyond {shown} will be deleted."),
        "cleanup.policy" if adds("compact") && adds("delete") => {
            "Records that a later one with the same key replaces, and those beyond the retention limits, will be \
             deleted."
                .to_owned()
        }
        "cleanup.policy" if adds("compact") => "All but the last record of each key will be deleted.".to_owned(),
        "cleanup.policy" if adds("delete") => "Records beyond the retention limits will be deleted.".to_owned(),
        "min.compaction.lag.ms" | "delete.retention.ms" if is_lower => {
            "Compaction will delete replaced records or tombstones sooner.".to_owned()
        }
        "unclean.leader.election.enable" if adds("true") => {
            "An out-of-sync replica will be able to become the leader, which loses acknowledged records.".to_owned()
        }
        _ => return None,
    };
    Some(loss)
}

/// Sets a config, or resets it if the form has no value. With `preview`, a change that loses records needs confirmation.
pub(super) async fn alter(
    requester: Requester,
    Path(topic): Path<String>,
    form: Form,
) -> Result<Response, PageError> {
    let (client, name) = (client_of(&requester), form.needed("name")?);
    let Some(typed) = form.text("value") else {
        client.alter_topic(&topic, &[], &[name.to_owned()]).await?;
        return Ok(go_to(&format!("/console/topics/{topic}")));
    };
    let new = setting_from(name, typed)?;
    if form.text("preview").is_some() {
        let configs = TopicConfigs::load(&client, &topic).await?;
        let old = configs.value(name).unwrap_or_default();
        if let Some(loss) = data_loss(name, old, &new) {
            let title = format!("Change {name} of {topic}?");
            let body = html! { h1 { (title) } (confirmation(&topic, name, (old, &new), &loss)) };
            return Ok(ConsolePage::new(&requester, MenuSection::Topics, title, body).into_response());
        }
    }
    client.alter_topic(&topic, &[(name.to_owned(), new)], &[]).await?;
    Ok(go_to(&format!("/console/topics/{topic}")))
}

fn confirmation(topic: &str, name: &str, (old, new): (&str, &str), loss: &str) -> Markup {
    html! {
        p { (prose(&format!("`{name}` changes from "))) strong { (setting(name, old)) } " to " strong { (setting(name, new)) } "." }
        p.error role="alert" { (loss) " Deleted records cannot be restored." }
        form method="post" action={ "/console/topics/" (topic) "/settings" } {
            input type="hidden" name="name" value=(name);
            input type="hidden" name="value" value=(new);
            p.actions { button.danger { "Change " (name) } a href={ "/console/topics/" (topic) } { "Cancel" } }
        }
        (command(&format!("chronik topic alter {topic} --set {name}={}", new.replace(' ', ""))))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_changes_that_lose_records_need_confirmation() {
        for (name, old, new, is_lossy) in [
            ("retention.ms", "604800000", "259200000", true),
            ("retention.ms", "-1", "9223372036854775807", true),
            ("retention.ms", "1000", "-1", false),
            ("retention.ms", "1000", "1000", false),
            ("retention.bytes", "-1", "0", true),
            ("retention.bytes", "5", "-7", false),
            ("cleanup.policy", "delete", "compact", true),
            ("cleanup.policy", "compact", "compact,delete", true),
            ("cleanup.policy", "compact,delete", "delete", false),
            ("unclean.leader.election.enable", "false", "TRUE", true),
            ("segment.ms", "1000", "1", false),
        ] {
            assert_eq!(data_loss(name, old, new).is_some(), is_lossy, "{name}: {old} to {new}");
        }
    }

    #[test]
    fn submitting_the_offered_value_changes_nothing() {
        for name in ["retention.ms", "retention.bytes", "max.compaction.lag.ms"] {
            for value in ["-1", "0", "1048588", "604800000", "604800001", "1073741824", "9223372036854775807"]
            {
                let config =
                    Config { name: Str::from(name), value: Some(Str::from(value)), ..Config::default() };
                assert_eq!(setting_from(name, &editable(&config)).as_deref(), Ok(value), "{name}");
            }
        }
    }
}
