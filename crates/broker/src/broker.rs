//! The broker itself: puts its parts together, and is what connections, HTTP and search talk to.

use std::net::{IpAddr, SocketAddr};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use chronik_access::{Operation, Wanted};
use chronik_auth::{Bearers, Mechanism, SaslServer, Secret, Step};
use chronik_base::{Clock, NodeId, Schemas};
use chronik_config::{FeaturesUpgrade, NodeConfig, Settings};
use chronik_log::{DataDir, RecoverySummary};
use chronik_meta::Image;
use chronik_metrics::Page;
use chronik_peer::Peers;
use chronik_quorum::{Quorum, QuorumError, RaftTiming, Timing};
use chronik_status::{
    BalanceReport, ClusterStatus, LagReport, PromoteAnswer, PromoteRequest, Refusal, StopCheck, TopicSummary,
};

use crate::access::{
    Access, Administrator, Admitted, ConnectionContext, HttpAsker, Listener, Passwords, Proofs, Unwelcome,
};
use crate::administration::Administration;
use crate::audit::{Audit, Change, HttpChange};
use crate::audit_topic::{AuditTopic, AuditWriter};
use crate::balancer::{Balancer, BalancerParts};
use crate::cluster::{Cluster, ClusterOptions};
use crate::fetches::Fetches;
use crate::groups::{ConsumerGroups, Groups};
use crate::metadata::{Membership, Metadata, MetadataOptions};
use crate::node::Node;
use crate::on_behalf::OnBehalf;
use crate::outcome::Outcome;
use crate::parts::Parts;
use crate::peer_ear::PeerEar;
use crate::producers::Producers;
use crate::quotas::Quotas;
use crate::replicas::{OpenLog, Replicas, Traffic};
use crate::requests::{Requests, TraceSink};
use crate::settings::NodeSettings;
use crate::shared_topic::SharedTopic;
use crate::status::Status;
use crate::tokens::Tokens;
use crate::transactions::{TransactionalIds, Transactions};
use crate::{api, dispatch};

/// A node's broker, shared by all of its connections.
pub struct Broker {
    parts: Arc<Parts>,
    audit_writer: AuditWriter,
}

/// What a broker starts with.
pub struct BrokerOptions {
    /// Every setting, with where it came from.
    pub settings: Settings,
    /// The data directory, locked.
    pub data_dir: DataDir,
    /// The listener's own address.
    pub address: SocketAddr,
    /// The host and port that clients are told, if not the address by which they came (setting `advertise`).
    pub advertised: Option<(String, u16)>,
    /// The time.
    pub clock: Arc<dyn Clock>,
    /// How the node takes part in the metadata.
    pub membership: Membership,
    /// Connections to other nodes.
    pub peers: Peers,
    /// What hears of these connections; it is bound to the broker.
    pub ear: Arc<PeerEar>,
    /// The user of `admin.password.file`.
    pub administrator: Option<Administrator>,
    /// What checks the tokens of OAUTHBEARER, where it is enabled.
    pub bearers: Option<Arc<Bearers>>,
    /// Nodes whose addresses the settings name.
    pub first_peers: Vec<(NodeId, String)>,
}

/// Why the broker doesn't start.
#[derive(Debug, thiserror::Error)]
pub enum BrokerError {
    /// The log can't be opened.
    #[error(transparent)]
    Log(#[from] chronik_log::LogError),
    /// The metadata can't be read or written.
    #[error(transparent)]
    Metadata(#[from] QuorumError),
    /// The topics of the metadata can't be opened.
    #[error("the topics can't be opened: {0}")]
    Topics(String),
}

impl Broker {
    /// Opens the log and the metadata, recovering what the last run left, and serves from then on. Must be
    /// called within a tokio runtime.
    ///
    /// # Errors
    /// The disk can't be read or written, or holds what this version doesn't understand.
    pub async fn start(options: BrokerOptions) -> Result<(Arc<Self>, RecoverySummary), BrokerError> {
        let BrokerOptions { data_dir, clock, membership, peers, ear, administrator, bearers, .. } = options;
        let settings = Arc::new(NodeSettings::new(options.settings));
        let registration = &membership.registration;
        let (id, incarnation, data_path) =
            (registration.node_id, registration.incarnation, data_dir.path().to_owned());
        let node = Arc::new(Node::new(id, incarnation, options.address, data_path, clock.clone()));
        let (log, recovery) = OpenLog::open(data_dir, &settings.fixed, clock.clone())?;
        let is_standalone = membership.replicate_everything;
        let cluster_options = ClusterOptions {
            advertised: options.advertised,
            first_peers: options.first_peers,
            is_bound: membership.is_bound,
        };
        let metadata = Arc::new(
            Metadata::open(metadata_options(&settings.fixed, &node, membership, &peers, clock)).await?,
        );
        let replicas = Replicas::new(log, node.clone(), settings.clone(), metadata.clone(), peers.clone());
        let cluster = Cluster::new(node.clone(), metadata.clone(), peers.clone(), cluster_options);
        let served = api::TABLE.iter().map(|row| row.key);
        let audit = Audit::new(node.clone(), settings.fixed.audit_topic.is_some());
        if administrator.is_some() {
            let what =
                format!("user {} may do everything while admin.password.file is set", Administrator::NAME);
            audit.record(&audit.by_node(), [Change::of_cluster(Operation::Alter, 0, what)]);
        }
        let tokens = Arc::new(Tokens::new(node.clone(), &settings.fixed, metadata.clone(), peers.clone()));
        let proofs = Proofs { administrator, bearers, tokens: tokens.clone(), peers: peers.clone() };
        let producers = Arc::new(Producers::new(metadata.clone()));
        let groups = Groups::new(
            ConsumerGroups::new(&settings.fixed, peers.clone()),
            node.clone(),
            audit.clone(),
            settings.clone(),
            metadata.clone(),
            replicas.clone(),
        );
        let transactional_ids =
            TransactionalIds::new(&settings.fixed, peers.clone(), producers.clone(), groups.clone());
        let parts = Arc::new(Parts {
            access: Access::new(node.clone(), &settings, metadata.clone(), audit.clone(), proofs),
            quotas: Arc::new(Quotas::new(node.clone(), &settings.fixed)),
            schemas: Arc::default(),
            requests: Arc::new(Requests::new(node.clone(), served, settings.fixed.slow_request_ms)),
            fetches: Arc::new(Fetches::new(
                node.clone(),
                settings.clone(),
                cluster.clone(),
                replicas.clone(),
            )),
            transactions: Transactions::new(
                transactional_ids,
                node.clone(),
                audit.clone(),
                settings.clone(),
                metadata.clone(),
                replicas.clone(),
            ),
            balancer: Balancer::new(BalancerParts {
                node: node.clone(),
                settings: settings.clone(),
                metadata: metadata.clone(),
                replicas: replicas.clone(),
                peers: peers.clone(),
                audit: audit.clone(),
                is_standalone,
            }),
            groups,
            producers,
            audit,
            administration: Arc::new(Administration::new(
                node.clone(),
                settings.clone(),
                metadata.clone(),
                peers.clone(),
            )),
            status: Status::new(
                node.clone(),
                settings.clone(),
                metadata.clone(),
                replicas.clone(),
                peers.clone(),
            ),
            tokens,
            node,
            settings,
            peers,
            metadata,
            cluster,
            replicas,
        });
        ear.set(&parts);
        parts.replicas.start();
        let followers = parts.clone();
        // It opens logs, and may have to make some.
        let followed = tokio::task::spawn_blocking(move || followers.follow_metadata());
        followed.await.map_err(|error| BrokerError::Topics(error.to_string()))?;
        parts.groups.start();
        parts.transactions.start();
        parts.metadata.quorum().set_ready(true);
        tokio::spawn(parts.replicas.clone().remove_strays());
        tokio::spawn(parts.balancer.clone().run());
        let audit_writer = AuditWriter::start(AuditTopic {
            node: parts.node.clone(),
            settings: parts.settings.clone(),
            metadata: parts.metadata.clone(),
            replicas: parts.replicas.clone(),
            peers: parts.peers.clone(),
            audit: parts.audit.clone(),
        });
        Ok((Arc::new(Self { parts, audit_writer }), recovery))
    }

    /// One frame, without its length prefix. What fixes the order of requests happens before this returns,
    /// or before an [`Outcome::Later`] ends; what must wait is in the outcome.
    pub fn handle(&self, connection: &Arc<ConnectionContext>, frame: Bytes) -> Outcome {
        dispatch::dispatch(&self.parts, connection, frame)
    }

    /// Lets a new connection from an address in.
    ///
    /// # Errors
    /// There were too many lately (`connection_creation_rate`): it is to be closed after this time.
    pub fn admit_connection(&self, from: IpAddr) -> Result<(), Duration> {
        self.parts.quotas.admit_connection(from)
    }

    /// Whether a request over HTTP is served, and who asks.
    ///
    /// # Errors
    /// Why not.
    pub async fn admit_http(&self, asker: HttpAsker, wanted: Wanted) -> Result<Admitted, Unwelcome> {
        self.parts.access.admit_http(asker, wanted).await
    }

    /// A listener's `sasl.enabled.mechanisms`, which also apply to HTTP.
    pub fn http_mechanisms<'a>(&'a self, listener: Option<&'a Listener>) -> &'a [Mechanism] {
        self.parts.access.sign_in().enabled(listener)
    }

    /// Checks one message of a SCRAM exchange over HTTP.
    ///
    /// # Errors
    /// The message for the client, after `connection.failed.authentication.delay.ms`.
    pub async fn scram_step(
        &self,
        peer: IpAddr,
        server: SaslServer,
        message: Bytes,
    ) -> Result<(SaslServer, Step), String> {
        self.parts.access.sign_in().scram_step(peer, server, message).await
    }

    /// Waits, for some seconds after the start, until the node knows the user if there is one.
    pub async fn wait_for_user(&self, user: &str) {
        self.parts.access.wait_for_user(user).await;
    }

    /// What the passwords of a user are checked with. Who has signed in with one for longer than a request, as
    /// browsers do, is that user only as long as this stays the same.
    pub fn passwords_of(&self, user: &str) -> Passwords {
        self.parts.access.passwords_of(user)
    }

    /// Whether a token of an identity provider is still valid: who was let in with it may go on.
    pub fn is_valid(&self, token: &Secret) -> bool {
        self.parts.access.is_valid(token)
    }

    /// The settings as they were when the node started.
    pub fn startup_config(&self) -> &NodeConfig {
        &self.parts.settings.fixed
    }

    /// Whether any client of this node is subject to ACLs.
    pub fn enforces_acls(&self) -> bool {
        self.parts.access.enforces_acls()
    }

    /// What somebody who was let in may do, and may ask of the cluster.
    pub fn on_behalf_of(&self, admitted: Admitted) -> OnBehalf {
        OnBehalf::new(self.parts.clone(), admitted)
    }

    /// What was written and read here since the start.
    pub fn traffic(&self) -> Traffic {
        self.parts.replicas.traffic()
    }

    /// Records what a request over HTTP changed, or was refused.
    pub fn record_http(&self, change: HttpChange) {
        self.parts.audit.record_http(change);
    }

    /// Whether the client is served: where it must sign in, once it has. From then on it always is.
    pub fn serves(&self, connection: &ConnectionContext) -> bool {
        self.parts.access.serves(connection)
    }

    /// To be called when all frames of one read from a socket were handled: starts the write of what they
    /// appended.
    pub fn end_of_read(&self) {
        self.parts.replicas.write_little();
    }

    /// True while storage is behind by as much as memory allows: connections then stop reading.
    pub fn pressured(&self) -> bool {
        self.parts.replicas.pressured()
    }

    /// Ends when [`Broker::pressured`] may be false again.
    pub async fn pressure_relieved(&self) {
        self.parts.replicas.pressure_relieved().await;
    }

    /// True while much waits to be written. A connection that brings records in bulk then waits for
    /// [`Broker::backlog_shrunk`] after each read, so that the records of others don't queue behind many of its own.
    pub fn has_backlog(&self) -> bool {
        self.parts.replicas.has_backlog()
    }

    /// Ends when a part of that is written.
    pub async fn backlog_shrunk(&self) {
        self.parts.replicas.backlog_shrunk().await;
    }

    /// The partitions that this node has replicas of, for what reads them beside the broker: search.
    pub fn replicas(&self) -> &Replicas {
        &self.parts.replicas
    }

    /// The topic of this name, for what all nodes write to.
    pub fn shared_topic(&self, name: &'static str) -> SharedTopic {
        SharedTopic {
            name,
            node: self.parts.node.clone(),
            settings: self.parts.settings.clone(),
            metadata: self.parts.metadata.clone(),
            replicas: self.parts.replicas.clone(),
            peers: self.parts.peers.clone(),
            audit: self.parts.audit.clone(),
        }
    }

    /// The quorum that decides on the metadata, as this node takes part in it.
    pub fn quorum(&self) -> &Quorum {
        self.parts.metadata.quorum()
    }

    /// Connections to other nodes.
    pub fn peers(&self) -> &Peers {
        &self.parts.peers
    }

    /// The data directory.
    pub fn data_path(&self) -> &Path {
        &self.parts.node.data_path
    }

    /// This node's id.
    pub fn node_id(&self) -> NodeId {
        self.parts.node.id
    }

    /// Writes every metric of the broker. It may wait for other nodes for up to a second.
    pub fn write_metrics(&self, page: &mut Page) {
        self.parts.requests.write_metrics(page);
        self.parts.quotas.write_metrics(page);
        self.parts.access.write_metrics(page);
        self.parts.audit.write_metrics(page);
        self.parts.replicas.write_metrics(page);
        self.parts.fetches.write_metrics(page);
        self.parts.groups.write_metrics(page);
        self.parts.transactions.write_metrics(page);
        self.parts.balancer.write_metrics(page);
        self.parts.status.write_metrics(page);
    }

    /// Why this node doesn't serve, or not everything; `None` when it does.
    pub fn not_ready(&self) -> Option<String> {
        self.parts.status.not_ready()
    }

    /// Why this node's replicas or metadata are not in sync; `None` when they are.
    pub async fn not_in_sync(&self) -> Option<String> {
        self.parts.status.not_in_sync().await
    }

    /// Whether a node, by default this one, is safe to stop.
    pub async fn check_stop(&self, node: Option<NodeId>) -> StopCheck {
        self.parts.status.check_stop(node).await
    }

    /// What this node knows of its cluster.
    pub fn cluster_status(&self) -> ClusterStatus {
        self.parts.status.cluster()
    }

    /// The topics that are wanted by their names, with how their partitions are.
    pub fn topics(&self, is_wanted: &dyn Fn(&str) -> bool) -> Vec<TopicSummary> {
        self.parts.status.topics(is_wanted)
    }

    /// Notes how far each group is behind that this node coordinates, for the last hour's history. It blocks
    /// while it waits for other nodes, so don't call it from an async task.
    pub fn note_group_lags(&self) {
        self.parts.groups.note_lags();
    }

    /// What a group's coordinator has noted in the last hour: the seconds since, and the records that the
    /// group was behind.
    pub async fn group_lags(&self, coordinator: NodeId, group: &str) -> Vec<(u32, u64)> {
        self.parts.groups.lags_of(coordinator, group).await
    }

    /// How far the followers of the partitions that this node leads are behind: of one topic, or of all.
    /// Listed are partitions that have a follower behind or out of sync (with `all`, every one that has
    /// followers), `limit` of them at the most.
    pub fn lag_report(&self, topic: Option<&str>, all: bool, limit: usize) -> LagReport {
        self.parts.status.lag(topic, all, limit)
    }

    /// The state and the plan of the background balancer.
    pub fn balance_report(&self) -> BalanceReport {
        self.parts.balancer.report()
    }

    /// Notes why the node at `address`, which is to follow this one (`replication.followers`), does not;
    /// `None` if it does.
    pub fn set_follower_problem(&self, address: &str, problem: Option<String>) {
        self.parts.status.set_follower_problem(address, problem);
    }

    /// Makes this node the only voter, or says what would become of the partitions.
    ///
    /// # Errors
    /// Why not, and what to do.
    pub async fn promote(&self, request: PromoteRequest) -> Result<PromoteAnswer, Refusal> {
        self.parts.administration.promote(request).await
    }

    /// From now on, one of `every` produce requests is traced. The first call counts.
    pub fn set_traces(&self, sink: Arc<dyn TraceSink>, every: u64) {
        self.parts.requests.set_traces(sink, every);
    }

    /// From now on topics may ask that records have schemas that these know. The first call counts.
    pub fn set_schemas(&self, schemas: Arc<dyn Schemas>) {
        self.parts.schemas.set(schemas);
    }

    /// Hands leaderships to other nodes before this one stops, where there are any.
    pub async fn leave(&self) {
        if self.parts.settings.fixed.controlled_shutdown_enable {
            self.parts.metadata.quorum().begin_shutdown().await;
        }
    }

    /// Ends the waits of fetches, so that everything in flight can be answered. New requests are still
    /// handled.
    pub fn begin_shutdown(&self) {
        self.parts.node.close();
        self.parts.transactions.close();
        self.parts.groups.close();
    }

    /// Flushes and checkpoints the log. No request may be handled any more.
    pub async fn shutdown(&self) {
        self.begin_shutdown();
        self.audit_writer.stop(&self.parts.audit, &self.parts.node).await;
        self.parts.metadata.stop().await;
        self.parts.peers.close();
        let replicas = self.parts.replicas.clone();
        match tokio::task::spawn_blocking(move || replicas.close()).await {
            Ok(Ok(())) => {}
            Ok(Err(error)) => {
                tracing::error!("the log was not closed cleanly, the next start recovers it: {error}")
            }
            Err(error) => tracing::error!("the log was not closed cleanly: {error}"),
        }
    }
}

impl Parts {
    /// The parts follow the metadata from now on; when this returns they have.
    fn follow_metadata(self: &Arc<Self>) {
        let parts = Arc::downgrade(self);
        self.metadata.follow(Box::new(move |before, after| {
            if let Some(parts) = parts.upgrade() {
                parts.follow(before, after);
            }
        }));
    }

    /// Brings the parts from one image of the metadata to the next.
    fn follow(&self, before: &Image, after: &Image) {
        let own = |image: &Image| image.broker_configs(self.node.id).cloned();
        if **before.default_broker_configs() != **after.default_broker_configs() || own(before) != own(after)
        {
            let earlier = self.settings.now();
            self.settings.refresh(self.node.id, after);
            self.replicas.on_settings(after, &earlier);
            let rebalances = self.settings.now().config.auto_leader_rebalance_enable;
            self.metadata.quorum().set_rebalance_leaders(rebalances);
            self.balancer.on_settings();
            self.replicas.follow_cordon_and_maintenance(before, after);
        }
        self.quotas.follow(before, after);
        self.balancer.follow(after);
        let changes = Image::changed_partitions(before, after);
        self.cluster.follow(before, after, &changes);
        self.replicas.follow(after, &changes);
    }
}

/// How the node takes part in the metadata, by its settings.
fn metadata_options(
    config: &NodeConfig,
    node: &Node,
    membership: Membership,
    peers: &Peers,
    clock: Arc<dyn Clock>,
) -> MetadataOptions {
    let election = Duration::from_millis(config.quorum_election_timeout_ms);
    MetadataOptions {
        data_path: node.data_path.clone(),
        membership,
        transport: Some(Arc::new(peers.clone())),
        clock,
        durable: !config.ephemeral,
        timing: Timing {
            heartbeat: Duration::from_millis(config.broker_heartbeat_interval_ms),
            session: Duration::from_millis(config.broker_session_timeout_ms),
            shutdown: Duration::from_millis(config.controlled_shutdown_timeout_ms),
            rebalance_delay: Duration::from_secs(config.leader_imbalance_check_interval_seconds),
            ..Timing::default()
        },
        raft: RaftTiming {
            heartbeat: Duration::from_millis(config.quorum_heartbeat_interval_ms),
            lease: election,
            ..RaftTiming::default()
        },
        rebalance_leaders: config.auto_leader_rebalance_enable,
        upgrades_by_hand: config.features_upgrade == FeaturesUpgrade::Manual,
    }
}
