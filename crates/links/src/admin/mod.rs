//! The operator's requests, on any node.

pub(crate) mod cutover;
pub(crate) mod inspect;
pub(crate) mod lifecycle;
mod lookup;
mod permissions;
mod settings;
