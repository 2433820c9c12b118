//! `chronik cluster scale`: brings a cluster to the nodes 1 to N, while an orchestrator starts and stops the processes.
//!
//! Every step reads the cluster's state and does what is missing, so the command can be interrupted and repeated. The
//! cluster-wide `default.replication.factor` records the size that the topics were last adjusted to.

use std::cell::Cell;
use std::ops::ControlFlow;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::{Duration, Instant};

use anyhow::Context;
use chronik_base::{ErrorCode, NodeId};
use chronik_client::{Client, ClientError, ConfigOwner, HttpError};
use chronik_config::Peer;
use chronik_placement::{
    ClusterLayout, Move, Placement, PlanError, evacuate, listed, ongoing, set_cordoned, summary,
};
use chronik_status::{BrokerStatus, count};
use clap::Args;

use super::{drain, voters};
use crate::cluster_view::{self, ClusterView};
use crate::connect::ConnectArgs;
use crate::{arg_parsers, input, output};

const DEFAULT_FACTOR: &str = "default.replication.factor";
const MIN_ISR: &str = "min.insync.replicas";

/// The replication factor that a node gives to internal topics, if there are enough nodes.
const INTERNAL_FACTOR: usize = 3;

const RETRY_INTERVAL: Duration = Duration::from_millis(500);

/// Arguments of `chronik cluster scale`.
#[derive(Args)]
pub struct ScaleArgs {
    /// The number of nodes. Their ids are 1 to NODES, and all other nodes are removed
    #[arg(value_name = "NODES", value_parser = arg_parsers::positive::<u16>)]
    nodes: u16,
    /// The number of voters, which are the first nodes
    #[arg(long, value_name = "N", value_parser = arg_parsers::positive::<u16>)]
    voters: u16,
    /// The cluster-wide default.replication.factor. If it grows, so do the topics that have the previous default
    #[arg(long, value_name = "N", value_parser = arg_parsers::positive::<u16>)]
    replication_factor: u16,
    /// The cluster-wide min.insync.replicas
    #[arg(long, value_name = "N", value_parser = arg_parsers::positive::<u16>)]
    min_insync_replicas: u16,
    /// Lower the replication factors that exceed NODES, instead of failing
    #[arg(long)]
    lower_replication_factor: bool,
    /// Do not move replicas onto nodes that have less than half their share
    #[arg(long)]
    no_rebalance: bool,
    /// Only drain the nodes that leave and remove their votes, so that they can be stopped
    #[arg(long)]
    prepare: bool,
    /// Do nothing, not even connect, unless this file exists and contains a number above NODES
    #[arg(long, value_name = "FILE", requires = "prepare")]
    current_nodes_file: Option<PathBuf>,
    /// How long to retry a step that fails, for example because a node is down. Copying replicas has no time limit
    #[arg(long, value_name = "TIME", default_value = "2m", value_parser = arg_parsers::wait)]
    wait: Duration,
}

/// An error that retrying does not resolve.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
struct ScaleRejection(String);

/// The result of one attempt at a step: complete, or in progress with a description.
type StepResult = anyhow::Result<ControlFlow<(), String>>;

const DONE: StepResult = Ok(ControlFlow::Break(()));

/// Scales the cluster.
pub async fn run(connect: &ConnectArgs, args: &ScaleArgs) -> anyhow::Result<ExitCode> {
    anyhow::ensure!(!connect.json, "`chronik cluster scale` prints no JSON: omit --json");
    for (flag, value) in [("--voters", args.voters), ("--replication-factor", args.replication_factor)] {
        anyhow::ensure!(value <= args.nodes, "{flag} {value} exceeds the number of nodes, {}", args.nodes);
    }
    anyhow::ensure!(
        args.min_insync_replicas <= args.replication_factor,
        "--min-insync-replicas {} exceeds --replication-factor {}",
        args.min_insync_replicas,
        args.replication_factor
    );
    if let Some(file) = &args.current_nodes_file
        && current_nodes(file)? <= args.nodes
    {
        output::line("no node leaves the cluster");
        return Ok(ExitCode::SUCCESS);
    }
    // Invalid connection settings fail at once.
    connect.security()?;
    let scaling = Scaling {
        connect,
        args,
        last: args.nodes.into(),
        last_voter: args.voters.into(),
        has_cordoned: Cell::new(false),
    };
    let mut kept = None;
    if !args.prepare {
        scaling.repeat(&mut kept, async |client| scaling.uncordon_drained(client).await).await?;
    }
    scaling.repeat(&mut kept, async |client| scaling.drain_leaving(client).await).await?;
    scaling.repeat(&mut kept, async |client| scaling.remove_votes(client).await).await?;
    if args.prepare {
        output::line(&format!(
            "the nodes above {} have no replicas and no vote, and can be stopped",
            args.nodes
        ));
        return Ok(ExitCode::SUCCESS);
    }
    scaling.repeat(&mut kept, async |client| scaling.unregister_leaving(client).await).await?;
    scaling.repeat(&mut kept, async |client| scaling.add_votes(client).await).await?;
    scaling.repeat(&mut kept, async |client| scaling.raise_factors(client).await).await?;
    if !args.no_rebalance {
        scaling.repeat(&mut kept, async |client| fill_new_nodes(client).await).await?;
    }
    let (nodes, voters) =
        (count(args.nodes.into(), "node", "nodes"), count(args.voters.into(), "voter", "voters"));
    output::line(&format!("the cluster has {nodes} and {voters}"));
    Ok(ExitCode::SUCCESS)
}

/// Returns whether retrying is futile. Failed authentication is retried, because nodes may be restarting with new
/// credentials or certificates.
fn is_permanent(error: &anyhow::Error) -> bool {
    use ErrorCode::{ClusterAuthorizationFailed, TopicAuthorizationFailed};
    error.is::<ScaleRejection>()
        || error.chain().any(|cause| {
            let code = cause.downcast_ref().and_then(ClientError::code);
            matches!(code, Some(ClusterAuthorizationFailed | TopicAuthorizationFailed))
                || matches!(cause.downcast_ref(), Some(HttpError::Refused { status: 403, .. }))
        })
}

/// Reads the number of nodes; 0 if the cluster has not been installed yet.
fn current_nodes(file: &Path) -> anyhow::Result<u16> {
    let text = match input::read_text(file) {
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(0),
        text => text.with_context(|| format!("failed to read {}", file.display()))?,
    };
    arg_parsers::number(text.trim()).map_err(|problem| anyhow::anyhow!("{}: {problem}", file.display()))
}

struct Scaling<'a> {
    connect: &'a ConnectArgs,
    args: &'a ScaleArgs,
    /// The highest id that stays.
    last: NodeId,
    /// The highest id that votes.
    last_voter: NodeId,
    has_cordoned: Cell<bool>,
}

impl Scaling<'_> {
    /// Repeats a step until it is complete. After an error it connects again, because nodes restart in the meantime.
    async fn repeat(
        &self,
        kept: &mut Option<Client>,
        step: impl AsyncFn(&Client) -> StepResult,
    ) -> anyhow::Result<()> {
        let (mut progressed, mut printed) = (Instant::now(), String::new());
        loop {
            let attempt = async {
                let client = match kept.take() {
                    Some(client) => client,
                    None => self.connect.connect().await?,
                };
                let state = step(&client).await?;
                *kept = Some(client);
                anyhow::Ok(state)
            };
            let state = match attempt.await {
                Ok(ControlFlow::Break(())) => return Ok(()),
                Ok(ControlFlow::Continue(state)) => {
                    progressed = Instant::now();
                    state
                }
                Err(error) if is_permanent(&error) || progressed.elapsed() >= self.args.wait => {
                    return Err(error.context(format!(
                        "cannot scale to {}",
                        count(self.args.nodes.into(), "node", "nodes")
                    )));
                }
                Err(error) => format!("waiting: {error:#}"),
            };
            if state != printed {
                output::line(&state);
                printed = state;
            }
            tokio::time::sleep(RETRY_INTERVAL).await;
        }
    }

    async fn view(&self) -> anyhow::Result<ClusterView> {
        let (security, servers) = (self.connect.security()?, self.connect.servers()?);
        cluster_view::gather(&security, &servers, self.connect.http_limit()).await
    }

    /// Fails unless every node that stays is running.
    fn require_running(&self, layout: &ClusterLayout) -> anyhow::Result<()> {
        let ids = layout.ids();
        let down: Vec<NodeId> =
            (1..=self.last).filter(|id| !ids.contains(id) || layout.down.contains(id)).collect();
        anyhow::ensure!(down.is_empty(), "these nodes must be running: {}", listed(&down));
        Ok(())
    }

    /// Reverts a scale-down that was prepared but not carried out. This is the first step and is never repeated later,
    /// so that it cannot undo a newer `--prepare`.
    async fn uncordon_drained(&self, client: &Client) -> StepResult {
        let placements = ClusterLayout::read(client, None).await?.placements;
        let is_drained = |id: NodeId| placements.iter().all(|placement| !placement.replicas.contains(&id));
        for broker in self.view().await?.status.brokers {
            if broker.id <= self.last && broker.cordoned && is_drained(broker.id) {
                set_cordoned(client, broker.id, false).await?;
                output::line(&format!("node {} is uncordoned", broker.id));
            }
        }
        DONE
    }

    async fn drain_leaving(&self, client: &Client) -> StepResult {
        let layout = ClusterLayout::read(client, None).await?;
        // Planning comes first, so that a rejection changes nothing.
        let moves = plan_drain(&layout, self.last, self.args.lower_replication_factor)?;
        if !moves.is_empty() {
            self.require_running(&layout)?;
        }
        if let Some(one) =
            moves.iter().find(|one| layout.offline.contains(&(one.topic.clone(), one.partition)))
        {
            anyhow::bail!(
                "{}-{} has no leader: start its replicas ({})",
                one.topic,
                one.partition,
                listed(&one.from)
            );
        }
        let leaving: Vec<NodeId> = layout.ids().into_iter().filter(|id| *id > self.last).collect();
        // Partitions may be created until the cordon is in place, so another attempt follows it.
        if !moves.is_empty() || (!leaving.is_empty() && !self.has_cordoned.get()) {
            for id in &leaving {
                set_cordoned(client, *id, true).await?;
            }
            self.has_cordoned.set(true);
            // New topics must fit the remaining nodes from now on.
            if default_factor(client).await?.is_some_and(|factor| factor > self.args.nodes.into()) {
                self.set_defaults(client).await?;
            }
            submit(client, &moves).await?;
            return Ok(ControlFlow::Continue(format!("draining the nodes {}", listed(&leaving))));
        }
        let moving = ongoing(client, None).await?;
        copying(moving.values().filter(|one| one.replicas.iter().any(|id| *id > self.last)).count())
    }

    async fn remove_votes(&self, client: &Client) -> StepResult {
        let surplus = voters::current(client).await?.into_iter().filter(|id| *id > self.last_voter);
        let layout = ClusterLayout::read(client, None).await?;
        // Removing the voters that are down first keeps the majority alive.
        let Some(id) = surplus.max_by_key(|id| (layout.down.contains(id), *id)) else { return DONE };
        self.require_running(&layout)?;
        voters::remove(self.connect, id, true).await?;
        Ok(ControlFlow::Continue("removing votes".to_owned()))
    }

    async fn unregister_leaving(&self, client: &Client) -> StepResult {
        let layout = ClusterLayout::read(client, None).await?;
        for id in layout.ids().into_iter().filter(|id| *id > self.last) {
            // A former voter is fenced while it restarts as an observer, and would register again.
            let responds = self.view().await?.nodes.iter().any(|node| node.id == id && node.silent.is_none());
            anyhow::ensure!(layout.down.contains(&id) && !responds, "node {id} is still running: stop it");
            drain::unregister(client, id).await?;
            output::line(&format!("node {id} is unregistered"));
        }
        DONE
    }

    /// An empty node gets its vote by itself. An observer, or a former voter on its old data directory, does not.
    async fn add_votes(&self, client: &Client) -> StepResult {
        let (brokers, voters) = (self.view().await?.status.brokers, voters::current(client).await?);
        let absent: Vec<NodeId> =
            (1..=self.last).filter(|id| brokers.iter().all(|one| one.id != *id)).collect();
        anyhow::ensure!(absent.is_empty(), "these nodes have not joined: {}", listed(&absent));
        let lacks_vote = |broker: &&BrokerStatus| {
            (1..=self.last_voter).contains(&broker.id) && !voters.contains(&broker.id)
        };
        let Some(broker) = brokers.iter().find(lacks_vote) else { return DONE };
        let id = broker.id;
        if broker.cordoned {
            anyhow::bail!(ScaleRejection(format!(
                "node {id} is cordoned, so it may be leaving and gets no vote: run `chronik cluster uncordon {id}`"
            )));
        }
        anyhow::ensure!(!broker.fenced, "node {id} must be running");
        let peer = Peer::parse(&format!("{id}@{}", broker.internal_address)).map_err(anyhow::Error::msg)?;
        voters::add(self.connect, &peer).await?;
        Ok(ControlFlow::Continue("adding votes".to_owned()))
    }

    async fn raise_factors(&self, client: &Client) -> StepResult {
        let (layout, previous) = (ClusterLayout::read(client, None).await?, default_factor(client).await?);
        let (factor, nodes) = (usize::from(self.args.replication_factor), usize::from(self.args.nodes));
        let moves = plan_raise(&layout, previous, factor, nodes)?;
        if !moves.is_empty() {
            submit(client, &moves).await?;
            return Ok(ControlFlow::Continue("raising replication factors".to_owned()));
        }
        // A higher min.insync.replicas would reject writes until the new replicas are in sync.
        if previous.is_some_and(|previous| previous < factor)
            && let state @ ControlFlow::Continue(_) = copying(ongoing(client, None).await?.len())?
        {
            return Ok(state);
        }
        self.set_defaults(client).await?;
        DONE
    }

    async fn set_defaults(&self, client: &Client) -> anyhow::Result<()> {
        let values =
            [(DEFAULT_FACTOR, self.args.replication_factor), (MIN_ISR, self.args.min_insync_replicas)];
        let values = values.map(|(name, value)| (name.to_owned(), value.to_string()));
        Ok(client.alter_configs(ConfigOwner::AllBrokers, &values, &[], false).await?)
    }
}

/// Starts a rebalance if it helps a node that has less than half its share of the replicas.
async fn fill_new_nodes(client: &Client) -> StepResult {
    let layout = ClusterLayout::read(client, None).await?;
    let replicas = || layout.placements.iter().flat_map(|placement| &placement.replicas);
    let total = replicas().count();
    let share = total.checked_div(layout.nodes.len()).unwrap_or(0);
    let candidates = layout.nodes.iter().filter(|node| node.takes_replicas).map(|node| node.id);
    let underused: Vec<NodeId> =
        candidates.filter(|id| 2 * replicas().filter(|other| *other == id).count() < share).collect();
    if underused.is_empty() {
        return DONE;
    }
    // During a rolling restart, the plan would skip the partitions of the node that is down.
    anyhow::ensure!(
        layout.down.is_empty(),
        "to rebalance, these nodes must be running: {}",
        listed(&layout.down)
    );
    let moves = layout.rebalance();
    if moves.iter().any(|one| underused.iter().any(|id| one.to.contains(id) && !one.from.contains(id))) {
        submit(client, &moves).await?;
        output::line("rebalancing in the background; `chronik topic reassign --watch` shows the progress");
    }
    DONE
}

/// Returns the cluster-wide `default.replication.factor`, if it is set to a number of replicas.
async fn default_factor(client: &Client) -> anyhow::Result<Option<usize>> {
    let configs = client.configs(ConfigOwner::AllBrokers, Some(&[DEFAULT_FACTOR])).await?;
    Ok(configs
        .iter()
        .find(|config| *config.name == *DEFAULT_FACTOR)
        .and_then(|config| config.value.as_deref()?.parse().ok()))
}

async fn submit(client: &Client, moves: &[Move]) -> anyhow::Result<()> {
    if moves.is_empty() {
        return Ok(());
    }
    let targets = moves.iter().map(|one| (one.topic.as_str(), one.partition, Some(&one.to[..])));
    if let Some(rejection) = chronik_placement::alter(client, targets).await?.into_iter().next() {
        return Err(rejection.into());
    }
    output::line(&summary(moves));
    Ok(())
}

fn copying(partitions: usize) -> StepResult {
    match partitions {
        0 => DONE,
        _ => Ok(ControlFlow::Continue(format!(
            "{} to copy",
            count(partitions as u64, "partition", "partitions")
        ))),
    }
}

/// Plans to move every replica onto the nodes up to `last`.
fn plan_drain(layout: &ClusterLayout, last: NodeId, may_lower: bool) -> anyhow::Result<Vec<Move>> {
    let remaining = usize::try_from(last)?;
    let (wide, fitting): (Vec<Placement>, Vec<Placement>) =
        layout.placements.iter().cloned().partition(|placement| placement.replicas.len() > remaining);
    if let Some(Placement { topic, replicas, .. }) = wide.first().filter(|_| !may_lower) {
        anyhow::bail!(ScaleRejection(format!(
            "topic {topic} has replication factor {}: lower it with `chronik topic reassign {topic} --to-nodes {} \
             --replication-factor {last}`, or allow that for all topics with --lower-replication-factor (the chart's \
             scaling.lowerReplicationFactor)",
            replicas.len(),
            listed(&Vec::from_iter(1..=last))
        )));
    }
    let mut nodes = layout.nodes.clone();
    nodes.iter_mut().for_each(|node| node.takes_replicas &= node.id <= last);
    let plan = |placements: &[Placement], factor| {
        evacuate(placements, &nodes, |id| id > last, factor).map_err(|error| match error {
            PlanError::TooFewNodes { topic, replicas, available, .. } => anyhow::anyhow!(
                "topic {topic} needs {replicas} of the remaining nodes, but only [{}] are running and not cordoned: \
                 start or uncordon the others",
                listed(&available)
            ),
            other => other.into(),
        })
    };
    Ok([plan(&fitting, None)?, plan(&wide, Some(remaining))?].concat())
}

/// Plans more replicas for internal topics, and for the topics that have the `previous` default replication factor.
fn plan_raise(
    layout: &ClusterLayout,
    previous: Option<usize>,
    factor: usize,
    nodes: usize,
) -> Result<Vec<Move>, PlanError> {
    let is_internal = |placement: &Placement| placement.topic.starts_with("__");
    let plan = |factor: usize, is_selected: &dyn Fn(&Placement) -> bool| {
        let selected = layout.placements.iter().filter(|one| one.replicas.len() < factor && is_selected(one));
        evacuate(&selected.cloned().collect::<Vec<_>>(), &layout.nodes, |_| false, Some(factor))
    };
    let internal = plan(nodes.min(INTERNAL_FACTOR), &is_internal)?;
    let others = plan(factor, &|one| !is_internal(one) && Some(one.replicas.len()) == previous)?;
    Ok([internal, others].concat())
}
