//! Collects the problems of the files with their lines, and enforces their size limits.

use std::io::{self, Read};
use std::path::{Path, PathBuf};

use serde_saphyr::Spanned;

use crate::change::printable;

/// The maximum size of a file.
const FILE_BYTES_MAX: usize = 16 << 20;
/// The maximum size of the ACLs, passwords and schema files that a file expands to.
const EXPANDED_BYTES_MAX: usize = 64 << 20;
/// The maximum length of a string in Kafka's protocol.
const STRING_BYTES_MAX: usize = i16::MAX as usize;
/// Checking stops after this many problems.
const PROBLEMS_MAX: usize = 50;

#[derive(Default)]
pub(super) struct SpecChecker<'a> {
    /// The name and the directory of the current file.
    file: Option<(&'a str, &'a Path)>,
    problems: Vec<(&'a str, u64, String)>,
    warnings: Vec<String>,
    expanded_bytes: usize,
}

impl<'a> SpecChecker<'a> {
    pub(super) fn begin_file(&mut self, name: &'a str, directory: &'a Path) {
        self.file = Some((name, directory));
    }

    fn name(&self) -> &'a str {
        self.file.map_or("", |(name, _)| name)
    }

    /// Resolves a path that the current file names.
    pub(super) fn path(&self, relative: &str) -> PathBuf {
        self.file.map_or(Path::new(""), |(_, directory)| directory).join(relative)
    }

    /// Returns the file and the line of an entry.
    pub(super) fn place<T>(&self, entry: &Spanned<T>) -> String {
        format!("{}:{}", self.name(), entry.defined.line())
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
        let name = self.name();
        convert(self, &entry.value)
            .map_err(|problem| self.problems.push((name, entry.defined.line(), problem)))
            .ok()
    }

    pub(super) fn warn<T>(&mut self, entry: &Spanned<T>, warning: &str) {
        self.warnings.push(printable(&format!("{}: {warning}", self.place(entry))));
    }

    /// Counts memory that the size of the file does not bound.
    pub(super) fn expand(&mut self, bytes: usize) -> Result<(), String> {
        self.expanded_bytes += bytes;
        if self.expanded_bytes > EXPANDED_BYTES_MAX {
            return Err(format!(
                "the ACLs, passwords and schemas exceed {} MiB: split the file",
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
        let rest = self.has_stopped().then(|| "the remaining entries were not checked".to_owned());
        self.problems.sort();
        self.problems.dedup();
        let lines =
            self.problems.iter().map(|(name, line, problem)| printable(&format!("{name}:{line}: {problem}")));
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
