//! The web console: cluster health, topics, records, groups and nodes.
//!
//! Pages are rendered on the server and work without JavaScript. Small scripts (`assets/`) refresh them, filter long
//! lists and show local times. Each page queries the cluster as the requesting principal, through the same client as
//! the CLI ([`chronik_client`]), so ACLs apply to everything that it shows and changes.

mod access;
mod assets;
mod audit;
mod charts;
mod configs;
mod failure;
mod form;
mod groups;
mod links;
mod new_schema;
mod nodes;
mod overview;
mod page;
mod paging;
mod path_name;
mod quotas;
mod reassignments;
mod records;
mod reports;
mod samples;
mod schemas;
mod session;
mod storage;
mod topic;
mod topics;
mod transactions;
mod user_groups;
mod values;

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use chronik_base::{BoxFuture, CallError, NodeId};
use chronik_http::axum::http::{StatusCode, Uri};
use chronik_http::{ApiError, Requester, Routes};
use chronik_schema_registry::Registry;
use chronik_search::Search;
use chronik_status::{
    AclExplainRequest, AclExplanation, ClusterStatus, LinkDescription, LinkStatus, RemoteStatus,
    TopicSummary, UserGroupChanges, UserGroupList, UserGroupOutcome,
};

use crate::page::page;

pub use groups::LAG_INTERVAL;
pub use reports::handle_peer_call;
pub use samples::{LedTopic, MetricsHistory, MetricsSample, SAMPLE_INTERVAL};
pub use session::{LOGIN_PATH, SSO_CALLBACK_PATH};

/// The node state that the console reads.
pub trait ConsoleBackend: Send + Sync + 'static {
    /// Returns the node's view of the cluster.
    fn status(&self) -> ClusterStatus;

    /// Returns the topics whose names pass `is_selected`, which also hides those that the caller may not describe.
    fn topics(&self, is_selected: &dyn Fn(&str) -> bool) -> Vec<TopicSummary>;

    /// Returns a group's lag over the last hour from its coordinator, as (age in seconds, records).
    fn group_lags(&self, coordinator: NodeId, group: String) -> BoxFuture<Vec<(u32, u64)>>;

    /// Returns the cluster's use of the object store, by topic.
    fn remote_storage(&self, topic: Option<String>) -> BoxFuture<Result<RemoteStatus, String>>;

    /// Returns whether any topic has used the object store.
    fn has_remote_logs(&self) -> bool;

    /// Returns the cluster links, ordered by name.
    fn links(&self) -> Vec<LinkDescription>;

    /// Returns a link's status from all nodes.
    fn link_status(&self, name: String) -> BoxFuture<Result<LinkStatus, ApiError>>;

    /// Pauses or resumes a link. The caller authorizes and audits the change.
    fn set_link_paused(&self, name: String, paused: bool) -> BoxFuture<Result<(), ApiError>>;

    /// Returns the name of a mirror topic's link, until the topic is promoted.
    fn link_of(&self, topic: &str) -> Option<String>;

    /// Returns the local user groups. The caller authorizes the request.
    fn user_groups(&self) -> BoxFuture<Result<UserGroupList, ApiError>>;

    /// Adds and removes members of a local group. The caller authorizes and audits the change.
    fn alter_user_group(
        &self,
        name: String,
        changes: UserGroupChanges,
    ) -> BoxFuture<Result<UserGroupOutcome, ApiError>>;

    /// Removes all members of a local group. The caller authorizes and audits the change.
    fn delete_user_group(&self, name: String) -> BoxFuture<Result<(), ApiError>>;

    /// Explains an authorization, if `requester`, at the address `peer`, may see it.
    fn explain_acl(
        &self,
        requester: Requester,
        peer: IpAddr,
        request: AclExplainRequest,
    ) -> BoxFuture<Result<AclExplanation, ApiError>>;

    /// Returns this node's id.
    fn node_id(&self) -> NodeId;

    /// Returns the registered brokers, each with whether it is fenced.
    fn brokers(&self) -> Vec<(NodeId, bool)>;

    /// Returns this node's current counters.
    fn sample(&self) -> MetricsSample;

    /// Returns the partitions that this node leads, of the topics whose names pass `is_selected`.
    fn led_topics(&self, is_selected: &dyn Fn(&str) -> bool) -> Vec<LedTopic>;

    /// Sends a request to another node's [`handle_peer_call`].
    fn call(&self, node: NodeId, request: &[u8], timeout: Duration) -> BoxFuture<Result<Bytes, CallError>>;

    /// Returns `audit.topic`.
    fn audit_topic(&self) -> Option<String>;
}

/// State shared by all pages.
pub(crate) struct Console {
    node: Arc<dyn ConsoleBackend>,
    history: Arc<MetricsHistory>,
    registry: Arc<Registry>,
    search: Arc<Search>,
    surveys: groups::SurveyCache,
}

type SharedConsole = Arc<Console>;

async fn nothing(uri: Uri) -> ApiError {
    let path: String = uri.path().chars().take(200).collect();
    ApiError::new(StatusCode::NOT_FOUND, "not_found", format!("page {path} not found"))
}

/// Returns the console's routes.
pub fn routes(
    node: Arc<dyn ConsoleBackend>,
    history: Arc<MetricsHistory>,
    registry: Arc<Registry>,
    search: Arc<Search>,
) -> Routes {
    // Browsers are redirected from `/` to the first page.
    let routes = overview::add(Routes::new("console", "Web console"))
        .add(page("/console/", "console_with_slash").public(), async || form::go_to("/console"))
        .add(page("/console/{*path}", "console_nothing").public(), nothing);
    let sections = [
        access::add,
        assets::add,
        audit::add,
        groups::add,
        links::add,
        new_schema::add,
        nodes::add,
        quotas::add,
        reassignments::add,
        records::add,
        schemas::add,
        session::add,
        storage::add,
        topic::add,
        topics::add,
        transactions::add,
        user_groups::add,
    ];
    let routes = sections.into_iter().fold(routes, |routes, add| add(routes));
    routes.around(failure::keep_input).with_state(Arc::new(Console {
        node,
        history,
        registry,
        search,
        surveys: Default::default(),
    }))
}
