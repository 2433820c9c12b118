//! Reads the audit topic backwards, newest entries first, with bounded work.

use std::collections::{BTreeMap, HashSet};
use std::time::{Duration, Instant};

use chronik_base::Timestamp;
use chronik_client::{Client, ClientError, EARLIEST, LATEST, ReadOptions, TopicPartition};
use serde::Deserialize;

/// A page ends at this many matching entries, after reading this many offsets, or after this time.
const ENTRIES_MAX: usize = 100;
const OFFSETS_MAX: i64 = 100_000;
const TIME_MAX: Duration = Duration::from_secs(3);

/// How long one read may take. A slow node must not prevent all progress, so this exceeds [`TIME_MAX`].
const READ_TIMEOUT: Duration = Duration::from_secs(10);

/// The number of offsets that one step reads, over all partitions.
const STEP: i64 = 2_000;

/// Nodes write far smaller entries, so a larger record is not one.
const ENTRY_BYTES_MAX: usize = 64 << 10;

/// The fields of an entry, as in `docs/guides/audit-log.md`.
#[derive(Debug, Default, Deserialize)]
pub(super) struct AuditFields {
    pub(super) id: String,
    pub(super) node: i32,
    pub(super) principal: String,
    #[serde(default)]
    pub(super) display_name: String,
    pub(super) host: String,
    pub(super) api: String,
    pub(super) operation: String,
    pub(super) resource_type: String,
    pub(super) resource: String,
    pub(super) outcome: String,
    pub(super) error: Option<String>,
    pub(super) change: Option<String>,
}

/// A record of the audit topic.
pub(super) struct AuditRow {
    pub(super) partition: i32,
    pub(super) offset: i64,
    pub(super) timestamp: Timestamp,
    pub(super) fields: AuditFields,
}

/// The offset of each partition before which to read.
pub(super) type Positions = BTreeMap<i32, i64>;

/// One page of the audit log, and what it covers.
#[derive(Default)]
pub(super) struct AuditScan {
    pub(super) rows: Vec<AuditRow>,
    /// The number of records examined, and the timestamp of the oldest.
    pub(super) examined: u64,
    pub(super) oldest: Option<Timestamp>,
    /// The number of examined records that are not audit entries.
    pub(super) foreign: u64,
    /// The partitions that could not be read.
    pub(super) unavailable: Vec<i32>,
    /// Where the next page starts; `None` at the start of the range.
    pub(super) next: Option<Positions>,
}

/// What the filter made of a record.
enum Verdict {
    Match(Box<AuditFields>),
    Mismatch,
    Foreign,
}

/// The unexamined part of a partition: the offsets `start..unread`, and then `buffer`.
struct PartitionCursor {
    index: i32,
    start: i64,
    unread: i64,
    buffer: Vec<(i64, Timestamp, Verdict)>,
}

impl PartitionCursor {
    fn position(&self) -> i64 {
        self.buffer.last().map_or(self.unread, |(offset, ..)| offset + 1)
    }

    /// Reads up to `offsets` earlier offsets into the buffer.
    async fn fill(
        &mut self,
        client: &Client,
        topic: &str,
        offsets: i64,
        matches: &(impl Fn(&AuditFields) -> bool + Sync),
    ) -> Result<(), ClientError> {
        let (from, until) = (self.unread.saturating_sub(offsets).max(self.start), self.unread);
        let options = ReadOptions {
            max_bytes: 1 << 19,
            partition_max_bytes: 1 << 19,
            max_wait: Duration::ZERO,
            read_committed: false,
        };
        let mut reader = client.read(topic, BTreeMap::from([(self.index, from)]), options);
        let mut buffer = Vec::new();
        while !reader.is_at_end() && reader.positions().get(&self.index).is_some_and(|next| *next < until) {
            let poll = reader.poll(|_, record| {
                if record.offset < until {
                    let value = record.value.filter(|value| value.len() <= ENTRY_BYTES_MAX);
                    let verdict = match value.and_then(|value| serde_json::from_slice(value).ok()) {
                        Some(fields) if matches(&fields) => Verdict::Match(Box::new(fields)),
                        Some(_) => Verdict::Mismatch,
                        None => Verdict::Foreign,
                    };
                    buffer.push((record.offset, record.timestamp, verdict));
                }
                record.offset < until
            });
            poll.await?;
            tokio::task::yield_now().await;
        }
        (self.buffer, self.unread) = (buffer, from);
        Ok(())
    }
}

/// Returns the newest matching entries before `before`, or before the end, that are not older than `since`.
pub(super) async fn scan(
    client: &Client,
    topic: &str,
    since: Option<Timestamp>,
    before: &Positions,
    matches: &(impl Fn(&AuditFields) -> bool + Sync),
) -> Result<AuditScan, ClientError> {
    let metadata = client.topic(topic, false).await?;
    let partitions: Vec<TopicPartition> =
        metadata.partitions.keys().map(|index| (topic.to_owned(), *index)).collect();
    let from = since.map_or(EARLIEST, |since| since.max(0));
    let starts = client.offsets_at(&partitions, from).await?;
    let ends = client.offsets_at(&partitions, LATEST).await?;
    let (mut scan, mut cursors) = (AuditScan::default(), Vec::new());
    for key in &partitions {
        let Some(&end) = ends.get(key) else {
            scan.unavailable.push(key.1);
            continue;
        };
        let start = match starts.get(key) {
            Some(start) => *start,
            // Either the lookup failed, or no record is as new as `since`.
            None => client.offset_at(topic, key.1, from).await?.map_or(end, |start| start.min(end)),
        };
        let unread = before.get(&key.1).map_or(end, |before| end.min(*before));
        cursors.push(PartitionCursor { index: key.1, start, unread, buffer: Vec::new() });
    }
    let step = (STEP / i64::try_from(cursors.len()).unwrap_or(i64::MAX).max(1)).max(10);
    let (started, mut read, mut ids) = (Instant::now(), 0, HashSet::new());
    while scan.rows.len() < ENTRIES_MAX {
        // The newest record is known only while every partition has one buffered, or none left.
        if let Some(cursor) =
            cursors.iter_mut().find(|cursor| cursor.buffer.is_empty() && cursor.unread > cursor.start)
        {
            if scan.examined > 0 && started.elapsed() >= TIME_MAX || read >= OFFSETS_MAX {
                break;
            }
            read += step;
            match tokio::time::timeout(READ_TIMEOUT, cursor.fill(client, topic, step, matches)).await {
                Ok(filled) => filled?,
                Err(_) => {
                    scan.unavailable.push(cursor.index);
                    break;
                }
            }
            continue;
        }
        let newest =
            cursors.iter_mut().max_by_key(|cursor| cursor.buffer.last().map(|(_, timestamp, _)| *timestamp));
        let Some((partition, (offset, timestamp, verdict))) =
            newest.and_then(|cursor| Some((cursor.index, cursor.buffer.pop()?)))
        else {
            break;
        };
        scan.examined += 1;
        scan.oldest = Some(scan.oldest.map_or(timestamp, |oldest| oldest.min(timestamp)));
        match verdict {
            // A leader failure can duplicate an entry.
            Verdict::Match(fields) if since <= Some(timestamp) && ids.insert(fields.id.clone()) => {
                scan.rows.push(AuditRow { partition, offset, timestamp, fields: *fields });
            }
            Verdict::Match(_) | Verdict::Mismatch => {}
            Verdict::Foreign => scan.foreign += 1,
        }
    }
    if cursors.iter().any(|cursor| cursor.position() > cursor.start) {
        scan.next = Some(cursors.iter().map(|cursor| (cursor.index, cursor.position())).collect());
    }
    Ok(scan)
}
