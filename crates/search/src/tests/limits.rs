//! A limit drops only the end of the results, and is reported by name.

use std::sync::atomic::Ordering;

use super::*;
use crate::model::Sort;

/// Returns a value of this many bytes.
fn large(number: i64, bytes: usize) -> String {
    let pad = "x".repeat(bytes);
    json!({"n": number, "pad": pad}).to_string()
}

fn places(response: &SearchResponse) -> Vec<(u32, i64)> {
    response.hits.iter().map(|hit| (hit.record.partition, hit.record.offset)).collect()
}

/// Returns the hits and problems of every page of a search.
async fn pages(node: &Node, mut request: SearchRequest) -> (Vec<(u32, i64)>, Vec<String>) {
    let (mut all, mut problems) = (Vec::new(), Vec::new());
    loop {
        let response = node.search.search("logs", request.clone()).await.unwrap();
        all.extend(places(&response));
        problems.extend(response.problems);
        match response.next {
            Some(next) => request.cursor = Some(next),
            None => return (all, problems),
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_newest_of_large_records_are_served() {
    let fake = Fake::new(1, "pad:none");
    for index in 0..25 {
        fake.add(0, Some("k"), Some(&large(index, 1_000_000)), 1000 + index);
    }
    let node = Node::start(&fake);
    assert_eq!(node.run_search(SearchRequest { limit: Some(0), ..query("") }).await.count, 25);
    let response = node.run_search(query("")).await;
    let newest: Vec<(u32, i64)> = (5..25).rev().map(|offset| (0, offset)).collect();
    assert_eq!((places(&response), response.partial), (newest, false), "{:?}", response.problems);
    let (all, problems) = pages(&node, query("")).await;
    assert_eq!((all.len(), problems), (25, Vec::new()));
    let latest = node.search.latest("logs", "k", false).await.unwrap();
    assert_eq!((latest.record.offset, latest.partial), (24, false));
}

#[tokio::test(flavor = "multi_thread")]
async fn an_oversized_response_reports_the_limit() {
    let fake = Fake::new(3, "pad:none");
    for index in 0..60_i64 {
        fake.add((index % 3) as i32, None, Some(&large(index, 200_000)), 1000 + index);
    }
    let dir = Arc::new(tempfile::tempdir().unwrap());
    let node = Node::start_with(&fake, dir, |options| options.max_response_bytes = 1 << 20);
    node.run_search(SearchRequest { limit: Some(0), ..query("") }).await;
    for sort in [Sort::Newest, Sort::Oldest, Sort::Score] {
        let request = SearchRequest { limit: Some(50), sort, ..query("") };
        let response = node.search.search("logs", request.clone()).await.unwrap();
        assert_eq!((response.count, response.hits.len(), response.partial), (60, 5, true), "{sort:?}");
        assert!(response.problems[0].contains("search.response.max.bytes"), "{:?}", response.problems);
        let (mut all, _) = pages(&node, request).await;
        if sort != Sort::Score {
            let in_order: Vec<(u32, i64)> = (0..60).map(|index| ((index % 3) as u32, index / 3)).collect();
            let expected = if sort == Sort::Oldest { in_order } else { in_order.into_iter().rev().collect() };
            assert_eq!(all, expected, "{sort:?}");
        }
        all.sort_unstable();
        all.dedup();
        assert_eq!(all.len(), 60, "{sort:?}");
    }
    // A full page reports no problem.
    let full = node.search.search("logs", SearchRequest { limit: Some(4), ..query("") }).await.unwrap();
    assert_eq!((full.hits.len(), full.partial), (4, false));
}

#[tokio::test(flavor = "multi_thread")]
async fn several_nodes_lose_nothing_between_them() {
    // Each partition is on its own node. Together they exceed the size of several responses.
    let replicas: Vec<Vec<i32>> = (1..=6).map(|node| vec![node]).collect();
    let fakes: Vec<Arc<Fake>> =
        (1..=6).map(|node| Fake::of_node(node, replicas.clone(), "pad:none")).collect();
    for index in 0..72_i64 {
        let value = large(index, 900_000);
        let partition = (index % 6) as i32;
        // The other nodes' partitions are not read here.
        fakes[partition as usize].add(partition, None, Some(&value), 1000 + index);
    }
    let nodes: Vec<Node> = fakes.iter().map(Node::start).collect();
    for (index, fake) in fakes.iter().enumerate() {
        for (other, node) in nodes.iter().enumerate().filter(|(other, _)| *other != index) {
            fake.connect(other as i32 + 1, Some(&node.search));
        }
    }
    nodes[0].until(&SearchRequest { limit: Some(0), ..query("") }, |response| response.count == 72).await;
    let (all, _) = pages(&nodes[0], SearchRequest { limit: Some(100), ..query("") }).await;
    let expected: Vec<(u32, i64)> = (0..72).rev().map(|index| ((index % 6) as u32, index / 6)).collect();
    assert_eq!(all, expected);
}

#[tokio::test(flavor = "multi_thread")]
async fn only_the_first_of_very_many_headers_are_returned() {
    let fake = Fake::new(1, "");
    let names: Vec<String> = (0..=10_000).map(|number| format!("{number:05}")).collect();
    let headers: Vec<(&[u8], Option<&[u8]>)> = names.iter().map(|name| (name.as_bytes(), None)).collect();
    fake.add_with(0, None, Some("many"), 1, &headers);
    let node = Node::start(&fake);
    let shown = node.run_search(query("many")).await.hits.remove(0).record.headers;
    assert_eq!(shown.len(), 10_000);
    assert_eq!(shown.keys().next_back().map(String::as_str), Some("09999"));
}

#[tokio::test(flavor = "multi_thread")]
async fn one_large_batch_is_read_from_its_end() {
    let fake = Fake::new(1, "pad:none");
    let values: Vec<String> = (0..400).map(|index| large(index, 100_000)).collect();
    fake.add_batch(0, Some("k"), &values, 1000);
    let dir = Arc::new(tempfile::tempdir().unwrap());
    let node = Node::start_with(&fake, dir, |options| options.max_decompressed = 64 << 20);
    node.run_search(SearchRequest { limit: Some(0), ..query("") }).await;
    let response = node.run_search(SearchRequest { limit: Some(200), ..query("") }).await;
    let newest: Vec<(u32, i64)> = (200..400).rev().map(|offset| (0, offset)).collect();
    assert_eq!((places(&response), response.partial), (newest, false), "{:?}", response.problems);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_latest_of_a_key_is_the_latest_of_all_partitions() {
    let fake = Fake::new(3, "pad:none");
    for index in 0..300 {
        fake.add(0, Some("k"), Some(&large(index, 50_000)), 1000 + index);
    }
    // A newer record, at a lower offset than hundreds of others.
    fake.add(2, Some("k"), Some("newest"), 5000);
    let node = Node::start(&fake);
    node.run_search(SearchRequest { limit: Some(0), ..query("") }).await;
    let latest = node.search.latest("logs", "k", false).await.unwrap();
    assert_eq!((latest.record.partition, latest.record.value, latest.partial), (2, json!("newest"), false));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_read_timeout_is_reported() {
    let fake = Fake::new(1, "pad:none");
    for index in 0..40 {
        fake.add(0, None, Some(&large(index, 400_000)), 1000 + index);
    }
    let dir = Arc::new(tempfile::tempdir().unwrap());
    let node = Node::start_with(&fake, dir, |options| options.timeout_ms = 500);
    node.run_search(SearchRequest { limit: Some(0), ..query("") }).await;
    fake.slow_ms.store(100, Ordering::SeqCst);
    let response = node.search.search("logs", SearchRequest { limit: Some(40), ..query("") }).await.unwrap();
    assert!(response.partial && response.next.is_some(), "{} hits", response.hits.len());
    assert!(response.problems[0].contains("search.timeout.ms"), "{:?}", response.problems);
    // The response has the beginning of the result.
    let newest: Vec<(u32, i64)> = (0..40).rev().take(response.hits.len()).map(|offset| (0, offset)).collect();
    assert_eq!(places(&response), newest);
}

#[tokio::test(flavor = "multi_thread")]
async fn decompression_failures_are_reported() {
    let fake = Fake::new(1, "pad:none");
    fake.add(0, None, Some("small"), 1);
    fake.add_batch(0, None, &[large(1, 1_500_000), "hidden".to_owned()], 2);
    fake.add(0, None, Some("small"), 3);
    let node = Node::start(&fake);
    let response = node.run_search(query("")).await;
    assert_eq!((response.count, response.partial), (2, true));
    assert!(response.problems[0].contains("max.decompressed.bytes"), "{:?}", response.problems);
    // Once the batch has left the log, nothing is missing.
    fake.delete_before(0, 3);
    let response = node.run_search(query("")).await;
    assert_eq!((response.count, response.partial), (1, false), "{:?}", response.problems);
}

#[tokio::test(flavor = "multi_thread")]
async fn deleted_records_are_not_hits() {
    let fake = Fake::new(1, "pad:none");
    for index in 0..500 {
        fake.add(0, None, Some(&json!({"n": index}).to_string()), 1000 + index);
    }
    let node = Node::start(&fake);
    assert_eq!(node.find("").await.len(), 500);
    let gone: Vec<i64> = (0..500).filter(|offset| offset % 3 == 0).collect();
    fake.compact(0, &gone);
    // This holds whether or not the index was pruned yet.
    let (all, problems) = pages(&node, SearchRequest { limit: Some(100), ..query("") }).await;
    let expected: Vec<(u32, i64)> = (0..500).rev().filter(|at| at % 3 != 0).map(|at| (0, at)).collect();
    assert_eq!((all, problems), (expected, Vec::new()));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_lost_its_replica_does_not_count_as_searched() {
    let replicas = vec![vec![1, 2]];
    let (first, second) = (Fake::of_node(1, replicas.clone(), ""), Fake::of_node(2, replicas, ""));
    for fake in [&first, &second] {
        fake.add(0, None, Some("a"), 1);
    }
    let (one, two) = (Node::start(&first), Node::start(&second));
    first.connect(2, Some(&two.search));
    assert_eq!(one.run_search(query("a")).await.count, 1);
    assert_eq!(two.run_search(query("a")).await.count, 1);
    // The node's replica is gone, but the metadata has not propagated yet.
    first.drop_replicas();
    let response = one.search.search("logs", query("a")).await.unwrap();
    assert_eq!((response.count, response.partial), (1, false), "{:?}", response.problems);
    first.connect(2, None);
    let response = one.search.search("logs", query("a")).await.unwrap();
    assert_eq!((response.count, response.partial), (0, true));
    assert!(response.problems[0].contains("partition 0 was not searched"), "{:?}", response.problems);
}

/// Starts a node with eight records of this value and a response limit of 64 KiB.
async fn with_small_responses(value: &Value) -> Node {
    let fake = Fake::new(1, "");
    for at in 0..8 {
        fake.add(0, None, Some(&value.to_string()), 1000 + at);
    }
    let dir = Arc::new(tempfile::tempdir().unwrap());
    let node = Node::start_with(&fake, dir, |options| options.max_response_bytes = 64 << 10);
    node.run_search(SearchRequest { limit: Some(0), ..query("") }).await;
    node
}

#[tokio::test(flavor = "multi_thread")]
async fn small_json_values_count_for_the_memory_that_they_take() {
    let node = with_small_responses(&json!({ "list": vec![0; 2_000] })).await;
    let response = node.search.search("logs", query("")).await.unwrap();
    assert_eq!((response.hits.len(), response.partial), (4, true));
}

#[tokio::test(flavor = "multi_thread")]
async fn highlights_and_multi_searches_have_a_bounded_size() {
    let node = with_small_responses(&json!({ "text": "a ".repeat(2_000) })).await;
    let tags = ["x".repeat(256)];
    let highlight =
        json!({ "fields": { "*": {} }, "pre_tags": tags, "post_tags": tags, "number_of_fragments": 0 });
    let body = json!({ "query": { "match": { "text": "a" } }, "highlight": highlight });
    let rejection = node.search.es_search("logs", &body, &json!({})).await.unwrap_err();
    assert!(rejection.status == 429 && rejection.reason.contains("highlights"), "{}", rejection.reason);

    let searches = "{}\n{}\n".repeat(8);
    let found = node.search.es_msearch("logs", searches.as_bytes(), &json!({})).await.unwrap();
    let status = |at: usize| found["responses"][at]["status"].clone();
    assert_eq!([0, 1, 7].map(status), [200, 200, 429]);
}
