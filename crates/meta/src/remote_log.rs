//! The state of one partition's log in remote storage, and its encoding.

use chronik_base::Uuid;

use crate::codec::{CodecError, MetaDecoder, MetaEncoder};

/// How a remote log relates to the local one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum RemoteLogKind {
    /// It holds the older records, which the local log may lack.
    #[default]
    Tier = 0,
    /// It is a copy of a compacted log, which the replicas keep whole.
    Snapshot = 1,
    /// It belongs to the cluster that this one follows. The local log stays empty.
    Followed = 2,
}

/// The part of a partition's log that is in remote storage. A manifest in the object store lists its segments.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RemoteLog {
    /// Raised by one with each change, starting at 1. A followed log has 1, plus the number of the source's recovery point
    /// if its last records are in a bundle.
    pub version: u64,
    /// The number of the committed manifest; 0 if there is none.
    pub manifest: u64,
    /// The log start offset. It may exceed `end`.
    pub start: i64,
    /// The offset after the last uploaded record.
    pub end: i64,
    /// The leader epoch of the last uploaded record.
    pub end_epoch: i32,
    /// The total size of the manifest's segments, in bytes.
    pub bytes: u64,
    /// The end offset of the manifest's first segment.
    pub first_end: i64,
    /// The size of the manifest's first segment, in bytes.
    pub first_bytes: u64,
    /// The largest timestamp in the manifest's first segment, in milliseconds.
    pub first_timestamp: i64,
    /// The largest timestamp in all of the manifest's segments, in milliseconds.
    pub max_timestamp: i64,
    /// How it relates to the local log.
    pub kind: RemoteLogKind,
    /// The cluster that wrote the manifest. [`Uuid::ZERO`] stands for this cluster.
    pub cluster: Uuid,
    /// The number of the manifest's segments.
    pub segments: u64,
    /// The offset below which the segments are another cluster's objects, which this one never deletes.
    pub inherited_end: i64,
    /// An offset that a recovery point has reached. The local log must reach it, and is not compacted beyond it.
    /// In a tier, the followers' local records below it may be gone from the leader, or contradict the remote ones.
    pub recovery_offset: i64,
}

impl RemoteLog {
    /// Returns whether some of its records are in the objects of a cluster other than `own`.
    pub fn depends_on_other(&self, own: Uuid) -> bool {
        let is_foreign = !self.cluster.is_zero() && self.cluster != own;
        self.start < self.end && (is_foreign || self.inherited_end > 0)
    }

    /// Returns the offset below which no record waits for an upload.
    pub fn uploaded_end(&self) -> i64 {
        self.end.max(self.start).max(self.recovery_offset)
    }
}

pub(crate) fn put_remote_log(out: &mut MetaEncoder, log: &RemoteLog) {
    out.unsigned(log.version);
    out.unsigned(log.manifest);
    out.signed(log.start);
    out.signed(log.end);
    out.signed(i64::from(log.end_epoch));
    out.unsigned(log.bytes);
    out.signed(log.first_end);
    out.unsigned(log.first_bytes);
    out.signed(log.first_timestamp);
    out.signed(log.max_timestamp);
    out.u8(log.kind as u8);
    out.uuid(&log.cluster);
    out.unsigned(log.segments);
    out.signed(log.inherited_end);
    out.signed(log.recovery_offset);
}

/// Decodes a remote log. In the short form, it ends with `max_timestamp`.
pub(crate) fn get_remote_log(input: &mut MetaDecoder<'_>, is_short: bool) -> Result<RemoteLog, CodecError> {
    let short = RemoteLog {
        version: input.unsigned("a remote log's version")?,
        manifest: input.unsigned("a manifest's number")?,
        start: input.signed("an offset")?,
        end: input.signed("an offset")?,
        end_epoch: input.number("a leader epoch")?,
        bytes: input.unsigned("a size")?,
        first_end: input.signed("an offset")?,
        first_bytes: input.unsigned("a size")?,
        first_timestamp: input.signed("a time")?,
        max_timestamp: input.signed("a time")?,
        ..RemoteLog::default()
    };
    if is_short {
        return Ok(short);
    }
    let code = input.u8("a remote log's kind")?;
    let kinds = [RemoteLogKind::Tier, RemoteLogKind::Snapshot, RemoteLogKind::Followed];
    Ok(RemoteLog {
        kind: *kinds.get(usize::from(code)).ok_or(CodecError::Malformed("a remote log's kind"))?,
        cluster: input.uuid("a cluster id")?,
        segments: input.unsigned("a number of segments")?,
        inherited_end: input.signed("an offset")?,
        recovery_offset: input.signed("an offset")?,
        ..short
    })
}
