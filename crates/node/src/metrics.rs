//! The node's own metrics (process, disk and connections).

use std::path::Path;
use std::sync::OnceLock;
use std::time::{SystemTime, UNIX_EPOCH};

use chronik_auth::CertificateDates;
use chronik_metrics::{Family, MetricsPage, Section};

static BUILD: Family =
    Family::gauge("chronik_build_info", "Always 1; the version is in the label", &["version"]);
static READY: Family = Family::gauge(
    "chronik_ready",
    "1 while the node can serve all requests, as reported by /health/ready",
    &[],
);
static APPLY_FAILING: Family = Family::gauge(
    "chronik_apply_failing",
    "1 while the node cannot apply the resources of apply.file or container.topics",
    &[],
);
static SETTINGS_DIFFER: Family = Family::gauge(
    "chronik_security_settings_differ",
    "1 while the running brokers differ in a security setting that must agree",
    &[],
);
static CONNECTIONS: Family = Family::gauge("chronik_connections", "Open connections", &[]);
static QUEUED: Family = Family::gauge(
    "chronik_queued_request_bytes",
    "Bytes of requests that are being received or await a response",
    &[],
);
static QUEUED_LIMIT: Family = Family::gauge(
    "chronik_queued_request_limit_bytes",
    "The size of the request memory pool (queued.max.request.bytes)",
    &[],
);
static DISK_FREE: Family =
    Family::gauge("chronik_disk_free_bytes", "Free bytes in the data directory's file system", &[]);
static DISK_SIZE: Family =
    Family::gauge("chronik_disk_size_bytes", "Size of the data directory's file system", &[]);
static CERTIFICATE_EXPIRY: Family = Family::gauge(
    "chronik_certificate_expiry_seconds",
    "Expiry time of the node's certificate and its CA chain, in seconds since the Unix epoch",
    &["subject"],
);
static CPU: Family = Family::counter("process_cpu_seconds", "User and system CPU time", &[]);
static MEMORY: Family = Family::gauge("process_resident_memory_bytes", "Resident memory", &[]);
static DESCRIPTORS: Family = Family::gauge("process_open_fds", "Open file descriptors", &[]);
static DESCRIPTORS_MAX: Family =
    Family::gauge("process_max_fds", "Maximum number of open file descriptors", &[]);
static STARTED: Family = Family::gauge(
    "process_start_time_seconds",
    "Start time of the process, in seconds since the Unix epoch",
    &[],
);

const NODE_SECTION: Section = Section {
    title: "Node and process",
    about: "",
    families: &[
        &BUILD,
        &READY,
        &APPLY_FAILING,
        &SETTINGS_DIFFER,
        &CONNECTIONS,
        &QUEUED,
        &QUEUED_LIMIT,
        &DISK_FREE,
        &DISK_SIZE,
        &CERTIFICATE_EXPIRY,
        &CPU,
        &MEMORY,
        &DESCRIPTORS,
        &DESCRIPTORS_MAX,
        &STARTED,
    ],
};

/// Returns the metric families of the node and its broker, by section.
pub fn node_metric_sections() -> Vec<Section> {
    let mut sections = vec![NODE_SECTION];
    sections.extend_from_slice(chronik_broker::METRIC_SECTIONS);
    sections.push(chronik_broker::LINK_METRICS);
    sections
}

/// The values of the node's own metrics.
pub(crate) struct NodeMetrics<'a> {
    pub(crate) is_ready: bool,
    pub(crate) is_apply_failing: bool,
    pub(crate) has_different_settings: bool,
    pub(crate) connections: usize,
    pub(crate) queued_bytes: usize,
    pub(crate) queued_bytes_max: usize,
    pub(crate) data_dir: &'a Path,
    pub(crate) certificates: Vec<CertificateDates>,
}

impl NodeMetrics<'_> {
    /// Appends these and the process metrics to the page. Values that the operating system does not provide are
    /// omitted.
    pub(crate) fn write(&self, page: &mut MetricsPage) {
        page.lines(&BUILD, [([env!("CARGO_PKG_VERSION")], 1.0)]);
        page.value(&READY, u8::from(self.is_ready));
        page.value(&APPLY_FAILING, u8::from(self.is_apply_failing));
        page.value(&SETTINGS_DIFFER, u8::from(self.has_different_settings));
        page.value(&CONNECTIONS, self.connections);
        page.value(&QUEUED, self.queued_bytes);
        page.value(&QUEUED_LIMIT, self.queued_bytes_max);
        if let Ok(disk) = rustix::fs::statvfs(self.data_dir) {
            page.value(&DISK_FREE, disk.f_bavail.saturating_mul(disk.f_frsize));
            page.value(&DISK_SIZE, disk.f_blocks.saturating_mul(disk.f_frsize));
        }
        let expiries =
            self.certificates.iter().map(|one| ([one.subject.as_str()], one.expires_ms as f64 / 1e3));
        page.lines(&CERTIFICATE_EXPIRY, expiries);
        write_process(page);
    }
}

fn write_process(page: &mut MetricsPage) {
    if let Some(seconds) = chronik_platform::cpu_seconds() {
        page.value(&CPU, seconds);
    }
    if let Some(bytes) = chronik_platform::resident_bytes() {
        page.value(&MEMORY, bytes);
    }
    if let Some(open) = chronik_platform::open_file_count() {
        page.value(&DESCRIPTORS, open);
    }
    let limit = rustix::process::getrlimit(rustix::process::Resource::Nofile).current;
    page.value(&DESCRIPTORS_MAX, limit.unwrap_or(u64::MAX));
    page.value(&STARTED, started_at());
}

/// The time of the first call, which is at the start of the process.
pub(crate) fn started_at() -> f64 {
    static AT: OnceLock<f64> = OnceLock::new();
    *AT.get_or_init(|| {
        SystemTime::now().duration_since(UNIX_EPOCH).map_or(0.0, |since| since.as_millis() as f64 / 1e3)
    })
}
