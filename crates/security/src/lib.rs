//! Decides what a client may do, and records what it did: authentication, authorization, delegation tokens, quotas and
//! the audit log of a running node.
//!
//! The mechanisms are in `chronik_auth`, and the rules of ACLs in `chronik_access`. This crate applies them to
//! connections, with the node's settings and metadata.

pub mod access;
pub mod audit;
pub mod quotas;
pub mod tokens;
