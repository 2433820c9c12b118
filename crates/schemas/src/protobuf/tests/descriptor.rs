//! Descriptors, which some clients send or request.

use super::{ORDERS, parse_error, parsed};

#[test]
fn a_descriptor_is_equivalent_to_the_text() {
    let schema = parsed(ORDERS);
    let sent = parsed(&schema.serialized());
    assert_eq!(sent.normalized(), schema.normalized());
    assert!(
        sent.canonical().contains("repeated .shop.v1.Order.ByNameEntry by_name = 3;"),
        "{}",
        sent.canonical()
    );
    assert!(sent.canonical().contains("option map_entry = true;"), "{}", sent.canonical());
    assert_eq!(sent.problems_reading(&schema).expect("within the limits"), [""; 0]);
}

#[test]
fn names_in_a_descriptor_must_be_valid() {
    // A file with a message named `a b`.
    assert!(
        parse_error("IgUKA2EgYg==").starts_with("cannot parse the text of this descriptor: line 2"),
        "{}",
        parse_error("IgUKA2EgYg==")
    );
    assert_eq!(parsed("IgMKAWE=").canonical(), "\nmessage a {}\n");
}

#[test]
fn a_default_stays_as_it_was() {
    let text = "message M { optional bytes b = 1 [default = \"a\\\"\\001\"]; optional string s = 2 [default = \"it's\"]; }";
    let schema = parsed(text);
    assert_eq!(parsed(&schema.serialized()).normalized(), schema.normalized());
}
