//! Standalone nodes and clusters for the scenarios.

use std::io::Write;
use std::process::Stdio;
use std::sync::LazyLock;
use std::time::Duration;

use chronik_node_launcher::{ClusterLayout, Node, beside_this_test, output};
use tempfile::TempDir;

/// The timeout for every wait, generous enough for a busy machine.
pub const TIMEOUT: Duration = Duration::from_secs(60);

/// Returns a command for the binary under test.
pub fn command() -> std::process::Command {
    static BINARY: LazyLock<std::path::PathBuf> = LazyLock::new(|| beside_this_test().unwrap());
    chronik_node_launcher::chronik(&*BINARY)
}

/// Nodes on consecutive ports, with their data in a temporary directory.
pub struct Nodes {
    pub nodes: Vec<Node>,
    _home: TempDir,
}

impl Nodes {
    /// Creates a Raft cluster without starting it.
    pub fn raft(count: u16, settings: &[&str]) -> Self {
        Self::new(count, |id, layout| {
            layout
                .arguments(id)
                .into_iter()
                .chain(settings.iter().map(|&setting| setting.to_owned()))
                .collect()
        })
    }

    /// Creates a standalone node (the first) with followers on the next ports, without starting them.
    pub fn with_followers(followers: u16, settings: &[&str]) -> Self {
        Self::new(followers + 1, |id, layout| {
            let mut args = vec!["standalone".to_owned()];
            if id == 1 && followers > 0 {
                args.extend(["--replication-followers".to_owned(), layout.addresses[1..].join(",")]);
            }
            args.extend(settings.iter().map(|&setting| setting.to_owned()));
            args
        })
    }

    fn new(count: u16, args: impl Fn(u16, &ClusterLayout) -> Vec<String>) -> Self {
        let home = tempfile::tempdir().unwrap();
        let layout = ClusterLayout::new(count).unwrap();
        let node = |id: u16| {
            let home = home.path().join(format!("node-{id}"));
            Node::new(command().args(args(id, &layout)), &layout.address(id), &home).unwrap()
        };
        Self { nodes: (1..=count).map(node).collect(), _home: home }
    }

    pub fn start(mut self) -> Self {
        self.nodes.iter_mut().for_each(|node| node.spawn().unwrap());
        self.nodes.iter_mut().for_each(|node| node.wait_ready().unwrap());
        self
    }

    pub fn bootstrap(&self) -> String {
        self.nodes.iter().map(Node::address).collect::<Vec<_>>().join(",")
    }
}

/// Runs an admin command against a node.
pub fn chronik(bootstrap: &str, words: &[&str]) {
    output(command().args(words).args(["--bootstrap-server", bootstrap])).unwrap();
}

/// Runs a command that must fail, with `input` on stdin, and returns its stderr.
pub fn refused(bootstrap: &str, words: &[&str], input: &str) -> String {
    let mut command = command();
    command.args(words).args(["--bootstrap-server", bootstrap]);
    let piped = command.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::piped());
    let mut child = piped.spawn().unwrap();
    child.stdin.take().unwrap().write_all(input.as_bytes()).unwrap();
    let output = child.wait_with_output().unwrap();
    assert!(!output.status.success(), "{words:?} did not fail");
    String::from_utf8_lossy(&output.stderr).into_owned()
}

/// Waits until `holds`, up to the timeout.
pub fn eventually(what: &str, mut holds: impl FnMut() -> bool) {
    let seen = chronik_node_launcher::poll(TIMEOUT, || holds().then_some(()).ok_or(()));
    assert!(seen.is_ok(), "not within {TIMEOUT:?}: {what}");
}
