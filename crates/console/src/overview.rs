//! The overview page: problems and their remedies, throughput, and node health.

use std::time::Duration;

use chronik_charts::{HistoryChart as Chart, Series};
use chronik_http::Requester;
use chronik_http::axum::extract::State;
use chronik_status::{ClusterStatus, Severity, bytes, duration};
use maud::{Markup, PreEscaped, html};

use crate::SharedConsole;
use crate::page::{ConsolePage, MenuSection};
use crate::samples::{MetricsSample, SAMPLE_INTERVAL, average_wait_ms, rate};
use crate::values::number;

const HOUR_SECONDS: f64 = 3600.0;

pub(crate) async fn show(State(console): State<SharedConsole>, requester: Requester) -> ConsolePage {
    let status = console.node.status();
    let body = html! {
        h1 { "Overview" }
        div #now data-refresh="5" {
            (problems(&status))
            (tiles(&status, console.history.latest()))
        }
        h2 { "Last hour on node " (status.node_id) }
        div #charts .charts data-refresh="10" { (charts(&console)) }
    };
    ConsolePage::new(&requester, MenuSection::Overview, "Overview", body)
}

/// Renders the problems, worded as in `chronik cluster status`.
pub(crate) fn problems(status: &ClusterStatus) -> Markup {
    html! {
        @if status.problems.is_empty() {
            p.good role="status" { "The cluster is healthy." }
        } @else {
            div role="status" {
                ul.problems {
                    @for problem in &status.problems {
                        li class=(class_of(problem.severity)) {
                            strong { (word_of(problem.severity)) ": " }
                            (problem.what)
                            @if !problem.action.is_empty() { span.action { (problem.action) } }
                        }
                    }
                }
            }
        }
    }
}

fn class_of(severity: Severity) -> &'static str {
    match severity {
        Severity::Failing => "failing",
        Severity::AtRisk => "at-risk",
        Severity::Notice => "notice",
    }
}

fn word_of(severity: Severity) -> &'static str {
    match severity {
        Severity::Failing => "Failing",
        Severity::AtRisk => "At risk",
        Severity::Notice => "Notice",
    }
}

fn tiles(status: &ClusterStatus, latest: Option<(MetricsSample, MetricsSample, f64)>) -> Markup {
    let totals = &status.totals;
    let live = status.brokers.iter().filter(|broker| !broker.fenced).count();
    let (before, now, seconds) = latest.unwrap_or((MetricsSample::default(), MetricsSample::default(), 1.0));
    let disk = now.disk;
    html! {
        dl.tiles {
            div { dt { "Nodes" } dd { a href="/console/nodes" { (live) " of " (status.brokers.len()) } } }
            div { dt { "Topics" } dd { a href="/console/topics" { (number(totals.topics)) } } }
            div { dt { "Partitions" } dd { (number(totals.partitions)) } }
            div { dt { "Records in" } dd { (per_second(rate(before.records_in, now.records_in, seconds))) } }
            div { dt { "Bytes in" } dd { (bytes_per_second(rate(before.bytes_in, now.bytes_in, seconds))) } }
            div { dt { "Bytes out" } dd { (bytes_per_second(rate(before.bytes_out, now.bytes_out, seconds))) } }
            @if disk.1 > 0 {
                div { dt { "Disk free" } dd { (bytes(disk.1.saturating_sub(disk.0))) } }
            }
            div { dt { "Uptime" } dd { (duration(status.uptime_ms)) } }
        }
    }
}

fn per_second(value: f64) -> String {
    format!("{}/s", number(value.round() as u64))
}

fn bytes_per_second(value: f64) -> String {
    format!("{}/s", bytes(value.round() as u64))
}

fn charts(console: &SharedConsole) -> Markup {
    let history = &console.history;
    let records = history.lines(&[("in", |a, b, s| Some(rate(a.records_in, b.records_in, s)))]);
    let traffic = history.lines(&[
        ("in", |a, b, s| Some(rate(a.bytes_in, b.bytes_in, s))),
        ("out", |a, b, s| Some(rate(a.bytes_out, b.bytes_out, s))),
    ]);
    let waits = history.lines(&[("average", |a, b, _| average_wait_ms(a, b))]);
    let disk = history.lines(&[("used", |_, b, _| Some(b.disk.0 as f64 / b.disk.1.max(1) as f64 * 100.0))]);
    html! {
        (chart("Records appended per second", &records, chronik_charts::short, SAMPLE_INTERVAL))
        (chart("Bytes per second", &traffic, |value| format!("{}B", chronik_charts::short(value)), SAMPLE_INTERVAL))
        (chart("Average produce latency (acks=all)", &waits, |value| format!("{} ms", chronik_charts::short(value)), SAMPLE_INTERVAL))
        (chart("Disk usage", &disk, |value| format!("{value:.0} %"), SAMPLE_INTERVAL))
    }
}

/// Renders the last hour of series that are sampled every `interval`.
pub(crate) fn chart(title: &str, series: &[Series], unit: fn(f64) -> String, interval: Duration) -> Markup {
    // Points further apart than this have missing samples between them.
    let gap = interval.as_secs_f64() * 2.5;
    let svg = Chart { title, seconds: HOUR_SECONDS, unit, series, gap }.svg();
    html! {
        figure {
            figcaption {
                (title)
                @if series.len() > 1 {
                    @for (index, one) in series.iter().enumerate() { span class={ "key line-" (index) } { (one.name) } }
                }
            }
            // The chart escapes its input.
            (PreEscaped(svg))
        }
    }
}
