//! Partition state when brokers register, are fenced and unfenced, shut down, and lose their disk.

use crate::common::cluster::{Cluster, TOPIC};
use chronik_base::{ErrorCode, Uuid};
use chronik_meta::{Command, Endpoint, MetaError, ReplicaFault};

const MIN_2: &[(&str, &str)] = &[("min.insync.replicas", "2")];

#[test]
fn a_broker_begins_fenced_with_an_epoch_that_was_never_used() {
    let mut cluster = Cluster::new(0);
    assert_eq!(cluster.register(1, 1, 1), 1);
    assert!(cluster.image.broker(1).unwrap().fenced);
    cluster.unfence(1);
    assert!(cluster.image.broker(1).unwrap().may_lead());
    assert_eq!(cluster.register(1, 2, 1), 3);
    assert!(cluster.image.broker(1).unwrap().fenced);
    assert_eq!(cluster.image.candidates(), []);
}

#[test]
fn the_same_process_registers_again_and_keeps_its_standing() {
    let mut cluster = Cluster::with_topic(2, &[1, 2], &[]);
    let endpoint = Endpoint { listener: "kafka".to_owned(), host: "elsewhere".to_owned(), port: 1 };
    let before = cluster.state();
    let epoch = cluster.epoch(1);
    let reply = cluster.run(Command::RegisterBroker {
        id: 1,
        rack: Some("r".to_owned()),
        endpoints: vec![endpoint.clone()],
        incarnation: Uuid([1; 16]),
        directory: Uuid([1; 16]),
    });
    assert_eq!(reply, Ok(chronik_meta::Reply::Registered { epoch }));
    assert_eq!(cluster.state(), before);
    let broker = cluster.image.broker(1).unwrap();
    assert!(!broker.fenced);
    assert_eq!((broker.endpoint("kafka"), broker.rack.as_deref()), (Some(&endpoint), Some("r")));
}

#[test]
fn another_process_under_the_same_id_deposes_the_one_before() {
    let mut cluster = Cluster::with_topic(3, &[1, 2, 3], &[]);
    cluster.register(1, 9, 1);
    assert_eq!(cluster.state(), (2, 1, vec![2, 3], vec![]));
    cluster.unfence(1);
    assert_eq!(cluster.state(), (2, 1, vec![2, 3], vec![]));
}

#[test]
fn a_lone_broker_that_restarts_leads_in_a_new_epoch() {
    let mut cluster = Cluster::with_topic(1, &[1], &[]);
    cluster.register(1, 9, 1);
    assert_eq!(cluster.state(), (-1, 1, vec![1], vec![]));
    cluster.unfence(1);
    assert_eq!(cluster.state(), (1, 2, vec![1], vec![]));
}

#[test]
fn a_wiped_broker_is_in_no_isr_even_if_it_was_the_last() {
    let mut cluster = Cluster::with_topic(2, &[1, 2], &[]);
    cluster.fence(2);
    assert_eq!(cluster.state(), (1, 0, vec![1], vec![]));
    cluster.register(1, 9, 9);
    assert_eq!(cluster.state(), (-1, 1, vec![], vec![]));
    cluster.unfence(1);
    cluster.unfence(2);
    assert_eq!(cluster.state().0, -1, "neither is known to hold what was acknowledged");
    cluster.elect(true).unwrap();
    assert_eq!(cluster.state(), (1, 2, vec![1], vec![]));
}

#[test]
fn a_wiped_broker_is_no_eligible_leader() {
    let mut cluster = Cluster::with_topic(3, &[1, 2, 3], MIN_2);
    cluster.fence(2);
    cluster.fence(3);
    assert_eq!(cluster.state(), (1, 0, vec![1], vec![3]));
    cluster.register(3, 9, 9);
    assert_eq!(cluster.state(), (1, 0, vec![1], vec![]));
    // Nor does it become one by leaving the ISR for that reason.
    let mut cluster = Cluster::with_topic(2, &[1, 2], MIN_2);
    cluster.register(2, 9, 9);
    assert_eq!(cluster.state(), (1, 0, vec![1], vec![]));
}

#[test]
fn a_directory_that_was_not_known_is_none_that_was_wiped() {
    let mut cluster = Cluster::new(0);
    cluster.register(1, 1, 0);
    assert!(!cluster.image.broker(1).unwrap().fenced);
    cluster.create(&[1], &[]).unwrap();
    cluster.register(1, 2, 5);
    cluster.unfence(1);
    assert_eq!(cluster.state(), (1, 2, vec![1], vec![]));
    let command = Command::RegisterBroker {
        id: 1,
        rack: None,
        endpoints: Vec::new(),
        incarnation: Uuid([3; 16]),
        directory: Uuid::ZERO,
    };
    let error = cluster.run(command).unwrap_err();
    assert_eq!((&error, error.code()), (&MetaError::NoDirectory(1), ErrorCode::InvalidRegistration));
}

#[test]
fn a_stale_broker_epoch_is_rejected() {
    let mut cluster = Cluster::new(1);
    let old = cluster.epoch(1);
    let new = cluster.register(1, 2, 1);
    for command in [
        Command::UnfenceBroker { id: 1, epoch: old },
        Command::FenceBroker { id: 1, epoch: old },
        Command::BeginShutdown { id: 1, epoch: old },
        Command::YieldLeaderships { id: 1, epoch: old },
    ] {
        let error = cluster.run(command).unwrap_err();
        assert_eq!(error, MetaError::StaleBrokerEpoch { broker: 1, epoch: old, current: Some(new) });
        assert_eq!(error.code(), ErrorCode::StaleBrokerEpoch);
    }
    let error = cluster.run(Command::UnfenceBroker { id: 7, epoch: 1 }).unwrap_err();
    assert_eq!(error.code(), ErrorCode::BrokerIdNotRegistered);
    assert!(error.to_string().contains("broker 7 is not registered"), "{error}");
}

#[test]
fn leaderships_of_the_dead_go_on_in_the_order_of_the_replicas() {
    let mut cluster = Cluster::with_topic(4, &[2, 4, 1, 3], &[]);
    cluster.alter(&[2, 1, 3]);
    cluster.fence(2);
    assert_eq!(cluster.state(), (1, 1, vec![1, 3], vec![]));
    cluster.fence(1);
    assert_eq!(cluster.state(), (3, 2, vec![3], vec![]));
    cluster.fence(3);
    assert_eq!(cluster.state(), (-1, 3, vec![3], vec![]), "the last one stays");
    cluster.unfence(2);
    assert_eq!(cluster.state().0, -1, "2 may lack what 3 acknowledged alone");
    cluster.unfence(3);
    assert_eq!(cluster.state(), (3, 4, vec![3], vec![]));
    assert_eq!((cluster.image.tally().elections, cluster.image.tally().unclean), (3, 0));
}

#[test]
fn a_broker_that_cannot_write_yields_leadership_and_stays_a_replica() {
    let mut cluster = Cluster::with_topic(3, &[1, 2, 3], &[]);
    let yields = |cluster: &mut Cluster, id| {
        let epoch = cluster.epoch(id);
        let command = Command::YieldLeaderships { id, epoch };
        assert_eq!(command.encode()[..2], [17, 0]);
        assert_eq!(Command::decode(&command.encode()).unwrap(), command);
        cluster.run(command).unwrap();
    };
    yields(&mut cluster, 3);
    assert_eq!(cluster.state(), (1, 0, vec![1, 2, 3], vec![]), "it leads nothing");
    yields(&mut cluster, 1);
    assert_eq!(cluster.state(), (2, 1, vec![2, 3], vec![]));
    yields(&mut cluster, 2);
    assert_eq!(cluster.state(), (3, 2, vec![3], vec![]));
    yields(&mut cluster, 3);
    assert_eq!(cluster.state(), (3, 2, vec![3], vec![]), "no other replica has all records");
    cluster.alter(&[3, 1]);
    yields(&mut cluster, 3);
    assert_eq!(cluster.state().0, 1, "it may lead again once it is in sync again");
}

fn yield_partition(cluster: &mut Cluster, id: i32, fault: ReplicaFault) {
    let partitions = vec![(TOPIC, 0), (TOPIC, 9), (Uuid([1; 16]), 0)];
    let command = Command::YieldPartitions { id, epoch: cluster.epoch(id), fault, partitions };
    assert_eq!(Command::decode(&command.encode()).unwrap(), command);
    assert_eq!(command.level(), 5);
    cluster.image.apply(&command);
}

#[test]
fn an_unwritable_replica_yields_only_if_it_leads_and_another_is_in_sync() {
    let mut cluster = Cluster::with_topic(2, &[1, 2], &[]);
    yield_partition(&mut cluster, 2, ReplicaFault::Unwritable);
    assert_eq!(cluster.state(), (1, 0, vec![1, 2], vec![]));
    yield_partition(&mut cluster, 1, ReplicaFault::Unwritable);
    yield_partition(&mut cluster, 2, ReplicaFault::Unwritable);
    assert_eq!(cluster.state(), (2, 1, vec![2], vec![]));
}

#[test]
fn the_last_replica_stays_electable_while_it_is_offline_but_not_once_it_is_lost() {
    let mut cluster = Cluster::with_topic(2, &[1, 2], &[]);
    yield_partition(&mut cluster, 2, ReplicaFault::Offline);
    yield_partition(&mut cluster, 1, ReplicaFault::Offline);
    assert_eq!(cluster.state(), (-1, 1, vec![1], vec![]));
    cluster.unfence(1);
    assert_eq!(cluster.state(), (1, 2, vec![1], vec![]));
    yield_partition(&mut cluster, 1, ReplicaFault::Lost);
    cluster.unfence(1);
    assert_eq!(cluster.state(), (-1, 3, vec![], vec![]));
}

#[test]
fn offline_replicas_do_not_elect_each_other_ahead_of_an_intact_one() {
    let mut cluster = Cluster::with_topic(3, &[1, 2, 3], &[("min.insync.replicas", "3")]);
    cluster.alter(&[1]);
    yield_partition(&mut cluster, 1, ReplicaFault::Offline);
    assert_eq!(cluster.state().0, 2);
    yield_partition(&mut cluster, 2, ReplicaFault::Offline);
    assert_eq!(cluster.state().0, 3);
}

#[test]
fn a_follower_that_dies_changes_no_leader_and_fencing_twice_changes_nothing() {
    let mut cluster = Cluster::with_topic(3, &[1, 2, 3], &[]);
    cluster.fence(2);
    assert_eq!(cluster.state(), (1, 0, vec![1, 3], vec![]));
    assert_eq!(cluster.partition().partition_epoch, 1);
    cluster.fence(2);
    cluster.unfence(2);
    assert_eq!(cluster.partition().partition_epoch, 1);
}

#[test]
fn a_replica_leaving_an_isr_below_the_minimum_stays_eligible() {
    let mut cluster = Cluster::with_topic(3, &[1, 2, 3], MIN_2);
    cluster.fence(3);
    assert_eq!(cluster.state(), (1, 0, vec![1, 2], vec![]), "two are enough: 3 falls behind from now on");
    cluster.fence(2);
    assert_eq!(cluster.state(), (1, 0, vec![1], vec![2]));
    cluster.fence(1);
    assert_eq!(cluster.state(), (-1, 1, vec![1], vec![2]));
    cluster.unfence(3);
    assert_eq!(cluster.state().0, -1);
    cluster.unfence(2);
    assert_eq!(cluster.state(), (2, 2, vec![2], vec![1]));
    cluster.alter(&[2, 3]);
    assert_eq!(cluster.state(), (2, 2, vec![2, 3], vec![]), "enough again: 1 falls behind");
}

#[test]
fn an_isr_without_live_members_is_kept() {
    // Both are in controlled shutdown, so neither can take over from the other.
    let mut cluster = Cluster::with_topic(2, &[1, 2], MIN_2);
    cluster.shut_down(2);
    cluster.shut_down(1);
    assert_eq!(cluster.state(), (1, 0, vec![1, 2], vec![]));
    cluster.fence(1);
    assert_eq!(cluster.state(), (-1, 1, vec![1, 2], vec![]));
    cluster.fence(2);
    assert_eq!(cluster.state(), (-1, 1, vec![1, 2], vec![]));
    cluster.register(1, 9, 1);
    cluster.unfence(1);
    assert_eq!(cluster.state(), (1, 2, vec![1], vec![2]));
}

#[test]
fn an_unclean_election_is_counted_and_starts_over() {
    let unclean = &[("unclean.leader.election.enable", "true"), ("min.insync.replicas", "2")];
    let mut cluster = Cluster::with_topic(3, &[1, 2, 3], unclean);
    cluster.fence(3);
    cluster.fence(2);
    cluster.unfence(3);
    assert_eq!(cluster.state(), (1, 0, vec![1], vec![2]));
    cluster.fence(1);
    assert_eq!(
        cluster.state(),
        (3, 1, vec![3], vec![]),
        "a replica with more records is no longer eligible: it will be truncated"
    );
    assert_eq!((cluster.image.tally().elections, cluster.image.tally().unclean), (1, 1));
}

#[test]
fn before_it_stops_a_broker_gives_up_what_others_can_do() {
    let mut cluster = Cluster::with_topic(3, &[1, 2, 3], MIN_2);
    cluster.shut_down(1);
    assert_eq!(cluster.state(), (2, 1, vec![2, 3], vec![]));
    let error = cluster.run(Command::AlterPartition(cluster.proposal(&[1, 2, 3]))).unwrap_err();
    assert_eq!(error.code(), ErrorCode::IneligibleReplica);
    assert!(error.to_string().contains("it is in controlled shutdown"), "{error}");
    cluster.shut_down(3);
    assert_eq!(cluster.state(), (2, 1, vec![2, 3], vec![]), "two must stay in sync");
    cluster.alter(&[2, 3]);
    assert_eq!(cluster.image.candidates().iter().map(|c| c.id).collect::<Vec<_>>(), [2]);
    cluster.fence(2);
    assert_eq!(cluster.state().0, -1, "no leadership for one that stops");
    cluster.fence(3);
    cluster.unfence(3);
    assert_eq!(cluster.state().0, -1, "not before it registers again");
    cluster.register(3, 9, 3);
    cluster.unfence(3);
    assert_eq!(cluster.state().0, 3);
}

#[test]
fn an_irreplaceable_leader_leads_until_it_stops() {
    let mut cluster = Cluster::with_topic(2, &[1, 2], &[]);
    cluster.fence(2);
    cluster.unfence(2);
    cluster.shut_down(1);
    assert_eq!(cluster.state(), (1, 0, vec![1], vec![]));
}

#[test]
fn a_new_topic_starts_with_the_live_replicas_in_sync() {
    let mut cluster = Cluster::new(3);
    cluster.fence(2);
    cluster.create(&[2, 3, 1], MIN_2).unwrap();
    assert_eq!(cluster.state(), (3, 0, vec![3, 1], vec![]));
    cluster.fence(1);
    cluster.fence(3);
    let error = cluster
        .run(Command::CreatePartitions {
            topic: crate::common::cluster::TOPIC,
            first: 1,
            assignments: vec![vec![1, 2]],
        })
        .unwrap_err();
    assert_eq!(error, MetaError::AssignedToFenced { partition: 1, replicas: vec![1, 2] });
    assert_eq!(error.code(), ErrorCode::InvalidReplicaAssignment);
}

#[test]
fn settings_that_decide_about_elections_take_effect_at_once() {
    let mut cluster = Cluster::with_topic(3, &[1, 2, 3], &[]);
    cluster.set_default("min.insync.replicas", Some("3"));
    cluster.fence(2);
    assert_eq!(cluster.state(), (1, 0, vec![1, 3], vec![2]), "the default counts");
    cluster.set("min.insync.replicas", Some("2"));
    assert_eq!(cluster.state(), (1, 0, vec![1, 3], vec![]), "the topic's counts more, and two are enough");
    cluster.set("min.insync.replicas", None);
    assert_eq!(cluster.state().3, []);
    cluster.fence(3);
    cluster.fence(1);
    cluster.unfence(2);
    assert_eq!(cluster.state(), (-1, 1, vec![1], vec![3]));
    cluster.set_default("min.insync.replicas", None);
    assert_eq!(
        cluster.state(),
        (-1, 1, vec![1], vec![]),
        "1 alone may acknowledge once it leads: 3 falls behind"
    );
    cluster.set_default("unclean.leader.election.enable", Some("true"));
    assert_eq!(cluster.state(), (2, 2, vec![2], vec![]));
    assert_eq!(cluster.image.tally().unclean, 1);
}

#[test]
fn a_broker_in_use_is_not_forgotten() {
    let mut cluster = Cluster::with_topic(2, &[1], &[]);
    let error = cluster.run(Command::UnregisterBroker { id: 1 }).unwrap_err();
    assert_eq!(error, MetaError::BrokerInUse { broker: 1, topic: "t".to_owned() });
    cluster.run(Command::UnregisterBroker { id: 2 }).unwrap();
    let epoch = cluster.register(2, 9, 2);
    assert_eq!(
        epoch,
        cluster.image.offset() as i64,
        "no epoch is used twice, also of one that was forgotten"
    );
}

#[test]
fn the_lowest_static_minimum_counts_from_level_7() {
    let register = |cluster: &mut Cluster, id: i32, minimum| {
        let own = cluster.image.broker(id).map_or(Uuid([9; 16]), |known| known.directory);
        let incarnation = cluster.image.broker(id).map_or(own, |known| known.incarnation);
        let endpoints = chronik_meta::feature_endpoints().chain([Endpoint::min_in_sync(minimum)]).collect();
        cluster
            .run(Command::RegisterBroker { id, rack: None, endpoints, incarnation, directory: own })
            .unwrap();
    };
    let shrunk = |level, minimums: [i32; 3]| {
        let mut cluster = Cluster::with_topic(3, &[1, 2], &[]);
        (1..).zip(minimums).for_each(|(id, minimum)| register(&mut cluster, id, minimum));
        cluster
            .run(Command::UpdateFeatures { levels: vec![(chronik_meta::METADATA_LEVEL.to_owned(), level)] })
            .unwrap();
        cluster.fence(2);
        cluster
    };
    let eligible = |cluster: &Cluster| cluster.state().3;
    assert_eq!(eligible(&shrunk(6, [2, 2, 2])), [0; 0]);
    assert_eq!(eligible(&shrunk(7, [2, 2, 1])), [0; 0]);
    // Each of these lets a leader commit alone.
    let lowerings: [&dyn Fn(&mut Cluster); 3] = [
        &|cluster| register(cluster, 4, 1),
        &|cluster| cluster.set_default("min.insync.replicas", Some("1")),
        &|cluster| {
            let changes = vec![("min.insync.replicas".to_owned(), Some("1".to_owned()))];
            cluster.run(Command::AlterBrokerConfigs { broker: Some(1), changes }).unwrap();
        },
    ];
    for lower in lowerings {
        let mut cluster = shrunk(7, [3, 2, 2]);
        assert_eq!(eligible(&cluster), [2]);
        lower(&mut cluster);
        assert_eq!(eligible(&cluster), [0; 0]);
    }
}

#[test]
fn an_unclean_election_is_recorded_from_level_7() {
    for (level, recorded) in [(6, 0), (7, 2)] {
        let mut cluster = Cluster::with_topic(2, &[1, 2], &[]);
        cluster.image.apply(&Command::UpdateFeatures {
            levels: vec![(chronik_meta::METADATA_LEVEL.to_owned(), level)],
        });
        [2, 1].into_iter().for_each(|id| cluster.fence(id));
        cluster.unfence(2);
        cluster.elect(true).unwrap();
        assert_eq!(cluster.partition().unclean_epoch, recorded);
        assert_eq!(chronik_meta::Image::decode(&cluster.image.encode()).unwrap(), cluster.image);
    }
}
