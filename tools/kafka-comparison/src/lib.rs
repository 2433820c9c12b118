//! What the comparisons with Apache Kafka share. They are two programs: `chronik-acl-compare` (`acls/`) compares
//! who may do and see what, and `chronik-answer-compare` (`answers/`) whole answers to random requests.

mod arguments;
mod findings;
mod topics;
mod versions;

pub use arguments::{Arguments, ended};
pub use findings::{Findings, only};
pub use topics::Topics;
pub use versions::{ANY_VERSION, Versions, api_versions, no_answer, versions_of};
