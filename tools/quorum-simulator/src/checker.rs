//! The invariants, checked at every change of an image, every frame, and every response to a client.

use std::collections::{BTreeMap, BTreeSet};

use chronik_base::{NodeId, Uuid};
use chronik_identity::Process;
use chronik_meta::{Image, MetaOffset};
use chronik_simulation_host::trace::{fail, record};

/// The data loss that an operator action permits until the cluster has converged again.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Licence {
    /// There is one history, and no loss is permitted.
    #[default]
    None,
    /// Disks were restored from snapshots. Any history that has the required topics may win.
    Restore,
    /// A node was forced to lead. Its history must win; the others lack its jump to this producer id.
    Takeover(i64),
}

#[derive(Default)]
pub struct Checker {
    pub acknowledged: u64,
    pub licence: Licence,
    /// Whether clients are paused.
    pub is_quiet: bool,
    /// Whether the copies form a complete cluster, which must not even connect to the original.
    pub is_rehearsal: bool,
    /// The topics that were created in copies.
    pub of_copies: BTreeSet<Uuid>,
    pub cluster_id: Option<Uuid>,
    /// A hash of the image at each offset.
    history: BTreeMap<MetaOffset, u32>,
    /// The topics that must never be lost.
    required: Vec<Uuid>,
}

impl Checker {
    pub fn required(&self) -> Vec<Uuid> {
        self.required.clone()
    }

    /// Permits the loss of the acknowledged topics for which `survives` is false.
    pub fn allow_loss(&mut self, licence: Licence, survives: impl Fn(&Uuid) -> bool) {
        self.licence = licence;
        self.required.retain(survives);
    }

    /// Checks that there is one cluster id, and one metadata history for it.
    pub fn on_image(&mut self, node: NodeId, image: &Image) {
        let (cluster, offset) = (image.cluster_id(), image.offset());
        if !cluster.is_zero() && *self.cluster_id.get_or_insert(cluster) != cluster {
            fail(format_args!("node {node} is in a second cluster"));
        }
        let hash = crc32c::crc32c(&image.encode());
        if self.licence == Licence::None && *self.history.entry(offset).or_insert(hash) != hash {
            fail(format_args!("node {node} has a different image at offset {offset} than an earlier node"));
        }
    }

    /// Checks that no frame from another cluster or a replaced incarnation is delivered.
    pub fn on_frame(
        &mut self,
        sender: &Process,
        (to, cluster): (NodeId, Uuid),
        is_stale: bool,
        kind: u8,
        payload: &[u8],
    ) {
        let from = sender.node_id;
        record(&[&from.to_le_bytes()[..], &to.to_le_bytes(), &[kind], payload].concat());
        if !cluster.is_zero() && !sender.cluster_id.is_zero() && cluster != sender.cluster_id {
            fail(format_args!("node {to} accepted a frame from node {from} of another cluster"));
        }
        if is_stale {
            fail(format_args!("node {to} accepted a frame from a replaced incarnation of node {from}"));
        }
    }

    pub fn on_acknowledged(&mut self, node: NodeId, topic: Uuid, image: &Image) {
        self.acknowledged += 1;
        let must_survive = match self.licence {
            Licence::None => true,
            Licence::Restore => return,
            Licence::Takeover(producer_id) => image.next_producer_id() >= producer_id,
        };
        if image.topic_by_id(&topic).is_some() && must_survive {
            self.required.push(topic);
        } else if self.licence == Licence::None {
            fail(format_args!("node {node} acknowledges a topic that it doesn't have"));
        }
    }

    /// Checks that a read after a barrier has everything that was acknowledged `before` it.
    pub fn on_read(&mut self, node: NodeId, image: &Image, before: &[Uuid]) {
        let is_missing = |topic: &Uuid| image.topic_by_id(topic).is_none() && self.required.contains(topic);
        if self.licence == Licence::None && before.iter().any(is_missing) {
            fail(format_args!("node {node} has caught up, and lacks an acknowledged topic"));
        }
    }

    /// All nodes agree on this image, which was read after the topics `before` were acknowledged. From here on
    /// there is one history again.
    pub fn on_converged(&mut self, image: &Image, before: &[Uuid]) {
        let lost = before.iter().filter(|topic| image.topic_by_id(topic).is_none()).count();
        if lost > 0 {
            fail(format_args!("{lost} acknowledged topics are lost, with the licence {:?}", self.licence));
        }
        if self.of_copies.iter().any(|topic| image.topic_by_id(topic).is_some()) {
            fail("a topic that was created in a copy is in the original");
        }
        if std::mem::take(&mut self.licence) != Licence::None {
            self.history.clear();
        }
        self.required = image.topics().map(|topic| topic.id).collect();
    }
}
