//! Topics, configs, ACLs, user groups, quotas and schemas from a declarative file (`docs/guides/topics-as-code.md`).
//!
//! 1. `file/` reads the file into a [`ClusterSpec`], and checks all that needs no cluster.
//! 2. [`TargetCluster::read`] fetches the [`ClusterResources`] that the file concerns.
//! 3. [`plan`](fn@plan) compares the two, without I/O, and marks each change that can lose records or access.
//! 4. [`TargetCluster::validate`] has the brokers check the changes, and [`TargetCluster::execute`] makes them.
//!
//! [`export`] goes the other way, from the resources to a file.

mod change;
mod cluster;
mod configs;
mod file;
mod plan;
mod resources;
mod spec;
#[cfg(test)]
mod tests;

pub use change::{ChangeSummary, ResourceChange, ValueEdit, printable};
pub use cluster::{ChangeOutcome, ReadResourcesError, TargetCluster, ValidationOutcome};
pub use file::{ExportedFile, InvalidSpec, SpecFiles, export};
pub use plan::{ApplyOptions, ApplyPlan, Operator, PlannedChange, plan};
pub use resources::ClusterResources;
pub use spec::{ClusterSpec, SchemaSpec, SpecSection, TopicSpec};
