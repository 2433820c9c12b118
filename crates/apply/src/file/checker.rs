//! Collects the problems of a file with their lines, and enforces its size limits.

use std::io::{self, Read};

use serde_saphyr::Spanned;

use crate::change::printable;

/// The maximum size of a file.
const FILE_BYTES_MAX: usize = 16 << 20;
/// The maximum size of the ACLs and schema files that a file expands to.
const EXPANDED_BYTES_MAX: usize = 64 << 20;
/// The maximum length of a string in Kafka's protocol.
const STRING_BYTES_MAX: usize = i16::MAX as usize;
/// Checking stops after this many problems.
const PROBLEMS_MAX: usize = 50;

pub(super) struct SpecChecker<'a> {
    name: &'a str,
    problems: Vec<(u64, String)>,
    warnings: Vec<String>,
    expanded_bytes: usize,
}

impl<'a> SpecChecker<'a> {
    pub(super) fn new(name: &'a str) -> Self {
        Self { name, problems: Vec::new(), warnings: Vec::new(), expanded_bytes: 0 }
    }

    /// Converts an entry, or records its problem.
    pub(super) fn check<T, R>(
        &mut self,
        entry: &Spanned<T>,
        convert: impl FnOnce(&mut Self, &T) -> Result<R, String>,
    ) -> Option<R> {
        if self.has_stopped() {
            return None;
        }
        convert(self, &entry.value)
            .map_err(|problem| self.problems.push((entry.defined.line(), problem)))
            .ok()
    }

    pub(super) fn warn<T>(&mut self, entry: &Spanned<T>, warning: &str) {
        self.warnings.push(printable(&format!("{}:{}: {warning}", self.name, entry.defined.line())));
    }

    /// Counts memory that the size of the file does not bound.
    pub(super) fn expand(&mut self, bytes: usize) -> Result<(), String> {
        self.expanded_bytes += bytes;
        if self.expanded_bytes > EXPANDED_BYTES_MAX {
            return Err(format!(
                "the ACLs and schemas exceed {} MiB: split the file",
                EXPANDED_BYTES_MAX >> 20
            ));
        }
        Ok(())
    }

    fn has_stopped(&self) -> bool {
        self.problems.len() >= PROBLEMS_MAX || self.expanded_bytes > EXPANDED_BYTES_MAX
    }

    /// Returns the warnings, or the problems.
    pub(super) fn finish(mut self) -> Result<Vec<String>, String> {
        if self.problems.is_empty() {
            return Ok(self.warnings);
        }
        let rest =
            self.has_stopped().then(|| format!("{}: the remaining entries were not checked", self.name));
        self.problems.sort();
        self.problems.dedup();
        let lines = self
            .problems
            .iter()
            .map(|(line, problem)| printable(&format!("{}:{line}: {problem}", self.name)));
        Err(lines.chain(rest).collect::<Vec<_>>().join("\n"))
    }
}

/// Rejects text that does not fit into a request.
pub(super) fn check_length(text: &str) -> Result<(), String> {
    if text.len() > STRING_BYTES_MAX {
        return Err(format!("a name or value has {} bytes, and the limit is {STRING_BYTES_MAX}", text.len()));
    }
    Ok(())
}

/// Reads text in any encoding that editors save.
pub(super) fn read_text(input: impl Read) -> io::Result<String> {
    let mut bytes = Vec::new();
    input.take(FILE_BYTES_MAX as u64 + 1).read_to_end(&mut bytes)?;
    if bytes.len() > FILE_BYTES_MAX {
        return Err(io::Error::other(format!("it exceeds {} MiB: split it", FILE_BYTES_MAX >> 20)));
    }
    chronik_base::text::text(bytes).map_err(io::Error::other)
}
