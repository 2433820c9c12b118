//! Cluster links: mirrors the topics of another Kafka cluster at the same offsets, and cuts over. [`Links`] is the
//! interface.
//!
//! | module | purpose |
//! |---|---|
//! | `source` | the client of a source |
//! | `mirror`, `forward` | on a partition's leader: copying the source's batches; sending writes to the source |
//! | `report`, `calls`, `reporter` | what the leaders and the controller know, and its way to other nodes |
//! | `blockers` | why a partition cannot be promoted |
//! | `offset_calls`, `sync` | committed offsets, ACLs and quotas |
//! | `controller` | on the metadata leader: follows topics, runs the syncs, and drives promotions |
//! | `auto_creation` | the names that must stay free for mirrors |
//! | `status`, `admin` | the operator's requests, on any node |
//! | `monitoring` | metrics, and the notices in the cluster's status |

mod admin;
mod auto_creation;
mod blockers;
mod broker_api;
mod calls;
mod context;
mod controller;
mod error;
mod file_modes;
mod forward;
mod links;
mod mirror;
mod monitoring;
mod offset_calls;
mod report;
mod reporter;
pub mod source;
mod status;
mod sync;
#[cfg(test)]
mod testing;

pub use broker_api::{LinkBroker, SchemaSync, SchemaSyncMode};
pub use context::LinkContext;
pub use error::{LinkError, LinkErrorKind};
pub use forward::{ForwardAck, ForwardError, ForwardedWrite, Forwarder};
pub use links::Links;
pub use mirror::{MirrorFetch, MirrorResponse, MirrorSession, MirrorTarget};
pub use monitoring::LINK_METRICS;
pub use offset_calls::{GroupSyncBatch, GroupSyncOutcome, GroupSyncResults, PlannedCommit, PlannedGroup};
pub use source::SourceCache;
