//! Compatibility of Protobuf schemas.

use super::{parsed, with_files};

/// Returns the kinds of the differences, with their paths.
fn problems(messages: [&str; 2]) -> Vec<String> {
    let [writer, reader] = messages.map(|messages| parsed(&format!("syntax = \"proto3\"; {messages}")));
    short(&reader.problems_reading(&writer).expect("within the limits"))
}

fn short(problems: &[String]) -> Vec<String> {
    let short = problems.iter().map(|problem| {
        let kind = problem.split('"').nth(1).unwrap_or_default();
        let path = problem.split('\'').nth(1).unwrap_or_default();
        format!("{kind} {path}")
    });
    short.collect()
}

#[test]
fn compatible_changes_are_accepted() {
    for (writer, reader) in [
        ("message M {}", "message M { string s = 1; }"),
        ("message M { string s = 1; }", "message M {}"),
        ("message M { string s = 1; }", "message M { string other = 1; }"),
        ("message M { string s = 1; }", "message M { repeated bytes s = 1; }"),
        ("message M { int32 i = 1; }", "message M { uint64 i = 1; }"),
        ("message M { int32 i = 1; }", "message M { E i = 1; } enum E { A = 0; }"),
        ("message M {} enum E { A = 0; }", "message N {} message M {}"),
        ("message M { string s = 1; }", "message M { oneof o { string s = 1; int32 i = 2; } }"),
        ("message M { oneof o { string s = 1; } }", "message M { string s = 1; }"),
        ("message M { oneof o { string s = 1; int32 i = 2; } }", "message M {}"),
    ] {
        assert_eq!(problems([writer, reader]), [""; 0], "{writer} → {reader}");
    }
}

#[test]
fn incompatible_changes_are_reported() {
    for (writer, reader, expected) in [
        ("message M {}", "package p; message M {}", "PACKAGE_CHANGED #/"),
        ("message M { message N {} }", "message M {}", "MESSAGE_REMOVED #/M/N"),
        ("message M { string s = 1; }", "message M { M s = 1; }", "FIELD_KIND_CHANGED #/M/1"),
        ("message M { int32 i = 1; }", "message M { sint32 i = 1; }", "FIELD_SCALAR_KIND_CHANGED #/M/1"),
        (
            "message M { optional int32 i = 1; }",
            "message M { repeated int32 i = 1; }",
            "FIELD_NUMERIC_LABEL_CHANGED #/M/1",
        ),
        (
            "message M { map<string, int32> m = 1; }",
            "message M { map<string, string> m = 1; }",
            "FIELD_SCALAR_KIND_CHANGED #/M/1",
        ),
        (
            "message M { A a = 1; } message A {} message B {}",
            "message M { B a = 1; } message A {} message B {}",
            "FIELD_NAMED_TYPE_CHANGED #/M/1",
        ),
        (
            "message M { oneof o { string s = 1; int32 i = 2; } }",
            "message M { oneof o { string s = 1; } }",
            "ONEOF_FIELD_REMOVED #/M/o/2",
        ),
        (
            "message M { string s = 1; int32 i = 2; }",
            "message M { oneof o { string s = 1; int32 i = 2; } }",
            "MULTIPLE_FIELDS_MOVED_TO_ONEOF #/M/o",
        ),
        (
            "message M { string s = 1; oneof o { int32 i = 2; } }",
            "message M { oneof o { string s = 1; int32 i = 2; } }",
            "FIELD_MOVED_TO_EXISTING_ONEOF #/M/o",
        ),
    ] {
        assert_eq!(problems([writer, reader]), [expected], "{writer} → {reader}");
    }
}

#[test]
fn required_fields_cannot_be_added_or_removed() {
    let (without, with) = (parsed("message M {}"), parsed("message M { required string s = 1; }"));
    assert_eq!(
        short(&with.problems_reading(&without).expect("within the limits")),
        ["REQUIRED_FIELD_ADDED #/M/1"]
    );
    assert_eq!(
        short(&without.problems_reading(&with).expect("within the limits")),
        ["REQUIRED_FIELD_REMOVED #/M/1"]
    );
}

#[test]
fn a_change_in_an_import_is_reported_at_the_fields_that_use_it() {
    let text = "syntax = \"proto3\"; import \"n.proto\"; message M { other.N n = 1; string s = 2; }";
    let file = |kind| format!("syntax = \"proto3\"; package other; message N {{ N n = 1; {kind} i = 2; }}");
    let [writer, reader] = ["int32", "double"].map(|kind| with_files(text, &[("n.proto", &file(kind))]));
    let mut problems = short(&reader.problems_reading(&writer).expect("within the limits"));
    problems.sort();
    let expected = [
        "FIELD_NAMED_TYPE_CHANGED #/M/1",
        "FIELD_NAMED_TYPE_CHANGED #/N/1",
        "FIELD_SCALAR_KIND_CHANGED #/N/2",
    ];
    assert_eq!(problems, expected);
    assert_eq!(short(&writer.problems_reading(&writer).expect("within the limits")), [""; 0]);
}

#[test]
fn a_field_can_be_added_to_thousands() {
    for (open, close) in [("", ""), ("oneof o {", "}")] {
        let [writer, reader] = [16_000, 16_001].map(|count| {
            let fields = (1..=count).map(|number| format!("M f{number} = {number};")).collect::<String>();
            parsed(&format!("syntax = 'proto3'; message M {{ {open} {fields} {close} }}"))
        });
        assert_eq!(short(&reader.problems_reading(&writer).expect("within the limits")), [""; 0]);
    }
}

#[test]
fn exceeding_the_limits_is_not_reported_as_a_difference() {
    let fields = (1..=400).map(|number| format!("int32 f{number} = {number};")).collect::<String>();
    let file = |n| (format!("p{n}"), format!("syntax = 'proto3'; package p{n}; message T {{ {fields} }}"));
    let files = (0..20).map(file).collect::<Vec<_>>();
    let files = files.iter().map(|(name, text)| (name.as_str(), text.as_str())).collect::<Vec<_>>();
    // Each type is compared with each other one.
    let [writer, reader] = [1, 20].map(|step| {
        let fields = (1..=400).map(|n| format!("p{}.T f{n} = {n};", n / step % 20)).collect::<String>();
        with_files(&format!("syntax = 'proto3'; message M {{ {fields} }}"), &files)
    });
    assert_eq!(reader.problems_reading(&writer), Err(crate::ComparisonLimit::Pairs));
}
