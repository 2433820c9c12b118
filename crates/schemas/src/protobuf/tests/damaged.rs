//! Arbitrary input is accepted or rejected, without a panic.

use proptest::prelude::*;

use super::super::ProtobufSchema;
use super::{ORDERS, parsed};

/// Generates schemas with dropped, duplicated and moved tokens.
fn damaged() -> impl Strategy<Value = String> {
    let words = ORDERS.split_inclusive([' ', ';', '{', '}', '\n']).map(str::to_owned).collect::<Vec<_>>();
    let changes = proptest::collection::vec((0..words.len(), 0..words.len(), 0..3), 0..4);
    changes.prop_map(move |changes| {
        let mut words = words.clone();
        for (from, to, how) in changes {
            match how {
                0 => words[from].clear(),
                1 => words.swap(from, to),
                _ => words[to] = format!("{}{}", words[to], words[from]),
            }
        }
        words.concat()
    })
}

proptest! {
    #[test]
    fn an_accepted_schema_round_trips_and_is_self_compatible(text in damaged(), value: Vec<u8>) {
        if let Ok(schema) = ProtobufSchema::parse(&text, &[]) {
            let again = parsed(schema.canonical());
            prop_assert_eq!(again.canonical(), schema.canonical());
            prop_assert_eq!(parsed(&schema.normalized()).normalized(), schema.normalized());
            prop_assert_eq!(parsed(&schema.serialized()).normalized(), schema.normalized());
            prop_assert!(schema.problems_reading(&schema).expect("within the limits").is_empty());
            let _ = schema.decode(&value);
        }
    }

    #[test]
    fn arbitrary_bytes_are_decoded_or_rejected(value in proptest::collection::vec(0_u8..80, 0..60)) {
        let schema = parsed(ORDERS);
        if let Ok(json) = schema.decode(&value) {
            let again = schema.encode(&json).map(|bytes| schema.decode(&bytes));
            // A value of an unknown type can be decoded, but not encoded.
            prop_assert!(matches!(again, Ok(Ok(_))) || json.to_string().contains("\"by\""), "{json}: {again:?}");
        }
    }

    #[test]
    fn arbitrary_text_is_parsed_or_rejected(text: String) {
        let _ = ProtobufSchema::parse(&text, &[]);
    }
}
