//! Code shared by the two differential tests against Apache Kafka. `chronik-acl-compare` (`acls/`) compares
//! authorization, and `chronik-response-compare` (`responses/`) compares complete responses to random requests.

mod arguments;
mod findings;
mod topics;
mod versions;

pub use arguments::{Arguments, exit_code};
pub use findings::{Findings, only};
pub use topics::Topics;
pub use versions::{ANY_VERSION, Versions, api_versions, describe_failure, versions_of};
