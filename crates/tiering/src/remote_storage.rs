//! Assembles the components, and is their interface to the broker.

use std::sync::Arc;

use bytes::Bytes;
use chronik_base::ErrorCode;
use chronik_metrics::MetricsPage;
use chronik_partitions::Partition;
use chronik_status::{
    RecoveryPointStatus, RemoteStatus, RestoreRequest, RestoreResponse, VerifyRequest, VerifyResponse,
};

use crate::calls::{RemoteStorageCall, json};
use crate::commit::delete_remote_records;
use crate::context::{TICK, TieringContext};
use crate::recovery_points::participant::Participant;
use crate::recovery_points::publish::Publisher;
use crate::recovery_points::read_replica::ReadReplica;
use crate::recovery_points::report::Reporter;
use crate::recovery_points::restore::Restorer;
use crate::state::{RecoveryProgress, TieringState};
use crate::store::TieredStore;
use crate::uploads::Uploader;

/// Tiered storage: uploads, recovery points, restores and read replicas.
pub struct RemoteStorage {
    context: Arc<TieringContext>,
    state: Arc<TieringState>,
    participant: Arc<Participant>,
    reporter: Arc<Reporter>,
    publisher: Arc<Publisher>,
    restorer: Arc<Restorer>,
    read_replica: Arc<ReadReplica>,
}

impl RemoteStorage {
    /// Creates the components. `store` is `None` without `remote.storage.url`.
    pub fn new(context: TieringContext, store: Option<TieredStore>) -> Arc<Self> {
        let context = Arc::new(context);
        let state = TieringState::new(&context, store.map(|store| Uploader::new(&context, store)));
        let participant = Participant::new(&context, &state);
        let reporter = Reporter::new(&context, &state, &participant);
        let restorer = Restorer::new(&context, &state, &reporter);
        let read_replica = ReadReplica::new(&context, &state);
        let publisher = Publisher::new(&context, &state, &participant, &reporter, &read_replica);
        Arc::new(Self { context, state, participant, reporter, publisher, restorer, read_replica })
    }

    /// Starts the uploads and the checks of the store, which end at shutdown. Must be called within a tokio runtime.
    pub fn start(&self) {
        if let Ok(uploader) = self.state.uploader() {
            tokio::spawn(Uploader::run(Arc::downgrade(uploader)));
            tokio::spawn(TieredStore::clean_cache(uploader.store.reader(), Arc::downgrade(&self.context)));
            tokio::spawn(TieredStore::maintain(uploader.store.clone(), Arc::downgrade(&self.context)));
        }
    }

    /// Responds to a call from another node.
    ///
    /// # Errors
    /// The call is malformed.
    pub async fn handle_peer_call(self: Arc<Self>, payload: Bytes) -> Result<Bytes, String> {
        match serde_json::from_slice(&payload).map_err(|error| error.to_string())? {
            RemoteStorageCall::Sync => json(&self.publisher.sync_here().await),
            call => self.participant.respond(call).await,
        }
    }

    /// Returns why tiered storage is failing on this node, if it is.
    pub fn problem(&self) -> Option<String> {
        self.state.tiering_problem()
    }

    /// Writes the metrics of tiered storage.
    pub fn write_metrics(&self, page: &mut MetricsPage) {
        self.state.write_metrics(page);
    }

    /// Uploads all committed records, and writes a recovery point unless nothing has changed.
    ///
    /// # Errors
    /// The cause.
    pub async fn sync(&self) -> Result<RecoveryPointStatus, String> {
        self.publisher.sync().await
    }

    /// Returns the figures of all nodes, by topic or for the partitions of one topic.
    ///
    /// # Errors
    /// The topic does not exist, or is not tiered.
    pub async fn status(&self, topic: Option<String>) -> Result<RemoteStatus, String> {
        self.reporter.status(topic).await
    }

    /// Checks remote segments for a few seconds.
    ///
    /// # Errors
    /// The topic is unknown, or a request to the store failed.
    pub async fn verify(&self, request: VerifyRequest) -> Result<VerifyResponse, String> {
        self.reporter.verify(request).await
    }

    /// Restores this cluster, which must be empty, or reports what that would do.
    ///
    /// # Errors
    /// The cause and the remedy.
    pub async fn restore(&self, request: RestoreRequest) -> Result<RestoreResponse, String> {
        self.restorer.restore(request).await
    }

    /// Moves the start of a remote log, for DeleteRecords. Call it after the local deletion, so that a first upload
    /// cannot bring the records back.
    pub async fn delete_remote_records(&self, partition: &Partition, before: i64) -> Result<(), ErrorCode> {
        delete_remote_records(&self.context, partition, before).await
    }

    /// Writes or follows recovery points while this node is the metadata leader. Ends at shutdown.
    pub async fn run(self: Arc<Self>) {
        let Ok(uploader) = self.state.uploader() else { return };
        let work = async {
            loop {
                if self.context.is_leader() {
                    match &self.context.settings.fixed.remote_storage_follow {
                        Some(source) => self.read_replica.follow_while_leader(uploader, source).await,
                        None => self.publisher.publish_while_leader(uploader).await,
                    }
                    *self.state.latest.lock().await = None;
                    *self.state.progress.lock() = RecoveryProgress::default();
                    *self.state.problem.lock() = None;
                }
                tokio::time::sleep(TICK).await;
            }
        };
        tokio::select! {
            () = work => {}
            () = self.context.node.closing() => {}
        }
    }
}
