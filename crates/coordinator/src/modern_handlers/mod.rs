//! Handles the requests of consumer, share and Streams groups. The state of a group is in `modern`.

mod classic_members;
mod consumer;
mod dispatch;
mod migration;
mod share;
mod streams;
