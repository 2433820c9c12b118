//! Builds the messages of one producer: key, partition, value and stamp.

use crate::message::{Keys, Payloads, Sizes, Stamp};
use crate::window::Window;
use chronik_base::Random;
use rdkafka::error::KafkaError;
use rdkafka::producer::{BaseProducer, BaseRecord, ProducerContext};

/// Describes the messages of a load.
#[derive(Clone)]
pub struct Content {
    /// The target topic.
    pub topic: String,
    /// The topic's partition count.
    pub partitions: u32,
    /// The key generator.
    pub keys: Keys,
    /// The size generator.
    pub sizes: Sizes,
    /// The payload generator.
    pub payloads: Payloads,
    /// Whether values carry a stamp.
    pub stamped: bool,
    /// The run id for the stamps.
    pub run: u64,
}

/// One producer's state.
pub struct MessageBuilder {
    content: Content,
    producer: u32,
    random: Random,
    /// Partition of the next message without a key.
    round: u32,
    /// The next sequence number of each partition.
    next: Vec<u64>,
    value: Vec<u8>,
}

impl MessageBuilder {
    /// Creates a builder. Its first partition depends on `producer`, so that producers are spread from the
    /// start.
    pub fn new(content: Content, producer: u32) -> Self {
        let partitions = content.partitions.max(1);
        Self {
            random: Random::new(content.run ^ (u64::from(producer) << 32)),
            round: (producer.wrapping_mul(7919)) % partitions,
            next: vec![0; partitions as usize],
            value: Vec::new(),
            content,
            producer,
        }
    }

    /// Enqueues the next message, scheduled at `due` nanoseconds into the run. A rejected message uses no
    /// sequence number.
    pub fn send<C>(&mut self, to: &BaseProducer<C>, window: &Window, due: u64) -> Result<(), KafkaError>
    where
        C: ProducerContext<DeliveryOpaque = usize>,
    {
        let partitions = self.content.partitions.max(1);
        let key = self.content.keys.choose(&mut self.random).map(Keys::bytes);
        let partition = key.map_or(self.round, |key| Keys::partition(&key, partitions));
        let size = self.content.sizes.choose(&mut self.random);
        let number = self.random.u64();
        self.content.payloads.write(number, size, &mut self.value);
        let sequence = self.next.get(partition as usize).copied().unwrap_or(0);
        if self.content.stamped {
            let due_ns = window.since_1970(due);
            Stamp { run: self.content.run, producer: self.producer, sequence, due_ns }.seal(&mut self.value);
        }
        let record: BaseRecord<'_, [u8], [u8], usize> =
            BaseRecord::with_opaque_to(&self.content.topic, due as usize)
                .partition(partition as i32)
                .payload(&self.value);
        let sent = match &key {
            Some(key) => to.send(record.key(key)),
            None => to.send(record),
        };
        sent.map_err(|(error, _)| error)?;
        if let Some(next) = self.next.get_mut(partition as usize) {
            *next += 1;
        }
        if key.is_none() {
            self.round = (self.round + 1) % partitions;
        }
        Ok(())
    }
}
