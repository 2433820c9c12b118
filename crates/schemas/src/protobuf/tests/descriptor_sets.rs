//! Message types from descriptor sets.

use prost_reflect::prost::Message as _;
use prost_reflect::prost_types::{FileDescriptorProto, FileDescriptorSet};
use serde_json::json;

use super::{parsed, with_files};
use crate::{DescriptorSets, ProtobufSchema};

const SITE: &str = "syntax = 'proto3'; package geo; message Site { string zip_code = 1; }";
const WEATHER: &str =
    "syntax = 'proto3'; package sky; import 'site.proto'; import 'google/protobuf/timestamp.proto';
    message Weather { geo.Site near_site = 1; google.protobuf.Timestamp seen_at = 2; }";

/// Returns a set with one file.
fn set(name: &str, schema: &ProtobufSchema) -> Vec<u8> {
    let file = FileDescriptorProto::decode(&*schema.descriptor_of(name, &schema.file)).unwrap();
    FileDescriptorSet { file: vec![file] }.encode_to_vec()
}

fn weather() -> (&'static str, Vec<u8>) {
    ("a.binpb", set("weather.proto", &with_files(WEATHER, &[("site.proto", SITE)])))
}

fn site(text: &str) -> (&'static str, Vec<u8>) {
    ("b.binpb", set("site.proto", &parsed(text)))
}

#[test]
fn sets_import_each_other_and_the_well_known_files() {
    let sets = DescriptorSets::parse(&[weather(), site(SITE), site(SITE)]).unwrap();
    let message = sets.message("sky.Weather").unwrap();
    let expected = json!({"nearSite": {"zipCode": "n"}, "seenAt": "1970-01-01T00:01:00Z"});
    assert_eq!(message.decode(b"\x0a\x03\x0a\x01n\x12\x02\x08\x3c"), Ok(expected));
    assert_eq!(message.json_path("near_site.zip_code").as_deref(), Some("nearSite.zipCode"));
    assert_eq!(message.json_path("near_site.other_name"), None);
    assert!(sets.message("site").unwrap_err().0.ends_with("such as geo.Site"));
}

#[test]
fn unusable_sets_are_rejected_with_a_remedy() {
    for (sets, error) in [
        (vec![weather()], "weather.proto in a.binpb imports site.proto, which no descriptor set has"),
        (vec![("site.proto", SITE.into())], "site.proto is not a binary descriptor set"),
        (vec![("empty", Vec::new())], "empty is not a binary descriptor set"),
        (vec![site(SITE), site("message Other {}")], "different versions of site.proto"),
        (vec![weather(), site("message Other {}")], "geo.Site"),
    ] {
        let found = DescriptorSets::parse(&sets).unwrap_err().0;
        assert!(found.contains(error), "{found}");
    }
}
