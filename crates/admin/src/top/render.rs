//! The text of `chronik top`. Names come last in a row, so that a long one pushes no figure out of view.

use chronik_status::{TrafficSource, TrafficTable, count, duration};

use super::merge::{ClusterTraffic, silent_node};
use crate::connect::error_text;
use crate::output::printable;

const CLEAR: &str = "\x1b[H\x1b[J";
const WRAP_OFF: &str = "\x1b[?7l";
const WRAP_ON: &str = "\x1b[?7h";

/// The lines of a table besides its rows: a blank one, and the header.
const TABLE_OVERHEAD: usize = 2;

/// Renders all rows.
pub(super) fn report(traffic: &ClusterTraffic) -> String {
    let tables =
        tables(traffic).into_iter().flat_map(|(title, table)| table_lines(title, table, table.rows.len()));
    summary(traffic).into_iter().chain(tables).map(|line| line + "\n").collect()
}

/// Renders what replaces the contents of a terminal. It leaves no mode changed, so an interrupt needs no cleanup.
pub(super) fn screen(latest: &anyhow::Result<ClusterTraffic>, height: usize, width: usize) -> String {
    let traffic = match latest {
        Ok(traffic) => traffic,
        Err(error) => return format!("{CLEAR}error: {}\nRetrying.\n", printable(&error_text(error))),
    };
    // The last line is the cursor's.
    let mut room = height.saturating_sub(1);
    let mut text = CLEAR.to_owned();
    for line in summary(traffic) {
        let Some(left) = room.checked_sub(line.chars().count().div_ceil(width.max(1))) else { return text };
        room = left;
        text += &(line + "\n");
    }
    let tables = tables(traffic);
    let rows = share(
        &Vec::from_iter(tables.iter().map(|(_, table)| table.rows.len())),
        room.saturating_sub(TABLE_OVERHEAD * tables.len()),
    );
    let lines = tables
        .into_iter()
        .zip(rows)
        .flat_map(|((title, table), rows)| table_lines(title, table, rows.max(1)));
    let lines: String = lines.take(room).map(|line| line + "\n").collect();
    format!("{text}{WRAP_OFF}{lines}{WRAP_ON}")
}

/// Divides `room` evenly, and gives none more than it wants.
fn share(wanted: &[usize], mut room: usize) -> Vec<usize> {
    let mut shares = vec![0; wanted.len()];
    for round in 0..wanted.iter().copied().max().unwrap_or(0) {
        for (share, _) in shares.iter_mut().zip(wanted).filter(|(_, wanted)| round < **wanted).take(room) {
            *share += 1;
            room -= 1;
        }
    }
    shares
}

fn summary(traffic: &ClusterTraffic) -> Vec<String> {
    let reported = traffic.report.nodes.len();
    let mut nodes = count((reported + traffic.silent.len()) as u64, "node", "nodes");
    if traffic.is_partial {
        nodes = format!("{reported} of {nodes}");
    }
    let window = duration(traffic.report.window_ms());
    let [bytes_in, records_in, bytes_out, records_out, errors] = traffic.per_second.texts();
    let mut lines = vec![format!(
        "{nodes}, last {window}: {bytes_in}/s and {records_in} records/s in, \
         {bytes_out}/s and {records_out} records/s out, {errors} errors/s"
    )];
    lines.extend(traffic.silent.iter().map(|node| format!("PARTIAL: no traffic from {}", silent_node(node))));
    if tables(traffic).is_empty() {
        lines.push("No records were produced or fetched.".to_owned());
    }
    lines
}

/// Returns the tables that have rows, with their titles.
fn tables(traffic: &ClusterTraffic) -> Vec<(&'static str, &TrafficTable)> {
    let report = &traffic.report;
    let all = [
        ("TOPIC", &report.topics),
        ("PARTITION", &report.partitions),
        ("CLIENT ID (PRINCIPAL)", &report.clients),
        ("PRINCIPAL", &report.principals),
    ];
    all.into_iter().filter(|(_, table)| !table.rows.is_empty()).collect()
}

fn table_lines(title: &str, table: &TrafficTable, rows: usize) -> Vec<String> {
    let line = |[bytes_in, records_in, bytes_out, records_out, errors]: [String; 5], name: &str| {
        format!(
            "{bytes_in:>10} {records_in:>10}  {bytes_out:>10} {records_out:>10} {errors:>9}  {}",
            printable(name)
        )
    };
    let title = match (table.has_more || rows < table.rows.len(), table.is_approximate) {
        (_, true) => format!("{title} (top {rows}, approximate)"),
        (true, false) => format!("{title} (top {rows})"),
        (false, false) => title.to_owned(),
    };
    let head = line(["IN/s", "RECORDS/s", "OUT/s", "RECORDS/s", "ERRORS/s"].map(str::to_owned), &title);
    let rows = table.rows.iter().take(rows).map(|row| line(row.per_second.texts(), &name(&row.source)));
    [String::new(), head].into_iter().chain(rows).collect()
}

fn name(source: &TrafficSource) -> String {
    let principal = source.principal.as_deref().unwrap_or_default();
    match (&source.topic, source.partition, source.client_id.as_deref()) {
        (Some(topic), Some(index), _) => format!("{topic}-{index}"),
        (Some(topic), None, _) => topic.clone(),
        (None, _, Some("")) => format!("- ({principal})"),
        (None, _, Some(client_id)) => format!("{client_id} ({principal})"),
        (None, _, None) => principal.to_owned(),
    }
}
