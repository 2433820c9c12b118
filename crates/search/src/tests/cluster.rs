//! Searches across several nodes.

use super::*;
use crate::shard::ReadStart;

/// Two nodes: partition 0 is on the first, 1 on the second, 2 on both.
pub(super) fn two_nodes() -> (Node, Node) {
    let replicas = vec![vec![1], vec![2], vec![2, 1]];
    let (first, second) = (Fake::of_node(1, replicas.clone(), ""), Fake::of_node(2, replicas, ""));
    for index in 0..30_i64 {
        let value = json!({"n": index, "word": format!("w{}", index % 3)}).to_string();
        let partition = (index % 3) as i32;
        for fake in [&first, &second] {
            fake.add(partition, Some(&format!("k{index}")), Some(&value), 1000 + index);
        }
    }
    let (one, two) = (Node::start(&first), Node::start(&second));
    first.connect(2, Some(&two.search));
    second.connect(1, Some(&one.search));
    (one, two)
}

#[tokio::test(flavor = "multi_thread")]
async fn every_node_finds_the_same() {
    let (one, two) = two_nodes();
    let request = SearchRequest {
        limit: Some(7),
        terms: vec!["word".to_owned()],
        histogram: Some("10ms".to_owned()),
        highlight: true,
        ..query("word:w* AND n:[3 TO 25]")
    };
    let mut responses = Vec::new();
    for node in [&one, &two] {
        let mut request = request.clone();
        let mut hits = Vec::new();
        loop {
            let response = node.run_search(request.clone()).await;
            assert_eq!((response.count, response.partial), (23, false), "{:?}", response.problems);
            hits.extend(response.hits.clone());
            match response.next {
                Some(ref next) => request.cursor = Some(next.clone()),
                None => {
                    responses.push((hits, response.terms, response.histogram));
                    break;
                }
            }
        }
    }
    assert_eq!(responses[0].0.len(), 23);
    assert_eq!(responses[0], responses[1]);
    for node in [&one, &two] {
        let latest = node.search.latest("logs", "k28", true).await.unwrap().record;
        assert_eq!((latest.timestamp, latest.base64.unwrap().key.as_deref()), (1028, Some("azI4")));
        let records =
            node.search.records("logs", 1, ReadStart::Offset(4), 3, usize::MAX, true).await.unwrap();
        let offsets: Vec<i64> = records.records.iter().map(|record| record.offset).collect();
        assert_eq!((offsets, records.next_offset), (vec![4, 5, 6], 7));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn unreachable_partitions_are_reported() {
    let (one, _two) = two_nodes();
    assert_eq!(one.run_search(query("")).await.count, 30);
    one.fake.connect(2, None);
    let response = one.search.search("logs", query("")).await.unwrap();
    assert_eq!((response.count, response.partial), (20, true));
    assert!(response.problems[0].contains("partition 1"), "{:?}", response.problems);
    // The partition that both nodes have is found on the remaining one.
    let searched: Vec<u32> = response.index.iter().map(|index| index.partition).collect();
    assert_eq!(searched, [0, 2]);
    assert_eq!(
        one.search
            .records("logs", 1, ReadStart::Start, 1, usize::MAX, false)
            .await
            .unwrap_err()
            .status()
            .as_u16(),
        503
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn an_out_of_sync_replica_is_searched_last() {
    let replicas = vec![vec![2, 1]];
    let (first, second) = (Fake::of_node(1, replicas.clone(), ""), Fake::of_node(2, replicas, ""));
    for fake in [&first, &second] {
        fake.change(|topic| topic.in_sync = vec![1]);
    }
    for index in 0..10 {
        second.add(0, None, Some("a"), index);
        if index < 3 {
            first.add(0, None, Some("a"), index);
        }
    }
    let (one, two) = (Node::start(&first), Node::start(&second));
    first.connect(2, Some(&two.search));
    assert_eq!(two.run_search(query("a")).await.count, 10);
    let response = one.run_search(query("a")).await;
    assert_eq!((response.count, response.partial), (10, false), "{:?}", response.problems);
    first.connect(2, None);
    let response = one.until(&query("a"), |response| response.count == 3).await;
    assert_eq!((response.count, response.partial), (3, true));
    assert!(response.problems[0].contains("out of sync"), "{:?}", response.problems);
}
