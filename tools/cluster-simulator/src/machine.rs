//! A machine, and the real broker on it. This stands in for the crate `node`, with its listeners and `node.toml`.

use std::cell::{Cell, RefCell};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::AtomicI64;

use chronik_base::{NodeId, Uuid, random};
use chronik_broker::{
    Broker, BrokerOptions, BrokerPeerHandler, INTERNAL_LISTENER, KAFKA_LISTENER, QuorumMembership,
};
use chronik_config::{Settings, TopicConfig};
use chronik_files::Host;
use chronik_log::{DataDir, FoundDirs};
use chronik_meta::{Endpoint, FeatureLevel, feature_endpoints};
use chronik_peer::{Hello, PeerSettings, Peers, PeersOptions};
use chronik_quorum::{QuorumDataDir, RecoveryOptions};
use chronik_quorum::{QuorumMode, RegistrationOptions, Restart};
use chronik_simulated_disk::Crash;
use tokio::sync::{Notify, mpsc};

use crate::checks::disks::{check_recovered_logs, fsynced_offsets};
use crate::host::chance;
use crate::host::disk::{JOURNAL_DIR, Mounts, Volume};
use crate::host::executor::Process;
use crate::host::network::{self, Interface, address_of};
use crate::host::store::Bucket;
use crate::host::tasks::spawn;
use crate::host::time::{NodeClock, sleep_ms, sleep_until, timeout};
use crate::host::trace::{OrFail, ensure, note};
use crate::late_calls::LateCalls;
use crate::plan::Plan;

pub struct Machine {
    pub id: NodeId,
    /// Its number in the network and the trace. In the first cluster, that is its id.
    pub host: NodeId,
    /// Whether its next start follows `chronik cluster recover`.
    pub recovers: Cell<bool>,
    /// The metadata level of the earlier version like which it registers.
    pub old_level: Cell<Option<FeatureLevel>>,
    pub volumes: Vec<Arc<Volume>>,
    pub clock_skew_ms: Arc<AtomicI64>,
    /// The contents of `node.toml`.
    pub directory_id: Cell<Uuid>,
    pub cluster_id: Cell<Option<Uuid>>,
    /// The contents of `assignments.txt` at its last start.
    pub assignments_at_start: RefCell<String>,
    plan: &'static Plan,
    settings: Settings,
    pub bucket: RefCell<Bucket>,
    run: Cell<Option<&'static NodeRun>>,
}

/// One process of a node.
pub struct NodeRun {
    pub process: &'static Process,
    pub incarnation: Uuid,
    pub exited: Notify,
    broker: RefCell<Option<Arc<Broker>>>,
    is_stopping: Cell<bool>,
}

impl Machine {
    pub fn new(host: NodeId, plan: &'static Plan, settings: Settings, bucket: Bucket) -> Self {
        let volumes = Vec::from_iter((0..plan.directories).map(Volume::new));
        if plan.is_unfinalized {
            let host = Host::on(Arc::new(volumes[0].contents()));
            host.replace(&volumes[0].root.join("format"), b"3\n", true).or_fail("cannot write the format");
        }
        Self {
            id: host % network::HOSTS_PER_CLUSTER,
            host,
            recovers: Cell::default(),
            old_level: plan.old_node.filter(|(node, _)| *node == host).map(|(_, level)| level).into(),
            volumes,
            clock_skew_ms: Arc::default(),
            directory_id: random::uuid().into(),
            cluster_id: Cell::default(),
            assignments_at_start: RefCell::default(),
            plan,
            settings,
            bucket: bucket.into(),
            run: Cell::default(),
        }
    }

    /// Takes snapshots of another machine's volumes.
    pub fn clone_disks(&self, other: &Self) {
        for (own, source) in self.volumes.iter().zip(&other.volumes) {
            let (mut own, source) = (own.state.lock(), source.state.lock());
            (own.contents, own.created_ns) = (source.contents.copy(Crash::Kill), source.created_ns);
        }
        self.directory_id.set(other.directory_id.get());
        self.cluster_id.set(other.cluster_id.get());
    }

    pub fn serving(&self) -> Option<(&'static NodeRun, Arc<Broker>)> {
        let run = self.run.get().filter(|run| run.process.is_serving.get())?;
        Some((run, run.broker.borrow().clone()?))
    }

    /// Looks at the broker, if it is serving.
    pub fn inspect<T>(&self, look: impl FnOnce(&Broker) -> T) -> Option<T> {
        self.serving().map(|(run, broker)| run.process.enter(|| look(&broker)))
    }

    /// Starts the node, unless it is running.
    pub async fn start(&'static self) {
        let hung_until_us = self.volumes.iter().map(|volume| volume.state.lock().hung_until_us).max();
        sleep_until(hung_until_us.unwrap_or(0)).await;
        if self.run.get().is_some() {
            return;
        }
        note(format_args!("node {} starts", self.host));
        let first = &self.volumes[0];
        let recorded = Host::on(Arc::new(first.contents())).read_raw(&first.root.join("assignments.txt"));
        let recorded = recorded.ok().flatten().unwrap_or_default();
        self.assignments_at_start.replace(String::from_utf8_lossy(&recorded).into_owned());
        let run: &NodeRun = Box::leak(Box::new(NodeRun {
            process: Process::start(self.host),
            incarnation: random::uuid(),
            exited: Notify::new(),
            broker: RefCell::default(),
            is_stopping: Cell::default(),
        }));
        self.run.set(Some(run));
        network::disconnect(self.host, true);
        let (mut connections, (on_restart, mut restarts)) =
            (network::listen(self.host), mpsc::unbounded_channel());
        if self.recovers.take() {
            let dir = QuorumDataDir {
                host: Host::on(Arc::new(Mounts(self.volumes.clone()))),
                path: self.volumes[0].root.clone(),
                durable: true,
            };
            let options = RecoveryOptions {
                node: self.id,
                now_ms: crate::host::time::wall_ms(),
                epoch_id: random::uuid(),
            };
            let recover = async move {
                chronik_quorum::recover(&dir, options).or_fail("the recovery fails");
                chronik_broker::mark_recovered(dir.host, &dir.path).or_fail("the recovery is not recorded");
            };
            run.call("recovery", recover).await;
        }
        let options = run.process.enter(|| self.options(run.incarnation, on_restart));
        let Some(started) = run.call("startup", Broker::start(options)).await else { return };
        let broker = match started {
            Ok((broker, _)) => broker,
            Err(error) => {
                ensure!(self.has_faulty_disk(), "node {} does not start: {error}", self.id);
                return self.kill(Crash::KillUnflushed);
            }
        };
        run.broker.replace(Some(broker.clone()));
        if self.plan.fsyncs && self.plan.victim != Some(self.id) && chance(50) {
            check_recovered_logs(self, run.process.enter(|| fsynced_offsets(&broker)));
        }
        if broker.replicas().storage().log_dirs().iter().any(|dir| dir.manager().is_none())
            && self.has_faulty_disk()
        {
            // A directory that fails at startup stays offline until the operator restarts the node.
            spawn(async move {
                while self.has_faulty_disk() {
                    sleep_ms(500).await;
                }
                if run.process.is_serving.get() {
                    self.stop().await;
                }
            });
        }
        run.process.is_serving.set(true);
        run.process.runtime().spawn(async move {
            while let Some((stream, from)) = connections.recv().await {
                let peers = broker.peers().clone();
                tokio::spawn(async move { peers.serve_stream(stream, from).await });
            }
        });
        spawn(async move {
            let Some(how) = restarts.recv().await else { return };
            ensure!(matches!(how, Restart::Rejoin), "node {} changes its role: {how:?}", self.id);
            self.stop().await;
            Box::pin(self.start()).await;
        });
    }

    fn has_faulty_disk(&self) -> bool {
        self.volumes.iter().any(|volume| volume.is_faulty())
    }

    fn options(&self, incarnation: Uuid, on_restart: mpsc::UnboundedSender<Restart>) -> BrokerOptions {
        let (node_id, directory, cluster_id) = (self.id, self.directory_id.get(), self.cluster_id.get());
        let settings = self.settings.clone();
        let disk = Arc::new(Mounts(self.volumes.clone()));
        let paths: Vec<PathBuf> = self.volumes.iter().map(|volume| volume.root.clone()).collect();
        let (first, lock) = (DataDir::unlocked(&paths[0]), |path: &Path| Ok(DataDir::unlocked(path)));
        DataDir::raise_format(&Host::on(disk.clone()), &paths[0], 3, true).or_fail("unusable format");
        let log_dirs = FoundDirs::find(first, &paths[1..], cluster_id.unwrap_or_default(), &*disk, &lock)
            .or_fail("unusable log directories")
            .with_journal_dir(self.plan.has_journal_dir.then(|| DataDir::unlocked(JOURNAL_DIR)));
        let (address, peer_handler) = (address_of(node_id), Arc::new(BrokerPeerHandler::default()));
        let peers = PeersOptions {
            me: Hello {
                cluster_id: cluster_id.unwrap_or_default(),
                node_id,
                incarnation,
                directory,
                version: "simulated".to_owned(),
                has_metadata: cluster_id.is_some(),
                keeps_id: Some(true),
            },
            handler: Arc::new(LateCalls(peer_handler.clone())),
            runtime: tokio::runtime::Handle::current(),
            settings: PeerSettings::default(),
            secret: Default::default(),
        };
        let endpoint = |name: &str| Endpoint {
            listener: name.to_owned(),
            host: address.ip().to_string(),
            port: address.port(),
        };
        let mut endpoints = vec![endpoint(KAFKA_LISTENER), endpoint(INTERNAL_LISTENER)];
        endpoints.extend(feature_endpoints().filter_map(|feature| match self.old_level.get() {
            Some(port) if feature.listener == "metadata-level" => Some(Endpoint { port, ..feature }),
            // The other features came with level 5.
            Some(..5) => None,
            _ => Some(feature),
        }));
        endpoints.extend(log_dirs.paths().iter().map(|path| Endpoint::log_dir(&path.to_string_lossy())));
        endpoints.push(Endpoint::min_in_sync(
            TopicConfig::resolve(&Default::default(), &settings).min_insync_replicas,
        ));
        let voters = Vec::from_iter((1..=self.plan.voters).map(|id| (id, address_of(id).to_string())));
        let mode = match node_id <= self.plan.voters {
            true if self.plan.is_standalone => QuorumMode::Single,
            true => QuorumMode::Raft { voters: voters.clone() },
            false => QuorumMode::Observer { sources: (1..=self.plan.voters).collect() },
        };
        BrokerOptions {
            settings,
            log_dirs,
            disk,
            link_connector: crate::source::transport::connector(),
            object_store: Some(Arc::new(self.bucket.borrow().clone())),
            address: address_of(self.host),
            advertised: None,
            clock: Arc::new(NodeClock::new(self.clock_skew_ms.clone())),
            membership: QuorumMembership {
                mode,
                cluster_id,
                registration: RegistrationOptions {
                    node_id,
                    keeps_id: true,
                    rack: None,
                    endpoints,
                    incarnation,
                    directory,
                },
                replicate_everything: self.plan.is_standalone && node_id == 1,
                is_bound: !self.plan.is_standalone || self.plan.nodes > 1,
                on_restart: Box::new(move |how| drop(on_restart.send(how))),
            },
            peers: Peers::start_on(Some(Box::new(Interface(self.host))), peers),
            peer_handler,
            administrator: None,
            bearers: None,
            first_peers: voters,
        }
    }

    /// Shuts the node down cleanly, if it is serving.
    pub async fn stop(&self) {
        let Some((run, broker)) = self.serving() else { return };
        if run.is_stopping.replace(true) {
            return run.exited.notified().await;
        }
        note(format_args!("node {} shuts down", self.host));
        let leaving = broker.clone();
        if run.call("leaving", async move { leaving.leave().await }).await.is_some() {
            run.process.is_serving.set(false);
            let close = async move {
                broker.begin_shutdown();
                // Requests in flight complete meanwhile.
                sleep_ms(20).await;
                broker.shutdown().await;
            };
            if run.call("shutdown", close).await.is_some() {
                self.kill(Crash::KillUnflushed);
            }
        }
    }

    pub fn kill(&self, how: Crash) {
        note(format_args!("node {} exits: {how:?}", self.host));
        if let Some(run) = self.run.take() {
            run.process.kill();
            run.exited.notify_waiters();
        }
        self.volumes.iter().for_each(|volume| volume.crash(how));
        network::disconnect(self.host, how != Crash::PowerLoss);
    }
}

impl NodeRun {
    /// Runs a task in the process, which must complete it within two minutes. Returns `None` if the process exits first.
    pub async fn call<T: Send + 'static>(
        &self,
        what: &str,
        task: impl Future<Output = T> + Send + 'static,
    ) -> Option<T> {
        tokio::select! {
            biased;
            () = self.exited.notified() => None,
            result = timeout(120_000, self.process.runtime().spawn(task)) => result.or_fail(format_args!("{what} hangs")).ok(),
        }
    }
}
