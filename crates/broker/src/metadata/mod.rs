//! The metadata of the cluster as this node has it. Before a change is answered, this node has applied it: a
//! client that hears of a new topic can use it.

use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use chronik_base::{BoxFuture, Clock, NodeId, Transport, Uuid};
use chronik_meta::{Command, Image, Results};
use chronik_quorum::{Mode, OnRestart, PeerEvent, Quorum, QuorumError, QuorumOptions, Registration, Timing};

use crate::util::random;
use crate::util::sync::Hold;

/// How often somebody who waits for the metadata leader looks whether this node is cut off.
const CUT_OFF_CHECK: Duration = Duration::from_millis(100);

/// The listener that clients are told of.
pub const KAFKA_LISTENER: &str = "kafka";
/// The listener that other nodes connect to.
pub const INTERNAL_LISTENER: &str = "INTERNAL";
/// What the names of listeners that the settings name begin with in a registration: people call theirs
/// INTERNAL, too.
pub(crate) const NAMED_LISTENER: &str = "listener:";

/// What a registration calls the listener with this name. Nodes that know nothing of such listeners keep
/// them, and send clients to the one that is called [`KAFKA_LISTENER`].
pub fn endpoint_name(listener: &str) -> String {
    format!("{NAMED_LISTENER}{listener}")
}

/// How a node takes part in the metadata.
pub struct Membership {
    /// Alone, as a voter of several, or as an observer.
    pub mode: Mode,
    /// The cluster that the data directory belongs to, if it is not new.
    pub cluster_id: Option<Uuid>,
    /// How the node makes itself known.
    pub registration: Registration,
    /// Standalone: every partition on every node that follows.
    pub replicate_everything: bool,
    /// The node has others, or is to have: it does not follow an invitation to another cluster.
    pub is_bound: bool,
    /// Hears that the node must start anew in another mode.
    pub on_restart: OnRestart,
}

/// Brings the node from one image of the metadata to the next.
pub(crate) type Follow = Box<dyn Fn(&Image, &Arc<Image>) + Send + Sync>;

/// The metadata, read by everyone and changed through [`Metadata::commit`].
pub(crate) struct Metadata {
    quorum: Quorum,
    followed: Arc<Followed>,
}

/// How far the node follows the metadata.
#[derive(Default)]
struct Followed {
    /// Set once there is something that can follow.
    follow: OnceLock<Follow>,
    image: Mutex<Arc<Image>>,
}

impl Followed {
    /// Brings the node from the image that it followed so far to the one that `after` gives, unless it is further
    /// already; with `is_other`, in any case. `after` is called when no other image can come in between.
    fn bring_to(&self, after: impl FnOnce() -> Arc<Image>, is_other: bool) {
        let Some(follow) = self.follow.get() else { return };
        let mut image = self.image.hold();
        let after = after();
        if is_other || after.offset() > image.offset() {
            follow(&image, &after);
            *image = after;
        }
    }
}

/// What the metadata needs beside the node's place in it.
pub(crate) struct MetadataOptions {
    pub(crate) data_path: PathBuf,
    pub(crate) membership: Membership,
    pub(crate) transport: Option<Arc<dyn Transport>>,
    pub(crate) clock: Arc<dyn Clock>,
    /// Whether anything is to survive the process.
    pub(crate) durable: bool,
    pub(crate) timing: Timing,
    pub(crate) raft: chronik_quorum::RaftTiming,
    pub(crate) rebalance_leaders: bool,
    pub(crate) upgrades_by_hand: bool,
}

impl Metadata {
    /// Takes part in the metadata, with what the last run left in the data directory.
    pub(crate) async fn open(options: MetadataOptions) -> Result<Self, QuorumError> {
        let followed: Arc<Followed> = Arc::default();
        let follower = followed.clone();
        let quorum = Quorum::start(QuorumOptions {
            data_dir: options.data_path,
            host: Default::default(),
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
            upgrades_by_hand: options.upgrades_by_hand,
            // Without commands it is an image of somebody else's, which may be behind: a deposed voter takes
            // one.
            on_change: Box::new(move |change| {
                follower.bring_to(|| change.after.clone(), change.commands.is_empty());
            }),
            on_restart: options.membership.on_restart,
        })
        .await?;
        Ok(Self { quorum, followed })
    }

    /// The node follows the metadata through `follow` from now on; when this returns it has. The first call
    /// counts.
    pub(crate) fn follow(&self, follow: Follow) {
        let _ = self.followed.follow.set(follow);
        self.followed.bring_to(|| self.image(), false);
    }

    /// The image that the node has followed. It follows no other one while the guard is held.
    pub(crate) fn hold_still(&self) -> MutexGuard<'_, Arc<Image>> {
        self.followed.image.hold()
    }

    /// The metadata as it is now.
    pub(crate) fn image(&self) -> Arc<Image> {
        self.quorum.image()
    }

    /// Makes commands durable and applies them; each has its own answer. Once this ends, the node serves
    /// accordingly.
    pub(crate) async fn commit(&self, commands: Vec<Command>) -> Results {
        self.quorum.commit(commands).await
    }

    /// Everything else of the quorum.
    pub(crate) fn quorum(&self) -> &Quorum {
        &self.quorum
    }

    /// Brings this node's image to where the metadata are now: what this node leads by it afterwards, it led
    /// when this was called. False if it is cut off from the others, which may have gone on without it. Where
    /// they are dead, nobody has.
    pub(crate) async fn is_up_to_date(&self, now_ms: impl Fn() -> u64) -> bool {
        let catch_up = self.quorum.catch_up();
        tokio::pin!(catch_up);
        while !self.quorum.is_cut_off(now_ms()) {
            tokio::select! {
                caught_up = &mut catch_up => return caught_up.is_ok() || !self.quorum.is_cut_off(now_ms()),
                () = tokio::time::sleep(CUT_OFF_CHECK) => {}
            }
        }
        false
    }

    /// Answers a call of another node.
    pub(crate) fn handle(&self, from: NodeId, kind: u8, payload: Bytes) -> BoxFuture<Result<Bytes, String>> {
        self.quorum.handle(from, kind, payload)
    }

    /// The connection to a node changed.
    pub(crate) fn on_peer(&self, node: NodeId, event: chronik_peer::PeerEvent) {
        self.quorum.on_peer(
            node,
            match event {
                chronik_peer::PeerEvent::Connected => PeerEvent::Connected,
                chronik_peer::PeerEvent::Disconnected => PeerEvent::Disconnected,
                chronik_peer::PeerEvent::Refused => PeerEvent::Refused,
            },
        );
    }

    /// The epoch of this process's registration, once it is known here.
    pub(crate) fn broker_epoch(&self) -> Option<i64> {
        self.quorum.broker_epoch()
    }

    /// The node that takes commands, as far as this one knows.
    pub(crate) fn controller(&self) -> NodeId {
        self.quorum.leader().unwrap_or(-1)
    }

    /// Takes no more commands.
    pub(crate) async fn stop(&self) {
        self.quorum.close().await;
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;

    /// Brokers 1 to `brokers`, of which those in `fenced` are fenced, and the topic "t" with one partition on
    /// all of them.
    pub(crate) fn image(brokers: i32, fenced: &[NodeId]) -> Image {
        let mut image = Image::default();
        for id in 1..=brokers {
            let (incarnation, directory) = (Uuid([id as u8; 16]), Uuid([0x40 + id as u8; 16]));
            let rack = Some(format!("rack-{id}"));
            image.apply(&Command::RegisterBroker { id, rack, endpoints: Vec::new(), incarnation, directory });
            let epoch = image.broker(id).unwrap().epoch;
            image.apply(&Command::UnfenceBroker { id, epoch });
        }
        image.apply(&Command::CreateTopic {
            name: "t".to_owned(),
            id: Uuid([9; 16]),
            created: 0,
            assignments: vec![(1..=brokers).collect()],
            configs: Default::default(),
        });
        for id in fenced {
            let epoch = image.broker(*id).unwrap().epoch;
            image.apply(&Command::FenceBroker { id: *id, epoch });
        }
        image
    }

    #[test]
    fn an_image_of_another_voter_is_not_replaced_by_the_one_before() {
        let followed = Followed::default();
        assert!(followed.follow.set(Box::new(|_, _| {})).is_ok());
        let (own, others) = (Arc::new(image(3, &[1])), Arc::new(image(2, &[])));
        assert!(own.offset() > others.offset());
        let (followed, others) = (&followed, &others);
        std::thread::scope(|scope| {
            let first = || {
                // The other one comes at this very moment.
                scope.spawn(move || followed.bring_to(|| others.clone(), true));
                std::thread::sleep(Duration::from_millis(50));
                own.clone()
            };
            followed.bring_to(first, false);
        });
        assert_eq!(*followed.image.hold(), *others);
    }
}
