//! The invariants, checked at every change of an image, every frame, and every response to a client.

use std::collections::{BTreeMap, BTreeSet};

use chronik_base::{NodeId, Uuid};
use chronik_identity::Process;
use chronik_meta::{Image, MetaOffset};

/// The result of a seed.
#[derive(Clone, Debug, Default)]
pub struct Outcome {
    /// The first invariant that was violated.
    pub violation: Option<String>,
    /// A hash of every frame and its time.
    pub trace: u32,
    pub acknowledged: u64,
    /// How often a node discarded its metadata.
    pub discarded: u64,
}

impl Outcome {
    pub fn failed(why: &str) -> Self {
        Self { violation: Some(why.to_owned()), ..Self::default() }
    }
}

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
    pub outcome: Outcome,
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
    pub fn fail(&mut self, why: String) {
        tracing::error!("{why}");
        self.outcome.violation.get_or_insert(why);
    }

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
            self.fail(format!("node {node} is in a second cluster"));
        }
        let hash = crc32c::crc32c(&image.encode());
        if self.licence == Licence::None && *self.history.entry(offset).or_insert(hash) != hash {
            self.fail(format!("node {node} has a different image at offset {offset} than an earlier node"));
        }
    }

    /// Checks that no frame from another cluster or a replaced incarnation is delivered.
    pub fn on_frame(
        &mut self,
        now_ms: u64,
        sender: &Process,
        (to, cluster): (NodeId, Uuid),
        is_stale: bool,
        kind: u8,
        payload: &[u8],
    ) {
        let from = sender.node_id;
        tracing::trace!("{now_ms:>6} ms: kind {kind} from {from} to {to}");
        let head = [&now_ms.to_le_bytes()[..], &from.to_le_bytes(), &to.to_le_bytes(), &[kind]].concat();
        self.outcome.trace = crc32c::crc32c_append(crc32c::crc32c_append(self.outcome.trace, &head), payload);
        if !cluster.is_zero() && !sender.cluster_id.is_zero() && cluster != sender.cluster_id {
            self.fail(format!("node {to} accepted a frame from node {from} of another cluster"));
        }
        if is_stale {
            self.fail(format!("node {to} accepted a frame from a replaced incarnation of node {from}"));
        }
    }

    pub fn on_acknowledged(&mut self, node: NodeId, topic: Uuid, image: &Image) {
        self.outcome.acknowledged += 1;
        let must_survive = match self.licence {
            Licence::None => true,
            Licence::Restore => return,
            Licence::Takeover(producer_id) => image.next_producer_id() >= producer_id,
        };
        if image.topic_by_id(&topic).is_some() && must_survive {
            self.required.push(topic);
        } else if self.licence == Licence::None {
            self.fail(format!("node {node} acknowledges a topic that it doesn't have"));
        }
    }

    /// Checks that a read after a barrier has everything that was acknowledged `before` it.
    pub fn on_read(&mut self, node: NodeId, image: &Image, before: &[Uuid]) {
        let is_missing = |topic: &Uuid| image.topic_by_id(topic).is_none() && self.required.contains(topic);
        if self.licence == Licence::None && before.iter().any(is_missing) {
            self.fail(format!("node {node} has caught up, and lacks an acknowledged topic"));
        }
    }

    /// All nodes agree on this image, which was read after the topics `before` were acknowledged. From here on
    /// there is one history again.
    pub fn on_converged(&mut self, image: &Image, before: &[Uuid]) {
        let lost = before.iter().filter(|topic| image.topic_by_id(topic).is_none()).count();
        if lost > 0 {
            self.fail(format!("{lost} acknowledged topics are lost, with the licence {:?}", self.licence));
        }
        if self.of_copies.iter().any(|topic| image.topic_by_id(topic).is_some()) {
            self.fail("a topic that was created in a copy is in the original".to_owned());
        }
        if std::mem::take(&mut self.licence) != Licence::None {
            self.history.clear();
        }
        self.required = image.topics().map(|topic| topic.id).collect();
    }
}
