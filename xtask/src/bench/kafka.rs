//! Apache Kafka, with the stock distribution's settings and 1 GiB of heap, by scripts of its own.

use super::certificates::Certificates;
use super::servers::{QUOTA_WINDOWS, Server};
use crate::shell;
use anyhow::{Context, Result, anyhow};
use chronik_node_launcher::free_ports;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

/// The scripts that assemble and start it, and where it is assembled.
#[derive(Clone)]
pub struct Peers {
    scripts: PathBuf,
    place: PathBuf,
}

impl Peers {
    /// None where the scripts are not.
    pub fn find(scripts: PathBuf, place: PathBuf) -> Result<Option<Self>> {
        if !scripts.join("kafka-up.sh").is_file() {
            let scripts = scripts.display();
            shell::step(&format!("without Apache Kafka: {scripts} has no kafka-up.sh (--peers DIR)"));
            return Ok(None);
        }
        if !place.join("VERSION").is_file() {
            shell::step(&format!("assembling Apache Kafka in {}", place.display()));
            shell::run(Command::new(scripts.join("kafka-get.sh")).arg(&place))?;
        }
        Ok(Some(Self { scripts, place }))
    }
}

/// One node or three, with combined roles.
pub struct Kafka {
    peers: Peers,
    count: u16,
    run: PathBuf,
    base: u16,
    /// `key=value`, beside what the scripts set.
    settings: Vec<String>,
    pids: Vec<u32>,
    /// What started a node that was killed, program first.
    killed: Vec<String>,
    /// A node that was started again by itself.
    child: Option<Child>,
    /// Where clients with TLS connect, and what they trust.
    tls: Option<(String, PathBuf)>,
}

impl Kafka {
    pub fn new(peers: Peers, count: u16, run: &Path) -> Result<Self> {
        // Node i takes the ports base + i for clients and base + 10 + i for the controller.
        let base = free_ports(11 + count)?;
        let run = run.join(format!("kafka{count}"));
        // Deleted topics give their space back before the next measurement fills the disk.
        let settings = vec!["log.segment.delete.delay.ms=1000".to_owned()];
        let (pids, killed) = (Vec::new(), Vec::new());
        Ok(Self { peers, count, run, base, settings, pids, killed, child: None, tls: None })
    }

    /// One node that takes TLS at a port of its own.
    pub fn with_tls(mut self, certificates: &Certificates) -> Self {
        let address = |port: u16| format!("127.0.0.1:{}", self.base + port);
        // The scripts give 1 to clients and 11 to the controller.
        let (plain, tls, controller) = (address(1), address(2), address(11));
        let both = certificates.both.display();
        self.settings.extend([
            format!("listeners=PLAINTEXT://{plain},SSL://{tls},CONTROLLER://{controller}"),
            format!("advertised.listeners=PLAINTEXT://{plain},SSL://{tls}"),
            "listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,SSL:SSL".to_owned(),
            "ssl.keystore.type=PEM".to_owned(),
            format!("ssl.keystore.location={both}"),
            format!("quota.window.num={QUOTA_WINDOWS}"),
        ]);
        self.tls = Some((tls, certificates.authority.clone()));
        self
    }

    /// With these settings, each `key=value`, as well.
    pub fn with(mut self, settings: impl IntoIterator<Item = String>) -> Self {
        self.settings.extend(settings);
        self
    }

    fn home(&self, node: usize) -> PathBuf {
        self.run.join(format!("node{node}"))
    }

    fn down(&mut self, options: &[&str]) -> Result<()> {
        self.pids.clear();
        if self.run.exists() {
            let mut command = Command::new(self.peers.scripts.join("kafka-down.sh"));
            shell::output(command.arg(&self.run).args(options))?;
        }
        if let Some(mut child) = self.child.take() {
            child.wait().context("waiting for a killed node")?;
        }
        Ok(())
    }

    /// An empty directory needs the cluster's identifier before a node starts on it.
    fn format(&self, node: usize, program: &str) -> Result<()> {
        let data = self.data_dir(node);
        fs::remove_dir_all(&data).with_context(|| format!("emptying {}", data.display()))?;
        let cluster = self.run.join("cluster");
        let id = fs::read_to_string(&cluster).with_context(|| format!("reading {}", cluster.display()))?;
        let mut command = Command::new(program);
        command.arg("-cp").arg(self.peers.place.join("libs/*")).arg("kafka.tools.StorageTool");
        command.args(["format", "-t", id.trim(), "-c"]).arg(self.home(node).join("server.properties"));
        shell::output(&mut command).map(drop)
    }
}

impl Server for Kafka {
    fn side(&self) -> &'static str {
        "kafka"
    }
    fn bootstrap(&self) -> String {
        let nodes = (1..=self.count).map(|node| format!("127.0.0.1:{}", self.base + node));
        nodes.collect::<Vec<_>>().join(",")
    }
    fn tls(&self) -> Option<(String, PathBuf)> {
        self.tls.clone()
    }
    fn pids(&self) -> Vec<u32> {
        self.pids.clone()
    }
    fn start(&mut self, keep: bool) -> Result<f64> {
        let mut command = Command::new(self.peers.scripts.join("kafka-up.sh"));
        command.arg(&self.peers.place).args([self.count.to_string(), self.base.to_string()]);
        command.args(&self.settings).env("KAFKA_RUN", &self.run);
        if keep {
            command.env("KAFKA_KEEP", "1");
        }
        let printed = shell::output(&mut command)?;
        let field = |name: &str| {
            let found = printed.lines().find_map(|line| line.strip_prefix(name));
            found.ok_or_else(|| anyhow!("kafka-up.sh printed no {name}"))
        };
        let pids: Result<Vec<u32>, _> = field("pids=")?.split(',').map(str::parse).collect();
        self.pids = pids.context("reading the pids that kafka-up.sh printed")?;
        field("start_epoch_ms=")?.parse().context("reading the time that kafka-up.sh printed")
    }
    fn kill(&mut self) -> Result<()> {
        self.down(&["--kill"])
    }
    fn stop(&mut self) -> Result<()> {
        self.down(&["--kill", "--wipe"])
    }
    fn discard_data(&self) -> Result<()> {
        // The topic's files go a second after its deletion; what they hold up should not fall into the next
        // run.
        std::thread::sleep(Duration::from_millis(1500));
        Ok(())
    }
    fn kill_node(&mut self, node: usize) -> Result<()> {
        let pid_file = self.home(node).join("pid");
        let pid = fs::read_to_string(&pid_file).with_context(|| format!("reading {}", pid_file.display()))?;
        let pid = pid.trim();
        let path = format!("/proc/{pid}/cmdline");
        let line = fs::read_to_string(&path).with_context(|| format!("reading {path}"))?;
        self.killed = line.split_terminator('\0').map(str::to_owned).collect();
        shell::run(Command::new("kill").args(["-KILL", pid]))?;
        self.pids.retain(|known| known.to_string() != pid);
        Ok(())
    }
    fn start_node_empty(&mut self, node: usize) -> Result<()> {
        let (program, arguments) = self.killed.split_first().context("no node was killed")?;
        self.format(node, program)?;
        let path = self.home(node).join("server.log");
        let log = fs::File::options().create(true).append(true).open(&path);
        let log = log.with_context(|| format!("opening {}", path.display()))?;
        let mut command = Command::new(program);
        command.args(arguments).stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log);
        let child = command.spawn().with_context(|| format!("starting {program}"))?;
        let pid_file = self.home(node).join("pid");
        fs::write(&pid_file, child.id().to_string())
            .with_context(|| format!("writing {}", pid_file.display()))?;
        self.pids.push(child.id());
        self.child = Some(child);
        Ok(())
    }
    fn data_dir(&self, node: usize) -> PathBuf {
        self.home(node).join("data")
    }
}

impl Drop for Kafka {
    fn drop(&mut self) {
        // An error here is printed by the script; there is nobody to hand it to.
        let _ = self.down(&["--kill"]);
    }
}
