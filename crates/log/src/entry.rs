//! Journal entries: a 12-byte header followed by a payload. See `docs/internals/storage-format.md`.

use chronik_base::Uuid;
use chronik_records::HEADER_SIZE;

use crate::ids::PartitionKey;

/// Size of an entry header.
pub(crate) const ENTRY_HEADER: usize = 12;
/// Maximum payload size: the length field has 24 bits.
pub(crate) const MAX_PAYLOAD: usize = (1 << 24) - 1;
/// Bytes of a batch that the entry's CRC covers; the batch's own CRC covers the rest.
const BATCH_PREFIX: usize = 21;
/// Payload size of [`JournalEntryKind::Define`].
pub(crate) const DEFINE_SIZE: usize = 68;
/// Payload size of [`JournalEntryKind::Truncate`].
pub(crate) const TRUNCATE_SIZE: usize = 24;

/// The type of a journal entry. The CRC covers the whole payload for all kinds but the first two.
///
/// Recovery rejects a journal with an unknown kind, so adding one requires a new
/// [`DATA_FORMAT_VERSION`](chronik_base::DATA_FORMAT_VERSION).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum JournalEntryKind {
    /// The payload is a record batch.
    Batch,
    /// A record batch that starts a new segment.
    BatchRoll,
    /// The payload is the header of a record batch that was written directly to its segment.
    Marker,
    /// A marker for a batch that starts a new segment.
    MarkerRoll,
    /// Assigns a partition a slot number for the rest of this file, and records the state of its log.
    Define,
    /// Advances the log start offset.
    LogStart,
    /// Truncates the log.
    Truncate,
    /// Deletes the partition.
    Delete,
    /// Records how far the journal has been fsynced. The slot field holds how many files back that position is.
    Flushed,
    /// Discards the whole log and restarts it at an offset.
    Reset,
    /// Ends the valid entries of a recycled file; stale data follows. The next write overwrites this entry.
    End,
}

impl JournalEntryKind {
    fn code(self) -> u8 {
        match self {
            JournalEntryKind::Batch => 1,
            JournalEntryKind::BatchRoll => 2,
            JournalEntryKind::Marker => 3,
            JournalEntryKind::MarkerRoll => 4,
            JournalEntryKind::Define => 5,
            JournalEntryKind::LogStart => 6,
            JournalEntryKind::Truncate => 7,
            JournalEntryKind::Delete => 8,
            JournalEntryKind::Flushed => 9,
            JournalEntryKind::Reset => 10,
            JournalEntryKind::End => 11,
        }
    }

    fn from_code(code: u8) -> Option<Self> {
        Some(match code {
            1 => JournalEntryKind::Batch,
            2 => JournalEntryKind::BatchRoll,
            3 => JournalEntryKind::Marker,
            4 => JournalEntryKind::MarkerRoll,
            5 => JournalEntryKind::Define,
            6 => JournalEntryKind::LogStart,
            7 => JournalEntryKind::Truncate,
            8 => JournalEntryKind::Delete,
            9 => JournalEntryKind::Flushed,
            10 => JournalEntryKind::Reset,
            11 => JournalEntryKind::End,
            _ => return None,
        })
    }

    /// Returns whether the payload is a whole batch.
    fn is_batch(self) -> bool {
        matches!(self, JournalEntryKind::Batch | JournalEntryKind::BatchRoll)
    }
}

/// A position in the journal: a file number and a byte offset in that file.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct JournalPosition {
    pub(crate) file: u64,
    pub(crate) position: u64,
}

/// The state of a partition's log when it was assigned its slot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct PartitionDefinition {
    pub(crate) key: PartitionKey,
    pub(crate) log_start: i64,
    pub(crate) end_offset: i64,
    pub(crate) active_base: i64,
    pub(crate) active_position: u64,
    pub(crate) active_created_ms: i64,
    pub(crate) sealed_bytes: u64,
}

impl PartitionDefinition {
    pub(crate) fn encode(&self) -> [u8; DEFINE_SIZE] {
        let mut out = [0; DEFINE_SIZE];
        out[..16].copy_from_slice(&self.key.topic_id.0);
        out[16..20].copy_from_slice(&self.key.partition.to_le_bytes());
        out[20..28].copy_from_slice(&self.log_start.to_le_bytes());
        out[28..36].copy_from_slice(&self.end_offset.to_le_bytes());
        out[36..44].copy_from_slice(&self.active_base.to_le_bytes());
        out[44..52].copy_from_slice(&self.active_position.to_le_bytes());
        out[52..60].copy_from_slice(&self.active_created_ms.to_le_bytes());
        out[60..68].copy_from_slice(&self.sealed_bytes.to_le_bytes());
        out
    }

    pub(crate) fn decode(payload: &[u8]) -> Option<Self> {
        let p = payload.first_chunk::<DEFINE_SIZE>()?;
        let (topic, rest) = p.split_first_chunk::<16>()?;
        let (partition, rest) = rest.split_first_chunk::<4>()?;
        let (log_start, rest) = rest.split_first_chunk::<8>()?;
        let (end_offset, rest) = rest.split_first_chunk::<8>()?;
        let (active_base, rest) = rest.split_first_chunk::<8>()?;
        let (active_position, rest) = rest.split_first_chunk::<8>()?;
        let (created, rest) = rest.split_first_chunk::<8>()?;
        let (sealed_bytes, _) = rest.split_first_chunk::<8>()?;
        Some(Self {
            key: PartitionKey { topic_id: Uuid(*topic), partition: i32::from_le_bytes(*partition) },
            log_start: i64::from_le_bytes(*log_start),
            end_offset: i64::from_le_bytes(*end_offset),
            active_base: i64::from_le_bytes(*active_base),
            active_position: u64::from_le_bytes(*active_position),
            active_created_ms: i64::from_le_bytes(*created),
            sealed_bytes: u64::from_le_bytes(*sealed_bytes),
        })
    }
}

/// Where a log is truncated. The journal records the exact position, because the files that recovery finds may have
/// been written after the truncation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct TruncationPoint {
    pub(crate) end: i64,
    pub(crate) segment: i64,
    pub(crate) position: u64,
}

impl TruncationPoint {
    /// Drops an emptied segment that begins after a gap. The next batches may fill the gap, and recovery would not look
    /// for their files before that segment.
    pub(crate) fn before_gap(self) -> Self {
        if self.position == 0 { Self { segment: self.segment.min(self.end), ..self } } else { self }
    }

    pub(crate) fn encode(&self) -> [u8; TRUNCATE_SIZE] {
        let mut out = [0; TRUNCATE_SIZE];
        out[..8].copy_from_slice(&self.end.to_le_bytes());
        out[8..16].copy_from_slice(&self.segment.to_le_bytes());
        out[16..].copy_from_slice(&self.position.to_le_bytes());
        out
    }

    pub(crate) fn decode(payload: &[u8]) -> Option<Self> {
        let (end, rest) = payload.split_first_chunk::<8>()?;
        let (segment, rest) = rest.split_first_chunk::<8>()?;
        let (position, _) = rest.split_first_chunk::<8>()?;
        Some(Self {
            end: i64::from_le_bytes(*end),
            segment: i64::from_le_bytes(*segment),
            position: u64::from_le_bytes(*position),
        })
    }
}

/// Encodes an entry header.
///
/// The CRC includes the journal file number `file`, so stale entries in a recycled file are invalid. `first` is the
/// start of the payload, at least as much as the CRC covers.
pub(crate) fn encode_header(
    file: u64,
    kind: JournalEntryKind,
    slot: u32,
    length: usize,
    first: &[u8],
) -> [u8; ENTRY_HEADER] {
    let word = (u32::from(kind.code()) << 24) | (length.min(MAX_PAYLOAD) as u32);
    let mut out = [0; ENTRY_HEADER];
    out[4..8].copy_from_slice(&slot.to_le_bytes());
    out[8..12].copy_from_slice(&word.to_le_bytes());
    let crc = crc(file, &out[4..12], covered(kind, first));
    out[..4].copy_from_slice(&crc.to_le_bytes());
    out
}

fn covered(kind: JournalEntryKind, payload: &[u8]) -> &[u8] {
    match payload.get(..BATCH_PREFIX) {
        Some(prefix) if kind.is_batch() => prefix,
        _ => payload,
    }
}

fn crc(file: u64, header: &[u8], payload: &[u8]) -> u32 {
    let crc = crc32c::crc32c(&file.to_le_bytes());
    crc32c::crc32c_append(crc32c::crc32c_append(crc, header), payload)
}

/// A decoded entry header.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct EntryHeader {
    pub(crate) kind: JournalEntryKind,
    pub(crate) slot: u32,
    pub(crate) length: usize,
}

/// The result of decoding at a position in a journal file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum DecodedEntry {
    /// An entry. A batch payload may still be corrupt, because it is covered by its own CRC.
    Entry(EntryHeader),
    /// An entry with a valid checksum and this unknown kind, written by a newer version.
    Newer(u8),
    /// Decoding needs this many bytes in total.
    Need(usize),
    /// No valid entry of this file.
    Nothing,
}

/// Decodes the entry at the start of `bytes`, which are from journal file `file`.
pub(crate) fn decode_header(file: u64, bytes: &[u8]) -> DecodedEntry {
    let Some(header) = bytes.first_chunk::<ENTRY_HEADER>() else { return DecodedEntry::Need(ENTRY_HEADER) };
    let [c0, c1, c2, c3, s0, s1, s2, s3, w0, w1, w2, w3] = *header;
    let word = u32::from_le_bytes([w0, w1, w2, w3]);
    let code = (word >> 24) as u8;
    let length = (word & MAX_PAYLOAD as u32) as usize;
    let stated = u32::from_le_bytes([c0, c1, c2, c3]);
    let Some(kind) = JournalEntryKind::from_code(code) else {
        return match bytes.get(ENTRY_HEADER..ENTRY_HEADER + length) {
            // Zeros are not an entry in any version.
            _ if code == 0 => DecodedEntry::Nothing,
            None => DecodedEntry::Need(ENTRY_HEADER + length),
            Some(payload) if crc(file, &header[4..], payload) == stated => DecodedEntry::Newer(code),
            Some(_) => DecodedEntry::Nothing,
        };
    };
    let fits = match kind {
        JournalEntryKind::Batch | JournalEntryKind::BatchRoll => length >= HEADER_SIZE,
        JournalEntryKind::Marker | JournalEntryKind::MarkerRoll => length == HEADER_SIZE,
        JournalEntryKind::Define => length == DEFINE_SIZE,
        JournalEntryKind::LogStart | JournalEntryKind::Flushed | JournalEntryKind::Reset => length == 8,
        JournalEntryKind::Truncate => length == TRUNCATE_SIZE,
        JournalEntryKind::Delete | JournalEntryKind::End => length == 0,
    };
    if !fits {
        return DecodedEntry::Nothing;
    }
    let covers = if kind.is_batch() { BATCH_PREFIX } else { length };
    let Some(first) = bytes.get(ENTRY_HEADER..ENTRY_HEADER + covers) else {
        return DecodedEntry::Need(ENTRY_HEADER + covers);
    };
    if crc(file, &header[4..], first) != stated {
        return DecodedEntry::Nothing;
    }
    DecodedEntry::Entry(EntryHeader { kind, slot: u32::from_le_bytes([s0, s1, s2, s3]), length })
}

/// Magic number of a journal file. The last byte is the format version.
const MAGIC: [u8; 8] = *b"CHRJRNL1";
/// Size of a journal file header.
pub(crate) const FILE_HEADER: usize = 20;

/// Encodes the header of journal file `file`.
pub(crate) fn encode_file_header(file: u64) -> [u8; FILE_HEADER] {
    file_header(MAGIC, file)
}

fn file_header(magic: [u8; 8], file: u64) -> [u8; FILE_HEADER] {
    let mut out = [0; FILE_HEADER];
    out[..8].copy_from_slice(&magic);
    out[8..16].copy_from_slice(&file.to_le_bytes());
    let crc = crc32c::crc32c(&out[..16]);
    out[16..].copy_from_slice(&crc.to_le_bytes());
    out
}

/// A decoded journal file header.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum JournalFileHeader {
    /// The file's number.
    Number(u64),
    /// The file has a newer format.
    Newer,
    /// The header is incomplete or invalid.
    Nothing,
}

/// Decodes the header of a journal file.
pub(crate) fn decode_file_header(bytes: &[u8]) -> JournalFileHeader {
    let Some(header) = bytes.first_chunk::<FILE_HEADER>() else { return JournalFileHeader::Nothing };
    let (Some(magic), Some(number)) = (header.first_chunk::<8>(), header[8..].first_chunk::<8>()) else {
        return JournalFileHeader::Nothing;
    };
    let number = u64::from_le_bytes(*number);
    match *header == file_header(*magic, number) {
        true if *magic == MAGIC => JournalFileHeader::Number(number),
        true if magic[..7] == MAGIC[..7] => JournalFileHeader::Newer,
        _ => JournalFileHeader::Nothing,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_entry_belongs_to_its_file() {
        let payload = [7; 100];
        let mut bytes = encode_header(3, JournalEntryKind::BatchRoll, 9, 100, &payload).to_vec();
        bytes.extend_from_slice(&payload);
        let entry = EntryHeader { kind: JournalEntryKind::BatchRoll, slot: 9, length: 100 };
        assert_eq!(decode_header(3, &bytes), DecodedEntry::Entry(entry));
        assert_eq!(decode_header(4, &bytes), DecodedEntry::Nothing);
        assert_eq!(decode_header(3, &bytes[..11]), DecodedEntry::Need(12));
        assert_eq!(decode_header(3, &bytes[..20]), DecodedEntry::Need(33));
        for i in 0..33 {
            let mut flipped = bytes.clone();
            flipped[i] ^= 4;
            assert_ne!(decode_header(3, &flipped), DecodedEntry::Entry(entry), "byte {i}");
        }
    }

    #[test]
    fn definitions_come_back() {
        let d = PartitionDefinition {
            key: PartitionKey { topic_id: Uuid([5; 16]), partition: 6 },
            log_start: 1,
            end_offset: 2,
            active_base: 3,
            active_position: 4,
            active_created_ms: 5,
            sealed_bytes: 6,
        };
        assert_eq!(PartitionDefinition::decode(&d.encode()), Some(d));
        assert_eq!(PartitionDefinition::decode(&[0; 60]), None);
    }

    #[test]
    fn a_newer_format_is_distinguished_from_garbage() {
        let payload = [5; 40];
        let mut bytes = encode_header(3, JournalEntryKind::End, 9, payload.len(), &payload).to_vec();
        bytes.extend_from_slice(&payload);
        bytes[11] = 200;
        assert_eq!(decode_header(3, &bytes), DecodedEntry::Nothing);
        let crc = crc(3, &bytes[4..12], &payload);
        bytes[..4].copy_from_slice(&crc.to_le_bytes());
        assert_eq!(decode_header(3, &bytes), DecodedEntry::Newer(200));
        assert_eq!(decode_header(4, &bytes), DecodedEntry::Nothing);
        assert_eq!(decode_header(3, &bytes[..30]), DecodedEntry::Need(52));
        assert_eq!(decode_header(3, &[0; 64]), DecodedEntry::Nothing);

        let mut header = encode_file_header(7);
        assert_eq!(decode_file_header(&header), JournalFileHeader::Number(7));
        assert_eq!(decode_file_header(&header[..19]), JournalFileHeader::Nothing);
        assert_eq!(decode_file_header(&file_header(*b"CHRJRNL2", 7)), JournalFileHeader::Newer);
        assert_eq!(decode_file_header(&file_header(*b"OTHERS_1", 7)), JournalFileHeader::Nothing);
        header[9] ^= 1;
        assert_eq!(decode_file_header(&header), JournalFileHeader::Nothing);
    }

    #[test]
    fn a_new_kind_takes_a_new_format() {
        let known = (0..=u8::MAX).filter_map(|code| Some((code, JournalEntryKind::from_code(code)?)));
        let known: Vec<String> = known
            .map(|(code, kind)| {
                assert_eq!(kind.code(), code);
                format!("{code} {kind:?}")
            })
            .collect();
        assert_eq!(known, crate::formats::brought("journal entry"), "{}", crate::formats::HOW);
    }
}
