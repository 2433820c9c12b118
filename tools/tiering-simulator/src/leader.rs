//! A partition's leader, which runs the real planner and writer as the broker does.

use super::*;

/// The partition as one leader sees it. Its metadata may lag.
pub struct LeaderView {
    pub simulation: Simulation,
    pub epoch: i32,
    pub view: Mutex<Option<RemoteLog>>,
    /// Whether tiered storage was enabled when the running step was planned.
    pub is_enabled: bool,
}

impl LedPartition for LeaderView {
    fn remote(&self) -> Option<RemoteLog> {
        let (model, mut view) = (&mut *self.simulation.model.lock(), self.view.lock());
        if !model.random.chance(model.fault_percent) {
            *view = model.remote;
        }
        *view
    }

    async fn commit(&self, remote: RemoteLog) -> Result<(), String> {
        let (epoch, is_enabled) = (self.epoch, self.is_enabled);
        let response = self.simulation.request(move |model| model.commit(epoch, remote, is_enabled));
        response.await.ok_or("timed out")??;
        *self.view.lock() = Some(remote);
        Ok(())
    }

    async fn read(&self, from: i64, to: i64, bytes: u64) -> Result<LocalBatches, String> {
        // The writer then uses a blocking thread. No other task runs between ticks, so the seed still fixes the order.
        self.simulation.sleep(1, 1 + self.epoch as u64 % (TICK_MS - 1)).await;
        let model = self.simulation.model.lock();
        if from < model.local_start {
            return Err(format!("offset {from} is deleted"));
        }
        let (mut parts, mut size, mut end) = (Vec::new(), 0, from);
        for batch in model.batches_from(from) {
            if batch.end > to || size >= bytes {
                break;
            }
            parts.push(batch.bytes.clone());
            (size, end) = (size + batch.bytes.len() as u64, batch.end);
        }
        let aborted = model.aborted_in(from, end);
        Ok(LocalBatches { parts, aborted, compaction: (0, 0) })
    }
}

pub struct Leader {
    pub writer: RemoteWriter,
    pub swept: Mutex<Option<u64>>,
    pub partition: LeaderView,
}

impl Leader {
    /// Plans and executes one step, if one is due.
    pub async fn step(&mut self) -> Result<Option<Step>, RemoteError> {
        let (simulation, remote) = (self.partition.simulation.clone(), self.partition.remote());
        let (policy, wall_ms) = (*simulation.policy.lock(), simulation.wall_ms());
        let local = {
            let mut model = simulation.model.lock();
            if policy.is_enabled {
                model.expire(&policy, wall_ms);
            }
            let pending_bytes = model.bytes_from(upload_start(remote.as_ref(), model.local_start));
            let pending_ms = model.random.below(100);
            LocalLog {
                start: model.local_start,
                stable: model.end(),
                pending_bytes,
                pending_ms,
                may_merge: true,
                ..LocalLog::default()
            }
        };
        let Some(step) = next_step(&policy, remote.as_ref(), &local, wall_ms) else {
            collect(&simulation, prefix(), &self.swept, remote).await?;
            return Ok(None);
        };
        self.partition.is_enabled = policy.is_enabled;
        let before = remote.unwrap_or_default();
        self.writer.execute(&self.partition, (step, before), (&policy, &local), wall_ms).await?;
        let committed = *self.partition.view.lock();
        if !matches!(step, Step::Commit(_)) {
            collect(&simulation, prefix(), &self.swept, committed).await?;
        }
        Ok(Some(step))
    }

    /// Executes steps until none is due. All must succeed.
    pub async fn settle(&mut self) {
        for _ in 0..2_000 {
            let step = self.step().await;
            self.partition.simulation.reap();
            if step.unwrap().is_none() {
                return;
            }
        }
        panic!("the steps do not end");
    }

    /// Leads until it learns that it is deposed, which may be several steps late.
    pub async fn lead(mut self) {
        let (simulation, epoch) = (self.partition.simulation.clone(), self.partition.epoch);
        let is_leader = || simulation.model.lock().leader_epoch == epoch;
        while is_leader() || simulation.below(3) > 0 {
            let outcome = self.step().await;
            let is_current = is_leader() && *self.partition.view.lock() == simulation.model.lock().remote;
            match outcome {
                Ok(Some(_)) => continue,
                Ok(None) | Err(RemoteError::Local(_) | RemoteError::Store(StoreError::Failed(_))) => {}
                Err(RemoteError::OtherWriter(_) | RemoteError::Store(StoreError::NotFound(_)))
                    if !is_current => {}
                Err(error) => panic!("leader epoch {epoch}: {error}"),
            }
            simulation.sleep(3, 0).await;
        }
    }
}
