//! Runs tiered storage on a node. `chronik_remote` has the formats and the decisions, and the reader of
//! `chronik_partitions` serves remote records. [`RemoteStorage`] is the interface.
//!
//! | module | purpose |
//! |---|---|
//! | `store` | opens the object store |
//! | `ownership`, `origin`, `recovered` | decide whether this node may write to it |
//! | `scrubber` | finds unreadable records |
//! | `uploads`, `commit` | uploads and retention of the partitions that this node leads |
//! | `state` | this node's status and metrics |
//! | `recovery_points`, `calls` | writing, verifying, restoring, following and deleting recovery points |

mod broker_api;
mod calls;
mod commit;
mod context;
mod counted_store;
mod error;
mod lost_objects;
mod origin;
mod ownership;
mod recovered;
mod recovery_points;
mod remote_storage;
mod scrubber;
mod state;
mod store;
mod uploads;

pub use broker_api::{PausableCoordinator, SavedGroups, TieringBroker};
pub use context::TieringContext;
pub use error::TieringError;
pub use recovered::mark_recovered;
pub use remote_storage::RemoteStorage;
pub use store::TieredStore;
