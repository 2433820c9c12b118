//! Runs tiered storage on a node. `chronik_remote` has the formats and the decisions, and the reader of
//! `chronik_partitions` serves remote records. [`RemoteStorage`] is the interface.
//!
//! | module | purpose |
//! |---|---|
//! | `store` | opens the object store, and decides whether this node may write to it |
//! | `uploads`, `commit` | uploads and retention of the partitions that this node leads |
//! | `state` | this node's status and metrics |
//! | `recovery_points`, `calls` | writing, verifying, restoring and following recovery points |

mod broker_api;
mod calls;
mod commit;
mod context;
mod counted_store;
mod recovery_points;
mod remote_storage;
mod state;
mod store;
mod uploads;

pub use broker_api::{PausableCoordinator, TieringBroker};
pub use context::TieringContext;
pub use remote_storage::RemoteStorage;
pub use store::TieredStore;
