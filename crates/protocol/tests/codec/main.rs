//! Compares the codec with an independent implementation, kafka-protocol, and feeds it malformed input.
//!
//! An interpreter of the schema tables generates random messages ([`wire`]). Both codecs must decode the same bytes and
//! re-encode them unchanged, which shows that each can read what the other writes. Versions that kafka-protocol lacks
//! have a sample from Apache Kafka's own codec (`Samples.java`).

#![allow(clippy::unwrap_used, clippy::expect_used, reason = "a test may end by panicking")]

mod frames;
#[path = "../../../../xtask/src/codegen/schema.rs"]
#[allow(dead_code, reason = "the generator uses the rest")]
mod schema;
mod wire;

use std::fmt::Debug;
use std::path::Path;

use bytes::{Bytes, BytesMut};
use chronik_base::Random;
use chronik_protocol::{Decode, DecodeError, Encode, Reader, Versioned, Writer, messages};
use kafka_protocol::messages as theirs;
use kafka_protocol::protocol::{Decodable, Encodable, Message};
use proptest::prelude::*;
use schema::{Block, Role, Schema};

/// Decodes a message at a version and re-encodes it. Also returns the number of unread bytes.
type ReadAndWrite<E> = fn(Bytes, i16) -> Result<(Vec<u8>, usize), E>;

/// One message type, with its round-trip function in each codec.
struct Case {
    module: &'static str,
    name: &'static str,
    versions: std::ops::RangeInclusive<i16>,
    ours: ReadAndWrite<DecodeError>,
    /// `None` if the reference codec lacks the message.
    theirs: Option<ReferenceCodec>,
}

struct ReferenceCodec {
    versions: std::ops::RangeInclusive<i16>,
    read_and_write: ReadAndWrite<String>,
}

impl Case {
    /// Returns the reference codec's round-trip function, if it knows the message at this version.
    fn theirs(&self, version: i16) -> Option<ReadAndWrite<String>> {
        let theirs = self.theirs.as_ref()?;
        theirs.versions.contains(&version).then_some(theirs.read_and_write)
    }
}

fn ours<T: Decode + Encode>(bytes: Bytes, version: i16) -> Result<(Vec<u8>, usize), DecodeError> {
    let mut reader = Reader::new(bytes);
    let message = T::decode(&mut reader, version)?;
    let mut writer = Writer::new();
    message.encode(&mut writer, version);
    let length = writer.len();
    let written = writer.into_bytes().unwrap().to_vec();
    assert_eq!(written.len(), length);
    Ok((written, reader.remaining()))
}

fn theirs<T: Decodable + Encodable + Debug>(
    mut bytes: Bytes,
    version: i16,
) -> Result<(Vec<u8>, usize), String> {
    let message = T::decode(&mut bytes, version).map_err(|error| format!("decode: {error:#}"))?;
    let mut out = BytesMut::new();
    message.encode(&mut out, version).map_err(|error| format!("encode {message:?}: {error:#}"))?;
    Ok((out.to_vec(), bytes.len()))
}

fn reference<T: Decodable + Encodable + Debug + Message>() -> ReferenceCodec {
    ReferenceCodec { versions: T::VERSIONS.min..=T::VERSIONS.max, read_and_write: theirs::<T> }
}

fn case<O: Decode + Encode + Versioned>(
    module: &'static str,
    name: &'static str,
    theirs: Option<ReferenceCodec>,
) -> Case {
    Case { module, name, versions: O::VERSIONS, ours: ours::<O>, theirs }
}

/// The reference codec of a message. It lacks the modules that are listed here.
#[rustfmt::skip]
macro_rules! reference {
    (streams_group_describe $name:ident) => { None };
    (streams_group_heartbeat $name:ident) => { None };
    (streams_group_topology_description_update $name:ident) => { None };
    (unregister_controller $name:ident) => { None };
    ($module:ident $name:ident) => { Some(reference::<theirs::$name>()) };
}

macro_rules! cases {
    ($($module:ident $($name:ident)*;)*) => {
        vec![$($(case::<messages::$module::$name>(stringify!($module), stringify!($name), reference!($module $name)),)*)*]
    };
}

macro_rules! record_cases {
    ($($module:ident $($name:ident)*;)*) => {
        vec![$($(case::<messages::$module::$name>(stringify!($module), stringify!($name), None),)*)*]
    };
}

fn cases() -> Vec<Case> {
    let mut all = chronik_protocol::with_each_api!(cases);
    all.extend(cases! { consumer_protocol ConsumerProtocolSubscription ConsumerProtocolAssignment; });
    all
}

/// Returns the schema tables, by module.
fn schemas() -> Vec<Schema> {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("schemas");
    let mut schemas = Vec::new();
    for entry in std::fs::read_dir(folder).unwrap() {
        let path = entry.unwrap().path();
        if path.extension().is_some_and(|ending| ending == "schema") {
            let module = path.file_stem().unwrap().to_str().unwrap().to_owned();
            schemas.push(schema::parse(&module, &std::fs::read_to_string(&path).unwrap()).unwrap());
        }
    }
    schemas
}

fn find<'a>(schemas: &'a [Schema], case: &Case) -> (&'a Schema, &'a Block) {
    let schema = schemas.iter().find(|schema| schema.module == case.module).unwrap();
    (schema, schema.blocks.iter().find(|block| block.body.name == case.name).unwrap())
}

/// Runs `check` for every message and version, with the bytes of one random message.
fn for_each(seed: u64, mut check: impl FnMut(&Case, i16, Vec<u8>, &mut Random)) {
    let schemas = schemas();
    for case in cases() {
        let (schema, block) = find(&schemas, &case);
        for version in case.versions.clone() {
            let mut random = Random::new(seed);
            let bytes = wire::message(schema, block, version, &mut random);
            check(&case, version, bytes, &mut random);
        }
    }
}

#[test]
fn every_message_of_the_tables_is_tested() {
    let cases = cases();
    for schema in schemas().iter().filter(|schema| !schema.module.ends_with("_records")) {
        for block in schema.blocks.iter().filter(|block| block.role != Role::Nested) {
            assert!(cases.iter().any(|case| case.name == block.body.name), "{} has no case", block.body.name);
        }
    }
}

/// Returns the messages that Apache Kafka encoded, each with its name and version.
fn samples() -> Vec<(&'static str, i16, Vec<u8>)> {
    let sample = |line: &'static str| {
        let words: Vec<&str> = line.split(' ').collect();
        (words[0], words[1].parse().unwrap(), frames::hex(words[2]))
    };
    include_str!("samples.txt").lines().map(sample).collect()
}

#[test]
fn samples_of_apache_kafka_round_trip() {
    let cases = cases();
    for (name, version, bytes) in samples() {
        let case = cases.iter().find(|case| case.name == name).unwrap();
        assert_eq!(
            (case.ours)(Bytes::from(bytes.clone()), version),
            Ok((bytes, 0)),
            "{name} version {version}"
        );
    }
}

#[test]
fn versions_known_to_both_are_many() {
    // The reference codec stops at Kafka 4.1. Later versions count if they have a sample.
    let samples = samples();
    let (mut both, mut ours) = (0, 0);
    for case in cases() {
        let has_sample = |version| samples.iter().any(|sample| (sample.0, sample.1) == (case.name, version));
        both += case.versions.clone().filter(|v| case.theirs(*v).is_some() || has_sample(*v)).count();
        ours += case.versions.clone().count();
    }
    assert!(both * 100 >= ours * 95, "{both} of {ours}");
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 64, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn both_read_and_write_the_same_bytes(seed in any::<u64>()) {
        for_each(seed, |case, version, bytes, _| {
            let bytes = Bytes::from(bytes);
            let at = format!("{} version {version} of seed {seed}", case.name);
            assert_eq!((case.ours)(bytes.clone(), version), Ok((bytes.to_vec(), 0)), "ours, {at}");
            if let Some(theirs) = case.theirs(version) {
                assert_eq!(theirs(bytes.clone(), version), Ok((bytes.to_vec(), 0)), "theirs, {at}");
            }
        });
    }

    #[test]
    fn damaged_messages_are_errors_or_messages_but_never_panics(seed in any::<u64>()) {
        for_each(seed, |case, version, mut bytes, random| {
            for _ in 0..8 {
                if bytes.is_empty() {
                    break;
                }
                let at = random.below(bytes.len() as u64) as usize;
                match random.below(3) {
                    0 => bytes[at] = random.u64() as u8,
                    1 => bytes[at] ^= 1 << random.below(8),
                    // A huge count or length, in both encodings.
                    _ => {
                        let end = bytes.len().min(at + 5);
                        bytes[at..end].copy_from_slice(&[0xff, 0xff, 0xff, 0xff, 0x07][..end - at]);
                    }
                }
                if let Ok((_, left)) = (case.ours)(Bytes::from(bytes.clone()), version) {
                    assert!(left <= bytes.len());
                }
            }
        });
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 6, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn a_truncated_message_is_an_error_at_every_byte(seed in any::<u64>()) {
        for_each(seed, |case, version, bytes, _| {
            let bytes = Bytes::from(bytes);
            for end in 0..bytes.len() {
                let result = (case.ours)(bytes.slice(..end), version);
                assert!(result.is_err(), "{} version {version} truncated at {end} of {}", case.name, bytes.len());
            }
        });
    }
}

#[test]
fn group_records_round_trip() {
    let cases = record_cases! {
        group_records OffsetCommitKey OffsetCommitValue GroupMetadataKey GroupMetadataValue
            ModernGroupKey ModernGroupEntryKey ShareStateKey SharePageKey;
        consumer_group_records ConsumerGroupMetadataValue ConsumerGroupMemberMetadataValue
            ConsumerGroupTargetAssignmentMetadataValue ConsumerGroupTargetAssignmentMemberValue
            ConsumerGroupCurrentMemberAssignmentValue ConsumerGroupRegularExpressionValue;
        share_group_records ShareGroupMetadataValue ShareGroupMemberMetadataValue
            ShareGroupCurrentMemberAssignmentValue ShareStateValue SharePage ShareStateCall ShareStateResult;
        streams_group_records StreamsGroupMetadataValue StreamsGroupMemberMetadataValue
            StreamsGroupTargetAssignmentMemberValue StreamsGroupCurrentMemberAssignmentValue;
    };
    for schema in schemas().iter().filter(|schema| schema.module.ends_with("group_records")) {
        for block in schema.blocks.iter().filter(|block| block.role == Role::Data) {
            let name = &block.body.name;
            let case = cases.iter().find(|case| case.name == name);
            let case = case.unwrap_or_else(|| panic!("{name} has no case"));
            // A key's version is its record type. The types in use are at both ends of the range.
            let is_used = |version: &i16| *version < 32 || *version >= 1000;
            for version in case.versions.clone().filter(is_used) {
                for seed in 0..50 {
                    let bytes = wire::message(schema, block, version, &mut Random::new(seed));
                    let result = (case.ours)(Bytes::from(bytes.clone()), version);
                    assert_eq!(result, Ok((bytes, 0)), "{name} version {version} of seed {seed}");
                }
            }
        }
    }
}

#[test]
fn unknown_versions_are_errors() {
    for case in cases() {
        for version in [*case.versions.start() - 1, *case.versions.end() + 1, i16::MIN, i16::MAX] {
            let result = (case.ours)(Bytes::from_static(&[0; 64]), version);
            assert!(
                matches!(result, Err(DecodeError::UnknownVersion { .. })),
                "{} version {version}",
                case.name
            );
        }
    }
}

#[test]
fn huge_counts_in_eight_bytes_are_rejected_immediately() {
    let started = std::time::Instant::now();
    for case in cases() {
        for version in case.versions.clone() {
            for pattern in [[0x7f, 0xff, 0xff, 0xff], [0xff, 0xff, 0xff, 0x07], [0, 0, 0, 0]] {
                for at in 0..=4 {
                    let mut bytes = vec![0; 8];
                    bytes[at..at + 4].copy_from_slice(&pattern);
                    // However they are interpreted, eight bytes hold at most eight elements.
                    let _ = (case.ours)(Bytes::from(bytes), version);
                }
            }
        }
    }
    assert!(started.elapsed().as_secs() < 10, "memory was allocated for a declared count without data");
}
