//! The metrics of links. No label has a value that a source chooses.

use chronik_metrics::{Family, MetricsPage, Section};
use chronik_status::LinkSyncKind;

use super::health::LinkHealth;

static PARTITIONS: Family =
    Family::gauge("chronik_link_partitions", "Mirror partitions that the node leads", &["link"]);
static LAG_RECORDS: Family = Family::gauge(
    "chronik_link_lag_records",
    "Offsets by which those partitions are behind the source, in total",
    &["link"],
);
static LAG_SECONDS: Family = Family::gauge(
    "chronik_link_lag_seconds",
    "The longest time by which one of those partitions is behind the source",
    &["link"],
);
static STALE_PARTITIONS: Family = Family::gauge(
    "chronik_link_stale_partitions",
    "Partitions whose lag is outdated or unknown, so that the real lag may be higher",
    &["link"],
);
static FAILING_PARTITIONS: Family = Family::gauge(
    "chronik_link_failing_partitions",
    "Partitions whose last attempt to mirror failed, and is being retried",
    &["link"],
);
static RECEIVED_BYTES: Family = Family::counter(
    "chronik_link_received_bytes",
    "Bytes received from the source; restarts at 0 when the link's servers or properties change",
    &["link"],
);
static PAUSED: Family = Family::gauge("chronik_link_paused", "1 while the link is paused", &["link"]);
static STOPPED_PARTITIONS: Family = Family::gauge(
    "chronik_link_stopped_partitions",
    "Partitions that have stopped and need an operator (metadata leader only)",
    &["link"],
);
static SEALING_TOPICS: Family = Family::gauge(
    "chronik_link_sealing_topics",
    "Topics in the last stage of a cutover, which rejects writes (metadata leader only)",
    &["link"],
);
static LATE_RECORDS: Family = Family::gauge(
    "chronik_link_late_records",
    "Offsets that the source has beyond the cutover of promoted topics (metadata leader only)",
    &["link"],
);
static SOURCE_REACHABLE: Family = Family::gauge(
    "chronik_link_source_reachable",
    "1 if the source returned its metadata in the last sync (metadata leader only; omitted while paused)",
    &["link"],
);
static SYNC_FAILING: Family = Family::gauge(
    "chronik_link_sync_failing",
    "1 if the last sync of this kind failed (metadata leader only; omitted while paused)",
    &["link", "sync"],
);

/// The metric families of links.
pub const LINK_METRICS: Section = Section {
    title: "Cluster links",
    about: "By link, of which a cluster has at most 100. `chronik link status` has the figures by topic and partition.",
    families: &[
        &PARTITIONS,
        &LAG_RECORDS,
        &LAG_SECONDS,
        &STALE_PARTITIONS,
        &FAILING_PARTITIONS,
        &RECEIVED_BYTES,
        &PAUSED,
        &STOPPED_PARTITIONS,
        &SEALING_TOPICS,
        &LATE_RECORDS,
        &SOURCE_REACHABLE,
        &SYNC_FAILING,
    ],
};

pub(crate) fn write_metrics(links: &[LinkHealth<'_>], page: &mut MetricsPage) {
    let mut write = |family: &Family, value: fn(&LinkHealth<'_>) -> f64| {
        page.lines(family, links.iter().map(|health| ([&*health.link.name], value(health))));
    };
    write(&PARTITIONS, |health| health.led.partitions as f64);
    write(&LAG_RECORDS, |health| health.led.lag_records as f64);
    write(&LAG_SECONDS, |health| health.led.lag_ms as f64 / 1e3);
    write(&STALE_PARTITIONS, |health| health.led.stale as f64);
    write(&FAILING_PARTITIONS, |health| health.led.failing as f64);
    write(&RECEIVED_BYTES, |health| health.received_bytes as f64);
    write(&PAUSED, |health| f64::from(health.link.settings.paused));
    write_controller_metrics(links, page);
}

fn write_controller_metrics(links: &[LinkHealth<'_>], page: &mut MetricsPage) {
    let (mut stopped, mut sealing, mut late) = (Vec::new(), Vec::new(), Vec::new());
    let (mut reachable, mut failing) = (Vec::new(), Vec::new());
    for health in links {
        let Some((report, faults)) = &health.controller else { continue };
        let link = &*health.link.name;
        let partitions: usize = health.stopped_topics().map(|(_, linked)| linked.stopped.len()).sum();
        stopped.push(([link], partitions as f64));
        sealing.push(([link], health.sealing_topics().count() as f64));
        late.push(([link], report.late_records() as f64));
        for sync in report.syncs.iter().filter(|_| !health.link.settings.paused) {
            failing.push(([link, sync.kind.name()], f64::from(sync.error.is_some())));
            if sync.kind == LinkSyncKind::Topics {
                reachable.push(([link], f64::from(faults.unreachable.is_none())));
            }
        }
    }
    page.lines(&STOPPED_PARTITIONS, stopped);
    page.lines(&SEALING_TOPICS, sealing);
    page.lines(&LATE_RECORDS, late);
    page.lines(&SOURCE_REACHABLE, reachable);
    page.lines(&SYNC_FAILING, failing);
}
