//! What a link requests from its source, which is Apache Kafka 2.1 or later, or Chronik. The connections are those of
//! `chronik_client`.
//!
//! The source is untrusted. Every connection checks its cluster id, every response is bounded, and its text reaches an
//! error only through [`printable`]. No call waits for an election: the caller repeats it with new metadata.

mod access;
mod batches;
mod cache;
mod cluster;
mod commits;
mod config_file;
mod configs;
mod connection;
mod connector;
mod coordinators;
mod error;
mod groups;
mod metadata;
mod partitions;
mod permissions;
mod queues;
#[cfg(test)]
mod tests;

pub use access::SourceListing;
pub use cache::SourceCache;
pub use chronik_client::SourceRegistry;
pub use cluster::Source;
pub use commits::SourceCommit;
pub(crate) use config_file::config_file_name;
pub use configs::{SourceConfig, SourceConfigOrigin};
pub use connection::SourceConnection;
pub use connector::SourceConnector;
pub use coordinators::{SourceGroupList, SourceGroupListing};
pub use error::{ByName, ByPartition, SourceError, SourceErrorKind, SourceResult, printable};
pub use groups::{SourceGroup, SourceMember};
pub use metadata::{SourceMetadata, SourcePartition, SourceTopic};
pub use partitions::{OffsetBound, SourceEpochEnd, SourceProducer};
