//! Downloads Apache Kafka with Maven and runs it on loopback, for benchmarks and comparisons.
//!
//! Nodes run in KRaft mode with combined roles. They use the JVM flags, the 1 GiB heap and the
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

const KAFKA_VERSION: &str = "4.4.0";
const LOG4J_VERSION: &str = "2.25.3";
const LOG4J_ARTIFACTS: [&str; 3] = ["log4j-core", "log4j-slf4j-impl", "log4j-1.2-api"];
const HEAP_OPTIONS: &str = "-Xms1G -Xmx1G";
const PERFORMANCE_OPTIONS: &str = "-server -XX:+UseG1GC -XX:MaxGCPauseMillis=20 \
    -XX:InitiatingHeapOccupancyPercent=35 -XX:+ExplicitGCInvokesConcurrent -Djava.awt.headless=true";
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
        let directory = match directory {
            Some(directory) => std::path::absolute(directory)?,
            None => shell::target_dir()?.join("kafka"),
        };
        ensure!(
            std::env::var_os("JAVA").is_some() || shell::is_installed("java"),
            "cannot run Apache Kafka: java is not on PATH; install JDK 17 or later, or set JAVA"
        );
        let distribution = Self { directory };
        if !distribution.directory.join("VERSION").is_file() {
            distribution.download()?;
        }
        Ok(distribution)
    }

    fn download(&self) -> Result<()> {
        let libs = self.libs();
        ensure!(
            !libs.exists(),
            "{} exists, but was not downloaded by xtask; remove it or pass another directory to --kafka",
            libs.display()
        );
        shell::step(&format!("downloading Apache Kafka {KAFKA_VERSION} to {}", self.directory.display()));
        let mut artifacts = vec![("org.apache.kafka", "kafka_2.13", KAFKA_VERSION)];
        artifacts.extend(LOG4J_ARTIFACTS.map(|name| ("org.apache.logging.log4j", name, LOG4J_VERSION)));
        maven::download(&artifacts, &libs)?;
        write(&self.directory.join("log4j2.properties"), LOG4J_PROPERTIES)?;
        write(&self.directory.join("VERSION"), &format!("{KAFKA_VERSION}\n"))
    }

    /// Returns the version that was downloaded.
    pub fn version(&self) -> Result<String> {
        Ok(fs::read_to_string(self.directory.join("VERSION"))
            .context("reading Kafka's VERSION")?
            .trim()
            .to_owned())
    }

    /// Returns the directory of the jars.
    pub fn libs(&self) -> PathBuf {
        self.directory.join("libs")
    }

    /// Returns a `java` command with Kafka's class path and logging configuration.
    fn java(&self) -> Command {
        let mut java = java_with_jars(&self.libs());
        java.arg(format!(
            "-Dlog4j2.configurationFile={}",
            self.directory.join("log4j2.properties").display()
        ));
        java
    }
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
            plugins: None,
        })
    }

    /// Adds `key=value` settings to every node.
    pub fn with_settings(mut self, settings: impl IntoIterator<Item = String>) -> Self {
        self.settings.extend(settings);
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
        self.nodes = (1..=self.size).map(|id| self.configure(id)).collect::<Result<_>>()?;
        self.start_stopped_nodes()
    }

    /// Starts the nodes that are not running on their existing data, and waits until they accept connections.
    pub fn start_stopped_nodes(&mut self) -> Result<()> {
        let starts = |node: &Node| node.log().matches("Kafka Server started").count();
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

    /// Writes a node's properties and formats its storage.
    fn configure(&self, id: u16) -> Result<Node> {
        let home = self.home(id.into());
        let properties = home.join("server.properties");
        write(&properties, &self.properties(id))?;
        self.format_storage(id.into())?;
        let mut java = self.distribution.java();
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
        java.args(["-Dlog.level=warn", "kafka.tools.StorageTool", "format", "-t", CLUSTER_ID, "-c"]);
        shell::output(java.arg(self.home(id).join("server.properties"))).map(drop)
    }

    /// Returns a node's `server.properties`. If a key occurs twice, Kafka uses the last value.
    fn properties(&self, id: u16) -> String {
        let voters: Vec<_> =
            (1..=self.size).map(|voter| format!("{voter}@{}", self.controller_address(voter))).collect();
        let (address, controller) = (self.address(id), self.controller_address(id));
        let (replicas, min_isr) = (self.size, self.size.div_ceil(2));
        format!(
            "\
process.roles=broker,controller
node.id={id}
controller.quorum.voters={voters}
listeners=PLAINTEXT://{address},CONTROLLER://{controller}
advertised.listeners=PLAINTEXT://{address}
inter.broker.listener.name=PLAINTEXT
controller.listener.names=CONTROLLER
listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT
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
            voters = voters.join(","),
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
