//! Compares random queries on random records with a model that scans every record. Both must find the
//! same hits.
//!
//! A failure names its seed. `CHRONIK_SEARCH_SEED=N` in the environment runs only that one.

use std::ops::Bound;

use chronik_base::Random;

use super::*;
use crate::model::Sort;
use crate::query::{Ast, QueryTarget, parse};
use crate::time;

const SEEDS: std::ops::Range<u64> = 0..6;
const RECORDS: i64 = 150;
const QUERIES: usize = 250;
const BEGIN: i64 = 1_797_552_000_000;
const WORDS: [&str; 12] =
    ["disk", "full", "fall", "net", "reset", "by", "peer", "A", "connection", "connected", "Zürich", "x9"];

fn random_words(random: &mut Random, most: usize) -> String {
    let count = 1 + random.index(most);
    (0..count).map(|_| random.pick(&WORDS)).collect::<Vec<_>>().join(" ")
}

struct Doc {
    partition: i32,
    offset: i64,
    timestamp: i64,
    key: Option<String>,
    value: Option<String>,
}

fn record(random: &mut Random, index: i64) -> Doc {
    let mut fields = serde_json::Map::new();
    let mut put = |name: &str, value: Value| fields.insert(name.to_owned(), value);
    if random.index(3) > 0 {
        put("level", json!(random.pick(&["info", "error", "ERROR", "warn"])));
    }
    match random.index(6) {
        0 => {}
        1 => drop(put("n", json!(random.index(40) as f64 / 4.0))),
        2 => drop(put("n", json!(random.index(10).to_string()))),
        _ => drop(put("n", json!(random.index(10) as i64 - 3))),
    }
    if random.index(2) == 0 {
        put("msg", json!(random_words(random, 12)));
    }
    if random.index(3) == 0 {
        put("tags", json!([random.pick(&WORDS), random.pick(&WORDS), random.index(3)]));
    }
    if random.index(3) == 0 {
        put("user", json!({"id": random.index(5), "name": random_words(random, 2), "none": null}));
    }
    if random.index(4) == 0 {
        put("ok", json!(random.index(2) == 0));
    }
    if random.index(3) == 0 {
        put("at", json!(crate::es::iso_text(BEGIN + random.index(96) as i64 * 3_600_000)));
    }
    let value = match random.index(10) {
        0 => None,
        1 => Some(random_words(random, 6)),
        _ => Some(Value::Object(fields).to_string()),
    };
    Doc {
        partition: random.index(3) as i32,
        offset: 0,
        // Many records have the same timestamp.
        timestamp: BEGIN + (index * 7 % 40) * 3_600_000,
        key: (random.index(4) > 0).then(|| format!("k{}", random.index(12))),
        value,
    }
}

/// Generates a query in the text syntax.
fn typed(random: &mut Random, depth: usize) -> String {
    let field = random.pick(&[
        "level",
        "n",
        "msg",
        "tags",
        "user.id",
        "user.name",
        "user",
        "ok",
        "at",
        "none",
        "value",
    ]);
    let word = random.pick(&WORDS);
    let number = random.index(12) as i64 - 3;
    let day = ["2026-12-18", "2026-12-19T06", "2026-12-20", "2026-12-21T12:00:00Z"][random.index(4)];
    match random.index(if depth > 2 { 14 } else { 20 }) {
        0 => word.to_owned(),
        1 => format!("{field}:{word}"),
        2 => format!("{field}:{number}"),
        3 => format!("level:{}", random.pick(&["info", "Error", "warn", "none"])),
        4 => format!("\"{}\"", random_words(random, 3)),
        5 => format!("msg:\"{}\"", random_words(random, 2)),
        6 => format!("{field}:{}*", random.pick(&["d", "con", "CONN", "1", "e", "f"])),
        7 => format!("n:[{number} TO {}]", number + random.index(6) as i64),
        8 => format!(
            "{}:{}{}",
            random.pick(&["n", "user.id", "tags"]),
            random.pick(&[">", ">=", "<", "<="]),
            number.abs()
        ),
        9 => format!("{}:{}{day}", random.pick(&["at", "timestamp"]), random.pick(&[">", ">=", "<", "<="])),
        10 => format!("{field}:*"),
        11 => format!("key:k{}", random.index(14)),
        12 => format!("{}~1", random.pick(&["fill", "disc", "pear", "level"])),
        13 => format!("partition:{} AND offset:>{}", random.index(3), random.index(40)),
        14 | 15 => format!("({} OR {})", typed(random, depth + 1), typed(random, depth + 1)),
        16 | 17 => format!("({} AND {})", typed(random, depth + 1), typed(random, depth + 1)),
        18 => format!("(NOT {})", typed(random, depth + 1)),
        _ => format!("({} -{})", typed(random, depth + 1), typed(random, depth + 1)),
    }
}

fn tokens(text: &str) -> Vec<String> {
    let words = text.split(|c: char| !c.is_alphanumeric()).filter(|word| !word.is_empty());
    words.map(str::to_lowercase).collect()
}

/// A scalar value, indexed as docs/guides/search.md describes.
enum Leaf {
    /// The value, and its text.
    Number(f64, String),
    Bool(bool),
    Date(i64),
    /// As a keyword, and as full text.
    Text(Option<String>, Option<Vec<String>>),
}

fn leaves(value: &Value, path: &str, found: &mut Vec<(String, Leaf)>) {
    let leaf = match value {
        Value::Null => return,
        Value::Array(items) => return items.iter().for_each(|item| leaves(item, path, found)),
        Value::Object(entries) => {
            for (name, value) in entries {
                let path = if path.is_empty() { name.clone() } else { format!("{path}.{name}") };
                leaves(value, &path, found);
            }
            return;
        }
        Value::Number(number) => Leaf::Number(number.as_f64().unwrap(), number.to_string()),
        Value::Bool(value) => Leaf::Bool(*value),
        Value::String(text)
            if text.len() >= 20 && text.ends_with('Z') && text.as_bytes()[0].is_ascii_digit() =>
        {
            Leaf::Date(time::parse(text, 0).unwrap().start_ms)
        }
        Value::String(text) => {
            let has_space = text.contains(' ');
            let is_one = text.len() <= if has_space { 32 } else { 64 };
            Leaf::Text(is_one.then(|| text.to_lowercase()), (has_space || !is_one).then(|| tokens(text)))
        }
    };
    found.push((path.to_owned(), leaf));
}

fn has_phrase(words: &[String], phrase: &[String]) -> bool {
    !phrase.is_empty() && words.windows(phrase.len()).any(|window| window == phrase)
}

/// Returns the edit distance: substitutions, insertions, deletions and transpositions.
fn distance(one: &str, other: &str) -> usize {
    let (one, other): (Vec<char>, Vec<char>) = (one.chars().collect(), other.chars().collect());
    let mut table = vec![vec![0; other.len() + 1]; one.len() + 1];
    for i in 0..=one.len() {
        for j in 0..=other.len() {
            table[i][j] = if i == 0 || j == 0 {
                i + j
            } else {
                let change = table[i - 1][j - 1] + usize::from(one[i - 1] != other[j - 1]);
                let mut least = change.min(table[i - 1][j] + 1).min(table[i][j - 1] + 1);
                if i > 1 && j > 1 && one[i - 1] == other[j - 2] && one[i - 2] == other[j - 1] {
                    least = least.min(table[i - 2][j - 2] + 1);
                }
                least
            };
        }
    }
    table[one.len()][other.len()]
}

fn within<T: PartialOrd>(value: T, from: Bound<T>, to: Bound<T>) -> bool {
    (match from {
        Bound::Included(from) => value >= from,
        Bound::Excluded(from) => value > from,
        Bound::Unbounded => true,
    }) && match to {
        Bound::Included(to) => value <= to,
        Bound::Excluded(to) => value < to,
        Bound::Unbounded => true,
    }
}

fn read<T>(bound: &Bound<String>, read: impl Fn(&str) -> Option<T>) -> Option<Bound<T>> {
    Some(match bound {
        Bound::Included(text) => Bound::Included(read(text)?),
        Bound::Excluded(text) => Bound::Excluded(read(text)?),
        Bound::Unbounded => Bound::Unbounded,
    })
}

/// Returns whether a time is between two bounds, which may be whole days.
fn in_time(value: i64, from: &Bound<String>, to: &Bound<String>) -> bool {
    let time = |text: &String| time::parse_date(text, 0);
    let begins = match from {
        Bound::Included(text) => time(text).is_some_and(|time| value >= time.start_ms),
        Bound::Excluded(text) => time(text).is_some_and(|time| value > time.end_ms),
        Bound::Unbounded => true,
    };
    begins
        && match to {
            Bound::Included(text) => time(text).is_some_and(|time| value <= time.end_ms),
            Bound::Excluded(text) => time(text).is_some_and(|time| value < time.start_ms),
            Bound::Unbounded => true,
        }
}

impl Doc {
    /// Returns whether a predicate matches the whole key or any single word.
    fn any(
        &self,
        target: &QueryTarget,
        key: impl Fn(&str) -> bool,
        words: impl Fn(&[String]) -> bool,
        leaf: impl Fn(&Leaf) -> bool,
    ) -> bool {
        let has_key = || self.key.as_deref().is_some_and(&key);
        let json = self.value.as_deref().and_then(|value| serde_json::from_str::<Value>(value).ok());
        let json = json.filter(Value::is_object);
        let is_in = |wanted: Option<&String>| match (&json, &self.value) {
            (Some(json), _) => {
                let mut all = Vec::new();
                leaves(json, "", &mut all);
                all.iter().any(|(path, one)| wanted.is_none_or(|wanted| wanted == path) && leaf(one))
            }
            (None, Some(text)) => wanted.is_none() && words(&tokens(text)),
            (None, None) => false,
        };
        match target {
            QueryTarget::Any => has_key() || is_in(None),
            QueryTarget::Key => has_key(),
            QueryTarget::Value => is_in(None),
            QueryTarget::Json(name) => is_in(Some(name)),
            other => panic!("{other:?} has no words"),
        }
    }

    fn fits(&self, ast: &Ast) -> bool {
        match ast {
            Ast::All => true,
            Ast::Nothing => false,
            Ast::Pattern(..) => panic!("the model generates no patterns"),
            Ast::Word(QueryTarget::Partition, text) => self.partition.to_string() == *text,
            Ast::Word(target, text) | Ast::Phrase(target, text, _) => {
                let phrase = tokens(text);
                let leaf = |leaf: &Leaf| match leaf {
                    Leaf::Number(number, _) => text.parse() == Ok(*number),
                    Leaf::Bool(value) => text.parse() == Ok(*value),
                    Leaf::Date(at) => {
                        text.contains('-') && time::iso(text, time::Zone(0)).is_some() && {
                            let day = Bound::Included(text.clone());
                            in_time(*at, &day, &day)
                        }
                    }
                    Leaf::Text(one, words) => {
                        one.as_ref() == Some(&text.to_lowercase())
                            || words.as_ref().is_some_and(|words| has_phrase(words, &phrase))
                    }
                };
                self.any(target, |key| key == text, |words| has_phrase(words, &phrase), leaf)
            }
            Ast::Prefix(target, text) => {
                let lower = text.to_lowercase();
                let begins = |words: &[String]| words.iter().any(|word| word.starts_with(&lower));
                let leaf = |leaf: &Leaf| match leaf {
                    Leaf::Text(one, words) => {
                        one.as_ref().is_some_and(|one| one.starts_with(&lower))
                            || words.as_deref().is_some_and(begins)
                    }
                    Leaf::Number(_, digits) => digits.starts_with(&lower),
                    _ => false,
                };
                self.any(target, |key| key.starts_with(text), begins, leaf)
            }
            Ast::Fuzzy(target, text, letters) => {
                let near = |word: &str| distance(word, &text.to_lowercase()) <= usize::from(*letters);
                let any = |words: &[String]| words.iter().any(|word| near(word));
                let leaf = |leaf: &Leaf| match leaf {
                    Leaf::Text(one, words) => {
                        one.as_deref().is_some_and(near) || words.as_deref().is_some_and(any)
                    }
                    _ => false,
                };
                self.any(target, |key| distance(key, text) <= usize::from(*letters), any, leaf)
            }
            Ast::Range(QueryTarget::Timestamp, from, to) => in_time(self.timestamp, from, to),
            Ast::Range(QueryTarget::Offset, from, to) => {
                let number = |text: &str| text.parse::<i64>().ok();
                within(self.offset, read(from, number).unwrap(), read(to, number).unwrap())
            }
            Ast::Range(target, from, to) => {
                let number = |text: &str| text.parse::<f64>().ok();
                let leaf = |leaf: &Leaf| match leaf {
                    Leaf::Number(value, _) => read(from, number)
                        .zip(read(to, number))
                        .is_some_and(|(from, to)| within(*value, from, to)),
                    Leaf::Date(at) => in_time(*at, from, to),
                    Leaf::Text(Some(one), _) => {
                        let lower = |text: &str| Some(text.to_lowercase());
                        within(one.clone(), read(from, lower).unwrap(), read(to, lower).unwrap())
                    }
                    Leaf::Bool(_) | Leaf::Text(None, _) => false,
                };
                self.any(target, |_| false, |_| false, leaf)
            }
            Ast::Exists(QueryTarget::Json(name)) => {
                let json = self.value.as_deref().and_then(|value| serde_json::from_str::<Value>(value).ok());
                let mut all = Vec::new();
                leaves(&json.filter(Value::is_object).unwrap_or(Value::Null), "", &mut all);
                all.iter().any(|(path, _)| path == name || path.starts_with(&format!("{name}.")))
            }
            Ast::Exists(_) => true,
            Ast::Boost(ast, _) | Ast::Constant(ast, _) => self.fits(ast),
            Ast::Bool(clauses) => {
                let should = clauses.should.iter().filter(|ast| self.fits(ast)).count();
                let least = clauses
                    .minimum
                    .unwrap_or(usize::from(clauses.must.is_empty() && !clauses.should.is_empty()));
                clauses.must.iter().all(|ast| self.fits(ast))
                    && !clauses.must_not.iter().any(|ast| self.fits(ast))
                    && should >= least
            }
        }
    }
}

pub(super) fn seeds() -> std::ops::Range<u64> {
    let alone = std::env::var("CHRONIK_SEARCH_SEED").ok().and_then(|seed| seed.parse::<u64>().ok());
    alone.map_or(SEEDS, |seed| seed..seed + 1)
}

/// Generates a query in Elasticsearch's DSL.
fn written(random: &mut Random, depth: usize) -> Value {
    let field = random.pick(&["level", "n", "msg", "tags", "user.id", "user.name", "ok", "none"]);
    let word = random.pick(&WORDS);
    let number = random.index(12) as i64 - 3;
    match random.index(if depth > 2 { 9 } else { 15 }) {
        0 => json!({"match_all": {}}),
        1 => json!({"term": {field: word}}),
        2 => json!({"terms": {"level": ["warn", random.pick(&["info", "none"])]}}),
        3 => {
            json!({"match": {"msg": {"query": random_words(random, 3), "operator": random.pick(&["and", "or"])}}})
        }
        4 => json!({"range": {"n": {"gte": number, "lt": number + 5}}}),
        5 => {
            json!({"range": {"@timestamp": {"gt": "2026-12-18", "lte": random.pick(&["2026-12-18T12:00", "2026-12-19"])}}})
        }
        6 => json!({"exists": {"field": field}}),
        7 => json!({"prefix": {field: {"value": random.pick(&["d", "con", "e"])}}}),
        8 => json!({"ids": {"values": ["0-3", "1-5", "2-9", "x"]}}),
        _ => {
            let mut clauses = serde_json::Map::new();
            for name in ["must", "filter", "should", "must_not"] {
                let count = random.index(4);
                if count > 0 && random.index(2) == 0 {
                    clauses.insert(name.to_owned(), (0..count).map(|_| written(random, depth + 1)).collect());
                }
            }
            if clauses.contains_key("should") && random.index(3) == 0 {
                clauses.insert("minimum_should_match".to_owned(), json!(random.pick(&[1, 2])));
            }
            json!({"bool": clauses})
        }
    }
}

impl Doc {
    /// Evaluates a query as Elasticsearch's documentation defines it.
    fn fits_written(&self, query: &Value) -> bool {
        let (kind, inner) = query.as_object().unwrap().iter().next().unwrap();
        let text = |value: &Value| value.as_str().map_or_else(|| value.to_string(), str::to_owned);
        let (field, value) = inner
            .as_object()
            .unwrap()
            .iter()
            .next()
            .map_or(("", &Value::Null), |(name, value)| (name, value));
        let target = QueryTarget::of(field);
        let word = |word: &str| self.fits(&Ast::Word(target.clone(), word.to_owned()));
        match kind.as_str() {
            "match_all" => true,
            "term" => word(&text(value)),
            "terms" => value.as_array().unwrap().iter().any(|value| word(&text(value))),
            "match" => {
                let query = text(&value["query"]);
                let mut words = query.split(' ');
                word(&query) || if value["operator"] == "and" { words.all(word) } else { words.any(word) }
            }
            "range" => {
                let bound = |included: &str, excluded: &str| match (value.get(included), value.get(excluded))
                {
                    (Some(value), _) => Bound::Included(text(value)),
                    (None, Some(value)) => Bound::Excluded(text(value)),
                    (None, None) => Bound::Unbounded,
                };
                self.fits(&Ast::Range(target.clone(), bound("gte", "gt"), bound("lte", "lt")))
            }
            "exists" => self.fits(&Ast::Exists(QueryTarget::of(&text(value)))),
            "prefix" => self.fits(&Ast::Prefix(target.clone(), text(&value["value"]))),
            "ids" => value.as_array().unwrap().contains(&json!(self.id())),
            "bool" => {
                let list =
                    |name: &str| inner.get(name).and_then(Value::as_array).cloned().unwrap_or_default();
                let needed = [list("must"), list("filter")].concat();
                let should = list("should");
                let least = match inner.get("minimum_should_match") {
                    Some(least) => least.as_u64().unwrap() as usize,
                    None => usize::from(needed.is_empty() && !should.is_empty()),
                };
                needed.iter().all(|query| self.fits_written(query))
                    && !list("must_not").iter().any(|query| self.fits_written(query))
                    && should.iter().filter(|query| self.fits_written(query)).count() >= least
            }
            other => panic!("{other}"),
        }
    }

    fn id(&self) -> String {
        format!("{}-{}", self.partition, self.offset)
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn random_bodies_find_what_a_model_finds() {
    for seed in seeds().take(3) {
        let (mut random, docs, node) = filled(seed).await;
        for _ in 0..QUERIES / 2 {
            let query = written(&mut random, 0);
            let mut expected: Vec<&Doc> = docs.iter().filter(|doc| doc.fits_written(&query)).collect();
            expected.sort_by_key(|doc| (-doc.timestamp, doc.partition, -doc.offset));
            let (from, size) = (random.index(20), random.index(60));
            let body = json!({"query": query, "sort": {"@timestamp": "desc"}, "from": from, "size": size, "_source": false, "aggs": {
                "days": {"date_histogram": {"field": "@timestamp", "calendar_interval": "day", "min_doc_count": 1}},
                "n": {"value_count": {"field": "user.id"}}}});
            let found = node.search.es_search("logs", &body, &json!({})).await;
            let found =
                found.unwrap_or_else(|rejection| panic!("seed {seed}: {query}: {}", rejection.reason));
            assert_eq!(found["hits"]["total"]["value"], expected.len(), "seed {seed}: {query}");
            let page: Vec<String> = expected.iter().skip(from).take(size).map(|doc| doc.id()).collect();
            let hits = found["hits"]["hits"].as_array().unwrap();
            let ids: Vec<&str> = hits.iter().map(|hit| hit["_id"].as_str().unwrap()).collect();
            assert_eq!(ids, page, "seed {seed}: {query} from {from}");
            let mut days = std::collections::BTreeMap::new();
            expected
                .iter()
                .for_each(|doc| *days.entry(doc.timestamp / 86_400_000 * 86_400_000).or_insert(0) += 1);
            let buckets = found["aggregations"]["days"]["buckets"].as_array().unwrap();
            let counted: Vec<(i64, i32)> = buckets
                .iter()
                .map(|day| (day["key"].as_i64().unwrap(), day["doc_count"].as_i64().unwrap() as i32))
                .collect();
            assert_eq!(counted, days.into_iter().collect::<Vec<_>>(), "seed {seed}: {query}");
            let users =
                expected.iter().filter(|doc| doc.fits(&Ast::Exists(QueryTarget::of("user.id")))).count();
            assert_eq!(found["aggregations"]["n"]["value"], users, "seed {seed}: {query}");
        }
    }
}

/// Starts a node with random records.
async fn filled(seed: u64) -> (Random, Vec<Doc>, Node) {
    let mut random = Random::new(seed);
    let fake = Fake::new(3, "");
    let mut docs: Vec<Doc> = Vec::new();
    for index in 0..RECORDS {
        let mut doc = record(&mut random, index);
        doc.offset = fake.add(doc.partition, doc.key.as_deref(), doc.value.as_deref(), doc.timestamp);
        docs.push(doc);
    }
    let node = Node::start(&fake);
    assert_eq!(node.run_search(query("")).await.count, RECORDS as u64);
    (random, docs, node)
}

#[tokio::test(flavor = "multi_thread")]
async fn random_queries_find_what_a_model_finds() {
    for seed in seeds() {
        let (mut random, docs, node) = filled(seed).await;
        for _ in 0..QUERIES {
            let q = typed(&mut random, 0);
            let ast = parse(&q).unwrap_or_else(|error| panic!("seed {seed}: {q}: {error}"));
            let sort = random.pick(&[Sort::Newest, Sort::Oldest]);
            let mut expected: Vec<&Doc> = docs.iter().filter(|doc| doc.fits(&ast)).collect();
            expected.sort_by_key(|doc| match sort {
                Sort::Newest => (-doc.timestamp, doc.partition, -doc.offset),
                _ => (doc.timestamp, doc.partition, doc.offset),
            });
            let expected: Vec<(u32, i64)> =
                expected.iter().map(|doc| (doc.partition as u32, doc.offset)).collect();
            let mut request = SearchRequest { limit: Some(1 + random.index(200) as u32), sort, ..query(&q) };
            let mut found = Vec::new();
            loop {
                let response = node.search.search("logs", request.clone()).await;
                let response = response.unwrap_or_else(|error| panic!("seed {seed}: {q}: {error:?}"));
                assert_eq!(
                    (response.count, response.partial),
                    (expected.len() as u64, false),
                    "seed {seed}: {q}"
                );
                found.extend(response.hits.iter().map(|hit| (hit.record.partition, hit.record.offset)));
                match response.next {
                    Some(next) => request.cursor = Some(next),
                    None => break,
                }
            }
            assert_eq!(found, expected, "seed {seed}: {q}");
        }
    }
}
