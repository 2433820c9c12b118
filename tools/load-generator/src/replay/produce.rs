//! Sends prebuilt Produce requests, with a fixed number in flight.

use super::batches::EventBatches;
use super::connection::{Connection, Connector, encode};
use super::topic::PartitionLeader;
use super::{Meter, Rejected, ReplayArgs, TIMEOUT};
use crate::args::Acks;
use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use chronik_client::protocol::Str;
use chronik_client::protocol::messages::produce::{PartitionProduceData, ProduceRequest, TopicProduceData};
use std::sync::Arc;
use std::time::Instant;
use tokio::sync::{Semaphore, mpsc};

/// The limit for the batch size times the number of partitions, each of which has its own request in memory.
const REQUESTS_BYTES_MAX: usize = 1 << 30;

/// A request with one batch. It is sent unchanged every time, including its correlation id.
struct EncodedRequest {
    frame: Bytes,
    correlation_id: i32,
    partition: i32,
    batch_bytes: usize,
}

/// A connection that sends to the partitions of one leader in turn.
pub struct ReplayProducer {
    connection: Connection,
    requests: Arc<[EncodedRequest]>,
    /// The request that this connection starts with.
    first: usize,
    version: i16,
    in_flight: usize,
    records_per_batch: u64,
}

/// Builds the requests and opens the connections.
pub async fn connect(
    args: &ReplayArgs,
    connector: &Connector,
    leaders: &[PartitionLeader],
    batches: &EventBatches,
) -> Result<Vec<ReplayProducer>> {
    let partitions: usize = leaders.iter().map(|leader| leader.ends.len()).sum();
    ensure!(
        partitions.saturating_mul(args.batch_size.0) <= REQUESTS_BYTES_MAX,
        "the requests for {partitions} partitions and batches of {} exceed 1GiB: lower --partitions or \
         --batch-size",
        args.batch_size
    );
    let version = connector.version::<ProduceRequest>()?;
    let mut producers = Vec::new();
    for leader in leaders {
        // Every batch is used, and every partition equally often.
        let count = batches.batches.len().next_multiple_of(leader.ends.len().max(1));
        let pairs = leader.ends.keys().cycle().zip(batches.batches.iter().cycle()).take(count);
        let requests = (0..).zip(pairs).map(|(correlation_id, (&partition, batch))| EncodedRequest {
            frame: encode(version, correlation_id, &request(args, partition, batch)),
            correlation_id,
            partition,
            batch_bytes: batch.len(),
        });
        let requests: Arc<[EncodedRequest]> = requests.collect();
        for first in 0..args.connections as usize {
            producers.push(ReplayProducer {
                connection: connector.connect(&leader.address).await?,
                requests: requests.clone(),
                first,
                version,
                in_flight: args.max_in_flight as usize,
                records_per_batch: batches.records,
            });
        }
    }
    Ok(producers)
}

fn request(args: &ReplayArgs, index: i32, batch: &Bytes) -> ProduceRequest {
    ProduceRequest {
        acks: if args.acks == Acks::All { -1 } else { 1 },
        timeout_ms: TIMEOUT.as_millis() as i32,
        topic_data: vec![TopicProduceData {
            name: Str::from(&args.target.topic),
            partition_data: vec![PartitionProduceData { index, records: Some(batch.clone()) }],
            ..Default::default()
        }],
        ..Default::default()
    }
}

impl ReplayProducer {
    /// Sends `count` requests, or fewer if the load stops, and waits for all responses.
    pub async fn run(self, meter: Arc<Meter>, count: u64) -> Result<()> {
        let Connection { requests: mut writer, responses: mut reader } = self.connection;
        let slots = Semaphore::new(self.in_flight);
        // The slots bound the length of this queue.
        let (sender, mut in_flight) = mpsc::unbounded_channel();
        let send = async {
            // Dropping the sender ends the receiving loop.
            let sender = sender;
            for (_, request) in (0..count).zip(self.requests.iter().cycle().skip(self.first)) {
                let slot = slots.acquire().await?;
                if meter.is_stopped() || sender.send((request, Instant::now(), slot)).is_err() {
                    break;
                }
                writer.send(&request.frame).await?;
            }
            anyhow::Ok(())
        };
        let receive = async {
            while let Some((request, sent, _slot)) = in_flight.recv().await {
                let response = reader.next::<ProduceRequest>(self.version, request.correlation_id).await?;
                let what = || format!("producing to partition {}", request.partition);
                let result = response.responses.first().and_then(|topic| topic.partition_responses.first());
                let result = result.with_context(|| format!("{}: the response has no partition", what()))?;
                Rejected::check(result.error_code, result.error_message.as_deref(), what)?;
                meter.record(sent, self.records_per_batch, request.batch_bytes);
            }
            Ok(())
        };
        tokio::try_join!(send, receive).map(drop)
    }
}
