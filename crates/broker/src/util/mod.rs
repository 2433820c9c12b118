//! Small utilities for all components.

pub(crate) mod chunks;
pub(crate) mod random;
pub(crate) mod sync;
pub(crate) mod text;
