//! Detects and reports the loss of records.

pub(crate) mod assignments;
pub(crate) mod comparison;
pub(crate) mod eligibility;
pub(crate) mod last_run;
pub(crate) mod lost;
