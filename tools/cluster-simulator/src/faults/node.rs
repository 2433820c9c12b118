//! Faults of one node that destroy nothing that it has fsynced. Any number of them may overlap.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use chronik_simulated_disk::Crash;

use crate::host::disk::Volume;
use crate::host::network::{self, CLIENTS};
use crate::host::tasks::spawn;
use crate::host::time::{after_ms, sleep_ms};
use crate::host::trace::note;
use crate::host::{pick, within};
use crate::late_calls::{self, METADATA, TRANSACTIONS};
use crate::machine::Machine;
use crate::world::World;

#[derive(Clone, Copy, Debug)]
pub enum NodeFault {
    Kill,
    PowerLoss,
    /// The power fails while the node recovers from a kill, or soon afterwards.
    KillThenPowerLoss,
    Shutdown,
    Pause,
    ClockJump,
    /// From the other nodes, but not from clients.
    Isolation,
    BlockedRoute,
    SlowRoute,
    ConnectionReset,
    LateMetadata,
    LateMarkers,
    SlowDisk,
    HungDisk,
    FullDisk,
    FailingReads,
    FailingWrites,
}

use NodeFault::*;

impl NodeFault {
    pub const ALL: [Self; 17] = [
        Kill,
        KillThenPowerLoss,
        PowerLoss,
        Shutdown,
        Pause,
        ClockJump,
        Isolation,
        BlockedRoute,
        SlowRoute,
        ConnectionReset,
        LateMetadata,
        LateMarkers,
        SlowDisk,
        HungDisk,
        FullDisk,
        FailingReads,
        FailingWrites,
    ];

    /// Injects the fault for `ms`, and then does what an operator must do to end it.
    pub async fn inject(
        self,
        world: &'static World,
        machine: &'static Machine,
        volume: Arc<Volume>,
        ms: u64,
    ) {
        let (node, until_us) = (machine.id, after_ms(ms));
        let other = pick(&Vec::from_iter((CLIENTS..=world.plan.nodes).filter(|other| *other != node)));
        let (from, to) = pick(&[(node, other), (other, node)]);
        note(format_args!(
            "FAULT {self:?} of node {node} for {ms} ms ({}, {from} to {to})",
            volume.root.display()
        ));
        let may_lose_power = world.plan.fsyncs || world.plan.victim == Some(node);
        match self {
            PowerLoss if may_lose_power => machine.kill(Crash::PowerLoss),
            KillThenPowerLoss if may_lose_power => {
                machine.kill(Crash::KillUnflushed);
                spawn(machine.start());
                sleep_ms(within(0..pick(&[30, 500]))).await;
                machine.kill(Crash::PowerLoss);
            }
            Kill | PowerLoss | KillThenPowerLoss => machine.kill(Crash::KillUnflushed),
            Shutdown => machine.stop().await,
            Pause => {
                machine.serving().into_iter().for_each(|(run, _)| run.process.paused_until_us.set(until_us))
            }
            ClockJump => {
                world.has_clock_jumped.set(true);
                machine.clock_skew_ms.store(within(0..20_000) as i64 - 10_000, Ordering::Relaxed);
            }
            Isolation => {
                for other in world.nodes() {
                    network::block(node, other, ms);
                    network::block(other, node, ms);
                }
            }
            BlockedRoute => network::block(from, to, ms),
            SlowRoute => network::slow_down(from, to, ms),
            ConnectionReset => network::reset(from, to),
            LateMetadata => late_calls::delay(node, METADATA, 0..pick(&[200, 2 * ms]), ms),
            LateMarkers => late_calls::delay(node, TRANSACTIONS, 0..ms, ms),
            SlowDisk => volume.state.lock().slow_until_us = until_us,
            HungDisk => volume.state.lock().hung_until_us = until_us,
            FullDisk => {
                let used: usize = volume.contents().files().iter().map(|(_, bytes)| bytes).sum();
                volume.contents().set_capacity(Some(used + pick(&[0, 3_000, 500_000])));
            }
            FailingReads => volume.state.lock().unreadable_until_us = until_us,
            FailingWrites => volume.state.lock().is_unwritable = true,
        }
        sleep_ms(ms).await;
        match self {
            ClockJump => machine.clock_skew_ms.store(0, Ordering::Relaxed),
            FullDisk => volume.contents().set_capacity(None),
            FailingWrites => machine.kill(Crash::KillUnflushed),
            _ => {}
        }
        if matches!(self, Kill | PowerLoss | KillThenPowerLoss | Shutdown | FailingWrites) {
            machine.start().await;
        }
    }
}
