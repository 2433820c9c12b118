//! `chronik produce` with tables, JSON arrays and the lines of kcat.

use crate::common::Node;
use crate::record_formats::{assert_says, quiet};

const CITIES: &str =
    "\u{feff}zip;name;people;coastal\r\n01067;\"Dresden\r\nAltstadt\";563311;FALSE\r\n24103;Kiel;;true\r\n";

#[test]
fn each_format_is_suggested_and_then_read() {
    let node = Node::start(&["--ephemeral"]);
    let kcat = r#"{"topic":"t","partition":0,"offset":9,"key":"k","payload":"v"}"#;
    for (format, flags, input, expected) in [
        (
            "csv",
            " --key-column zip --json-columns people",
            CITIES,
            r#"01067={"zip":"01067","name":"Dresden\r\nAltstadt","people":563311,"coastal":"FALSE"}|24103={"zip":"24103","name":"Kiel","people":null,"coastal":"true"}|"#,
        ),
        ("tsv", " --key k", "a\tb\n1,5\t2\n", r#"k={"a":"1,5","b":"2"}|"#),
        (
            "json-array",
            " --key-column id",
            "[\n {\"id\": 1.0},\n {\"id\": \"x\"}\n]",
            r#"1.0={"id":1.0}|x={"id":"x"}|"#,
        ),
        ("kcat", "", kcat, "k=v|"),
    ] {
        assert_says(&node, 0, "produce text", input, &format!("use --format {format},"));
        quiet(&node, "produce text --format lines", input);
        quiet(&node, &format!("produce {format} -p 0 --format {format}{flags}"), input);
        assert_eq!(quiet(&node, &format!("consume {format} --format %k=%v|"), ""), expected);
    }
    assert_says(
        &node,
        2,
        "produce text --format kcat --key k",
        "",
        "--key cannot be used with --format kcat",
    );
    assert_says(&node, 1, "produce text --format csv", "a,b\n1,2\n3\n", "1 record was sent before the error");
    let endless = "x".repeat(33 << 20);
    assert_says(&node, 1, "produce text", &endless, "line 1 exceeds 33554432 bytes, but topic text accepts");
}

#[test]
fn a_schema_gives_the_cells_their_types() {
    let (node, directory) = (Node::start(&["--ephemeral"]), tempfile::tempdir().unwrap());
    let avro = r#"{"type":"record","name":"City","fields":[{"name":"zip","type":"string"},{"name":"name","type":"string"},
        {"name":"people","type":["null","int"]},{"name":"coastal","type":"boolean"}]}"#;
    let json = r#"{"type":"object","properties":{"zip":{"type":"string"},"name":{"type":"string"},
        "people":{"type":"integer"},"coastal":{"type":"boolean"}}}"#;
    let proto = "syntax = \"proto3\"; message City { string zip = 1; string name = 2; optional int32 people = 3; bool coastal = 4; }";
    let key = directory.path().join("key.avsc");
    std::fs::write(&key, "\"string\"").unwrap();
    for (topic, schema, missing) in
        [("avsc", avro, r#""people":null,"#), ("json", json, ""), ("proto", proto, "")]
    {
        let path = directory.path().join(format!("city.{topic}"));
        std::fs::write(&path, schema).unwrap();
        let produce = format!(
            "produce {topic} -p 0 --format csv --key-column zip --value-schema-file {} --key-schema-file {}",
            path.display(),
            key.display()
        );
        quiet(&node, &produce, CITIES);
        assert_eq!(
            quiet(&node, &format!("consume {topic} --schema --format %k=%v|"), ""),
            format!(
                r#""01067"={{"zip":"01067","name":"Dresden\r\nAltstadt","people":563311,"coastal":false}}|"24103"={{"zip":"24103","name":"Kiel",{missing}"coastal":true}}|"#
            )
        );
        assert_says(
            &node,
            1,
            &produce,
            "zip,name,people,coastal\n1,x,1.5,true\n",
            "line 2: the value does not match",
        );
    }
}
