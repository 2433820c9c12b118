//! Record positions for the console, and their coverage.

use std::sync::atomic::Ordering;

use chronik_schemas::frame;

use super::cluster::two_nodes;
use super::*;
use crate::{Coverage, LocateRequest, Located, RecordPosition};

async fn locate(node: &Node, query: &str) -> Located {
    let request = LocateRequest { query: query.to_owned(), limit: 1000, ..LocateRequest::default() };
    node.search.positions("logs", &request).await.unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn the_two_directions_mirror_each_other() {
    let fake = Fake::new(3, "");
    let mut expected = Vec::new();
    for index in 0..60 {
        let (partition, timestamp) = (index as i32 % 3, index * 7 % 10);
        let offset = fake.add(partition, None, Some("x"), timestamp);
        expected.extend((partition != 1 && (2..=8).contains(&timestamp)).then_some(RecordPosition {
            timestamp,
            partition,
            offset,
        }));
    }
    expected.sort_unstable();
    let node = Node::start(&fake);
    node.find("").await;
    for newest_first in [false, true] {
        let (partitions, since, until) = (vec![0, 2], Some(2), Some(8));
        let mut request = LocateRequest {
            names: Default::default(),
            query: "x".to_owned(),
            partitions,
            since,
            until,
            newest_first,
            after: None,
            limit: 7,
        };
        let mut found = Vec::new();
        loop {
            let page = node.search.positions("logs", &request).await.unwrap();
            assert_eq!((page.total, page.positions.len()), (expected.len() as u64, 7));
            let all = Coverage::Indexed { to: 20, high_watermark: 20 };
            assert_eq!(page.coverage, [(0, all.clone()), (2, all)].into());
            request.after = page.positions.last().copied();
            found.extend(page.positions);
            if !page.has_more {
                break;
            }
        }
        assert_eq!(found, expected);
        expected.reverse();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_partition_is_searched_fully_or_is_unavailable() {
    let (one, two) = two_nodes();
    one.find("").await;
    assert_eq!(locate(&one, "word:w1").await.total, 10);
    one.fake.connect(2, None);
    let located = locate(&one, "").await;
    assert_eq!((located.total, located.warnings.len()), (20, 0));
    assert_eq!(located.coverage[&1], Coverage::Unavailable("node 2: node 2 is unreachable".to_owned()));
    assert_eq!(located.coverage[&2], Coverage::Indexed { to: 10, high_watermark: 10 });

    two.search.stop();
    two.fake.add(1, None, Some("late"), 5);
    let located = locate(&two, "late").await;
    assert_eq!(
        (located.total, &located.coverage[&1]),
        (0, &Coverage::Indexed { to: 10, high_watermark: 11 })
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn what_the_index_cannot_search_is_reported() {
    let fake = Fake::new(1, "");
    for index in 0..300 {
        fake.add(0, None, Some(&json!({format!("f{index}"): index}).to_string()), index);
    }
    fake.add_bytes("k", &frame(7, b"unknown schema"));
    let node = Node::start(&fake);
    node.find("").await;
    let located = locate(&node, "f7:7").await;
    assert_eq!(located.total, 1);
    assert!(located.warnings[0].contains("offset 300 to 300"), "{:?}", located.warnings);
    let located = locate(&node, "f299:299").await;
    assert!(
        matches!(&located.coverage[&0], Coverage::Unavailable(why) if why.contains("f299")),
        "{located:?}"
    );
    assert_eq!(located.total, 0);
    assert_eq!(node.run_search(query("f299:>5")).await.problem_codes, ["field_not_indexed"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_earlier_version_still_responds_and_is_reported() {
    let (one, two) = two_nodes();
    one.find("").await;
    one.fake.has_earlier_peers.store(true, Ordering::SeqCst);
    assert_eq!(one.find("key:k1").await, [(1, 0)]);
    let response = one.run_search(query("n:>=0")).await;
    assert_eq!((response.count, response.problem_codes), (30, vec!["earlier_version".to_owned()]));
    assert!(matches!(locate(&one, "n:>=0").await.coverage[&1], Coverage::Unavailable(_)));

    // Between current versions, a problem keeps its code.
    one.fake.add(0, None, Some(r#"{"n": 0.12345678901234567890}"#), 1);
    let counted = two.run_search(SearchRequest { terms: vec!["n".to_owned()], ..query("") }).await;
    assert_eq!(counted.problem_codes, ["numbers_rounded"]);
}
