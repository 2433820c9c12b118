//! The contents of manifests, pages and remote segments.

mod epochs;

use std::ops::Range;

use bytes::Bytes;
use chronik_base::Uuid;
use chronik_meta::RemoteLog;
use chronik_records::Batches;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

pub use self::epochs::EpochStarts;
use crate::error::RemoteError;

/// The start of the first line of a document. The version and the CRC-32C of the JSON follow.
const MAGIC: &str = "chronik-remote";
const VERSION: u32 = 1;

/// An id that is written in hex, as in keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(into = "String", try_from = "String")]
pub(crate) struct HexId(pub(crate) Uuid);

impl From<HexId> for String {
    fn from(id: HexId) -> Self {
        id.0.to_hex()
    }
}

impl TryFrom<String> for HexId {
    type Error = &'static str;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        Uuid::from_hex(&text).map(Self).ok_or("an id must have 32 hex digits")
    }
}

pub(crate) fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

/// The offset range of a segment, or of a page that lists other extents.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Extent {
    /// 0 for a segment. A page lists extents of the level below its own.
    pub(crate) level: u8,
    /// The manifest for which the object was written, and its writer's leader epoch.
    pub(crate) manifest: u64,
    pub(crate) leader_epoch: i32,
    /// The CRC-32C of the page or of the segment's index.
    pub(crate) crc: u32,
    pub(crate) base: i64,
    pub(crate) end: i64,
    /// The size of the record batches.
    pub(crate) bytes: u64,
    /// The size of the index, which follows a segment's batches.
    pub(crate) index_bytes: u64,
    /// The largest record timestamp, or -1.
    pub(crate) max_timestamp: i64,
    /// The time from which retention counts: the largest timestamp, or without one the time of the upload.
    pub(crate) retention_timestamp: i64,
    /// The cluster whose object this is, if that is not the cluster of the manifest or page that lists it.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(crate) origin: Option<HexId>,
    /// For a segment within a bundle, the bundle's id and the segment's position. `manifest` is then the number of the
    /// recovery point for which it was written. No manifest lists such a segment.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(crate) bundle: Option<(u64, u64)>,
}

impl Extent {
    pub(crate) fn is_page(&self) -> bool {
        self.level > 0
    }

    /// Returns where some bytes of a segment are in its object.
    pub(crate) fn range(&self, position: u64, bytes: u64) -> Range<u64> {
        let start = self.bundle.map_or(0, |(_, start)| start).saturating_add(position);
        start..start.saturating_add(bytes)
    }

    pub(crate) fn whole_range(&self) -> Range<u64> {
        self.range(0, self.bytes.saturating_add(self.index_bytes))
    }
}

/// The segments of a remote log.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Manifest {
    pub(crate) number: u64,
    /// The committed manifest that this one succeeds, or 0.
    pub(crate) previous: u64,
    pub(crate) leader_epoch: i32,
    /// The incarnation of the process that wrote it.
    pub(crate) writer: String,
    pub(crate) start: i64,
    pub(crate) end: i64,
    pub(crate) end_epoch: i32,
    /// In offset order, without overlaps. The first is a segment.
    pub(crate) extents: Vec<Extent>,
    /// The number of segments, including those in pages.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(crate) segments: u64,
    /// The offset after the last transactional batch or marker.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(crate) transactional_end: i64,
    /// The recovery offset at the last rewrite, up to which the log may be compacted.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(crate) compacted_end: i64,
    /// The offset up to which it was compacted. That exceeds `compacted_end` only after copying was disabled.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(crate) cleaned_end: i64,
    /// The transactions that were open at a restore. They have no marker, and count as aborted.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(crate) aborted: Vec<AbortedRange>,
    #[serde(default, skip_serializing_if = "is_default")]
    pub(crate) epochs: EpochStarts,
}

impl Manifest {
    /// Returns whether the extents are as their field describes. A manifest from the bucket need not be.
    pub(crate) fn is_well_formed(&self) -> bool {
        self.extents.first().is_none_or(|first| !first.is_page())
            && self.extents.is_sorted_by(|one, next| one.end <= next.base)
    }

    /// Marks the objects as those of `cluster`, unless they are yet another cluster's.
    pub(crate) fn owned_by(mut self, cluster: Uuid) -> Self {
        self.extents.iter_mut().for_each(|extent| extent.origin = extent.origin.or(Some(HexId(cluster))));
        self
    }

    /// Returns the metadata that commits this manifest of `cluster` as the successor of `before`.
    pub(crate) fn committed_after(&self, before: &RemoteLog, cluster: Uuid) -> RemoteLog {
        let inherited = self.extents.iter().rfind(|extent| extent.origin.is_some());
        let first = self.extents.first().copied().unwrap_or_default();
        RemoteLog {
            version: before.version + 1,
            manifest: self.number,
            start: self.start.max(before.start),
            end: self.end,
            end_epoch: self.end_epoch,
            bytes: total_bytes(&self.extents),
            first_end: first.end,
            first_bytes: first.bytes,
            first_timestamp: first.retention_timestamp,
            max_timestamp: self.extents.iter().map(|extent| extent.retention_timestamp).max().unwrap_or(-1),
            cluster,
            segments: self.segments,
            inherited_end: inherited.map_or(0, |extent| extent.end),
            ..*before
        }
    }
}

pub(crate) fn total_bytes(extents: &[Extent]) -> u64 {
    extents.iter().fold(0, |sum, extent| sum.saturating_add(extent.bytes))
}

/// An aborted transaction that has records in a remote segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AbortedRange {
    /// The producer's id.
    pub producer_id: i64,
    /// The offset of its first record, which may be in an earlier segment.
    pub first: i64,
    /// The offset of its marker, which may be in a later segment.
    pub marker: i64,
}

/// Consecutive whole batches of a segment: the unit of reads, checksums and the cache.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Block {
    /// The offset after the last record.
    pub(crate) end: i64,
    pub(crate) position: u64,
    pub(crate) bytes: u64,
    pub(crate) max_timestamp: i64,
    pub(crate) crc: u32,
}

impl Block {
    /// Returns its part of a segment's batches.
    pub(crate) fn within(&self, batches: &Bytes) -> Bytes {
        let limited = |position: u64| position.min(batches.len() as u64) as usize;
        batches.slice(limited(self.position)..limited(self.position.saturating_add(self.bytes)))
    }

    pub(crate) fn verify(&self, key: &str, bytes: &[u8]) -> Result<(), RemoteError> {
        match crc32c::crc32c(bytes) == self.crc {
            true => Ok(()),
            false => Err(RemoteError::unreadable(key, "the checksum of a block does not match")),
        }
    }
}

/// The trailer of a remote segment.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct RemoteIndex {
    pub(crate) blocks: Vec<Block>,
    pub(crate) aborted: Vec<AbortedRange>,
}

/// The contents of a segment.
#[derive(Default)]
pub(crate) struct SegmentLayout {
    pub(crate) blocks: Vec<Block>,
    /// The last batch's leader epoch.
    pub(crate) end_epoch: i32,
    /// See [`Manifest::transactional_end`].
    pub(crate) transactional_end: i64,
    pub(crate) epochs: EpochStarts,
}

/// Divides batches into blocks of at most `block_bytes`, or of one batch.
///
/// Verifies each batch, because the upload may become the only copy.
pub(crate) fn divide(parts: &[Bytes], block_bytes: u64) -> Result<SegmentLayout, String> {
    let (mut blocks, mut position, mut end_epoch, mut transactional_end) = (Vec::<Block>::new(), 0, -1, 0);
    let mut epochs = EpochStarts::default();
    for batch in parts.iter().flat_map(|part| Batches::new(part)) {
        let batch = batch.map_err(|error| error.to_string())?;
        let (header, bytes) = (batch.header(), batch.bytes().len() as u64);
        batch.verify_crc().map_err(|error| format!("offset {}: {error}", header.base_offset))?;
        if blocks.last().is_some_and(|last| header.base_offset < last.end) {
            return Err(format!("offset {} is out of order", header.base_offset));
        }
        let open = blocks.pop_if(|last| last.bytes + bytes <= block_bytes);
        let open = open.unwrap_or(Block { position, max_timestamp: -1, ..Block::default() });
        blocks.push(Block {
            end: header.next_offset(),
            position: open.position,
            bytes: open.bytes + bytes,
            max_timestamp: open.max_timestamp.max(header.max_timestamp),
            crc: crc32c::crc32c_append(open.crc, batch.bytes()),
        });
        (position, end_epoch) = (position + bytes, header.partition_leader_epoch);
        epochs.note(end_epoch, header.base_offset);
        if header.attributes.is_transactional() {
            transactional_end = header.next_offset();
        }
    }
    Ok(SegmentLayout { blocks, end_epoch, transactional_end, epochs })
}

/// Encodes a document, and returns it with its CRC.
pub(crate) fn encode(document: &impl Serialize) -> (Bytes, u32) {
    // Structs of numbers and strings always serialize.
    let json = serde_json::to_string(document).unwrap_or_default();
    let crc = crc32c::crc32c(json.as_bytes());
    (format!("{MAGIC} {VERSION} {crc:08x}\n{json}").into(), crc)
}

/// Decodes the document of object `key`. `expected` is the CRC that its extent has.
pub(crate) fn decode<T: DeserializeOwned>(
    key: &str,
    bytes: &[u8],
    expected: Option<u32>,
) -> Result<T, RemoteError> {
    let parts = str::from_utf8(bytes).ok().and_then(|text| text.strip_prefix(MAGIC)?.split_once('\n'));
    let parts = parts.and_then(|(head, json)| Some((head.strip_prefix(' ')?.split_once(' ')?, json)));
    let Some(((version, stated), json)) = parts else {
        return Err(RemoteError::unreadable(key, "its header is invalid"));
    };
    if version.parse() != Ok(VERSION) {
        let what =
            format!("its format is not version {VERSION}; run the version that wrote it, or a newer one");
        return Err(RemoteError::unreadable(key, what));
    }
    let crc = crc32c::crc32c(json.as_bytes());
    if stated != format!("{crc:08x}") || expected.is_some_and(|expected| expected != crc) {
        return Err(RemoteError::unreadable(key, "its checksum does not match"));
    }
    serde_json::from_str(json).map_err(|error| RemoteError::unreadable(key, error))
}

/// Decodes a page. Its extents must be of a lower level, so that a descent ends.
pub(crate) fn decode_page(key: &str, bytes: &[u8], page: &Extent) -> Result<Vec<Extent>, RemoteError> {
    let mut extents: Vec<Extent> = decode(key, bytes, Some(page.crc))?;
    extents.iter_mut().for_each(|extent| extent.origin = extent.origin.or(page.origin));
    if extents.iter().any(|extent| extent.level >= page.level) {
        return Err(RemoteError::unreadable(key, "it lists an extent of its own level"));
    }
    Ok(extents)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_manifest_of_version_1_is_read_and_any_damage_is_seen() {
        let json = r#"{"number":2,"previous":1,"leader_epoch":3,"writer":"w","start":4,"end":9,"end_epoch":1,"extents":[{"level":0,"manifest":1,"leader_epoch":3,"crc":7,"base":0,"end":9,"bytes":80,"index_bytes":20,"max_timestamp":5,"retention_timestamp":5}]}"#;
        let stored = format!("chronik-remote 1 {:08x}\n{json}", crc32c::crc32c(json.as_bytes())).into_bytes();
        let manifest: Manifest = decode("m", &stored, None).unwrap();
        assert_eq!(encode(&manifest).0, stored);
        assert!(decode::<Manifest>("m", &stored, Some(0)).is_err());
        for at in 0..stored.len() {
            let mut flipped = stored.clone();
            flipped[at] ^= 4;
            assert!(decode::<Manifest>("m", &flipped, None).is_err(), "byte {at}");
            assert!(decode::<Manifest>("m", &stored[..at], None).is_err(), "length {at}");
        }
    }
}
