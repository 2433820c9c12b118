//! Command output: tables, JSON and one-line errors.

use std::io::{self, ErrorKind, IsTerminal, Write};

use comfy_table::{ContentArrangement, Table};
use serde::Serialize;

/// Prints an error to standard error, with a prefix on each line.
pub fn error(text: &str) {
    let mut stderr = io::stderr().lock();
    for line in text.lines() {
        let _ = writeln!(stderr, "error: {line}");
    }
}

/// Prints a warning on standard error.
pub fn warning(text: &str) {
    let _ = writeln!(io::stderr().lock(), "warning: {text}");
}

/// Prints context for the reader on standard error.
pub fn note(text: &str) {
    let _ = writeln!(io::stderr().lock(), "{text}");
}

/// Replaces the current line of standard error, if that is a terminal. An empty text clears it.
pub fn progress(text: &str) {
    if io::stderr().is_terminal() {
        let _ = write!(io::stderr().lock(), "\r\x1b[K{text}");
    }
}

/// Prints a line. A closed pipe is not an error.
pub fn line(text: &str) {
    let outcome = writeln!(io::stdout().lock(), "{text}");
    check(outcome);
}

/// Exits if the output cannot be written, for example on a full disk, so that partial output is not mistaken for
/// complete output.
fn check(outcome: io::Result<()>) {
    if let Err(problem) = outcome
        && problem.kind() != ErrorKind::BrokenPipe
    {
        error(&format!("failed to write to standard output: {problem}"));
        std::process::exit(1);
    }
}

/// Prints a value as JSON.
pub fn json<T: Serialize>(value: &T) {
    match serde_json::to_string_pretty(value) {
        Ok(text) => line(&text),
        Err(problem) => error(&problem.to_string()),
    }
}

/// Prints a table without borders, so that it works with `cut` and `grep`.
pub fn table<const N: usize>(head: [&str; N], rows: impl IntoIterator<Item = [String; N]>) {
    print(&table_text(head, rows));
}

/// Prints text without appending a newline. A closed pipe is not an error.
pub fn print(text: &str) {
    let outcome = io::stdout().lock().write_all(text.as_bytes());
    check(outcome);
}

/// Formats a value for a table, or a dash if there is none.
pub fn or_dash(value: Option<impl ToString>) -> String {
    value.map_or_else(|| "-".to_owned(), |value| value.to_string())
}

/// Escapes control characters other than tabs, so that a name that a client chose cannot control the terminal.
pub fn printable(text: &str) -> String {
    let mut escaped = String::with_capacity(text.len());
    for c in text.chars() {
        if c.is_control() && c != '\t' {
            escaped.extend(c.escape_default());
        } else {
            escaped.push(c);
        }
    }
    escaped
}

/// Renders a table.
pub fn table_text<const N: usize>(head: [&str; N], rows: impl IntoIterator<Item = [String; N]>) -> String {
    let mut table = Table::new();
    table.load_style(comfy_table::presets::NOTHING);
    table.set_content_arrangement(ContentArrangement::Disabled);
    table.set_header(head);
    for row in rows {
        table.add_row(row.map(|cell| printable(&cell)));
    }
    for column in table.column_iter_mut() {
        column.set_padding((0, 2));
    }
    table.lines().map(|text| format!("{}\n", text.trim_end())).collect()
}
