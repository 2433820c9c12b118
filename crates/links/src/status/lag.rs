//! How far mirrors are behind.

use chronik_base::Timestamp;
use chronik_status::MirrorLag;

use crate::blockers::offsets_between;
use crate::report::MirrorReport;

/// The age from which a source's end offset is outdated.
const STALE_MS: u64 = 15_000;

/// Returns a partition's lag. It `is_running` unless it has stopped, or its link is paused.
pub(crate) fn partition_lag(
    report: Option<&MirrorReport>,
    is_running: bool,
    wall_ms: Timestamp,
) -> MirrorLag {
    let Some(report) = report else { return MirrorLag { records: None, ms: None, stale: true } };
    let stale = !is_running
        || report.problem.is_some()
        || report.source_age_ms.is_none_or(|age_ms| age_ms >= STALE_MS);
    let records = report.source_end.map(|end| offsets_between(report.high_watermark, end));
    let record_age_ms =
        || u64::try_from(wall_ms.saturating_sub(report.last_timestamp.filter(|time| *time >= 0)?)).ok();
    let ms = match records {
        Some(0) if !stale => Some(0),
        Some(1..) => report.caught_up_age_ms.or_else(record_age_ms),
        _ => report.caught_up_age_ms,
    };
    MirrorLag { records, ms, stale }
}

/// Returns the sum in records and the maximum in time. One unknown value makes the total unknown.
pub(super) fn total_lag(lags: impl Iterator<Item = MirrorLag>) -> MirrorLag {
    lags.fold(MirrorLag { records: Some(0), ms: Some(0), stale: false }, |total, lag| MirrorLag {
        records: total.records.zip(lag.records).map(|(sum, more)| sum.saturating_add(more)),
        ms: total.ms.zip(lag.ms).map(|(highest, other)| highest.max(other)),
        stale: total.stale || lag.stale,
    })
}
