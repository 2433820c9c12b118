//! A value is kept exactly, or rejected.

use proptest::prelude::*;
use serde_json::{Value, json};

use super::value_tests::{field, schema};
use crate::JsonForm;

fn parse(text: &str) -> Value {
    serde_json::from_str(text).expect(text)
}

/// Encodes a value as a field of this type, and returns the text of the decoded field or the error.
fn through(of: &str, value: &str) -> Result<String, String> {
    let schema = field(of);
    let bytes = schema.encode(&json!({"f": parse(value)})).map_err(|error| error.0)?;
    let decoded = schema.decode(&bytes).expect(value);
    assert_eq!(schema.encode(&decoded), Ok(bytes), "{decoded} is encoded differently");
    Ok(decoded["f"].to_string())
}

#[track_caller]
fn kept(of: &str, value: &str, expected: &str) {
    assert_eq!(through(of, value), Ok(parse(expected).to_string()), "{value} as {of}");
}

#[track_caller]
fn rejected(of: &str, value: &str, reason: &str) {
    let error = through(of, value).expect_err(value);
    assert!(error.contains(reason), "{value} was rejected for another reason: {error}");
}

fn decimal(precision: u32, scale: u32) -> String {
    format!(r#"{{"type":"bytes","logicalType":"decimal","precision":{precision},"scale":{scale}}}"#)
}

fn logical(kind: &str, name: &str) -> String {
    format!(r#"{{"type":"{kind}","logicalType":"{name}"}}"#)
}

#[test]
fn in_avros_json_encoding_a_decimal_is_its_bytes_or_a_number() {
    let encode = |of: &str, value| field(of).encode_as(JsonForm::Standard, &json!({"f": parse(value)}));
    let price = decimal(20, 2);
    assert_eq!(encode(&price, "12.50"), Ok(vec![4, 0x04, 0xe2]));
    assert_eq!(encode(&price, r#""12.50""#), Ok(b"\x0a12.50".to_vec()));
    let optional = format!(r#"["null",{price}]"#);
    for value in ["12.5", r#"{"bytes":12.5}"#] {
        assert_eq!(encode(&optional, value), Ok(vec![2, 4, 0x04, 0xe2]));
    }
    for of in [&price, &optional] {
        assert!(encode(of, "12.505").unwrap_err().0.contains("2 digits after the point"));
    }
    assert_eq!(encode(&format!(r#"[{price},"int","long"]"#), "5"), Ok(vec![2, 10]));
}

#[test]
fn decimals_keep_every_digit() {
    kept(&decimal(20, 2), "1234567890123456.78", r#""1234567890123456.78""#);
    kept(&decimal(77, 38), r#""12.5""#, &format!(r#""12.5{}""#, "0".repeat(37)));
    let widest = format!("-{}.{}", "9".repeat(9000), "9".repeat(1000));
    kept(&decimal(10_000, 1000), &widest, &format!("{widest:?}"));
    for value in ["12.5", "12.500", "1.25e1", "1250E-2", r#""012.5""#, r#""0.125e+2""#, r#""0x04e2""#] {
        kept(&decimal(4, 2), value, r#""12.50""#);
    }
    for zero in ["0", "-0.000", "0e999999999999999999999"] {
        kept(&decimal(2, 2), zero, r#""0.00""#);
    }
    let fixed = r#"{"type":"fixed","name":"F","size":32,"logicalType":"decimal","precision":76,"scale":2}"#;
    kept(fixed, "12.5", r#""12.50""#);
    kept(fixed, "-0.0", r#""0.00""#);
    assert_eq!(schema(fixed).encode(&parse("-1.28")), Ok([[0xff; 31].as_slice(), &[0x80]].concat()));
    kept(&fixed.replace("32", "20000"), "-12.5", r#""-12.50""#);
}

#[test]
fn decimals_are_never_rounded() {
    rejected(
        &decimal(4, 2),
        "0.125",
        "0.125 has more than the 2 digits after the point that decimal(4,2) holds",
    );
    rejected(&decimal(4, 2), "1.00000000000000000000001", "after the point");
    rejected(&decimal(4, 2), "1e-999999999999999999999", "after the point");
    rejected(&decimal(4, 2), "100", "2 digits before the point");
    rejected(&decimal(4, 2), "1e999999999999999999999", "before the point");
    rejected(&format!(r#"["null",{}]"#, decimal(4, 2)), "0.125", "after the point");
    for text in ["", "-", "1e", "1_0", "+1", "1.2.3", "NaN", "0x1", "１"] {
        rejected(&decimal(4, 2), &format!("{text:?}"), "is not a valid decimal");
    }
}

#[test]
fn the_work_for_decimals_is_bounded() {
    let huge = decimal(2_000_000_000, 0);
    rejected(&huge, "1e1999999999", "exceeds the limit of 10000");
    rejected(&decimal(2_000_000_000, 1_999_999_999), "1", "exceeds the limit of 10000");
    let bytes = format!(r#""0x{}""#, "7f".repeat(200_000));
    kept(&huge, &bytes, &bytes);
    // Two bytes expand to 10,000 digits.
    let list = schema(&format!(r#"{{"type":"array","items":{}}}"#, decimal(10_000, 10_000)));
    let bytes = [[0xd0, 0x0f].as_slice(), &[2, 1].repeat(1000), &[0]].concat();
    assert!(list.decode(&bytes).unwrap_err().0.contains("too many values"));
}

#[test]
fn big_decimals_keep_their_scale() {
    let big = logical("bytes", "big-decimal");
    assert_eq!(field(&big).encode(&parse(r#"{"f":12.50}"#)), Ok(vec![8, 4, 0x04, 0xe2, 4]));
    for text in ["12.50", "-0.001", "0", "0.00", "12e+3", "1e-2147483647", "123456789012345678901234567890.1"]
    {
        kept(&big, text, &format!("{text:?}"));
    }
    rejected(&big, "1e-2147483648", "out of range");
    rejected(&big, r#""many""#, "is not a valid big-decimal");
    // These bytes are no number.
    kept(&big, r#""0x6162""#, r#""0x6162""#);
}

#[test]
fn integers_may_have_any_notation() {
    for (value, expected) in
        [("1.0", "1"), ("1e3", "1000"), ("-1200e-2", "-12"), ("-0.0", "0"), ("0e99999", "0")]
    {
        kept(r#""int""#, value, expected);
        kept(r#""long""#, value, expected);
    }
    kept(r#""long""#, "9007199254740993.0", "9007199254740993");
    kept(r#""long""#, "-9.223372036854775808e18", "-9223372036854775808");
    rejected(r#""long""#, "1.0000000000000000000001", "is not a valid long");
    rejected(r#""int""#, "2147483648", "out of range for the type int");
    for value in ["9223372036854775808", "1e19", "1e39", "1e999999999999"] {
        rejected(r#""long""#, value, "out of range for the type long");
    }
}

#[test]
fn floats_round_only_fractions() {
    kept(r#""float""#, "0.123456789", "0.12345679");
    kept(r#""float""#, "3.4028234663852886e38", "3.4028235e38");
    kept(r#""float""#, "1e-45", "1e-45");
    // Rounding to a double first would give the next float.
    kept(r#""float""#, "1.00000005960464477539062500001", "1.0000001");
    kept(r#""double""#, "-0.0", "-0.0");
    kept(r#""double""#, "1e300", "1e300");
    kept(r#""double""#, "1152921504606846976", "1.152921504606847e18");
    kept(r#""double""#, "1152921504606847000", "1.152921504606847e18");
    rejected(r#""float""#, "16777217", "write the nearest one, 16777216");
    rejected(r#""double""#, "9007199254740993", "cannot hold 9007199254740993 exactly");
    rejected(r#""double""#, "9007199254740993.0", "exactly");
    rejected(r#""float""#, "1e39", "would become infinite");
    rejected(r#""double""#, "-1e999999999", "would become infinite");
    rejected(r#""float""#, "1e-46", "would become 0");
    rejected(r#""double""#, "1e-400", "would become 0");
}

#[test]
fn a_union_uses_the_branch_that_keeps_the_value() {
    kept(r#"["double","long"]"#, "9007199254740993", r#"{"long":9007199254740993}"#);
    kept(r#"["double","long"]"#, "1152921504606847000", r#"{"long":1152921504606847000}"#);
    kept(r#"["double","long"]"#, "1", r#"{"double":1.0}"#);
    kept(r#"["long","double"]"#, "1.0", r#"{"double":1.0}"#);
    kept(r#"["long","double"]"#, "-0", r#"{"double":-0.0}"#);
    kept(r#"["double","long"]"#, "9007199254740993.0", r#"{"long":9007199254740993}"#);
    // A float or a double that is sent again as it was displayed stays one.
    for (of, value) in
        [("float", "33616162000000.0"), ("float", "3790300.2"), ("double", "562949953421312.2")]
    {
        kept(&format!(r#"["{of}",{}]"#, decimal(20, 2)), value, value);
    }
    kept(r#"["float","double"]"#, "0.1", r#"{"float":0.1}"#);
    for value in ["1e300", "1e-300", "0.123456789", "16777217.0"] {
        kept(r#"["float","double"]"#, value, &format!(r#"{{"double":{value}}}"#));
    }
    kept(r#"["float","double"]"#, "0.1234567890123456789", r#"{"double":0.12345678901234568}"#);
    kept(r#"["float","double"]"#, r#"{"float":0.123456789}"#, r#"{"float":0.12345679}"#);
    rejected(r#"["float","double"]"#, r#"{"float":1e300}"#, "f.float: 1e+300 is out of range");
    rejected(r#"["float","double"]"#, "9007199254740993", "matches none");
    kept(&format!(r#"["double",{}]"#, decimal(20, 2)), "1234567890123456.78", r#""1234567890123456.78""#);
    kept(&format!(r#"[{},"string"]"#, decimal(20, 2)), r#""007""#, r#"{"string":"007"}"#);
    kept(&format!(r#"[{},"string"]"#, logical("int", "date")), r#""2026""#, r#"{"string":"2026"}"#);
    let record = |name: &str, of: &str| {
        format!(r#"{{"type":"record","name":"{name}","fields":[{{"name":"x","type":["null","{of}"]}}]}}"#)
    };
    let records = format!("[{},{}]", record("A", "float"), record("B", "double"));
    kept(&records, r#"{"x":0.123456789}"#, r#"{"B":{"x":0.123456789}}"#);
}

#[test]
fn a_branch_name_is_not_mistaken_for_a_map_key() {
    let strings = schema(r#"["double",{"type":"map","values":"string"}]"#);
    let maps = schema(
        r#"["int","long",{"type":"map","values":{"type":"map","values":{"type":"map","values":"int"}}}]"#,
    );
    for (schema, bytes) in [
        (&strings, [&[0], f64::NAN.to_le_bytes().as_slice()].concat()),
        (&strings, b"\x02\x02\x0cdouble\x06NaN\0".to_vec()),
        (&maps, b"\x04\x02\x08long\0\0".to_vec()),
        (&maps, b"\x04\x02\x06map\x02\x08long\0\0\0".to_vec()),
    ] {
        let value = schema.decode(&bytes).unwrap();
        assert_eq!(schema.encode(&value), Ok(bytes), "{value}");
    }
}

#[test]
fn defaults_are_encoded_as_readers_resolve_them() {
    let floats = schema(
        r#"{"type":"record","name":"R","fields":[{"name":"a","type":"float","default":16777217},
        {"name":"b","type":["float","double"],"default":0.123456789}]}"#,
    );
    let decoded = floats.decode(&floats.encode(&json!({})).unwrap());
    assert_eq!(decoded, Ok(parse(r#"{"a":16777216.0,"b":{"float":0.12345679}}"#)));
    let long = json!({"type": "array", "items": {"type": "record", "name": "R", "fields": [
        {"name": "a", "type": "string", "default": "a".repeat(500_000)}]}});
    let error = schema(&long.to_string()).encode(&vec![json!({}); 10_000].into()).unwrap_err();
    assert!(error.0.contains("too many values"), "{error}");
}

#[test]
fn times_are_never_truncated() {
    let (millis, nanos) = (logical("long", "timestamp-millis"), logical("long", "timestamp-nanos"));
    kept(&millis, r#""2026-01-31T13:00:00.123000000000+01:00""#, r#""2026-01-31T12:00:00.123Z""#);
    kept(&millis, "1e3", r#""1970-01-01T00:00:01Z""#);
    kept(&millis, "9223372036854775807", r#""9223372036854775807""#);
    kept(&nanos, "-9223372036854775808", r#""1677-09-21T00:12:43.145224192Z""#);
    rejected(&millis, r#""2026-01-31T12:00:00.1234Z""#, "holds 3 digits after the point");
    rejected(&millis, r#""2026-01-31T12:00:00.0000000001Z""#, "holds 3 digits");
    rejected(&nanos, r#""2026-01-31T12:00:00.1234567891Z""#, "holds 9 digits");
    rejected(&logical("long", "time-micros"), r#""12:00:00.0000010001""#, "holds 6 digits");
    rejected(&nanos, r#""2016-12-31T23:59:60Z""#, "leap seconds");
    rejected(&nanos, r#""2263-01-01T00:00:00Z""#, "2262");
    rejected(&logical("long", "local-timestamp-millis"), r#""2026-01-31T12:00:00+01:00""#, "a string like");
    rejected(&logical("int", "date"), r#""2026-01-31T12:00:00Z""#, r#"a string like "2026-01-31""#);
}

#[test]
fn durations_and_uuids_are_complete() {
    let duration = r#"{"type":"fixed","name":"D","size":12,"logicalType":"duration"}"#;
    kept(
        duration,
        r#"{"days":1.0,"months":0,"millis":4294967295}"#,
        r#"{"months":0,"days":1,"millis":4294967295}"#,
    );
    for value in [
        r#"{"months":0,"days":1,"millis":0,"hours":2}"#,
        r#"{"months":0,"days":1}"#,
        r#"{"months":0,"days":1.5,"millis":0}"#,
        r#"{"months":-1,"days":1,"millis":0}"#,
        r#""P1Y2M3DT4H5M""#,
    ] {
        rejected(duration, value, "exactly the fields months, days and millis");
    }
    let uuid = r#"{"type":"fixed","name":"U","size":16,"logicalType":"uuid"}"#;
    kept(uuid, r#""123E4567-E89B-42D3-A456-426614174000""#, r#""123e4567-e89b-42d3-a456-426614174000""#);
    rejected(uuid, r#""123e4567""#, "requires 16");
}

#[test]
fn damaged_bytes_are_not_decoded_to_another_value() {
    assert!(schema(r#""string""#).decode(&[2, 0xff]).unwrap_err().0.contains("UTF-8"));
    assert!(
        schema(r#"{"type":"map","values":"null"}"#).decode(&[2, 2, 0xff, 0]).unwrap_err().0.contains("UTF-8")
    );
    let wide = [[0x80; 9].as_slice(), &[2]].concat();
    assert!(schema(r#""long""#).decode(&wide).unwrap_err().0.contains("64 bits"));
}

#[test]
fn the_typed_form_has_numbers_and_no_branch_names() {
    let millis = logical("long", "timestamp-millis");
    for (of, value, expected) in [
        (decimal(30, 2), r#""1234567890123456789.10""#, "1234567890123456789.10"),
        (format!(r#"["string",{}]"#, decimal(4, 2)), r#"{"bytes":"-9"}"#, "-9.00"),
        (logical("bytes", "big-decimal"), r#""12e+3""#, "12e+3"),
        (r#"["int","long"]"#.to_owned(), r#"{"long":9007199254740993}"#, "9007199254740993"),
        (millis.clone(), "0", r#""1970-01-01T00:00:00Z""#),
        (millis, "9223372036854775807", "9223372036854775807"),
    ] {
        let schema = field(&of);
        let bytes = schema.encode(&json!({"f": parse(value)})).unwrap();
        assert_eq!(schema.decode_as(JsonForm::Typed, &bytes), Ok(json!({"f": parse(expected)})));
    }
}

proptest! {
    #[test]
    fn every_float_survives_its_text(single: u32, double: u64) {
        let (single, double) = (f32::from_bits(single), f64::from_bits(double));
        for (of, bytes, is_nan) in [
            (r#""float""#, single.to_le_bytes().to_vec(), single.is_nan()),
            (r#""double""#, double.to_le_bytes().to_vec(), double.is_nan()),
        ] {
            let schema = schema(of);
            let text = schema.decode(&bytes).unwrap().to_string();
            prop_assert!(is_nan || schema.encode(&parse(&text)) == Ok(bytes), "{}", text);
        }
    }
}
