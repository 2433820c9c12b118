//! The CLI, the REST API and the console with consumer, share and Streams groups.

use chronik_client::{Client, ClientOptions, To};
use chronik_protocol::Str;
use chronik_protocol::messages::consumer_group_heartbeat::ConsumerGroupHeartbeatRequest;
use chronik_protocol::messages::streams_group_heartbeat::{
    StreamsGroupHeartbeatRequest, Subtopology, Topology,
};
use serde_json::{Value, json};

use crate::common::{Node, stderr, stdout};
use crate::fleet::wait_until;

fn run(node: &Node, words: &str) -> String {
    let output = node.admin(&words.split(' ').collect::<Vec<_>>());
    assert!(output.status.success(), "{words}: {}", stderr(&output));
    stdout(&output)
}

fn describe(node: &Node, group: &str) -> Value {
    serde_json::from_str::<Value>(&run(node, &format!("group describe {group} --json"))).unwrap()[0].take()
}

#[test]
fn a_share_group_is_configured_consumed_reset_and_deleted() {
    let node = Node::start(&["--ephemeral"]);
    assert!(node.admin_with_input(&["produce", "jobs"], "a\nb\nc\n").status.success());
    run(
        &node,
        "group alter workers --set share.auto.offset.reset=earliest --set share.record.lock.duration.ms=45s",
    );
    assert!(run(&node, "group configs workers").contains("share.record.lock.duration.ms = 45000"));
    assert_eq!(run(&node, "consume jobs --share-group workers --max 2"), "a\nb\n");
    let group = describe(&node, "workers");
    assert_eq!((&group["type"], &group["members"]), (&json!("share"), &json!([])), "{group}");
    assert_eq!(
        (&group["offsets"][0]["committed"], &group["offsets"][0]["lag"]),
        (&json!(2), &json!(1)),
        "{group}"
    );
    assert_eq!(group["configs"].as_array().unwrap().len(), 2, "{group}");
    // The limit left the third record untouched.
    let rest: Value = serde_json::from_str(&run(&node, "consume jobs --share-group workers --json")).unwrap();
    assert_eq!((&rest["value"], &rest["delivery_count"]), (&json!("c"), &json!(1)));

    run(&node, "group reset-offsets workers --all-topics --to-offset 1 --execute");
    let page = node.send("GET", "/console/groups/workers", "", "").body;
    assert!(page.contains("Start offset") && page.contains("share.auto.offset.reset"), "{page}");
    assert_eq!(run(&node, "consume jobs --share-group workers --max 1"), "b\n");

    assert_eq!(describe(&node, "workers")["warnings"], json!([]));
    let altered =
        node.admin(&["group", "alter", "workers", "--set", "errors.deadletterqueue.topic.name=dlq.jobs"]);
    assert!(altered.status.success() && stderr(&altered).contains("dlq.jobs does not exist"), "{altered:?}");
    run(&node, "topic create dlq.jobs --partitions 1");
    assert!(run(&node, "group describe workers").contains("warning: the dead-letter topic dlq.jobs lacks"));
    run(&node, "topic alter dlq.jobs --set errors.deadletterqueue.group.enable=true");
    run(
        &node,
        "group alter workers --set share.partition.max.record.locks=100 --set share.isolation.level=read_committed",
    );
    assert!(node.admin_with_input(&["produce", "jobs"], "x\n".repeat(100)).status.success());
    assert_eq!(node.send("POST", "/v1/queues/workers/jobs/receive?limit=500", "", "").status, 200);
    let warnings = describe(&node, "workers")["warnings"].take();
    assert!(
        warnings[0].to_string().contains("(100) records of jobs-0") && warnings[1].is_null(),
        "{warnings}"
    );

    run(&node, "group delete-offsets workers --topic jobs");
    assert_eq!(describe(&node, "workers")["offsets"], json!([]));
    run(&node, "group delete workers");
    assert!(stderr(&node.admin(&["group", "describe", "workers"])).contains("does not exist"));
}

#[tokio::test]
async fn members_without_records_are_explained() {
    let node = Node::start(&["--ephemeral"]);
    run(&node, "topic create orders --partitions 1");
    run(&node, "group reset-offsets old --topic orders --to-earliest --execute");
    let options = ClientOptions { bootstrap: node.bootstrap.clone(), ..Default::default() };
    let client = Client::connect(options).await.unwrap();
    let consumer = ConsumerGroupHeartbeatRequest {
        group_id: Str::from("billing"),
        member_id: Str::from("one"),
        rebalance_timeout_ms: 60_000,
        subscribed_topic_names: Some(vec![Str::from("ordres")]),
        topic_partitions: Some(Vec::new()),
        ..Default::default()
    };
    assert_eq!(client.send(To::Group("billing"), &consumer).await.unwrap().error_code, 0);
    let subtopology = Subtopology {
        subtopology_id: Str::from("0"),
        source_topics: vec![Str::from("clicks")],
        ..Default::default()
    };
    let streams = StreamsGroupHeartbeatRequest {
        group_id: Str::from("counts"),
        member_id: Str::from("one"),
        rebalance_timeout_ms: 60_000,
        topology: Some(Topology { epoch: 0, subtopologies: vec![subtopology] }),
        active_tasks: Some(Vec::new()),
        standby_tasks: Some(Vec::new()),
        warmup_tasks: Some(Vec::new()),
        process_id: Some(Str::from("process")),
        ..Default::default()
    };
    assert_eq!(client.send(To::Group("counts"), &streams).await.unwrap().error_code, 0);

    let cluster = client.metadata(Some(&[]), false).await.unwrap().cluster_id.unwrap();
    for (group, kind, problem) in [
        ("billing", "consumer", "no subscribed topic exists: ordres"),
        ("counts", "streams", "source topics are missing: clicks"),
    ] {
        wait_until(problem, || run(&node, &format!("group describe {group}")).contains(problem));
        let listed = run(&node, &format!("group list --type {kind}"));
        assert!(listed.lines().count() == 2 && listed.contains(group), "{listed}");
        let get = |path: &str| node.send("GET", &format!("{path}/{group}"), "", "");
        assert_eq!(get("/v1/groups").json()["members"][0]["problem"], problem);
        assert_eq!(
            get(&format!("/v3/clusters/{cluster}/consumer-groups")).json()["type"],
            kind.to_uppercase()
        );
        assert!(get("/console/groups").body.contains(problem));
    }
    let page = node.send("GET", "/console/groups", "", "").body;
    assert!(page.contains("<td>streams</td>") && !page.contains("not measured"), "{page}");
    assert!(stderr(&node.admin(&["group", "delete", "billing"])).contains("has members; stop them"));
    run(&node, "topic create ordres --partitions 1");
    let rejoin = ConsumerGroupHeartbeatRequest { group_id: Str::from("owners"), ..consumer };
    assert_eq!(client.send(To::Group("owners"), &rejoin).await.unwrap().error_code, 0);
    let described = run(&node, "group describe owners");
    let has_row = |first, last| described.lines().any(|row| row.starts_with(first) && row.ends_with(last));
    assert!(has_row("ordres ", " one") && has_row("one ", " ordres-0"), "{described}");
    assert_eq!(node.send("DELETE", "/v1/groups/old/offsets/orders", "", "").status, 200);
    assert!(client.committed_offsets("old").await.unwrap().is_empty());
}
