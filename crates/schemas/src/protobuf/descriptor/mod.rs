//! Descriptors: the binary form of a `.proto` file, which some clients send or request.

mod options;
mod read;
mod write;

pub(super) use read::read;
pub(super) use write::write;
