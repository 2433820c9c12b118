//! Finds, reads and parses the files.

use std::fs::File;
use std::io::{self, Read};
use std::path::{Path, PathBuf};

use super::checker::read_text;
use super::document::SpecDocument;
use crate::change::printable;

/// The maximum number of files, and their total size.
const FILES_MAX: usize = 10_000;
const TOTAL_BYTES_MAX: usize = 64 << 20;
/// The files of a directory that are read.
const EXTENSIONS: [&str; 3] = ["yaml", "yml", "json"];

/// Remedies for common mistakes, by a part of the parser's message.
const REMEDIES: [(&str, &str); 6] = [
    ("expected sequence", "write a list: `[a, b]`, or lines that start with `- `"),
    ("expected mapping", "write keys with values, as in `name: orders`"),
    ("expected string", "write one value, in quotes if it has brackets or commas: \"compact,delete\""),
    ("null", "give the key a value, or remove it"),
    ("scanning an anchor or alias", "put a value that starts with * or & in quotes"),
    ("invalid i", "write a plain integer, such as 3"),
];

/// Why a file is invalid: one problem per line, as `FILE:LINE: problem`.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct InvalidSpec(pub(super) String);

/// The parsed files, in the order in which they override each other.
#[derive(Default)]
pub struct SpecFiles {
    pub(super) files: Vec<SpecFile>,
    bytes: usize,
}

pub(super) struct SpecFile {
    pub(super) name: String,
    /// What the paths in the file are relative to.
    pub(super) directory: PathBuf,
    pub(super) documents: Vec<SpecDocument>,
}

impl SpecFiles {
    /// Adds a file, or the YAML and JSON files of a directory in the order of their names.
    ///
    /// # Errors
    /// A file is unreadable or malformed, or the directory has none.
    pub fn add_path(&mut self, path: &Path) -> Result<(), InvalidSpec> {
        if !path.is_dir() {
            return self.add_file(path);
        }
        let name = path.display().to_string();
        let files = files_in(path).map_err(|error| unreadable(&name, &error))?;
        if files.is_empty() {
            return Err(InvalidSpec(format!("{name} has no .yaml, .yml or .json file: check the path")));
        }
        files.iter().try_for_each(|file| self.add_file(file))
    }

    fn add_file(&mut self, path: &Path) -> Result<(), InvalidSpec> {
        let name = path.display().to_string();
        let file = File::open(path).map_err(|error| unreadable(&name, &error))?;
        self.add(file, &name, path.parent().unwrap_or(Path::new("")))
    }

    /// Adds any input. Errors call it `name`, and the paths in it are relative to `directory`.
    ///
    /// # Errors
    /// The input is unreadable or malformed.
    pub fn add(&mut self, input: impl Read, name: &str, directory: &Path) -> Result<(), InvalidSpec> {
        let text = read_text(input).map_err(|error| unreadable(name, &error))?;
        self.bytes += text.len();
        if self.bytes > TOTAL_BYTES_MAX || self.files.len() >= FILES_MAX {
            return Err(InvalidSpec(printable(&format!(
                "with {name}, there are more than {FILES_MAX} files or {} MiB: apply them in parts",
                TOTAL_BYTES_MAX >> 20
            ))));
        }
        let documents = parse(&text, name)?;
        if documents.is_empty() {
            return Err(InvalidSpec(printable(&format!(
                "{name} is empty: check what produced it, or write {{}} to declare nothing"
            ))));
        }
        self.files.push(SpecFile { name: name.to_owned(), directory: directory.to_owned(), documents });
        Ok(())
    }
}

fn unreadable(name: &str, error: &io::Error) -> InvalidSpec {
    InvalidSpec(printable(&format!("cannot read {name}: {error}")))
}

/// Omits hidden files, such as those of editors and of a mounted ConfigMap.
fn files_in(directory: &Path) -> io::Result<Vec<PathBuf>> {
    let mut files = Vec::new();
    for entry in directory.read_dir()? {
        let path = entry?.path();
        let is_hidden = path.file_name().is_some_and(|name| name.as_encoded_bytes().starts_with(b"."));
        let is_known =
            path.extension().is_some_and(|own| EXTENSIONS.iter().any(|one| own.eq_ignore_ascii_case(one)));
        if is_known && !is_hidden && !path.is_dir() {
            files.push(path);
        }
    }
    files.sort();
    Ok(files)
}

/// Returns the documents that are not empty.
fn parse(text: &str, name: &str) -> Result<Vec<SpecDocument>, InvalidSpec> {
    // The default budget bounds depth, nodes and text, also after aliases are expanded.
    let options = serde_saphyr::options! {
        // Many topics may share one anchor.
        budget: serde_saphyr::budget! { enforce_alias_anchor_ratio: false },
        coerce_quoted_scalars: true,
        reject_unsupported_tags: true,
        with_snippet: false,
    };
    serde_saphyr::from_multiple_with_options(text, options).map_err(|error| {
        let line = error.location().map(|location| format!(":{}", location.line())).unwrap_or_default();
        let problem = error.render_with_formatter(&serde_saphyr::UserMessageFormatter);
        let remedy = REMEDIES.iter().find(|(part, _)| problem.contains(part));
        let remedy = remedy.map(|(_, remedy)| format!("; {remedy}")).unwrap_or_default();
        InvalidSpec(printable(&format!("{name}{line}: {problem}{remedy}")))
    })
}
