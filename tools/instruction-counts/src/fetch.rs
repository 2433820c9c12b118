//! One fetch at the tail through the whole broker, from frame to response.

use crate::log::VALUE;
use crate::world::{PRODUCE_VERSION, World, produce_request};
use crate::{Path, frames};
use anyhow::{Result, bail, ensure};
use chronik_broker::Outcome;
use chronik_protocol::messages::fetch::{FetchPartition, FetchRequest, FetchTopic};

const VERSION: i16 = 17;
/// Records in the log, each in a batch of its own.
const LOG_RECORDS: i64 = 1_000;
/// Records per fetch.
const RECORDS: i64 = 16;

pub fn set_up() -> Result<Path> {
    let world = World::start()?;
    let topic_id = world.create_topic()?;
    for record in 1..=LOG_RECORDS {
        // The last request waits until all records are committed.
        world.send(PRODUCE_VERSION, &produce_request(if record == LOG_RECORDS { -1 } else { 1 })?);
    }
    let request = FetchRequest {
        max_wait_ms: 500,
        min_bytes: 1,
        max_bytes: 50 << 20,
        topics: vec![FetchTopic {
            topic_id,
            partitions: vec![FetchPartition {
                partition: 0,
                fetch_offset: LOG_RECORDS - RECORDS,
                partition_max_bytes: 1 << 20,
                ..FetchPartition::default()
            }],
            ..FetchTopic::default()
        }],
        ..FetchRequest::default()
    };
    let frame = frames::of(VERSION, &request)?;
    Ok(Box::new(move |_| {
        let Outcome::Ready(response) = world.handle(&frame) else {
            bail!("a fetch of committed records in memory had no immediate response")
        };
        let length = response.len();
        ensure!(length > VALUE * RECORDS as usize, "a response of {length} bytes lacks records");
        Ok(())
    }))
}
