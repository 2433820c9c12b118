//! A record of a dead-letter topic (KIP-1191), and the job that it stands for.

use std::fmt;
use std::str::FromStr;

use chronik_base::Timestamp;
use chronik_records::{BatchBuilder, BuildError, Record};
use schemars::JsonSchema;
use serde::Serialize;

const LETTER_HEADERS: &str = "__dlq.errors.";
/// The header of a redriven record that names the group that it is for.
const REDRIVE_HEADER: &[u8] = b"__dlq.redrive.group";
/// The most characters of a header that are listed.
const TEXT_MAX: usize = 300;

/// A dead letter.
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct DeadLetter {
    /// `PARTITION:OFFSET` in the dead-letter topic.
    pub id: String,
    /// When it was written, in milliseconds since the Unix epoch.
    pub timestamp: Timestamp,
    /// The topic of its record.
    pub topic: String,
    /// The partition of its record.
    pub partition: i32,
    /// The offset of its record.
    pub offset: i64,
    /// How often the record was delivered.
    pub delivery_count: i16,
    /// Why the record was archived.
    pub cause: String,
    /// The start of the record's key, if the letter has a copy. Bytes that are not UTF-8 are shown as `\xNN`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub key_preview: Option<String>,
    /// The same for its value. One that is cut after 300 bytes ends with `…`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub value_preview: Option<String>,
    /// Why the redrive failed, if it did.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
}

/// Offsets of a dead-letter topic: `PARTITION:OFFSET`, or `PARTITION:FIRST-LAST`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct LetterRange {
    pub(super) partition: i32,
    pub(super) first: i64,
    pub(super) last: i64,
}

impl FromStr for LetterRange {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let parse = || {
            let (partition, offsets) = text.trim().split_once(':')?;
            let (first, last) = offsets.split_once('-').unwrap_or((offsets, offsets));
            Some(Self {
                partition: partition.parse().ok()?,
                first: first.parse().ok()?,
                last: last.parse().ok()?,
            })
        };
        let range = parse().filter(|range| range.partition >= 0 && range.first <= range.last);
        range.ok_or_else(|| {
            format!("invalid letter \"{text:.50}\": expected an id such as 0:17, or a range such as 0:17-40")
        })
    }
}

impl fmt::Display for LetterRange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}-{}", self.partition, self.first, self.last)
    }
}

/// The contents of a record, without the headers of dead letters.
pub(super) struct JobCopy {
    key: Option<Vec<u8>>,
    value: Option<Vec<u8>>,
    headers: Vec<(Vec<u8>, Option<Vec<u8>>)>,
    pub(super) bytes: usize,
}

impl JobCopy {
    /// Returns `None` if the record has too many headers to copy.
    pub(super) fn of(record: &Record<'_>) -> Option<Self> {
        let own = record
            .headers
            .filter(|one| !one.key.starts_with(LETTER_HEADERS.as_bytes()) && one.key != REDRIVE_HEADER);
        (record.headers.to_copy().count() == record.headers.len()).then(|| Self {
            key: record.key.map(<[u8]>::to_vec),
            value: record.value.map(<[u8]>::to_vec),
            headers: own.map(|one| (one.key.to_vec(), one.value.map(<[u8]>::to_vec))).collect(),
            bytes: record.encoded_size() + record.headers.len() * size_of::<[Vec<u8>; 2]>(),
        })
    }

    pub(super) fn append_to(&self, batch: &mut BatchBuilder, group: &str) -> Result<(), BuildError> {
        let own = self.headers.iter().map(|(name, value)| (&name[..], value.as_deref()));
        let headers = Vec::from_iter(own.chain([(REDRIVE_HEADER, Some(group.as_bytes()))]));
        batch.append(crate::timestamp::now_ms(), self.key.as_deref(), self.value.as_deref(), &headers)
    }
}

/// A dead letter, with its offset and the copy that it has.
pub(super) struct FoundLetter {
    pub(super) offset: i64,
    pub(super) letter: DeadLetter,
    pub(super) job: Option<JobCopy>,
}

impl FoundLetter {
    /// Returns `None` unless the record is a dead letter of this group.
    pub(super) fn parse(group: &str, partition: i32, record: &Record<'_>) -> Option<Self> {
        let header = |name| {
            std::str::from_utf8(
                record.headers.find_last(format!("{LETTER_HEADERS}{name}").as_bytes())?.value?,
            )
            .ok()
        };
        header("group").filter(|own| *own == group)?;
        let mut letter = DeadLetter {
            id: format!("{partition}:{}", record.offset),
            timestamp: record.timestamp,
            topic: format!("{:.TEXT_MAX$}", header("topic")?),
            partition: header("partition")?.parse().ok()?,
            offset: header("offset")?.parse().ok()?,
            delivery_count: header("delivery.count").and_then(|count| count.parse().ok()).unwrap_or(0),
            cause: format!("{:.TEXT_MAX$}", header("message").unwrap_or_default()),
            key_preview: None,
            value_preview: record.value.map(preview),
            error: None,
        };
        let mut job = JobCopy::of(record);
        if let Some(job) = &mut job {
            // The broker adds this key for a compacted topic.
            job.key.take_if(|key| {
                *key == format!("{}-{}-{}", letter.topic, letter.partition, letter.offset).as_bytes()
            });
            letter.key_preview = job.key.as_deref().map(preview);
        }
        let job = job.filter(|job| job.key.is_some() || job.value.is_some() || !job.headers.is_empty());
        Some(Self { offset: record.offset, letter, job })
    }
}

fn preview(bytes: &[u8]) -> String {
    let is_continuation = |at: &usize| bytes.get(*at).is_some_and(|byte| byte & 0xc0 == 0x80);
    let end = (TEXT_MAX - 3..=TEXT_MAX).rev().find(|at| !is_continuation(at)).unwrap_or(TEXT_MAX);
    let chunks = bytes.get(..end).unwrap_or(bytes).utf8_chunks();
    let text: String =
        chunks.map(|chunk| format!("{}{}", chunk.valid(), chunk.invalid().escape_ascii())).collect();
    if bytes.len() > end { text + "…" } else { text }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_preview_shows_other_bytes_and_cuts_between_characters() {
        assert_eq!(preview(b"a\xff"), r"a\xff");
        assert_eq!(preview(format!("a{}", "é".repeat(150)).as_bytes()), format!("a{}…", "é".repeat(149)));
        assert_eq!(preview(&[b'a'; TEXT_MAX]).len(), TEXT_MAX);
    }
}
