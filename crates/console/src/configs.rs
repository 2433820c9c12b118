//! What topic configs, group configs and node settings share: the form that changes one, its confirmation, and the stated result.

use chronik_client::protocol::messages::describe_configs::DescribeConfigsResourceResult as Config;
use chronik_http::axum::response::Response;
use maud::{Html, html};

use crate::form::{Form, go_to};
use crate::page::prose;
use crate::values::setting;

/// Renders a value with its unit, and the number that is stored: `7 days (604800000)`.
pub(crate) fn stated(name: &str, value: Option<&str>) -> Html {
    let Some(value) = value.filter(|value| !value.is_empty()) else { return html! { strong { "unset" } } };
    let shown = setting(name, value);
    html! { strong { (shown) } @if shown != value { " (" (value) ")" } }
}

/// Redirects to a page, which states the values of the configs `names` with [`changed_values`].
pub(crate) fn go_to_changed<'a>(path: &str, names: impl IntoIterator<Item = &'a str>) -> Response {
    let pairs = names.into_iter().map(|name| ("changed", name));
    let query = form_urlencoded::Serializer::new(String::new()).extend_pairs(pairs).finish();
    go_to(format!("{path}?{query}").trim_end_matches('?'))
}

/// States the values of the configs that the URL's query names as changed.
pub(crate) fn changed_values(query: Option<&str>, configs: &[Config]) -> Html {
    let query = Form::of_query(query.unwrap_or_default());
    let is_changed =
        |config: &&Config| !config.is_sensitive && query.all("changed").any(|name| *name == *config.name);
    html! {
        @for config in configs.iter().filter(is_changed) {
            p.notice role="status" { (config.name) " is now " (stated(&config.name, config.value.as_deref())) "." }
        }
    }
}

/// Renders the button that opens [`change_form`] for a config.
pub(crate) fn edit_button(config: &Config) -> Html {
    html! { button.link type="button" hidden data-edit=(config.name) { "Edit" span.unseen { " " (config.name) } } }
}

/// Renders the form that changes one of `configs`, each of which is a `noun`. `command` is the CLI's, without `--set`. It
/// can name the `hidden` fields, which are then quoted for a shell.
pub(crate) fn change_form(
    noun: &str,
    action: &str,
    command: &str,
    hidden: &[(&str, &str)],
    configs: &[Config],
) -> Html {
    html! {
        details #change-config {
            summary { "Change a " (noun.to_lowercase()) }
            form.fields method="post" action=(action) data-command={ (command) " --set {name}={value}" } {
                input type="hidden" name="preview" value="1";
                @for (name, value) in hidden { input type="hidden" name=(name) value=(value); }
                label { (noun) " " select name="name" {
                    @for config in configs.iter().filter(|config| is_editable(config)) {
                        option data-value=(editable(config)) data-about=[config.documentation.as_deref().map(|text| text.trim().replace('`', ""))] { (config.name) }
                    }
                } }
                p.hint data-about {}
                label { "New value (durations and sizes may have a unit, such as 3d, 6mo or 10 GiB) "
                    input name="value" required pattern=".*\\S.*" autocomplete="off" data-command-accepts="(?!unlimited|forever|infinite|.*\\d,\\d).*";
                }
                button { "Change" }
            }
        }
    }
}

pub(crate) fn is_editable(config: &Config) -> bool {
    !config.read_only && !config.is_sensitive
}

/// Returns the text that the form starts with. It is exact, and the CLI accepts it too.
fn editable(config: &Config) -> String {
    let exact = config.value.as_deref().unwrap_or_default();
    let shown = setting(&config.name, exact);
    if shown.contains(',') || shown == "unlimited" { exact.to_owned() } else { shown }
}

/// A change that the user has yet to confirm.
pub(crate) struct ChangePreview<'a> {
    /// The label of the button.
    pub(crate) verb: &'a str,
    pub(crate) action: &'a str,
    /// The page to return to.
    pub(crate) back: &'a str,
    /// The fields to submit.
    pub(crate) fields: &'a [(&'a str, &'a str)],
    pub(crate) warnings: &'a [String],
    pub(crate) losses: &'a [String],
}

impl ChangePreview<'_> {
    pub(crate) fn render(&self) -> Html {
        html! {
            @for warning in self.warnings { p.at-risk role="alert" { (prose(warning)) "." } }
            @for loss in self.losses { p.error role="alert" { (loss) " Deleted records cannot be restored." } }
            form method="post" action=(self.action) {
                @for (name, value) in self.fields { input type="hidden" name=(name) value=(value); }
                p.actions { button.danger[!self.losses.is_empty()] { (self.verb) } a href=(self.back) { "Cancel" } }
            }
        }
    }
}

/// Describes the records that a change from `old` to `new` deletes or puts at risk, if any.
pub(crate) fn data_loss(name: &str, old: &str, new: &str) -> Option<String> {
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
        "remote.deletion.delay.ms" if is_lower || old.is_empty() && !new.is_empty() => {
            format!("Recovery points that were superseded more than {shown} ago will be deleted.")
        }
        "unclean.leader.election.enable" if adds("true") => {
            "An out-of-sync replica will be able to become the leader, which loses acknowledged records.".to_owned()
        }
        _ => return None,
    };
    Some(loss)
}

#[cfg(test)]
mod tests {
    use chronik_client::protocol::Str;

    use super::*;
    use crate::values::setting_from;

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
                assert_eq!(setting_from(name, &editable(&config)).unwrap().value, value, "{name}");
            }
        }
    }
}
