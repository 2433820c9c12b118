//! The formats and ranges of `chronik produce` and `chronik consume`.

use std::time::Duration;

use chronik_base::Random;
use chronik_client::{Client, ClientOptions, ReadOptions, timestamp};
use chronik_records::{BatchBuilder, BatchOptions};

use crate::common::{Node, stderr, stdout};

const SEED: u64 = 1;

/// Runs a command, whose arguments are separated by spaces, and returns its output and its warnings.
pub fn exits(node: &Node, code: i32, command: &str, input: impl AsRef<[u8]>) -> (String, String) {
    let output = node.admin_with_input(&command.split(' ').collect::<Vec<_>>(), input);
    assert_eq!(output.status.code(), Some(code), "{command}: {}", stderr(&output));
    (stdout(&output), stderr(&output))
}

/// Runs a command that must succeed without a warning.
pub fn quiet(node: &Node, command: &str, input: impl AsRef<[u8]>) -> String {
    let (output, warnings) = exits(node, 0, command, input);
    assert_eq!(warnings, "", "{command}");
    output
}

pub fn assert_says(node: &Node, code: i32, command: &str, input: &str, expected: &str) {
    let (_, message) = exits(node, code, command, input);
    assert!(message.contains(expected), "{command} < {input}: {message}");
}

#[derive(Debug, PartialEq)]
struct OwnedRecord {
    timestamp: i64,
    key: Option<Vec<u8>>,
    value: Option<Vec<u8>>,
    headers: Vec<(Vec<u8>, Option<Vec<u8>>)>,
}

fn random_bytes(random: &mut Random) -> Option<Vec<u8>> {
    const PIECES: [&str; 14] = [
        "shop:7",
        "\n",
        "\r",
        "\t",
        "\0",
        "\"",
        "\\",
        "null",
        "{}",
        "00ff",
        " ",
        "\u{feff}",
        "\u{2028}",
        "订单🦀",
    ];
    match random.below(4) {
        0 => None,
        1 => Some((0..random.below(300)).map(|_| random.u64() as u8).collect()),
        _ => Some((0..random.below(4)).flat_map(|_| random.pick(&PIECES).bytes()).collect()),
    }
}

fn random_record(random: &mut Random) -> OwnedRecord {
    let time = random.within_signed(0..1_700_000_000_000);
    let name = |random: &mut Random| random.pick(&["", "trace", "größe\n"]).as_bytes().to_vec();
    OwnedRecord {
        timestamp: random.pick(&[-1, 0, time, time]),
        key: random_bytes(random),
        value: random_bytes(random),
        headers: (0..random.below(4)).map(|_| (name(random), random_bytes(random))).collect(),
    }
}

async fn write(client: &Client, topic: &str, partition: i32, records: &[OwnedRecord]) {
    let mut batch = BatchBuilder::new(BatchOptions::default());
    for record in records {
        let headers: Vec<_> =
            record.headers.iter().map(|(name, value)| (&name[..], value.as_deref())).collect();
        batch.append(record.timestamp, record.key.as_deref(), record.value.as_deref(), &headers).unwrap();
    }
    client.produce(topic, partition, batch.finish().unwrap(), -1, Duration::from_secs(30)).await.unwrap();
}

async fn read(client: &Client, topic: &str, partition: i32) -> Vec<OwnedRecord> {
    let (mut reader, mut records) =
        (client.read(topic, [(partition, 0)].into(), ReadOptions::default()), Vec::new());
    while !reader.is_at_end() {
        let polled = reader.poll(|_, record| {
            records.push(OwnedRecord {
                timestamp: record.timestamp,
                key: record.key.map(Vec::from),
                value: record.value.map(Vec::from),
                headers: record
                    .headers
                    .map(|header| (header.key.to_vec(), header.value.map(Vec::from)))
                    .collect(),
            });
            true
        });
        polled.await.unwrap();
    }
    records
}

#[tokio::test]
async fn random_records_survive_a_round_trip() {
    let node = Node::start(&["--ephemeral"]);
    let options = ClientOptions { bootstrap: node.bootstrap.clone(), ..ClientOptions::default() };
    let client = Client::connect(options).await.unwrap();
    let create = |topic| exits(&node, 0, &format!("topic create {topic} -p 3 --config retention.ms=-1"), "");
    let mut random = Random::new(SEED);
    let partitions: [Vec<_>; 3] =
        std::array::from_fn(|_| (0..500).map(|_| random_record(&mut random)).collect());
    create("source");
    for (partition, records) in (0..).zip(&partitions) {
        write(&client, "source", partition, records).await;
    }
    let saved = quiet(&node, "consume source --format json", "");
    assert_eq!(saved, quiet(&node, "consume source --json", ""));
    let windows = format!("\u{feff}{}\r\n", saved.replace('\n', "\r\n"));
    let windows = windows.encode_utf16().flat_map(u16::to_le_bytes).collect();
    for (topic, file) in [("copy", saved.into_bytes()), ("windows", windows)] {
        create(topic);
        quiet(&node, &format!("produce {topic} --format json --keep-partitions"), file);
        for (partition, records) in (0..).zip(&partitions) {
            let copied = read(&client, topic, partition).await;
            assert_eq!(copied.len(), records.len());
            assert_eq!(copied.iter().zip(records).find(|(copy, record)| copy != record), None, "seed {SEED}");
        }
    }
}

#[test]
fn plain_text_warns_once_and_only_about_real_losses() {
    let node = Node::start(&["--ephemeral"]);
    let cases = [
        (r#"{"key":"shop::7","value":"v"}"#, "has the separator", false),
        (r#"{"key":"shop:","value":"v"}"#, "has the separator", false),
        (r#"{"value":"v"}"#, "has no key", false),
        (r#"{"key":"k","value":"v","headers":[{"name":"h"}]}"#, "has headers", false),
        (r#"{"key":"k","value":null}"#, "is a tombstone", true),
        (r#"{"key":"k","value":"a\nb"}"#, "contains a line break", true),
        (
            r#"{"key":"k","value":"a\r"}"#,
            "starts with a byte-order mark or ends with a carriage return",
            true,
        ),
    ];
    for (topic, (record, loss, is_in_value)) in cases.into_iter().enumerate() {
        let harmless = r#"{"key":"","value":"a::b"}"#;
        quiet(&node, &format!("produce {topic} --format json"), [harmless, record, record].join("\n"));
        let (_, warning) = exits(&node, 0, &format!("consume {topic} -n 3 --key-separator ::"), "");
        assert!(
            warning.contains(&format!("offset 1 of {topic}-0 {loss}")) && warning.lines().count() == 1,
            "{warning}"
        );
        assert_eq!(
            exits(&node, 0, &format!("consume {topic} -n 3"), "").1.contains(loss),
            is_in_value,
            "{record}"
        );
    }
    assert_says(
        &node,
        0,
        "produce copy --json",
        &quiet(&node, "consume 0 -n 1 --json", ""),
        "use --format json",
    );
}

#[test]
fn json_input_is_kept_exactly_or_rejected() {
    let node = Node::start(&["--ephemeral"]);
    let good = r#"{"key":7,"value":{"n": 1.10},"headers":[{"key":"a","value":"1"},{"name_hex":"62"}],"partition":0}"#;
    quiet(&node, "produce t --format json -H c=3", good);
    assert_eq!(quiet(&node, "consume t -n 1 --format %k|%v|%h", ""), r#"7|{"n": 1.10}|a=1,b=NULL,c=3"#);
    for (line, expected) in [
        ("text", "not a JSON object"),
        (r#"{"key":"k"}"#, "the field value is missing"),
        (r#"{"kye":"k","value":"v"}"#, "unknown field `kye`"),
        (r#"{"value":"a","value":"b"}"#, "duplicate field"),
        (r#"{"value":"a","value_hex":"00"}"#, "both value and value_hex"),
        (r#"{"value_hex":"0"}"#, "value_hex needs two"),
        (r#"{"value":"\ud800"}"#, "value has a \\u escape"),
        (r#"{"value":"v","headers":[{"value":"v"}]}"#, "headers: the field name is missing"),
        (r#"{"value":"v","timestamp":-2}"#, "timestamp -2 is invalid"),
        (r#"{"value":"v","value_schema_id":4}"#, "the value was decoded with schema 4"),
        (r#"{"value":"v","partition":9}"#, "topic t has no partition 9"),
        (r#"{"value":"v"}"#, "--keep-partitions needs"),
    ] {
        let (_, error) =
            exits(&node, 1, "produce t --format json --keep-partitions", [good, line, good].join("\n"));
        assert!(
            error.contains(&format!("line 2: {expected}")) && error.contains("1 record was sent"),
            "{error}"
        );
    }
}

#[test]
fn decoded_records_are_encoded_again() {
    let node = Node::start(&["--ephemeral"]);
    let folder = tempfile::tempdir().unwrap();
    let schema = folder.path().join("word.avsc");
    std::fs::write(&schema, r#""string""#).unwrap();
    quiet(&node, &format!("produce words -Z --value-schema-file {}", schema.display()), "\"a\"\n\n");
    let decoded = quiet(&node, "consume words --schema --json", "");
    quiet(&node, "produce copy --format json --value-schema-id 1", decoded);
    assert_eq!(quiet(&node, "consume copy --format %v{hex}; --null -", ""), "00000000010261;-;");
}

#[test]
fn timestamps_that_the_topic_does_not_keep_cause_a_warning() {
    let node = Node::start(&["--ephemeral"]);
    let (old, before) = (r#"{"value":"v","timestamp":1000}"#, timestamp::now_ms());
    assert_says(&node, 0, "produce expiring --format json", old, "line 1 is older than the retention");
    exits(&node, 0, "topic create stamped --config message.timestamp.type=LogAppendTime", "");
    assert_says(&node, 0, "produce stamped --format json", old, "replaces the records' timestamps");
    quiet(&node, "produce fresh --format json --timestamp now", old);
    assert!(quiet(&node, "consume fresh -n 1 --format %T", "").parse::<i64>().unwrap() >= before);
}

#[test]
fn format_strings_print_every_field() {
    let node = Node::start(&["--ephemeral"]);
    exits(&node, 0, "topic create t -p 3 --config retention.ms=-1", "");
    quiet(
        &node,
        "produce t -p 2 --file - -H a=1 -H a=2 --timestamp 2020-01-02T03:04:05.060Z",
        b"\xbf\xc0\0\0",
    );
    for (format, expected) in [
        (r"%t\t%p\x20%o#%i\n", "t\t2 0#1\n"),
        ("%T,%d{iso}", "1577934245060,2020-01-02T03:04:05.060Z"),
        ("[%k]%K,%S,%V,%R", "[]-1,4,4,\0\0\0\x04"),
        ("%v{hex},%s{base64},%v{int},%v{float}", "bfc00000,v8AAAA==,-1077936128,-1.5"),
        ("{%H%{%h}%%→", "{2{a=1,a=2}%→"),
        ("%h{%k:%v{hex}%}}", "a:31}a:32}"),
    ] {
        assert_eq!(quiet(&node, &format!("consume t -n 1 --format {format}"), ""), expected);
    }
    assert_says(
        &node,
        1,
        "consume t --format %h{%v{int}}",
        "",
        "offset 0 of t-2: a header: the value: {int} needs",
    );
    for (flags, expected) in [
        ("--format yaml", "expected json"),
        ("--format %é", "%é is not a field"),
        ("--format %v%", "ends with %"),
        ("--format %v{hexx}", "unknown modifier"),
        ("--format %h{%k", "no closing brace"),
        ("--format %h{%h}", "cannot be nested"),
        ("--format %v --json", "cannot be combined"),
        ("-f %s", "-f means --follow"),
        ("--from 1h --until 2h", "--until is before --from"),
        ("other --share-group g", "reads one topic"),
        ("--group g --exec cat", "cannot be used with"),
    ] {
        assert_says(&node, 2, &format!("consume t {flags}"), "", expected);
    }
}

#[test]
fn topics_and_ranges_are_selected() {
    let node = Node::start(&["--ephemeral"]);
    let lines: String =
        (0..4).map(|n| format!("{{\"value\":{n},\"timestamp\":{}}}\n", 1000 * (n + 1))).collect();
    for topic in ["a", "ab", "b"] {
        exits(&node, 0, &format!("topic create {topic} -p 3 --config retention.ms=-1"), "");
        quiet(&node, &format!("produce {topic} -p 1 --format json"), &lines);
    }
    for (flags, expected) in [
        ("b a b --from 1 --until 3", "a1,a2,b1,b2,"),
        ("--regex a|b --from -1", "a3,b3,"),
        ("a --from @2000 --until @4000 --follow", "a1,a2,"),
        ("a --from -3 --until -2", "a1,"),
        ("a -p 0,1 --from 2 --until latest --follow", "a2,a3,"),
        ("a --from 3 --until 99", "a3,"),
        ("a -p 0,2", ""),
        ("a --until 0", ""),
    ] {
        assert_eq!(quiet(&node, &format!("consume {flags} --format %t%v,"), ""), expected, "{flags}");
    }
    assert_says(&node, 1, "consume --regex c", "", "no topic matches");
    let soon = timestamp::now_ms() + 1500;
    assert_eq!(quiet(&node, &format!("consume a --from 3 --follow --until @{soon}"), ""), "3\n");
    assert!(timestamp::now_ms() >= soon);
}
