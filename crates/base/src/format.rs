//! The format version of a data directory.

/// The latest data format that this build supports. It covers everything that a node stores: journal, checkpoint,
/// metadata, internal topics and bucket. The version is stored in the directory's `format` file, and a build rejects a
/// directory with a higher version.
///
/// Any change that an earlier build cannot read (a new kind of entry, command or field) needs a new version, and must
/// stay off until the upgrade is finalized. See `CONTRIBUTING.md`.
pub const DATA_FORMAT_VERSION: u32 = 7;
