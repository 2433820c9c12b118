//! The number of the format of a data directory.

/// The data format that this build writes. It covers everything in a data directory: journal, checkpoint,
/// metadata, quorum. The directory's file `format` has the number, and a build refuses a directory with a
/// higher one.
///
/// Anything that an earlier build can't read (a new kind of entry, command, or field) needs a new number.
/// `CONTRIBUTING.md` says how.
pub const DATA_FORMAT_VERSION: u32 = 4;
