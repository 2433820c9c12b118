//! Runs a broker and the tool as child processes.

use chronik_node_launcher::{Node, Signal, beside_this_test, chronik, output, without_settings};
use rdkafka::ClientConfig;
use rdkafka::admin::{AdminClient, AdminOptions, NewTopic, TopicReplication};
use rdkafka::client::DefaultClientContext;
use rdkafka::producer::{BaseProducer, BaseRecord, Producer};
use rdkafka::topic_partition_list::{Offset, TopicPartitionList};
use serde_json::Value;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

/// A generous timeout for a busy machine.
const TIMEOUT: Duration = Duration::from_secs(60);

/// An ephemeral broker that stops when dropped.
pub struct Broker(Node);

impl Broker {
    pub fn start() -> Self {
        Self(Node::ephemeral(&beside_this_test().unwrap()).unwrap())
    }

    /// Starts a broker that requires TLS and authentication. Writes `ca.pem`, and the password of `admin` in
    /// `admin.pw`, to the directory.
    pub fn secured(folder: &Path) -> Self {
        let binary = beside_this_test().unwrap();
        let file = |name: &str| folder.join(name);
        output(chronik(&binary).args(["tls", "dev", "--out"]).arg(folder)).unwrap();
        std::fs::write(file("admin.pw"), "a long password\n").unwrap();
        let mut command = chronik(&binary);
        command.args(["standalone", "--ephemeral", "--listen", "127.0.0.1:0", "--until-stdin-closes"]);
        command.args(["--security", "required", "--tls-required", "--admin-password-file"]);
        command.arg(file("admin.pw")).arg("--tls-certificate").arg(file("node.pem"));
        Self(Node::serving(command.arg("--tls-key").arg(file("node.key"))).unwrap())
    }

    /// Starts the tool against this broker.
    pub fn bench(&self, args: &[&str]) -> Run {
        let (command, rest) = args.split_first().unwrap();
        bench(&[&[*command, "--bootstrap-server", self.0.address(), "--no-disk-probe"], rest].concat())
    }

    /// Starts `replay` against this broker, and monitors its process.
    pub fn replay(&self, args: &[&str]) -> Run {
        let pid = self.0.pid().unwrap().to_string();
        bench(&[&["replay", "--bootstrap-server", self.0.address(), "--server-pids", &pid], args].concat())
    }

    /// Pauses the process for `length`, and returns a lower bound of the actual pause.
    pub fn stall(&self, length: Duration) -> Duration {
        self.0.signal(Signal::STOP).unwrap();
        let stopped = Instant::now();
        std::thread::sleep(length);
        let stalled = stopped.elapsed();
        self.0.signal(Signal::CONT).unwrap();
        stalled
    }

    /// Waits until `count` records have been appended since the broker started.
    pub fn wait_for_records(&self, count: u64) {
        let started = Instant::now();
        while self.appended() < count {
            assert!(started.elapsed() < TIMEOUT, "{} records instead of {count}", self.appended());
            std::thread::sleep(Duration::from_millis(5));
        }
    }

    /// Returns the number of records that have been appended since the broker started.
    pub fn appended(&self) -> u64 {
        let (_, page) = chronik_node_launcher::get(self.0.address(), "/metrics", TIMEOUT).unwrap();
        let values = page.lines().filter_map(|line| line.strip_prefix("chronik_appended_records_total"));
        values.map(|rest| rest.rsplit(' ').next().unwrap().parse::<f64>().unwrap() as u64).sum()
    }

    fn config(&self) -> ClientConfig {
        let mut config = ClientConfig::new();
        config.set("bootstrap.servers", self.0.address());
        config
    }

    fn admin(&self) -> AdminClient<DefaultClientContext> {
        self.config().create().unwrap()
    }

    /// Creates a topic.
    pub fn create(&self, topic: &str, partitions: i32) {
        let topic = NewTopic::new(topic, partitions, TopicReplication::Fixed(1));
        let created = wait_for(self.admin().create_topics([&topic], &AdminOptions::new())).unwrap();
        assert!(created[0].is_ok(), "{created:?}");
    }

    /// Lists the topics, excluding internal ones.
    pub fn topics(&self) -> Vec<String> {
        let metadata = self.admin().inner().fetch_metadata(None, TIMEOUT).unwrap();
        let names = metadata.topics().iter().map(|topic| topic.name().to_owned());
        names.filter(|name| !name.starts_with("__")).collect()
    }

    /// Writes values to partition 0, in order.
    pub fn produce(&self, topic: &str, values: &[Vec<u8>]) {
        let producer: BaseProducer = self.config().create().unwrap();
        for value in values {
            let record: BaseRecord<'_, [u8], [u8]> = BaseRecord::to(topic).partition(0).payload(value);
            producer.send(record).map_err(|(error, _)| error).unwrap();
        }
        producer.flush(TIMEOUT).unwrap();
    }

    /// Returns the end offset of partition 0.
    pub fn end_offset(&self, topic: &str) -> i64 {
        self.admin().inner().fetch_watermarks(topic, 0, TIMEOUT).unwrap().1
    }

    /// Deletes all current records, and returns their number.
    pub fn delete_records(&self, topic: &str, partitions: i32) -> u64 {
        let admin = self.admin();
        let mut before = TopicPartitionList::new();
        let mut count = 0;
        for partition in 0..partitions {
            let (_, end) = admin.inner().fetch_watermarks(topic, partition, TIMEOUT).unwrap();
            count += end as u64;
            before.add_partition_offset(topic, partition, Offset::Offset(end)).unwrap();
        }
        let deleted = wait_for(admin.delete_records(&before, &AdminOptions::new())).unwrap();
        assert!(deleted.elements().iter().all(|element| element.error().is_ok()), "{deleted:?}");
        count
    }
}

fn wait_for<T>(future: impl Future<Output = T>) -> T {
    tokio::runtime::Builder::new_current_thread().build().unwrap().block_on(future)
}

impl Drop for Broker {
    fn drop(&mut self) {
        // Shut down cleanly, so that the broker removes its data.
        let _ = self.0.stop();
    }
}

/// A run of the tool.
pub struct Run(Child);

/// Starts the tool.
pub fn bench(args: &[&str]) -> Run {
    let mut command = without_settings(Command::new(env!("CARGO_BIN_EXE_chronik-bench")));
    Run(command.args(args).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap())
}

impl Run {
    pub fn signal(&self, name: &str) {
        // The shell's built-in: a minimal system has no `kill` program.
        let script = format!("kill -{name} {}", self.0.id());
        assert!(Command::new("sh").args(["-c", &script]).status().unwrap().success());
    }

    /// Returns the exit code and all output.
    pub fn finish(self) -> (i32, String) {
        let output = self.0.wait_with_output().unwrap();
        let said = [output.stdout, output.stderr].concat();
        (output.status.code().unwrap_or(-1), String::from_utf8(said).unwrap())
    }
}

/// Returns the exit code and result. Asserts that standard output is one JSON document and standard error is
/// empty.
pub fn json(run: Run) -> (i32, Value) {
    let output = run.0.wait_with_output().unwrap();
    let complaints = String::from_utf8(output.stderr).unwrap();
    assert_eq!(complaints, "", "exit code {:?}", output.status.code());
    (output.status.code().unwrap_or(-1), serde_json::from_slice(&output.stdout).unwrap())
}
