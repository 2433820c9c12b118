//! The requests to the cluster.

mod read;
mod write;

use chronik_client::{AccessApi, Client, SchemaRegistry};

pub use self::read::ReadResourcesError;
pub use self::write::{ChangeOutcome, ValidationOutcome};

/// The clients of the cluster that a file is compared with.
pub struct TargetCluster {
    /// The client of the brokers.
    pub client: Client,
    /// The client of the schema registry. It is used only for a file with schemas.
    pub registry: SchemaRegistry,
    /// The client for local user groups.
    pub access: AccessApi,
}
