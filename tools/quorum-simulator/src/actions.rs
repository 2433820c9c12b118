//! Operator actions, each run between faults.

use chronik_base::Clock;
use chronik_quorum::{Quorum, RecoveryOptions, read_metadata, recover, set_cluster_id};
use chronik_simulated_disk::Crash;
use chronik_simulation_host::trace::fail;

use crate::checker::Licence;
use crate::scenario::Cluster;
use crate::world::{MachineId, Role, sleep_ms};

/// Less than the lease, and more than two ticks of the network and a turn for each voter.
const FAILOVER_MS: u64 = 300;

#[derive(Clone, Copy, Debug)]
enum Action {
    Nothing,
    KillLeader,
    Wipe,
    RestoreOne,
    RestoreAll,
    Rehearse,
    Duplicate,
    Move,
    AddVoter,
    RemoveVoter,
    Grow,
    Promote,
    Recover,
}

impl Cluster {
    /// Runs one action that applies to this cluster.
    pub async fn act(&mut self) {
        use Action::*;
        let (voters, has_observers, is_raft) =
            (self.voters.len(), !self.observers.is_empty(), !self.is_standalone);
        let fitting = [
            (Nothing, true),
            (KillLeader, voters > 2),
            (Wipe, voters > 1 || has_observers),
            (Wipe, voters > 2),
            (RestoreOne, voters > 1 || has_observers),
            (RestoreAll, true),
            (Rehearse, is_raft && voters > 1),
            (Duplicate, voters > 2),
            (Move, voters > 2),
            (AddVoter, is_raft && has_observers),
            (RemoveVoter, voters > 1),
            (Grow, voters < 5 && (is_raft || !has_observers)),
            (Promote, !is_raft && has_observers),
            (Promote, !is_raft && has_observers),
            (Recover, voters > 2),
        ];
        let action = self
            .world
            .pick(&fitting.iter().filter(|(_, fits)| *fits).map(|(action, _)| *action).collect::<Vec<_>>());
        self.world.log(format_args!("operator action: {action:?}"));
        match action {
            Nothing => self.faults(5).await,
            KillLeader => self.kill_leader().await,
            Wipe => self.replace_disk().await,
            RestoreOne => self.restore_one().await,
            RestoreAll => self.restore_all().await,
            Rehearse => return self.rehearse().await,
            Duplicate => return self.duplicate().await,
            Move => self.move_node().await,
            AddVoter | RemoveVoter => return self.change_voters(matches!(action, AddVoter)).await,
            Grow => self.grow().await,
            Promote => self.promote().await,
            Recover => self.recover().await,
        }
        self.faults(3).await;
    }

    /// In a healthy cluster the voters must not wait for the lease of a leader whose process has ended.
    async fn kill_leader(&self) {
        let leader = || {
            self.voters
                .iter()
                .copied()
                .find(|voter| self.quorum(*voter).is_some_and(|quorum| quorum.is_leader()))
        };
        sleep_ms(self.world.within(3000..4000)).await;
        leader().into_iter().for_each(|leader| self.world.kill(leader, Crash::Kill));
        sleep_ms(FAILOVER_MS).await;
        if leader().is_none() {
            fail(format_args!("there is no leader {FAILOVER_MS} ms after a kill"));
        }
    }

    /// Returns a member whose disk can be lost without losing the cluster.
    fn dispensable(&self) -> MachineId {
        self.world.pick(&if self.voters.len() > 1 { self.members() } else { self.observers.clone() })
    }

    async fn replace_disk(&self) {
        let machine = self.dispensable();
        self.faults(3).await;
        self.world.kill(machine, Crash::PowerLoss);
        if self.voters.contains(&machine) {
            self.wipe(machine, Role::Voter);
            self.set_peers(&[machine]);
        } else {
            self.wipe(machine, Role::Observer);
        }
        self.world.start(machine);
    }

    /// With its old vote and log, a restored voter can help to elect a node that lacks later changes.
    async fn restore_one(&self) {
        let (world, machine) = (&self.world, self.world.pick(&self.members()));
        let before = world.state().checker.required();
        let snapshot = world.with(machine, |machine| machine.volume.snapshot());
        let is_calm = world.chance(30) && self.voters.len() > 2;
        if is_calm {
            sleep_ms(3000).await
        } else {
            self.faults(3).await
        }
        if !is_calm && self.voters.contains(&machine) {
            world.state().checker.allow_loss(Licence::Restore, |topic| before.contains(topic));
        }
        world.kill(machine, Crash::PowerLoss);
        world.with(machine, |machine| machine.volume = snapshot);
        world.start(machine);
        if is_calm {
            self.converge().await;
        }
    }

    /// Restores all nodes from snapshots taken one after another. The nodes start together, or with long gaps.
    async fn restore_all(&self) {
        let world = &self.world;
        let mut snapshots = Vec::new();
        let (mut before, is_together) = (world.state().checker.required(), world.chance(40));
        for machine in world.shuffled(self.members()) {
            snapshots.push((machine, world.with(machine, |machine| machine.volume.snapshot())));
            if is_together { sleep_ms(world.within(0..2000)).await } else { self.faults(1).await }
        }
        if is_together && !self.is_standalone {
            // Then the latest voter wins.
            let voters = snapshots.iter().filter(|(machine, _)| self.voters.contains(machine));
            let stored = voters.filter_map(|(machine, snapshot)| {
                let copy = world.add_machine(self.node(*machine), snapshot.snapshot(), true);
                read_metadata(&world.data_dir(copy))
                    .ok()
                    .filter(|stored| stored.committed == stored.image.offset())
            });
            before.extend(
                stored.flat_map(|stored| stored.image.topics().map(|topic| topic.id).collect::<Vec<_>>()),
            );
        }
        world.state().checker.allow_loss(Licence::Restore, |topic| before.contains(topic));
        world.state().network.heal();
        for (machine, snapshot) in snapshots {
            world.kill(machine, Crash::Kill);
            world.with(machine, |machine| machine.volume = snapshot);
        }
        for machine in world.shuffled(self.members()) {
            world.start(machine);
            sleep_ms(world.within(0..if is_together { 500 } else { 7000 })).await;
        }
        if is_together {
            self.converge().await;
        }
    }

    /// Backups of the voters start at new addresses, with or without a new cluster id, beside the original.
    async fn rehearse(&self) {
        let (world, mut copies) = (&self.world, Vec::new());
        for machine in &self.voters {
            copies.push(world.add_machine(
                self.node(*machine),
                world.with(*machine, |machine| machine.volume.snapshot()),
                true,
            ));
            sleep_ms(world.within(0..700)).await;
        }
        let (peers, cluster_id) = (world.peers_of(&copies), world.chance(40).then(|| world.uuid()));
        world.state().checker.is_rehearsal = true;
        for copy in &copies {
            if let Some(id) = cluster_id {
                if let Err(error) = set_cluster_id(&world.data_dir(*copy), id) {
                    fail(format_args!("failed to assign a new cluster id to a copy: {error}"));
                }
                world.with(*copy, |copy| copy.volume.cluster_id = Some(id));
            }
            world.with(*copy, |copy| copy.peers.clone_from(&peers));
            world.start(*copy);
        }
        self.faults(3).await;
        self.converge().await;
        let deadline = world.now() + 30_000;
        while let Err(why) = self.agreement(&copies, &copies).await {
            if world.now() > deadline {
                fail(format_args!("the copy does not converge: {why}"));
            }
            sleep_ms(200).await;
        }
        copies.iter().for_each(|copy| world.kill(*copy, Crash::PowerLoss));
        world.state().checker.is_rehearsal = false;
    }

    /// A second process starts with a running voter's id, empty or on a copy of its directory. It must exit.
    async fn duplicate(&self) {
        let (world, original) = (&self.world, self.world.pick(&self.voters));
        let volume = if world.chance(50) {
            world.empty_volume(Role::Voter)
        } else {
            world.with(original, |machine| machine.volume.snapshot())
        };
        let (node, epoch) =
            (self.node(original), self.quorum(original).and_then(|quorum| quorum.broker_epoch()));
        let copy = world.add_machine(node, volume, true);
        let others: Vec<_> =
            self.voters.iter().map(|voter| if *voter == original { copy } else { *voter }).collect();
        let peers = world.peers_of(&others);
        world.with(copy, |copy| copy.peers = peers);
        world.start(copy);
        sleep_ms(3000).await;
        let is_unchanged =
            |quorum: chronik_quorum::Quorum| quorum.broker_epoch() == epoch && quorum.not_ready().is_none();
        if world.with(copy, |copy| copy.process.is_some()) || !self.quorum(original).is_some_and(is_unchanged)
        {
            fail(format_args!("a second process with the id {node} was not rejected"));
        }
        world.kill(copy, Crash::PowerLoss);
    }

    /// Changes a node's address, and configures the new one only on that node.
    async fn move_node(&self) {
        let (world, machine) = (&self.world, self.world.pick(&self.members()));
        self.faults(2).await;
        world.kill(machine, Crash::Kill);
        world.with(machine, |machine| {
            machine.address = world.new_address();
            machine
                .peers
                .iter_mut()
                .filter(|(id, _)| *id == machine.node)
                .for_each(|(_, address)| address.clone_from(&machine.address));
        });
        world.start(machine);
    }

    /// Sometimes kills the leader during a voter change, which random faults hardly ever hit.
    async fn interrupt_voter_change(&self) {
        let find = |is_wanted: fn(&Quorum) -> bool| {
            self.voters
                .iter()
                .copied()
                .find(|voter| self.quorum(*voter).is_some_and(|quorum| is_wanted(&quorum)))
        };
        for _ in 0..if self.world.chance(20) { 2_000 } else { 0 } {
            if find(|quorum| !quorum.is_leader() && quorum.status().raft.is_some_and(|raft| raft.is_changing))
                .is_some()
            {
                return find(Quorum::is_leader)
                    .into_iter()
                    .for_each(|leader| self.world.kill(leader, Crash::Kill));
            }
            sleep_ms(1).await;
        }
    }

    /// Runs `add-voter` or `remove-voter` during faults, and retries until it succeeds.
    async fn change_voters(&mut self, adds: bool) {
        let world = self.world.clone();
        let machine = world.pick(if adds { &self.observers } else { &self.voters });
        let (node, address) = world.with(machine, |machine| (machine.node, machine.address.clone()));
        let others: Vec<_> = self.voters.iter().copied().filter(|voter| *voter != machine).collect();
        let change = async || {
            let Some(quorum) = self.quorum(world.pick(&others)) else { return false };
            let change = async {
                if adds {
                    quorum.add_voter(node, address.clone()).await
                } else {
                    quorum.remove_voter(node).await
                }
            };
            let changed = tokio::time::timeout(std::time::Duration::from_secs(8), change).await;
            changed.is_ok_and(|changed| {
                changed.is_ok() || changed.is_err_and(|why| !adds && why.contains("is not a voter"))
            })
        };
        let first = async {
            sleep_ms(world.within(0..1500)).await;
            change().await
        };
        let (mut is_done, ..) = tokio::join!(first, self.faults(4), self.interrupt_voter_change());
        for _ in 0..60 {
            if !is_done {
                self.heal();
                sleep_ms(500).await;
                is_done = change().await;
            }
        }
        let (from, to) = if adds {
            (&mut self.observers, &mut self.voters)
        } else {
            (&mut self.voters, &mut self.observers)
        };
        from.retain(|other| *other != machine);
        to.push(machine);
    }

    /// Two more voters, by `peers` alone. The new nodes start first, and the old ones may be down then.
    async fn grow(&mut self) {
        let (world, old) = (self.world.clone(), self.voters.clone());
        for _ in 0..2 {
            let machine = self.new_machine(Role::Voter);
            self.voters.push(machine);
        }
        let was_standalone = std::mem::take(&mut self.is_standalone);
        if world.chance(30) {
            old.iter().for_each(|machine| world.kill(*machine, Crash::Kill));
        }
        self.set_peers(&self.voters);
        self.voters.iter().filter(|machine| !old.contains(machine)).for_each(|machine| world.start(*machine));
        sleep_ms(world.within(0..2500)).await;
        if was_standalone {
            world.kill(old[0], Crash::Kill);
            world.start(old[0]);
        }
        self.interrupt_voter_change().await;
    }

    /// A follower is promoted, whether or not the voter is really gone.
    async fn promote(&mut self) {
        let (world, machine) = (self.world.clone(), self.world.pick(&self.observers));
        self.faults(3).await;
        world.kill(machine, Crash::Kill);
        world.start(machine);
        sleep_ms(world.within(20..500)).await;
        let Some(quorum) = self.quorum(machine) else { return };
        let image = quorum.image();
        let licence = Licence::Takeover(image.next_producer_id() + 1);
        world.state().checker.allow_loss(licence, |topic| image.topic_by_id(topic).is_some());
        if let Err(why) = quorum.promote().await {
            fail(format_args!("failed to promote a follower: {why}"));
        }
        self.observers.retain(|other| *other != machine);
        self.observers.push(std::mem::replace(&mut self.voters[0], machine));
    }

    /// All voters but one lose their disks, or seem to and come back later. The survivor is recovered.
    async fn recover(&self) {
        let (world, survivor) = (&self.world, self.world.pick(&self.voters));
        self.faults(2).await;
        world.kill(survivor, Crash::Kill);
        let lost: Vec<_> = self.voters.iter().copied().filter(|voter| *voter != survivor).collect();
        let are_wiped = world.chance(50);
        if are_wiped {
            lost.iter().for_each(|machine| world.kill(*machine, Crash::PowerLoss));
            self.set_peers(&lost);
            for machine in &lost {
                self.wipe(*machine, Role::Voter);
                world.start(*machine);
            }
        }
        sleep_ms(world.within(0..2500)).await;
        let (data_dir, node) = (world.data_dir(survivor), self.node(survivor));
        let recovered = read_metadata(&data_dir).and_then(|stored| {
            let licence = Licence::Takeover(stored.image.next_producer_id() + 1);
            world.state().checker.allow_loss(licence, |topic| stored.image.topic_by_id(topic).is_some());
            recover(&data_dir, RecoveryOptions { node, now_ms: world.wall_ms(), epoch_id: world.uuid() })
        });
        if let Err(error) = recovered {
            fail(format_args!("failed to recover node {node}: {error}"));
        }
        self.set_peers(&lost);
        world.start(survivor);
    }
}
