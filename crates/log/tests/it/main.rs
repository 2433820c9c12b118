//! Tests of the log's public API, with one file per guarantee or failure mode.

#![allow(clippy::unwrap_used, reason = "a test fails by them")]

mod basics;
mod bulk;
mod cached_reads;
mod common;
mod compaction;
mod compaction_model;
mod crashes;
mod damage;
mod decisions;
mod direct_batches;
mod directories;
mod faults;
mod follower;
mod full_disk;
mod idle_producers;
mod journal_dir;
mod known_faults;

mod mirrors;
mod mixed_load;
mod moved_offsets;
mod newer;
mod producer_limit;
mod quarantine;
mod quick_truncation;
mod races;
mod replica;
mod retention;
mod scrubber;
mod shortages;
mod stalls;
mod start_model;
mod stopped_starts;
mod torn;
mod transaction_model;
mod transactions;
mod truncation_model;
