//! The formats of keys and values.

use super::{get, link, post};
use crate::cluster::ok;
use crate::common::Node;

/// Returns a page with readable JSON.
fn page(node: &Node, path: &str) -> String {
    get(node, path).body.replace("&quot;", "'")
}

#[test]
fn formats_apply_to_rows_queries_records_and_csv() {
    const RECORDS: &str = "/console/topics/t/records";
    let node = Node::start(&["--ephemeral"]);
    ok(&node, &["topic", "create", "t", "--search"]);
    let json = "Content-Type: application/json\r\n";
    assert_eq!(
        node.send("POST", "/subjects/t-key/versions", json, r#"{"schema":"\"string\""}"#).json()["id"],
        1
    );
    // The keys are `al` as text and `bo` in Avro, each with a window.
    for (key, value) in [("616c", "0000000000001267"), ("000000000104626f", "ff")] {
        let record = format!("as=hex&key={key}000000000000ea60&value={value}");
        assert_eq!(post(&node, RECORDS, "", &record).status, 303);
    }
    let search = |query| page(&node, &format!("{RECORDS}?key_window=time&value_format=long&q={query}"));
    for query in ["4711", "key:al"] {
        let found = search(query);
        for text in [">1 match<", "with a scan", "{'key':'al','start':'1970-01-01 00:01:00Z'}", "do not fit"]
        {
            assert!(found.contains(text), "{text}: {found}");
        }
        assert!(page(&node, &link(&found, ">CSV<")).contains(",\"4711\","));
        assert!(page(&node, &link(&found, ">0</a>")).contains("4711</pre>"));
    }
    let found = search("key:bo");
    for shown in [page(&node, &link(&found, ">1</a>")), found] {
        assert!(shown.contains("'bo'") && shown.contains("not a Long: 1 byte instead of 8"), "{shown}");
    }
    let invalid = get(&node, &format!("{RECORDS}?key_format=number"));
    assert!(invalid.status == 400 && invalid.body.contains("expected one of auto, text"), "{}", invalid.body);
}

#[test]
fn committed_offsets_are_decoded_unless_a_format_is_chosen() {
    const RECORDS: &str = "/console/topics/__consumer_offsets/records";
    let node = Node::start(&["--ephemeral"]);
    ok(&node, &["topic", "create", "t"]);
    ok(&node, &["group", "reset-offsets", "billing", "--topic", "t", "--to-earliest", "--execute"]);
    let found = page(&node, &format!("{RECORDS}?q=billing+value.offset:0"));
    assert!(found.contains("{'type':'OffsetCommit','group':'billing','topic':'t','partition':0}"), "{found}");
    assert!(page(&node, &format!("{RECORDS}?key_format=hex")).contains(">00 01 00 07 62 69 "));
}
