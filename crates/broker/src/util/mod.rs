//! Small utilities for all components.

pub(crate) mod chunks;
pub(crate) mod sync;
pub(crate) mod text;
