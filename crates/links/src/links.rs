//! Assembles the components, and is their interface.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use chronik_base::{BoxFuture, LogLimiter, Uuid};
use chronik_context::BorrowingFuture;
use chronik_context::node_calls::{JsonCall, json_payload};
use chronik_meta::Image;
use chronik_metrics::MetricsPage;
use chronik_status::{
    CutoverRequest, CutoverResponse, LinkChanges, LinkCreateRequest, LinkDeletion, LinkDescription, LinkList,
    LinkNotice, LinkPlan, LinkRecopyRequest, LinkStatus, LinkStatusRequest,
};

use crate::admin::{cutover, inspect, lifecycle, recopy};
use crate::auto_creation::{about_to_mirror, is_reserved};
use crate::broker_api::SchemaSync;
use crate::calls::{ControllerCall, LinkCall};
use crate::context::LinkContext;
use crate::controller::LinkController;
use crate::error::LinkError;
use crate::file_modes::protect_credentials;
use crate::forward::Forwarder;
use crate::mirror::Mirrors;
use crate::monitoring::{link_notices, local_health, write_metrics};
use crate::reporter::MirrorReporter;
use crate::status::describe;

/// The cluster's links. Every operation works on any node; the caller authorizes and audits it.
pub struct Links {
    context: Arc<LinkContext>,
    reporter: Arc<MirrorReporter>,
    controller: LinkController,
    auto_creation_log: LogLimiter,
}

impl Links {
    /// Creates the components.
    pub fn new(context: LinkContext) -> Arc<Self> {
        let context = Arc::new(context);
        let mirrors = Mirrors::new(&context);
        let forwarder = Forwarder::new(&context, &mirrors);
        let reporter = Arc::new(MirrorReporter { context: context.clone(), mirrors, forwarder });
        let auto_creation_log = LogLimiter::default();
        Arc::new(Self { controller: LinkController::new(&reporter), context, reporter, auto_creation_log })
    }

    /// Starts mirroring and the controller, which end at shutdown. Must be called within a tokio runtime.
    pub fn start(self: &Arc<Self>) {
        let links = self.clone();
        self.spawn(async move { links.controller.run().await });
        self.spawn(self.reporter.mirrors.clone().run());
        self.spawn(protect_credentials(self.context.clone()));
    }

    fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        let node = self.context.node.clone();
        tokio::spawn(async move {
            tokio::select! {
                biased;
                () = node.closing() => {}
                () = task => {}
            }
        });
    }

    /// Applies a change of the metadata, after the replicas have.
    pub fn follow(&self, before: &Image, after: &Arc<Image>) {
        if before.links().chain(after.links()).next().is_some() {
            self.context.sources.follow(after);
            self.reporter.mirrors.follow(after);
            self.reporter.forwarder.follow(after);
        }
    }

    /// Sets what copies schemas. Only the first call has an effect.
    pub fn set_schemas(&self, schemas: Arc<dyn SchemaSync>) {
        self.controller.schemas.set(schemas);
    }

    /// Returns what sends the writes to mirror topics to their sources.
    #[inline]
    pub fn forwarder(&self) -> &Arc<Forwarder> {
        &self.reporter.forwarder
    }

    /// Returns the missing topics that must not be auto-created, because a link selects them, and its source has them
    /// or does not respond. It waits for the sources for up to 3 s.
    pub fn about_to_mirror<'a>(&'a self, names: &'a [&'a str]) -> BorrowingFuture<'a, BTreeSet<String>> {
        Box::pin(about_to_mirror(&self.context, &self.auto_creation_log, names))
    }

    /// Returns whether a client must not auto-create a topic, because a link that still mirrors selects its name.
    pub fn reserves(&self, name: &str) -> bool {
        is_reserved(&self.context, &self.auto_creation_log, name)
    }

    /// Responds to a call from another node.
    ///
    /// # Errors
    /// The call is malformed.
    pub fn handle_peer_call(self: Arc<Self>, payload: Bytes) -> BoxFuture<Result<Bytes, String>> {
        Box::pin(async move {
            match LinkCall::receive(&payload)? {
                LinkCall::Report { offset, topics } => {
                    json_payload(&self.reporter.respond(offset, topics).await)
                }
                LinkCall::Controller(call) => self.controller.respond(call).await,
            }
        })
    }

    /// Writes this node's metrics of all links.
    pub fn write_metrics(&self, page: &mut MetricsPage) {
        write_metrics(&local_health(&self.controller, &self.context.metadata.image()), page);
    }

    /// Returns the problems that this node reports in the cluster's status.
    pub fn notices(&self) -> Vec<LinkNotice> {
        let (image, node) = (self.context.metadata.image(), &self.context.node);
        let links = local_health(&self.controller, &image);
        links.iter().flat_map(|health| link_notices(health, node.id, node.now_ms())).collect()
    }

    /// Lists the links in this node's metadata.
    pub fn list(&self) -> LinkList {
        let image = self.context.metadata.image();
        LinkList { links: image.links().map(|link| describe(&image, link)).collect() }
    }

    /// Creates a link and its first mirror topics, or reports what that would do.
    ///
    /// # Errors
    /// A setting is invalid, the name is taken, or the source is unreachable or is this cluster.
    pub fn create(&self, request: LinkCreateRequest) -> BorrowingFuture<'_, Result<LinkPlan, LinkError>> {
        Box::pin(lifecycle::create(&self.controller, request))
    }

    /// Changes a link's settings. New addresses and credentials are tried first, unless the link is paused.
    ///
    /// # Errors
    /// The link is unknown, a setting is invalid, or the source cannot be used with the new settings.
    pub fn alter<'a>(
        &'a self,
        name: &'a str,
        changes: LinkChanges,
    ) -> BorrowingFuture<'a, Result<LinkDescription, LinkError>> {
        Box::pin(lifecycle::alter(&self.context, name, changes))
    }

    /// Returns a link's status from all nodes, without contacting the source.
    ///
    /// # Errors
    /// The link or a topic is unknown.
    pub fn status<'a>(
        &'a self,
        name: &'a str,
        request: LinkStatusRequest,
    ) -> BorrowingFuture<'a, Result<LinkStatus, LinkError>> {
        Box::pin(inspect::status(&self.controller, name, request))
    }

    /// Runs all of a link's syncs now. The status has their errors.
    ///
    /// # Errors
    /// The link is unknown or paused, or the syncs take more than a minute.
    pub fn sync<'a>(&'a self, name: &'a str) -> BorrowingFuture<'a, Result<LinkStatus, LinkError>> {
        Box::pin(inspect::sync(&self.controller, name))
    }

    /// Copies the schemas of a link's source now, if the link syncs them.
    ///
    /// # Errors
    /// A message if the link is paused, or some schemas may not have been copied.
    pub fn sync_schemas(&self, link: Uuid) -> BorrowingFuture<'_, Result<(), String>> {
        Box::pin(self.controller.call(ControllerCall::SyncSchemas { link: link.0 }))
    }

    /// Replaces mirror topics with empty ones, which the link fills again. Local config overrides stay. With
    /// partitions, it continues only those, at the source's start.
    ///
    /// # Errors
    /// A topic is not being mirrored, or the source does not have it.
    pub fn recopy<'a>(
        &'a self,
        name: &'a str,
        request: LinkRecopyRequest,
    ) -> BorrowingFuture<'a, Result<LinkPlan, LinkError>> {
        Box::pin(recopy::recopy(&self.context, name, request))
    }

    /// Makes mirror topics writable once they have all of the source's records and offsets. It continues if the future
    /// is dropped.
    ///
    /// # Errors
    /// The promotion was rejected or rolled back, with the reason.
    pub fn promote<'a>(
        &'a self,
        name: &'a str,
        request: CutoverRequest,
    ) -> BorrowingFuture<'a, Result<CutoverResponse, LinkError>> {
        Box::pin(cutover::promote(&self.controller, name, request))
    }

    /// Makes mirror topics writable without the source, and aborts their open transactions.
    ///
    /// # Errors
    /// The link or a topic is unknown, or the metadata cannot be changed.
    pub fn failover<'a>(
        &'a self,
        name: &'a str,
        request: CutoverRequest,
    ) -> BorrowingFuture<'a, Result<CutoverResponse, LinkError>> {
        Box::pin(cutover::failover(&self.controller, name, request))
    }

    /// Deletes a link. Its promoted topics remain.
    ///
    /// # Errors
    /// The link is unknown, or still has mirror topics.
    pub fn delete<'a>(&'a self, name: &'a str) -> BorrowingFuture<'a, Result<LinkDeletion, LinkError>> {
        Box::pin(async move {
            let notices = lifecycle::delete(&self.controller, name).await?;
            Ok(LinkDeletion { links: self.list().links, notices })
        })
    }
}
