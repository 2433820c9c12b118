//! The invariants that need more than the clients' [history](crate::history).

pub mod backups;
pub mod contents;
pub mod deletion;
pub mod disks;
pub mod health;
pub mod links;
pub mod quarantine;
pub mod replicas;
