//! What all crates share: identifiers, Kafka's error codes, the traits for time and for calls between nodes,
//! and parsers for sizes, times and addresses as people write them.
//!
//! Nothing here does I/O, and nothing here depends on the wire format or the files.

mod capacity;
mod chunk;
mod clock;
mod error_code;
mod format;
mod ids;
mod names;
mod schemas;
mod servers;
pub mod text;
mod transport;
pub mod units;

pub use capacity::Capacity;
pub use chunk::{Chunk, FileRange};
pub use clock::{Clock, ManualClock, Timestamp};
pub use error_code::ErrorCode;
pub use format::DATA_FORMAT_VERSION;
pub use ids::{NodeId, TopicId, TopicPartition, Uuid, UuidParseError};
pub use names::topic_name;
pub use schemas::{SchemaGuid, SchemaName, SchemaSubjects, Schemas};
pub use servers::{BadServer, parse_servers};
pub use transport::{BoxFuture, CallError, KafkaApi, Transport};
