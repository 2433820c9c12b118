//! Query results.

use super::*;
use crate::model::Sort;

#[tokio::test(flavor = "multi_thread")]
async fn queries_match_the_expected_records() {
    let fake = with_sample();
    let header: [(&[u8], Option<&[u8]>); 1] = [(b"trace", Some(b"abc-1"))];
    fake.add_with(1, Some("h"), Some("{}"), 1_005_000, &header);
    let node = Node::start(&fake);
    let cases: &[(&str, &[(u32, i64)])] = &[
        ("", &[(0, 0), (0, 1), (0, 2), (1, 0), (1, 1), (1, 2)]),
        ("level:error", &[(0, 0), (0, 2)]),
        ("level:error AND user.id:42", &[(0, 0)]),
        ("user.id:42", &[(0, 0), (1, 1)]),
        ("connection", &[(0, 0), (0, 1), (1, 0)]),
        ("\"connection reset\"", &[(0, 0)]),
        ("\"connection peer\"", &[]),
        ("\"connection by\"~1", &[(0, 0), (0, 1)]),
        ("msg:\"opened by peer\"", &[(0, 1)]),
        ("msg:open*", &[(0, 1)]),
        ("conection~", &[(0, 0), (0, 1), (1, 0)]),
        ("level:eror~1", &[(0, 0), (0, 2)]),
        ("ms:>100", &[(0, 0)]),
        ("ms:[12 TO 13]", &[(0, 1)]),
        ("ms:[12.5 TO 250]", &[(0, 0), (0, 1)]),
        ("ms:12.5", &[(0, 1)]),
        ("level:[e TO f]", &[(0, 0), (0, 2)]),
        ("at:>2026-11-25T11:00:00Z", &[(0, 2)]),
        ("at:\"2026-11-25T12:00:00Z\"", &[(0, 2)]),
        ("ok:false", &[(0, 2)]),
        ("tags:blue", &[(1, 1)]),
        ("city:\"new york\"", &[(1, 1)]),
        ("city:york", &[(1, 1)]),
        ("user:*", &[(0, 0), (0, 1), (1, 1)]),
        ("msg:*", &[(0, 0), (0, 1), (0, 2)]),
        ("ms:[* TO *]", &[(0, 0), (0, 1)]),
        ("msg:[* TO *]", &[(0, 0), (0, 1), (0, 2)]),
        ("key:[* TO *] AND partition:0", &[(0, 0), (0, 1), (0, 2)]),
        ("NOT level:*", &[(1, 0), (1, 2)]),
        ("connection -reset", &[(0, 1), (1, 0)]),
        ("level:(warn OR info)", &[(0, 1), (1, 1)]),
        ("key:order-1", &[(0, 0), (0, 2)]),
        ("key:order*", &[(0, 0), (0, 1), (0, 2)]),
        ("headers.trace:abc-1", &[(1, 2)]),
        ("partition:1 AND offset:[1 TO *]", &[(1, 1), (1, 2)]),
        ("timestamp:[1001000 TO 1003000]", &[(0, 1), (0, 2), (1, 0)]),
        ("nothing:here", &[]),
    ];
    for (q, expected) in cases {
        assert_eq!(node.find(q).await, *expected, "{q}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn greek_is_matched_case_insensitively() {
    let fake = Fake::new(1, "");
    for name in ["ΟΔΟΣ", "οδος"] {
        fake.add(0, None, Some(&format!("{{\"name\":\"{name}\"}}")), 1_000);
    }
    let node = Node::start(&fake);
    for q in ["name:ΟΔΟΣ", "name:οδος", "name:ΟΔΟΣ*"] {
        assert_eq!(node.find(q).await, [(0, 0), (0, 1)], "{q}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_minimum_integer_is_not_a_valid_time() {
    let fake = Fake::new(1, "at:date");
    for millis in [i64::MIN, 0] {
        fake.add(0, None, Some(&json!({"at": millis}).to_string()), 1);
    }
    let node = Node::start(&fake);
    assert_eq!(node.find("at:1970-01-01").await, [(0, 1)]);
}

#[tokio::test(flavor = "multi_thread")]
async fn pages_follow_each_other_in_every_order() {
    let fake = Fake::new(2, "");
    for index in 0..57_i64 {
        // Equal times, and times out of order.
        fake.add((index % 2) as i32, None, Some("{\"a\":\"x\"}"), 1000 + (index * 7) % 10);
    }
    let node = Node::start(&fake);
    for sort in [Sort::Newest, Sort::Oldest, Sort::Score] {
        let mut seen = Vec::new();
        let mut times = Vec::new();
        let mut request = SearchRequest { limit: Some(10), sort, ..query("a:x") };
        loop {
            let response = node.run_search(request.clone()).await;
            assert_eq!(response.count, 57);
            seen.extend(response.hits.iter().map(|hit| (hit.record.partition, hit.record.offset)));
            times.extend(response.hits.iter().map(|hit| hit.record.timestamp));
            match response.next {
                Some(next) => request.cursor = Some(next),
                None => break,
            }
        }
        match sort {
            Sort::Newest => assert!(times.is_sorted_by(|a, b| a >= b)),
            Sort::Oldest => assert!(times.is_sorted()),
            Sort::Score => {}
        }
        assert_eq!(seen.len(), 57, "{sort:?}");
        seen.sort_unstable();
        seen.dedup();
        assert_eq!(seen.len(), 57, "{sort:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn counts_and_highlights_come_with_hits() {
    let node = Node::start(&with_sample());
    let request = SearchRequest {
        histogram: Some("2s".to_owned()),
        terms: vec!["level".to_owned(), "user.id".to_owned()],
        highlight: true,
        ..query("level:* AND (connection OR disk)")
    };
    let response = node.run_search(request).await;
    let histogram: Vec<(i64, u64)> =
        response.histogram.iter().flatten().map(|bucket| (bucket.timestamp, bucket.count)).collect();
    assert_eq!(histogram, [(1_000_000, 2), (1_002_000, 1)]);
    let levels: Vec<(Value, u64)> =
        response.terms["level"].values.iter().map(|bucket| (bucket.value.clone(), bucket.count)).collect();
    assert_eq!(levels.iter().map(|level| level.1).sum::<u64>(), 3);
    assert!(levels.contains(&(json!("info"), 1)), "{levels:?}");
    assert_eq!(response.terms["user.id"].values.len(), 2);
    let newest = &response.hits[0];
    assert_eq!(newest.highlights["msg"], ["<em>disk</em> full"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn invalid_queries_are_rejected_with_their_position() {
    let node = Node::start(&with_sample());
    node.find("").await;
    let rejected = async |request: SearchRequest| {
        let error = node.search.search("logs", request).await.unwrap_err();
        (error.status().as_u16(), error.body().clone())
    };
    let (status, body) = rejected(query("level:(a OR")).await;
    assert_eq!((status, body.code.as_str(), body.position), (400, "bad_query", Some(11)));
    for request in [
        query("offset:[a TO 5]"),
        query("timestamp:>yesterday"),
        SearchRequest { limit: Some(5000), ..query("") },
        SearchRequest { since: Some("soon".to_owned()), ..query("") },
        SearchRequest { cursor: Some("x".to_owned()), ..query("") },
        SearchRequest { histogram: Some("often".to_owned()), ..query("") },
        SearchRequest { terms: vec!["key".to_owned()], ..query("") },
        SearchRequest { partitions: vec![9], ..query("") },
    ] {
        assert_eq!(rejected(request.clone()).await.0, 400, "{request:?}");
    }
    let error = node.search.search("other", query("")).await.unwrap_err();
    assert_eq!(error.status().as_u16(), 404);
    node.fake.change(|topic| topic.enabled = false);
    assert_eq!(rejected(query("")).await.0, 409);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_query_that_times_out_reports_it() {
    let fake = Fake::new(1, "");
    for index in 0..5000 {
        fake.add(0, None, Some("{\"a\":\"x\"}"), index);
    }
    let node = Node::start(&fake);
    node.run_search(query("")).await;
    let engine = node.search.engine.clone().unwrap();
    let topic = node.search.find_searched("logs").unwrap();
    let request = crate::shard::ShardRequest {
        partitions: vec![0],
        timeout_ms: 0,
        ..node.search.plain(&topic.id, crate::query::parse("a:x").unwrap())
    };
    let memory = chronik_http::MemoryLease::unlimited();
    let response =
        tokio::task::spawn_blocking(move || engine.search(&request, &memory)).await.unwrap().unwrap();
    assert_eq!(response.problems[0].kind, crate::problem::ProblemKind::TimedOut);
    assert!(response.count < 5000);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_latest_record_of_a_key_is_found() {
    let fake = with_sample();
    let long = "x".repeat(2000);
    fake.add(0, Some(&format!("{long}a")), Some("1"), 1);
    fake.add(0, Some(&format!("{long}b")), Some("2"), 2);
    let node = Node::start(&fake);
    node.find("").await;
    assert_eq!(node.search.latest("logs", "order-1", false).await.unwrap().record.offset, 2);
    let found = node.search.latest("logs", &format!("{long}a"), false).await.unwrap();
    assert_eq!(found.record.value, json!(1));
    assert_eq!(node.search.latest("logs", "order", false).await.unwrap_err().status().as_u16(), 404);
}
