//! The marker that ends a transaction in a partition (KIP-98): a control batch with one record.

use bytes::Bytes;
use chronik_base::Timestamp;

use crate::batch::Batch;
use crate::builder::{BatchBuilder, BatchOptions, BuildError};
use crate::header::TimestampType;

/// The version of key and value that is written.
const VERSION: i16 = 0;
const ABORT: i16 = 0;
const COMMIT: i16 = 1;

/// The contents of a transaction marker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EndTransaction {
    /// Whether the transaction committed.
    pub commit: bool,
    /// Epoch of the coordinator that decided it: the leader epoch of its partition of `__transaction_state`.
    pub coordinator_epoch: i32,
}

impl EndTransaction {
    /// Encodes the marker as a batch, byte for byte as Apache Kafka writes it.
    ///
    /// # Errors
    /// As [`BatchBuilder::finish`]. None of them can occur for a marker.
    pub fn to_batch(
        self,
        producer_id: i64,
        producer_epoch: i16,
        timestamp: Timestamp,
        timestamp_type: TimestampType,
    ) -> Result<Bytes, BuildError> {
        let kind = if self.commit { COMMIT } else { ABORT };
        let [v0, v1] = VERSION.to_be_bytes();
        let [k0, k1] = kind.to_be_bytes();
        let [e0, e1, e2, e3] = self.coordinator_epoch.to_be_bytes();
        let options = BatchOptions {
            producer_id,
            producer_epoch,
            transactional: true,
            control: true,
            timestamp_type,
            ..BatchOptions::default()
        };
        let mut builder = BatchBuilder::new(options);
        builder.append(timestamp, Some(&[v0, v1, k0, k1]), Some(&[v0, v1, e0, e1, e2, e3]), &[])?;
        builder.finish()
    }

    /// Decodes the marker in a control batch. Returns `None` if compaction has emptied the batch, or it holds another
    /// kind of control record.
    pub fn read(batch: &Batch<'_>) -> Option<Self> {
        // Markers are never compressed, so anything larger is not a marker.
        const MOST: usize = 1 << 10;
        let records = batch.records(MOST).ok()?;
        let record = records.iter().next()?.ok()?;
        // Later versions append fields.
        let kind = record.key?.get(2..4)?.first_chunk::<2>()?;
        let commit = match i16::from_be_bytes(*kind) {
            ABORT => false,
            COMMIT => true,
            _ => return None,
        };
        let epoch = record.value?.get(2..6)?.first_chunk::<4>()?;
        Some(Self { commit, coordinator_epoch: i32::from_be_bytes(*epoch) })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::header::set_position;

    /// Made by Apache Kafka's `MemoryRecords.withEndTransactionMarker`.
    const OF_KAFKA: &str = "000000000000002a000000420000000702ca4b3f310030000000000000018bcfe5687b0000018bcfe5687b\
                            00000000000012670003ffffffff000000012000000008000000010c00000000000500";

    #[test]
    fn a_marker_is_what_kafka_writes() {
        let marker = EndTransaction { commit: true, coordinator_epoch: 5 };
        let batch = marker.to_batch(4711, 3, 1_700_000_000_123, TimestampType::CreateTime).unwrap();
        let mut bytes = batch.to_vec();
        set_position(&mut bytes, 42, 7);
        let hex: String = bytes.iter().map(|b| format!("{b:02x}")).collect();
        assert_eq!(hex, OF_KAFKA);
    }

    #[test]
    fn what_is_written_can_be_read() {
        for commit in [false, true] {
            let marker = EndTransaction { commit, coordinator_epoch: -1 };
            let bytes = marker.to_batch(1, 2, -1, TimestampType::LogAppendTime).unwrap();
            let batch = Batch::parse(&bytes).unwrap();
            batch.verify_crc().unwrap();
            assert!(batch.header().attributes.is_control() && batch.header().attributes.is_transactional());
            assert_eq!((batch.header().base_sequence, bytes.len()), (-1, 78));
            assert_eq!(EndTransaction::read(&batch), Some(marker));
        }
    }

    #[test]
    fn other_control_records_are_ignored() {
        let control = |key: &[u8], value: &[u8]| {
            let options = BatchOptions { control: true, ..BatchOptions::default() };
            let mut builder = BatchBuilder::new(options);
            builder.append(0, Some(key), Some(value), &[]).unwrap();
            builder.finish().unwrap()
        };
        // A leader change, as Apache Kafka's metadata quorum writes it.
        let other = control(&[0, 0, 0, 2], &[0; 10]);
        assert_eq!(EndTransaction::read(&Batch::parse(&other).unwrap()), None);
        for (key, value) in [(&[0u8, 0][..], &[0u8; 6][..]), (&[0, 0, 0, 1], &[0, 0, 1])] {
            let broken = control(key, value);
            assert_eq!(EndTransaction::read(&Batch::parse(&broken).unwrap()), None);
        }
        let header = *Batch::parse(&other).unwrap().header();
        let empty = crate::empty_batch(&header).unwrap();
        assert_eq!(EndTransaction::read(&Batch::parse(&empty).unwrap()), None);
    }
}
