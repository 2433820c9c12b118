//! Predicts what a change of a dynamic setting does on each node, whose own values may differ.

use std::collections::BTreeMap;

use chronik_base::NodeId;
use chronik_client::protocol::messages::describe_configs::DescribeConfigsResourceResult as Config;
use chronik_config::{Settings, TopicSetting, setting, topic_setting};
use maud::{Html, html};

use crate::configs::{data_loss, stated};

/// A new value of a setting, or its removal.
#[derive(Clone, Copy)]
pub(super) struct DynamicChange<'a> {
    pub(super) name: &'a str,
    pub(super) value: Option<&'a str>,
    /// The DescribeConfigs source that changes. A lower one takes precedence.
    pub(super) source: i8,
}

/// Returns the first of a setting's values whose source passes `is_selected`.
fn value_from<'a>(settings: &'a [Config], name: &str, is_selected: impl Fn(i8) -> bool) -> Option<&'a str> {
    let config = settings.iter().find(|one| &*one.name == name && !one.is_sensitive)?;
    config.synonyms.iter().find(|synonym| is_selected(synonym.source))?.value.as_deref()
}

/// Returns a node's default settings with these values.
fn settings_with<'a>(values: impl IntoIterator<Item = (&'a str, &'a str)>) -> Settings {
    let values = values.into_iter().map(|(name, value)| (name.to_owned(), value.to_owned())).collect();
    Settings::defaults().with_dynamic(&values, &BTreeMap::new())
}

impl DynamicChange<'_> {
    /// Returns whether a node with these settings has the change.
    pub(super) fn is_applied(self, settings: &[Config]) -> bool {
        // A node reports `TRUE` as `true`, for example.
        let parsed = |value: &str| settings_with([(self.name, value)]).get(self.name).cloned();
        value_from(settings, self.name, |source| source == self.source).map(parsed) == self.value.map(parsed)
    }

    /// Returns what topics inherit if the setting has `value`. Several settings, in different units, may provide that.
    fn topic_default(self, topic: &TopicSetting, settings: &[Config], value: Option<&str>) -> String {
        let values = topic.defaults.iter().filter_map(|default| {
            let value =
                if default.name == self.name { value } else { value_from(settings, default.name, |_| true) };
            Some((default.name, value?))
        });
        topic.default_value(&settings_with(values)).to_string()
    }
}

/// The effects of a change on all nodes.
#[derive(Default)]
pub(super) struct NodeEffects {
    pub(super) rows: Vec<Html>,
    pub(super) warnings: Vec<String>,
    pub(super) losses: Vec<String>,
}

fn add_once(all: &mut Vec<String>, text: String) {
    if !all.contains(&text) {
        all.push(text);
    }
}

impl NodeEffects {
    /// Adds the effect on a node with these settings.
    pub(super) fn add(&mut self, id: NodeId, change: DynamicChange<'_>, settings: &[Config]) {
        let (name, known) = (change.name, setting(change.name));
        let before = value_from(settings, name, |_| true);
        let own = value_from(settings, name, |source| source < change.source);
        let after =
            own.or(change.value).or_else(|| value_from(settings, name, |source| source > change.source));
        self.warnings
            .extend(own.map(|_| format!("Node {id} keeps its own value: reset that on the node's page")));
        if known.is_some_and(|known| known.inert) {
            add_once(
                &mut self.warnings,
                format!("`{name}` is accepted for compatibility with Kafka, and has no effect"),
            );
        }
        let (shown, before, after, scope) = match known.and_then(|known| topic_setting(known.topic_setting?))
        {
            Some(topic) => {
                let mut preceding =
                    topic.defaults.iter().map(|default| default.name).take_while(|other| *other != name);
                if let Some(other) = preceding.find(|other| value_from(settings, other, |_| true).is_some()) {
                    add_once(
                        &mut self.warnings,
                        format!("`{other}` is set, and takes precedence: change that instead"),
                    );
                }
                let [before, after] =
                    [before, after].map(|value| change.topic_default(topic, settings, value));
                (
                    topic.name,
                    before,
                    after,
                    format!("This affects every topic without its own {}. ", topic.name),
                )
            }
            None => (
                name,
                before.unwrap_or_default().to_owned(),
                after.unwrap_or_default().to_owned(),
                String::new(),
            ),
        };
        if let Some(loss) = data_loss(shown, &before, &after) {
            add_once(&mut self.losses, scope + &loss);
        }
        self.rows.push(html! {
            tr { th scope="row" { (id) } td { (stated(shown, Some(&before))) } td { (stated(shown, Some(&after))) } }
        });
    }

    pub(super) fn table(&self) -> Html {
        html! {
            @if !self.rows.is_empty() {
                div.scroll { table.narrow {
                    thead { tr { th { "Node" } th { "In effect now" } th { "After the change" } } }
                    tbody { @for row in &self.rows { (row) } }
                } }
            }
        }
    }
}
