//! Recovery points: the cluster's metadata, and a consistent end offset for each partition.

use std::collections::{BTreeMap, BTreeSet};

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use chronik_base::{Timestamp, TopicId, Uuid};
use chronik_meta::{Configs, HistoryPosition, Image};
use chronik_store::{ObjectStore, StoreError};
use serde::{Deserialize, Serialize};

use crate::bundle::{BundledTail, delete_bundles};
use crate::error::RemoteError;
use crate::format::{self, Extent, HexId, is_default};
use crate::sweep::{delete_all, ids_in};

const DIRECTORY: &str = "recovery-points";
/// A running cluster may delete a recovery point between its listing and its read.
const ATTEMPTS: usize = 4;

/// The state of a partition at a recovery point.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PartitionCut {
    /// The log start offset.
    pub start: i64,
    /// The high watermark. No committed transaction has records on both sides of it.
    pub end: i64,
    /// The producer id and first offset of each transaction that was open.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub open: Vec<(i64, i64)>,
    /// The records that follow the remote log. Before a deletion, they may include open transactions.
    #[serde(default, skip_serializing_if = "is_default")]
    pub tail: Option<BundledTail>,
    /// Whether the partition had more committed records, or may have: the point was written without waiting for them.
    #[serde(default, skip_serializing_if = "is_default")]
    pub incomplete: bool,
    /// Whether the topic was about to be deleted, and the leader has confirmed that it had no later records.
    #[serde(default, skip_serializing_if = "is_default")]
    pub last: bool,
}

/// A deleted topic whose objects may still exist.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeletedTopic {
    /// Its name, or nothing if that is unknown.
    pub name: String,
    /// The number of the last recovery point that has it, or 0.
    pub last_point: u64,
    /// The time of the first recovery point after its deletion.
    pub time_ms: Timestamp,
}

impl PartitionCut {
    /// Returns the offset below which no transaction was open.
    pub fn stable(&self) -> i64 {
        self.open.iter().map(|(_, first)| *first).fold(self.end, i64::min)
    }

    /// Returns the tail unless it has open transactions. Only this cut knows those, so nothing else may use such a tail.
    pub fn stable_tail(&self) -> Option<BundledTail> {
        self.tail.filter(|tail| tail.end() <= self.stable())
    }

    /// Returns whether the point lacks records that follow an open transaction.
    pub fn ends_at_transaction(&self) -> bool {
        self.incomplete && !self.open.is_empty() && self.tail.is_none_or(|tail| tail.end() < self.end)
    }

    /// Returns whether a log can have these offsets, and go on without an overflow.
    pub fn is_valid(&self) -> bool {
        (0..=self.end).contains(&self.start) && self.end <= 1 << 62
    }
}

/// Everything that a restore needs besides the partitions' objects.
#[derive(Clone, Debug, PartialEq)]
pub struct RecoveryPoint {
    /// Counts the cluster's recovery points, from 1.
    pub number: u64,
    /// When the partitions were in this state, in milliseconds since the Unix epoch.
    pub time_ms: Timestamp,
    /// When its uploads were complete, and it superseded the previous point.
    pub written_ms: Timestamp,
    /// The writer's position in its metadata history, which distinguishes a cluster from its copies.
    pub position: Option<HistoryPosition>,
    /// See [`Image::exported`].
    pub image: Image,
    /// The partitions of each topic, by index.
    pub cuts: BTreeMap<TopicId, Vec<PartitionCut>>,
    /// The writer's value of each topic setting without an override. Empty in the points of version 0.2.0.
    pub topic_defaults: Configs,
    /// The topics that were deleted before this point.
    pub deleted: BTreeMap<TopicId, DeletedTopic>,
    /// Whether the cluster has a grace period by default. Each point inherits this from the previous one.
    pub delays_deletion: bool,
    /// Nothing is deleted before this time, because `chronik cluster recover` has lost topics that earlier points have.
    pub held_until_ms: Timestamp,
    /// The names of the cluster links, which a restore does not create. Empty in the points of version 0.2.0.
    pub links: Vec<String>,
}

#[derive(Default, Serialize, Deserialize)]
struct StoredPoint {
    time_ms: Timestamp,
    position: Option<(u64, u64, u64)>,
    metadata: String,
    topics: Vec<(HexId, Vec<PartitionCut>)>,
    #[serde(default)]
    topic_defaults: Configs,
    #[serde(default)]
    deleted: Vec<(HexId, DeletedTopic)>,
    #[serde(default)]
    delays_deletion: bool,
    #[serde(default)]
    written_ms: Timestamp,
    #[serde(default)]
    held_until_ms: Timestamp,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    links: Vec<String>,
}

/// The bundled segment of each partition that has one.
pub(crate) type TailTable = BTreeMap<(TopicId, i32), Extent>;

pub(crate) fn decode_tails(key: &str, bytes: &[u8]) -> Result<TailTable, RemoteError> {
    let stored: StoredPoint = format::decode(key, bytes, None)?;
    let cuts =
        stored.topics.into_iter().flat_map(|(id, cuts)| (0..).map(move |index| (id.0, index)).zip(cuts));
    Ok(cuts.filter_map(|(partition, cut)| Some((partition, cut.tail?.0))).collect())
}

fn directory(cluster: Uuid) -> String {
    format!("{DIRECTORY}/{}", cluster.to_hex())
}

pub(crate) fn key(cluster: Uuid, number: u64) -> String {
    format!("{}/{number:020}.point", directory(cluster))
}

/// Returns the numbers of a cluster's recovery points from `first` on, in ascending order.
async fn numbers(store: &dyn ObjectStore, cluster: Uuid, first: u64) -> Result<Vec<u64>, RemoteError> {
    let parse = |listed: &String| {
        let number = listed.rsplit_once('/')?.1.strip_suffix(".point")?.parse().ok()?;
        (key(cluster, number) == *listed).then_some(number)
    };
    let after = first.checked_sub(1).map(|number| key(cluster, number));
    Ok(store.list(directory(cluster), after, usize::MAX).await?.iter().filter_map(parse).collect())
}

impl RecoveryPoint {
    /// Returns the clusters that have recovery points.
    ///
    /// # Errors
    /// The request failed.
    pub async fn clusters(store: &dyn ObjectStore) -> Result<BTreeSet<Uuid>, RemoteError> {
        ids_in(store, DIRECTORY).await
    }

    /// Loads a recovery point.
    ///
    /// # Errors
    /// The request failed, or the object is corrupt.
    pub async fn load(store: &dyn ObjectStore, cluster: Uuid, number: u64) -> Result<Self, RemoteError> {
        let key = key(cluster, number);
        Self::decode(&key, &store.get(key.clone(), None).await?, cluster, number)
    }

    /// Loads a cluster's last intact recovery point that `is_early`, or else its first.
    ///
    /// # Errors
    /// A request failed.
    pub async fn nearest(
        store: &dyn ObjectStore,
        cluster: Uuid,
        is_early: impl Fn(&Self) -> bool,
    ) -> Result<Option<Self>, RemoteError> {
        let (mut left, mut before, mut after) = (numbers(store, cluster, 0).await?, None, None);
        while let middle = left.len() / 2
            && let Some(&number) = left.get(middle)
        {
            match Self::load(store, cluster, number).await {
                Ok(point) if is_early(&point) => (before, left) = (Some(point), left.split_off(middle + 1)),
                Ok(point) => {
                    after = Some(point);
                    left.truncate(middle);
                }
                Err(error) if error.is_damage() => _ = left.remove(middle),
                Err(error) => return Err(error),
            }
        }
        Ok(before.or(after))
    }

    /// Loads a cluster's latest recovery point, unless it has none or its number is `known`.
    ///
    /// # Errors
    /// A request failed, the object is corrupt, or the known one is gone without a successor.
    pub async fn newest(
        store: &dyn ObjectStore,
        cluster: Uuid,
        known: u64,
    ) -> Result<Option<Self>, RemoteError> {
        let mut attempts = 1..ATTEMPTS;
        loop {
            let highest = match numbers(store, cluster, known).await?.pop() {
                None if known > 0 => numbers(store, cluster, 0).await?.pop(),
                highest => highest,
            };
            if highest.is_none() && known > 0 {
                return Err(StoreError::NotFound(key(cluster, known)).into());
            }
            let Some(number) = highest.filter(|number| *number != known) else { return Ok(None) };
            match Self::load(store, cluster, number).await {
                Err(RemoteError::Store(StoreError::NotFound(_))) if attempts.next().is_some() => {}
                loaded => return loaded.map(Some),
            }
        }
    }

    fn decode(key: &str, bytes: &[u8], cluster: Uuid, number: u64) -> Result<Self, RemoteError> {
        let stored: StoredPoint = format::decode(key, bytes, None)?;
        let image = STANDARD.decode(stored.metadata).map_err(|error| RemoteError::unreadable(key, error))?;
        let image = Image::decode(&image).map_err(|error| RemoteError::unreadable(key, error))?;
        if image.cluster_id() != cluster {
            return Err(RemoteError::unreadable(
                key,
                format!("it belongs to cluster {}", image.cluster_id()),
            ));
        }
        let cuts: BTreeMap<_, _> = stored.topics.into_iter().map(|(id, cuts)| (id.0, cuts)).collect();
        let count = |id| cuts.get(&id).map(Vec::len);
        if let Some(topic) = image.topics().find(|topic| count(topic.id) != Some(topic.partitions.len())) {
            return Err(RemoteError::unreadable(key, format!("it lacks partitions of topic {}", topic.name)));
        }
        if let Some(cut) = cuts.values().flatten().find(|cut| !cut.is_valid()) {
            return Err(RemoteError::unreadable(
                key,
                format!("it has the offsets {} to {}", cut.start, cut.end),
            ));
        }
        let position = stored.position.map(|(offset, epoch_start, digest)| HistoryPosition {
            offset,
            epoch_start,
            digest,
        });
        let StoredPoint { time_ms, topic_defaults, delays_deletion, held_until_ms, links, .. } = stored;
        let deleted = stored.deleted.into_iter().map(|(id, topic)| (id.0, topic)).collect();
        Ok(Self {
            number,
            time_ms,
            written_ms: stored.written_ms.max(time_ms),
            position,
            image,
            cuts,
            topic_defaults,
            deleted,
            delays_deletion,
            held_until_ms,
            links,
        })
    }

    /// Returns whether restoring either point gives the same cluster.
    pub fn is_equivalent(&self, other: &Self) -> bool {
        (&self.cuts, &self.topic_defaults, &self.deleted, &self.links)
            == (&other.cuts, &other.topic_defaults, &other.deleted, &other.links)
            && self.image.encode() == other.image.encode()
    }

    /// Creates the object.
    ///
    /// # Errors
    /// A request failed, or the number is taken. The point may have been published.
    pub async fn publish(&self, store: &dyn ObjectStore) -> Result<(), RemoteError> {
        let stored = StoredPoint {
            time_ms: self.time_ms,
            written_ms: self.written_ms,
            position: self.position.map(|position| (position.offset, position.epoch_start, position.digest)),
            metadata: STANDARD.encode(self.image.encode()),
            topics: self.cuts.iter().map(|(id, cuts)| (HexId(*id), cuts.clone())).collect(),
            topic_defaults: self.topic_defaults.clone(),
            deleted: self.deleted.iter().map(|(id, topic)| (HexId(*id), topic.clone())).collect(),
            delays_deletion: self.delays_deletion,
            held_until_ms: self.held_until_ms,
            links: self.links.clone(),
        };
        Ok(store.create(key(self.image.cluster_id(), self.number), vec![format::encode(&stored).0]).await?)
    }

    /// Deletes the cluster's recovery points below `number`. Returns how many there were.
    ///
    /// # Errors
    /// A request failed. The call can be repeated.
    pub async fn delete_below(
        store: &dyn ObjectStore,
        cluster: Uuid,
        number: u64,
    ) -> Result<u64, RemoteError> {
        let mut old = numbers(store, cluster, 0).await?;
        old.retain(|old| *old < number);
        delete_all(store, old.into_iter().map(|old| key(cluster, old)).collect()).await
    }

    /// Deletes the bundles of the points up to `last`, unless this point or a later one needs them. Returns their
    /// number, and whether any remain that this point does not need.
    ///
    /// # Errors
    /// A request failed. The call can be repeated.
    pub async fn delete_bundles(
        &self,
        store: &dyn ObjectStore,
        last: u64,
    ) -> Result<(u64, bool), RemoteError> {
        let kept = Vec::from_iter(self.cuts.values().flatten().filter_map(|cut| cut.tail));
        delete_bundles(store, self.image.cluster_id(), last.min(self.number), &kept).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn absurd_offsets_are_rejected() {
        let image = Image::default();
        let decode = |start, end| {
            let cuts = vec![PartitionCut::default(), PartitionCut { start, end, ..PartitionCut::default() }];
            let (metadata, topics) = (STANDARD.encode(image.encode()), vec![(HexId(Uuid([2; 16])), cuts)]);
            let bytes = format::encode(&StoredPoint { metadata, topics, ..StoredPoint::default() }).0;
            RecoveryPoint::decode("point", &bytes, image.cluster_id(), 1).map(drop)
        };
        for (start, end) in [(0, 0), (3, 7), (1 << 62, 1 << 62)] {
            assert_eq!(decode(start, end), Ok(()), "{start} to {end}");
        }
        for (start, end) in
            [(-1, 7), (0, -1), (8, 7), (0, (1 << 62) + 1), (0, i64::MAX), (i64::MIN, i64::MIN)]
        {
            let expected = RemoteError::unreadable("point", format!("it has the offsets {start} to {end}"));
            assert_eq!(decode(start, end), Err(expected));
        }
    }
}
