//! The broker's metric families, with their names and help texts. `docs/reference/metrics.md` is generated from these
//! tables.

use chronik_metrics::{Family, Section};

const fn counter(name: &'static str, help: &'static str, labels: &'static [&'static str]) -> Family {
    Family::counter(name, help, labels)
}

const fn gauge(name: &'static str, help: &'static str, labels: &'static [&'static str]) -> Family {
    Family::gauge(name, help, labels)
}

const fn histogram(name: &'static str, help: &'static str, labels: &'static [&'static str]) -> Family {
    Family::histogram(name, help, labels)
}

macro_rules! families {
    ($section:ident, $title:literal, $about:literal; $($name:ident = $kind:ident $metric:literal $labels:expr, $help:literal $(, formerly $former:literal)?;)+) => {
        $(#[doc = concat!("`", $metric, "`.")] pub static $name: Family = $kind($metric, $help, &$labels)$(.formerly($former))?;)+
        const $section: Section = Section { title: $title, about: $about, families: &[$(&$name),+] };
    };
}

families! {
    REQUEST_SECTION, "Kafka requests", "";
    REQUESTS = counter "chronik_requests" ["api"], "Requests received, by API";
    REQUEST_TIME = histogram "chronik_request_duration_seconds" ["api"], "Request latency from arrival to response, by API; for fetches and joins it includes the wait \
         that the client allowed";
    SLOW_REQUESTS = counter "chronik_slow_requests" ["api"], "Requests that took longer than slow.request.ms, by API, excluding the wait that the client allowed";
    APPENDED_BATCHES = counter "chronik_appended_batches" [], "Record batches appended";
    APPENDED_RECORDS = counter "chronik_appended_records" [], "Records appended";
    APPENDED_BYTES = counter "chronik_appended_bytes" [], "Bytes of record batches appended";
    REJECTED_BATCHES = counter "chronik_rejected_batches" [], "Record batches rejected before being appended", formerly "chronik_refused_batches";
    FETCHED_BYTES = counter "chronik_fetched_bytes" [], "Bytes of record batches fetched by consumers";
    COLD_READS = counter "chronik_cold_reads" ["reader"], "Reads that ran on a blocking thread because their data was not cached or their files were not open, for a consumer or a follower";
    THROTTLED = counter "chronik_throttled_requests" [], "Responses after which a client was throttled by a quota", formerly "chronik_quota_waits";
    THROTTLE_TIME = counter "chronik_throttle_time_seconds" [], "Total time for which clients were throttled by quotas", formerly "chronik_quota_wait_seconds";
    AUTHENTICATIONS = counter "chronik_authentications" ["outcome"], "Client authentications, successful (accepted) and failed (refused)", formerly "chronik_sign_ins";
    AUDIT_RECORDS = counter "chronik_audit_records" ["outcome"], "Audit records that reached audit.topic (written) or did not (dropped)";
    FETCH_SESSIONS = gauge "chronik_fetch_sessions" [], "Fetch sessions (KIP-227)";
}

families! {
    ACK_SECTION, "Acknowledgements", "";
    ACK_WAIT = histogram "chronik_acknowledgement_wait_seconds" [], "Time that produce requests with acks=all waited for acknowledgement";
    ACK_TIMEOUTS = counter "chronik_acknowledgement_timeouts" ["cause"], "Produce requests that timed out waiting for acknowledgement, by cause";
}

families! {
    LOG_SECTION, "Log and disk", "";
    LOG_JOURNAL = counter "chronik_log_journal_written_bytes" [], "Bytes written to the journal (the write-ahead log)";
    LOG_SEGMENTS = counter "chronik_log_segment_written_bytes" [], "Bytes written to segments and indexes";
    LOG_DIRECT_IO = counter "chronik_log_direct_io_bytes" [], "Always 0, because segments are written through the page cache";
    LOG_CHECKPOINT_BYTES = counter "chronik_log_checkpoint_written_bytes" [], "Bytes written to checkpoints";
    LOG_GROUP_COMMITS = counter "chronik_log_group_commits" [], "Group commits: batches of appends written to the journal together", formerly "chronik_log_groups";
    LOG_FLUSHES = counter "chronik_log_fsyncs" [], "Number of fsyncs", formerly "chronik_log_flushes";
    LOG_FLUSH_TIME = counter "chronik_log_fsync_seconds" [], "Total time spent in fsync", formerly "chronik_log_flush_seconds";
    LOG_FLUSH_MAX = gauge "chronik_log_fsync_max_seconds" [], "The longest fsync since startup", formerly "chronik_log_flush_max_seconds";
    LOG_QUEUED = gauge "chronik_log_queued_bytes" [], "Bytes appended and not yet written to the journal";
    LOG_MEMORY = gauge "chronik_log_memory_bytes" [], "Bytes of records held in memory";
    LOG_CHECKPOINTS = counter "chronik_log_checkpoints" [], "Checkpoints";
    LOG_PRODUCER_IDS = gauge "chronik_log_producer_ids" [], "Producer ids that the node tracks, each counted once per partition; max.producer.ids.per.node is the limit";
    LOG_PRODUCER_ID_REJECTIONS = counter "chronik_log_producer_id_rejections" [], "Batches of new producers that were rejected because of max.producer.ids.per.node";
    LOG_UNCLEANABLE = gauge "chronik_log_uncleanable_partitions" [], "Partitions whose compaction failed and is retried every ten minutes";
    LOG_DAMAGED = gauge "chronik_log_corrupt_partitions" [], "Partitions whose log on this node is corrupt: it is offline, or the scrubber found unreadable \
         records", formerly "chronik_log_damaged_partitions";
    LOG_QUARANTINED = gauge "chronik_log_quarantine_entries" ["reason"], "Quarantine entries on this node that wait for an operator: stray logs, committed records that the leader lacks, records after a corrupt batch, and other truncated records";
    LOG_SCRUBBED = counter "chronik_log_scrubbed_bytes" [], "Bytes of segments that the scrubber has checked";
    LOG_SCRUB_PASSES = counter "chronik_log_scrub_passes" [], "Completed passes of the scrubber over all logs";
    LOG_SCRUB_DAMAGE = counter "chronik_log_scrub_corrupt_ranges" [], "Ranges of corrupt records that the scrubber has found, repaired or not", formerly "chronik_log_scrub_damaged_ranges";
    STORAGE_STATE = gauge "chronik_storage_state" ["state"], "1 for the current storage state: writable, full, stalled or failed. With several log directories, that of the healthiest";
    LOG_DIR_STATE = gauge "chronik_log_dir_state" ["dir", "state"], "1 for the current state of each of several log directories: writable, full, stalled or failed (which includes offline)";
    LOG_DIR_SIZE = gauge "chronik_log_dir_size_bytes" ["dir"], "Size of the log directory's file system";
    LOG_DIR_FREE = gauge "chronik_log_dir_free_bytes" ["dir"], "Free bytes in the log directory's file system";
    JOURNAL_DIR_SIZE = gauge "chronik_journal_dir_size_bytes" ["dir"], "Size of the file system of `journal.dir`";
    JOURNAL_DIR_FREE = gauge "chronik_journal_dir_free_bytes" ["dir"], "Free bytes in the file system of `journal.dir`";
    LOG_DIR_LOGS = gauge "chronik_log_dir_replicas" ["dir"], "Replicas in the log directory, including the copy of a move";
    LOG_DIR_APPENDED = counter "chronik_log_dir_appended_bytes" ["dir"], "Bytes of record batches appended in the log directory";
    LOG_DIR_FLUSHES = counter "chronik_log_dir_fsyncs" ["dir"], "Number of fsyncs in the log directory";
    LOG_DIR_FLUSH_TIME = counter "chronik_log_dir_fsync_seconds" ["dir"], "Total time spent in fsync in the log directory";
    LOG_DIR_MOVES = gauge "chronik_log_dir_moves" [], "Unfinished moves of replicas between this node's log directories";
}

families! {
    REMOTE_SECTION, "Tiered storage", "Sizes and lag are those of the partitions that the node leads.";
    REMOTE_FAILING = gauge "chronik_remote_storage_failing" [], "1 while the store is not the cluster's, uploads, deletions or reads fail, or complete recovery points are overdue; chronik cluster status has the cause";
    REMOTE_UNREADABLE = gauge "chronik_remote_unreadable_partitions" [], "Partitions in which the node has found unreadable remote records";
    REMOTE_BYTES = gauge "chronik_remote_log_bytes" [], "Bytes of record batches in the object store";
    REMOTE_PENDING = gauge "chronik_remote_pending_bytes" [], "Estimated bytes of committed records that are not uploaded yet";
    REMOTE_LAG = gauge "chronik_remote_upload_lag_seconds" [], "The longest time since a partition with pending records was fully uploaded";
    REMOTE_CACHE = gauge "chronik_remote_cache_bytes" [], "Bytes of remote data cached in memory";
    REMOTE_CACHE_DISK = gauge "chronik_remote_cache_disk_bytes" [], "Bytes of remote data cached on disk";
    RECOVERY_POINT_AGE = gauge "chronik_remote_recovery_point_age_seconds" [], "On the metadata leader, the age of the latest recovery point; otherwise 0";
    REMOTE_OPERATIONS = counter "chronik_remote_operations" ["operation"], "Operations on the object store: create, get, delete or list. Retries and long listings make further requests";
}

families! {
    PARTITION_SECTION, "Topics and partitions",
    "Partition counts are reported by each partition's leader, so that the sum over all nodes counts \
     each partition once.";
    TOPICS = gauge "chronik_topics" [], "Topics in the cluster";
    PARTITIONS = gauge "chronik_partitions" [], "Partitions in the cluster";
    LEADERS = gauge "chronik_leader_partitions" [], "Partitions that this node leads";
    REPLICAS = gauge "chronik_replica_partitions" [], "Partitions with a replica on this node";
    OFFLINE = gauge "chronik_offline_partitions" [], "Offline partitions: partitions in the cluster without a leader";
    UNDER_REPLICATED = gauge "chronik_under_replicated_partitions" [], "Under-replicated partitions led by this node: the ISR is smaller than the replica set";
    UNDER_MIN_ISR = gauge "chronik_under_min_isr_partitions" [], "Partitions led by this node whose ISR is smaller than min.insync.replicas";
    REASSIGNING = gauge "chronik_reassigning_partitions" [], "Partitions led by this node that are being reassigned";
    ISR_SHRINKS = counter "chronik_isr_shrinks" [], "ISR shrinks of partitions led by this node";
    ISR_EXPANDS = counter "chronik_isr_expands" [], "ISR expansions of partitions led by this node";
    ISR_CHANGES = counter "chronik_isr_changes" [], "Committed ISR changes that this node proposed as leader";
    LEADER_ELECTIONS = counter "chronik_leader_elections" [], "Partition leader elections won by this node";
    CLUSTER_ELECTIONS = counter "chronik_cluster_leader_elections" [], "Partition leader elections since the cluster was created";
    UNCLEAN_ELECTIONS = counter "chronik_cluster_unclean_leader_elections" [], "Unclean leader elections: the new leader was neither in sync nor eligible, so records may have \
         been lost";
}

families! {
    TOPIC_SECTION, "Traffic by topic",
    "Each node counts the requests that it serves, so sum over the nodes. Replication to followers is not counted. \
     At most `metrics.topics.max` series per metric (0: none). A topic's series end when it is deleted.";
    TOPIC_APPENDED_BYTES = counter "chronik_topic_appended_bytes" ["topic"], "Bytes of record batches appended as leader: by producers, a cluster link, or the node itself";
    TOPIC_APPENDED_RECORDS = counter "chronik_topic_appended_records" ["topic"], "Records in those batches";
    TOPIC_FETCHED_BYTES = counter "chronik_topic_fetched_bytes" ["topic"], "Bytes of record batches fetched by consumers, including share groups and HTTP clients";
    TOPIC_FETCHED_RECORDS = counter "chronik_topic_fetched_records" ["topic"], "Records fetched, counted by offsets, which include transaction markers and compacted records";
    TOPIC_PRODUCE_ERRORS = counter "chronik_topic_produce_errors" ["topic"], "Partitions for which a Produce request failed, including retriable errors";
    TOPIC_FETCH_ERRORS = counter "chronik_topic_fetch_errors" ["topic"], "Partitions for which a Fetch or ShareFetch request failed, including retriable errors";
    TOPIC_OMITTED = gauge "chronik_topic_omitted" [], "Topics that were omitted because of metrics.topics.max";
}

families! {
    SERIES_SECTION, "By partition",
    "At most `metrics.partitions.max` series per metric (0: none); `chronik_partition_omitted` counts \
     the omitted partitions.";
    PARTITION_START = gauge "chronik_partition_log_start_offset" ["topic", "partition"], "Log start offset of a partition led by this node";
    PARTITION_END = gauge "chronik_partition_log_end_offset" ["topic", "partition"], "Log end offset of a partition led by this node";
    PARTITION_MARK = gauge "chronik_partition_high_watermark" ["topic", "partition"], "High watermark of a partition led by this node: the offset up to which consumers can read";
    PARTITION_SIZE = gauge "chronik_partition_size_bytes" ["topic", "partition"], "Size of a partition led by this node";
    PARTITION_ISR = gauge "chronik_partition_in_sync_replicas" ["topic", "partition"], "ISR size of a replicated partition led by this node";
    PARTITION_OMITTED = gauge "chronik_partition_omitted" [], "Partitions led by this node that were omitted because of metrics.partitions.max", formerly "chronik_partition_left_out";
}

families! {
    FOLLOWER_SECTION, "Followers and replication",
    "By follower, and by partition and follower. The latter are limited to the `metrics.partitions.max` \
     series with the most lag.";
    FOLLOWER_PARTITIONS = gauge "chronik_follower_partitions" ["follower"], "Partitions led by this node that a follower replicates";
    FOLLOWER_IN_SYNC = gauge "chronik_follower_in_sync_partitions" ["follower"], "Partitions led by this node for which a follower is in the ISR";
    FOLLOWER_ALL_LAG = gauge "chronik_follower_all_lag_records" ["follower"], "A follower's total lag in records, over all partitions led by this node";
    FOLLOWER_MAX_LAG = gauge "chronik_follower_max_lag_seconds" ["follower"], "The longest time since a follower was last caught up, over all partitions led by this node";
    LAG_RECORDS = gauge "chronik_follower_lag_records" ["topic", "partition", "follower"], "Follower lag in records";
    LAG_BYTES = gauge "chronik_follower_lag_bytes" ["topic", "partition", "follower"], "Follower lag in bytes, estimated from the average record size";
    LAG_SECONDS = gauge "chronik_follower_lag_seconds" ["topic", "partition", "follower"], "Time since a follower was last caught up with its leader";
    LAG_OMITTED = gauge "chronik_follower_lag_omitted" [], "Follower lag series that were omitted because of metrics.partitions.max", formerly "chronik_follower_lag_left_out";
    PEER_CONNECTED = gauge "chronik_peer_connected" ["node"], "Whether this node's outbound connection to another node is up";
    REPLICATION_RECEIVED = counter "chronik_replication_received_bytes" ["node", "link"], "Bytes received from another node: replicated records, follower acknowledgements and metadata";
    REPLICATION_SENT = counter "chronik_replication_sent_bytes" ["node", "link"], "Bytes sent to another node: replicated records, follower acknowledgements and metadata";
}

families! {
    GROUP_SECTION, "Consumer groups",
    "Reported by each group's coordinator. At most `metrics.groups.max` series per metric; omitted \
     series are counted.";
    GROUPS = gauge "chronik_groups" ["state"], "Groups, by state";
    GROUPS_BY_TYPE = gauge "chronik_groups_by_type" ["type"], "Groups, by type: classic, consumer, share or streams";
    GROUP_MEMBERS_LEFT = counter "chronik_group_members_left" ["reason"], "Members removed from their groups: they left, their session timed out (silent), they did not \
         rejoin (not_rejoined) or sync (not_synced) or give up partitions (not_revoked) in time, or the \
         group was full (group_full). Each is logged";
    CONSUMER_LAG = gauge "chronik_consumer_lag" ["group", "topic", "partition"], "Consumer lag: records between a group's committed offset and the end of the partition, on any \
         leader; absent while the leader does not respond. For a share group, the records that are not \
         complete";
    CONSUMER_LAG_OMITTED = gauge "chronik_consumer_lag_omitted" [], "Consumer lag series that were omitted because of metrics.groups.max", formerly "chronik_consumer_lag_left_out";
    SHARE_SESSIONS = gauge "chronik_share_sessions" [], "Share sessions: members of share groups that fetch from this node";
    SHARE_PARTITIONS = gauge "chronik_share_partitions" [], "Share-partitions that are loaded on this node";
    SHARE_RECORDS_ACQUIRED = counter "chronik_share_records_acquired" [], "Records delivered to members of share groups, including redeliveries";
    SHARE_RECORDS_ACKNOWLEDGED = counter "chronik_share_records_acknowledged" ["type"], "Records that members of share groups acknowledged: accept, release, reject or renew";
    SHARE_RECORDS = gauge "chronik_share_records" ["group", "topic", "state"], "Incomplete records of a share group, on its coordinator: ready, in_flight, delayed, or \
         archiving until their dead letters are written";
    SHARE_RECORDS_DEAD = counter "chronik_share_records_dead_lettered" ["group", "topic"], "Records that a share group has written to its dead-letter topic";
    SHARE_RECORDS_DROPPED = counter "chronik_share_records_dropped" ["group", "topic", "reason"], "Records that a share group has neither accepted nor dead-lettered: rejected, delivery_limit, \
         retention (or DeleteRecords) or compaction";
    SHARE_INVALID_DUE_TIMES = counter "chronik_share_invalid_due_times" ["group", "topic"], "Records that were not delayed, because their due time is invalid";
    SHARE_OLDEST_AGE = gauge "chronik_share_oldest_record_age_seconds" ["group", "topic"], "Age of a share group's oldest incomplete record";
    SHARE_RETENTION_USED = gauge "chronik_share_retention_used_ratio" ["group", "topic"], "How much of retention.ms or retention.bytes its incomplete records have used, or need until \
         their due times, up to 10; from 1 on they can be deleted";
    SHARE_PARTITIONS_UNREPORTED = gauge "chronik_share_partitions_unreported" ["group", "topic"], "Partitions that the gauges of a share group lack, because their leaders did not respond in time";
    SHARE_DEAD_LETTERS = counter "chronik_share_dead_letters" ["outcome"], "Records for dead-letter topics: written, or dropped because the topic is missing or does not \
         allow them";
}

families! {
    COORDINATOR_SECTION, "Coordinator limits",
    "The resources are `groups`, `offsets`, `members`, `group_bytes`, `transactional_ids`, `transaction_partitions` and `transaction_producer_ids`.";
    COORDINATOR_USAGE = gauge "chronik_coordinator_usage" ["resource"], "How much of a resource the group and transaction coordinators of this node hold";
    COORDINATOR_LIMIT = gauge "chronik_coordinator_limit" ["resource"], "The limit of a resource: `max.groups.per.node` and the related settings";
    COORDINATOR_REJECTIONS = counter "chronik_coordinator_rejections" ["resource"], "Requests rejected with POLICY_VIOLATION because they would have exceeded the limit";
}

families! {
    TRANSACTION_SECTION, "Transactions", "Reported by each transaction's coordinator.";
    TRANSACTIONAL_IDS = gauge "chronik_transactional_ids" ["state"], "Transactional ids, by the state of their latest transaction";
    TRANSACTION_AGE = gauge "chronik_transaction_age_max_seconds" [], "Age of the oldest open transaction, which blocks read_committed consumers";
    TRANSACTIONS_TIMED_OUT = counter "chronik_transactions_timed_out" [], "Transactions aborted because they exceeded their timeout";
}

families! {
    BALANCER_SECTION, "Balancer", "The balancer runs on the metadata leader.";
    BALANCER_CHANGES = counter "chronik_balancer_changes" ["kind"], "Changes that the balancer made on this node, by kind: disk, leader, dead_node or cancel";
    BALANCER_IN_PROGRESS = gauge "chronik_balancer_moves_in_progress" [], "The balancer's reassignments that were in progress after its last round";
    BALANCER_PLANNED = gauge "chronik_balancer_moves_planned" [], "Changes in the balancer's last plan that have not started";
    BALANCER_WAITING = gauge "chronik_balancer_waiting" [], "Reasons why the balancer's last round deferred work; `chronik cluster balance` lists them";
}

families! {
    QUORUM_SECTION, "Metadata quorum (Raft)", "";
    BROKERS = gauge "chronik_brokers" ["state"], "Registered brokers, by whether they are live or fenced";
    METADATA_TERM = gauge "chronik_metadata_term" [], "The metadata leader's term";
    METADATA_LEADER = gauge "chronik_metadata_leader" [], "The node id of the metadata leader (the controller), or -1 if unknown";
    METADATA_IS_LEADER = gauge "chronik_metadata_is_leader" [], "1 if this node is the metadata leader (the active controller), else 0", formerly "chronik_metadata_leads";
    METADATA_LAST = gauge "chronik_metadata_last_index" [], "Entries in this node's metadata log";
    METADATA_COMMIT = gauge "chronik_metadata_commit_index" [], "Metadata log entries that this node knows to be committed";
    METADATA_APPLIED = gauge "chronik_metadata_applied_index" [], "Metadata log entries that this node has applied";
    METADATA_OFFSET = gauge "chronik_metadata_offset" [], "The offset of the last metadata command that this node has applied";
    METADATA_ELECTED = counter "chronik_metadata_elected" [], "Metadata leader elections won by this node";
    VOTER_LAG = gauge "chronik_metadata_voter_lag" ["node"], "A voter's lag in entries, reported by the metadata leader";
    OBSERVER_LAG = gauge "chronik_metadata_observer_lag" ["node"], "The lag in commands of an observer that fetches from this node";
    METADATA_COMMANDS = counter "chronik_metadata_commands" [], "Metadata changes submitted on this node";
    METADATA_FORWARDED = counter "chronik_metadata_forwarded" [], "Metadata changes forwarded to the metadata leader";
    METADATA_NO_QUORUM = counter "chronik_metadata_no_quorum" [], "Metadata changes rejected because there was no quorum";
    METADATA_TIMED_OUT = counter "chronik_metadata_timed_out" [], "Metadata changes that timed out with an unknown outcome";
    METADATA_FENCED = counter "chronik_metadata_fenced_brokers" [], "Brokers that this node fenced as metadata leader";
}

families! {
    CLIENT_SECTION, "Client metrics",
    "Metrics that [clients push](../guides/client-metrics.md) to this node. A pushed series also has its attributes \
     as labels.";
    CLIENT_GAUGE = gauge "chronik_client_gauge" ["metric", "client_id", "client_instance_id", "principal"], "The latest value of a gauge that a client pushed";
    CLIENT_COUNTER = counter "chronik_client_counter" ["metric", "client_id", "client_instance_id", "principal"], "The latest value of a cumulative counter that a client pushed";
    CLIENT_INSTANCES = gauge "chronik_client_instances" [], "Client instances whose latest push has not expired";
    CLIENT_PUSHES = counter "chronik_client_pushes" ["error"], "PushTelemetry requests, by error code; NONE counts the accepted ones";
    CLIENT_DROPPED = counter "chronik_client_dropped_points" [], "Pushed data points that were dropped because of metrics.clients.max or the limits of one push";
}

/// All metric families of the broker, by section.
pub const METRIC_SECTIONS: &[Section] = &[
    REQUEST_SECTION,
    ACK_SECTION,
    LOG_SECTION,
    REMOTE_SECTION,
    PARTITION_SECTION,
    TOPIC_SECTION,
    SERIES_SECTION,
    FOLLOWER_SECTION,
    GROUP_SECTION,
    TRANSACTION_SECTION,
    COORDINATOR_SECTION,
    BALANCER_SECTION,
    QUORUM_SECTION,
    CLIENT_SECTION,
];
