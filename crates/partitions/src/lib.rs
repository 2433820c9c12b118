//! The local replicas of partitions, as leader or follower.
//!
//! This is the only crate that appends records, sends them to followers and acknowledges them. It connects the state
//! machines of `chronik_replica`, the connections of `chronik_peer` and the storage of `chronik_log`. The broker finds a
//! [`Partition`] through [`Replicas`], appends to it, and reads it through the [`PartitionReader`].
//!
//! Each component owns its state, and holds the components that it calls. A module uses only those listed before it:
//!
//! | module | purpose |
//! |---|---|
//! | `delayed` | produce and fetch requests that wait |
//! | `partition` | one replica: its log, role, bounds and write source |
//! | `topics`, `storage`, `context` | the open partitions and the log directories, which all components share |
//! | `reader` | local and remote reads |
//! | `leader` | feeds to followers, ISR changes and timeouts |
//! | `mirror` | a cluster link's writes |
//! | `recovery` | lost and corrupt records, and the eligibility to lead |
//! | `subscriptions` | a follower's subscriptions and acknowledgements |
//! | `hosting` | opening, moving and dropping replicas; role changes; log events |
//! | `follower` | appending the leader's records, and truncation |
//! | `replicas` | assembles the components |

mod context;
mod counters;
mod delayed;
mod dir_threads;
mod elections;
mod follower;
mod hosting;
mod leader;
#[cfg(test)]
mod message_tests;
mod mirror;
mod options;
mod partition;
#[cfg(test)]
mod partition_tests;
mod reader;
mod recovery;
mod replicas;
mod storage;
mod subscriptions;
mod throttle;
mod topics;
mod traffic;
mod wire;

pub use chronik_log::TransactionMarker;
pub use counters::{ReplicaCounters, Traffic};
pub use delayed::fetch::{FetchWait, Watchers, WatermarkAdvanced};
pub use delayed::produce::{ProduceCompletion, ProduceWait, ProduceWaiter};
pub use delayed::stages::{STAGES, Stages};
pub use delayed::wakers::Wakers;
pub use hosting::moves::Moves;
pub use hosting::open_log::OpenLog;
pub use hosting::quarantine::QuarantinedLogs;
pub use hosting::repair::RepairState;
pub use hosting::roles::TopicWatcher;
pub use leader::balancing::Balancing;
pub use mirror::appends::MirrorWriteError;
pub use mirror::batches::{SourceBatchError, SourceBatchFault, SourceBatches};
pub use mirror::writer::MirrorWriter;
pub use partition::appends::{Acks, AppendTime, BatchSender, PartitionAppendError};
pub use partition::local_log::LocalLogView;
pub use partition::mirror::MirrorPosition;
pub use partition::state::Partition;
pub use partition::tiers::WriteSource;
pub use reader::batches::without_aborted;
pub use reader::committed::{CommittedBounds, CommittedError, CommittedReader};
pub use reader::epochs::RemoteEpochs;
pub use reader::local::KEPT_READS_MAX;
pub use reader::remote::{NOT_CONFIGURED, prefix_of};
pub use reader::routing::PartitionReader;
pub use reader::uploads::{read_for_upload, uploadable_end};
pub use recovery::last_run::forget_last_run;
pub use recovery::lost::check_log_exists;
pub use replicas::Replicas;
pub use storage::Storage;
pub use topics::{Topic, TopicRegistry};
pub use traffic::{TopicTraffic, TrafficCounters, TrafficCounts};
pub use wire::{FIRST_REPLICATION_KIND, carries_records};
