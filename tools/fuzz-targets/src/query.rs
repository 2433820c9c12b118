//! Fuzzes search with a query string or the JSON body of a `_search`, on an index of a few records.

use std::sync::OnceLock;

use chronik_search::Probe;

const VALUES: [&str; 6] = [
    r#"{"level":"error","user":{"id":42,"name":"Ada Lovelace"},"took":1.5,"ok":false}"#,
    r#"{"level":"info","user":{"id":-7},"tags":["a","b c"],"at":"2026-11-25T12:00:00Z"}"#,
    r#"{"level":"info","message":"connection reset by peer, the third time today, and none looked","ok":true}"#,
    "plain words, not JSON",
    "{}",
    "",
];

/// Reads `data` as a query or a body. A valid one must run without a panic. Each record must match either the query or
/// its negation.
pub fn query(data: &[u8]) {
    static PROBE: OnceLock<Probe> = OnceLock::new();
    let probe =
        PROBE.get_or_init(|| Probe::new(1_764_072_000_000, &VALUES).expect("an index of a few records"));
    if let Ok(body) = serde_json::from_slice(data) {
        let found = probe.body(&body).unwrap_or(0);
        assert!(found <= VALUES.len() as u64, "{found} of {} records are found", VALUES.len());
    }
    let text = String::from_utf8_lossy(data);
    let Ok(found) = probe.query(&text) else { return };
    assert!(found <= VALUES.len() as u64, "{found} of {} records are found", VALUES.len());
    // The extra parentheses may exceed the nesting limit.
    if let Ok(others) = probe.query(&format!("NOT ({text})")) {
        assert_eq!(found + others, VALUES.len() as u64, "{text:?} finds {found}, its negation {others}");
    }
}
