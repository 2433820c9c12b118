//! Transactions as a state machine without I/O (KIP-98, KIP-360, KIP-890).
//!
//! A [`TransactionCoordinator`] holds the transactional ids of one partition of `__transaction_state`. Like
//! the coordinator of groups it takes events and returns actions: answers, records to write, and markers that
//! end a transaction in the partitions that it wrote to.
//!
//! A transaction that ends goes through three steps. The decision (`PrepareCommit`, `PrepareAbort`) is in the
//! log before the client hears of it; from then on nothing can change it. Markers are written until every
//! partition has one. Then the next transaction of the id may begin.
//!
//! Invariants:
//! - Every request is answered exactly once, at the latest when the coordinator resigns.
//! - What a client is told of an epoch, a partition or a decision is in the log before.
//! - No partition joins a transaction while markers of the one before are missing somewhere.
//! - A transaction ends within its timeout, unless its decision was made before.
//!
//! Differences from Apache Kafka:
//! - A request that comes while the transaction before is being ended waits for that, for at most
//!   [`TransactionConfig::max_wait_ms`]. Kafka answers `CONCURRENT_TRANSACTIONS` at once, and the client asks
//!   again after its backoff.
//! - A producer that initialises again with its own epoch while its transaction is open (KIP-360) goes on
//!   when that is aborted. Kafka aborts it and then refuses the producer as fenced.
//! - Answers that a producer acts on wait for a write, which only the coordinator in office can make. Where
//!   nothing changes, Kafka answers at once, also where it was replaced and does not know what its successor
//!   decided.
//! - That everything has its marker (`CompleteCommit`, `CompleteAbort`) counts as soon as it is so. Its
//!   record may follow later or never: a coordinator that loads without it writes the markers again, and
//!   partitions pass over what they have.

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

pub use coordinator::{TransactionConfig, TransactionCoordinator};
pub use event::{
    AddPartitionsRequest, EndRequest, EndingId, InitRequest, ListFilter, Marker, ProducerIdAndEpoch,
    TransactionAction, TransactionEvent, TransactionListing, TransactionRequest, TransactionResponse,
};
pub use record::{TransactionRecord, TransactionState, TransactionValue};

/// "No producer id": -1 on the wire.
pub const NO_PRODUCER_ID: i64 = -1;
/// "No epoch": -1 on the wire.
pub const NO_PRODUCER_EPOCH: i16 = -1;
/// The last epoch that a client may have. The one above is kept for fencing it.
const LAST_EPOCH: i16 = i16::MAX - 1;
