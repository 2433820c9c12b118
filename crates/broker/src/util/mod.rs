//! Small tools that every part may use.

pub(crate) mod random;
pub(crate) mod rate_limit;
pub(crate) mod sync;
pub(crate) mod text;
