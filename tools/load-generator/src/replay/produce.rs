//! Sends prebuilt Produce requests, with a limited number in flight, on a schedule or as fast as possible.

use super::batches::EventBatches;
use super::connection::{Connection, Connector, encode};
use super::load::Meter;
use super::schedule::Schedule;
use super::topic::PartitionLeader;
use super::{Rejected, ReplayArgs, TIMEOUT};
use crate::args::Acks;
use crate::{print, random};
use anyhow::{Result, ensure};
use bytes::Bytes;
use chronik_base::Random;
use chronik_client::protocol::Str;
use chronik_client::protocol::messages::produce::{PartitionProduceData, ProduceRequest, TopicProduceData};
use std::sync::{Arc, Once};
use std::time::Instant;
use tokio::sync::{Semaphore, mpsc};

/// The limit for the batch size times the number of partitions, each of which has its own request in memory.
const REQUESTS_BYTES_MAX: usize = 1 << 30;
/// With several partitions per request, how often each partition occurs in the prebuilt requests, unless they would
/// exceed [`SHUFFLED_BYTES`].
const SHUFFLES: usize = 64;
const SHUFFLED_BYTES: usize = 32 << 20;

/// A request with one batch per partition. It is sent unchanged every time, including its correlation id.
struct EncodedRequest {
    frame: Bytes,
    correlation_id: i32,
    batch_bytes: usize,
}

/// A connection that sends to the partitions of one leader.
pub struct ReplayProducer {
    connection: Connection,
    requests: Arc<[EncodedRequest]>,
    /// The request that this connection starts with.
    first: usize,
    /// Its position in the schedule.
    index: usize,
    batches_per_request: usize,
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
    for (position, leader) in leaders.iter().enumerate() {
        let partitions: Vec<i32> = leader.ends.keys().copied().collect();
        let batches_per_request = partitions.len().min(args.partitions_per_request as usize);
        let sets = if batches_per_request == 1 {
            // Every batch is used, and every partition equally often.
            let count = batches.batches.len().next_multiple_of(partitions.len());
            partitions.iter().cycle().take(count).map(|&partition| vec![partition]).collect()
        } else {
            let shuffles = (SHUFFLED_BYTES / (partitions.len() * args.batch_size.0)).clamp(1, SHUFFLES);
            random_sets(partitions, batches_per_request, shuffles)
        };
        let mut contents = batches.batches.iter().cycle();
        let requests = (0..).zip(sets).map(|(correlation_id, set)| {
            let parts: Vec<_> = set.into_iter().zip(&mut contents).collect();
            EncodedRequest {
                frame: encode(version, correlation_id, &request(args, &parts)),
                correlation_id,
                batch_bytes: parts.iter().map(|(_, batch)| batch.len()).sum(),
            }
        });
        let requests: Arc<[EncodedRequest]> = requests.collect();
        let connections = args.connections as usize;
        for number in 0..connections {
            producers.push(ReplayProducer {
                connection: connector.connect(&leader.address).await?,
                requests: requests.clone(),
                first: if batches_per_request == 1 { number } else { number * requests.len() / connections },
                index: number * leaders.len() + position,
                batches_per_request,
                version,
                in_flight: args.max_in_flight as usize,
                records_per_batch: batches.records,
            });
        }
    }
    Ok(producers)
}

/// Returns sets of `size` distinct partitions, in which each partition occurs at least `shuffles` times.
fn random_sets(mut partitions: Vec<i32>, size: usize, shuffles: usize) -> Vec<Vec<i32>> {
    let (mut random, mut sets) = (Random::new(0), Vec::new());
    for _ in 0..shuffles {
        for last in 1..partitions.len() {
            partitions.swap(last, random::below(&mut random, last as u64 + 1) as usize);
        }
        let starts = (0..partitions.len()).step_by(size);
        sets.extend(starts.map(|start| partitions.iter().cycle().skip(start).take(size).copied().collect()));
    }
    sets
}

fn request(args: &ReplayArgs, parts: &[(i32, &Bytes)]) -> ProduceRequest {
    let parts =
        parts.iter().map(|&(index, batch)| PartitionProduceData { index, records: Some(batch.clone()) });
    ProduceRequest {
        acks: if args.acks == Acks::All { -1 } else { 1 },
        timeout_ms: TIMEOUT.as_millis() as i32,
        topic_data: vec![TopicProduceData {
            name: Str::from(&args.target.topic),
            partition_data: parts.collect(),
            ..Default::default()
        }],
        ..Default::default()
    }
}

impl ReplayProducer {
    /// Returns `--partitions-per-request`, or the number of the leader's partitions if that is lower.
    pub fn batches_per_request(&self) -> usize {
        self.batches_per_request
    }

    /// Sends `count` requests, or fewer if the load stops, and waits for all responses.
    pub async fn run(
        mut self,
        meter: Arc<Meter>,
        count: u64,
        schedule: Option<Arc<Schedule>>,
    ) -> Result<Self> {
        self.exchange(&meter, count, schedule.as_deref()).await?;
        Ok(self)
    }

    async fn exchange(&mut self, meter: &Meter, count: u64, schedule: Option<&Schedule>) -> Result<()> {
        let Connection { requests: writer, responses: reader } = &mut self.connection;
        let slots = Semaphore::new(self.in_flight);
        // The slots bound the length of this queue.
        let (sender, mut in_flight) = mpsc::unbounded_channel();
        let send = async {
            // Dropping the sender ends the receiving loop.
            let sender = sender;
            for (turn, request) in (0..count).zip(self.requests.iter().cycle().skip(self.first)) {
                let slot = slots.acquire().await?;
                let due = match schedule {
                    Some(schedule) => schedule.wait(self.index, turn).await,
                    None => Some(Instant::now()),
                };
                let Some(due) = due else { break };
                if meter.is_stopped() || sender.send((request, due, slot)).is_err() {
                    break;
                }
                writer.send(&request.frame).await?;
            }
            anyhow::Ok(())
        };
        let receive = async {
            while let Some((request, due, _slot)) = in_flight.recv().await {
                let response = reader.next::<ProduceRequest>(self.version, request.correlation_id).await?;
                if response.throttle_time_ms > 0 {
                    static WARNING: Once = Once::new();
                    WARNING.call_once(|| {
                        print::note(format_args!("chronik-bench: a quota throttles this client"))
                    });
                }
                let results = response.responses.first().map_or(&[][..], |topic| &topic.partition_responses);
                let (found, expected) = (results.len(), self.batches_per_request);
                ensure!(found == expected, "a Produce response has {found} partitions instead of {expected}");
                for result in results {
                    let what = || format!("producing to partition {}", result.index);
                    Rejected::check(result.error_code, result.error_message.as_deref(), what)?;
                }
                meter.record(due, self.records_per_batch * expected as u64, request.batch_bytes);
            }
            Ok(())
        };
        tokio::try_join!(send, receive).map(drop)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    #[test]
    fn random_sets_cover_every_partition_and_repeat_none() {
        let sets = random_sets((0..100).collect(), 16, 2);
        assert!(sets.iter().all(|set| BTreeSet::from_iter(set).len() == 16));
        assert_eq!(BTreeSet::from_iter(sets[..7].concat()).len(), 100);
        assert_ne!(sets[0], sets[7]);
    }
}
