//! The file in which a process records for the next one whether its logs can be trusted, like Kafka's clean shutdown file.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use chronik_base::Uuid;
use chronik_base::sync::Mutex;
use chronik_log::PartitionKey;
use chronik_quorum::Host;

const FILE: &str = "last-run.txt";
/// The file in the other log directories.
const GENERATION: &str = "generation.txt";

/// The contents of the file.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct LastRun {
    /// Written before the broker is unfenced. If the cluster has unfenced a later epoch, the disk is an older copy.
    pub(crate) broker_epoch: i64,
    /// Whether a process that finds this file may lack acknowledged records.
    pub(crate) is_incomplete: bool,
    /// The partitions for which this node gave up its eligibility, and that have had no leader since.
    pub(crate) recovering: BTreeSet<PartitionKey>,
    /// The creation time of each log directory, which a copy does not preserve. Empty after a shutdown.
    pub(crate) created: BTreeMap<Uuid, u128>,
    /// The generation of each log directory after the first. It is raised at every start and shutdown, and is stored in
    /// that directory too.
    pub(crate) generations: BTreeMap<Uuid, u128>,
}

impl LastRun {
    fn parse(text: &str) -> Option<Self> {
        let mut lines = text.lines();
        let broker_epoch = lines.next()?.strip_prefix("broker-epoch ")?.parse().ok()?;
        let is_incomplete = lines.next()?.strip_prefix("incomplete ")?.parse().ok()?;
        let key = |line: &str| {
            let (topic, partition) = line.strip_prefix("recovering ")?.split_once(' ')?;
            Some(PartitionKey { topic_id: topic.parse().ok()?, partition: partition.parse().ok()? })
        };
        let by_dir = |name: &str| {
            let entry = |line: &str| {
                let (dir, number) = line.strip_prefix(name)?.split_once(' ')?;
                Some((dir.parse().ok()?, number.parse().ok()?))
            };
            lines.clone().filter_map(entry).collect()
        };
        let (created, generations) = (by_dir("created "), by_dir("generation "));
        Some(Self {
            broker_epoch,
            is_incomplete,
            recovering: lines.filter_map(key).collect(),
            created,
            generations,
        })
    }

    fn text(&self) -> String {
        let mut text = format!("broker-epoch {}\nincomplete {}\n", self.broker_epoch, self.is_incomplete);
        text.extend(
            self.recovering.iter().map(|key| format!("recovering {} {}\n", key.topic_id, key.partition)),
        );
        text.extend(self.created.iter().map(|(dir, nanos)| format!("created {dir} {nanos}\n")));
        text.extend(self.generations.iter().map(|(dir, number)| format!("generation {dir} {number}\n")));
        text
    }
}

/// The file of a running node. All methods block on disk I/O.
pub(crate) struct LastRunFile {
    host: Host,
    /// The path and the contents, locked during a write. `None` on an ephemeral node, and after the shutdown.
    state: Mutex<Option<(PathBuf, Option<LastRun>)>>,
    /// The ids and paths of the other log directories.
    others: Vec<(Uuid, PathBuf)>,
}

impl LastRunFile {
    /// Also returns the contents, unless the file is missing or corrupt.
    pub(crate) fn open(
        host: &Host,
        directory: &Path,
        others: Vec<(Uuid, PathBuf)>,
        durable: bool,
    ) -> (Self, Option<LastRun>) {
        let path = directory.join(FILE);
        let bytes = host.read(&path).ok().flatten();
        let found = bytes.and_then(|bytes| LastRun::parse(str::from_utf8(&bytes).ok()?));
        (
            Self { host: host.clone(), state: Mutex::new(durable.then(|| (path, found.clone()))), others },
            found,
        )
    }

    /// Returns whether one of the other log directories is from before `run`.
    pub(crate) fn has_older_dir(&self, run: &LastRun) -> bool {
        self.others.iter().any(|(id, dir)| {
            run.generations.get(id).is_some_and(|last| generation_in(&self.host, dir) < *last)
        })
    }

    /// Records the start of `run`, and returns it as it is stored.
    pub(crate) fn begin(&self, mut run: LastRun) -> LastRun {
        if let Some((path, stored)) = &mut *self.state.lock() {
            self.raise_generations(&mut run);
            replace(&self.host, path, &run);
            *stored = Some(run.clone());
        }
        run
    }

    /// A directory that cannot be written is not checked at the next start.
    fn raise_generations(&self, run: &mut LastRun) {
        for (id, dir) in &self.others {
            let next =
                run.generations.remove(id).unwrap_or(0).max(generation_in(&self.host, dir)).saturating_add(1);
            if self.host.replace(&dir.join(GENERATION), format!("{next}\n").as_bytes(), true).is_ok() {
                run.generations.insert(*id, next);
            }
        }
    }

    pub(crate) fn write(&self, run: LastRun) {
        if let Some((path, stored)) = &mut *self.state.lock()
            && stored.as_ref() != Some(&run)
        {
            replace(&self.host, path, &run);
            *stored = Some(run);
        }
    }

    /// Ends all writes. `is_complete` means that every record for which the metadata relies on this node is fsynced.
    pub(crate) fn close(&self, is_complete: bool) {
        if let Some((path, Some(mut run))) = self.state.lock().take()
            && is_complete
        {
            self.raise_generations(&mut run);
            replace(&self.host, &path, &LastRun { is_incomplete: false, created: BTreeMap::new(), ..run });
        }
    }
}

fn generation_in(host: &Host, directory: &Path) -> u128 {
    let bytes = host.read(&directory.join(GENERATION)).ok().flatten();
    bytes.and_then(|bytes| str::from_utf8(&bytes).ok()?.trim().parse().ok()).unwrap_or(0)
}

/// A full disk must not prevent startup. The outdated file is then removed, because it would look like a restored one.
fn replace(host: &Host, path: &Path, run: &LastRun) {
    if let Err(error) = host.replace(path, run.text().as_bytes(), true) {
        tracing::warn!(%error, "failed to record this run; the next start may not detect a restored disk");
        let _ = host.remove(path, true);
    }
}

/// Makes the next process rely on the logs in this data directory, even if they are an older copy.
///
/// # Errors
/// The record of the last run cannot be removed.
pub fn forget_last_run(directory: &Path) -> Result<(), String> {
    Host::default().remove(&directory.join(FILE), true).map_err(|error| error.to_string())
}
