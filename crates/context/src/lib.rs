//! What the broker, its partitions and tiered storage share: the node's identity, settings and metadata, the rules for
//! new partitions, and the names of internal topics, calls and metrics.

pub mod assignment;
mod future;
mod metadata;
pub mod metric_families;
mod node;
pub mod node_calls;
pub mod refusal;
mod settings;
#[doc(hidden)]
pub mod testing;
pub mod text;
pub mod topic_names;

pub use future::BorrowingFuture;
pub use metadata::{
    Follow, INTERNAL_LISTENER, ImageOrigin, KAFKA_LISTENER, Metadata, MetadataOptions, NAMED_LISTENER,
    QuorumMembership, endpoint_name,
};
pub use node::Node;
pub use settings::{NodeSettings, SchemaRequirement, SettingsSnapshot, TopicSettings};
