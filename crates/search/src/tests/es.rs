//! Requests of Elasticsearch clients, and their responses.

use super::*;
use crate::es::{EsRejection, parameters};

/// Runs a search once everything is indexed.
async fn run_search(node: &Node, index: &str, body: Value, url: &str) -> Value {
    match try_es_search(node, index, body.clone(), url).await {
        Ok(found) => found,
        Err(rejection) => panic!("{body} {url}: {}", rejection.reason),
    }
}

async fn try_es_search(node: &Node, index: &str, body: Value, url: &str) -> Result<Value, EsRejection> {
    node.search.es_search(index, &body, &parameters(url)?).await
}

async fn ready(fake: &Arc<Fake>) -> Node {
    let node = Node::start(fake);
    node.run_search(query("")).await;
    node
}

fn ids(found: &Value) -> Vec<&str> {
    found["hits"]["hits"].as_array().unwrap().iter().map(|hit| hit["_id"].as_str().unwrap()).collect()
}

fn total(found: &Value) -> u64 {
    found["hits"]["total"]["value"].as_u64().unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_search_body_returns_hits() {
    let node = ready(&with_sample()).await;
    let body = json!({
        "query": {"bool": {"filter": [{"range": {"@timestamp": {"gte": 1_000_000, "lte": 1_003_000}}}],
                           "must": [{"match": {"level": "error"}}]}},
        "sort": [{"@timestamp": {"order": "desc"}}],
        "size": 1,
        "aggs": {"per": {"date_histogram": {"field": "@timestamp", "fixed_interval": "1s", "min_doc_count": 1},
                         "aggs": {"levels": {"terms": {"field": "level"}}}}},
    });
    let found = run_search(&node, "logs", body, "").await;
    assert_eq!((total(&found), ids(&found)), (2, vec!["0-2"]));
    assert_eq!(found["hits"]["hits"][0]["_source"]["msg"], "disk full");
    assert_eq!(found["hits"]["hits"][0]["_score"], Value::Null);
    let buckets = found["aggregations"]["per"]["buckets"].as_array().unwrap();
    assert_eq!(buckets.len(), 2, "{buckets:?}");
    assert_eq!(buckets[0]["key"], 1_000_000);
    assert_eq!(buckets[0]["key_as_string"], "1970-01-01T00:16:40.000Z");
    assert_eq!(buckets[0]["levels"]["buckets"][0]["doc_count"], 1);
    let after = found["hits"]["hits"][0]["sort"].clone();
    let next = json!({"query": {"term": {"level": "error"}}, "sort": [{"@timestamp": "desc"}], "search_after": after});
    assert_eq!(ids(&run_search(&node, "logs", next, "").await), ["0-0"]);
    // Only a timestamp, as clients may send.
    let next = json!({"sort": [{"@timestamp": "asc"}], "search_after": [1_002_000]});
    assert_eq!(ids(&run_search(&node, "logs", next, "").await), ["1-0", "1-1"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn url_parameters_apply() {
    let node = ready(&with_sample()).await;
    for (url, expected) in [
        ("q=level:error", 2),
        ("q=level%3Aerror+level%3Awarn", 3),
        ("q=level%3Aerror+level%3Awarn&default_operator=AND", 0),
        ("q=error&df=level", 2),
        ("q=level:err*", 2),
        ("q=_exists_:tags", 1),
        ("q=nothing", 0),
        ("q=", 0),
    ] {
        assert_eq!(total(&run_search(&node, "logs", json!({}), url).await), expected, "{url}");
    }
    // The URL takes precedence over the body.
    let body = json!({"query": {"match_all": {}}, "size": 5, "sort": "@timestamp"});
    let found = run_search(&node, "logs", body, "q=level:error&size=1&sort=@timestamp:desc").await;
    assert_eq!((total(&found), ids(&found)), (2, vec!["0-2"]));
    let found =
        run_search(&node, "logs", json!({}), "sort=@timestamp:asc&from=3&size=1&_source=tags,city&pretty")
            .await;
    assert_eq!(ids(&found), ["1-0"]);
    let found = run_search(&node, "logs", json!({}), "rest_total_hits_as_int=true&size=0").await;
    assert_eq!(found["hits"]["total"], 5);
}

#[tokio::test(flavor = "multi_thread")]
async fn unsupported_options_are_rejected_by_name() {
    let node = ready(&with_sample()).await;
    let in_body = |body| (body, "");
    let in_url = |url| (json!({}), url);
    let within = |query| in_body(json!({"query": query}));
    let aggs = |one| in_body(json!({"aggs": {"a": one}}));
    for ((body, url), name) in [
        (in_url("scroll=1m"), "scroll"),
        (in_url("qq=a"), "qq"),
        (in_url("routing=a"), "routing"),
        (in_url("filter_path=hits"), "filter_path"),
        (in_url("search_type=dfs_query_then_fetch"), "search_type"),
        (in_url("size=ten"), "size"),
        (in_url("size=1&size=2"), "size"),
        (in_url("q=level:/err.*/"), "regular expression"),
        (in_body(json!({"match": {"a": 1}})), "match"),
        (in_body(json!({"post_filter": {"match_all": {}}})), "post_filter"),
        (in_body(json!({"sort": [{"level": "asc"}]})), "sort.level"),
        (in_body(json!({"sort": [{"@timestamp": "asc"}, {"level": "asc"}]})), "sort.level"),
        (in_body(json!({"sort": [{"@timestamp": {"order": "asc", "nested": {}}}]})), "nested"),
        (in_body(json!({"explain": true})), "explain"),
        (in_body(json!({"from": 9_995, "size": 10})), "search_after"),
        (in_body(json!({"search_after": ["x"]})), "search_after"),
        (in_body(json!({"fields": [{"field": "a", "format": "#.0"}]})), "format"),
        (in_body(json!({"script_fields": {"a": {}}})), "script_fields"),
        (in_body(json!({"highlight": {"pre_tags": "a".repeat(300), "fields": {"a": {}}}})), "pre_tags"),
        (in_body(json!({"_source": vec!["a"; 1025]})), "_source"),
        (in_body(json!({"highlight": {"fields": vec![json!({"a": {}}); 1025]}})), "highlight.fields"),
        (within(json!({"regexp": {"a": "b"}})), "query.regexp"),
        (within(json!({"match": {"a": {"query": "b", "analyzer": "c"}}})), "analyzer"),
        (within(json!({"match": {"a": {"query": "b", "prefix_length": 1}}})), "prefix_length"),
        (within(json!({"term": {"a": {"value": "b", "_name": "c"}}})), "_name"),
        (within(json!({"term": {"_index": "logs"}})), "_index"),
        (within(json!({"terms": {"a": {"index": "b", "id": "c", "path": "d"}}})), "query.terms.a"),
        (within(json!({"bool": {"must": [], "might": []}})), "query.bool.might"),
        (within(json!({"range": {"@timestamp": {"gte": "soon"}}})), "query.range.@timestamp.gte"),
        (within(json!({"range": {"@timestamp": {"gte": "1.1.2026", "format": "d.M.yyyy"}}})), "format"),
        (within(json!({"range": {"@timestamp": {"gte": 1, "time_zone": "Europe/Bern"}}})), "time_zone"),
        (within(json!({"exists": {"field": "user.*"}})), "user.*"),
        (aggs(json!({"top_hits": {}})), "aggs.a.top_hits"),
        (aggs(json!({"terms": {"field": "level", "script": "x"}})), "script"),
        (aggs(json!({"terms": {"field": "level", "include": "e.*"}})), "include"),
        (aggs(json!({"date_histogram": {"field": "@timestamp", "calendar_interval": "month"}})), "month"),
        (
            aggs(json!({"date_histogram": {"field": "level", "fixed_interval": "1d"}})),
            "level has no RFC 3339 timestamps",
        ),
        (aggs(json!({"avg": {"field": "level"}})), "level has no numbers"),
        (
            aggs(json!({"terms": {"field": "level"}, "aggs": {"b": {"filter": {"match_all": {}}}}})),
            "at the top",
        ),
        (
            aggs(json!({"date_histogram": {"field": "@timestamp", "fixed_interval": "1ms",
                        "extended_bounds": {"min": 0, "max": 1_000_000}}})),
            "extended_bounds",
        ),
    ] {
        let rejection =
            try_es_search(&node, "logs", body.clone(), url).await.expect_err(&format!("{body} {url}"));
        assert_eq!(rejection.status, 400, "{body} {url}: {}", rejection.reason);
        assert!(rejection.reason.contains(name), "{body} {url}: {}", rejection.reason);
    }
    let rejection = try_es_search(&node, "nothing", json!({}), "").await.unwrap_err();
    assert_eq!((rejection.status, rejection.kind), (404, "index_not_found_exception"));
}

#[tokio::test(flavor = "multi_thread")]
async fn paging_reaches_the_last_hit() {
    let fake = Fake::new(2, "pad:none");
    for index in 0..50_i64 {
        let value = json!({"n": index, "pad": "x".repeat(900_000)}).to_string();
        fake.add((index % 2) as i32, None, Some(&value), 1000 + index);
    }
    let node = Node::start(&fake);
    node.run_search(SearchRequest { limit: Some(0), ..query("") }).await;
    // Both paging methods return as many hits as `total` reports.
    for is_after in [false, true] {
        let (mut seen, mut body) = (Vec::new(), json!({"size": 7, "sort": [{"@timestamp": "desc"}, "_doc"]}));
        loop {
            let found = run_search(&node, "logs", body.clone(), "").await;
            assert_eq!(total(&found), 50);
            let hits = found["hits"]["hits"].as_array().unwrap().clone();
            seen.extend(hits.iter().map(|hit| hit["_source"]["n"].as_i64().unwrap()));
            let Some(last) = hits.last() else { break };
            if is_after {
                body["search_after"] = last["sort"].clone();
            } else {
                body["from"] = json!(seen.len());
            }
        }
        assert_eq!(seen, (0..50).rev().collect::<Vec<i64>>(), "search_after: {is_after}");
    }
    // An incomplete page is rejected, not truncated.
    let rejection = try_es_search(&node, "logs", json!({"size": 50}), "").await.unwrap_err();
    assert!(
        rejection.status == 429 && rejection.reason.contains("search.response.max.bytes"),
        "{}",
        rejection.reason
    );
    let found = run_search(&node, "logs", json!({"size": 50, "_source": false}), "").await;
    assert_eq!(ids(&found).len(), 50);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_date_covers_the_whole_day() {
    let fake = Fake::new(1, "");
    let hour = 3_600_000;
    let begin = crate::time::parse("2026-12-18", 0).unwrap().start_ms;
    for index in 0..72 {
        let at = begin + index * hour + 1_800_000;
        let time = crate::es::iso_text(at);
        fake.add(0, None, Some(&json!({"at": time, "n": index}).to_string()), at);
    }
    let node = ready(&fake).await;
    let count = async |field: &str, range: Value| {
        total(&run_search(&node, "logs", json!({"query": {"range": {field: range}}}), "").await)
    };
    for field in ["@timestamp", "at"] {
        for (range, expected) in [
            (json!({"lte": "2026-12-19"}), 48),
            (json!({"lt": "2026-12-19"}), 24),
            (json!({"gt": "2026-12-19"}), 24),
            (json!({"gte": "2026-12-19", "lte": "2026-12-19"}), 24),
            (json!({"gte": "2026-12-19||/d", "lte": "2026-12-19||/d"}), 24),
            (json!({"gte": "2026-12-19||-1d/d", "lt": "2026-12-19T12||/h"}), 36),
            (json!({"gte": "2026-12", "lte": "2026"}), 72),
            (json!({"gte": "2026-12-19", "time_zone": "+02:00"}), 50),
            (json!({"gte": "19/12/2026", "format": "dd/MM/yyyy||yyyy"}), 48),
            (json!({"gte": begin + 24 * hour, "lt": begin + 48 * hour, "format": "epoch_millis"}), 24),
            (json!({"from": "2026-12-19", "to": "2026-12-20", "include_upper": false}), 24),
        ] {
            assert_eq!(count(field, range.clone()).await, expected, "{field} {range}");
        }
        let text =
            json!({"query": {"query_string": {"query": format!("{field}:[2026-12-18 TO 2026-12-19]")}}});
        assert_eq!(total(&run_search(&node, "logs", text, "").await), 48, "{field}");
    }
    assert_eq!(node.find("at:[2026-12-18 TO 2026-12-19]").await.len(), 48);
    assert_eq!(node.find("at:>2026-12-18").await.len(), 48);
    // Weeks start on Monday, and days at midnight in their zone.
    let per = async |options: Value| {
        let mut options = options;
        options["field"] = json!("@timestamp");
        let body = json!({"size": 0, "aggs": {"a": {"date_histogram": options}}});
        let found = run_search(&node, "logs", body, "").await;
        let buckets = found["aggregations"]["a"]["buckets"].as_array().unwrap().clone();
        let bucket = |bucket: &Value| {
            (bucket["key_as_string"].as_str().unwrap().to_owned(), bucket["doc_count"].as_u64().unwrap())
        };
        buckets.iter().map(bucket).collect::<Vec<_>>()
    };
    let named = |buckets: &[(&str, u64)]| {
        buckets.iter().map(|(name, count)| ((*name).to_owned(), *count)).collect::<Vec<_>>()
    };
    let weeks = per(json!({"calendar_interval": "week", "format": "yyyy-MM-dd"})).await;
    assert_eq!(weeks, named(&[("2026-12-14", 72)]));
    let days = per(json!({"calendar_interval": "1d", "time_zone": "+02:00", "format": "yyyy-MM-dd"})).await;
    assert_eq!(days, named(&[("2026-12-18", 22), ("2026-12-19", 24), ("2026-12-20", 24), ("2026-12-21", 2)]));
    let days = per(
        json!({"fixed_interval": "1d", "offset": "+6h", "format": "epoch_second", "order": {"_key": "desc"}}),
    )
    .await;
    assert_eq!(days.iter().map(|day| day.1).collect::<Vec<_>>(), [18, 24, 24, 6]);
    // Empty buckets are returned even without hits.
    let bounds = json!({"min": "2026-12-01", "max": "2026-12-03"});
    let body = json!({"size": 0, "query": {"match_none": {}}, "aggs": {"a": {"date_histogram": {
        "field": "@timestamp", "fixed_interval": "1d", "min_doc_count": 0, "extended_bounds": bounds, "format": "epoch_millis"}}}});
    let found = run_search(&node, "logs", body, "").await;
    let keys: Vec<&Value> = found["aggregations"]["a"]["buckets"]
        .as_array()
        .unwrap()
        .iter()
        .map(|bucket| &bucket["key"])
        .collect();
    assert_eq!(keys, [1_796_083_200_000_i64, 1_796_169_600_000, 1_796_256_000_000]);
}

#[tokio::test(flavor = "multi_thread")]
async fn too_many_empty_buckets_are_rejected() {
    let fake = Fake::new(1, "");
    // The byte count of this many buckets just overflows 64 bits.
    for number in [0, 384_307_168_202_282_368_i64] {
        fake.add(0, None, Some(&json!({"n": number}).to_string()), 1);
    }
    let node = ready(&fake).await;
    let per = |step: f64| json!({"size": 0, "aggs": {"a": {"histogram": {"field": "n", "interval": step}}}});
    let rejection = try_es_search(&node, "logs", per(1.0), "").await.unwrap_err();
    assert!(rejection.status == 429 && rejection.reason.contains("search.memory"), "{}", rejection.reason);
    let found = run_search(&node, "logs", per(1e17), "").await;
    let buckets = found["aggregations"]["a"]["buckets"].as_array().unwrap();
    let counts: Vec<&Value> = buckets.iter().map(|bucket| &bucket["doc_count"]).collect();
    assert_eq!(counts, [1_i64, 0, 0, 1]);
}

#[tokio::test(flavor = "multi_thread")]
async fn hits_are_sorted_by_score_by_default() {
    let fake = Fake::new(1, "");
    fake.add(0, None, Some("{\"m\":\"a disk is a disk, and that is all there is to a disk\"}"), 1);
    for index in 0..20 {
        let text =
            format!("{{\"m\":\"there was a disk once, and it was one of many things number {index}\"}}");
        fake.add(0, None, Some(&text), 2 + index);
    }
    let node = ready(&fake).await;
    let found = run_search(&node, "logs", json!({"query": {"match": {"m": "disk"}}, "size": 1}), "").await;
    assert_eq!(ids(&found), ["0-0"]);
    let best = &found["hits"]["hits"][0];
    assert!(best["_score"].as_f64().unwrap() > 0.0 && best.get("sort").is_none(), "{best}");
    assert_eq!(found["hits"]["max_score"], best["_score"]);
    // A filter adds nothing to the score, and a constant query adds the same for all.
    let filtered = json!({"query": {"bool": {"filter": {"match": {"m": "disk"}}, "should": {"match": {"m": "7"}}}}, "size": 1});
    assert_eq!(ids(&run_search(&node, "logs", filtered, "").await), ["0-8"]);
    let constant =
        json!({"query": {"constant_score": {"filter": {"match": {"m": "disk"}}, "boost": 3}}, "size": 1});
    assert_eq!(run_search(&node, "logs", constant, "").await["hits"]["max_score"], 3.0);
}

#[tokio::test(flavor = "multi_thread")]
async fn several_topics_are_searched_as_one() {
    let fake = Fake::new(1, "");
    let (metrics, other) = (fake.add_topic("logs-b", 2), fake.add_topic("other", 1));
    for index in 0..10_i64 {
        fake.add(0, None, Some(&json!({"n": index}).to_string()), 1000 + index);
        metrics.add((index % 2) as i32, None, Some(&json!({"n": index}).to_string()), 1000 + index);
        other.add(0, None, Some("{\"o\":1}"), 1);
    }
    let node = ready(&fake).await;
    let count = async |index: &str| {
        try_es_search(&node, index, json!({"size": 0}), "").await.map(|found| total(&found))
    };
    let began = Instant::now();
    while count("_all").await != Ok(30) && began.elapsed() < TIMEOUT {
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    for (index, expected) in
        [("", 30), ("*", 30), ("logs*", 20), ("logs,other", 20), ("*,-other", 20), ("x*", 0)]
    {
        assert_eq!(count(index).await, Ok(expected), "{index}");
    }
    assert_eq!(count("logs,nothing").await.unwrap_err().status, 404);
    let url = "ignore_unavailable=true";
    assert_eq!(total(&run_search(&node, "logs,nothing", json!({"size": 0}), url).await), 10);
    assert_eq!(
        try_es_search(&node, "x*", json!({}), "allow_no_indices=false").await.unwrap_err().status,
        404
    );
    // Several records have the same timestamp. None may be lost or repeated between pages.
    let (mut seen, mut after) = (Vec::new(), Value::Null);
    loop {
        let body = json!({"size": 3, "sort": "@timestamp", "search_after": after});
        let found = run_search(&node, "logs*", body, "").await;
        let Some(last) = found["hits"]["hits"].as_array().unwrap().last() else { break };
        after = last["sort"].clone();
        seen.extend(
            found["hits"]["hits"]
                .as_array()
                .unwrap()
                .iter()
                .map(|hit| format!("{}/{}", hit["_index"], hit["_id"])),
        );
    }
    assert_eq!(seen.len(), 20, "{seen:?}");
    seen.sort();
    seen.dedup();
    assert_eq!(seen.len(), 20);
    let body = json!({"size": 0, "aggs": {"n": {"terms": {"field": "n", "size": 3, "order": {"_key": "desc"}}}, "sum": {"sum": {"field": "n"}}}});
    let found = run_search(&node, "logs*", body, "").await;
    assert_eq!(found["aggregations"]["sum"]["value"], 90.0);
    assert_eq!(found["aggregations"]["n"]["buckets"][0], json!({"key": 9, "doc_count": 2}));
}

#[tokio::test(flavor = "multi_thread")]
async fn aggregations_have_the_shape_that_clients_know() {
    let node = ready(&with_sample()).await;
    let counted = async |aggs: Value, url: &str| {
        run_search(&node, "logs", json!({"size": 0, "aggs": aggs}), url).await["aggregations"].clone()
    };
    let found = counted(json!({"a": {"range": {"field": "ms", "ranges": [{"to": 50}, {"from": 50, "to": 400}, {"key": "slow", "from": 400}]}}}), "").await;
    assert_eq!(
        found["a"]["buckets"],
        json!([{"key": "*-50.0", "to": 50.0, "doc_count": 1}, {"key": "50.0-400.0", "from": 50.0, "to": 400.0, "doc_count": 1},
               {"key": "slow", "from": 400.0, "doc_count": 0}])
    );
    let found = counted(
        json!({"a": {"filters": {"filters": {"bad": {"match": {"level": "error"}}, "all": {"match_all": {}}}},
        "aggs": {"most": {"max": {"field": "ms"}}}}, "b": {"filter": {"term": {"city": "new york"}}}}),
        "typed_keys=true",
    )
    .await;
    assert_eq!(found["filters#a"]["buckets"]["bad"], json!({"doc_count": 2, "max#most": {"value": 250.0}}));
    assert_eq!(found["filters#a"]["buckets"]["all"]["doc_count"], 5);
    assert_eq!(found["filter#b"], json!({"doc_count": 1}));
    let found = counted(json!({"last": {"max": {"field": "@timestamp"}}, "at": {"min": {"field": "at"}}, "kinds": {"cardinality": {"field": "level"}},
        "ok": {"terms": {"field": "ok"}}, "no": {"terms": {"field": "nothing", "missing": "none"}}}), "").await;
    assert_eq!(found["last"], json!({"value": 1_004_000.0, "value_as_string": "1970-01-01T00:16:44.000Z"}));
    assert_eq!(found["at"]["value_as_string"], "2026-11-25T12:00:00.000Z");
    assert_eq!(found["kinds"], json!({"value": 4}));
    assert_eq!(found["ok"]["buckets"], json!([{"key": 0, "key_as_string": "false", "doc_count": 1}]));
    assert_eq!(found["no"]["buckets"], json!([{"key": "none", "doc_count": 5}]));
}

/// The requests of Grafana's data source: its health check, its fields, a graph, a list of log lines, and the
/// bars above it.
#[tokio::test(flavor = "multi_thread")]
async fn grafana_is_served() {
    let node = ready(&with_sample()).await;
    let health = node.search.es_health(&parameters("wait_for_status=yellow").unwrap()).await.unwrap();
    assert_eq!((health.0, health.1["status"].as_str()), (200, Some("green")));
    let caps = node
        .search
        .es_field_caps("logs", &json!({}), &parameters("fields=@timestamp").unwrap())
        .await
        .unwrap();
    assert_eq!(caps["fields"]["@timestamp"]["date"]["type"], "date");
    let mapping = node.search.es_mapping("logs", &json!({})).await.unwrap();
    assert_eq!(mapping["logs"]["mappings"]["properties"]["level"], json!({"type": "keyword"}));
    let filter = json!({"bool": {"filter": [
        {"range": {"@timestamp": {"format": "epoch_millis", "gte": 1_000_000, "lte": 1_004_000}}},
        {"query_string": {"analyze_wildcard": true, "query": "connection"}}]}});
    let histogram = json!({"field": "@timestamp", "fixed_interval": "1s", "min_doc_count": 0, "format": "epoch_millis",
                           "extended_bounds": {"min": 1_000_000, "max": 1_004_000}});
    let searches = [
        json!({"size": 0, "query": filter, "aggs": {"2": {"date_histogram": histogram, "aggs": {"1": {"avg": {"field": "ms"}}}}}}),
        json!({"size": 500, "query": filter, "sort": [{"@timestamp": {"order": "desc", "unmapped_type": "boolean"}}, {"_doc": {"order": "desc"}}],
               "script_fields": {}, "fields": [{"field": "@timestamp", "format": "strict_date_optional_time_nanos"}],
               "highlight": {"fields": {"*": {}}, "fragment_size": 2_147_483_647, "pre_tags": ["@HIGHLIGHT@"], "post_tags": ["@/HIGHLIGHT@"]}}),
        json!({"size": 0, "query": filter, "aggs": {"2": {"terms": {"field": "level", "size": 500, "order": {"_count": "desc"}, "min_doc_count": 0,
               "missing": "unknown"}, "aggs": {"3": {"date_histogram": histogram}}}}}),
    ];
    let header = json!({"ignore_unavailable": true, "index": "logs", "search_type": "query_then_fetch"});
    let lines: String = searches.iter().map(|search| format!("{header}\n{search}\n")).collect();
    let url = parameters("max_concurrent_shard_requests=5").unwrap();
    let found = node.search.es_msearch("", lines.as_bytes(), &url).await.unwrap();
    let [graph, lines, bars] = found["responses"].as_array().unwrap().as_slice() else { panic!("{found}") };
    let buckets = graph["aggregations"]["2"]["buckets"].as_array().unwrap_or_else(|| panic!("{graph}"));
    let counts: Vec<u64> = buckets.iter().map(|bucket| bucket["doc_count"].as_u64().unwrap()).collect();
    assert_eq!(counts, [1, 1, 0, 1, 0]);
    assert_eq!((&buckets[0]["1"]["value"], &buckets[2]["1"]["value"]), (&json!(250.0), &Value::Null));
    assert_eq!(ids(lines), ["1-0", "0-1", "0-0"]);
    let last = &lines["hits"]["hits"][2];
    assert_eq!(last["highlight"]["msg"], json!(["@HIGHLIGHT@connection@/HIGHLIGHT@ reset by peer"]));
    assert_eq!(last["fields"]["@timestamp"], json!(["1970-01-01T00:16:40.000000000Z"]));
    let levels: Vec<(&str, u64)> = bars["aggregations"]["2"]["buckets"]
        .as_array()
        .unwrap_or_else(|| panic!("{bars}"))
        .iter()
        .map(|bucket| (bucket["key"].as_str().unwrap(), bucket["doc_count"].as_u64().unwrap()))
        .filter(|(_, count)| *count > 0)
        .collect();
    assert_eq!(levels.len(), 3, "{levels:?}");
    assert!(levels.contains(&("unknown", 1)), "{levels:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn each_search_of_an_msearch_gets_a_response() {
    let node = ready(&with_sample()).await;
    let lines = b"\n{\"size\":0}\n{\"index\":\"nothing\"}\n{}\r\n{\"index\":[\"logs\"]}\n{\"size\":0,\"query\":{\"match\":{\"level\":\"error\"}}}\n{\"size\":1}\n{}";
    let found = node.search.es_msearch("logs", lines, &json!({})).await.unwrap();
    let found = found["responses"].as_array().unwrap();
    assert_eq!((total(&found[0]), &found[0]["status"]), (5, &json!(200)));
    assert_eq!(found[1]["error"]["root_cause"][0]["type"], "index_not_found_exception");
    assert_eq!(total(&found[2]), 2);
    assert_eq!(found[3]["hits"]["hits"].as_array().map(Vec::len), Some(1));
    assert_eq!(node.search.es_msearch("logs", b"{}", &json!({})).await.unwrap_err().status, 400);
    let count = async |body: Value, url: &str| {
        node.search.es_count("logs", &body, &parameters(url)?).await.map(|found| found["count"].clone())
    };
    assert_eq!(count(json!({}), "").await, Ok(json!(5)));
    assert_eq!(count(json!({"query": {"match": {"level": "error"}}}), "").await, Ok(json!(2)));
    assert_eq!(count(json!({}), "q=level:warn").await, Ok(json!(1)));
    assert!(count(json!({"size": 5}), "").await.is_err());
}

#[tokio::test(flavor = "multi_thread")]
async fn the_record_timestamp_takes_precedence_over_a_value_field() {
    let fake = Fake::new(1, "");
    fake.add(0, None, Some(r#"{"@timestamp":"2001-01-01T00:00:00Z"}"#), 1_000_000);
    let node = ready(&fake).await;
    for name in ["fields", "docvalue_fields"] {
        let body = json!({ name: [{"field": "@timestamp", "format": "epoch_millis"}] });
        let found = run_search(&node, "logs", body, "").await;
        let hit = &found["hits"]["hits"][0];
        assert_eq!(hit["fields"]["@timestamp"], json!(["1000000"]), "{name}");
        assert_eq!(hit["_source"]["@timestamp"], "2001-01-01T00:00:00Z", "{name}");
    }
}
