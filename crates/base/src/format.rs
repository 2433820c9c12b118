//! The format version of a data directory.

/// The data format version that this build writes. It covers everything in a data directory: journal, checkpoint,
/// metadata and quorum. The version is stored in the directory's `format` file, and a build rejects a directory with a
/// higher version.
///
/// Any change that an earlier build cannot read (a new kind of entry, command or field) needs a new version. See
/// `CONTRIBUTING.md`.
pub const DATA_FORMAT_VERSION: u32 = 5;
