//! An index matches its log, whatever happens to either.

use std::collections::HashMap;
use std::fs;
use std::path::PathBuf;

use chronik_base::TopicId;

use super::*;
use crate::arena::PendingIndexBytes;
use crate::fields::IndexFields;
use crate::indexer::Indexer;

fn fill(fake: &Fake, from: i64, count: i64) {
    for index in from..from + count {
        let value = json!({"n": index, "word": format!("w{}", index % 10)}).to_string();
        fake.add((index % 2) as i32, Some(&format!("k{index}")), Some(&value), 1000 + index);
    }
}

fn files(node: &Node) -> Vec<PathBuf> {
    let dir = node.dir.path().join("search").join(node.fake.id().to_hex());
    let mut files: Vec<PathBuf> = fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path()).collect();
    files.sort();
    files
}

async fn count(node: &Node, q: &str) -> u64 {
    node.run_search(SearchRequest { limit: Some(0), ..query(q) }).await.count
}

#[tokio::test(flavor = "multi_thread")]
async fn indexing_resumes_after_a_restart() {
    let fake = Fake::new(2, "");
    fill(&fake, 0, 100);
    let node = Node::start(&fake);
    assert_eq!(count(&node, "word:w3").await, 10);
    let node = node.restart();
    fill(&fake, 100, 50);
    assert_eq!(count(&node, "word:w3").await, 15);
    assert_eq!(count(&node, "").await, 150);
    let engine = node.search.engine.as_ref().unwrap();
    // Only new records were read.
    let indexed = engine.shared.counters.indexed.load(std::sync::atomic::Ordering::Relaxed);
    assert_eq!(indexed, 50);
}

#[tokio::test(flavor = "multi_thread")]
async fn corrupt_and_missing_files_trigger_a_rebuild() {
    let fake = Fake::new(2, "");
    fill(&fake, 0, 60);
    let mut node = Node::start(&fake);
    assert_eq!(count(&node, "").await, 60);
    let names = files(&node);
    assert!(names.len() > 5, "{names:?}");
    for (index, path) in names.iter().enumerate() {
        let Some(name) = path.file_name().and_then(|name| name.to_str()) else { continue };
        if name.ends_with(".lock") {
            continue;
        }
        node.search.stop();
        // A rebuild changes the file names, so pick a file of the same kind.
        let kind = path.extension().map(|kind| kind.to_owned());
        let victims = files(&node);
        let Some(victim) = victims.iter().find(|other| match name {
            "meta.json" | ".managed.json" => other.file_name() == path.file_name(),
            _ => other.extension().map(|kind| kind.to_owned()) == kind && !other.ends_with("meta.json"),
        }) else {
            continue;
        };
        let mut bytes = fs::read(victim).unwrap();
        if index % 2 == 0 && !bytes.is_empty() {
            let middle = bytes.len() / 2;
            bytes[middle] ^= 0x10;
            fs::write(victim, bytes).unwrap();
        } else {
            fs::remove_file(victim).unwrap();
        }
        node = Node::start_in(&fake, node.dir.clone());
        assert_eq!(count(&node, "").await, 60, "{name}");
        assert_eq!(count(&node, "word:w3").await, 6, "{name}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_schema_change_rebuilds_the_index() {
    let fake = Fake::new(1, "");
    fake.add(0, None, Some("{\"id\":\"17\",\"name\":\"Ann Lee\",\"secret\":\"x\"}"), 5);
    let node = Node::start(&fake);
    assert_eq!(count(&node, "secret:x").await, 1);
    assert_eq!(count(&node, "id:>9").await, 0);
    fake.change(|topic| topic.schema = "id:long,name:keyword,secret:none".to_owned());
    let found = node.until(&query("id:>9"), |response| response.count == 1).await;
    assert_eq!(found.count, 1);
    assert_eq!(count(&node, "secret:x").await, 0);
    assert_eq!(count(&node, "name:ann").await, 0);
    assert_eq!(count(&node, "name:\"ann lee\"").await, 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn deleted_records_are_not_found() {
    let fake = Fake::new(2, "");
    fill(&fake, 0, 40);
    let node = Node::start(&fake);
    assert_eq!(count(&node, "").await, 40);
    // The deletion is visible at once, whether or not the index was pruned.
    fake.delete_before(0, 5);
    assert_eq!(count(&node, "").await, 35);
    fake.compact(1, &[0, 3, 4]);
    let left =
        node.until(&SearchRequest { limit: Some(0), ..query("") }, |response| response.count == 32).await;
    assert_eq!(left.count, 32);
    // The log is truncated and continues with other records.
    fake.truncate(1, 10);
    let cut =
        node.until(&SearchRequest { limit: Some(0), ..query("") }, |response| response.count == 22).await;
    assert_eq!(cut.count, 22);
    let offset = fake.add(1, None, Some("other"), 9);
    assert_eq!(offset, 10);
    assert_eq!(node.find("other").await, [(1, 10)]);
}

#[tokio::test(flavor = "multi_thread")]
async fn records_deleted_before_indexing_do_not_count_as_missing() {
    let fake = Fake::new(1, "");
    for _ in 0..5 {
        fake.add(0, None, Some("a"), 1);
    }
    fake.delete_before(0, 5);
    let node = Node::start(&fake);
    let response = node.run_search(query("")).await;
    assert_eq!((response.index[0].indexed_to, response.index[0].high_watermark), (5, 5));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_long_compacted_log_is_compared_by_its_remaining_records() {
    let (fake, years_later) = (Fake::new(1, ""), 1_i64 << 50);
    for _ in 0..20 {
        fake.add(0, None, Some("old"), 1);
    }
    fake.skip_to(0, years_later);
    for _ in 0..20 {
        fake.add(0, None, Some("new"), 2);
    }
    let node = Node::start(&fake);
    assert_eq!(count(&node, "").await, 40);
    fake.compact(0, &[0, 3, years_later, years_later + 5]);
    let left =
        node.until(&SearchRequest { limit: Some(0), ..query("") }, |response| response.count == 36).await;
    assert_eq!(left.count, 36);
    assert_eq!((count(&node, "old").await, count(&node, "new").await), (18, 18));
}

#[tokio::test(flavor = "multi_thread")]
async fn records_above_the_high_watermark_are_not_treated_as_compacted() {
    let fake = Fake::new(1, "");
    for _ in 0..20 {
        fake.add(0, None, Some("a"), 1);
    }
    let node = Node::start(&fake);
    assert_eq!(count(&node, "a").await, 20);
    node.search.stop();
    // The log was compacted just before shutdown, and a follower starts without a leader.
    fake.compact(0, &[3, 4]);
    fake.know_committed(0, Some(0));
    let node = Node::start_in(&fake, node.dir.clone());
    tokio::time::sleep(Duration::from_millis(500)).await;
    fake.know_committed(0, None);
    let left =
        node.until(&SearchRequest { limit: Some(0), ..query("a") }, |response| response.count == 18).await;
    assert_eq!(left.count, 18);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_index_follows_a_log_that_was_truncated_and_regrew() {
    let fake = Fake::new(1, "");
    for _ in 0..20 {
        fake.add(0, None, Some("old"), 1);
    }
    let node = Node::start(&fake);
    assert_eq!(count(&node, "old").await, 20);
    fake.truncate(0, 10);
    for _ in 0..20 {
        fake.add(0, None, Some("new"), 2);
    }
    let new = SearchRequest { limit: Some(0), ..query("new") };
    assert_eq!(node.until(&new, |response| response.count == 20).await.count, 20);
    assert_eq!(count(&node, "old").await, 10);
}

#[tokio::test(flavor = "multi_thread")]
async fn aborted_records_of_a_new_leader_are_not_treated_as_a_truncation() {
    let fake = Fake::new(1, "");
    for _ in 0..20 {
        fake.add(0, None, Some("a"), 1);
    }
    // The next leader has only aborted records so far, which reads skip.
    fake.truncate(0, 20);
    fake.skip_to(0, 30);
    let node = Node::start(&fake);
    assert_eq!(count(&node, "a").await, 20);
    // Startup compares the index with the log.
    let node = node.restart();
    assert_eq!(count(&node, "a").await, 20);
    tokio::time::sleep(Duration::from_secs(1)).await;
    let counters = &node.search.engine.as_ref().unwrap().shared.counters;
    assert_eq!(counters.commits.load(std::sync::atomic::Ordering::Relaxed), 0, "the index needs no change");
}

#[tokio::test(flavor = "multi_thread")]
async fn an_index_that_could_not_be_opened_is_opened_later() {
    let fake = Fake::new(1, "");
    fake.add(0, None, Some("a"), 1);
    let dir = Arc::new(tempfile::tempdir().unwrap());
    // A file in place of the directory stands in for a full disk or too many open files.
    let obstacle = dir.path().join("search");
    fs::write(&obstacle, "").unwrap();
    let node = Node::start_in(&fake, dir);
    let shared = &node.search.engine.as_ref().unwrap().shared;
    let began = Instant::now();
    while shared.topic(&fake.id()).is_none_or(|known| known.problem.is_none()) {
        assert!(began.elapsed() < TIMEOUT);
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    fs::remove_file(&obstacle).unwrap();
    assert_eq!(node.until(&query("a"), |response| response.count == 1).await.count, 1);
}

/// Returns the indexing thread's state, without the thread.
fn indexer(fake: &Arc<Fake>, dir: &tempfile::TempDir) -> Indexer {
    Indexer {
        host: fake.clone(),
        shared: Arc::default(),
        dir: dir.path().to_owned(),
        fields: IndexFields::new(),
        memory: 32 << 20,
        max_decompressed: 1 << 20,
        room_min: 0,
        pending: PendingIndexBytes::default(),
        open: HashMap::new(),
        open_again: None,
    }
}

#[test]
fn indexing_pauses_while_the_disk_is_full() {
    let (fake, dir) = (Fake::new(1, ""), tempfile::tempdir().unwrap());
    let mut indexer = Indexer { room_min: u64::MAX, ..indexer(&fake, &dir) };
    indexer.follow_topics();
    fake.add(0, None, Some("a"), 1);
    assert!(!indexer.round(), "no work is ready");
    let known = indexer.shared.topic(&fake.id()).unwrap();
    assert!(known.problem.unwrap().starts_with("the disk has"));
    indexer.room_min = 0;
    let began = Instant::now();
    let is_indexed = |indexer: &Indexer| {
        let snapshot = indexer.shared.topic(&fake.id()).and_then(|known| known.snapshot);
        snapshot.is_some_and(|snapshot| snapshot.searcher.num_docs() == 1)
    };
    while !is_indexed(&indexer) {
        assert!(began.elapsed() < TIMEOUT);
        std::thread::sleep(Duration::from_millis(20));
        indexer.round();
    }
}

#[test]
fn a_commit_that_fails_while_another_topic_waits_for_the_memory_loses_nothing() {
    let (fake, dir) = (Fake::new(1, ""), tempfile::tempdir().unwrap());
    let mut indexer = indexer(&fake, &dir);
    indexer.follow_topics();
    fake.add(0, None, Some("a"), 1);
    indexer.round();
    // Writes fail temporarily, as with a full disk or too many open files.
    let (index, aside) = (dir.path().join(fake.id().to_hex()), dir.path().join("aside"));
    fs::rename(&index, &aside).unwrap();
    indexer.make_room_for_writer(&TopicId::from_random([9; 16]));
    if !index.exists() {
        fs::rename(&aside, &index).unwrap();
    }
    let began = Instant::now();
    let found = loop {
        indexer.round();
        let snapshot = indexer.shared.topic(&fake.id()).and_then(|known| known.snapshot).unwrap();
        if snapshot.state.partitions.get(&0).is_some_and(|state| state.next == 1) {
            break snapshot.searcher.num_docs();
        }
        assert!(began.elapsed() < TIMEOUT);
        std::thread::sleep(Duration::from_millis(20));
    };
    assert_eq!(found, 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_index_is_deleted_with_its_topic() {
    let fake = Fake::new(1, "");
    fill(&Fake::new(2, ""), 0, 0);
    fake.add(0, None, Some("a"), 1);
    let node = Node::start(&fake);
    assert_eq!(count(&node, "a").await, 1);
    let dir = node.dir.path().join("search").join(fake.id().to_hex());
    assert!(dir.exists());
    fake.change(|topic| topic.enabled = false);
    let began = Instant::now();
    while dir.exists() && began.elapsed() < TIMEOUT {
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    assert!(!dir.exists());
    // The index is rebuilt from the log when search is enabled again.
    fake.change(|topic| topic.enabled = true);
    assert_eq!(node.until(&query("a"), |response| response.count == 1).await.count, 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn fields_beyond_the_path_limit_remain_searchable() {
    let fake = Fake::new(1, "");
    for index in 0..400 {
        let value = json!({format!("field{index:03}"): format!("needle{index}")}).to_string();
        fake.add(0, None, Some(&value), index);
    }
    let node = Node::start(&fake);
    assert_eq!(count(&node, "needle7").await, 1);
    // The field is beyond the path limit, but its value is still found.
    assert_eq!(count(&node, "needle399").await, 1);
    assert_eq!(count(&node, "field399:*").await, 1);
    let response = node.run_search(query("field399:needle399")).await;
    assert_eq!((response.count, response.problem_codes), (1, vec!["field_not_indexed".to_owned()]));
    let known = node.search.engine.as_ref().unwrap().shared.topic(&fake.id()).unwrap();
    assert!(known.snapshot.unwrap().state.paths.len() <= crate::document::PATHS_MAX);
}

#[tokio::test]
async fn a_damaged_batch_is_reported_by_searches_and_reads() {
    // The length of the record, and a byte of its value.
    for position in [61, 68] {
        let fake = Fake::new(1, "");
        (0..3).for_each(|time| _ = fake.add(0, None, Some("value"), time));
        fake.flip(1, position);
        let node = Node::start(&fake);
        let response = node.run_search(query("value")).await;
        assert!(
            response.count == 2 && response.problems.concat().contains("unreadable records"),
            "{response:?}"
        );
        let read =
            |limit| node.search.records("logs", 0, crate::shard::ReadStart::Start, limit, usize::MAX, false);
        assert!(read(1).await.is_ok() && read(3).await.is_err());
    }
}
