//! A small Kafka client for the admin commands, `chronik produce`, `chronik consume`, and a node's HTTP routes.
//!
//! It works with any Kafka broker: it negotiates versions, and routes each request to the leader, the coordinator or
//! any broker, as needed. A connection has one request in flight; the client is not built for throughput.

mod access;
mod access_api;
mod api_kinds;
mod backoff;
mod client;
mod client_properties;
mod configs;
mod connection;
mod credential_files;
mod error;
mod flags;
mod groups;
mod http;
mod http_scram;
mod http_session;
mod inline_properties;
mod json_record;
mod kerberos;
mod kerberos_properties;
mod log_dirs;
mod member;
mod msk_properties;
mod oauth;
mod oauth_properties;
mod offset_moves;
mod options;
mod partitioner;
mod pool;
mod produce;
mod properties_error;
mod quotas;
mod read;
mod redrive;
mod registry;
mod retry;
mod security;
mod share;
pub mod timestamp;
mod topics;
mod total_lag;
mod transactions;

pub use access::{AclBinding, AclBindingFilter, BatchOutcome, ScramUsers};
pub use access_api::AccessApi;
pub use chronik_auth::{ClientTls, Mechanism, Secret, TlsIdentity, TlsSource, TrustStore, random_id};
/// The protocol messages, for callers that build requests.
pub use chronik_protocol as protocol;
pub use client::{Client, PartitionMetadata, To, TopicMetadata, broker_address, metadata_request};
pub use client_properties::ClientProperties;
pub use configs::ConfigOwner;
pub use connection::{BrokerConnectError, BrokerConnection, greet};
pub use credential_files::{FlagsError, read_secret};
pub use error::{ClientError, Unreachable};
pub use flags::SecurityFlags;
pub use groups::{
    DroppedRecords, GroupDescription, GroupListing, GroupMember, GroupOffset, GroupPositions, GroupSummary,
    GroupType, QueueCounts, TopologyTopics,
};
pub use http::{
    HttpError, HttpUrl, delete_with_token, get_json, get_json_with_token, post_json, request_json,
};
pub use http_scram::ScramParameters;
pub use inline_properties::{InlineProperties, SourceRegistry};
pub use json_record::{JsonRecord, json_headers};
pub use kerberos::KerberosTickets;
pub use log_dirs::{LogDirDescription, LogDirReplica};
pub use member::{Consumer, GroupMembership};
pub use oauth::{OauthSettings, TokenSource};
pub use offset_moves::{MoveTo, OffsetMove};
pub use options::ClientOptions;
pub use partitioner::partition_for_key;
pub use pool::{BrokerDialer, BrokerPool, PoolPolicy, PooledConnection};
pub use produce::ProduceAck;
pub use properties_error::PropertiesError;
pub use read::{
    EARLIEST, EARLIEST_LOCAL, FetchedPartition, LATEST, MAX_TIMESTAMP, PartitionFailure, PartitionFetch,
    ReadOptions, TopicReader,
};
pub use redrive::{DEAD_LETTER_TOPIC, DeadLetter, LetterAction, LetterRange, RedriveStep};
pub use registry::{
    CompatibilityVerdict, InProcessRoutes, ReferredSchema, RegisteredSchema, RegistrySetting,
    SchemaDefinition, SchemaImport, SchemaReference, SchemaRegistry, SubjectSchema,
};
pub use reqwest::Method as HttpMethod;
pub use security::{Login, Security, SecuritySettings};
pub use share::{AcknowledgeType, Acknowledgement, AcquiredPartition, ShareReader};
pub use topics::{NewTopic, Outcomes};
pub use total_lag::TotalLag;
pub use transactions::{TransactionDescription, TransactionListing, TransactionSummary};

/// A topic name and a partition index.
pub type TopicPartition = (String, i32);
