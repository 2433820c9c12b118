//! One key of a configuration file, in either format.

/// One key of the file.
#[derive(Debug, PartialEq)]
pub(crate) struct FileEntry {
    /// The setting's name, with dots.
    pub(crate) name: String,
    /// The value as text, or a description of what was found instead.
    pub(crate) text: Result<String, &'static str>,
    /// The line number of the value, starting at 1.
    pub(crate) line: usize,
}
