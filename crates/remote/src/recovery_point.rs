//! Recovery points: the cluster's metadata, and a consistent end offset for each partition.

use std::collections::BTreeMap;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use chronik_base::{Timestamp, TopicId, Uuid};
use chronik_meta::{HistoryPosition, Image};
use chronik_store::{ObjectStore, StoreError};
use serde::{Deserialize, Serialize};

use crate::error::RemoteError;
use crate::format::{self, HexId};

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
}

impl PartitionCut {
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
    /// The writer's position in its metadata history, which distinguishes a cluster from its copies.
    pub position: Option<HistoryPosition>,
    /// See [`Image::exported`].
    pub image: Image,
    /// The partitions of each topic, by index.
    pub cuts: BTreeMap<TopicId, Vec<PartitionCut>>,
}

#[derive(Serialize, Deserialize)]
struct StoredPoint {
    time_ms: Timestamp,
    position: Option<(u64, u64, u64)>,
    metadata: String,
    topics: Vec<(HexId, Vec<PartitionCut>)>,
}

fn directory(cluster: Uuid) -> String {
    format!("{DIRECTORY}/{}", cluster.to_hex())
}

fn key(cluster: Uuid, number: u64) -> String {
    format!("{}/{number:020}.point", directory(cluster))
}

/// Returns the cluster and number of each recovery point below `directory`.
async fn list(store: &dyn ObjectStore, directory: String) -> Result<Vec<(Uuid, u64)>, RemoteError> {
    let parse = |key: &String| {
        let (cluster, name) = key.strip_prefix(DIRECTORY)?.strip_prefix('/')?.split_once('/')?;
        Some((Uuid::from_hex(cluster)?, name.strip_suffix(".point")?.parse().ok()?))
    };
    Ok(store.list(directory, None, usize::MAX).await?.iter().filter_map(parse).collect())
}

impl RecoveryPoint {
    /// Returns where the recovery points of a cluster are, relative to `remote.storage.url`.
    pub fn directory(cluster: Uuid) -> String {
        directory(cluster)
    }

    /// Returns the clusters that have recovery points, each with its highest number.
    ///
    /// # Errors
    /// The request failed.
    pub async fn clusters(store: &dyn ObjectStore) -> Result<BTreeMap<Uuid, u64>, RemoteError> {
        let mut newest = BTreeMap::new();
        for (cluster, number) in list(store, DIRECTORY.to_owned()).await? {
            newest.entry(cluster).and_modify(|highest| *highest = number.max(*highest)).or_insert(number);
        }
        Ok(newest)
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
            let highest = list(store, directory(cluster)).await?.into_iter().map(|(_, number)| number).max();
            if highest.is_none() && known > 0 {
                return Err(StoreError::NotFound(key(cluster, known)).into());
            }
            let Some(number) = highest.filter(|number| *number != known) else { return Ok(None) };
            let key = key(cluster, number);
            match store.get(key.clone(), None).await {
                Err(StoreError::NotFound(_)) if attempts.next().is_some() => {}
                bytes => return Self::decode(&key, &bytes?, cluster, number).map(Some),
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
        Ok(Self { number, time_ms: stored.time_ms, position, image, cuts })
    }

    /// Returns whether restoring either point gives the same cluster.
    pub fn is_equivalent(&self, other: &Self) -> bool {
        self.cuts == other.cuts && self.image.encode() == other.image.encode()
    }

    /// Creates the object, and deletes all earlier ones but the last.
    ///
    /// # Errors
    /// A request failed, or the number is taken. The point may have been published.
    pub async fn publish(&self, store: &dyn ObjectStore) -> Result<(), RemoteError> {
        let stored = StoredPoint {
            time_ms: self.time_ms,
            position: self.position.map(|position| (position.offset, position.epoch_start, position.digest)),
            metadata: STANDARD.encode(self.image.encode()),
            topics: self.cuts.iter().map(|(id, cuts)| (HexId(*id), cuts.clone())).collect(),
        };
        let cluster = self.image.cluster_id();
        store.create(key(cluster, self.number), vec![format::encode(&stored).0]).await?;
        let all = list(store, directory(cluster)).await?.into_iter();
        let old = all.filter(|(_, number)| number.saturating_add(1) < self.number);
        let old: Vec<String> = old.map(|(_, number)| key(cluster, number)).collect();
        if !old.is_empty() {
            store.delete(old).await?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn absurd_offsets_are_rejected() {
        let image = Image::default();
        let decode = |start, end| {
            let cuts = vec![PartitionCut::default(), PartitionCut { start, end, open: Vec::new() }];
            let (metadata, topics) = (STANDARD.encode(image.encode()), vec![(HexId(Uuid([2; 16])), cuts)]);
            let bytes = format::encode(&StoredPoint { time_ms: 0, position: None, metadata, topics }).0;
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
