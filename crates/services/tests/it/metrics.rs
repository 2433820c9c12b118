//! The metrics that a node exports, those in `docs/reference/metrics.md`, and those used by the rules and the dashboard
//! in `deploy/` must agree.

use std::collections::BTreeSet;
use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use chronik_config::Settings;
use chronik_metrics::{Family, MetricType};
use chronik_services::{metric_sections, metrics_document, start_node};

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../..")
}

fn families() -> Vec<Family> {
    let sections = metric_sections();
    let current = sections.iter().flat_map(|section| section.families.iter());
    current.flat_map(|family| [Some(**family), family.deprecated()]).flatten().collect()
}

/// Every name that a sample may have.
fn line_names() -> BTreeSet<String> {
    let mut names = BTreeSet::new();
    for family in families() {
        match family.kind {
            MetricType::Histogram => {
                names.extend(["bucket", "sum", "count"].map(|part| format!("{}_{part}", family.name)));
            }
            MetricType::Counter | MetricType::Gauge => {
                names.insert(family.line_name());
            }
        }
    }
    names
}

#[test]
fn metrics_page_is_current() {
    let path = root().join("docs/reference/metrics.md");
    let made = metrics_document();
    if std::env::var_os("UPDATE_DOCS").is_some() {
        std::fs::write(&path, &made).unwrap();
    }
    let stored = std::fs::read_to_string(&path).unwrap_or_default();
    assert!(
        stored == made,
        "docs/reference/metrics.md is out of date: run `UPDATE_DOCS=1 cargo xtask test --only crates/services/tests/it::metrics::`"
    );
}

#[test]
fn families_follow_prometheus_naming() {
    let mut seen = BTreeSet::new();
    for family in families() {
        assert!(seen.insert(family.name), "{} is declared twice", family.name);
        assert!(
            family.name.starts_with("chronik_") || family.name.starts_with("process_"),
            "{}",
            family.name
        );
        for banned in ["_total", "_milliseconds", "_ms", "_microseconds", "_kilobytes"] {
            assert!(!family.name.ends_with(banned), "{}", family.name);
        }
        assert!(!family.help.is_empty() && !family.help.ends_with('.'), "{}", family.name);
        assert!(family.kind != MetricType::Histogram || family.unit() == Some("seconds"), "{}", family.name);
    }
}

#[test]
fn rules_and_dashboard_query_existing_metrics() {
    let names = line_names();
    for file in
        ["deploy/prometheus/alerts.yml", "deploy/prometheus/alerts_test.yml", "deploy/grafana/chronik.json"]
    {
        let text = std::fs::read_to_string(root().join(file)).unwrap();
        let words = text.split(|c: char| !(c.is_ascii_alphanumeric() || c == '_'));
        let referenced: BTreeSet<&str> =
            words.filter(|word| word.starts_with("chronik_") || word.starts_with("process_")).collect();
        assert!(referenced.len() > 5, "{file}");
        for name in referenced {
            assert!(names.contains(name), "{file} queries {name}, which no node exports");
        }
    }
}

#[test]
fn the_docs_name_existing_metrics() {
    let names = line_names();
    let guides = std::fs::read_dir(root().join("docs/guides")).unwrap().map(|entry| entry.unwrap().path());
    let reference =
        ["disks", "security", "tiered-storage"].map(|name| root().join(format!("docs/reference/{name}.md")));
    for path in guides.chain(reference).chain([root().join("crates/services/src/jmx_equivalents.md")]) {
        let page = path.display();
        let text = std::fs::read_to_string(&path).unwrap();
        let words = text.split(|c: char| !(c.is_ascii_alphanumeric() || c == '_'));
        // A name with one underscore may be a crate, such as chronik_broker.
        let named = words.filter(|word| word.starts_with("chronik_") && word.matches('_').count() > 1);
        // An option of the pytest plugin.
        for name in named.filter(|name| *name != "chronik_apply_file") {
            assert!(names.contains(name), "{page} names {name}, which no node exports");
        }
    }
}

#[test]
fn released_names_of_renamed_metrics_are_kept() {
    let names = line_names();
    for released in [
        "chronik_refused_batches_total",
        "chronik_quota_waits_total",
        "chronik_quota_wait_seconds_total",
        "chronik_sign_ins_total",
        "chronik_log_groups_total",
        "chronik_log_flushes_total",
        "chronik_log_flush_seconds_total",
        "chronik_log_flush_max_seconds",
        "chronik_log_damaged_partitions",
        "chronik_log_scrub_damaged_ranges_total",
        "chronik_partition_left_out",
        "chronik_follower_lag_left_out",
        "chronik_consumer_lag_left_out",
        "chronik_metadata_leads",
        "chronik_search_cut_off_queries_total",
    ] {
        assert!(names.contains(released), "{released}");
    }
}

#[test]
fn every_alert_is_explained() {
    let operations = std::fs::read_to_string(root().join("docs/guides/monitoring.md")).unwrap();
    let rules = std::fs::read_to_string(root().join("deploy/prometheus/alerts.yml")).unwrap();
    let alerts: Vec<&str> = rules.lines().filter_map(|line| line.trim().strip_prefix("- alert: ")).collect();
    assert!(alerts.len() > 10);
    for alert in alerts {
        assert!(
            operations.contains(&format!("`{alert}`")),
            "docs/guides/monitoring.md does not explain {alert}"
        );
    }
}

/// The head and the body of a response.
fn get(address: SocketAddr, accept: &str) -> (String, String) {
    let mut stream = TcpStream::connect(address).unwrap();
    stream.set_read_timeout(Some(Duration::from_secs(60))).unwrap();
    let request =
        format!("GET /metrics HTTP/1.1\r\nHost: localhost\r\nAccept: {accept}\r\nConnection: close\r\n\r\n");
    stream.write_all(request.as_bytes()).unwrap();
    let mut response = String::new();
    stream.read_to_string(&mut response).unwrap();
    let (head, body) = response.split_once("\r\n\r\n").unwrap();
    (head.to_ascii_lowercase(), body.to_owned())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_shows_what_is_documented_and_nothing_else() {
    let settings = Settings::from_pairs(&[("listen", "127.0.0.1:0"), ("ephemeral", "true")]).unwrap();
    let node = start_node(settings).await.unwrap();
    let address = node.address();
    let referenced = tokio::task::spawn_blocking(move || {
        let began = Instant::now();
        let open = get(address, "application/openmetrics-text");
        (open, began.elapsed(), get(address, "text/plain"))
    });
    let ((head, open), took, (classic_head, classic)) = referenced.await.unwrap();
    assert!(
        head.starts_with("http/1.1 200") && head.contains("application/openmetrics-text; version=1.0.0"),
        "{head}"
    );
    assert!(classic_head.contains("content-type: text/plain; version=0.0.4"), "{classic_head}");
    assert!(open.ends_with("\n# EOF\n") && !classic.contains("# EOF"));
    assert!(took < Duration::from_secs(30), "{took:?}");

    let names = line_names();
    let shown = |text: &str| -> BTreeSet<String> {
        let lines = text.lines().filter(|line| !line.starts_with('#'));
        lines.filter_map(|line| line.split(['{', ' ']).next()).map(str::to_owned).collect()
    };
    for text in [&open, &classic] {
        for name in shown(text) {
            assert!(names.contains(&name), "{name} is shown and not documented");
        }
    }
    assert_eq!(shown(&open), shown(&classic));
    for always in [
        "chronik_ready",
        "chronik_offline_partitions",
        "chronik_acknowledgement_timeouts_total",
        "chronik_acknowledgement_wait_seconds_bucket",
        "chronik_metadata_term",
        "process_cpu_seconds_total",
    ] {
        assert!(shown(&open).contains(always), "{always}");
    }
    for family in families().iter().filter(|family| family.labels.is_empty()) {
        let help = format!("# HELP {} ", family.name);
        let is_known =
            family.name != "process_resident_memory_bytes" || chronik_platform::resident_bytes().is_some();
        assert_eq!(open.matches(&help).count(), usize::from(is_known), "{}", family.name);
    }
    node.stop().await;
}
