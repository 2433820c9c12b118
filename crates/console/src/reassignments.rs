//! Partition reassignment: previewing a plan, executing it, and showing progress.

use chronik_access::Operation as Right;
use chronik_base::NodeId;
use chronik_client::Client;
use chronik_client::protocol::messages::metadata::MetadataResponseBroker;
use chronik_http::axum::extract::RawQuery;
use chronik_http::axum::response::Response;
use chronik_http::{ApiError, Requester, Routes};
use chronik_placement::{
    ClusterLayout, Move, Ongoing, alter, elect_preferred, listed, ongoing, set_cordoned, summary,
};
use chronik_rest::client_of;
use maud::{Html, html};

use crate::form::{Form, bad, go_to};
use crate::operations::{page, page_form};
use crate::page::{self, ConsolePage, MenuSection, PageError, command, confirm, may_with_cluster, wrapping};
use crate::paging::ListWindow;
use crate::state::SharedConsole;

pub(crate) const PATH: &str = "/console/moves";

/// The maximum number of ongoing reassignments that the page lists.
const SHOWN_MAX: usize = 100;

pub(crate) fn add(routes: Routes<SharedConsole>) -> Routes<SharedConsole> {
    routes
        .add(page(PATH, "console_moves").sees_cluster(), show)
        .add(page_form(PATH, "console_move"), execute)
        .add(page_form("/console/moves/stop", "console_stop_moves"), stop)
        .add(page_form("/console/moves/leaders", "console_elect_leaders"), elect)
}

/// A requested reassignment.
#[derive(Clone, Debug, PartialEq, Eq)]
enum ReassignmentForm {
    /// Moves all replicas off a node.
    Drain(NodeId),
    /// Spreads replicas evenly.
    Rebalance,
    /// Moves a topic to the given nodes, with an optional replication factor.
    Topic { topic: String, onto: Vec<NodeId>, replicas: Option<usize> },
}

impl ReassignmentForm {
    /// Parses the plan in a form or query. Returns `None` if there is none.
    fn of(form: &Form) -> Result<Option<Self>, ApiError> {
        let node = |text: &str| text.parse().map_err(|_| bad(format!("invalid node id {text:?}")));
        Ok(match form.text("plan") {
            None => None,
            Some("drain") => Some(Self::Drain(node(form.needed("node")?)?)),
            Some("rebalance") => Some(Self::Rebalance),
            Some("topic") => {
                let onto: Vec<NodeId> = form.all("onto").map(node).collect::<Result<_, _>>()?;
                if onto.is_empty() {
                    return Err(bad(
                        "no node is selected: choose the target nodes for the replicas".to_owned()
                    ));
                }
                let topic = form.needed("topic")?.to_owned();
                Some(Self::Topic { topic, onto, replicas: form.number("replicas")? })
            }
            Some(other) => return Err(bad(format!("unknown plan {other:?}"))),
        })
    }

    /// Returns the form fields that describe the plan.
    fn fields(&self) -> Vec<(&'static str, String)> {
        match self {
            Self::Drain(node) => vec![("plan", "drain".to_owned()), ("node", node.to_string())],
            Self::Rebalance => vec![("plan", "rebalance".to_owned())],
            Self::Topic { topic, onto, replicas } => {
                let mut fields = vec![("plan", "topic".to_owned()), ("topic", topic.clone())];
                fields.extend(onto.iter().map(|node| ("onto", node.to_string())));
                fields.extend(replicas.map(|count| ("replicas", count.to_string())));
                fields
            }
        }
    }

    fn title(&self) -> String {
        match self {
            Self::Drain(node) => format!("Drain node {node}"),
            Self::Rebalance => "Rebalance replicas".to_owned(),
            Self::Topic { topic, onto, .. } => format!("Reassign {topic} to {}", listed(onto)),
        }
    }

    fn command(&self) -> String {
        match self {
            Self::Drain(node) => format!("chronik cluster drain {node}"),
            Self::Rebalance => "chronik cluster rebalance".to_owned(),
            Self::Topic { topic, onto, replicas } => {
                let replicas =
                    replicas.map(|count| format!(" --replication-factor {count}")).unwrap_or_default();
                format!("chronik topic reassign {topic} --to-nodes {}{replicas}", listed(onto))
            }
        }
    }

    /// Computes the moves for the current placement.
    async fn moves(&self, client: &Client) -> Result<Vec<Move>, PageError> {
        let (topic, nodes) = match self {
            Self::Drain(node) => (None, vec![*node]),
            Self::Rebalance => (None, Vec::new()),
            Self::Topic { topic, onto, .. } => (Some(topic.as_str()), onto.clone()),
        };
        let mut cluster = ClusterLayout::read(client, topic).await?;
        if let Some(node) = nodes.iter().find(|node| !cluster.knows(**node)) {
            let all = listed(&cluster.ids());
            return Err(bad(format!("node {node} does not exist: the cluster has {all}")).into());
        }
        let plan = self.clone();
        // Planning is slow with many partitions, and must not block other requests.
        let planned = chronik_tasks::spawn_blocking(move || match plan {
            Self::Drain(node) => cluster.drain(node),
            Self::Rebalance => Ok(cluster.rebalance()),
            Self::Topic { onto, replicas, .. } => cluster.onto(&onto, replicas),
        });
        match planned.await {
            Ok(planned) => Ok(planned.map_err(|problem| bad(problem.to_string()))?),
            Err(problem) => Err(bad(format!("cannot plan the reassignment: {problem}")).into()),
        }
    }
}

async fn show(requester: Requester, RawQuery(query): RawQuery) -> Result<ConsolePage, PageError> {
    let client = client_of(&requester);
    let form = Form::of_query(&query.unwrap_or_default());
    let may_alter = may_with_cluster(&requester, Right::Alter);
    let topic = form.text("topic").filter(|_| form.text("plan") == Some("topic"));
    let (plan, invalid) = match ReassignmentForm::of(&form) {
        Ok(plan) => (plan, None),
        Err(error) if topic.is_some() => (None, Some(page::error(&error.body().message))),
        Err(error) => return Err(error.into()),
    };
    let preview = match &plan {
        Some(plan) => {
            let part = ListWindow { from: form.number("from")?.unwrap_or_default() };
            Some(match plan.moves(&client).await {
                Ok(moves) => preview_of(plan, &moves, part, may_alter),
                Err(failure) => page::error(failure.message()),
            })
        }
        None => invalid,
    };
    let choice = match topic {
        Some(topic) => topic_form(topic, &client.metadata(Some(&[]), false).await?.brokers, &form),
        None => html! {},
    };
    let title = plan.as_ref().map_or_else(|| "Reassignments".to_owned(), ReassignmentForm::title);
    let moving = ongoing(&client, None).await?;
    let body = html! {
        h1 { (title) }
        (choice)
        @if let Some(preview) = preview { (preview) h2 { "In progress" } }
        div #moving data-refresh="5" { (moving_now(&moving, may_alter)) }
    };
    Ok(ConsolePage::new(&requester, MenuSection::Nodes, title, body))
}

/// Renders the form that plans the reassignment of a topic, filled in with `chosen`.
pub(crate) fn topic_form(topic: &str, nodes: &[MetadataResponseBroker], chosen: &Form) -> Html {
    let is_chosen = |node: NodeId| chosen.all("onto").any(|one| one.parse() == Ok(node));
    html! {
        form.fields method="get" action=(PATH) {
            input type="hidden" name="plan" value="topic";
            input type="hidden" name="topic" value=(topic);
            fieldset {
                legend { "Target nodes for " (topic) " (as few replicas as possible are moved)" }
                @for node in nodes {
                    label.choice { input type="checkbox" name="onto" value=(node.node_id) checked[is_chosen(node.node_id)]; " Node " (node.node_id) }
                }
            }
            label { "Replication factor " input name="replicas" type="number" min="1" max=(nodes.len()) value=[chosen.text("replicas")] placeholder="unchanged"; }
            button.quiet { "Preview" }
        }
    }
}

fn preview_of(plan: &ReassignmentForm, moves: &[Move], part: ListWindow, may_alter: bool) -> Html {
    let query: String = form_urlencoded::Serializer::new(String::new()).extend_pairs(plan.fields()).finish();
    html! {
        @if moves.is_empty() { p.good role="status" { "No partitions need to be reassigned." } }
        @else {
            p role="status" { (summary(moves)) "." }
            @if may_alter {
                form method="post" action=(PATH) {
                    @for (name, value) in plan.fields() { input type="hidden" name=(name) value=(value); }
                    button { "Start reassignment" }
                }
            }
            (command(&plan.command()))
            div.scroll {
                table {
                    thead { tr { th { "Partition" } th { "Current replicas" } th { "Target replicas" } } }
                    tbody {
                        @for one in part.of(moves) {
                            tr { th scope="row" { (wrapping(&one.topic)) "-" (one.partition) } td { (listed(&one.from)) } td { (listed(&one.to)) } }
                        }
                    }
                }
            }
            (part.links(&format!("{query}&"), moves.len()))
        }
    }
}

fn moving_now(moving: &Ongoing, may_alter: bool) -> Html {
    html! {
        @if moving.is_empty() { p { "No reassignments are in progress." } }
        @else {
            p { (chronik_status::count(moving.len() as u64, "partition is being reassigned", "partitions are being reassigned")) ". Reads and writes continue during a reassignment." }
            @if may_alter {
                (confirm(
                    "Cancel reassignments",
                    "Every partition that is being reassigned will return to its previous replicas. The data copied so far will be deleted.",
                    html! { form method="post" action="/console/moves/stop" { button.danger { "Cancel all reassignments" } } },
                ))
            }
            @if moving.len() > SHOWN_MAX { p.hint { "The table shows the first " (SHOWN_MAX) "." } }
            div.scroll {
                table {
                    thead { tr { th { "Partition" } th { "Adding replicas" } th { "Removing replicas" } } }
                    tbody {
                        @for ((topic, partition), one) in moving.iter().take(SHOWN_MAX) {
                            tr { th scope="row" { (wrapping(topic)) "-" (partition) } td { (listed(&one.adding_replicas)) } td { (listed(&one.removing_replicas)) } }
                        }
                    }
                }
            }
        }
    }
}

/// Redirects to the progress page, or returns the first error.
fn first(rejections: Vec<chronik_client::ClientError>) -> Result<Response, PageError> {
    match rejections.into_iter().next() {
        Some(refusal) => Err(refusal.into()),
        None => Ok(go_to(PATH)),
    }
}

async fn execute(requester: Requester, form: Form) -> Result<Response, PageError> {
    let client = client_of(&requester);
    let plan = ReassignmentForm::of(&form)?.ok_or_else(|| bad("plan is missing".to_owned()))?;
    let moves = plan.moves(&client).await?;
    if let ReassignmentForm::Drain(node) = plan {
        set_cordoned(&client, node, true).await?;
    }
    let targets = moves.iter().map(|one| (one.topic.as_str(), one.partition, Some(&one.to[..])));
    first(alter(&client, targets).await?)
}

async fn stop(requester: Requester) -> Result<Response, PageError> {
    let client = client_of(&requester);
    let moving = ongoing(&client, None).await?;
    first(alter(&client, moving.keys().map(|(topic, partition)| (topic.as_str(), *partition, None))).await?)
}

async fn elect(requester: Requester) -> Result<Response, PageError> {
    match elect_preferred(&client_of(&requester)).await?.rejections.into_iter().next() {
        Some(refusal) => Err(refusal.into()),
        None => Ok(go_to("/console/nodes")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cancelling_needs_confirmation() {
        let moving: Ongoing = [(("orders".to_owned(), 0), Default::default())].into();
        let page = moving_now(&moving, true).into_string();
        let (before, _) = page.split_once("/console/moves/stop").unwrap();
        assert!(before.contains("<details class=\"confirm\">") && !before.contains("</details>"), "{page}");
    }

    #[test]
    fn a_plan_is_the_same_in_a_form_and_an_address() {
        let topic = ReassignmentForm::Topic { topic: "a.b".to_owned(), onto: vec![1, 3], replicas: Some(2) };
        assert_eq!(topic.command(), "chronik topic reassign a.b --to-nodes 1,3 --replication-factor 2");
        for plan in [ReassignmentForm::Drain(3), ReassignmentForm::Rebalance, topic] {
            let query = form_urlencoded::Serializer::new(String::new()).extend_pairs(plan.fields()).finish();
            assert_eq!(ReassignmentForm::of(&Form::of_query(&query)), Ok(Some(plan)));
        }
        assert_eq!(ReassignmentForm::of(&Form::default()), Ok(None));
        for wrong in ["plan=fly", "plan=drain", "plan=drain&node=x", "plan=topic&topic=t"] {
            assert!(ReassignmentForm::of(&Form::of_query(wrong)).is_err(), "{wrong}");
        }
    }
}
