//! The leader of a [`KeyedLog`]. It gives the planner and the writer what the broker's `tiering.rs` does.

use super::*;

/// The end offset of the partition in a recovery point that is being written.
#[derive(Clone, Copy)]
pub struct PendingCut {
    pub end: i64,
    pub stable: i64,
    pub is_awaited: bool,
}

/// What a leader knows.
#[derive(Clone, Default)]
pub struct Replica {
    pub log: KeyedLog,
    pub remote: Option<RemoteLog>,
    pub cut: Option<PendingCut>,
    /// See [`LocalLog::recovery_offset`].
    pub recovery_offset: i64,
}

impl Replica {
    pub fn observe(&self, remote: Option<&RemoteLog>, pending_ms: u64) -> LocalLog {
        let (log, stable) = (&self.log, self.log.stable());
        let from = upload_start(remote, log.local_start);
        let cut = self.cut.filter(|cut| from < cut.end);
        let is_awaited = cut.is_some_and(|cut| cut.is_awaited && cut.end <= stable);
        let snapshot = remote.filter(|remote| remote.kind == RemoteLogKind::Snapshot);
        let is_compacted_beyond =
            |remote: &RemoteLog| remote.start < remote.end && log.cleaned.0.min(stable) > remote.end;
        LocalLog {
            start: log.local_start,
            stable: cut.map_or(stable, |cut| stable.min(cut.end)),
            pending_bytes: log.bytes_from(from),
            pending_ms: if is_awaited { u64::MAX } else { pending_ms },
            bytes: log.bytes_from(log.local_start),
            recovery_offset: self.recovery_offset,
            contradicts: snapshot.is_some_and(|remote| log.diverges(remote) || is_compacted_beyond(remote)),
            may_merge: true,
            ..LocalLog::default()
        }
    }
}

pub struct KeyedLeader {
    pub cluster: KeyedCluster,
    pub epoch: i32,
    /// Its metadata, which may lag.
    pub view: Mutex<Option<RemoteLog>>,
    pub swept: Mutex<Option<u64>>,
}

impl LedPartition for KeyedLeader {
    fn remote(&self) -> Option<RemoteLog> {
        let (model, mut view) = (&mut *self.cluster.simulation.model.lock(), self.view.lock());
        if !model.random.chance(model.fault_percent) {
            *view = self.cluster.state.lock().replica(self.epoch).remote;
        }
        *view
    }

    async fn commit(&self, remote: RemoteLog) -> Result<(), String> {
        let (state, epoch) = (self.cluster.state.clone(), self.epoch);
        let response =
            self.cluster.simulation.request(move |model| state.lock().commit(epoch, remote, model));
        response.await.ok_or("timed out")??;
        *self.view.lock() = Some(remote);
        Ok(())
    }

    async fn read(&self, from: i64, to: i64, bytes: u64) -> Result<LocalBatches, String> {
        // The writer then uses a blocking thread. No other task runs between ticks, so the seed still fixes the order.
        self.cluster.simulation.sleep(1, 1 + self.epoch as u64 % (TICK_MS - 1)).await;
        // Few random events fall between two reads of one step.
        if self.cluster.simulation.below(100) < 25 {
            self.cluster.compact();
        }
        let state = self.cluster.state.lock();
        let log = &state.replica(self.epoch).log;
        if from < log.local_start {
            return Err(format!("offset {from} is deleted"));
        }
        let (mut parts, mut size, mut end) = (Vec::new(), 0, from);
        for batch in log.local_from(from) {
            if batch.end > to || size >= bytes {
                break;
            }
            parts.push(batch.bytes.clone());
            (size, end) = (size + batch.bytes.len() as u64, batch.end);
        }
        Ok(LocalBatches { parts, aborted: log.aborted_in(from, end), compaction: log.cleaned })
    }
}

impl KeyedLeader {
    pub fn writer(&self) -> RemoteWriter {
        let (store, incarnation) =
            (Arc::new(self.cluster.simulation.clone()), format!("process-{}", self.epoch));
        RemoteWriter::new(store, self.cluster.prefix(), self.epoch, incarnation)
    }

    /// Plans and executes one step, if one is due.
    pub async fn step(&self, writer: &RemoteWriter) -> Result<Option<Step>, RemoteError> {
        let (simulation, remote) = (&self.cluster.simulation, self.remote());
        let (policy, wall_ms, pending_ms) =
            (*simulation.policy.lock(), simulation.wall_ms(), simulation.below(100));
        let local = self.cluster.state.lock().replica(self.epoch).observe(remote.as_ref(), pending_ms);
        let Some(step) = next_step(&policy, remote.as_ref(), &local, wall_ms) else {
            collect(simulation, self.cluster.prefix(), &self.swept, remote).await?;
            return Ok(None);
        };
        writer.execute(self, (step, remote.unwrap_or_default()), (&policy, &local), wall_ms).await?;
        Ok(Some(step))
    }

    /// Leads until it learns that it is deposed, which may be several steps late.
    pub async fn lead(self) {
        let (simulation, state, writer) = (&self.cluster.simulation, &self.cluster.state, self.writer());
        let is_leader = || state.lock().leader_epoch == self.epoch;
        while is_leader() || simulation.below(3) > 0 {
            let outcome = self.step(&writer).await;
            let is_current = is_leader() && *self.view.lock() == state.lock().leader.remote;
            match outcome {
                Ok(Some(_)) => continue,
                Ok(None) | Err(RemoteError::Local(_) | RemoteError::Store(StoreError::Failed(_))) => {}
                Err(RemoteError::OtherWriter(_) | RemoteError::Store(StoreError::NotFound(_)))
                    if !is_current => {}
                Err(error) => panic!("leader epoch {}: {error}", self.epoch),
            }
            simulation.sleep(3, 0).await;
        }
    }
}
