//! The CSV download of all matching records.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::time::Duration;

use rdkafka::ClientConfig;
use rdkafka::producer::{BaseProducer, BaseRecord, Producer};

use super::records::produce;
use super::{get, link};
use crate::cluster::ok;
use crate::common::Node;
use crate::fleet::wait_until;

const RECORDS: &str = "/console/topics/t/records";

/// Returns the lines of a chunked body, and whether it has its final chunk.
fn lines(mut body: &[u8]) -> (Vec<String>, bool) {
    let (mut file, mut length) = (Vec::new(), 1);
    while let Some(at) = body.windows(2).position(|pair| pair == b"\r\n") {
        length = usize::from_str_radix(str::from_utf8(&body[..at]).unwrap(), 16).unwrap();
        file.extend_from_slice(&body[at + 2..][..length]);
        body = &body[at + length + 4..];
    }
    (String::from_utf8(file).unwrap().lines().map(|line| line.replace('"', "")).collect(), length == 0)
}

fn download(node: &Node, path: &str) -> Vec<String> {
    let response = get(node, path);
    assert_eq!(response.header("content-disposition"), "attachment; filename=\"t.csv\"");
    let (lines, is_complete) = lines(response.body.as_bytes());
    assert!(is_complete, "{:?}", lines.last());
    lines
}

fn begin(node: &Node, version: &str) -> TcpStream {
    let mut stream = node.connect();
    write!(stream, "GET {RECORDS}/export {version}\r\nHost: localhost\r\nConnection: close\r\n\r\n").unwrap();
    stream
}

#[test]
fn all_matches_are_downloaded_with_the_chosen_columns() {
    let node = Node::start(&["--ephemeral"]);
    ok(&node, &["topic", "create", "t", "--partitions", "2", "--search"]);
    for partition in ["0", "1"] {
        let value =
            |n| format!("{{\"n\":-{n},\"rest\":{},\"f\":\"=1+1\",\"l\":[{{\"x\":1}},{{\"x\":2}}]}}\n", n % 3);
        produce(
            &node,
            &["--partition", partition, "--key", "@k", "--header", "h=v"],
            (0..3_000).map(value).collect(),
        );
    }
    wait_until("all records are indexed", || {
        node.send("GET", "/v1/search/t", "", "").json()["count"] == 6_000
    });
    let page =
        get(&node, &format!("{RECORDS}?q=rest:1&column=n&column=f&column=l.x&column=headers.h&column=no"))
            .body;
    let path = link(&page, ">Download all matches as CSV<");
    let file = download(&node, &path);
    assert_eq!(file[0], "\u{feff}partition,offset,time (UTC),key,n,f,l.x,headers.h,no");
    let matches = [0, 1].into_iter().flat_map(|partition| (1..3_000).step_by(3).map(move |n| (partition, n)));
    assert_eq!(file.len(), 2_001);
    for (line, (partition, n)) in file[1..].iter().zip(matches) {
        let cells = format!(",'@k,-{n},'=1+1,[1,2],v,");
        assert!(line.starts_with(&format!("{partition},{n},")) && line.ends_with(&cells), "{line}");
    }
    assert_eq!(download(&node, &format!("{path}&index=off")), file);
    let last = download(&node, &format!("{RECORDS}/export?partition=1&from=offset&at=2999"));
    assert!(last.len() == 2 && last[1].ends_with("{x:2}]},[{name:h,value:v}]"), "{last:?}");
    assert_eq!(get(&node, &format!("{RECORDS}/export?q=(")).status, 400);
}

#[test]
fn a_file_says_what_it_omits() {
    let node = Node::start(&["--ephemeral"]);
    ok(&node, &["topic", "create", "t", "--partitions", "1"]);
    // The value names a schema that does not exist.
    produce(&node, &["--header", "h=1", "--header", "h=2"], "\0\0\0\0\x07\x02\n".to_owned());
    let all = download(&node, &format!("{RECORDS}/export?column=headers.h&column=n"));
    let cells = "[{name:h,value:1},{name:h,value:2}],(not decoded with its schema)";
    assert!(all.len() == 2 && all[1].ends_with(cells), "{all:?}");
    let matches = download(&node, &format!("{RECORDS}/export?q=n:1"));
    assert!(matches[1].starts_with("INCOMPLETE: some records could not be decoded"), "{matches:?}");

    let mut config = ClientConfig::new();
    config.set("bootstrap.servers", &node.bootstrap).set("transactional.id", "open");
    let (producer, timeout): (BaseProducer, _) = (config.create().unwrap(), Duration::from_secs(60));
    producer.init_transactions(timeout).unwrap();
    producer.begin_transaction().unwrap();
    producer.send(BaseRecord::<(), _>::to("t").payload("open")).unwrap();
    producer.flush(timeout).unwrap();
    let response = get(&node, &format!("{RECORDS}/export"));
    assert!(response.header("content-disposition").contains("t-partial.csv"));
    let (file, has_ended) = lines(response.body.as_bytes());
    assert!(has_ended && file[2] == "INCOMPLETE: open transactions hide 1 offset", "{file:?}");
}

#[test]
fn a_download_that_is_cut_short_fails() {
    let node = Node::start(&["--ephemeral"]);
    ok(&node, &["topic", "create", "t", "--partitions", "1"]);
    // More than a round and the buffers of the sockets hold.
    produce(&node, &[], format!("{}\n", "x".repeat(100_000)).repeat(400));
    let mut response = String::new();
    begin(&node, "HTTP/1.0").read_to_string(&mut response).unwrap();
    assert!(response.contains(" 400 ") && response.contains("needs HTTP/1.1"), "{response}");

    let (mut stream, mut response) = (begin(&node, "HTTP/1.1"), vec![0; 4_096]);
    stream.read_exact(&mut response).unwrap();
    ok(&node, &["topic", "empty", "t"]);
    stream.read_to_end(&mut response).unwrap();
    let body = response.windows(4).position(|end| end == b"\r\n\r\n").unwrap() + 4;
    let (file, is_complete) = lines(&response[body..]);
    assert!(!is_complete && file.len() < 400);
    assert!(
        file.last().unwrap().starts_with("INCOMPLETE: Cannot read partition 0"),
        "{:.200}",
        file.last().unwrap()
    );
}
