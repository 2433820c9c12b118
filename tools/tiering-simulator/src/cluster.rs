//! The clock and the tasks of a simulated cluster.

use super::*;

/// The model with its clock and tasks. It is also the faulty object store.
#[derive(Clone)]
pub struct Simulation {
    pub model: Arc<Mutex<Model>>,
    pub policy: Arc<Mutex<TieringPolicy>>,
    pub tasks: Arc<Mutex<JoinSet<()>>>,
    pub started: Instant,
}

impl Simulation {
    pub fn new(seed: u64) -> Self {
        let model = Arc::new(Mutex::new(Model { random: Random::new(seed), ..Model::default() }));
        Self { model, policy: Arc::new(Mutex::new(KEEP)), tasks: Arc::default(), started: Instant::now() }
    }

    pub fn wall_ms(&self) -> i64 {
        1_000_000 + self.started.elapsed().as_millis() as i64
    }

    pub fn below(&self, bound: u64) -> u64 {
        self.model.lock().random.below(bound)
    }

    pub fn committed(&self) -> RemoteLog {
        self.model.lock().committed()
    }

    pub fn produce(&self, batches: u64) {
        self.model.lock().produce(batches, self.wall_ms());
    }

    pub fn reader(&self) -> RemoteReader {
        RemoteReader::new(Arc::new(self.clone()), CACHE_BYTES, None)
    }

    pub async fn sleep(&self, ticks: u64, extra_ms: u64) {
        let tick = self.started.elapsed().as_millis() as u64 / TICK_MS + ticks;
        sleep_until(self.started + Duration::from_millis(tick * TICK_MS + extra_ms)).await;
    }

    pub fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) -> AbortHandle {
        self.tasks.lock().spawn(task)
    }

    /// Propagates the panics of finished tasks. Returns whether any task still runs.
    pub fn reap(&self) -> bool {
        let mut tasks = self.tasks.lock();
        while let Some(outcome) = tasks.try_join_next() {
            if let Some(panic) = outcome.err().and_then(|error| error.try_into_panic().ok()) {
                std::panic::resume_unwind(panic);
            }
        }
        !tasks.is_empty()
    }

    /// Elects a leader, which deposes the previous one.
    pub fn elect(&self) -> Leader {
        let mut model = self.model.lock();
        model.leader_epoch += 1;
        let epoch = model.leader_epoch;
        let writer = RemoteWriter::new(Arc::new(self.clone()), prefix(), epoch, format!("process-{epoch}"));
        let view = Mutex::new(model.remote);
        Leader {
            writer,
            swept: Mutex::default(),
            partition: LeaderView { simulation: self.clone(), epoch, view, is_enabled: true },
        }
    }

    /// Moves the local log start and then the remote one, as DeleteRecords does.
    pub fn delete_records(&self) {
        let model = &mut *self.model.lock();
        let Some(remote) = model.remote else { return };
        let start = model.random.within_signed(remote.start..model.end().min(remote.start + 40) + 1);
        (model.deletable, model.local_start) = (model.deletable.max(start), model.local_start.max(start));
        let next = RemoteLog { version: remote.version + 1, start, ..remote };
        model.commit(model.leader_epoch, next, true).unwrap();
    }
}
