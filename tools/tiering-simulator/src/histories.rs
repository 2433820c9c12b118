//! Random histories of one partition.

use super::*;

const EVENTS: usize = 200;

fn random_policy(random: &mut Random) -> TieringPolicy {
    TieringPolicy {
        is_enabled: random.chance(80),
        copies: random.chance(90),
        is_compacted: false,
        retention_ms: if random.chance(40) { random.within_signed(0..15_000) } else { -1 },
        retention_bytes: if random.chance(40) { random.within_signed(0..8_000) } else { -1 },
        segment_bytes: 1 + random.below(700),
        interval_ms: random.below(100),
    }
}

pub async fn simulate(seed: u64) {
    let simulation = Simulation::new(seed);
    if seed % 20 == 1 {
        // Enough segments for a page.
        simulation.produce(130);
        simulation.elect().settle().await;
    }
    simulation.model.lock().fault_percent = fault_percent(seed, [3, 10, 25]);
    simulation.policy.lock().segment_bytes = 300;
    let consumer = simulation.spawn(simulation.clone().consume());
    let mut leader = simulation.spawn(simulation.elect().lead());
    for _ in 0..EVENTS {
        match simulation.below(100) {
            0..45 => simulation.produce(1 + simulation.below(3)),
            45..53 => leader = simulation.spawn(simulation.elect().lead()),
            53..57 => {
                simulation.model.lock().truncate();
                leader = simulation.spawn(simulation.elect().lead());
            }
            57..63 => {
                leader.abort();
                leader = simulation.spawn(simulation.elect().lead());
            }
            63..68 => simulation.delete_records(),
            68..76 => {
                let policy = random_policy(&mut simulation.model.lock().random);
                *simulation.policy.lock() = policy;
            }
            76..90 => {
                // Local retention.
                let model = &mut *simulation.model.lock();
                let uploaded = upload_start(model.remote.as_ref(), model.local_start);
                model.local_start = model.random.within_signed(model.local_start..uploaded + 1);
            }
            90..94 => {
                let model = &mut *simulation.model.lock();
                model.is_store_down = model.random.chance(25);
            }
            _ => simulation.check_remote_log().await,
        }
        simulation.sleep(1 + simulation.below(20), 0).await;
        simulation.reap();
    }

    // Faults stop, and the requests of all earlier leaders end.
    {
        let mut model = simulation.model.lock();
        (model.fault_percent, model.is_store_down) = (0, false);
    }
    consumer.abort();
    simulation.elect();
    while simulation.reap() {
        simulation.sleep(50, 0).await;
    }
    *simulation.policy.lock() = TieringPolicy { segment_bytes: 700, ..KEEP };
    simulation.produce(1);
    simulation.elect().settle().await;
    assert_eq!(simulation.committed().end, simulation.model.lock().end());
    simulation.check_remote_log().await;
    simulation.model.lock().check_no_orphans();

    // The topic is deleted. An object that is not ours stays.
    let other = format!("{}/notes.txt", directory());
    {
        let mut model = simulation.model.lock();
        model.objects.insert(other.clone(), Bytes::new());
        (model.remote, model.fault_percent) = (None, 10);
    }
    while delete_topic(&simulation, CLUSTER, TOPIC).await.is_err() {
        simulation.reap();
    }
    assert_eq!(simulation.model.lock().objects.keys().collect::<Vec<_>>(), [&other]);
}
