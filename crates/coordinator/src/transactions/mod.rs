//! Transaction coordination as a state machine without I/O (KIP-98, KIP-360, KIP-890).
//!
//! A [`TransactionCoordinator`] holds the transactional ids of one partition of `__transaction_state`. Like the group
//! coordinator, it consumes events and returns actions: responses, records to write, and markers that end a transaction
//! in the partitions that it wrote to.
//!
//! A transaction ends in three steps:
//! 1. The decision (`PrepareCommit`, `PrepareAbort`) is written to the log before the client learns of it. From then on
//!    it is final.
//! 2. Markers are written until every partition has one.
//! 3. The id's next transaction may begin.
//!
//! Invariants:
//! - Every request gets exactly one response, at the latest when the coordinator resigns.
//! - An epoch, an added partition or a decision is in the log before any client learns of it.
//! - No partition is added to a transaction while any marker of the previous transaction is missing.
//! - A transaction ends within its timeout, unless its outcome was decided earlier.
//!
//! Differences from Apache Kafka:
//! - A request that arrives while the previous transaction is ending waits for up to
//!   [`TransactionConfig::max_wait_ms`]. Kafka returns `CONCURRENT_TRANSACTIONS` immediately, and the client retries
//!   after its backoff.
//! - A producer that reinitializes with its own epoch while its transaction is open (KIP-360) continues once that
//!   transaction is aborted. Kafka aborts it and then rejects the producer as fenced.
//! - Responses that a producer acts on wait for a write, which only the active coordinator can complete. If no state
//!   changes, Kafka responds immediately, even if it has been replaced and does not know its successor's decisions.
//! - Completion (`CompleteCommit`, `CompleteAbort`) takes effect as soon as every partition has its marker. Its record
//!   may follow later or never: a coordinator that loads without it writes the markers again, and partitions skip the
//!   duplicates.

mod begin;
mod coordinator;
mod end;
mod epoch_check;
mod event;
mod expiry;
mod list;
mod partitions;
mod record;
mod transaction;
mod used_partitions;

pub use coordinator::{TransactionConfig, TransactionCoordinator};
pub use event::{
    AddPartitionsRequest, EndRequest, EndingId, InitRequest, ListFilter, Marker, ProducerIdAndEpoch,
    TransactionAction, TransactionEvent, TransactionListing, TransactionRequest, TransactionResponse,
};
pub use record::{TransactionRecord, TransactionState, TransactionValue};

/// The sentinel for a missing producer id: -1 on the wire.
pub const NO_PRODUCER_ID: i64 = -1;
/// The sentinel for a missing epoch: -1 on the wire.
pub const NO_PRODUCER_EPOCH: i16 = -1;
/// The highest epoch that a client may hold. The one above is reserved for fencing it.
const LAST_EPOCH: i16 = i16::MAX - 1;
