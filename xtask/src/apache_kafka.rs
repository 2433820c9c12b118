//! Downloads Apache Kafka with Maven and runs it on loopback, for benchmarks, comparisons and link tests.
//!
//! Nodes run in KRaft mode with combined roles, or with ZooKeeper before Kafka 4.0.
//! They use the JVM flags, the 1 GiB heap and the
//! `server.properties` of the stock distribution. `JAVA`, `KAFKA_HEAP_OPTS` and `KAFKA_JVM_PERFORMANCE_OPTS`
//! override the program and its flags.

use crate::maven;
use crate::shell::{self, write};
use anyhow::{Context, Result, ensure};
use chronik_node_launcher::{Node, free_ports};
use std::fs;
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

/// The default version.
pub const KAFKA_VERSION: &str = "4.4.0";
/// The version whose dependencies provide the ZooKeeper server for all that need one.
const LAST_ZOOKEEPER_VERSION: &str = "3.9.1";
const LOG4J_VERSION: &str = "2.25.3";
const LOG4J_ARTIFACTS: [&str; 3] = ["log4j-core", "log4j-slf4j-impl", "log4j-1.2-api"];
const HEAP_OPTIONS: &str = "-Xms1G -Xmx1G";
const PERFORMANCE_OPTIONS: &str = "-server -XX:+UseG1GC -XX:MaxGCPauseMillis=20 \
    -XX:InitiatingHeapOccupancyPercent=35 -XX:+ExplicitGCInvokesConcurrent -Djava.awt.headless=true";
const NO_OPTIMISING_COMPILER: &str = "-XX:TieredStopAtLevel=1";
/// Clusters listen on separate ports and never meet, so they can share an id.
const CLUSTER_ID: &str = "AChronikXtaskClusterAA";
const STARTUP_TIMEOUT: Duration = Duration::from_secs(120);
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// Node `n` serves clients on `base_port + n`, and its controller listens this much higher.
const CONTROLLER_PORT_OFFSET: u16 = 10;

/// Logs at INFO to standard output, in the format of the stock distribution.
const LOG4J_PROPERTIES: &str = "\
appender.out.type = Console
appender.out.name = out
appender.out.layout.type = PatternLayout
appender.out.layout.pattern = [%d] %p %m (%c)%n
rootLogger.level = ${sys:log.level:-info}
rootLogger.appenderRef.out.ref = out
";

/// The same for Log4j 1, which Kafka uses before 4.0.
const LOG4J_1_PROPERTIES: &str = "\
log4j.rootLogger=INFO, out
log4j.appender.out=org.apache.log4j.ConsoleAppender
log4j.appender.out.layout=org.apache.log4j.PatternLayout
log4j.appender.out.layout.ConversionPattern=[%d] %p %m (%c)%n
";

/// A metrics reporter that discards client metrics. Kafka advertises the APIs of KIP-714 only if it has one.
const TELEMETRY_PLUGIN: &str = "\
import java.util.*;
import org.apache.kafka.common.metrics.*;
import org.apache.kafka.server.telemetry.*;

public class DiscardingReporter implements MetricsReporter, ClientTelemetryExporterProvider {
    public ClientTelemetryExporter clientTelemetryExporter() { return (context, payload) -> {}; }
    public void configure(Map<String, ?> configs) {}
    public void init(List<KafkaMetric> metrics) {}
    public void metricChange(KafkaMetric metric) {}
    public void metricRemoval(KafkaMetric metric) {}
    public void close() {}
}
";

/// A directory with the broker's jars in `libs`.
#[derive(Clone)]
pub struct KafkaDistribution {
    directory: PathBuf,
}

impl KafkaDistribution {
    /// Uses the jars in `directory` (default: `kafka` in the target directory), and downloads them first if
    /// they are missing.
    pub fn fetch(directory: Option<&Path>) -> Result<Self> {
        Self::fetch_version(KAFKA_VERSION, directory)
    }

    /// Like [`Self::fetch`], but downloads `version`.
    pub fn fetch_version(version: &str, directory: Option<&Path>) -> Result<Self> {
        let directory = match directory {
            Some(directory) => std::path::absolute(directory)?,
            None if version == KAFKA_VERSION => shell::target_dir()?.join("kafka"),
            None => shell::target_dir()?.join(format!("kafka-{version}")),
        };
        ensure!(
            std::env::var_os("JAVA").is_some() || shell::is_installed("java"),
            "cannot run Apache Kafka: java is not on PATH; install JDK 25 or later, or set JAVA"
        );
        let distribution = Self { directory };
        if !distribution.directory.join("VERSION").is_file() {
            distribution.download(version)?;
        }
        Ok(distribution)
    }

    fn download(&self, version: &str) -> Result<()> {
        let libs = self.libs();
        ensure!(
            !libs.exists(),
            "{} exists, but was not downloaded by xtask; remove it or pass another directory to --kafka",
            libs.display()
        );
        shell::step(&format!("downloading Apache Kafka {version} to {}", self.directory.display()));
        maven::download(&artifacts(version), &libs)?;
        if is_before_4(version) {
            write(&self.directory.join("log4j.properties"), LOG4J_1_PROPERTIES)?;
        } else {
            write(&self.directory.join("log4j2.properties"), LOG4J_PROPERTIES)?;
        }
        write(&self.directory.join("VERSION"), &format!("{version}\n"))
    }

    /// Returns the version that was downloaded.
    pub fn version(&self) -> Result<String> {
        Ok(fs::read_to_string(self.directory.join("VERSION"))
            .context("reading Kafka's VERSION")?
            .trim()
            .to_owned())
    }

    fn is_before_4(&self) -> bool {
        self.version().is_ok_and(|version| is_before_4(&version))
    }

    /// Returns the directory of the jars.
    pub fn libs(&self) -> PathBuf {
        self.directory.join("libs")
    }

    /// Returns a `java` command with Kafka's class path and logging configuration.
    fn java(&self) -> Command {
        let mut java = java_with_jars(&self.libs());
        let directory = self.directory.display();
        java.arg(if self.is_before_4() {
            format!("-Dlog4j.configuration=file:{directory}/log4j.properties")
        } else {
            format!("-Dlog4j2.configurationFile={directory}/log4j2.properties")
        });
        java
    }
}

fn is_before_4(version: &str) -> bool {
    version.starts_with("2.") || version.starts_with("3.")
}

/// Returns the artifacts of a broker and its logging.
fn artifacts(version: &str) -> Vec<maven::Artifact<'_>> {
    if version.starts_with("2.1.") {
        // Its own ZooKeeper client cannot connect on Java 17 or later. This one also provides the logging.
        return vec![
            ("org.apache.kafka", "kafka_2.12", version),
            ("org.apache.zookeeper", "zookeeper", "3.5.9"),
        ];
    }
    let mut artifacts = vec![("org.apache.kafka", "kafka_2.13", version)];
    if is_before_4(version) {
        artifacts.push(("org.slf4j", "slf4j-reload4j", "1.7.36"));
    } else {
        artifacts.extend(LOG4J_ARTIFACTS.map(|name| ("org.apache.logging.log4j", name, LOG4J_VERSION)));
    }
    artifacts
}

/// Returns a `java` command whose class path is all jars in `directory`.
pub fn java_with_jars(directory: &Path) -> Command {
    let mut java = Command::new(std::env::var_os("JAVA").unwrap_or_else(|| "java".into()));
    java.arg("-cp").arg(directory.join("*"));
    java
}

/// A Kafka cluster on free ports. Node ids start at 1. Dropping the cluster kills its processes.
pub struct KafkaCluster {
    distribution: KafkaDistribution,
    size: u16,
    directory: PathBuf,
    base_port: u16,
    /// `key=value` lines that override the stock settings.
    settings: Vec<String>,
    nodes: Vec<Node>,
    zookeeper: Option<Node>,
    is_short_run: bool,
    /// A directory of classes that is added to the class path.
    plugins: Option<PathBuf>,
}

impl KafkaCluster {
    /// Configures `size` nodes that keep their data and logs under `parent`. Does not start them.
    pub fn new(distribution: KafkaDistribution, size: u16, parent: &Path) -> Result<Self> {
        Ok(Self {
            distribution,
            size,
            directory: parent.join(format!("kafka{size}")),
            base_port: free_ports(CONTROLLER_PORT_OFFSET + 1 + size)?,
            // Frees the space of deleted topics before the next measurement fills the disk.
            settings: vec!["log.segment.delete.delay.ms=1000".to_owned()],
            nodes: Vec::new(),
            zookeeper: None,
            is_short_run: false,
            plugins: None,
        })
    }

    /// Adds `key=value` settings to every node.
    pub fn with_settings(mut self, settings: impl IntoIterator<Item = String>) -> Self {
        self.settings.extend(settings);
        self
    }

    /// Disables the JVM's optimising compiler, which costs a short run more CPU time than it saves.
    pub fn for_short_run(mut self) -> Self {
        self.is_short_run = true;
        self
    }

    /// Makes the nodes accept client metrics. Compiles the plugin for that into `directory`.
    pub fn with_client_metrics(mut self, directory: &Path) -> Result<Self> {
        let source = directory.join("DiscardingReporter.java");
        write(&source, TELEMETRY_PLUGIN)?;
        let mut javac = Command::new("javac");
        shell::output(javac.arg("-cp").arg(self.distribution.libs().join("*")).arg(&source))?;
        self.plugins = Some(directory.to_owned());
        Ok(self.with_settings(["metric.reporters=DiscardingReporter".to_owned()]))
    }

    /// Returns the client addresses of all nodes, separated by commas.
    pub fn bootstrap(&self) -> String {
        (1..=self.size).map(|id| self.address(id)).collect::<Vec<_>>().join(",")
    }

    /// Returns the nodes, once the cluster has been started.
    pub fn nodes(&mut self) -> &mut [Node] {
        &mut self.nodes
    }

    /// Returns the log directory of a node.
    fn data_dir(&self, id: usize) -> PathBuf {
        self.home(id).join("data")
    }

    /// Starts all nodes on empty directories, and waits until they accept connections.
    pub fn start(&mut self) -> Result<()> {
        self.stop()?;
        if self.distribution.is_before_4() {
            self.zookeeper = Some(self.start_zookeeper()?);
        }
        self.nodes = (1..=self.size).map(|id| self.configure(id)).collect::<Result<_>>()?;
        self.start_stopped_nodes()
    }

    /// Starts the nodes that are not running on their existing data, and waits until they accept connections.
    pub fn start_stopped_nodes(&mut self) -> Result<()> {
        let ready_line = if self.zookeeper.is_some() {
            "started (kafka.server.KafkaServer)"
        } else {
            "Kafka Server started"
        };
        let starts = |node: &Node| node.log().matches(ready_line).count();
        let stopped = (1..).zip(&mut self.nodes).filter(|(_, node)| node.pid().is_none());
        let mut stopped: Vec<_> = stopped.map(|(id, node)| (id, starts(node), node)).collect();
        stopped.iter_mut().try_for_each(|(_, _, node)| node.spawn())?;
        let deadline = Instant::now() + STARTUP_TIMEOUT;
        for (id, earlier_starts, node) in stopped {
            while starts(node) == earlier_starts || TcpStream::connect(node.address()).is_err() {
                node.check_running().with_context(|| format!("starting Kafka node {id}"))?;
                ensure!(
                    Instant::now() < deadline,
                    "Kafka node {id} did not start within {STARTUP_TIMEOUT:?}; see the logs in {}",
                    self.directory.display()
                );
                std::thread::sleep(POLL_INTERVAL);
            }
        }
        Ok(())
    }

    /// Kills all nodes and removes their data and logs.
    pub fn stop(&mut self) -> Result<()> {
        self.nodes.iter_mut().try_for_each(Node::kill)?;
        self.zookeeper = None;
        shell::remove_directory(&self.directory)
    }

    fn home(&self, id: usize) -> PathBuf {
        self.directory.join(format!("node{id}"))
    }

    fn address(&self, id: u16) -> String {
        format!("127.0.0.1:{}", self.base_port + id)
    }

    fn controller_address(&self, id: u16) -> String {
        self.address(CONTROLLER_PORT_OFFSET + id)
    }

    /// Starts ZooKeeper on the base port.
    fn start_zookeeper(&self) -> Result<Node> {
        let (home, address) = (self.directory.join("zookeeper"), self.address(0));
        let (config, port) = (home.join("zoo.cfg"), self.base_port);
        write(
            &config,
            &format!("dataDir={}/data\nclientPortAddress=127.0.0.1\nclientPort={port}\n", home.display()),
        )?;
        let mut java = KafkaDistribution::fetch_version(LAST_ZOOKEEPER_VERSION, None)?.java();
        java.args([
            "-Dzookeeper.admin.enableServer=false",
            "org.apache.zookeeper.server.ZooKeeperServerMain",
        ]);
        let mut node = Node::of_command(java.arg(config), &address, &home)?;
        node.spawn()?;
        node.wait_until("ZooKeeper accepts connections", || TcpStream::connect(&address).is_ok())?;
        Ok(node)
    }

    /// Writes a node's properties and formats its storage.
    fn configure(&self, id: u16) -> Result<Node> {
        let home = self.home(id.into());
        let properties = home.join("server.properties");
        write(&properties, &self.properties(id))?;
        if self.zookeeper.is_none() {
            self.format_storage(id.into())?;
        }
        let mut java = self.distribution.java();
        java.args(self.is_short_run.then_some(NO_OPTIMISING_COMPILER));
        if let Some(plugins) = &self.plugins {
            // The last class path wins.
            java.arg("-cp").arg(std::env::join_paths([&self.distribution.libs().join("*"), plugins])?);
        }
        for (variable, default) in
            [("KAFKA_HEAP_OPTS", HEAP_OPTIONS), ("KAFKA_JVM_PERFORMANCE_OPTS", PERFORMANCE_OPTIONS)]
        {
            java.args(std::env::var(variable).as_deref().unwrap_or(default).split_whitespace());
        }
        java.arg(format!("-Dkafka.logs.dir={}", home.display())).arg("kafka.Kafka").arg(properties);
        Node::of_command(&java, &self.address(id), &home)
    }

    fn format_storage(&self, id: usize) -> Result<()> {
        let mut java = self.distribution.java();
        java.arg(NO_OPTIMISING_COMPILER);
        java.args(["-Dlog.level=warn", "kafka.tools.StorageTool", "format", "-t", CLUSTER_ID, "-c"]);
        shell::output(java.arg(self.home(id).join("server.properties"))).map(drop)
    }

    /// Returns the properties with a node's id, listeners and metadata store.
    fn role_properties(&self, id: u16) -> String {
        let listener = format!("PLAINTEXT://{}", self.address(id));
        if let Some(zookeeper) = &self.zookeeper {
            return format!(
                "broker.id={id}\nlisteners={listener}\nzookeeper.connect={}\nzookeeper.connection.timeout.ms=60000",
                zookeeper.address()
            );
        }
        // The number of voters is odd, so a cluster of two survives the loss of node 2.
        let last_voter = self.size.div_ceil(2) * 2 - 1;
        let voters: Vec<_> =
            (1..=last_voter).map(|voter| format!("{voter}@{}", self.controller_address(voter))).collect();
        let (roles, listeners) = if id <= last_voter {
            ("broker,controller", format!("{listener},CONTROLLER://{}", self.controller_address(id)))
        } else {
            ("broker", listener)
        };
        format!(
            "\
process.roles={roles}
node.id={id}
controller.quorum.voters={}
listeners={listeners}
controller.listener.names=CONTROLLER
listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT",
            voters.join(",")
        )
    }

    /// Returns a node's `server.properties`. If a key occurs twice, Kafka uses the last value.
    fn properties(&self, id: u16) -> String {
        let (address, roles) = (self.address(id), self.role_properties(id));
        let (replicas, min_isr) = (self.size, self.size.div_ceil(2));
        format!(
            "\
{roles}
advertised.listeners=PLAINTEXT://{address}
inter.broker.listener.name=PLAINTEXT
log.dirs={data}
num.network.threads=3
num.io.threads=8
socket.send.buffer.bytes=102400
socket.receive.buffer.bytes=102400
socket.request.max.bytes=104857600
num.recovery.threads.per.data.dir=1
log.segment.bytes=1073741824
log.retention.hours=168
log.retention.check.interval.ms=300000
default.replication.factor={replicas}
min.insync.replicas={min_isr}
offsets.topic.replication.factor={replicas}
transaction.state.log.replication.factor={replicas}
transaction.state.log.min.isr={min_isr}
share.coordinator.state.topic.replication.factor={replicas}
share.coordinator.state.topic.min.isr={min_isr}
{overrides}
",
            data = self.data_dir(id.into()).display(),
            overrides = self.settings.join("\n"),
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn overrides_follow_the_stock_settings() {
        let distribution = KafkaDistribution { directory: PathBuf::new() };
        let cluster = KafkaCluster::new(distribution, 3, Path::new("run")).unwrap();
        let properties = cluster.with_settings(["num.io.threads=1".to_owned()]).properties(2);
        assert!(properties.contains("\nnode.id=2\n") && properties.contains("\nmin.insync.replicas=2\n"));
        assert!(properties.ends_with("\nnum.io.threads=1\n"));
    }

    #[test]
    #[ignore = "downloads Apache Kafka; needs Java and Maven"]
    fn kafka_is_downloaded_started_restarted_and_stopped() {
        let run = shell::target_dir().unwrap().join("kafka-test");
        let mut cluster = KafkaCluster::new(KafkaDistribution::fetch(None).unwrap(), 1, &run).unwrap();
        cluster.start().unwrap();
        let marker = cluster.data_dir(1).join("marker");
        fs::write(&marker, "").unwrap();
        cluster.nodes()[0].kill().unwrap();
        cluster.start_stopped_nodes().unwrap();
        assert!(marker.exists() && TcpStream::connect(cluster.bootstrap()).is_ok());
        cluster.stop().unwrap();
        assert!(TcpStream::connect(cluster.bootstrap()).is_err());
        assert!(!cluster.data_dir(1).exists());
    }
}
