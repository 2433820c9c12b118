//! The settings of one node and the cluster-wide ones, and changes to those that are dynamic.

mod effect;

use std::time::Duration;

use chronik_access::{CLUSTER_NAME, Operation as Right, ResourceKind};
use chronik_base::NodeId;
use chronik_client::ConfigOwner;
use chronik_client::protocol::messages::describe_configs::DescribeConfigsResourceResult as Config;
use chronik_config::{ConfigSource, TypedValue};
use chronik_http::axum::extract::{RawQuery, State};
use chronik_http::axum::response::{IntoResponse, Response};
use chronik_http::{Path, Requester};
use chronik_rest::client_of;
use maud::{Html, html};
use tokio::task::JoinSet;

use self::effect::{DynamicChange, NodeEffects};
use super::elements::PATH;
use super::timeout::{TIMEOUT, within_timeout};
use crate::configs::{
    ChangePreview, change_form, changed_values, edit_button, go_to_changed, is_editable, stated,
};
use crate::form::Form;
use crate::page::{ConsolePage, MenuSection, PageError, may_with_cluster, wrappable};
use crate::state::{Console, SharedConsole};
use crate::values::{setting, setting_from};

pub(super) const CLUSTER_PATH: &str = "/console/settings";

/// The DescribeConfigs sources, in order of precedence.
const OF_NODE: i8 = ConfigSource::DynamicBroker as i8;
const OF_CLUSTER: i8 = ConfigSource::DynamicDefaultBroker as i8;
const DEFAULT: i8 = ConfigSource::Default as i8;

/// The dynamic settings that have no cluster-wide value.
const PER_NODE: [&str; 2] = ["cordoned.log.dirs", "maintenance.mode"];

/// How often a node is polled until it has applied a change.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// The nodes that a dynamic value applies to.
#[derive(Clone, Copy)]
pub(super) enum SettingsScope {
    Node(NodeId),
    Cluster,
}

impl SettingsScope {
    fn owner(self) -> ConfigOwner<'static> {
        match self {
            Self::Node(id) => ConfigOwner::Broker(id),
            Self::Cluster => ConfigOwner::AllBrokers,
        }
    }

    fn source(self) -> i8 {
        match self {
            Self::Node(_) => OF_NODE,
            Self::Cluster => OF_CLUSTER,
        }
    }

    /// Returns the paths of the page and of its form.
    fn paths(self) -> (String, String) {
        match self {
            Self::Node(id) => (format!("{PATH}/{id}"), format!("{PATH}/{id}/settings")),
            Self::Cluster => (CLUSTER_PATH.to_owned(), CLUSTER_PATH.to_owned()),
        }
    }

    fn command(self) -> String {
        match self {
            Self::Node(id) => format!("chronik cluster alter --node {id}"),
            Self::Cluster => "chronik cluster alter".to_owned(),
        }
    }
}

fn may_describe(requester: &Requester) -> bool {
    requester.rights.sees(Right::DescribeConfigs, ResourceKind::Cluster, CLUSTER_NAME)
}

pub(super) fn cluster_link(requester: &Requester) -> Html {
    html! { @if may_describe(requester) { a href=(CLUSTER_PATH) { "Cluster settings" } } }
}

async fn load(requester: &Requester, id: NodeId) -> Result<Vec<Config>, String> {
    within_timeout(client_of(requester).documented_configs(ConfigOwner::Broker(id))).await
}

/// Returns `None` without the permission, since each refresh would add a denial to the audit log.
pub(super) async fn load_if_authorized(
    requester: &Requester,
    id: NodeId,
) -> Option<Result<Vec<Config>, String>> {
    if may_describe(requester) { Some(load(requester, id).await) } else { None }
}

pub(super) async fn show_cluster(
    State(console): State<SharedConsole>,
    requester: Requester,
    RawQuery(query): RawQuery,
) -> Result<ConsolePage, PageError> {
    // The cluster's own resource lists only the settings that are set.
    let id = console.node.node_id();
    let mut settings = client_of(&requester).documented_configs(ConfigOwner::Broker(id)).await?;
    settings.retain(|one| is_editable(one) && !PER_NODE.contains(&&*one.name));
    for one in &mut settings {
        let shared = one.synonyms.iter().find(|synonym| synonym.source != OF_NODE);
        (one.value, one.config_source) = shared.map_or((None, DEFAULT), |it| (it.value.clone(), it.source));
    }
    let body = html! {
        div.section-head { h1 { "Cluster settings" } a href="/console/audit?type=Cluster" { "Changes in the audit log" } }
        (changed_values(query.as_deref(), &settings))
        p {
            "These settings change on all nodes without a restart. A dynamic value of one node takes precedence. \
             Values that were set at startup are those of " a href={ (PATH) "/" (id) } { "node " (id) } "."
        }
        (render(&requester, SettingsScope::Cluster, settings))
    };
    Ok(ConsolePage::new(&requester, MenuSection::Nodes, "Cluster settings", body))
}

/// Renders the table of settings, and the form if the principal may alter them.
pub(super) fn render(requester: &Requester, scope: SettingsScope, mut settings: Vec<Config>) -> Html {
    let (may_alter, (_, action)) = (may_with_cluster(requester, Right::AlterConfigs), scope.paths());
    settings.sort_by(|one, other| str::cmp(&one.name, &other.name));
    let form = may_alter.then(|| change_form("Setting", &action, &scope.command(), &[], &settings));
    settings.sort_by_key(|one| one.config_source);
    html! {
        @if let Some(form) = form { (form) }
        div.bar { label { "Filter " input type="search" data-filter="settings" placeholder="setting name"; } }
        div.scroll.settings {
            table.sortable.configs #settings {
                thead { tr { th { "Name" } th { "Value" } th { "Source" } @if may_alter { td {} } } }
                tbody {
                    @for one in &settings {
                        tr data-name=(&*one.name) { (cells(one)) @if may_alter { td { (actions(one, scope, &action)) } } }
                    }
                }
            }
        }
    }
}

fn cells(one: &Config) -> Html {
    html! {
        th scope="row" { (wrappable(&one.name)) }
        td {
            @match one.value.as_deref() {
                _ if one.is_sensitive => { span.hint { "hidden" } }
                None | Some("") => { "–" }
                Some(value) => { span title=(value) { (wrappable(&setting(&one.name, value))) } }
            }
        }
        td.unbroken { @match one.config_source {
            OF_NODE => { strong { "dynamic, this node" } }
            OF_CLUSTER => { strong { "dynamic, all nodes" } }
            DEFAULT => { span.hint { "default" } }
            _ => { strong { "set at startup" } }
        } }
    }
}

fn actions(one: &Config, scope: SettingsScope, action: &str) -> Html {
    html! {
        div.row-actions {
            @if is_editable(one) { (edit_button(one)) } @else { small.unbroken { "read-only" } }
            @if one.config_source == scope.source() {
                form method="post" action=(action) {
                    input type="hidden" name="preview" value="1";
                    input type="hidden" name="name" value=(one.name);
                    button.link { "Reset" span.unseen { " " (one.name) } }
                }
            }
        }
    }
}

pub(super) async fn alter_node(
    State(console): State<SharedConsole>,
    requester: Requester,
    Path(id): Path<NodeId>,
    form: Form,
) -> Result<Response, PageError> {
    alter(&console, &requester, SettingsScope::Node(id), &form).await
}

pub(super) async fn alter_cluster(
    State(console): State<SharedConsole>,
    requester: Requester,
    form: Form,
) -> Result<Response, PageError> {
    alter(&console, &requester, SettingsScope::Cluster, &form).await
}

/// Sets a setting, or resets it if the form has no value. With `preview`, it only validates the change and shows its effect.
async fn alter(
    console: &Console,
    requester: &Requester,
    scope: SettingsScope,
    form: &Form,
) -> Result<Response, PageError> {
    let (name, is_preview) = (form.needed("name")?, form.text("preview").is_some());
    let typed = form.text("value").map(|text| setting_from(name, text)).transpose()?;
    let (value, warning) = typed.map_or((None, None), |TypedValue { value, warning }| (Some(value), warning));
    let set = value.clone().map(|value| (name.to_owned(), value));
    let unset = value.is_none().then(|| name.to_owned());
    client_of(requester).alter_configs(scope.owner(), set.as_slice(), unset.as_slice(), is_preview).await?;
    let change = DynamicChange { name, value: value.as_deref(), source: scope.source() };
    if is_preview {
        return Ok(preview(console, requester, scope, change, warning).await.into_response());
    }
    let shown = if let SettingsScope::Node(id) = scope { id } else { console.node.node_id() };
    // The next page reads that node's settings, which may lag behind the metadata leader's.
    let applied = async {
        while load(requester, shown).await.is_ok_and(|settings| !change.is_applied(&settings)) {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    };
    let _ = tokio::time::timeout(TIMEOUT, applied).await;
    Ok(go_to_changed(&scope.paths().0, [name]))
}

async fn preview(
    console: &Console,
    requester: &Requester,
    scope: SettingsScope,
    change: DynamicChange<'_>,
    warning: Option<String>,
) -> ConsolePage {
    let (nodes, place) = match scope {
        SettingsScope::Node(id) => (vec![id], format!("node {id}")),
        SettingsScope::Cluster => {
            (console.node.brokers().into_iter().map(|(id, _)| id).collect(), "all nodes".to_owned())
        }
    };
    let mut calls = JoinSet::new();
    for id in nodes {
        let requester = requester.clone();
        calls.spawn(async move { (id, load(&requester, id).await) });
    }
    let mut loaded = calls.join_all().await;
    loaded.sort_by_key(|(id, _)| *id);
    let mut effects = NodeEffects { warnings: Vec::from_iter(warning), ..NodeEffects::default() };
    for (id, settings) in loaded {
        match settings {
            Ok(settings) => effects.add(id, change, &settings),
            Err(reason) => effects.warnings.push(format!(
                "The effect on node {id} is unknown, and may include deleting records: {reason}"
            )),
        }
    }
    let (DynamicChange { name, value, .. }, (back, action)) = (change, scope.paths());
    let verb = format!("{} {name}", if value.is_some() { "Change" } else { "Reset" });
    let preview = ChangePreview {
        verb: &verb,
        action: &action,
        back: &back,
        fields: &[("name", name), ("value", value.unwrap_or_default())],
        warnings: &effects.warnings,
        losses: &effects.losses,
    };
    let title = format!("{verb} on {place}?");
    let body = html! {
        h1 { (title) }
        @if value.is_some() { p { "The new value is " (stated(name, value)) "." } }
        (effects.table())
        (preview.render())
    };
    ConsolePage::new(requester, MenuSection::Nodes, title, body)
}
