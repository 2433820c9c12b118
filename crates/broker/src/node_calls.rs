//! The kinds of calls that nodes make to each other beside those of the metadata and of replicas.

/// Asks the metadata leader about the quorum; request and answer are those of DescribeQuorum, after their
/// version.
pub(crate) const ASK_QUORUM: u8 = 48;
/// Asks a leader where its partitions end; request and answer are those of ListOffsets, after their version.
pub(crate) const ASK_ENDS: u8 = 49;
/// Gives a leader recorded changes for the topic of `audit.topic`; the request is that of Produce, after its
/// version, and the answer is empty.
pub(crate) const APPEND_AUDIT: u8 = 50;
/// Has partitions join a transaction, or asks whether they did; request and answer are those of
/// AddPartitionsToTxn, after their version.
pub(crate) const JOIN_TRANSACTION: u8 = 51;
/// Ends transactions in partitions; request and answer are those of WriteTxnMarkers, after their version.
pub(crate) const WRITE_MARKERS: u8 = 52;
/// Reads on in a topic that all nodes share; `shared_topic/wire.rs` has the bytes.
pub(crate) const READ_SHARED: u8 = 53;
/// Answers a request of Kafka's protocol for a client of another node's; see `on_behalf.rs`.
pub(crate) const ASK_ON_BEHALF: u8 = 54;
/// Appends to such a topic if it ends where the sender thinks.
pub(crate) const APPEND_SHARED: u8 = 55;
/// Asks a group's coordinator how far the group was behind in the last hour; the request is the group's name,
/// and `groups/lag_history.rs` has the answer's bytes.
pub(crate) const ASK_LAGS: u8 = 57;
/// Reads batches of a replica, to repair the caller's; `replicas/wire.rs` has the request.
pub(crate) const READ_FOR_REPAIR: u8 = 58;
/// Announces the balancer's moves and requests a node's usage; `balancer/mod.rs` has the JSON.
pub(crate) const BALANCE: u8 = 62;
/// What a node has beside its broker: search.
pub const BESIDE_BROKER: u8 = 64;
