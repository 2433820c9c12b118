//! Rows that measure the cost of security features: TLS versus plaintext, and interference between clients.

use super::matrix::{Row, RowKind, Section, Setup, row};

/// Returns the loads with and without TLS.
pub fn tls() -> Section {
    let pairs = [
        ("bulk", "bulk, acks=1", "produce --acks 1 --linger 5ms --queue"),
        ("small", "small requests, acks=all", "produce --acks all"),
        ("small-lz4", "small requests, acks=all, lz4", "produce --acks all --compression lz4"),
        ("consume", "3 consumers, from the start", "consume --partitions 8 --consumers 3 --cache warm"),
    ];
    let rows = pairs.into_iter().flat_map(|(name, title, arguments)| {
        let of = |suffix: &str, how: &str| {
            row(Setup::Secured, format!("secured-{name}-{suffix}"), format!("{title}, {how}"), arguments)
        };
        let plain = of("plain", "plaintext");
        let tls = Row { tls: true, without_tls: Some(plain.name.clone()), ..of("tls", "TLS") };
        [plain, tls]
    });
    Section {
        title: "TLS",
        text: &["Standalone, 256-byte messages. Both servers use the same certificate (ECDSA with P-256), \
             and accept TLS 1.3 and plaintext at the same time."],
        x_title: None,
        rows: rows.collect(),
    }
}

/// Returns the rows in which other clients interfere with one that sends small requests.
pub fn interference() -> Section {
    let beside = |kind, name: &str, title| Row { kind, ..row(Setup::Secured, name, title, "") };
    Section {
        title: "Interference between clients",
        text: &[
            "Standalone. One client sends 500 small requests per second with `acks=all` over open \
             connections, first alone and then next to a background load. The tables show its p99 \
             latency, and the slowdown relative to running alone.",
            "TLS handshakes: the background load opens 1,000 connections per second, each with a full \
             handshake. The maximum handshake rate is measured on an otherwise idle server.",
            "Greedy client: the background load produces as fast as it can, once throttled by a quota of \
             10 MiB/s (`quota.window.num=2`) and once without a quota.",
        ],
        x_title: None,
        rows: vec![
            Row { tls: true, ..beside(RowKind::Handshakes, "secured-handshakes", "TLS handshakes") },
            beside(RowKind::Greedy, "secured-greedy", "greedy client"),
        ],
    }
}
