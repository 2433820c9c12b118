//! The operator's requests, on any node.

pub(crate) mod cutover;
pub(crate) mod inspect;
mod late_writes;
pub(crate) mod lifecycle;
mod lookup;
mod permissions;
mod producers;
pub(crate) mod recopy;
mod settings;
