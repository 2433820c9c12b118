//! The end of a rolling upgrade. An old node runs today's code, but registers with its version's features.

use chronik_meta::LEVEL;

use super::storm;
use crate::clients::admin::finalize_upgrade;
use crate::clients::connection::SimulatedClient;
use crate::host::time::sleep_ms;
use crate::host::trace::note;
use crate::host::{reach, within};
use crate::world::{World, eventually};

pub async fn run(world: &'static World) {
    tokio::join!(storm(world, within(0..10)), async {
        sleep_ms(within(0..2_000)).await;
        if world.machines.iter().any(|machine| machine.old_level.get().is_some()) {
            reach("an upgrade is finalized too early");
            // `checks::replicas` notices if it has an effect.
            let _ = finalize_upgrade(&mut SimulatedClient::new(world)).await;
        }
        complete(world).await;
    });
}

/// Upgrades the old node, and waits until the upgrade is finalized.
pub async fn complete(world: &'static World) {
    let client = &mut SimulatedClient::new(world);
    for machine in world.machines.iter().filter(|machine| machine.old_level.get().is_some()) {
        note(format_args!("node {} is upgraded", machine.id));
        machine.stop().await;
        machine.kill(chronik_simulated_disk::Crash::KillUnflushed);
        machine.old_level.set(None);
        machine.start().await;
    }
    eventually(90_000, async || {
        let image = world.image();
        if image.level() == LEVEL && image.due_features().is_none() {
            return Ok(());
        }
        let result = if world.plan.finalizes_manually() { finalize_upgrade(client).await } else { Ok(()) };
        Err(format!("the upgrade is not finalized: {result:?}"))
    })
    .await;
}
