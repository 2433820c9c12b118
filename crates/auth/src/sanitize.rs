//! Sanitizes untrusted text for the node's log.

/// Quotes, escapes and truncates `text`, so that a client cannot flood the log or forge a log line.
pub(crate) fn shown(text: &str) -> String {
    const MAX_CHARS: usize = 100;
    match text.char_indices().nth(MAX_CHARS) {
        None => format!("{text:?}"),
        Some((end, _)) => format!("{:?}…", text.get(..end).unwrap_or_default()),
    }
}
