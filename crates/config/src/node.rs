//! The table of the node's own settings, and the struct they fill. The defaults of topic settings (`log.*`
//! and others) are settings of the node too; they come from the table of topic settings.

use std::collections::HashMap;
use std::sync::OnceLock;

use crate::address::{HostPort, Peer};
use crate::ip_range::IpRange;
use crate::kafka::{WITHOUT_EFFECT, WithoutEffect};
use crate::security::{Authorizer, ClusterEncryption, Principals, Security};
use crate::setting::{Change, Chapter, Kind, Setting, Unit};
use crate::settings::Settings;
use crate::topic;
use crate::value::{
    BalancerMode, FeaturesUpgrade, Flush, FromValue, HttpWrites, LogFormat, Password, ReplicaSelector,
};

macro_rules! node_settings {
    ($($(#[doc = $doc:literal])+ $field:ident: $ty:ty = $name:literal, $kind:expr, $unit:ident, $default:expr, $change:ident, $chapter:ident;)*) => {
        /// Every setting of the node as a plain field, so that nothing looks a setting up by name where speed
        /// matters. Settings that are defaults of topic settings are in [`TopicConfig`](crate::TopicConfig)
        /// instead.
        #[derive(Clone, Debug, PartialEq)]
        pub struct NodeConfig {
            $($(#[doc = $doc])+ #[doc = concat!("\n\nSetting `", $name, "`.")] pub $field: $ty,)*
        }

        static NODE_SETTINGS: &[Setting] = &[
            $(Setting {
                name: $name,
                kind: $kind,
                unit: Unit::$unit,
                default: $default,
                change: Change::$change,
                chapter: Chapter::$chapter,
                doc: concat!($($doc),+),
                topic_setting: None,
                inert: false,
            }),*
        ];

        impl NodeConfig {
            /// The fields as `settings` has them.
            pub fn from_settings(settings: &Settings) -> Self {
                Self {
                    $($field: <$ty as FromValue>::from_value(settings.get($name)).unwrap_or_default(),)*
                }
            }
        }

        #[cfg(test)]
        fn fits(settings: &Settings) -> Vec<(&'static str, bool)> {
            vec![$(($name, <$ty as FromValue>::from_value(settings.get($name)).is_some())),*]
        }
    };
}

node_settings! {
    /// This node's identifier in the cluster. It is written into the data directory at the first start; a
    /// later start with another one is refused.
    node_id: i32 = "node.id", Kind::int_from(0), None, Some("1"), AtStart, Node;
    /// Where to listen, as HOST:PORT; port 0 takes a free one. Kafka clients and HTTP share it.
    listen: String = "listen", Kind::Text, None, Some("127.0.0.1:9092"), AtStart, Node;
    /// The address that clients are told to connect to, as HOST:PORT. Without it they are told the address by
    /// which their connection reached the node; needed behind address translation (containers, proxies, port
    /// forwarding).
    advertise: Option<String> = "advertise", Kind::Text, None, None, AtStart, Node;
    /// The directory that holds everything the node keeps.
    data_dir: String = "data.dir", Kind::Text, None, Some("./chronik-data"), AtStart, Node;
    /// The rack or zone this node is in. Replicas spread over racks, and consumers in the same rack read here
    /// (KIP-392). Also written `--rack`.
    broker_rack: Option<String> = "broker.rack", Kind::Text, None, None, AtStart, Node;
    /// Threads that serve connections; 0 takes one for each processor.
    worker_threads: usize = "worker.threads", Kind::Int { min: 0, max: 1024 }, None, Some("0"), AtStart, Node;
    /// What is logged to standard error: `error`, `warn`, `info`, `debug`, `trace`, or a filter such as
    /// `info,chronik_log=debug`.
    log_level: String = "log.level", Kind::Text, None, Some("info"), AtStart, Node;
    /// How a line of the log is written: as `text`, or as an object of JSON, for what collects logs.
    log_format: LogFormat = "log.format", Kind::Choice(LogFormat::WORDS), None, Some("text"), AtStart, Node;
    /// Keep the data in a temporary directory that goes when the node ends, and print one line of JSON with
    /// the address once it serves. For test suites.
    ephemeral: bool = "ephemeral", Kind::Bool, None, Some("false"), AtStart, Node;
    /// End when standard input closes, so that the node ends with the process that started it.
    until_stdin_closes: bool = "until.stdin.closes", Kind::Bool, None, Some("false"), AtStart, Node;

    /// The voters of the cluster, each as ID@HOST:PORT, this node among them: the same on each of 2, 3 or 5
    /// nodes. A new cluster starts only when all of them run and none has data. An empty node that finds a
    /// cluster among them joins it as a voter. Only `chronik cluster remove-voter` removes a voter. For
    /// `chronik raft-cluster`.
    peers: Vec<Peer> = "peers", Kind::List(&[]), None, Some(""), AtStart, Cluster;
    /// Nodes of a cluster that runs, as HOST:PORT: this node follows it, without a vote. Any of its nodes
    /// will do; several are tried in turn. For a further node of a raft cluster, or a follower of a
    /// standalone node.
    join: Vec<HostPort> = "join", Kind::List(&[]), None, Some(""), AtStart, Cluster;
    /// Empty nodes, as HOST:PORT, that are to follow this one: each gets a replica of every topic. For
    /// `chronik standalone`.
    replication_followers: Vec<HostPort> = "replication.followers", Kind::List(&[]), None, Some(""), AtStart, Cluster;
    /// A broker that the metadata leader hears nothing from for this long is taken for dead: its partitions
    /// get other leaders. One that ends or refuses connections is noticed at once.
    broker_session_timeout_ms: u64 = "broker.session.timeout.ms", Kind::Int { min: 100, max: 600_000 }, Millis, Some("1500"), AtStart, Cluster;
    /// How often a broker tells the metadata leader that it lives.
    broker_heartbeat_interval_ms: u64 = "broker.heartbeat.interval.ms", Kind::Int { min: 10, max: 60_000 }, Millis, Some("200"), AtStart, Cluster;
    /// The metadata leader's lease. A voter that hears nothing from the leader for about twice this time starts an
    /// election. If the leader's process is gone, the election starts at once.
    quorum_election_timeout_ms: u64 = "quorum.election.timeout.ms", Kind::Long { min: 50, max: 60_000 }, Millis, Some("500"), AtStart, Cluster;
    /// How often the metadata leader tells the other voters that it leads.
    quorum_heartbeat_interval_ms: u64 = "quorum.heartbeat.interval.ms", Kind::Long { min: 10, max: 10_000 }, Millis, Some("100"), AtStart, Cluster;
    /// A node that is told to end hands its leaderships over first, so that no request fails.
    controlled_shutdown_enable: bool = "controlled.shutdown.enable", Kind::Bool, None, Some("true"), AtStart, Cluster;
    /// How long that may take at most; then it ends all the same.
    controlled_shutdown_timeout_ms: u64 = "controlled.shutdown.timeout.ms", Kind::Long { min: 0, max: 600_000 }, Millis, Some("10s"), AtStart, Cluster;
    /// Give partitions back to their preferred leader (the first of their replicas) some time after it came
    /// back. Without it, `chronik cluster rebalance` does.
    auto_leader_rebalance_enable: bool = "auto.leader.rebalance.enable", Kind::Bool, None, Some("true"), Running, Cluster;
    /// How often the metadata leader looks for partitions to give back.
    leader_imbalance_check_interval_seconds: u64 = "leader.imbalance.check.interval.seconds", Kind::long_from(1), Seconds, Some("300"), AtStart, Cluster;
    /// Cordons a node, so that it gets no new replicas (KIP-1066): `*`, or its data directory. It takes effect only
    /// as a dynamic setting of one broker, which `chronik cluster cordon` sets.
    cordoned_log_dirs: Vec<String> = "cordoned.log.dirs", Kind::List(&[]), None, Some(""), Running, Cluster;
    /// Keeps partition leadership away from a node, also across its restarts. Its replicas stay. It takes effect only
    /// as a dynamic setting of one broker, which `chronik cluster maintenance` sets.
    maintenance_mode: bool = "maintenance.mode", Kind::Bool, None, Some("false"), Running, Cluster;
    /// When the cluster uses what a later version of Chronik brings: `automatic` as soon as all nodes can,
    /// `manual` when an operator says so with `kafka-features.sh`. Until then nodes of the earlier
    /// version can join. The metadata leader's setting counts, so set it alike on all nodes.
    features_upgrade: FeaturesUpgrade = "features.upgrade", Kind::Choice(FeaturesUpgrade::WORDS), None, Some("automatic"), AtStart, Cluster;
    /// The background balancer of a raft cluster: `off`, `dry-run` (it only plans) or `on`. It runs on the
    /// metadata leader, so set the `balancer.*` settings for all brokers. See `docs/guides/balancing.md`.
    balancer_mode: BalancerMode = "balancer.mode", Kind::Choice(BalancerMode::WORDS), None, Some("off"), Running, Cluster;
    /// What the balancer evens out: `disk` moves replicas by disk use, `leaders` moves leaders by load. With
    /// neither, it only re-replicates from dead nodes.
    balancer_goals: Vec<String> = "balancer.goals", Kind::List(&["disk", "leaders"]), None, Some("disk,leaders"), Running, Cluster;
    /// The balancer re-creates a node's replicas elsewhere once the node has been down for this long. Without
    /// it, they stay.
    balancer_dead_node_timeout_ms: Option<u64> = "balancer.dead.node.timeout.ms", Kind::long_from(1_000), Millis, None, Running, Cluster;
    /// How often the balancer collects disk use and load, and plans. Load is averaged over ten intervals.
    balancer_interval_ms: u64 = "balancer.interval.ms", Kind::Long { min: 100, max: 86_400_000 }, Millis, Some("1m"), Running, Cluster;
    /// Partitions that the balancer copies at a time, and leaders that it changes in one round.
    balancer_max_concurrent_moves: usize = "balancer.max.concurrent.moves", Kind::Int { min: 1, max: 1_000 }, None, Some("4"), Running, Cluster;
    /// Bytes per second that each node sends at most for the balancer's moves; 0 is no limit.
    /// `replication.throttle.bytes.per.sec` applies as well.
    balancer_throttle_bytes_per_sec: u64 = "balancer.throttle.bytes.per.sec", Kind::long_from(0), Bytes, Some("50MiB"), Running, Cluster;
    /// The balancer starts no copy that would fill the target's file system beyond this percentage.
    balancer_disk_max_percent: u64 = "balancer.disk.max.percent", Kind::Int { min: 1, max: 100 }, None, Some("80"), Running, Cluster;
    /// Two nodes are balanced if their disk use or load differs by at most this percentage of the average.
    balancer_tolerance_percent: u64 = "balancer.tolerance.percent", Kind::Int { min: 1, max: 1_000 }, None, Some("10"), Running, Cluster;
    /// The balancer ignores a smaller difference in disk use between two nodes.
    balancer_min_disk_gap_bytes: u64 = "balancer.min.disk.gap.bytes", Kind::long_from(1), Bytes, Some("1GiB"), Running, Cluster;
    /// The balancer ignores a smaller difference in load between two nodes.
    balancer_min_load_gap_bytes_per_sec: u64 = "balancer.min.load.gap.bytes.per.sec", Kind::long_from(1), Bytes, Some("1MiB"), Running, Cluster;

    /// How long `acks=all` waits for the in-sync replicas at most, whatever the request asks for.
    replication_timeout_ms: u64 = "replication.timeout.ms", Kind::Long { min: 1, max: 3_600_000 }, Millis, Some("30s"), AtStart, Replication;
    /// A follower that hasn't had everything its leader has for this long is taken out of the in-sync
    /// replicas. One that can't be reached goes at once.
    replica_lag_time_max_ms: u64 = "replica.lag.time.max.ms", Kind::Long { min: 100, max: 3_600_000 }, Millis, Some("30s"), AtStart, Replication;
    /// Bytes a second that a node sends at most to followers that catch up; 0 is without limit. Those that
    /// are in sync are never held back.
    replication_throttle_bytes_per_sec: u64 = "replication.throttle.bytes.per.sec", Kind::long_from(0), Bytes, Some("0"), Running, Replication;
    /// Kafka's name for the same limit, which its tools set while they reassign partitions; the smaller one
    /// of the two holds.
    leader_replication_throttled_rate: u64 = "leader.replication.throttled.rate", Kind::long_from(0), Bytes, Some("9223372036854775807"), Running, Replication;
    /// Taken since Kafka's tools set it along with `leader.replication.throttled.rate`, which is the one that
    /// limits: a leader sends no faster than its own limit.
    follower_replication_throttled_rate: u64 = "follower.replication.throttled.rate", Kind::long_from(0), Bytes, Some("9223372036854775807"), Running, Replication;
    /// Taken for Kafka's tools; a node has one data directory, so nothing moves between directories.
    replica_alter_log_dirs_io_max_bytes_per_second: u64 = "replica.alter.log.dirs.io.max.bytes.per.second", Kind::long_from(0), Bytes, Some("9223372036854775807"), Running, Replication;
    /// Which replica a consumer reads from: `rack` sends one that names its rack (`client.rack`) to an
    /// in-sync replica in the same rack (`broker.rack`), `leader` sends all to the leader. Kafka's names of
    /// the two are read, too.
    replica_selector_class: ReplicaSelector = "replica.selector.class", Kind::Choice(ReplicaSelector::WORDS), None, Some("rack"), AtStart, Replication;

    /// When `acks=all` is answered: `disk` after a flush to disk, which survives a power loss; `os` when the
    /// operating system has the records, as Kafka does it, which survives a kill of the process only.
    flush: Flush = "flush", Kind::Choice(Flush::WORDS), None, Some("disk"), AtStart, Durability;
    /// Records that nobody waits for (`acks=1` and `acks=0`) are flushed to disk this long after they came,
    /// at the latest.
    flush_ms: u64 = "flush.ms", Kind::Long { min: 1, max: 3_600_000 }, Millis, Some("1s"), AtStart, Durability;
    /// Memory for records that are in the journal and not yet in their segments; it also serves reads at the
    /// tail. Half of it begins a checkpoint; when it is full, appends wait. A replica that is behind reads no
    /// further while so much of what it copied is not flushed.
    journal_memory_bytes: u64 = "journal.memory.bytes", Kind::Long { min: 1 << 20, max: 1 << 40 }, Bytes, Some("32MiB"), AtStart, Durability;
    /// A journal file is left for the next one at this size.
    journal_segment_bytes: u64 = "journal.segment.bytes", Kind::Long { min: 1 << 20, max: 1 << 40 }, Bytes, Some("16MiB"), AtStart, Durability;
    /// An append of at least this size goes straight to its segment instead of through the journal, so that
    /// bulk loads are not written twice.
    journal_direct_bytes: usize = "journal.direct.bytes", Kind::int_from(1), Bytes, Some("64KiB"), AtStart, Durability;
    /// A checkpoint moves the journal's records into their segments at least this often while there are any;
    /// what came after the last one is read again at a start after a kill.
    checkpoint_interval_ms: u64 = "checkpoint.interval.ms", Kind::Long { min: 100, max: 86_400_000 }, Millis, Some("30s"), AtStart, Durability;

    /// The largest request in bytes; a larger one closes its connection.
    socket_request_max_bytes: usize = "socket.request.max.bytes", Kind::int_from(1024), Bytes, Some("100MiB"), AtStart, Limits;
    /// The most topics, partitions, groups and other array elements in one request; a request with more closes
    /// its connection. Each takes up to about 600 bytes of memory while the request is handled. Keep it above
    /// twice `max.partitions.per.node`, so that a request can name every topic and partition.
    request_max_elements: usize = "request.max.elements", Kind::int_from(1000), None, Some("250000"), AtStart, Limits;
    /// Client connections at once. Further ones are closed, unless another principal or address holds far more than
    /// its share. Other nodes and health probes need no slot.
    max_connections: usize = "max.connections", Kind::int_from(1), None, Some("100000"), AtStart, Limits;
    /// Client connections at once from one address; further ones are closed.
    max_connections_per_ip: usize = "max.connections.per.ip", Kind::int_from(1), None, Some("2147483647"), AtStart, Limits;
    /// A connection on which nothing happened for this long is closed.
    connections_max_idle_ms: u64 = "connections.max.idle.ms", Kind::long_from(1_000), Millis, Some("10min"), AtStart, Limits;
    /// The memory pool for requests that are received and have no response yet, over all connections. One principal
    /// gets half of it at most. Requests that don't fit complete in turn from a reserve beside the pool: a third of
    /// its size plus `socket.request.max.bytes`.
    queued_max_request_bytes: usize = "queued.max.request.bytes", Kind::Long { min: 1 << 20, max: 1 << 40 }, Bytes, Some("128MiB"), AtStart, Limits;
    /// Bytes of requests that one connection may have waiting for responses. A single request may be larger.
    connection_queued_max_bytes: usize = "connection.queued.max.bytes", Kind::int_from(1024), Bytes, Some("16MiB"), AtStart, Limits;
    /// Files of the log held open at once; the least recently used are closed.
    max_open_files: usize = "max.open.files", Kind::int_from(16), None, Some("2048"), AtStart, Limits;
    /// Partitions that the cluster has at most, replicas not counted, so that no node holds more; creating
    /// further ones is refused.
    max_partitions_per_node: usize = "max.partitions.per.node", Kind::int_from(1), None, Some("100000"), Running, Limits;
    /// Idempotent and transactional producer ids that the node tracks, each counted once for every partition that
    /// it has written to. At the limit, a batch from a producer that is new to its partition gets POLICY_VIOLATION.
    max_producer_ids_per_node: u64 = "max.producer.ids.per.node", Kind::long_from(1), None, Some("5000000"), Running, Limits;
    /// How large one batch of records may become when it is decompressed for checking; a larger one is
    /// refused.
    max_decompressed_bytes: usize = "max.decompressed.bytes", Kind::int_from(1024), Bytes, Some("64MiB"), AtStart, Limits;
    /// A client may use up at once what its quota allows in this many windows, less one; after that, no more
    /// than the quota.
    quota_window_num: u32 = "quota.window.num", Kind::int_from(1), None, Some("11"), AtStart, Limits;
    /// How long such a window is.
    quota_window_size_seconds: u32 = "quota.window.size.seconds", Kind::int_from(1), Seconds, Some("1"), AtStart, Limits;
    /// The same for `controller_mutation_rate`, with all windows.
    controller_quota_window_num: u32 = "controller.quota.window.num", Kind::int_from(1), None, Some("11"), AtStart, Limits;
    /// How long such a window is.
    controller_quota_window_size_seconds: u32 = "controller.quota.window.size.seconds", Kind::int_from(1), Seconds, Some("1"), AtStart, Limits;

    /// Several places to listen instead of the one of `listen`, each as NAME://HOST:PORT, such as
    /// `INNER://0.0.0.0:9092,OUTER://0.0.0.0:9094`. Each tells its clients its own addresses, of all nodes.
    /// Without a host, it is every address of this machine. See `docs/operations.md`.
    listeners: Vec<String> = "listeners", Kind::List(&[]), None, Some(""), AtStart, Listeners;
    /// The addresses that clients of these listeners are told, each as NAME://HOST:PORT. One that is not
    /// named tells them the address by which they came.
    advertised_listeners: Vec<String> = "advertised.listeners", Kind::List(&[]), None, Some(""), AtStart, Listeners;
    /// What each listener asks of its clients, as NAME:PROTOCOL. `SSL` is TLS, `SASL_PLAINTEXT` is signing
    /// in, `SASL_SSL` is both, and `PLAINTEXT` neither. Without it, `security` and `tls.required` hold for
    /// each listener whose name is none of the last three. One listener may also have settings of its own,
    /// such as `listener.name.outer.ssl.client.auth`.
    listener_security_protocol_map: Vec<String> = "listener.security.protocol.map", Kind::List(&[]), None, Some(""), AtStart, Listeners;
    /// The listener that other nodes connect to. Without it, that is the first one. The others take no nodes.
    inter_broker_listener_name: Option<String> = "inter.broker.listener.name", Kind::Text, None, None, AtStart, Listeners;
    /// Listeners that Kafka keeps for its controllers. They are not opened: nodes use the one of
    /// `inter.broker.listener.name` for everything.
    controller_listener_names: Vec<String> = "controller.listener.names", Kind::List(&[]), None, Some(""), AtStart, Listeners;
    /// IP addresses and CIDR ranges of load balancers that begin each connection with a PROXY protocol header
    /// (version 1 or 2), which names the client. From these addresses, only health probes and other nodes may
    /// omit the header. From any other address a header is rejected. For one listener:
    /// `listener.name.NAME.proxy.protocol.trusted.addresses`.
    proxy_protocol_trusted_addresses: Vec<IpRange> = "proxy.protocol.trusted.addresses", Kind::List(&[]), None, Some(""), AtStart, Listeners;

    /// Who is served. `open`: everybody, and nobody is asked who they are. `mixed`: everybody, and who signs
    /// in is held to the access control lists; for moving an open cluster over. `required`: only who signed
    /// in, or has shown a certificate. See `docs/security.md`.
    security: Security = "security", Kind::Choice(Security::WORDS), None, Some("open"), AtStart, Security;
    /// The certificate that the node shows, in a file as PEM, PKCS#12 or JKS. With it, the port takes TLS
    /// beside plain text. The file is read again when it changes.
    tls_certificate: Option<String> = "tls.certificate", Kind::Text, None, None, AtStart, Security;
    /// The certificate's key, if it is not in the same file.
    tls_key: Option<String> = "tls.key", Kind::Text, None, None, AtStart, Security;
    /// Refuse clients that speak without TLS.
    tls_required: bool = "tls.required", Kind::Bool, None, Some("false"), AtStart, Security;
    /// Kafka's name for `tls.certificate`.
    ssl_keystore_location: Option<String> = "ssl.keystore.location", Kind::Text, None, None, AtStart, Security;
    /// Opens the certificate's file, if that is PKCS#12 or JKS.
    ssl_keystore_password: Option<Password> = "ssl.keystore.password", Kind::Secret, None, None, AtStart, Security;
    /// Opens the key, if it has another password than its file.
    ssl_key_password: Option<Password> = "ssl.key.password", Kind::Secret, None, None, AtStart, Security;
    /// The certificate itself as PEM, with those that vouch for it, instead of a file.
    ssl_keystore_certificate_chain: Option<String> = "ssl.keystore.certificate.chain", Kind::Text, None, None, AtStart, Security;
    /// The key itself as PEM, instead of a file.
    ssl_keystore_key: Option<Password> = "ssl.keystore.key", Kind::Secret, None, None, AtStart, Security;
    /// Certificates that vouch for those of clients, in a file as PEM, PKCS#12 or JKS.
    ssl_truststore_location: Option<String> = "ssl.truststore.location", Kind::Text, None, None, AtStart, Security;
    /// Opens that file.
    ssl_truststore_password: Option<Password> = "ssl.truststore.password", Kind::Secret, None, None, AtStart, Security;
    /// The same certificates themselves as PEM, instead of a file.
    ssl_truststore_certificates: Option<String> = "ssl.truststore.certificates", Kind::Text, None, None, AtStart, Security;
    /// Whether clients show a certificate, which then says who they are: `none`, `requested`, or `required`
    /// of those that use TLS.
    ssl_client_auth: String = "ssl.client.auth", Kind::Choice(&["none", "requested", "required"]), None, Some("none"), AtStart, Security;
    /// What a certificate's name becomes: `RULE:PATTERN/REPLACEMENT/[LU]`, several with commas between them,
    /// or `DEFAULT` for the name as it is. The first that fits counts.
    ssl_principal_mapping_rules: String = "ssl.principal.mapping.rules", Kind::Text, None, Some("DEFAULT"), AtStart, Security;
    /// The versions of TLS.
    ssl_enabled_protocols: Vec<String> = "ssl.enabled.protocols", Kind::List(&["TLSv1.2", "TLSv1.3"]), None, Some("TLSv1.2,TLSv1.3"), AtStart, Security;
    /// The ciphers of TLS; without any, all that are safe.
    ssl_cipher_suites: Vec<String> = "ssl.cipher.suites", Kind::List(&[]), None, Some(""), AtStart, Security;
    /// The file with the password of `User:admin`, who may do everything. The user exists as long as this is
    /// set: the way in for the first administrator, and back in when all others are lost.
    admin_password_file: Option<String> = "admin.password.file", Kind::Text, None, None, AtStart, Security;
    /// A file whose first line is a secret that all nodes of the cluster share: each proves to the others
    /// that it knows it, and never sends it. A second line is accepted from others too, for changing the
    /// secret without downtime. The file is read again when it changes. See `docs/security.md`.
    cluster_secret_file: Option<String> = "cluster.secret.file", Kind::Text, None, None, AtStart, Security;
    /// Refuse nodes that don't prove that they know the cluster's secret. `false` is for the time in which
    /// the nodes of a running cluster get it one after the other. Counts only with `cluster.secret.file` or
    /// `cluster.principals`.
    cluster_secret_required: bool = "cluster.secret.required", Kind::Bool, None, Some("true"), AtStart, Security;
    /// The principals of the cluster's nodes, as in `User:CN=node1;User:CN=node2`. A node whose certificate
    /// names one of them needs no secret. This takes `tls.certificate` and `ssl.truststore.location`. See
    /// `docs/security.md`.
    cluster_principals: Principals = "cluster.principals", Kind::Text, None, Some(""), AtStart, Security;
    /// Whether nodes that prove who they are encrypt what they send to each other: `preferred` does
    /// so with every node that can, `required` refuses the others, and `off` saves the time where nobody else
    /// is on the network. Counts only with `cluster.secret.file` or
    /// `cluster.principals`.
    cluster_encryption: ClusterEncryption = "cluster.encryption", Kind::Choice(ClusterEncryption::WORDS), None, Some("preferred"), AtStart, Security;
    /// The ways to sign in. With PLAIN, clients send their password itself, and with OAUTHBEARER their token:
    /// only use these with TLS.
    sasl_enabled_mechanisms: Vec<String> = "sasl.enabled.mechanisms", Kind::List(&["SCRAM-SHA-256", "SCRAM-SHA-512", "PLAIN", "OAUTHBEARER"]), None, Some("SCRAM-SHA-256,SCRAM-SHA-512"), AtStart, Security;
    /// Where the identity provider publishes the keys that OAUTHBEARER tokens are signed with: `https://…` or
    /// `file:///…`.
    sasl_oauthbearer_jwks_endpoint_url: Option<String> = "sasl.oauthbearer.jwks.endpoint.url", Kind::Text, None, None, AtStart, Security;
    /// The CAs to trust for an `https` JWKS URL instead of the operating system's, in a PEM, PKCS#12 or JKS file.
    /// The file is read again for each request. Kafka takes this from the options in `sasl.jaas.config`.
    sasl_oauthbearer_jwks_endpoint_truststore_location: Option<String> = "sasl.oauthbearer.jwks.endpoint.truststore.location", Kind::Text, None, None, AtStart, Security;
    /// The password of that trust store.
    sasl_oauthbearer_jwks_endpoint_truststore_password: Option<Password> = "sasl.oauthbearer.jwks.endpoint.truststore.password", Kind::Secret, None, None, AtStart, Security;
    /// How old the keys of the JWKS may become. New ones are also fetched when a token needs them.
    sasl_oauthbearer_jwks_endpoint_refresh_ms: i64 = "sasl.oauthbearer.jwks.endpoint.refresh.ms", Kind::long_from(1), Millis, Some("1h"), AtStart, Security;
    /// The provider that a token must name as its issuer.
    sasl_oauthbearer_expected_issuer: Option<String> = "sasl.oauthbearer.expected.issuer", Kind::Text, None, None, AtStart, Security;
    /// For whom a token must be: one of these.
    sasl_oauthbearer_expected_audience: Vec<String> = "sasl.oauthbearer.expected.audience", Kind::List(&[]), None, Some(""), AtStart, Security;
    /// How far the clocks of the provider and of this node may differ.
    sasl_oauthbearer_clock_skew_seconds: i64 = "sasl.oauthbearer.clock.skew.seconds", Kind::int_from(0), Seconds, Some("30"), AtStart, Security;
    /// The claim of a token that names its user.
    sasl_oauthbearer_sub_claim_name: String = "sasl.oauthbearer.sub.claim.name", Kind::Text, None, Some("sub"), AtStart, Security;
    /// The claim of a token that names its scopes.
    sasl_oauthbearer_scope_claim_name: String = "sasl.oauthbearer.scope.claim.name", Kind::Text, None, Some("scope"), AtStart, Security;
    /// Scopes that a token must have, all of them.
    sasl_oauthbearer_expected_scope: Vec<String> = "sasl.oauthbearer.expected.scope", Kind::List(&[]), None, Some(""), AtStart, Security;
    /// Take tokens for whatever audience, without a warning, where `sasl.oauthbearer.expected.audience` is not
    /// set.
    sasl_oauthbearer_allow_unverified_audience: bool = "sasl.oauthbearer.allow.unverified.audience", Kind::Bool, None, Some("false"), AtStart, Security;
    /// Take tokens of whatever issuer, without a warning, where `sasl.oauthbearer.expected.issuer` is not set.
    sasl_oauthbearer_allow_unverified_issuer: bool = "sasl.oauthbearer.allow.unverified.issuer", Kind::Bool, None, Some("false"), AtStart, Security;
    /// The secret that delegation tokens are made with: any text, the same on all nodes. Without it, one is made of
    /// the cluster's secret (`cluster.secret.file`); without either there are no tokens. With another one, all
    /// tokens end.
    delegation_token_secret_key: Option<Password> = "delegation.token.secret.key", Kind::Secret, None, None, AtStart, Security;
    /// How long a delegation token can be used at most, however often it is renewed.
    delegation_token_max_lifetime_ms: i64 = "delegation.token.max.lifetime.ms", Kind::long_from(1), Millis, Some("7d"), AtStart, Security;
    /// How long a delegation token lasts that nobody renews.
    delegation_token_expiry_time_ms: i64 = "delegation.token.expiry.time.ms", Kind::long_from(1), Millis, Some("1d"), AtStart, Security;
    /// Who signed in must do so again after this time, or is disconnected (KIP-368); 0 is never.
    connections_max_reauth_ms: u64 = "connections.max.reauth.ms", Kind::long_from(0), Millis, Some("0"), AtStart, Security;
    /// The largest request of a client that must sign in and has not yet; a larger one closes its connection.
    sasl_server_max_receive_size: usize = "sasl.server.max.receive.size", Kind::int_from(1024), Bytes, Some("512KiB"), AtStart, Security;
    /// How long a client may take for the handshake of TLS and, where it must sign in, until it has; then its
    /// connection is closed.
    authentication_timeout_ms: u64 = "authentication.timeout.ms", Kind::long_from(100), Millis, Some("30s"), AtStart, Security;
    /// How long somebody who could not sign in waits for the answer, so that passwords can't be tried fast.
    connection_failed_authentication_delay_ms: u64 = "connection.failed.authentication.delay.ms", Kind::int_from(0), Millis, Some("100"), AtStart, Security;
    /// Looks at access control lists before a request is served, also where `security` is `open`. `acl`, or
    /// Kafka's name of the class that does it there.
    authorizer_class_name: Option<Authorizer> = "authorizer.class.name", Kind::Choice(Authorizer::WORDS), None, None, AtStart, Security;
    /// Principals who may do everything, as in `User:admin;User:alice`.
    super_users: Principals = "super.users", Kind::Text, None, Some(""), AtStart, Security;
    /// Everybody may use a resource that no access control list is about.
    allow_everyone_if_no_acl_found: bool = "allow.everyone.if.no.acl.found", Kind::Bool, None, Some("false"), AtStart, Security;
    /// A topic that gets a record of every change and of every refused request: who asked, from where, for
    /// what. It is made if it is missing. The log has them in any case.
    audit_topic: Option<String> = "audit.topic", Kind::Text, None, None, AtStart, Security;

    /// Partitions of a topic that is created without a number.
    num_partitions: i32 = "num.partitions", Kind::int_from(1), None, Some("1"), Running, Topics;
    /// Replicas of a topic that is created without a number. -1 takes as many as there are nodes for: in a
    /// raft cluster up to 3, in a standalone node with followers one on each.
    default_replication_factor: i16 = "default.replication.factor", Kind::Int { min: -1, max: 32_767 }, None, Some("-1"), Running, Topics;
    /// Create a topic that a client asks for and that does not exist.
    auto_create_topics_enable: bool = "auto.create.topics.enable", Kind::Bool, None, Some("true"), Running, Topics;
    /// Allow topics to be deleted.
    delete_topic_enable: bool = "delete.topic.enable", Kind::Bool, None, Some("true"), Running, Topics;
    /// What is known of an idempotent producer is forgotten this long after its last batch.
    producer_id_expiration_ms: i64 = "producer.id.expiration.ms", Kind::long_from(1), Millis, Some("1d"), AtStart, Topics;

    /// Partitions of the topic of committed offsets when it is created.
    offsets_topic_num_partitions: i32 = "offsets.topic.num.partitions", Kind::int_from(1), None, Some("50"), AtStart, Groups;
    /// Replicas of the topic of committed offsets when it is created. -1 is as for
    /// default.replication.factor.
    offsets_topic_replication_factor: i16 = "offsets.topic.replication.factor", Kind::short_from(-1), None, Some("-1"), AtStart, Groups;
    /// Segment size of the topic of committed offsets when it is created.
    offsets_topic_segment_bytes: i32 = "offsets.topic.segment.bytes", Kind::int_from(1024), Bytes, Some("100MiB"), AtStart, Groups;
    /// Committed offsets go this long after their group became empty (or, outside of a group's subscription,
    /// after the commit).
    offsets_retention_minutes: i32 = "offsets.retention.minutes", Kind::int_from(1), Minutes, Some("7d"), AtStart, Groups;
    /// How often the node looks for committed offsets to let go.
    offsets_retention_check_interval_ms: u64 = "offsets.retention.check.interval.ms", Kind::long_from(1), Millis, Some("10min"), AtStart, Groups;
    /// The longest metadata text that may be committed with an offset.
    offset_metadata_max_bytes: usize = "offset.metadata.max.bytes", Kind::int_from(0), Bytes, Some("4096"), AtStart, Groups;
    /// The shortest session timeout a member may ask for.
    group_min_session_timeout_ms: i32 = "group.min.session.timeout.ms", Kind::int_from(1), Millis, Some("6s"), AtStart, Groups;
    /// The longest session timeout a member may ask for.
    group_max_session_timeout_ms: i32 = "group.max.session.timeout.ms", Kind::int_from(1), Millis, Some("30min"), AtStart, Groups;
    /// How long a new group waits for more members before its first rebalance. Kafka's 3 s make the first
    /// message late.
    group_initial_rebalance_delay_ms: i32 = "group.initial.rebalance.delay.ms", Kind::int_from(0), Millis, Some("50ms"), AtStart, Groups;
    /// Members of one group at most.
    group_max_size: i32 = "group.max.size", Kind::int_from(1), None, Some("2147483647"), AtStart, Groups;
    /// The most groups that one node coordinates. A request that would create another one is rejected with
    /// `POLICY_VIOLATION`; stored groups always load.
    max_groups_per_node: usize = "max.groups.per.node", Kind::int_from(1), None, Some("250000"), Running, Groups;
    /// The most committed offsets, over all groups that one node coordinates. At the limit, a group can commit
    /// only for partitions that it already has an offset for.
    max_offsets_per_node: usize = "max.offsets.per.node", Kind::int_from(1), None, Some("2500000"), Running, Groups;
    /// The most members, over all groups that one node coordinates. Member ids that were handed out and not
    /// yet used count as well.
    max_group_members_per_node: usize = "max.group.members.per.node", Kind::int_from(1), None, Some("100000"), Running, Groups;
    /// The most bytes of group ids, member ids, subscriptions, assignments and offset metadata, over all groups
    /// that one node coordinates.
    max_group_bytes_per_node: usize = "max.group.bytes.per.node", Kind::Long { min: 1024, max: 1 << 40 }, Bytes, Some("256MiB"), Running, Groups;

    /// The longest timeout that a transactional producer may ask for.
    transaction_max_timeout_ms: i32 = "transaction.max.timeout.ms", Kind::int_from(1), Millis, Some("15min"), AtStart, Transactions;
    /// A transactional id is forgotten this long after its last transaction.
    transactional_id_expiration_ms: i32 = "transactional.id.expiration.ms", Kind::int_from(1), Millis, Some("7d"), AtStart, Transactions;
    /// The most transactional ids that one node coordinates; a long id counts once for every 256 bytes. Another
    /// one is rejected with `POLICY_VIOLATION`; stored ids always load.
    max_transactional_ids_per_node: usize = "max.transactional.ids.per.node", Kind::int_from(1), None, Some("500000"), Running, Transactions;
    /// The most partitions in open transactions, over all transactional ids that one node coordinates.
    max_transaction_partitions_per_node: usize = "max.transaction.partitions.per.node", Kind::int_from(1), None, Some("500000"), Running, Transactions;
    /// How often the node looks for transactional ids to forget.
    transaction_remove_expired_interval_ms: u64 = "transaction.remove.expired.transaction.cleanup.interval.ms", Kind::int_from(1), Millis, Some("1h"), AtStart, Transactions;
    /// Partitions of the topic of transactions when it is created.
    transaction_state_log_num_partitions: i32 = "transaction.state.log.num.partitions", Kind::int_from(1), None, Some("50"), AtStart, Transactions;
    /// Replicas of the topic of transactions when it is created. -1 is as for default.replication.factor.
    transaction_state_log_replication_factor: i16 = "transaction.state.log.replication.factor", Kind::short_from(-1), None, Some("-1"), AtStart, Transactions;
    /// `min.insync.replicas` of that topic, at most one less than it has replicas.
    transaction_state_log_min_isr: i32 = "transaction.state.log.min.isr", Kind::int_from(1), None, Some("2"), AtStart, Transactions;
    /// Segment size of that topic.
    transaction_state_log_segment_bytes: i32 = "transaction.state.log.segment.bytes", Kind::int_from(1024), Bytes, Some("100MiB"), AtStart, Transactions;

    /// The most bytes one fetch is answered with, whatever the client asks for; the first batch comes whole
    /// all the same.
    fetch_max_bytes: i32 = "fetch.max.bytes", Kind::int_from(1024), Bytes, Some("55MiB"), AtStart, Fetching;
    /// Fetch sessions remembered at once (KIP-227); without a session a client names all its partitions each
    /// time.
    max_incremental_fetch_session_cache_slots: usize = "max.incremental.fetch.session.cache.slots", Kind::int_from(0), None, Some("1000"), AtStart, Fetching;

    /// How often the node looks for segments that are past their retention.
    log_retention_check_interval_ms: u64 = "log.retention.check.interval.ms", Kind::long_from(1), Millis, Some("5min"), AtStart, Cleaning;
    /// Compact topics that have `cleanup.policy=compact`. Without it they grow.
    log_cleaner_enable: bool = "log.cleaner.enable", Kind::Bool, None, Some("true"), AtStart, Cleaning;
    /// How long the cleaner waits when there was nothing to clean.
    log_cleaner_backoff_ms: u64 = "log.cleaner.backoff.ms", Kind::long_from(0), Millis, Some("15s"), Running, Cleaning;
    /// Memory for the cleaner's table of keys.
    log_cleaner_dedupe_buffer_size: usize = "log.cleaner.dedupe.buffer.size", Kind::Long { min: 1 << 20, max: 1 << 40 }, Bytes, Some("32MiB"), Running, Cleaning;
    /// Bytes a second that the cleaner reads and writes at most.
    log_cleaner_io_max_bytes_per_second: f64 = "log.cleaner.io.max.bytes.per.second", Kind::Double { min: 1024.0, max: f64::MAX }, Bytes, Some("67108864"), Running, Cleaning;
    /// Bytes per second that the scrubber reads to find damaged records in stored segments. 0 turns it off.
    log_scrubber_io_max_bytes_per_second: u64 = "log.scrubber.io.max.bytes.per.second", Kind::long_from(0), Bytes, Some("8MiB"), Running, Cleaning;
    /// The pause between two passes of the scrubber. The first pass begins at most ten minutes after a start.
    log_scrubber_interval_ms: u64 = "log.scrubber.interval.ms", Kind::long_from(1), Millis, Some("7d"), Running, Cleaning;

    /// Whether HTTP requests may change state: `local` where the listener is loopback or clients must sign in,
    /// `on` everywhere, `off` never.
    http_writes: HttpWrites = "http.writes", Kind::Choice(HttpWrites::WORDS), None, Some("local"), AtStart, Http;
    /// Names that HTTP requests may be for, besides addresses, `localhost`, the name of the machine, the names in
    /// `listen`, `advertise` and `peers`, and those that only a private network can have (`kafka`,
    /// `chronik.shop.svc`); `*` allows every name. It keeps pages of other sites from reaching the node by a name
    /// of theirs (DNS rebinding).
    http_hosts: Vec<String> = "http.hosts", Kind::List(&[]), None, Some(""), AtStart, Http;
    /// Other sites whose pages may ask and read the answers (CORS), such as `https://console.example.com`;
    /// `*` allows all.
    http_cors_origins: Vec<String> = "http.cors.origins", Kind::List(&[]), None, Some(""), AtStart, Http;
    /// How long an HTTP request may take, the arrival of its body included, until the head of its answer is
    /// there. Some have a limit of their own.
    http_request_timeout_ms: u64 = "http.request.timeout.ms", Kind::Long { min: 10, max: 3_600_000 }, Millis, Some("30s"), AtStart, Http;
    /// A browser that signed in and then did nothing for this long must sign in again.
    http_session_timeout_ms: u64 = "http.session.timeout.ms", Kind::Long { min: 1_000, max: 31_536_000_000 }, Millis, Some("12h"), AtStart, Http;
    /// The largest body of an HTTP request. Some have a limit of their own.
    http_request_max_bytes: usize = "http.request.max.bytes", Kind::int_from(1024), Bytes, Some("64KiB"), AtStart, Http;
    /// HTTP connections at once; further ones get 503 and are closed. Health probes are served regardless.
    http_max_connections: usize = "http.max.connections", Kind::int_from(1), None, Some("1000"), AtStart, Http;
    /// HTTP requests that one principal may have in progress on a node, event streams included. Further ones get
    /// 429. Does not apply to listeners without authentication.
    http_max_requests_per_principal: usize = "http.max.requests.per.principal", Kind::int_from(1), None, Some("250"), AtStart, Http;
    /// REST proxy consumer instances on a node. Creating another one gets 503.
    http_max_consumers: usize = "http.max.consumers", Kind::int_from(1), None, Some("1000"), AtStart, Http;
    /// REST proxy consumer instances of one principal on a node. Creating another one gets 429. Does not apply to
    /// listeners without authentication.
    http_max_consumers_per_principal: usize = "http.max.consumers.per.principal", Kind::int_from(1), None, Some("250"), AtStart, Http;
    /// Size of all registered schema versions at which the schema registry rejects new ones. Every node keeps them in
    /// memory. Soft-deleted versions count until they are deleted permanently.
    schema_registry_max_bytes: usize = "schema.registry.max.bytes", Kind::Long { min: 1 << 10, max: 1 << 40 }, Bytes, Some("256MiB"), AtStart, Http;

    /// Metrics by partition, or by partition and follower, on the page at most, of each name; where there are
    /// more, those that are furthest behind. 0 leaves them out; their sums stay.
    metrics_partitions_max: usize = "metrics.partitions.max", Kind::int_from(0), None, Some("2000"), Running, Observability;
    /// The same for metrics by consumer group and partition.
    metrics_groups_max: usize = "metrics.groups.max", Kind::int_from(0), None, Some("2000"), Running, Observability;
    /// A request that takes longer is logged, with where the time went; 0 logs none. How long a fetch or a
    /// member of a group is willing to wait does not count.
    slow_request_ms: u64 = "slow.request.ms", Kind::long_from(0), Millis, Some("1s"), AtStart, Observability;
    /// Where traces and metrics are sent by OTLP over HTTP, such as `http://127.0.0.1:4318`. Without it,
    /// where `OTEL_EXPORTER_OTLP_ENDPOINT` says, as in every program that speaks OpenTelemetry; without
    /// either nothing is sent. `OTEL_SERVICE_NAME` and `OTEL_RESOURCE_ATTRIBUTES` count as well. The binary
    /// must be built with the feature `otlp`.
    otlp_endpoint: Option<String> = "otlp.endpoint", Kind::Text, None, None, AtStart, Observability;
    /// Of how many produce requests one is traced.
    otlp_trace_every: u64 = "otlp.trace.every", Kind::long_from(1), None, Some("100"), AtStart, Observability;
    /// How often metrics are sent.
    otlp_metrics_interval_ms: u64 = "otlp.metrics.interval.ms", Kind::long_from(100), Millis, Some("15s"), AtStart, Observability;

    /// Keep indexes of topics that have `search.enabled=true`, and answer searches. Without it no thread,
    /// memory or disk is used for search.
    search_enabled: bool = "search.enabled", Kind::Bool, None, Some("true"), AtStart, Search;
    /// Memory for search: half of it for writing indexes, a quarter for the aggregations of one query. Index
    /// files are mapped, and take what the operating system has to spare beside.
    search_memory: usize = "search.memory", Kind::Long { min: 32 << 20, max: 1 << 40 }, Bytes, Some("128MiB"), AtStart, Search;
    /// Bytes that the records of one answer may have. One that was asked for more says that it is partial,
    /// and where it goes on.
    search_answer_max_bytes: usize = "search.answer.max.bytes", Kind::Long { min: 1 << 20, max: 1 << 30 }, Bytes, Some("32MiB"), AtStart, Search;
    /// A query that takes longer is cut off: its answer has what was found until then, and says so.
    search_timeout_ms: u64 = "search.timeout.ms", Kind::long_from(1), Millis, Some("5s"), AtStart, Search;
}

/// Every setting of the node, in the order of the documentation. Defaults of topic settings are among them,
/// and Kafka's that have no effect here.
pub fn settings() -> &'static [Setting] {
    static ALL: OnceLock<Vec<Setting>> = OnceLock::new();
    ALL.get_or_init(|| {
        let own = NODE_SETTINGS.iter().cloned().chain(topic::node_defaults());
        own.chain(WITHOUT_EFFECT.iter().flat_map(WithoutEffect::settings)).collect()
    })
}

/// The setting's place in [`settings`].
pub(crate) fn index_of(name: &str) -> Option<usize> {
    static INDEX: OnceLock<HashMap<&'static str, usize>> = OnceLock::new();
    INDEX
        .get_or_init(|| settings().iter().enumerate().map(|(i, setting)| (setting.name, i)).collect())
        .get(name)
        .copied()
}

/// The setting of that name.
pub fn setting(name: &str) -> Option<&'static Setting> {
    settings().get(index_of(name)?)
}

impl Default for NodeConfig {
    /// Every setting at its default.
    fn default() -> Self {
        Self::from_settings(&Settings::defaults())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::HashSet;

    #[test]
    fn every_default_fits_its_field() {
        for (name, fits) in fits(&Settings::defaults()) {
            assert!(fits, "{name}");
        }
    }

    #[test]
    fn names_are_unique_in_every_form() {
        let mut seen = HashSet::new();
        for setting in settings() {
            assert!(seen.insert(setting.name.to_owned()), "{}", setting.name);
            assert!(seen.insert(setting.flag()) || !setting.name.contains('.'), "{}", setting.name);
            assert!(seen.insert(setting.variable()), "{}", setting.name);
            assert!(setting.doc.ends_with('.'), "{}", setting.name);
        }
    }
}
