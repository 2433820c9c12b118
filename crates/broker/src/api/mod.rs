//! The supported APIs: one table, and one handler file per API, named by its key.
//!
//! To add an API:
//!
//! 1. Write its message table in `crates/protocol/schemas/` and run `cargo xtask codegen`.
//! 2. Write its handler in a file here. Start with a header that gives the versions, the behaviour and the gaps.
//! 3. Declare the module and add a row to the table.
//!
//! ApiVersions, dispatch, metrics and `docs/reference/compatibility.md` are derived from the row, which also says
//! whether the API is audited.

mod acls;
mod alter_settings;
mod commits;
mod group_requests;
pub(crate) mod joining;
mod modern_groups;
mod p00_produce;
mod p01_fetch;
pub(crate) mod p02_list_offsets;
mod p03_metadata;
mod p08_offset_commit;
mod p09_offset_fetch;
mod p10_find_coordinator;
mod p11_join_group;
mod p12_heartbeat;
mod p13_leave_group;
mod p14_sync_group;
mod p15_describe_groups;
mod p16_list_groups;
mod p17_sasl_handshake;
mod p18_api_versions;
mod p19_create_topics;
mod p20_delete_topics;
mod p21_delete_records;
mod p22_init_producer_id;
mod p23_offset_for_leader_epoch;
pub(crate) mod p24_add_partitions_to_txn;
mod p25_add_offsets_to_txn;
mod p26_end_txn;
pub(crate) mod p27_write_txn_markers;
mod p28_txn_offset_commit;
mod p29_describe_acls;
mod p30_create_acls;
mod p31_delete_acls;
mod p32_describe_configs;
mod p33_alter_configs;
mod p34_alter_replica_log_dirs;
mod p35_describe_log_dirs;
mod p36_sasl_authenticate;
mod p37_create_partitions;
mod p38_create_delegation_token;
mod p39_renew_delegation_token;
mod p40_expire_delegation_token;
mod p41_describe_delegation_token;
mod p42_delete_groups;
mod p43_elect_leaders;
mod p44_incremental_alter_configs;
mod p45_alter_partition_reassignments;
mod p46_list_partition_reassignments;
mod p47_offset_delete;
mod p48_describe_client_quotas;
mod p49_alter_client_quotas;
mod p50_describe_user_scram_credentials;
mod p51_alter_user_scram_credentials;
pub(crate) mod p55_describe_quorum;
mod p57_update_features;
mod p60_describe_cluster;
mod p61_describe_producers;
mod p64_unregister_broker;
mod p65_describe_transactions;
mod p66_list_transactions;
mod p68_consumer_group_heartbeat;
mod p69_consumer_group_describe;
mod p71_get_telemetry_subscriptions;
mod p72_push_telemetry;
mod p74_list_config_resources;
mod p75_describe_topic_partitions;
mod p76_share_group_heartbeat;
mod p77_share_group_describe;
mod p78_share_fetch;
mod p79_share_acknowledge;
mod p80_add_raft_voter;
mod p81_remove_raft_voter;
mod p88_streams_group_heartbeat;
mod p89_streams_group_describe;
mod p90_describe_share_group_offsets;
mod p91_alter_share_group_offsets;
mod p92_delete_share_group_offsets;
mod p93_streams_group_topology_description_update;
mod p94_unregister_controller;
mod recorded;
mod repeats;
mod share_requests;
mod stale_metadata;
mod transaction_requests;
mod voters;

use std::ops::RangeInclusive;
use std::sync::Arc;

use chronik_access::Operation;
use chronik_base::ErrorCode;
use chronik_protocol::messages::api_versions::ApiVersion;
use chronik_protocol::{ApiKey, Decode, DecodeError, Reader};

use crate::call::Call;
use crate::connection::KafkaConnection;
use crate::outcome::Outcome;

pub(crate) use p36_sasl_authenticate::bare_message;
pub(crate) use stale_metadata::time_to_catch_up;

/// Decodes the request body and calls its handler with the components that it uses. Everything that determines request
/// order happens before this returns.
pub(crate) type ApiHandler =
    fn(&Arc<KafkaConnection>, &mut Call<'_>, &mut Reader) -> Result<Outcome, DecodeError>;

/// One row of the table.
pub(crate) struct SupportedApi {
    pub(crate) key: ApiKey,
    pub(crate) versions: RangeInclusive<i16>,
    pub(crate) handler: ApiHandler,
}

/// Expands a handler's argument: a component, or the `connection` for a hot path whose response waits.
macro_rules! argument {
    ($connection:ident, connection) => {
        $connection
    };
    ($connection:ident, $part:ident) => {
        &$connection.parts.$part
    };
}

/// Expands a row's authorization rule:
///
/// - `anyone`: no authorization.
/// - `cluster`: requires the given operation on the cluster. Otherwise the file's `refused` builds the response.
/// - `each`: the handler authorizes each resource.
macro_rules! check_access {
    (anyone, $file:ident, $call:ident, $request:ident, $outcome:expr) => {
        $outcome
    };
    (each, $file:ident, $call:ident, $request:ident, $outcome:expr) => {
        $outcome
    };
    (cluster $operation:ident, $file:ident, $call:ident, $request:ident, $outcome:expr) => {
        if $call.requester.may_with_cluster(Operation::$operation) {
            $outcome
        } else {
            $call.ready(&$file::refused(&$request, ErrorCode::ClusterAuthorizationFailed))
        }
    };
}

/// Expands a row's audit rule:
///
/// - `recorded`: an administrative change, described by the file's `changes`, which gets any listed components.
/// - `unrecorded`: a read, or a routine client write such as records or group membership.
macro_rules! record_changes {
    (unrecorded, $file:ident, $connection:ident, $call:ident, $request:ident, $outcome:expr) => {
        $outcome
    };
    (recorded $(($($part:ident),*))?, $file:ident, $connection:ident, $call:ident, $request:ident, $outcome:expr) => {{
        let changes = $file::changes(&$request $($(, &$connection.parts.$part)*)?);
        if changes.is_some() {
            $call.requester = $call.requester.audited_from_response();
        }
        let outcome = $outcome;
        recorded::record(&$connection.parts.audit, $call, changes, outcome)
    }};
}

/// Builds the table. A row has the API, the supported versions, the handler's file and the components passed to it, the
/// authorization rule and the audit rule.
macro_rules! serve {
    ($($key:ident $versions:expr, $file:ident($($part:ident),*), $need:ident $($operation:ident)?, $record:ident $(($($of:ident),*))?;)+) => {
        /// The supported APIs in key order. Both ApiVersions and dispatch use this table, so only implemented APIs are
        /// advertised.
        pub(crate) static TABLE: &[SupportedApi] = &[$(SupportedApi {
            key: ApiKey::$key,
            versions: $versions,
            handler: |_connection, call, reader| {
                let request = Decode::decode(reader, call.version)?;
                Ok(record_changes!($record $(($($of),*))?, $file, _connection, call, request, {
                    check_access!($need $($operation)?, $file, call, request, {
                        $file::handle(call, request, $(argument!(_connection, $part)),*)
                    })
                }))
            },
        }),+];
    };
}

serve! {
    Produce 3..=13, p00_produce(connection), each, unrecorded;
    Fetch 4..=18, p01_fetch(fetches, quotas, connection), each, unrecorded;
    ListOffsets 1..=11, p02_list_offsets(replicas, cluster), each, unrecorded;
    Metadata 0..=13, p03_metadata(cluster, administration, groups, transactions, quotas), each, unrecorded;
    OffsetCommit 2..=10, p08_offset_commit(replicas, groups), each, recorded(metadata);
    OffsetFetch 1..=10, p09_offset_fetch(replicas, groups), each, unrecorded;
    FindCoordinator 0..=6, p10_find_coordinator(cluster, groups, transactions), each, unrecorded;
    JoinGroup 0..=9, p11_join_group(groups), each, unrecorded;
    Heartbeat 0..=4, p12_heartbeat(groups), each, unrecorded;
    LeaveGroup 0..=5, p13_leave_group(groups), each, unrecorded;
    SyncGroup 0..=5, p14_sync_group(groups), each, unrecorded;
    DescribeGroups 0..=6, p15_describe_groups(groups), each, unrecorded;
    ListGroups 0..=5, p16_list_groups(groups), each, unrecorded;
    SaslHandshake 0..=1, p17_sasl_handshake(access), anyone, unrecorded;
    ApiVersions 0..=5, p18_api_versions(node, cluster, settings, served_versions), anyone, unrecorded;
    CreateTopics 2..=7, p19_create_topics(administration, replicas, quotas), each, recorded;
    DeleteTopics 1..=6, p20_delete_topics(administration, quotas, remote_storage), each, recorded;
    DeleteRecords 0..=2, p21_delete_records(replicas, remote_storage), each, recorded;
    InitProducerId 0..=5, p22_init_producer_id(producers, transactions), each, unrecorded;
    OffsetForLeaderEpoch 2..=4, p23_offset_for_leader_epoch(replicas, cluster), each, unrecorded;
    AddPartitionsToTxn 0..=5, p24_add_partitions_to_txn(replicas, transactions), each, unrecorded;
    AddOffsetsToTxn 0..=4, p25_add_offsets_to_txn(groups, transactions), each, unrecorded;
    EndTxn 0..=5, p26_end_txn(transactions), each, unrecorded;
    WriteTxnMarkers 1..=2, p27_write_txn_markers(replicas, groups), each, recorded;
    TxnOffsetCommit 0..=6, p28_txn_offset_commit(replicas, groups, transactions), each, unrecorded;
    DescribeAcls 1..=3, p29_describe_acls(administration), cluster Describe, unrecorded;
    CreateAcls 1..=3, p30_create_acls(administration), cluster Alter, recorded;
    DeleteAcls 1..=3, p31_delete_acls(administration), cluster Alter, recorded;
    DescribeConfigs 1..=4, p32_describe_configs(administration), each, unrecorded;
    AlterConfigs 0..=2, p33_alter_configs(administration), each, recorded;
    AlterReplicaLogDirs 1..=2, p34_alter_replica_log_dirs(replicas), cluster Alter, recorded;
    DescribeLogDirs 1..=5, p35_describe_log_dirs(metadata, replicas), cluster Describe, unrecorded;
    SaslAuthenticate 0..=2, p36_sasl_authenticate(access), anyone, unrecorded;
    CreatePartitions 0..=3, p37_create_partitions(administration, quotas), each, recorded;
    CreateDelegationToken 0..=3, p38_create_delegation_token(tokens), each, recorded;
    RenewDelegationToken 0..=2, p39_renew_delegation_token(tokens), each, recorded;
    ExpireDelegationToken 0..=2, p40_expire_delegation_token(tokens), each, recorded;
    DescribeDelegationToken 0..=3, p41_describe_delegation_token(tokens), each, unrecorded;
    DeleteGroups 0..=3, p42_delete_groups(groups), each, recorded;
    ElectLeaders 0..=2, p43_elect_leaders(administration), cluster Alter, recorded;
    IncrementalAlterConfigs 0..=1, p44_incremental_alter_configs(administration), each, recorded;
    AlterPartitionReassignments 0..=1, p45_alter_partition_reassignments(administration), cluster Alter, recorded;
    ListPartitionReassignments 0..=0, p46_list_partition_reassignments(cluster), cluster Describe, unrecorded;
    OffsetDelete 0..=0, p47_offset_delete(replicas, groups), each, recorded;
    DescribeClientQuotas 0..=1, p48_describe_client_quotas(metadata), cluster DescribeConfigs, unrecorded;
    AlterClientQuotas 0..=1, p49_alter_client_quotas(administration), cluster AlterConfigs, recorded;
    DescribeUserScramCredentials 0..=0, p50_describe_user_scram_credentials(metadata), cluster Describe, unrecorded;
    AlterUserScramCredentials 0..=0, p51_alter_user_scram_credentials(metadata, administration), cluster Alter, recorded;
    DescribeQuorum 0..=2, p55_describe_quorum(node, metadata, peers), cluster Describe, unrecorded;
    UpdateFeatures 0..=2, p57_update_features(administration), cluster Alter, recorded;
    DescribeCluster 0..=2, p60_describe_cluster(cluster), anyone, unrecorded;
    DescribeProducers 0..=0, p61_describe_producers(replicas), each, unrecorded;
    UnregisterBroker 0..=0, p64_unregister_broker(administration), cluster Alter, recorded;
    DescribeTransactions 0..=0, p65_describe_transactions(transactions), each, unrecorded;
    ListTransactions 0..=2, p66_list_transactions(transactions), each, unrecorded;
    ConsumerGroupHeartbeat 0..=1, p68_consumer_group_heartbeat(groups), each, unrecorded;
    ConsumerGroupDescribe 0..=1, p69_consumer_group_describe(groups), each, unrecorded;
    GetTelemetrySubscriptions 0..=0, p71_get_telemetry_subscriptions(client_metrics), anyone, unrecorded;
    PushTelemetry 0..=0, p72_push_telemetry(client_metrics), anyone, unrecorded;
    ListConfigResources 0..=1, p74_list_config_resources(cluster), cluster DescribeConfigs, unrecorded;
    DescribeTopicPartitions 0..=0, p75_describe_topic_partitions(cluster), each, unrecorded;
    ShareGroupHeartbeat 1..=1, p76_share_group_heartbeat(groups), each, unrecorded;
    ShareGroupDescribe 1..=1, p77_share_group_describe(groups), each, unrecorded;
    ShareFetch 1..=2, p78_share_fetch(shares, cluster, quotas, connection), each, unrecorded;
    ShareAcknowledge 1..=2, p79_share_acknowledge(shares, cluster), each, unrecorded;
    AddRaftVoter 0..=1, p80_add_raft_voter(metadata), cluster Alter, recorded;
    RemoveRaftVoter 0..=0, p81_remove_raft_voter(metadata), cluster Alter, recorded;
    StreamsGroupHeartbeat 0..=1, p88_streams_group_heartbeat(groups, administration, quotas, audit), each, unrecorded;
    StreamsGroupDescribe 0..=1, p89_streams_group_describe(groups), each, unrecorded;
    DescribeShareGroupOffsets 0..=1, p90_describe_share_group_offsets(shares), each, unrecorded;
    AlterShareGroupOffsets 0..=0, p91_alter_share_group_offsets(groups), each, recorded;
    DeleteShareGroupOffsets 0..=0, p92_delete_share_group_offsets(groups), each, recorded;
    StreamsGroupTopologyDescriptionUpdate 0..=0, p93_streams_group_topology_description_update(groups), each, unrecorded;
    UnregisterController 0..=0, p94_unregister_controller(metadata, administration), cluster Alter, recorded;
}

/// Returns the table in wire format. Like Kafka 4 (KAFKA-18659), it advertises Produce from version 0, because
/// librdkafka enables compression only then. librdkafka still produces with newer versions, and versions below the
/// table's are rejected like any other unsupported version.
pub(crate) fn served_versions() -> Vec<ApiVersion> {
    TABLE
        .iter()
        .map(|row| ApiVersion {
            api_key: row.key as i16,
            min_version: if row.key == ApiKey::Produce { 0 } else { *row.versions.start() },
            max_version: *row.versions.end(),
        })
        .collect()
}

/// Returns every supported API with its versions, in key order.
pub fn served_apis() -> impl Iterator<Item = (ApiKey, RangeInclusive<i16>)> {
    TABLE.iter().map(|row| (row.key, row.versions.clone()))
}

/// Returns the row for an API key.
pub(crate) fn find(key: ApiKey) -> Option<&'static SupportedApi> {
    TABLE.binary_search_by_key(&(key as i16), |row| row.key as i16).ok().and_then(|at| TABLE.get(at))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_table_is_sorted_and_within_the_codec() {
        assert!(TABLE.is_sorted_by_key(|row| row.key as i16));
        for row in TABLE {
            let codec = row.key.codec_versions().unwrap();
            assert!(
                codec.start() <= row.versions.start() && row.versions.end() <= codec.end(),
                "{}",
                row.key.name()
            );
            assert!(find(row.key).is_some());
        }
    }
}
