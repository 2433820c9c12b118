//! Tiered storage in a run (`--tiered`): the shared bucket, its outages, and the checks that records come from it.

use super::cluster::{Cluster, Console};
use super::faults::WHOLE_WITHIN;
use super::transactions::Transactions;
use super::{TOPIC, compacted};
use crate::admin;
use anyhow::{Context, Result, ensure};
use chronik_node_launcher::{Node, chronik};
use rdkafka::ClientConfig;
use rustix::fs::{CWD, RenameFlags, renameat_with};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

const POLL: Duration = Duration::from_millis(500);
const ENABLE: &str = "remote.storage.enable=true";
/// Local retention is by size, so that the replicas keep some records whose digests can be compared.
const SHORT_LOCAL_RETENTION: [&str; 2] = ["segment.ms=2000", "local.retention.bytes=1024"];

/// The results of the tiered storage checks.
#[derive(Default, Serialize)]
pub struct Report {
    /// For each topic, a lower bound of the bytes that were only in the store when the verification began.
    pub remote_only_bytes: BTreeMap<&'static str, u64>,
    /// The remote segments whose records passed `chronik storage verify`.
    pub verified_segments: u64,
}

/// The `file://` bucket that all nodes share.
pub struct Bucket {
    /// The bucket's parent directory, which stands for the mount point of a shared file system.
    mount: PathBuf,
    /// A regular file, which takes the place of `mount` during an outage.
    placeholder: PathBuf,
}

impl Bucket {
    /// Creates an empty bucket in the run's directory.
    pub fn create(home: &Path) -> Result<Self> {
        let home = std::path::absolute(home).context("resolving the run's directory")?;
        let bucket = Self { mount: home.join("store"), placeholder: home.join("store.swapped") };
        std::fs::create_dir_all(bucket.mount.join("bucket")).context("creating the bucket")?;
        std::fs::write(&bucket.placeholder, "").context("creating the bucket's placeholder")?;
        Ok(bucket)
    }

    fn url(&self) -> String {
        format!("file://{}/bucket", self.mount.display())
    }

    /// Returns a node's settings: frequent small uploads, prompt local deletion, and the smallest read cache.
    pub fn settings(&self) -> Vec<String> {
        let settings = [
            ("--remote-storage-url", &*self.url()),
            ("--remote-segment-bytes", "131072"),
            ("--remote-upload-interval-ms", "2000"),
            ("--remote-deletion-delay-ms", "10000"),
            ("--remote-cache-bytes", "16777216"),
            ("--log-retention-check-interval-ms", "500"),
            // `chronik storage sync` is an HTTP write, and nodes in network namespaces are not on loopback.
            ("--http-writes", "on"),
        ];
        settings.into_iter().flat_map(|(name, value)| [name.to_owned(), value.to_owned()]).collect()
    }

    /// Begins or ends an outage, in which every path into the bucket fails with `ENOTDIR`, even for root. The exchange
    /// is atomic, because a missing directory would look like an empty bucket, and an upload would recreate it.
    pub fn set_available(&self, is_available: bool) -> Result<()> {
        if self.mount.is_dir() == is_available {
            return Ok(());
        }
        renameat_with(CWD, &self.mount, CWD, &self.placeholder, RenameFlags::EXCHANGE)
            .context("exchanging the bucket with its placeholder")
    }

    /// Restores a new node from the bucket alone. Returns the node and the configuration of its clients.
    pub fn restore(&self, binary: &Path) -> Result<(Node, ClientConfig)> {
        let mut command = chronik(binary);
        command.args(["standalone", "--ephemeral", "--listen", "127.0.0.1:0", "--until-stdin-closes"]);
        let mut node = Node::serving(command.args(["--remote-storage-url", &self.url()]))?;
        node.wait_ready()?;
        let bootstrap = node.address().to_owned();
        let clients = admin::client_config(&bootstrap);
        let console =
            Console { binary: binary.to_owned(), bootstrap, secured: None, has_tuned_clients: false };
        console.command(&["cluster", "restore", "--from", &self.url()])?;
        Ok((node, clients))
    }
}

/// Returns the topics whose local records are deleted: the main topic and the transactional ones.
pub fn topics(transactions: Option<&Transactions>) -> Vec<&'static str> {
    [TOPIC].into_iter().chain(transactions.into_iter().flat_map(Transactions::topic_names)).collect()
}

/// Tiers these topics, and enables the snapshot of the compacted topic.
pub fn enable(cluster: &Cluster, topics: &[&str]) -> Result<()> {
    for topic in topics {
        let mut words = vec!["topic", "alter", topic, "--set", ENABLE];
        words.extend(SHORT_LOCAL_RETENTION.into_iter().flat_map(|setting| ["--set", setting]));
        alter(cluster, &words)?;
    }
    alter(cluster, &["topic", "alter", compacted::TOPIC, "--set", ENABLE])
}

/// Retries, because the load is already running, and on a busy machine it can cause a metadata leader election.
fn alter(cluster: &Cluster, words: &[&str]) -> Result<()> {
    let started = Instant::now();
    loop {
        match cluster.command(words) {
            Err(_) if started.elapsed() < WHOLE_WITHIN => std::thread::sleep(POLL),
            outcome => return outcome.map(drop),
        }
    }
}

#[derive(Deserialize)]
struct StorageStatus {
    logs: Vec<Usage>,
}

#[derive(Deserialize)]
struct Usage {
    topic: String,
    local_bytes: u64,
    remote_bytes: u64,
}

/// Waits until each topic is larger in the store than on its leaders' disks, so that reading it needs the store.
pub fn wait_remote_only(cluster: &Cluster, topics: &[&'static str], within: Duration) -> Result<Report> {
    let started = Instant::now();
    loop {
        let text = cluster.command(&["storage", "status", "--json"])?;
        let status: StorageStatus = serde_json::from_str(&text).context("reading the storage status")?;
        let remote_only = |topic: &str| {
            let usage = status.logs.iter().find(|usage| usage.topic == topic);
            usage.map_or(0, |usage| usage.remote_bytes.saturating_sub(usage.local_bytes))
        };
        let local: Vec<_> = topics.iter().filter(|topic| remote_only(topic) == 0).collect();
        if local.is_empty() {
            let remote_only_bytes = topics.iter().map(|topic| (*topic, remote_only(topic))).collect();
            return Ok(Report { remote_only_bytes, ..Report::default() });
        }
        ensure!(
            started.elapsed() < within,
            "no records of {local:?} are known to be remote only after {} s: {text}",
            within.as_secs()
        );
        std::thread::sleep(POLL);
    }
}

/// Writes a recovery point, and checks the records of every remote segment. Returns the number of segments.
pub fn sync_and_verify(cluster: &Cluster) -> Result<u64> {
    #[derive(Deserialize)]
    struct Verified {
        segments: u64,
    }
    cluster.command(&["storage", "sync"])?;
    let text = cluster.command(&["storage", "verify", "--read-records", "--json"])?;
    let Verified { segments } = serde_json::from_str(&text).context("reading the verification's result")?;
    ensure!(segments > 0, "`chronik storage verify` found no segments");
    Ok(segments)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::ErrorKind;

    #[test]
    fn an_outage_fails_requests_and_keeps_the_objects() {
        let home = tempfile::tempdir().unwrap();
        let bucket = Bucket::create(home.path()).unwrap();
        let object = bucket.mount.join("bucket/object");
        std::fs::write(&object, "records").unwrap();
        for _ in 0..2 {
            bucket.set_available(false).unwrap();
            assert_eq!(std::fs::read(&object).unwrap_err().kind(), ErrorKind::NotADirectory);
            assert!(std::fs::create_dir_all(bucket.mount.join("bucket/topic")).is_err());
        }
        bucket.set_available(true).unwrap();
        assert_eq!(std::fs::read_to_string(&object).unwrap(), "records");
    }
}
