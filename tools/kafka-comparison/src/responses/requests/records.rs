//! Requests for records and partition offsets.

use std::collections::BTreeSet;

use bytes::Bytes;
use chronik_base::{Chunk, Random, Uuid};
use chronik_kafka_comparison::ANY_VERSION;
use chronik_protocol::messages::delete_records::{
    DeleteRecordsPartition, DeleteRecordsRequest, DeleteRecordsTopic,
};
use chronik_protocol::messages::describe_producers::{self, DescribeProducersRequest};
use chronik_protocol::messages::fetch::{FetchPartition, FetchRequest, FetchTopic};
use chronik_protocol::messages::list_offsets::{ListOffsetsPartition, ListOffsetsRequest, ListOffsetsTopic};
use chronik_protocol::messages::offset_for_leader_epoch::{
    OffsetForLeaderEpochRequest, OffsetForLeaderPartition, OffsetForLeaderTopic,
};
use chronik_protocol::messages::produce::{PartitionProduceData, ProduceRequest, TopicProduceData};
use chronik_records::{Batch, BatchBuilder, BatchOptions, Batches, Compression};

use super::{TOPICS, TRANSACTIONS, any_topic, name, pick, several, some};
use crate::namespace::Namespace;
use crate::template::RequestTemplate;

/// The last versions that identify topics by name.
const PRODUCE_BY_NAME: i16 = 12;
const FETCH_BY_NAME: i16 = 12;
/// A timestamp in 2023.
pub const TIME: i64 = 1_700_000_000_000;
const TIMES: [i64; 7] = [TIME, TIME, TIME + 5, TIME + 9, 0, -1, 32_503_680_000_000];
const PARTITIONS: [i32; 7] = [0, 0, 0, 0, 1, 2, -1];
const OFFSETS: [i64; 9] = [0, 0, 1, 2, 3, 5, -1, -2, 100];
const EPOCHS: [i32; 6] = [-1, -1, -1, 0, 1, -2];

/// Byte offsets of the batch header fields.
const LEADER_EPOCH: usize = 12;
const MAGIC: usize = 16;
const CRC: usize = 17;
const ATTRIBUTES: usize = 22;
const LAST_OFFSET_DELTA: usize = 26;
const RECORD_COUNT: usize = 60;

/// A defect to inject into a batch. Null records are not among them: Kafka never responds to those.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Flaw {
    None,
    Crc,
    Magic,
    Codec,
    Control,
    LastOffset,
    Count,
    Epoch,
    Offset,
    Truncated,
    Twice,
    Empty,
}

const FLAWS: [Flaw; 11] = [
    Flaw::Crc,
    Flaw::Magic,
    Flaw::Codec,
    Flaw::Control,
    Flaw::LastOffset,
    Flaw::Count,
    Flaw::Epoch,
    Flaw::Offset,
    Flaw::Truncated,
    Flaw::Twice,
    Flaw::Empty,
];

/// A key or a value.
type Text = Option<&'static str>;

/// A value that exceeds the `max.message.bytes` of some topics.
const LONG: &str = match std::str::from_utf8(&[b'v'; 350]) {
    Ok(text) => text,
    Err(_) => "",
};

/// Describes a batch, which is built once its producer id is known.
#[derive(Clone, Debug)]
pub struct BatchSpec {
    /// The timestamp, key and value of each record.
    records: Vec<(i64, Text, Text)>,
    pub codec: Compression,
    /// The producer's index, an offset to its epoch, and the base sequence.
    producer: Option<(usize, i16, i32)>,
    pub transactional: bool,
    pub flaw: Flaw,
}

impl BatchSpec {
    fn random(random: &mut Random, transactional: bool) -> Self {
        const TEXTS: [Text; 5] = [None, Some(""), Some("x"), Some("key"), Some(LONG)];
        let is_idempotent = transactional || random.one_in(3);
        Self {
            records: some(random, 3, |random| {
                (pick(random, &TIMES), pick(random, &TEXTS[..4]), pick(random, &TEXTS))
            }),
            codec: pick(
                random,
                &[
                    Compression::None,
                    Compression::None,
                    Compression::Gzip,
                    Compression::Lz4,
                    Compression::Zstd,
                ],
            ),
            producer: is_idempotent.then(|| {
                (random.index(3), pick(random, &[0, 0, 0, 0, 0, 1, -1]), pick(random, &[0, 0, 0, 1, 2, 3, 4]))
            }),
            transactional,
            flaw: if random.one_in(6) { pick(random, &FLAWS) } else { Flaw::None },
        }
    }

    /// Returns the batch's producer id and epoch, if it has them.
    pub fn producer(&self, namespace: &Namespace) -> Option<(i64, i16)> {
        let (n, off, _) = self.producer?;
        let (id, epoch) = namespace.producer(n);
        Some((id, epoch.saturating_add(off)))
    }

    fn bytes(&self, namespace: &Namespace) -> Option<Bytes> {
        let mut options = BatchOptions {
            encoding: self.codec.into(),
            transactional: self.transactional,
            ..BatchOptions::default()
        };
        if let Some((n, off, sequence)) = self.producer {
            let (id, epoch) = namespace.producer(n);
            (options.producer_id, options.producer_epoch) = (id, epoch.saturating_add(off));
            options.base_sequence = sequence;
        }
        let mut builder = BatchBuilder::new(options);
        for (time, key, value) in &self.records {
            builder.append(*time, key.map(str::as_bytes), value.map(str::as_bytes), &[]).ok()?;
        }
        let mut bytes = builder.finish().ok()?.to_vec();
        let mut set = |at: usize, new: &[u8]| {
            bytes.iter_mut().skip(at).zip(new).for_each(|(byte, new)| *byte = *new);
        };
        match self.flaw {
            Flaw::None => {}
            Flaw::Crc => set(CRC, &[1, 2, 3, 4]),
            Flaw::Magic => set(MAGIC, &[1]),
            Flaw::Codec => set(ATTRIBUTES, &[7]),
            Flaw::Control => set(ATTRIBUTES, &[0x20]),
            Flaw::LastOffset => set(LAST_OFFSET_DELTA, &[9]),
            Flaw::Count => set(RECORD_COUNT, &[9]),
            Flaw::Epoch => set(LEADER_EPOCH, &[0, 0, 0, 7]),
            Flaw::Offset => set(0, &[0, 0, 0, 0, 0, 0, 0, 7]),
            Flaw::Truncated => bytes.truncate(bytes.len() - 1),
            Flaw::Twice => bytes.extend_from_within(..),
            Flaw::Empty => return Some(Bytes::new()),
        }
        if !matches!(self.flaw, Flaw::Crc | Flaw::Twice | Flaw::Truncated) {
            let crc = crc32c::crc32c(bytes.get(CRC + 4..)?).to_be_bytes();
            bytes.get_mut(CRC..CRC + 4)?.copy_from_slice(&crc);
        }
        Some(Bytes::from(bytes))
    }
}

pub fn produce(random: &mut Random) -> RequestTemplate {
    let transactional_id = random.one_in(4).then(|| pick(random, &TRANSACTIONS));
    let mut topics = several(random, 2, |random| {
        let partitions = several(random, 2, |random| {
            let transactional = transactional_id.is_some() != random.one_in(15);
            (pick(random, &PARTITIONS), BatchSpec::random(random, transactional))
        });
        (any_topic(random), partitions)
    });
    // Of duplicate partitions, Kafka appends only the last, so the logs could diverge without a visible difference.
    let mut listed = BTreeSet::new();
    for (topic, partitions) in &mut topics {
        partitions.retain(|(index, _)| listed.insert((*topic, *index)));
    }
    let batches =
        topics.iter().flat_map(|(_, partitions)| partitions).map(|(_, spec)| spec.clone()).collect();
    let records = format!(", records {topics:?}");
    let acks = pick(random, &[-1, -1, -1, 1, 1, 2]);
    let by_id = random.one_in(4);
    let versions = if by_id { PRODUCE_BY_NAME + 1..=i16::MAX } else { 0..=PRODUCE_BY_NAME };
    let make = move |namespace: &Namespace| ProduceRequest {
        transactional_id: transactional_id.map(|id| namespace.name(id)),
        acks,
        timeout_ms: 10_000,
        topic_data: topics
            .iter()
            .map(|(name, partitions)| TopicProduceData {
                name: namespace.name(name),
                topic_id: if by_id { namespace.topic_id(name) } else { Uuid::ZERO },
                partition_data: partitions
                    .iter()
                    .map(|(index, spec)| PartitionProduceData {
                        index: *index,
                        records: spec.bytes(namespace),
                    })
                    .collect(),
            })
            .collect(),
    };
    let mut template = RequestTemplate::new(versions, make, |_, _| {});
    (template.records, template.batches) = (records, batches);
    template
}

pub fn fetch(random: &mut Random) -> RequestTemplate {
    let by_id = random.one_in(4);
    let versions = if by_id { FETCH_BY_NAME + 1..=i16::MAX } else { 0..=FETCH_BY_NAME };
    let topics = several(random, 2, |random| {
        let partitions = several(random, 2, |random| FetchPartition {
            partition: pick(random, &PARTITIONS),
            current_leader_epoch: pick(random, &EPOCHS),
            fetch_offset: pick(random, &OFFSETS),
            partition_max_bytes: pick(random, &[1 << 20, 1 << 20, 1, 0]),
            ..Default::default()
        });
        (name(random, &TOPICS), partitions)
    });
    let isolation_level = random.below(2) as i8;
    let max_bytes = pick(random, &[1 << 20, 1 << 20, 1]);
    let make = move |namespace: &Namespace| FetchRequest {
        max_wait_ms: 0,
        max_bytes,
        isolation_level,
        session_epoch: -1,
        topics: topics
            .iter()
            .map(|(name, partitions)| FetchTopic {
                topic: namespace.name(name),
                topic_id: if by_id { namespace.topic_id(name) } else { Uuid::ZERO },
                partitions: partitions.clone(),
            })
            .collect(),
        ..Default::default()
    };
    RequestTemplate::new(versions, make, |response, namespace| {
        for partition in response.responses.iter_mut().flat_map(|topic| &mut topic.partitions) {
            partition.records = partition.records.take().map(|records| describe_batches(&records, namespace));
        }
    })
}

/// Describes the batches in a server-independent form. Omits a trailing partial batch.
pub fn describe_batches(records: &[Chunk], namespace: &Namespace) -> Vec<Chunk> {
    let sent = records.iter().flat_map(|chunk| match chunk {
        Chunk::Bytes(bytes) => bytes.to_vec(),
        Chunk::File(_) => Vec::new(),
    });
    let sent: Vec<u8> = sent.collect();
    let batches = Batches::new(&sent).map_while(Result::ok);
    batches.map(|batch| Chunk::Bytes(describe_batch(&batch, namespace).into())).collect()
}

fn describe_batch(batch: &Batch<'_>, namespace: &Namespace) -> String {
    let header = batch.header();
    // Transaction markers carry the server's own time.
    let times = match header.attributes.is_control() {
        true => "marker".to_owned(),
        false => format!("times {} to {}", header.base_timestamp, header.max_timestamp),
    };
    format!(
        "offsets {} to {}, leader epoch {}, {:?}, {times}, {} epoch {} sequence {}, {}{} records {}",
        header.base_offset,
        header.last_offset(),
        header.partition_leader_epoch,
        header.attributes,
        namespace.producer_name(header.producer_id),
        header.producer_epoch,
        header.base_sequence,
        if batch.verify_crc().is_ok() { "" } else { "wrong CRC, " },
        header.record_count,
        batch.record_bytes().escape_ascii()
    )
}

pub fn list_offsets(random: &mut Random) -> RequestTemplate {
    let topics = several(random, 2, |random| {
        let partitions = several(random, 2, |random| ListOffsetsPartition {
            partition_index: pick(random, &PARTITIONS),
            current_leader_epoch: pick(random, &EPOCHS),
            timestamp: pick(
                random,
                &[-1, -1, -2, -2, -3, -3, -4, -5, -6, -7, i64::MIN, 0, TIME, TIME + 5, TIME + 7, i64::MAX],
            ),
        });
        (name(random, &TOPICS), partitions)
    });
    let isolation_level = random.below(2) as i8;
    let make = move |namespace: &Namespace| ListOffsetsRequest {
        replica_id: -1,
        isolation_level,
        topics: topics
            .iter()
            .map(|(name, partitions)| ListOffsetsTopic {
                name: namespace.name(name),
                partitions: partitions.clone(),
            })
            .collect(),
        ..Default::default()
    };
    RequestTemplate::new(ANY_VERSION, make, |_, _| {})
}

pub fn offsets_of_epochs(random: &mut Random) -> RequestTemplate {
    let topics = several(random, 2, |random| {
        let partitions = several(random, 3, |random| OffsetForLeaderPartition {
            partition: pick(random, &PARTITIONS),
            current_leader_epoch: pick(random, &EPOCHS),
            leader_epoch: pick(random, &EPOCHS),
        });
        (name(random, &TOPICS), partitions)
    });
    let make = move |namespace: &Namespace| OffsetForLeaderEpochRequest {
        replica_id: -1,
        topics: topics
            .iter()
            .map(|(name, partitions)| OffsetForLeaderTopic {
                topic: namespace.name(name),
                partitions: partitions.clone(),
            })
            .collect(),
    };
    RequestTemplate::new(ANY_VERSION, make, |_, _| {})
}

pub fn delete(random: &mut Random) -> RequestTemplate {
    let topics = several(random, 2, |random| {
        let partitions = several(random, 2, |random| DeleteRecordsPartition {
            partition_index: pick(random, &PARTITIONS),
            offset: pick(random, &OFFSETS),
        });
        (any_topic(random), partitions)
    });
    let make = move |namespace: &Namespace| DeleteRecordsRequest {
        topics: topics
            .iter()
            .map(|(name, partitions)| DeleteRecordsTopic {
                name: namespace.name(name),
                partitions: partitions.clone(),
            })
            .collect(),
        timeout_ms: 10_000,
    };
    RequestTemplate::new(ANY_VERSION, make, |_, _| {})
}

pub fn describe_producers(random: &mut Random) -> RequestTemplate {
    let topics = several(random, 2, |random| {
        (name(random, &TOPICS), several(random, 3, |random| pick(random, &PARTITIONS)))
    });
    let make = move |namespace: &Namespace| DescribeProducersRequest {
        topics: topics
            .iter()
            .map(|(name, partition_indexes)| describe_producers::TopicRequest {
                name: namespace.name(name),
                partition_indexes: partition_indexes.clone(),
            })
            .collect(),
    };
    RequestTemplate::new(ANY_VERSION, make, |_, _| {})
}
