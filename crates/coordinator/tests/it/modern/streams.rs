//! Streams groups (KIP-1071).

use chronik_protocol::messages::streams_group_heartbeat::*;

use super::*;

fn internal(name: &str) -> TopicInfo {
    TopicInfo { name: name.into(), ..TopicInfo::default() }
}

/// Subtopology 0 repartitions `t` into `r`. Subtopology 1 joins that with `u`, and has the changelog `c`.
fn topology() -> Topology {
    let first = Subtopology {
        subtopology_id: "0".into(),
        source_topics: vec!["t".into()],
        repartition_sink_topics: vec!["r".into()],
        ..Default::default()
    };
    let second = Subtopology {
        subtopology_id: "1".into(),
        source_topics: vec!["u".into()],
        repartition_source_topics: vec![internal("r")],
        state_changelog_topics: vec![internal("c")],
        copartition_groups: vec![CopartitionGroup {
            source_topics: vec![0],
            repartition_source_topics: vec![0],
            ..Default::default()
        }],
        ..Default::default()
    };
    Topology { epoch: 0, subtopologies: vec![second, first] }
}

/// A member that follows its assignments. The first letter of its id is its process.
struct StreamsMember(StreamsGroupHeartbeatRequest);

impl StreamsMember {
    fn new(id: &str, topology: Topology) -> Self {
        Self(StreamsGroupHeartbeatRequest {
            member_id: id.into(),
            process_id: Some(id[..1].into()),
            rebalance_timeout_ms: 10_000,
            topology: Some(topology),
            active_tasks: Some(Vec::new()),
            standby_tasks: Some(Vec::new()),
            warmup_tasks: Some(Vec::new()),
            ..Default::default()
        })
    }

    /// Returns the status codes, and the topics to create with their partition counts.
    fn beat(&mut self, group: &mut LoggedGroup) -> Result<(Vec<i8>, Vec<String>), ErrorCode> {
        let operation =
            ModernOperation::StreamsHeartbeat(HeartbeatSender::default(), Box::new(self.0.clone()));
        let ModernResponse::StreamsHeartbeat(response, missing) = group.execute(operation)? else { panic!() };
        (self.0.member_epoch, self.0.topology) = (response.member_epoch, None);
        if response.active_tasks.is_some() {
            (self.0.active_tasks, self.0.standby_tasks) = (response.active_tasks, response.standby_tasks);
        }
        let statuses = response.status.into_iter().flatten().map(|status| status.status_code);
        Ok((
            statuses.collect(),
            missing.iter().map(|topic| format!("{}:{}", topic.name, topic.partitions)).collect(),
        ))
    }
}

fn tasks(tasks: &Option<Vec<TaskIds>>) -> Vec<String> {
    let ids = tasks
        .iter()
        .flatten()
        .flat_map(|tasks| tasks.partitions.iter().map(|index| format!("{}_{index}", tasks.subtopology_id)));
    ids.collect()
}

#[test]
fn tasks_are_assigned_once_all_topics_exist() {
    let (mut group, mut member) = (LoggedGroup::new(3), StreamsMember::new("a", topology()));
    assert_eq!(member.beat(&mut group), Ok((vec![1], vec![])));
    group.set_topic("u", 2);
    assert_eq!(member.beat(&mut group), Ok((vec![3], vec!["c:2".to_owned(), "r:2".to_owned()])));
    group.set_topic("c", 2);
    group.set_topic("r", 3);
    assert_eq!(
        (member.beat(&mut group), group.harness.state()),
        (Ok((vec![2], vec![])), Some(GroupState::NotReady))
    );
    group.fail_over(true);
    group.set_topic("r", 2);
    assert_eq!(
        (member.beat(&mut group), group.harness.state()),
        (Ok((vec![], vec![])), Some(GroupState::Stable))
    );
    assert_eq!(tasks(&member.0.active_tasks), ["0_0", "0_1", "0_2", "1_0", "1_1"]);
}

#[test]
fn the_partitions_that_a_topology_reads_have_a_limit() {
    for (repeats, statuses) in [(1_000, vec![]), (1_001, vec![2])] {
        let one = Subtopology {
            subtopology_id: "0".into(),
            source_topics: vec!["t".into(); repeats],
            ..Default::default()
        };
        let mut member = StreamsMember::new("a", Topology { epoch: 0, subtopologies: vec![one] });
        assert_eq!(member.beat(&mut LoggedGroup::new(100)), Ok((statuses, vec![])));
    }
}

#[test]
fn standby_tasks_run_in_another_process_and_take_over() {
    let mut group = LoggedGroup::new(3);
    group.cluster.settings.standby_replicas = 1;
    ["u", "r", "c"].into_iter().for_each(|topic| group.set_topic(topic, 3));
    let mut members: Vec<_> = ["a", "b", "c"].map(|id| StreamsMember::new(id, topology())).into();
    let settle = |group: &mut LoggedGroup, members: &mut Vec<StreamsMember>| {
        (0..4).for_each(|_| members.iter_mut().for_each(|member| drop(member.beat(group).unwrap())));
        assert_eq!(group.harness.state(), Some(GroupState::Stable));
    };
    settle(&mut group, &mut members);
    let described = group.execute(ModernOperation::DescribeStreams { with_description: false });
    group.fail_over(true);
    assert_eq!(group.execute(ModernOperation::DescribeStreams { with_description: false }), described);
    let before: Vec<_> = members
        .iter()
        .map(|member| (tasks(&member.0.active_tasks), tasks(&member.0.standby_tasks)))
        .collect();
    let mut standbys: Vec<_> = before.iter().flat_map(|(_, standby)| standby.clone()).collect();
    standbys.sort();
    assert_eq!(standbys, ["1_0", "1_1", "1_2"]);
    assert!(
        before
            .iter()
            .all(|(active, standby)| active.len() == 2 && standby.iter().all(|task| !active.contains(task)))
    );

    let mut leaving = members.pop().unwrap();
    leaving.0.member_epoch = -1;
    leaving.beat(&mut group).unwrap();
    settle(&mut group, &mut members);
    for (member, (active, standby)) in members.iter().zip(&before) {
        let promoted = standby.iter().filter(|task| before[2].0.contains(task));
        assert!(
            active.iter().chain(promoted).all(|task| tasks(&member.0.active_tasks).contains(task)),
            "{before:?}"
        );
    }
}

#[test]
fn invalid_topologies_are_rejected_and_leave_no_group() {
    let changes: [fn(&mut Subtopology); 5] = [
        |one| one.state_changelog_topics[0].partitions = 4,
        |one| one.subtopology_id = "0".into(),
        |one| one.copartition_groups[0].source_topics = vec![1],
        |one| one.repartition_source_topics[0].name = "never written".into(),
        |one| (one.source_topics, one.repartition_source_topics, one.copartition_groups) = Default::default(),
    ];
    for change in changes {
        let (mut group, mut topology) = (LoggedGroup::new(1), topology());
        change(&mut topology.subtopologies[0]);
        assert_eq!(
            StreamsMember::new("a", topology).beat(&mut group),
            Err(ErrorCode::StreamsInvalidTopology)
        );
        assert_eq!(group.harness.state(), None);
    }
}

#[test]
fn the_topology_changes_only_while_the_group_is_empty() {
    let (mut group, mut old) = (LoggedGroup::new(1), StreamsMember::new("a", topology()));
    let mut changed = topology();
    changed.subtopologies.remove(0);
    old.beat(&mut group).unwrap();
    assert_eq!(StreamsMember::new("b", changed.clone()).beat(&mut group), Err(ErrorCode::InvalidRequest));
    group.pass(45_000);
    assert_eq!(StreamsMember::new("b", changed).beat(&mut group), Ok((vec![], vec![])));
}

#[test]
fn an_instance_id_in_use_is_reported_before_a_changed_topology() {
    let (mut group, mut changed) = (LoggedGroup::new(1), topology());
    changed.subtopologies.remove(0);
    let mut join = |id, topology| {
        let mut member = StreamsMember::new(id, topology);
        member.0.instance_id = Some("i".into());
        member.beat(&mut group)
    };
    join("a", topology()).unwrap();
    assert_eq!(join("b", changed), Err(ErrorCode::UnreleasedInstanceId));
}

#[test]
fn a_missing_source_topic_gets_kafkas_heartbeat_interval() {
    let mut group = LoggedGroup::new(1);
    group.cluster.settings.heartbeat_interval_ms = 1_000;
    group.set_topic("t", 1);
    let join = ModernOperation::StreamsHeartbeat(
        HeartbeatSender::default(),
        Box::new(StreamsMember::new("a", topology()).0),
    );
    let Ok(ModernResponse::StreamsHeartbeat(response, _)) = group.execute(join) else { panic!() };
    assert_eq!(response.heartbeat_interval_ms, 5_000);
}

#[test]
fn restarted_instances_get_the_tasks_whose_state_they_report() {
    for seed in 0..100 {
        let (mut random, mut group) = (chronik_base::Random::new(seed), LoggedGroup::new(6));
        group.cluster.settings.initial_delay_ms = random.pick(&[0, 50]);
        group.set_topic("c", 6);
        let mut partitions = [0, 1, 2, 3, 4, 5];
        random.shuffle(&mut partitions);
        let one = Subtopology {
            subtopology_id: "0".into(),
            source_topics: vec!["t".into()],
            state_changelog_topics: vec![internal("c")],
            ..Default::default()
        };
        let mut members =
            Vec::from_iter(["a", "b", "c"].into_iter().zip(partitions.chunks(2)).map(|(id, own)| {
                let mut member =
                    StreamsMember::new(id, Topology { epoch: 0, subtopologies: vec![one.clone()] });
                // An instance may also have outdated state of other tasks.
                let known = (0..6).filter(|partition| own.contains(partition) || random.chance(30));
                let offsets = known.map(|partition| TaskOffset {
                    subtopology_id: "0".into(),
                    partition,
                    offset: if own.contains(&partition) { 90_000 } else { 10 },
                });
                member.0.task_offsets = Some(offsets.collect());
                member
            }));
        for _ in 0..5 {
            members.iter_mut().for_each(|member| drop(member.beat(&mut group).unwrap()));
            group.pass(50);
        }
        for (member, own) in members.iter().zip(partitions.chunks_mut(2)) {
            own.sort();
            assert_eq!(member.0.active_tasks.as_ref().unwrap()[0].partitions, own, "seed {seed}");
        }
    }
}
