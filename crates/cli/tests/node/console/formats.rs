//! The formats of keys and values.

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;

use super::{get, link, post};
use crate::cluster::ok;
use crate::common::{Node, run, stderr};
use crate::fleet::wait_until;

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

#[test]
fn message_pack_and_cbor_are_detected_filtered_and_shown_in_columns() {
    const RECORDS: &str = "/console/topics/t/records";
    let node = Node::start(&["--ephemeral"]);
    ok(&node, &["topic", "create", "t", "--search"]);
    // {"id": 2^64 - 1} in MessagePack, {"id": 7, "at": 1(60)} in CBOR, and [1, 2] in MessagePack.
    for value in ["81a26964cfffffffffffffffff", "a262696407626174c1183c", "920102"] {
        assert_eq!(post(&node, RECORDS, "", &format!("as=hex&value={value}")).status, 303);
    }
    let all = page(&node, RECORDS);
    assert!(all.contains("{'id':7,'at':{'@tag':1,'@value':60}}") && all.contains(">92 01 02<"), "{all}");
    for (query, cell) in [("id:>7", ">18446744073709551615<"), ("at.@value:60", ">7<")] {
        let found = page(&node, &format!("{RECORDS}?q={}&column=id", query.replace('>', "%3E")));
        assert!([">1 match<", "with a scan", cell].iter().all(|text| found.contains(text)), "{found}");
    }
    assert!(page(&node, &format!("{RECORDS}/0/1")).contains("Value, decoded as CBOR"));
    let chosen = page(&node, &format!("{RECORDS}?value_format=msgpack"));
    assert!(
        chosen.contains(">[1,2]<") && chosen.contains("not MessagePack: 8 bytes after the value"),
        "{chosen}"
    );
}

const WEATHER: &str = "syntax = 'proto3'; package sky; message Weather { sint32 temp_min = 1; } \
                       message Site { string zip_code = 1; }";

fn register_weather(node: &Node) {
    let body = serde_json::json!({ "schemaType": "PROTOBUF", "schema": WEATHER }).to_string();
    let json = "Content-Type: application/json\r\n";
    assert_eq!(node.send("POST", "/subjects/t-value/versions", json, &body).json()["id"], 1);
}

#[test]
fn a_protobuf_field_is_found_by_its_declared_name() {
    const RECORDS: &str = "/console/topics/t/records";
    let node = Node::start(&["--ephemeral"]);
    ok(&node, &["topic", "create", "t", "--search"]);
    register_weather(&node);
    for temperature in ["05", "08"] {
        assert_eq!(
            post(&node, RECORDS, "", &format!("as=hex&value=00000000010008{temperature}")).status,
            303
        );
    }
    wait_until("both records are indexed", || node.send("GET", "/v1/search/t", "", "").json()["count"] == 2);
    assert_eq!(node.send("GET", "/v1/search/t?q=temp_min:%3C0", "", "").json()["count"], 1);
    for (index, method) in [("on", "with the index"), ("off", "with a scan")] {
        let found = page(&node, &format!("{RECORDS}?q=temp_min:%3C0&column=temp_min&index={index}"));
        assert!([">1 match<", ">-3<", method].iter().all(|text| found.contains(text)), "{found}");
    }
    assert!(!page(&node, &format!("{RECORDS}?q=temp_min:99")).contains("no field"));
}

#[test]
fn descriptor_files_decode_topics_without_a_registry() {
    const RECORDS: &str = "/console/topics/sky-1/records";
    let (compiler, directory) = (Node::start(&["--ephemeral"]), tempfile::TempDir::new().unwrap());
    register_weather(&compiler);
    let served = compiler.send("GET", "/schemas/ids/1?format=serialized", "", "").json();
    let file = BASE64_STANDARD.decode(served["schema"].as_str().unwrap()).unwrap();
    let (path, length) = (directory.path().join("sky.binpb"), file.len());
    std::fs::write(&path, [&[0x0a, length as u8 | 0x80, (length >> 7) as u8][..], &file].concat()).unwrap();
    let files = format!("--console-protobuf-files={}", path.display());

    let values = "--console-protobuf-values=sky-0=sky.Site,sky-*=sky.Weather";
    let node = Node::start(&["--ephemeral", &files, values, "--console-protobuf-keys=*-1=sky.Site"]);
    ok(&node, &["topic", "create", "sky-1", "--search"]);
    for value in ["0805", "0808", "0a05"] {
        assert_eq!(post(&node, RECORDS, "", &format!("as=hex&key=0a026e31&value={value}")).status, 303);
    }
    let found = page(&node, &format!("{RECORDS}?q=temp_min:%3C0&column=temp_min"));
    for text in [">1 match<", ">-3<", "{'zipCode':'n1'}", "auto (Weather)", "do not fit"] {
        assert!(found.contains(text), "{text}: {found}");
    }
    assert!(page(&node, &format!("{RECORDS}/0/0")).contains("Value, decoded as sky.Weather"));
    assert!(page(&node, RECORDS).contains("not sky.Weather: the bytes do not match"));
    assert!(page(&node, &format!("{RECORDS}?value_format=hex")).contains(">08 05<"));

    for (flags, error) in [
        ([&files, "--console-protobuf-values=t=Weather"], "expected a full name such as sky.Weather"),
        ([&files, "--console-protobuf-keys=sky.Site"], "console.protobuf.keys: invalid entry"),
        ([values, "--console-protobuf-files=missing.binpb"], "cannot read missing.binpb"),
        ([values, "--console-protobuf-files="], "console.protobuf.files is not set"),
    ] {
        let failed = run(&[&["standalone", "--ephemeral", "--listen=127.0.0.1:0"][..], &flags].concat());
        assert!(!failed.status.success() && stderr(&failed).contains(error), "{}", stderr(&failed));
    }
}
