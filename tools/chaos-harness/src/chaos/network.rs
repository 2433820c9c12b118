//! The test network: one namespace per node, joined by a bridge, so that links can be partitioned in one direction or
//! slowed.
//!
//! The harness re-executes itself in its own namespaces (`unshare`), so it does not touch the host's network or mounts,
//! and everything disappears when it exits. To partition one direction, the sender gets an unused MAC address for the
//! receiver, so packets are dropped silently.

use anyhow::{Context, Result, bail};
use chronik_node_launcher::{chronik, without_settings};
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Command, Stdio};

/// Set in the re-executed process, so that it does not unshare again.
const INSIDE: &str = "CHRONIK_CHAOS_INSIDE";
const BRIDGE: &str = "chaos";
const UNUSED_MAC_ADDRESS: &str = "02:00:00:00:00:66";
const PORT: u16 = 9092;

/// The network that the nodes run in.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Network {
    /// One namespace and address for each node.
    Namespaces,
    /// Consecutive ports on 127.0.0.1. Network faults are not possible.
    Loopback { first_port: u16 },
}

/// Re-executes this program in new namespaces and does not return. If the machine does not allow that, returns the
/// reason.
pub fn enter_namespaces() -> Option<String> {
    if std::env::var_os(INSIDE).is_some() {
        return None;
    }
    for program in ["unshare", "nsenter", "ip", "tc"] {
        // With these arguments each program exits immediately.
        if Command::new(program).arg("-V").stdout(Stdio::null()).stderr(Stdio::null()).status().is_err() {
            return Some(format!("the program {program} is missing (packages util-linux and iproute2)"));
        }
    }
    let plain: &[&str] = &["--net", "--mount"];
    let mapped: &[&str] = &["--user", "--map-root-user", "--net", "--mount"];
    for flags in [plain, mapped] {
        let trial = "mount -t tmpfs chaos /run && ip link add chaos0 type bridge";
        let tried =
            Command::new("unshare").args(flags).args(["sh", "-c", trial]).stderr(Stdio::null()).status();
        if tried.is_ok_and(|status| status.success()) {
            let Ok(me) = std::env::current_exe() else {
                return Some("cannot find the path of this executable".to_owned());
            };
            let error = Command::new("unshare")
                .args(flags)
                .arg(me)
                .args(std::env::args_os().skip(1))
                .env(INSIDE, "1")
                .exec();
            return Some(format!("cannot run unshare: {error}"));
        }
    }
    Some("this machine does not allow creating network namespaces".to_owned())
}

impl Network {
    /// Creates the bridge and a namespace for each of the nodes 1 to `nodes`. Requires [`enter_namespaces`].
    pub fn namespaces(nodes: usize) -> Result<Self> {
        run("mount", &["-t", "tmpfs", "chaos", "/run"])?;
        std::fs::create_dir_all("/run/netns").context("making /run/netns")?;
        run("ip", &["link", "set", "lo", "up"])?;
        run("ip", &["link", "add", BRIDGE, "type", "bridge"])?;
        run("ip", &["addr", "add", "10.77.0.254/24", "dev", BRIDGE])?;
        run("ip", &["link", "set", BRIDGE, "up"])?;
        for node in 1..=nodes {
            let (name, port) = (namespace(node), format!("port{node}"));
            let address = format!("10.77.0.{node}/24");
            run("ip", &["netns", "add", &name])?;
            run("ip", &["link", "add", &port, "type", "veth", "peer", "name", "eth0", "netns", &name])?;
            run("ip", &["link", "set", &port, "master", BRIDGE, "up"])?;
            run("ip", &["-n", &name, "addr", "add", &address, "dev", "eth0"])?;
            run("ip", &["-n", &name, "link", "set", "eth0", "up"])?;
            run("ip", &["-n", &name, "link", "set", "lo", "up"])?;
        }
        Ok(Self::Namespaces)
    }

    /// Returns a node's HOST:PORT.
    pub fn address(self, node: usize) -> String {
        match self {
            Self::Namespaces => format!("10.77.0.{node}:{PORT}"),
            Self::Loopback { first_port } => format!("127.0.0.1:{}", usize::from(first_port) + node - 1),
        }
    }

    /// Returns a command that runs the binary in the node's namespace.
    pub fn command(self, node: usize, binary: &Path) -> Command {
        match self {
            Self::Namespaces => {
                let mut command = without_settings(Command::new("nsenter"));
                command.arg(format!("--net=/run/netns/{}", namespace(node))).arg(binary);
                command
            }
            Self::Loopback { .. } => chronik(binary),
        }
    }

    /// Drops all traffic from one node to another. The other direction is unaffected.
    pub fn cut(self, from: usize, to: usize) -> Result<()> {
        let address = format!("10.77.0.{to}");
        self.ip(
            from,
            &["neigh", "replace", &address, "lladdr", UNUSED_MAC_ADDRESS, "dev", "eth0", "nud", "permanent"],
        )
    }

    /// Undoes [`Network::cut`]. If two faults partition the same direction, the first to end heals it.
    pub fn join(self, from: usize, to: usize) -> Result<()> {
        self.ip(from, &["neigh", "flush", "to", &format!("10.77.0.{to}"), "dev", "eth0", "nud", "permanent"])
    }

    /// Limits a node's outbound rate to `kilobits` kbit/s, with up to `queue_ms` of queueing.
    pub fn slow(self, node: usize, kilobits: u32, queue_ms: u32) -> Result<()> {
        let (rate, latency) = (format!("{kilobits}kbit"), format!("{queue_ms}ms"));
        let name = namespace(node);
        let shape = ["qdisc", "replace", "dev", "eth0", "root", "tbf", "rate", &rate, "burst", "16kb"];
        run("tc", &[["-n", name.as_str()].as_slice(), &shape, &["latency", &latency]].concat())
    }

    /// Undoes [`Network::slow`].
    pub fn full_speed(self, node: usize) -> Result<()> {
        run("tc", &["-n", &namespace(node), "qdisc", "del", "dev", "eth0", "root"])
    }

    fn ip(self, node: usize, arguments: &[&str]) -> Result<()> {
        run("ip", &[&["-n", &namespace(node)], arguments].concat())
    }
}

fn namespace(node: usize) -> String {
    format!("node{node}")
}

/// Runs a program to completion. The error includes its stderr.
pub fn run(program: &str, arguments: &[&str]) -> Result<()> {
    let output = Command::new(program)
        .args(arguments)
        .stdin(Stdio::null())
        .output()
        .with_context(|| format!("starting {program}"))?;
    if !output.status.success() {
        let said = String::from_utf8_lossy(&output.stderr);
        bail!("`{program} {}` exited with {}: {}", arguments.join(" "), output.status, said.trim());
    }
    Ok(())
}
