//! Launches `chronik` as a process, for tests, the demo, crash and chaos tests, and benchmarks.

mod binary;
mod cluster;
mod http;
mod node;
mod polling;
mod ports;
mod skips;

pub use binary::{beside_this_test, chronik, output, without_settings};
pub use cluster::ClusterLayout;
pub use http::get;
pub use node::Node;
pub use polling::poll;
pub use ports::{free_address, free_ports};
pub use rustix::process::Signal;
pub use skips::{SKIP_MARKER, can_mount_or_skip, in_mount_namespace, skip};
