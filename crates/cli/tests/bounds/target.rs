//! The node under test, and the measurement of a request's cost.

use std::fs;
use std::time::Duration;

use bytes::Bytes;
use chronik_access::{Pattern, Permission, ResourceKind};
use chronik_base::Uuid;
use chronik_node_launcher::Node;
use chronik_protocol::Str;
use chronik_protocol::messages::create_acls::{AclCreation, CreateAclsRequest};
use chronik_protocol::messages::create_topics::{CreatableTopic, CreatableTopicConfig, CreateTopicsRequest};
use chronik_protocol::messages::delete_topics::DeleteTopicsRequest;
use chronik_protocol::messages::metadata::MetadataRequest;
use chronik_protocol::messages::offset_commit::{
    OffsetCommitRequest, OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use chronik_protocol::messages::produce::{PartitionProduceData, ProduceRequest, TopicProduceData};
use chronik_records::{BatchBuilder, BatchOptions};
use rustix::process::{Pid, Resource, Rlimit, prlimit};
use tempfile::TempDir;

use crate::connection::{Connection, PASSWORD};

/// The user that sends the large requests. It is not a superuser, so ACLs apply to all of them.
pub const USER: &str = "user";
/// The name of a topic and a group that exist. ACLs allow every name that starts with it.
pub const ALLOWED: &str = "a";
/// ACLs deny every name that starts with it.
pub const DENIED: &str = "d";
/// A topic setting whose value is a list of any length.
pub const LIST_SETTING: &str = "leader.replication.throttled.replicas";

const ALL_OPERATIONS: i8 = 2;
const CONCURRENT_TOPIC: &str = "concurrent";
const MEMORY_CAP: u64 = 1 << 30;
/// The unit of CPU times in `/proc` (`USER_HZ`).
pub const TICK: Duration = Duration::from_millis(10);

/// The resources that the node used for one request.
#[derive(Clone, Copy, Debug, Default)]
pub struct Cost {
    pub request_bytes: usize,
    /// `None` if the node closed the connection instead.
    pub response_bytes: Option<usize>,
    /// User and system time of all threads.
    pub cpu: Duration,
    /// How far resident memory rose at its peak, in bytes.
    pub memory: usize,
}

pub struct Target {
    node: Node,
    /// The administrator's connection, also used by the concurrent producer.
    pub admin: Connection,
    /// The id of the topic [`ALLOWED`].
    pub topic_id: Uuid,
    pub cluster_id: String,
    _directory: TempDir,
}

impl Target {
    pub fn start() -> Self {
        let directory = tempfile::tempdir().unwrap();
        let password = directory.path().join("password");
        fs::write(&password, PASSWORD).unwrap();
        let secret = directory.path().join("chronik.toml");
        fs::write(&secret, format!("delegation.token.secret.key = \"{PASSWORD}-for-its-tokens\"")).unwrap();
        let binary = std::env::var("BOUNDS_BINARY").unwrap_or(env!("CARGO_BIN_EXE_chronik").to_owned());
        let mut command = chronik_node_launcher::chronik(&binary);
        command.args(["standalone", "--ephemeral", "--until-stdin-closes", "--listen=127.0.0.1:0"]).args([
            "--security=required",
            "--sasl-enabled-mechanisms=PLAIN,SCRAM-SHA-512,SCRAM-SHA-256",
            "--connection-failed-authentication-delay-ms=0",
            "--worker-threads=2",
            "--flush=os",
            "--log-level=warn,chronik_node=info",
            "--http-writes=on",
            "--http-request-max-bytes=1MiB",
            "--http-request-timeout-ms=170000",
            "--group-initial-rebalance-delay-ms=0",
            "--max-partitions-per-node=40",
            "--offsets-topic-num-partitions=4",
            "--transaction-state-log-num-partitions=4",
        ]);
        command.arg("--admin-password-file").arg(&password).arg("--config").arg(&secret);
        // glibc returns large blocks at once, so memory that earlier requests freed hides little growth.
        command.env("MALLOC_MMAP_THRESHOLD_", "131072").env("TMPDIR", directory.path());
        let node = Node::serving(&command).unwrap();
        let cap = Rlimit { current: Some(MEMORY_CAP), maximum: Some(MEMORY_CAP) };
        prlimit(Pid::from_raw(node.pid().unwrap() as i32), Resource::Data, cap).unwrap();

        let mut create = chronik_node_launcher::chronik(&binary);
        create.args(["user", "create", USER, "--bootstrap-server", node.address(), "--user=admin"]);
        create.arg("--user-password-file").arg(&password).arg("--password-file").arg(&password);
        chronik_node_launcher::output(&mut create).unwrap();

        let admin = Connection::open(node.address(), "admin");
        let mut target =
            Self { node, admin, topic_id: Uuid::ZERO, cluster_id: String::new(), _directory: directory };
        target.create_acls();
        target.reset();
        target
    }

    pub fn address(&self) -> &str {
        self.node.address()
    }

    /// Literal, wildcard and prefixed ACLs that allow and deny, for every kind of resource with names.
    fn create_acls(&mut self) {
        let acl = |kind: ResourceKind, pattern, name: &str, permission: Permission| AclCreation {
            resource_type: kind.code(),
            resource_name: Str::from(name),
            resource_pattern_type: pattern,
            principal: Str::from(format!("User:{USER}")),
            host: Str::from("*"),
            operation: ALL_OPERATIONS,
            permission_type: permission.code(),
        };
        let mut creations = vec![acl(
            ResourceKind::Cluster,
            Pattern::LITERAL,
            chronik_access::CLUSTER_NAME,
            Permission::Allow,
        )];
        for kind in [ResourceKind::Topic, ResourceKind::Group, ResourceKind::TransactionalId] {
            creations.extend([
                acl(kind, Pattern::LITERAL, "*", Permission::Allow),
                acl(kind, Pattern::LITERAL, "literal", Permission::Allow),
                acl(kind, Pattern::PREFIXED, ALLOWED, Permission::Allow),
                acl(kind, Pattern::LITERAL, CONCURRENT_TOPIC, Permission::Deny),
                acl(kind, Pattern::PREFIXED, DENIED, Permission::Deny),
            ]);
        }
        let response = self.admin.call(2, &CreateAclsRequest { creations });
        assert!(response.results.iter().all(|result| result.error_code == 0), "{response:?}");
    }

    /// Deletes the topics that requests have created, and restores the topic and the group [`ALLOWED`].
    pub fn reset(&mut self) {
        let all = MetadataRequest { topics: None, ..Default::default() };
        let names = self.admin.call(12, &all).topics.into_iter().filter_map(|topic| topic.name);
        let topic_names = names.filter(|name| !name.starts_with('_') && *name != CONCURRENT_TOPIC).collect();
        self.admin.call(5, &DeleteTopicsRequest { topic_names, ..Default::default() });
        let topic = |name: &str, configs| CreatableTopic {
            name: Str::from(name),
            num_partitions: 1,
            replication_factor: 1,
            configs,
            ..Default::default()
        };
        let indexed = CreatableTopicConfig { name: "search.enabled".into(), value: Some("true".into()) };
        let topics = vec![topic(ALLOWED, vec![indexed]), topic(CONCURRENT_TOPIC, Vec::new())];
        let created = self.admin.call(7, &CreateTopicsRequest { topics, ..Default::default() });
        assert_eq!(created.topics[0].error_code, 0, "{created:?}");
        self.topic_id = created.topics[0].topic_id;
        self.cluster_id = self.admin.call(12, &all).cluster_id.unwrap().into();
        self.produce(ALLOWED);

        let partitions = vec![OffsetCommitRequestPartition::default()];
        let topics =
            vec![OffsetCommitRequestTopic { name: ALLOWED.into(), partitions, ..Default::default() }];
        let commit = OffsetCommitRequest { group_id: ALLOWED.into(), topics, ..Default::default() };
        let admin = &mut self.admin;
        let is_committed = || admin.call(8, &commit).topics[0].partitions[0].error_code == 0;
        self.node.wait_until("an offset is committed", is_committed).unwrap();
    }

    pub fn produce(&mut self, topic: &str) {
        let partition_data = vec![PartitionProduceData { index: 0, records: Some(batch(10)) }];
        let topic_data = vec![TopicProduceData { name: topic.into(), partition_data, ..Default::default() }];
        let request = ProduceRequest { acks: 1, timeout_ms: 170_000, topic_data, ..Default::default() };
        let response = self.admin.call(9, &request);
        assert_eq!(response.responses[0].partition_responses[0].error_code, 0, "{response:?}");
    }

    /// Measures one request. `send` writes it and returns a closure that waits for the response. In between, another
    /// client produces exactly one record, so that its share of the CPU time is constant.
    pub fn measure<R: FnOnce() -> Option<usize>>(
        &mut self,
        request_bytes: usize,
        send: impl FnOnce() -> R,
    ) -> Cost {
        // Sets the peak to what is resident now.
        fs::write(self.proc("clear_refs"), "5").unwrap();
        let (cpu, resident) = (self.cpu(), self.peak_memory());
        let receive = send();
        self.produce(CONCURRENT_TOPIC);
        let response_bytes = receive();
        self.node.check_running().unwrap();
        let memory = self.peak_memory().saturating_sub(resident);
        Cost { request_bytes, response_bytes, cpu: self.cpu() - cpu, memory }
    }

    /// A task that panics only closes its connection, which looks like a rejection.
    pub fn assert_no_panic(&self) {
        assert!(!self.node.log().contains("panicked"));
    }

    fn proc(&self, file: &str) -> String {
        format!("/proc/{}/{file}", self.node.pid().unwrap())
    }

    fn cpu(&self) -> Duration {
        let stat = fs::read_to_string(self.proc("stat")).unwrap();
        let utime_and_stime = stat.rsplit_once(')').unwrap().1.split_whitespace().skip(11).take(2);
        TICK * utime_and_stime.map(|ticks| ticks.parse::<u32>().unwrap()).sum::<u32>()
    }

    fn peak_memory(&self) -> usize {
        let status = fs::read_to_string(self.proc("status")).unwrap();
        let kib = status.lines().find_map(|line| line.strip_prefix("VmHWM:")).expect("the node has exited");
        kib.trim().trim_end_matches(" kB").parse::<usize>().unwrap() << 10
    }
}

/// A record batch with one value of this many bytes.
pub fn batch(bytes: usize) -> Bytes {
    let mut builder = BatchBuilder::new(BatchOptions::default());
    builder.append(1, None, Some(&vec![b'a'; bytes]), &[]).unwrap();
    builder.finish().unwrap()
}
