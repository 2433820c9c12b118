//! The file that lists the segments with corrupt ranges, so that they are inspected again right after a restart.

use std::collections::BTreeSet;

use chronik_base::Uuid;

use crate::disk;
use crate::ids::PartitionKey;
use crate::partition::LogShared;

const FILE: &str = "corrupt-segments.txt";
const FILE_BYTES_MAX: u64 = 64 << 20;

/// Segments, by partition and base offset.
pub(super) type Findings = BTreeSet<(PartitionKey, i64)>;

/// Returns the valid lines. The scrubber's next pass finds any others again.
pub(super) fn read(shared: &LogShared) -> Findings {
    let bytes = disk::read_file(&*shared.disk, &shared.root.join(FILE), FILE_BYTES_MAX).unwrap_or_default();
    let parse = |line: &str| {
        let (topic, rest) = line.split_once('-')?;
        let (partition, base) = rest.split_once(' ')?;
        Some((
            PartitionKey { topic_id: Uuid::from_hex(topic)?, partition: partition.parse().ok()? },
            base.parse().ok()?,
        ))
    };
    String::from_utf8_lossy(&bytes).lines().filter_map(parse).collect()
}

pub(super) fn write(shared: &LogShared, findings: &Findings) {
    let path = shared.root.join(FILE);
    let text: String = findings.iter().map(|(key, base)| format!("{key} {base}\n")).collect();
    let written = match text.is_empty() {
        true => shared.disk.remove(&path),
        false => disk::replace_file(&*shared.disk, &path, text.as_bytes(), true),
    };
    if let Err(error) = written {
        tracing::warn!(path = %path.display(), %error, "failed to persist the list of corrupt segments");
    }
}
