//! Requests for Streams groups (KIP-1071).

use chronik_base::Random;
use chronik_kafka_comparison::ANY_VERSION;
use chronik_protocol::Str;
use chronik_protocol::messages::streams_group_describe::StreamsGroupDescribeRequest;
use chronik_protocol::messages::streams_group_heartbeat::{
    CopartitionGroup, Endpoint, StreamsGroupHeartbeatRequest, Subtopology, TaskIds, TopicInfo, Topology,
};

use super::members::{Epoch, Sender, rarely};
use super::{GROUPS, STREAMS_TOPIC, name, several};
use crate::assignments::renumber;
use crate::namespace::Namespace;
use crate::template::RequestTemplate;

/// The kinds of topologies.
#[derive(Clone, Copy)]
enum TopologyShape {
    OneSource,
    TwoSubtopologies,
    MissingSource,
    Changelog,
    Repartition,
    /// The changelog exists, with too few partitions.
    MismatchedChangelog,
    /// The sources must have equal partition counts, but do not.
    MismatchedSources,
    // The rest are invalid.
    SizedChangelog,
    UnwrittenRepartition,
    InvalidName,
    Regex,
}

const SHAPES: [TopologyShape; 16] = {
    use TopologyShape::*;
    [
        OneSource,
        OneSource,
        OneSource,
        TwoSubtopologies,
        TwoSubtopologies,
        MissingSource,
        Changelog,
        Changelog,
        Repartition,
        Repartition,
        MismatchedChangelog,
        MismatchedSources,
        SizedChangelog,
        UnwrittenRepartition,
        InvalidName,
        Regex,
    ]
};

fn subtopologies(shape: TopologyShape, namespace: &Namespace) -> Vec<Subtopology> {
    let reading = |id: &'static str, topics: &[&str]| Subtopology {
        subtopology_id: id.into(),
        source_topics: namespace.names(topics),
        ..Default::default()
    };
    let internal =
        |name, partitions| vec![TopicInfo { name: namespace.name(name), partitions, ..Default::default() }];
    let logging = |name, partitions| Subtopology {
        state_changelog_topics: internal(name, partitions),
        ..reading("0", &["a"])
    };
    let repartitioned =
        Subtopology { repartition_source_topics: internal(STREAMS_TOPIC, 0), ..reading("1", &[]) };
    match shape {
        TopologyShape::OneSource => vec![reading("0", &["a"])],
        TopologyShape::TwoSubtopologies => vec![reading("0", &["a", "c"]), reading("1", &["b"])],
        TopologyShape::MissingSource => vec![reading("0", &["a", "nothere"])],
        TopologyShape::Changelog => vec![logging(STREAMS_TOPIC, 0)],
        TopologyShape::Repartition => {
            let repartition_sink_topics = namespace.names(&[STREAMS_TOPIC]);
            vec![Subtopology { repartition_sink_topics, ..reading("0", &["a"]) }, repartitioned]
        }
        TopologyShape::MismatchedChangelog => vec![logging("b", 0)],
        TopologyShape::MismatchedSources => {
            let copartition_groups =
                vec![CopartitionGroup { source_topics: vec![0, 1], ..Default::default() }];
            vec![Subtopology { copartition_groups, ..reading("0", &["a", "b"]) }]
        }
        TopologyShape::SizedChangelog => vec![logging(STREAMS_TOPIC, 6)],
        TopologyShape::UnwrittenRepartition => vec![repartitioned],
        TopologyShape::InvalidName => vec![reading("0", &["bad/name"])],
        TopologyShape::Regex => {
            vec![Subtopology { source_topic_regex: vec![namespace.regex("a")], ..reading("0", &[]) }]
        }
    }
}

pub fn heartbeat(random: &mut Random) -> RequestTemplate {
    let sender = Sender::random(random);
    let (shape, has_own_shape) = (random.index(SHAPES.len()), random.one_in(12));
    let epoch = rarely(random, 15, &[1]).unwrap_or(0);
    // Selects a field that is sent when it must not be, or the reverse.
    let flipped = random.below(50);
    let (reports, shutdown_application) = (!random.one_in(3), random.one_in(25));
    let unknown_task = rarely(random, 30, &[("none", 0), ("0", 9)]);
    let make = move |namespace: &Namespace| {
        let member_epoch = sender.epoch(namespace);
        let joins = member_epoch == 0;
        // Members usually have the topology with which the group began.
        let shape = namespace.topology.filter(|_| !has_own_shape).unwrap_or(shape);
        let topology = Topology { epoch, subtopologies: subtopologies(SHAPES[shape], namespace) };
        // Kafka throws if a member has an endpoint while topics are missing.
        let is_ready = matches!(SHAPES[shape], TopologyShape::OneSource | TopologyShape::TwoSubtopologies);
        let has_endpoint = is_ready && sender.member == "m1";
        let mut active = if joins { Vec::new() } else { sender.state(namespace).tasks };
        active.extend(
            unknown_task.map(|(id, index)| TaskIds { subtopology_id: id.into(), partitions: vec![index] }),
        );
        let has_tasks = joins || reports;
        StreamsGroupHeartbeatRequest {
            group_id: namespace.name(sender.group),
            member_id: sender.id(namespace),
            member_epoch,
            instance_id: sender.instance_id(),
            rebalance_timeout_ms: if joins != (flipped == 0) { 60_000 } else { -1 },
            topology: (joins != (flipped == 1)).then_some(topology),
            active_tasks: has_tasks.then_some(active),
            standby_tasks: (has_tasks != (flipped == 2)).then(Vec::new),
            warmup_tasks: has_tasks.then(Vec::new),
            process_id: joins.then(|| sender.id(namespace)),
            user_endpoint: (joins && has_endpoint)
                .then_some(Endpoint { host: Str::from_static("localhost"), port: 80 }),
            // Kafka forgets this if the request creates the group, and obeys it even from an unknown member.
            shutdown_application: shutdown_application && matches!(sender.epoch, Epoch::Current(0)) && !joins,
            // No group has this epoch, so every response lists the endpoints.
            endpoint_information_epoch: -1,
            ..Default::default()
        }
    };
    RequestTemplate::new(ANY_VERSION, make, move |response, namespace| {
        if response.error_code == 0 {
            namespace.topology.get_or_insert(shape);
        }
        // The epoch is opaque, and Kafka needs a plugin to store descriptions.
        (response.endpoint_information_epoch, response.topology_description_required) = (0, false);
        let state = sender.learn(namespace, response.error_code, response.member_epoch);
        if let Some(tasks) = &mut response.active_tasks {
            state.tasks.clone_from(tasks);
            tasks.iter_mut().for_each(|tasks| renumber(&mut tasks.partitions));
        }
        for endpoint in response.partitions_by_user_endpoint.iter_mut().flatten() {
            // Whether a task has a partition of a smaller topic depends on its index.
            endpoint.active_partitions.retain(|topic| topic.topic != namespace.name("c"));
            endpoint.active_partitions.iter_mut().for_each(|topic| renumber(&mut topic.partitions));
        }
    })
}

pub fn describe(random: &mut Random) -> RequestTemplate {
    let groups = several(random, 2, |random| name(random, &GROUPS));
    let include_authorized_operations = random.one_in(2);
    let make = move |namespace: &Namespace| StreamsGroupDescribeRequest {
        group_ids: namespace.names(&groups),
        include_authorized_operations,
        include_topology_description: false,
    };
    RequestTemplate::new(ANY_VERSION, make, |response, _| {
        for member in response.groups.iter_mut().flat_map(|group| &mut group.members) {
            for assignment in [&mut member.assignment, &mut member.target_assignment] {
                assignment.active_tasks.iter_mut().for_each(|tasks| renumber(&mut tasks.partitions));
            }
        }
    })
}
