//! Small utilities for all components.

pub(crate) mod text;
