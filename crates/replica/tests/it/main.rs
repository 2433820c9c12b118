//! Black-box tests of the replica state machines, with one file per behaviour.
#![allow(clippy::unwrap_used)]

mod compacted;
mod divergence;
mod following;
mod histories;
mod lag;
mod min_insync;
mod mirrors;
mod proposals;
mod streams;
mod truncations;
mod watermark;
mod world;
