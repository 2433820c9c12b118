//! This node's copy of the cluster metadata. A change is applied here before its response is sent, so a client can use
//! a new topic immediately.

mod data_format;

use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use chronik_base::sync::{Mutex, MutexGuard};
use chronik_base::{BoxFuture, Clock, NodeId, Transport, Uuid};
use chronik_meta::{Command, FEATURES, Image, ImageChange, Results};
use chronik_quorum::{
    ConnectionEvent, OnRestart, Quorum, QuorumError, QuorumMode, QuorumOptions, QuorumTiming,
    RegistrationOptions,
};
use chronik_status::{FeatureStatus, UpgradeStatus};

use chronik_base::random;
use data_format::DataFormat;

/// How often a wait for the metadata leader checks whether this node is isolated.
const ISOLATION_CHECK_INTERVAL: Duration = Duration::from_millis(100);

/// The listener that is advertised to clients.
pub const KAFKA_LISTENER: &str = "kafka";
/// The listener that other nodes connect to.
pub const INTERNAL_LISTENER: &str = "INTERNAL";
/// The prefix of configured listener names in a registration. It avoids collisions, since operators also name listeners
/// INTERNAL.
pub const NAMED_LISTENER: &str = "listener:";

/// Returns a listener's endpoint name in registrations. Nodes without support for named listeners retain such
/// endpoints, and direct clients to [`KAFKA_LISTENER`].
pub fn endpoint_name(listener: &str) -> String {
    format!("{NAMED_LISTENER}{listener}")
}

/// A node's role in the metadata quorum.
pub struct QuorumMembership {
    /// Standalone, one of several voters, or an observer.
    pub mode: QuorumMode,
    /// The cluster that the data directory belongs to, unless it is new.
    pub cluster_id: Option<Uuid>,
    /// The node's broker registration.
    pub registration: RegistrationOptions,
    /// In standalone mode, replicates every partition to every follower.
    pub replicate_everything: bool,
    /// Whether the node has or expects peers, so that it ignores invitations from another cluster.
    pub is_bound: bool,
    /// Called when the node must restart in another mode.
    pub on_restart: OnRestart,
}

/// Applies the change from one metadata image to the next.
pub type Follow = Box<dyn Fn(&Image, &Arc<Image>, ImageOrigin) + Send + Sync>;

/// How an image came about.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ImageOrigin {
    /// Commands were applied to the previous one.
    Commands,
    /// It is another node's, and may be older than the previous one or of another history.
    Snapshot,
}

/// The cluster metadata, read by all components and changed through [`Metadata::commit`].
pub struct Metadata {
    quorum: Quorum,
    followed: Arc<AppliedImage>,
    data_format: Arc<DataFormat>,
    node_id: NodeId,
    directory: Uuid,
    is_loaded: AtomicBool,
    manual_feature_upgrades: bool,
}

/// The latest image that the node has applied.
#[derive(Default)]
struct AppliedImage {
    /// Set once the components exist.
    follow: OnceLock<Follow>,
    image: Mutex<Arc<Image>>,
    /// See [`Metadata::previous_broker_epoch`].
    previous_broker_epoch: AtomicI64,
}

/// The metadata level of the first version that records each of its runs in the data directory.
const RECORDS_RUNS_LEVEL: u16 = 6;

/// Returns the latest broker epoch in which, according to `change`, another process may have served as `node`.
fn epoch_of_other_process(change: &ImageChange<'_>, node: NodeId, incarnation: Uuid) -> Option<i64> {
    // Version 0.2.0 does not record its runs, so a rollback to it would look like a restore.
    let broker = change
        .after
        .broker(node)
        .filter(|broker| broker.supports(chronik_meta::METADATA_LEVEL) >= RECORDS_RUNS_LEVEL)?;
    let unfenced = change.commands.iter().filter_map(|command| match command {
        Command::UnfenceBroker { id, epoch } if *id == node => Some(*epoch),
        _ => None,
    });
    // A snapshot does not show whether the process was ever unfenced.
    let epochs = unfenced.chain(change.commands.is_empty().then_some(broker.epoch));
    epochs.filter(|epoch| broker.incarnation != incarnation || *epoch != broker.epoch).max()
}

impl AppliedImage {
    /// Applies the image that `after` returns, unless the node is already past it and it is no snapshot. `after` is
    /// called while no other image can be applied.
    fn advance_to(&self, after: impl FnOnce() -> Arc<Image>, origin: ImageOrigin) {
        let Some(follow) = self.follow.get() else { return };
        let mut image = self.image.lock();
        let after = after();
        if origin == ImageOrigin::Snapshot || after.offset() > image.offset() {
            chronik_tasks::panics::fatal(|| follow(&image, &after, origin));
            *image = after;
        }
    }
}

/// The inputs of the metadata other than the node's membership.
pub struct MetadataOptions {
    /// The data directory.
    pub data_path: PathBuf,
    /// Its file system.
    pub host: chronik_quorum::Host,
    /// The node's role in the quorum.
    pub membership: QuorumMembership,
    /// Connections to other nodes.
    pub transport: Option<Arc<dyn Transport>>,
    /// The clock.
    pub clock: Arc<dyn Clock>,
    /// Whether the metadata is persisted.
    pub durable: bool,
    /// The timing of broker sessions.
    pub timing: QuorumTiming,
    /// The timing of Raft.
    pub raft: chronik_quorum::RaftTiming,
    /// `auto.leader.rebalance.enable`.
    pub rebalance_leaders: bool,
    /// Whether only an operator finalizes an upgrade.
    pub manual_feature_upgrades: bool,
}

impl Metadata {
    /// Recovers the metadata from the data directory and joins the quorum.
    pub async fn open(options: MetadataOptions) -> Result<Self, QuorumError> {
        let followed: Arc<AppliedImage> = Arc::default();
        let follower = followed.clone();
        let data_format =
            Arc::new(DataFormat::new(options.host.clone(), options.data_path.clone(), options.durable));
        let RegistrationOptions { node_id, incarnation, directory, .. } = options.membership.registration;
        let quorum = Quorum::start(QuorumOptions {
            data_dir: options.data_path,
            host: options.host,
            mode: options.membership.mode,
            registration: options.membership.registration,
            cluster_id: options.membership.cluster_id,
            new_cluster_id: random::uuid(),
            transport: options.transport,
            clock: options.clock,
            durable: options.durable,
            timing: options.timing,
            raft: options.raft,
            ready: false,
            replicate_everything: options.membership.replicate_everything,
            rebalance_leaders: options.rebalance_leaders,
            manual_feature_upgrades: options.manual_feature_upgrades,
            // A change without commands is another node's image, which may be older. A deposed voter installs one.
            on_change: Box::new(move |change| {
                if let Some(epoch) = epoch_of_other_process(&change, node_id, incarnation) {
                    follower.previous_broker_epoch.fetch_max(epoch, Ordering::AcqRel);
                }
                let origin =
                    if change.commands.is_empty() { ImageOrigin::Snapshot } else { ImageOrigin::Commands };
                follower.advance_to(|| change.after.clone(), origin);
            }),
            on_restart: options.membership.on_restart,
        })
        .await?;
        Ok(Self {
            quorum,
            followed,
            data_format,
            node_id,
            directory,
            is_loaded: AtomicBool::new(false),
            manual_feature_upgrades: options.manual_feature_upgrades,
        })
    }

    /// Applies the current image and all later ones through `follow`. The current one is applied when this returns.
    /// Only the first call has an effect.
    pub fn follow(&self, follow: Follow) {
        let data_format = self.data_format.clone();
        data_format.follow(&self.image());
        let _ = self.followed.follow.set(Box::new(move |before, after, origin| {
            data_format.follow(after);
            follow(before, after, origin);
        }));
        self.followed.advance_to(|| self.image(), ImageOrigin::Commands);
    }

    /// Locks the applied image. No other image is applied while the guard is held.
    pub fn lock_applied_image(&self) -> MutexGuard<'_, Arc<Image>> {
        self.followed.image.lock()
    }

    /// Returns the current metadata image.
    #[inline]
    pub fn image(&self) -> Arc<Image> {
        self.quorum.image()
    }

    /// Returns whether the image has reached the first registration of this data directory. Until then, as after a disk
    /// was replaced, it may lack any feature or ACL.
    pub fn is_loaded(&self) -> bool {
        if !self.is_loaded.load(Ordering::Acquire) {
            if !has_registration(&self.image(), self.node_id, self.directory) {
                return false;
            }
            self.is_loaded.store(true, Ordering::Release);
        }
        true
    }

    /// Returns whether the metadata leader is about to enable features.
    pub fn has_due_features(&self) -> bool {
        !self.manual_feature_upgrades && self.image().due_features().is_some()
    }

    /// Returns the feature levels, and what finalizing the upgrade would change.
    pub fn upgrade_status(&self) -> UpgradeStatus {
        let image = self.image();
        let features = FEATURES.iter().map(|feature| {
            let (level, target) = (image.feature(feature.name), image.target_level(feature));
            let unsupported_by =
                if target > level { image.brokers_below(feature.name, target) } else { Vec::new() };
            FeatureStatus { name: feature.name.to_owned(), level, target, unsupported_by }
        });
        UpgradeStatus {
            manual: self.manual_feature_upgrades,
            data_format: self.data_format.stored(),
            data_format_max: chronik_base::DATA_FORMAT_VERSION,
            features: features.collect(),
        }
    }

    /// Commits and applies commands, with one result each. The node serves the new state once this completes.
    pub async fn commit(&self, commands: Vec<Command>) -> Results {
        self.quorum.commit(commands).await
    }

    /// Returns the quorum.
    #[inline]
    pub fn quorum(&self) -> &Quorum {
        &self.quorum
    }

    /// Catches up with the latest metadata, so that any partition that this node leads afterwards, it also led at the
    /// time of the call. Returns false if it is isolated from the others, which may have continued without it. Nodes
    /// that are known to be dead cannot have.
    pub async fn is_up_to_date(&self, now_ms: impl Fn() -> u64) -> bool {
        let catch_up = self.quorum.catch_up();
        tokio::pin!(catch_up);
        while !self.quorum.is_isolated(now_ms()) {
            tokio::select! {
                caught_up = &mut catch_up => return caught_up.is_ok() || !self.quorum.is_isolated(now_ms()),
                () = tokio::time::sleep(ISOLATION_CHECK_INTERVAL) => {}
            }
        }
        false
    }

    /// Handles a call from another node.
    pub fn handle(&self, from: NodeId, kind: u8, payload: Bytes) -> BoxFuture<Result<Bytes, String>> {
        self.quorum.handle(from, kind, payload)
    }

    /// Handles a change in the connection to a node.
    pub fn on_peer(&self, node: NodeId, event: chronik_peer::PeerEvent) {
        self.quorum.on_peer(
            node,
            match event {
                chronik_peer::PeerEvent::Connected => ConnectionEvent::Connected,
                chronik_peer::PeerEvent::Disconnected => ConnectionEvent::Disconnected,
                chronik_peer::PeerEvent::Refused => ConnectionEvent::Refused,
            },
        );
    }

    /// Returns this process's broker epoch, once it is known.
    pub fn broker_epoch(&self) -> Option<i64> {
        self.quorum.broker_epoch()
    }

    /// Returns the latest broker epoch of an earlier process of this node among the changes received since startup, or 0.
    pub fn previous_broker_epoch(&self) -> i64 {
        self.followed.previous_broker_epoch.load(Ordering::Acquire)
    }

    /// Returns the node that accepts commands, as far as this node knows.
    pub fn controller(&self) -> NodeId {
        self.quorum.leader().unwrap_or(-1)
    }

    /// Stops accepting commands.
    pub async fn stop(&self) {
        self.quorum.close().await;
    }
}

/// A registration without a directory id does not count: it may be that of an earlier disk.
fn has_registration(image: &Image, node: NodeId, directory: Uuid) -> bool {
    image.broker(node).is_some_and(|own| own.directory == directory)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::image;

    #[test]
    fn a_new_disk_has_loaded_the_metadata_only_at_its_own_registration() {
        let (own, mut image) = (Uuid([2; 16]), Image::default());
        let loaded = [Uuid([0; 16]), Uuid([1; 16]), own].map(|directory| {
            let (endpoints, incarnation) = (Vec::new(), Uuid([directory.0[0] + 3; 16]));
            image.apply(&Command::RegisterBroker { id: 1, rack: None, endpoints, incarnation, directory });
            assert_eq!(image.broker(1).unwrap().directory, directory);
            has_registration(&image, 1, own)
        });
        assert_eq!(loaded, [false, false, true]);
    }

    #[test]
    fn only_a_version_that_records_its_runs_can_show_that_a_disk_has_missed_one() {
        let epoch_of = |port| {
            let (own, mut after) = (Uuid([1; 16]), Image::default());
            let endpoints = vec![chronik_meta::Endpoint {
                listener: "metadata-level".to_owned(),
                host: String::new(),
                port,
            }];
            after.apply(&Command::RegisterBroker {
                id: 1,
                rack: None,
                endpoints,
                incarnation: own,
                directory: own,
            });
            let change = ImageChange { before: &Arc::default(), after: &Arc::new(after), commands: &[] };
            epoch_of_other_process(&change, 1, Uuid([2; 16]))
        };
        assert_eq!([5, 6].map(epoch_of), [None, Some(1)]);
    }

    #[test]
    fn an_image_of_another_voter_is_not_replaced_by_the_one_before() {
        let followed = AppliedImage::default();
        assert!(followed.follow.set(Box::new(|_, _, _| {})).is_ok());
        let (own, others) = (Arc::new(image(3, &[1])), Arc::new(image(2, &[])));
        assert!(own.offset() > others.offset());
        let (followed, others) = (&followed, &others);
        std::thread::scope(|scope| {
            let first = || {
                // The other image arrives concurrently.
                scope.spawn(move || followed.advance_to(|| others.clone(), ImageOrigin::Snapshot));
                std::thread::sleep(Duration::from_millis(50));
                own.clone()
            };
            followed.advance_to(first, ImageOrigin::Commands);
        });
        assert_eq!(*followed.image.lock(), *others);
    }
}
