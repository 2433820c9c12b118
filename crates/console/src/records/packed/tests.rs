//! Most CBOR examples are those of RFC 8949, appendix A.

use super::PackedFormat::{Cbor, MessagePack};
use super::*;
use crate::values::from_hexadecimal;

fn decode(format: PackedFormat, hex: &str) -> String {
    let decoded = format.decode(&from_hexadecimal(hex).unwrap());
    decoded.map_or_else(|reason| reason, |json| json.to_string().replace('"', "'"))
}

#[test]
fn message_pack_is_decoded_exactly() {
    for (hex, expected) in [
        ("95 c0 c3 ff d0 80 cd 1267", "[null,true,-1,-128,4711]"),
        ("92 cf ffffffffffffffff d3 8000000000000000", "[18446744073709551615,-9223372036854775808]"),
        ("93 ca 3dcccccd cb 7ff8000000000000 ca ff800000", "[0.1,'NaN','-Infinity']"),
        ("93 a2 c3a9 c4 02 6869 a1 ff", "['é',{'@bytes':'6869'},{'@bytes':'ff'}]"),
        ("82 a1 62 01 07 80", "{'b':1,'7':{}}"),
        ("82 a1 31 c2 01 c3", "{'@entries':[{'key':'1','value':false},{'key':1,'value':true}]}"),
        ("81 91 01 02", "{'@entries':[{'key':[1],'value':2}]}"),
        ("d5 05 abcd", "{'@ext':5,'@bytes':'abcd'}"),
        ("d6 ff 0000003c", "'1970-01-01T00:01:00Z'"),
        ("d7 ff 00000004 0000003c", "'1970-01-01T00:01:00.000000001Z'"),
        ("c7 0c ff 00000002 ffffffffffffffff", "'1969-12-31T23:59:59.000000002Z'"),
        ("d7 ff fffffffc 00000000", "{'@ext':-1,'@bytes':'fffffffc00000000'}"),
        ("01 0203", "not MessagePack: 2 bytes after the value"),
        ("92 01 c1", "not MessagePack: invalid or truncated at byte 2"),
        ("dd ffffffff 01", "not MessagePack: invalid or truncated at byte 6"),
        ("c6 ffffffff 01", "not MessagePack: invalid or truncated at byte 0"),
        ("", "not MessagePack: invalid or truncated at byte 0"),
    ] {
        assert_eq!(decode(MessagePack, hex), expected, "{hex}");
    }
}

#[test]
fn cbor_is_decoded_exactly() {
    for (hex, expected) in [
        ("82 1b ffffffffffffffff 3b ffffffffffffffff", "[18446744073709551615,-18446744073709551616]"),
        (
            "82 c249 010000000000000000 c349 010000000000000000",
            "[18446744073709551616,-18446744073709551617]",
        ),
        (
            "c250 ff000000000000000000000000000000",
            "{'@tag':2,'@value':{'@bytes':'ff000000000000000000000000000000'}}",
        ),
        ("85 f98000 f97bff f90001 f97e00 f9fc00", "[-0.0,65504.0,5.960464477539063e-8,'NaN','-Infinity']"),
        ("82 fa 47c35000 fb 3ff199999999999a", "[100000.0,1.1]"),
        ("85 f4 f5 f6 f7 f8ff", "[false,true,null,{'@simple':23},{'@simple':255}]"),
        ("c1 1a 514b67b0", "{'@tag':1,'@value':1363896240}"),
        ("d9d9f7 a2 01 02 03 04", "{'1':2,'3':4}"),
        ("a2 6161 01 6161 02", "{'@entries':[{'key':'a','value':1},{'key':'a','value':2}]}"),
        ("82 5f 420102 43030405 ff 7f 657374726561 646d696e67 ff", "[{'@bytes':'0102030405'},'streaming']"),
        ("bf 6161 01 6162 9f 02 03 ff ff", "{'a':1,'b':[2,3]}"),
        ("00 00", "not CBOR: 1 byte after the value"),
        ("81 ff", "not CBOR: invalid or truncated at byte 1"),
        ("bf 00 ff", "not CBOR: invalid or truncated at byte 2"),
        ("9b ffffffffffffffff 00", "not CBOR: invalid or truncated at byte 10"),
    ] {
        assert_eq!(decode(Cbor, hex), expected, "{hex}");
    }
    for hex in
        ["1c", "ff", "fc", "f814", "61ff", "5f 6100 ff", "5b ffffffffffffffff 00", "c0", "9f", "f900", "1901"]
    {
        assert!(decode(Cbor, hex).starts_with("not CBOR: invalid"), "{hex}");
    }
}

#[test]
fn depth_and_size_are_bounded() {
    for (format, level) in [(MessagePack, "91"), (Cbor, "81"), (Cbor, "c1"), (Cbor, "d9d9f7")] {
        assert!(!decode(format, &(level.repeat(DEPTH_MAX) + "00")).starts_with("not"));
        assert!(decode(format, &level.repeat(100_000)).ends_with("deeper than 64 levels"));
    }
    assert!(decode(Cbor, &format!("9f{}ff", "40".repeat(ITEMS_MAX))).ends_with("more than 200,000 items"));
    let large = [&b"\x81\xa1a\xc6\x00\x10\x00\x00"[..], &vec![0; BYTES_MAX]].concat();
    assert!(PackedFormat::detect(&large).unwrap().1.unwrap_err().contains("larger than 1"));
}

#[test]
fn only_maps_of_names_are_detected() {
    let detect = |hex: &str| PackedFormat::detect(&from_hexadecimal(hex).unwrap()).map(|(format, _)| format);
    for (hex, format) in [
        ("81 a26964 07", MessagePack),
        ("a1 626964 07", Cbor),
        ("bf 626964 07 ff", Cbor),
        ("d9d9f7 01", Cbor),
    ] {
        assert_eq!(detect(hex), Some(format), "{hex}");
    }
    for hex in [
        "80",
        "a0",
        "bfff",
        "81a16107",
        "92 a26964 07",
        "81 a26964 07 00",
        "82 a26964 07 01 02",
        "81 a20064 07",
    ] {
        assert_eq!(detect(hex), None, "{hex}");
    }
    // Random numbers, UUIDs and compressed data.
    let mut state = 1_u64;
    let mut byte = || {
        state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        state.to_be_bytes()[0]
    };
    for length in [2, 4, 8, 16, 100].into_iter().cycle().take(250_000) {
        let bytes: Vec<u8> = (0..length).map(|_| byte()).collect();
        assert!(PackedFormat::detect(&bytes).is_none(), "{bytes:x?}");
    }
}
