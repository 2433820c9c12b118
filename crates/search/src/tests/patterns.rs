//! Text within words.

use super::*;
use crate::with_wildcards;

async fn node() -> Node {
    let fake = Fake::new(1, "status:keyword");
    let values = [
        r#"{"level":"error","msg":"java.net.SocketTimeoutException at db.example.com after retry","id":1047110}"#.to_owned(),
        r#"{"level":"warn","msg":"Timeout","status":"成功"}"#.to_owned(),
        r#"{"level":"error","msg":"订单支付失败请重试","status":"不成功"}"#.to_owned(),
        format!("{}失败 ΟΔΟΣ a*b", "长".repeat(200)),
    ];
    for (at, value) in values.iter().enumerate() {
        fake.add(0, Some(&format!("Order{at}订单")), Some(value), 1_000 * at as i64);
    }
    let node = Node::start(&fake);
    node.find("").await;
    node
}

#[tokio::test(flavor = "multi_thread")]
async fn patterns_and_unspaced_text_match_within_words() {
    let node = node().await;
    for (text, offsets) in [
        ("Timeout", &[1][..]),
        ("*Timeout*", &[0, 1]),
        ("msg:**timeout** level:error", &[0]),
        ("level:error -*Timeout*", &[2]),
        ("level:warn OR *Exception", &[0, 1]),
        ("*Timeout", &[1]),
        (r"Socket*Exception *.example.com *tion\ at* id:*4711*", &[0]),
        ("Time*meout OR level:*Timeout* OR key:*order* OR key:订单", &[]),
        ("key:*der2*", &[2]),
        (r"*δος* *\**", &[3]),
        ("失败", &[2, 3]),
        ("msg:\"支付失败\"", &[2]),
        ("NOT 失败", &[0, 1]),
        ("status:成功", &[1]),
        ("status:*成功*", &[1, 2]),
    ] {
        assert_eq!(Vec::from_iter(node.find(text).await.into_iter().map(|hit| hit.1)), offsets, "{text}");
    }
    assert!(node.search.search("logs", query("offset:*1*")).await.is_err());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_scan_is_paged_counted_and_highlighted() {
    let node = node().await;
    let request = SearchRequest {
        limit: Some(1),
        highlight: true,
        terms: vec!["level".to_owned()],
        ..query("*timeout*")
    };
    let first = node.run_search(request.clone()).await;
    assert_eq!((first.count, first.hits[0].record.offset, first.terms["level"].values.len()), (2, 1, 2));
    let second = node.run_search(SearchRequest { cursor: first.next, ..request.clone() }).await;
    assert!(second.hits[0].highlights["msg"][0].contains("<em>SocketTimeoutException</em>"));
    assert_eq!(node.run_search(SearchRequest { since: Some("500".to_owned()), ..request }).await.count, 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_incomplete_scan_says_so() {
    let node = node().await;
    let request = node.search.plain(&node.fake.id(), crate::query::parse("*timeout*").unwrap());
    let request = crate::shard::ShardRequest { partitions: vec![0], timeout_ms: 0, ..request };
    let found =
        node.search.engine.as_ref().unwrap().search(&request, &chronik_http::MemoryLease::unlimited());
    assert_eq!(found.unwrap().problems, [crate::problem::Problem::scan_timed_out(0)]);
    node.fake.flip(0, 80);
    let found = node.run_search(query("*timeout*")).await;
    assert_eq!((found.count, found.problem_codes), (1, vec!["records_skipped".to_owned()]));
}

#[tokio::test(flavor = "multi_thread")]
async fn elasticsearch_queries_match_within_words() {
    let node = node().await;
    for (query, count) in [
        (json!({"wildcard": {"msg": "*Timeout*"}}), 2),
        (json!({"query_string": {"query": "*Timeout* 失败", "default_field": "msg"}}), 3),
        (json!({"simple_query_string": {"query": "*Timeout* | 失败"}}), 4),
        (json!({"match": {"msg": "失败"}}), 1),
        (json!({"match_phrase": {"msg": "失败"}}), 1),
        (json!({"multi_match": {"query": "失败"}}), 2),
        (json!({"term": {"msg": "失败"}}), 0),
    ] {
        let found = node.search.es_search("logs", &json!({ "query": query }), &json!({})).await.unwrap();
        assert_eq!(found["hits"]["total"]["value"], count, "{query}");
    }
}

#[test]
fn the_suggestion_widens_only_what_may_find_more() {
    for (typed, suggested) in [
        ("Timeout", Some("*Timeout*")),
        (
            "é msg:(Time* OR x^2) -debug id:42 offset:3",
            Some("*é* msg:(*Time* OR *x*^2) -debug id:42 offset:3"),
        ),
        ("*Timeout* 失败 ok:true a~ \"b c\"~1 NOT (d e)", None),
        ("", None),
    ] {
        assert_eq!(with_wildcards(typed).as_deref(), suggested);
    }
}
