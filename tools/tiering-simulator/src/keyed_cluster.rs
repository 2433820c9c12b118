//! A cluster with one [`KeyedLog`], its recovery points, and the invariants of its commits. Several can share a store.

use super::keyed_leader::{KeyedLeader, PendingCut, Replica};
use super::keyed_log::{download, records_from, replay};
use super::*;

/// The partition in a recovery point.
#[derive(Clone, Debug)]
pub struct Point {
    pub cut: PartitionCut,
    pub remote: Option<RemoteLog>,
}

#[derive(Default)]
pub struct ClusterState {
    pub leader_epoch: i32,
    /// Its remote log is the committed one.
    pub leader: Replica,
    /// The earlier leaders by epoch, as they were when they were deposed.
    pub deposed: BTreeMap<i32, Replica>,
    pub task: Option<AbortHandle>,
    /// The cut that waits for its upload.
    pub attempt: Option<PartitionCut>,
    pub points: Vec<Point>,
    pub transactional_percent: u64,
    /// Whether compaction has run without a limit, as it does while `remote.log.copy.disable` is set.
    pub has_compacted_without_copies: bool,
    /// The commits of snapshots that are not checked yet, each with the objects at that instant.
    pub unchecked: Vec<(Replica, BTreeMap<String, Bytes>)>,
}

impl ClusterState {
    pub fn replica(&self, epoch: i32) -> &Replica {
        self.deposed.get(&epoch).unwrap_or(&self.leader)
    }

    /// Applies a commit as the metadata does.
    pub fn commit(&mut self, leader_epoch: i32, next: RemoteLog, model: &Model) -> Result<(), String> {
        let stored = self.leader.remote.unwrap_or_default();
        if leader_epoch != self.leader_epoch
            || next.version != stored.version + 1
            || next.manifest < stored.manifest
        {
            return Err("the leader epoch or the version is stale".to_owned());
        }
        assert!(next.start >= stored.start, "the start moved back from {stored:?} to {next:?}");
        assert!(
            next.uploaded_end() >= stored.uploaded_end(),
            "the end moved back from {stored:?} to {next:?}"
        );
        self.leader.remote = Some(next);
        if next.kind == RemoteLogKind::Snapshot && next.manifest != stored.manifest {
            self.unchecked.push((self.leader.clone(), model.objects.clone()));
        }
        Ok(())
    }

    fn depose(&mut self) {
        self.deposed.insert(self.leader_epoch, self.leader.clone());
        self.leader_epoch += 1;
        (self.leader.cut, self.leader.recovery_offset, self.attempt) = (None, 0, None);
    }
}

#[derive(Clone)]
pub struct KeyedCluster {
    pub simulation: Simulation,
    pub id: Uuid,
    pub state: Arc<Mutex<ClusterState>>,
}

impl KeyedCluster {
    /// Returns a cluster without a leader.
    pub fn new(simulation: &Simulation, id: Uuid, state: ClusterState) -> Self {
        Self { simulation: simulation.clone(), id, state: Arc::new(Mutex::new(state)) }
    }

    pub fn prefix(&self) -> PartitionPrefix {
        PartitionPrefix::new(self.id, TOPIC, 1)
    }

    fn change<T>(&self, change: impl FnOnce(&mut ClusterState, &mut Random) -> T) -> T {
        let mut model = self.simulation.model.lock();
        change(&mut self.state.lock(), &mut model.random)
    }

    pub fn leader(&self) -> KeyedLeader {
        let state = self.state.lock();
        KeyedLeader {
            swept: Mutex::default(),
            cluster: self.clone(),
            epoch: state.leader_epoch,
            view: Mutex::new(state.leader.remote),
        }
    }

    fn start_leader(&self) {
        let task = self.simulation.spawn(self.leader().lead());
        self.state.lock().task = Some(task);
    }

    pub fn elect(&self) {
        self.state.lock().depose();
        self.start_leader();
    }

    /// Elects a replica that has other records above the recovery offset. A shorter one would download the snapshot.
    pub fn elect_uncleanly(&self) {
        self.change(|state, random| {
            state.depose();
            let (log, remote) = (&mut state.leader.log, state.leader.remote.unwrap_or_default());
            log.truncate(remote.recovery_offset.max(remote.end - random.within_signed(0..15)));
            while log.end < remote.uploaded_end() {
                log.produce(random, state.leader_epoch, false);
            }
        });
        self.start_leader();
    }

    fn crash_leader(&self) {
        self.state.lock().task.take().inspect(|task| task.abort());
    }

    pub fn produce(&self) {
        self.change(|state, random| {
            let is_transactional = random.chance(state.transactional_percent);
            state.leader.log.produce(random, state.leader_epoch, is_transactional);
        });
    }

    fn end_transaction(&self) {
        self.change(|state, random| state.leader.log.end_transaction(random, state.leader_epoch));
    }

    /// Runs the cleaner once or twice. The second pass removes the tombstones.
    pub fn compact(&self) {
        let policy = *self.simulation.policy.lock();
        self.change(|state, random| {
            state.has_compacted_without_copies |= policy.is_compacted && !policy.copies;
            let limit = match policy.copies {
                true => state.leader.remote.map_or(0, |remote| remote.recovery_offset),
                false => i64::MAX,
            };
            if policy.is_compacted {
                // The cleaner stops at a segment boundary.
                let log = &mut state.leader.log;
                let end = limit.min(random.within_signed(log.cleaned.0..log.end + 10));
                (0..random.within_signed(1..3)).for_each(|_| log.compact(end));
            }
        });
    }

    /// Moves the log start offset. The leader's next step does that for a snapshot, as after retention.
    fn delete_records(&self) {
        self.change(|state, random| {
            let log = &mut state.leader.log;
            log.start = random.within_signed(log.start..log.stable().min(log.start + 25) + 1);
            log.local_start = log.local_start.max(log.start);
            if let Some(remote) =
                state.leader.remote.as_mut().filter(|remote| remote.kind == RemoteLogKind::Tier)
            {
                (remote.version, remote.start) = (remote.version + 1, remote.start.max(log.start));
            }
        });
    }

    fn apply_local_retention(&self) {
        self.change(|state, random| {
            let log = &mut state.leader.log;
            let uploaded = upload_start(state.leader.remote.as_ref(), log.local_start);
            log.local_start = random.within_signed(log.local_start..uploaded + 1);
        });
    }

    fn change_policy(&self) {
        let policy = &mut *self.simulation.policy.lock();
        self.change(|state, random| {
            (policy.copies, policy.segment_bytes) = (random.chance(75), 100 + random.below(600));
            (policy.interval_ms, state.attempt) = (random.below(100), None);
        });
    }

    /// Starts a recovery point, unless one is being written.
    fn cut(&self) {
        let (copies, state) = (self.simulation.policy.lock().copies, &mut *self.state.lock());
        if state.attempt.is_some() {
            return;
        }
        let Replica { log, remote, cut, .. } = &mut state.leader;
        let is_awaited = upload_start(remote.as_ref(), log.local_start) < log.end;
        if copies {
            *cut = Some(PendingCut { end: log.end, stable: log.stable(), is_awaited });
        }
        let open = log.open.clone().into_iter().collect();
        state.attempt =
            Some(PartitionCut { start: log.start, end: log.end, open, ..PartitionCut::default() });
    }

    /// Publishes the recovery point if the remote log has reached its cut. The leader may not learn of that.
    fn publish(&self) {
        let copies = self.simulation.policy.lock().copies;
        self.change(|state, random| {
            let (pending, remote) = (state.leader.cut.filter(|_| copies), state.leader.remote);
            let uploaded = remote.map_or(0, |remote| remote.uploaded_end());
            let is_ready = pending.is_none_or(|pending| !pending.is_awaited || uploaded >= pending.end);
            if let Some(cut) = state.attempt.take_if(|_| is_ready) {
                state.points.push(Point { cut, remote });
                if let Some(pending) = pending.filter(|_| random.chance(90)) {
                    state.leader.recovery_offset = pending.stable;
                }
            }
        });
    }

    /// Causes one random event, and lets some time pass.
    pub async fn advance(&self) {
        let (simulation, is_compacted) = (&self.simulation, self.simulation.policy.lock().is_compacted);
        match simulation.below(100) {
            0..35 => (0..=simulation.below(3)).for_each(|_| self.produce()),
            35..53 => self.end_transaction(),
            53..76 => self.cut(),
            76..79 => self.elect(),
            79..81 => {
                self.crash_leader();
                self.elect();
            }
            81..84 => self.delete_records(),
            84..90 => self.change_policy(),
            _ if is_compacted => self.compact(),
            90..98 => self.apply_local_retention(),
            _ => self.check_committed().await,
        }
        self.publish();
        simulation.sleep(1 + simulation.below(30), 0).await;
        simulation.reap();
        self.publish();
        self.check_new_snapshots().await;
    }

    /// Crashes the leader, and waits for all tasks and requests.
    pub async fn stop(&self) {
        self.crash_leader();
        self.state.lock().depose();
        while self.simulation.reap() {
            self.simulation.sleep(50, 0).await;
        }
        self.check_new_snapshots().await;
    }

    /// Stops the faults, and checks that a new leader uploads everything and leaves no orphans.
    pub async fn finish(&self) {
        self.simulation.model.lock().fault_percent = 0;
        self.stop().await;
        let is_compacted = self.simulation.policy.lock().is_compacted;
        *self.simulation.policy.lock() = TieringPolicy { is_compacted, segment_bytes: 700, ..KEEP };
        self.produce();
        while !self.state.lock().leader.log.open.is_empty() {
            self.end_transaction();
        }
        let leader = self.leader();
        let (writer, mut steps) = (leader.writer(), 0..500);
        // Only compaction makes a step fail now.
        while let Some(outcome) = leader.step(&writer).await.transpose() {
            assert!(matches!(outcome, Ok(_) | Err(RemoteError::Local(_))), "{outcome:?}");
            assert!(steps.next().is_some(), "the steps do not end: {outcome:?}");
        }
        let Replica { log, remote, .. } = self.state.lock().leader.clone();
        let remote = remote.unwrap();
        assert_eq!(remote.end, log.end);
        assert!(!is_compacted || remote.inherited_end == 0, "{remote:?} still needs its source");
        self.check_new_snapshots().await;
        self.check_committed().await;
        self.check_no_orphans(&remote);
    }

    async fn check_new_snapshots(&self) {
        let unchecked = std::mem::take(&mut self.state.lock().unchecked);
        for (replica, objects) in unchecked {
            self.check(&replica, objects).await;
        }
    }

    async fn check_committed(&self) {
        let (replica, objects) =
            (self.state.lock().leader.clone(), self.simulation.model.lock().objects.clone());
        self.check(&replica, objects).await;
    }

    /// Compares a committed remote log with the full log.
    async fn check(&self, Replica { log, remote, .. }: &Replica, objects: BTreeMap<String, Bytes>) {
        // A trim may precede the rewrite of a snapshot that has diverged.
        let Some(remote) = remote.filter(|remote| !log.diverges(remote)) else { return };
        let actual = records_from(&download(objects, self.id, &remote).await, remote.start);
        let expected = log.records(remote.start.min(log.start)..remote.uploaded_end());
        if remote.kind != RemoteLogKind::Snapshot {
            return assert_eq!(actual, expected, "{remote:?}");
        }
        let (actual, mut expected) = (replay(&actual), replay(&expected));
        if log.cleaned.0 > remote.uploaded_end() {
            // Records beyond the snapshot have superseded some values before their upload.
            expected.retain(|key, _| actual.contains_key(key));
        }
        assert_eq!(actual, expected, "the state of {remote:?}");
    }

    fn check_no_orphans(&self, remote: &RemoteLog) {
        let (model, directory) = (self.simulation.model.lock(), directory_of(self.id));
        let mut expected = model.listed_by(&directory, remote.manifest);
        let previous =
            model.document(&format!("{directory}/{:020}.manifest", remote.manifest))["previous"].as_u64();
        expected.extend(previous.map(|number| format!("{directory}/{number:020}.manifest")));
        let stored = model.objects.keys().filter(|key| key.starts_with(&directory));
        let orphans = Vec::from_iter(stored.filter(|key| !expected.contains(*key)));
        assert!(orphans.is_empty(), "orphaned objects: {orphans:#?}");
    }
}
