//! A partition's log, and what the table must make of its records.

use std::ops::Range;
use std::sync::{Arc, LazyLock};

use bytes::Bytes;
use chronik_records::{BatchBuilder, BatchOptions};
use chronik_schemas::{ParsedSchema, SchemaType};
use chronik_simulation_host::{chance, within};
use serde_json::json;

/// The schemas with the ids 1 and 2. The second widens and renames the first one's field, and adds another.
pub static SCHEMAS: LazyLock<[Arc<ParsedSchema>; 2]> = LazyLock::new(|| {
    [
        r#"{"name":"n","type":"int"}"#,
        r#"{"name":"m","aliases":["n"],"type":"long"},{"name":"s","type":"string"}"#,
    ]
    .map(|fields| {
        let text = format!(r#"{{"type":"record","name":"R","fields":[{fields}]}}"#);
        Arc::new(ParsedSchema::parse(SchemaType::Avro, &text, &[]).unwrap())
    })
});

/// A committed record. Its key, and its first field, is its index among all records.
pub struct ProducedRecord {
    pub partition: usize,
    pub offset: i64,
    pub timestamp_ms: i64,
    pub is_dead_letter: bool,
    /// The log has lost it, or an operator has deleted it. The table may still have it.
    pub is_excused: bool,
}

#[derive(Clone)]
struct LogBatch {
    offsets: Range<i64>,
    epoch: i32,
    /// Empty if it was aborted or compacted.
    bytes: Bytes,
}

#[derive(Clone, Default)]
pub struct PartitionLog {
    pub start: i64,
    pub epoch: i32,
    pub compacted_end: i64,
    batches: Vec<LogBatch>,
}

impl PartitionLog {
    pub fn end(&self) -> i64 {
        self.batches.last().map_or(0, |batch| batch.offsets.end)
    }

    pub fn append(&mut self, partition: usize, records: &mut Vec<ProducedRecord>) {
        let offsets = self.end()..self.end() + within(1..7) as i64;
        let options = BatchOptions {
            base_offset: offsets.start,
            partition_leader_epoch: self.epoch,
            ..BatchOptions::default()
        };
        let (mut builder, is_aborted) = (BatchBuilder::new(options), chance(10));
        for offset in offsets.clone().filter(|_| !is_aborted) {
            let (index, is_dead_letter) = (records.len(), chance(8));
            let (id, value) = if index > 30 && chance(50) {
                (2, json!({"m": index, "s": "text"}))
            } else {
                (1, json!({"n": index}))
            };
            let value = [
                &[u8::from(is_dead_letter), 0, 0, 0, id as u8],
                &SCHEMAS[id - 1].encode(&value).unwrap()[..],
            ]
            .concat();
            // Mostly one day, and sometimes those around the start of 1970.
            let timestamp_ms =
                if chance(90) { 1 << 40 } else { within(0..200_000_000) as i64 * 2 - 200_000_000 };
            builder.append(timestamp_ms, Some(index.to_string().as_bytes()), Some(&value), &[]).unwrap();
            records.push(ProducedRecord {
                partition,
                offset,
                timestamp_ms,
                is_dead_letter,
                is_excused: false,
            });
        }
        let bytes =
            if is_aborted { Bytes::new() } else { Bytes::copy_from_slice(&builder.finish().unwrap()) };
        self.batches.push(LogBatch { offsets, epoch: self.epoch, bytes });
    }

    /// Removes the last few batches, but none below the log start offset.
    pub fn lose_tail(&mut self) {
        for _ in 0..within(1..5) {
            self.batches.pop_if(|batch| batch.offsets.start >= self.start);
        }
    }

    /// Removes the records of some batches, and returns their offsets.
    pub fn compact(&mut self) -> Vec<Range<i64>> {
        self.compacted_end = self.end();
        let removed = self.batches.iter_mut().filter(|_| chance(60));
        let clear = |batch: &mut LogBatch| {
            batch.bytes.clear();
            batch.offsets.clone()
        };
        removed.map(clear).collect()
    }

    pub fn read(&self, offsets: Range<i64>, max_bytes: usize) -> (Bytes, i64) {
        let (mut bytes, mut next) = (Vec::new(), offsets.start);
        for batch in self.batches.iter().filter(|batch| batch.offsets.end > offsets.start) {
            if batch.offsets.end > offsets.end || bytes.len() >= max_bytes {
                break;
            }
            bytes.extend_from_slice(&batch.bytes);
            next = batch.offsets.end;
        }
        (bytes.into(), next)
    }

    pub fn epoch_at(&self, offset: i64) -> Option<i32> {
        self.batches.iter().find(|batch| batch.offsets.contains(&offset)).map(|batch| batch.epoch)
    }

    pub fn start_of_later_epoch(&self, epoch: i32) -> Option<i64> {
        let later = self.batches.iter().find(|batch| batch.epoch > epoch).map(|batch| batch.offsets.start);
        later.or_else(|| (self.epoch > epoch).then(|| self.end()))
    }
}
