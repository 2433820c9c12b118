use bytes::Bytes;
use chronik_records::{BatchBuilder, BatchHeader, BatchOptions, Compression, Encoding, HEADER_SIZE};

use super::*;

/// A value with schema 7.
const SEVEN: &[u8] = &[0, 0, 0, 0, 7, b'x'];
const TEXT: &[u8] = b"text";

/// Key, value and headers.
type Fields<'a> = (Option<&'a [u8]>, Option<&'a [u8]>, &'a [(&'a [u8], Option<&'a [u8]>)]);

fn read(key: bool, value: bool, records: &[Fields<'_>]) -> SchemaReferences {
    let encoding = Encoding { compression: Compression::Lz4, level: None };
    let mut batch = BatchBuilder::new(BatchOptions { encoding, ..BatchOptions::default() });
    for (key, value, headers) in records {
        batch.append(1, *key, *value, headers).unwrap();
    }
    let batch: Bytes = batch.finish().unwrap();
    let rule = SchemaRequirement { key, value, strategy: SubjectNameStrategy::Topic };
    SchemaReferences::read(rule, "t", &batch, 1 << 20).unwrap()
}

/// A registry that knows some schemas from its cache and others after a refresh, or fails.
struct FakeRegistry {
    now: Vec<i32>,
    later: Result<Vec<i32>, &'static str>,
}

fn is_in(known: &[i32], schema: SchemaName, subjects: &SchemaSubjects) -> bool {
    *subjects == SchemaSubjects::One("t-value".to_owned())
        && known.iter().any(|id| schema == SchemaName::Id(*id))
}

impl SchemaLookup for FakeRegistry {
    fn has(&self, schema: SchemaName, subjects: &SchemaSubjects) -> bool {
        is_in(&self.now, schema, subjects)
    }

    fn find(&self, requested: Vec<(SchemaName, SchemaSubjects)>) -> BoxFuture<Result<Vec<bool>, String>> {
        let found = self.later.as_ref().map_err(|problem| (*problem).to_owned()).map(|known| {
            requested.iter().map(|(schema, subjects)| is_in(known, *schema, subjects)).collect()
        });
        Box::pin(std::future::ready(found))
    }
}

#[test]
fn records_that_are_not_numbered_are_looked_at_as_well() {
    let mut batch = BatchBuilder::new(BatchOptions::default());
    for _ in 0..2 {
        batch.append(1, None, Some(SEVEN), &[]).unwrap();
    }
    let mut batch = batch.finish().unwrap().to_vec();
    // The second record begins in the middle. Its offset follows its length, attributes and timestamp.
    let second = HEADER_SIZE + (batch.len() - HEADER_SIZE) / 2;
    assert_eq!(std::mem::take(&mut batch[second + 3]), 2);
    let crc = BatchHeader::parse(&batch).unwrap().compute_crc(&batch[HEADER_SIZE..]);
    batch[17..21].copy_from_slice(&crc.to_be_bytes());
    let rule = SchemaRequirement { key: false, value: true, strategy: SubjectNameStrategy::Topic };
    let named = SchemaReferences::read(rule, "t", &batch, 1 << 20).unwrap();
    assert_eq!(named.by_schema.into_values().collect::<Vec<_>>(), [[0, 1]]);
}

#[test]
fn a_record_names_its_schema_in_front_or_in_a_header() {
    let guid = [1; 17];
    // Protobuf's serializer appends the message indexes.
    let with_indexes = [&[1][..], &[2; 16], &[2, 0]].concat();
    let named = read(
        true,
        true,
        &[
            (Some(SEVEN), None, &[]),
            (None, Some(SEVEN), &[]),
            (None, Some(TEXT), &[(b"__value_schema_id", Some(&[0, 0, 0, 1, 0]))]),
            (None, Some(SEVEN), &[(b"__value_schema_id", Some(&guid))]),
            (Some(TEXT), Some(b""), &[]),
            (None, Some(TEXT), &[(b"__value_schema_id", None)]),
            (None, Some(TEXT), &[(b"__value_schema_id", Some(&with_indexes))]),
        ],
    );
    let schemas: Vec<_> = named.by_schema.into_iter().collect();
    assert_eq!(
        schemas,
        [
            ((RecordPart::Key, SchemaName::Id(7)), vec![0]),
            ((RecordPart::Value, SchemaName::Id(7)), vec![1]),
            ((RecordPart::Value, SchemaName::Id(256)), vec![2]),
            ((RecordPart::Value, SchemaName::Guid([1; 16].into())), vec![3]),
            ((RecordPart::Value, SchemaName::Guid([2; 16].into())), vec![6]),
        ]
    );
    let without: Vec<_> = named.without.iter().map(|issue| (issue.batch_index, &*issue.message)).collect();
    assert_eq!(without[0].0, 4);
    assert!(without[0].1.starts_with("the key has no schema id: it begins with 0x74"), "{without:?}");
    assert!(without[1].1.starts_with("the value has no schema id: it is empty"), "{without:?}");
    assert_eq!((without.len(), without[2].0), (3, 5));
}

#[tokio::test]
async fn batches_are_refused_with_the_records_that_have_no_schema_of_the_topic() {
    let known = |now: &[i32], later| {
        let checks = SchemaChecks::default();
        checks.set(Arc::new(FakeRegistry { now: now.to_vec(), later }));
        checks
    };
    let values = |ids: &[u8]| {
        let values: Vec<_> = ids.iter().map(|id| [0, 0, 0, 0, *id]).collect();
        let records: Vec<Fields<'_>> = values.iter().map(|value| (None, Some(&value[..]), &[][..])).collect();
        read(false, true, &records)
    };
    let SchemaValidation::Now(refusals) = known(&[7], Ok(vec![])).check(vec![(3, values(&[7, 7]))]) else {
        panic!("it is known at once")
    };
    assert_eq!(refusals, SchemaRejections::new());

    // One schema that was just registered, and one that is unknown.
    let batches = vec![(0, values(&[7, 8])), (1, values(&[8, 9, 8, 9]))];
    let SchemaValidation::Deferred(refusals) = known(&[7], Ok(vec![7, 8])).check(batches) else {
        panic!("expected a registry lookup")
    };
    let refusals = refusals.await;
    let refusal = &refusals[&1];
    assert_eq!((refusals.len(), refusal.code), (1, ErrorCode::InvalidRecord));
    assert_eq!(refusal.records.iter().map(|issue| issue.batch_index).collect::<Vec<_>>(), [1, 3]);
    assert!(refusal.message.contains("schema 9 of the value is not in subject t-value"), "{refusal}");

    // The registry is unavailable, so the producer must retry.
    let SchemaValidation::Deferred(refusals) = known(&[], Err("no leader")).check(vec![(5, values(&[7]))])
    else {
        panic!("expected a registry lookup")
    };
    let refusals = refusals.await;
    assert_eq!(refusals[&5].code, ErrorCode::NotEnoughReplicas);
    assert!(refusals[&5].message.contains("no leader"), "{refusals:?}");
}

#[test]
fn a_batch_has_only_so_many_schemas() {
    let values: Vec<_> = (1..=1_001_u32).map(|id| [&[0][..], &id.to_be_bytes()].concat()).collect();
    let records: Vec<Fields<'_>> = values.iter().map(|value| (None, Some(&value[..]), &[][..])).collect();
    let named = read(false, true, &records);
    assert_eq!((named.by_schema.len(), named.without.len()), (1_000, 1));
    assert!(
        named.without[0].message.starts_with("schema 1001 exceeds the limit of 1000 distinct schemas"),
        "{:?}",
        named.without
    );
}
