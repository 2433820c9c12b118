//! The record batches of a replay: JSON events that compress about as well as application events do.

use crate::args::Compression;
use crate::random;
use anyhow::{Context, Result};
use bytes::Bytes;
use chronik_base::Random;
use chronik_records::{BatchBuilder, BatchOptions};
use std::time::{SystemTime, UNIX_EPOCH};

/// The size of a record's value.
const EVENT_BYTES: usize = 250;
/// An upper bound for the size of a record with its framing.
const RECORD_BYTES_MAX: usize = EVENT_BYTES + 12;
/// The amount of distinct data. With less, the CPU would learn the branches of the broker's decompressor.
const DISTINCT_BYTES: usize = 2 << 20;

/// Distinct batches with the same number of records.
pub struct EventBatches {
    /// The encoded batches; at least one.
    pub batches: Vec<Bytes>,
    /// The number of records in each.
    pub records: u64,
    /// The size of each before compression.
    pub uncompressed_bytes: usize,
}

impl EventBatches {
    /// Builds batches of at most `size` bytes before compression. `size` must leave room for one record.
    pub fn build(size: usize, compression: Compression) -> Result<Self> {
        let codec: chronik_records::Compression = compression.name().parse()?;
        let now_ms = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_millis() as i64;
        let mut random = Random::new(0);
        let mut built = Self { batches: Vec::new(), records: 0, uncompressed_bytes: 0 };
        for _ in 0..DISTINCT_BYTES.div_ceil(size) {
            let options = BatchOptions { encoding: codec.into(), ..BatchOptions::default() };
            let mut builder = BatchBuilder::with_capacity(options, size);
            while builder.size() + RECORD_BYTES_MAX <= size {
                builder.append(now_ms, None, Some(event(&mut random, now_ms).as_bytes()), &[])?;
            }
            (built.records, built.uncompressed_bytes) = (builder.count() as u64, builder.size());
            built.batches.push(builder.finish().context("building a batch")?);
        }
        Ok(built)
    }

    /// Returns a record's share of a batch before compression, in bytes.
    pub fn uncompressed_bytes_per_record(&self) -> f64 {
        self.uncompressed_bytes as f64 / self.records as f64
    }
}

/// Returns an event with constant field names, values from small sets, and random ids and numbers.
fn event(random: &mut Random, now_ms: i64) -> String {
    const AGENT: &str = "Mozilla/5.0 (X11; Linux x86_64) AppleWebKit/537.36 (KHTML, like Gecko) Chrome/126.0.0.0 \
        Safari/537.36";
    let mut pick = |values: &[&'static str]| {
        values.get(random::below(random, values.len() as u64) as usize).copied().unwrap_or_default()
    };
    let kind = pick(&["page_view", "click", "search", "add_to_cart", "checkout"]);
    let country = pick(&["US", "DE", "BR", "IN", "JP", "FR", "GB", "CA"]);
    let device = pick(&["desktop", "mobile", "tablet"]);
    let mut event = format!(
        "{{\"id\":\"{:016x}\",\"time\":{},\"type\":\"{kind}\",\"user\":{},\"country\":\"{country}\",\
         \"device\":\"{device}\",\"path\":\"/products/{}\",\"duration_ms\":{},\"agent\":\"{AGENT}",
        random.u64(),
        now_ms - random::below(random, 1000) as i64,
        random::below(random, 1_000_000),
        random::below(random, 10_000),
        random::below(random, 2_000),
    );
    // The last field is long enough to fill any event.
    event.truncate(EVENT_BYTES - 2);
    event + "\"}"
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn events_are_json_of_a_fixed_size() {
        let mut random = Random::new(0);
        for _ in 0..200 {
            let event = event(&mut random, 1_800_000_000_000);
            assert_eq!(event.len(), EVENT_BYTES, "{event}");
            assert!(serde_json::from_str::<serde_json::Value>(&event).unwrap()["agent"].is_string());
        }
    }

    #[test]
    fn batches_fill_their_size_and_know_it() {
        let built = EventBatches::build(16_384, Compression::None).unwrap();
        assert!((16_384 - RECORD_BYTES_MAX..=16_384).contains(&built.uncompressed_bytes));
        assert!(built.batches.iter().all(|batch| batch.len() == built.uncompressed_bytes));
        assert_ne!(built.batches[0], built.batches[1]);
    }
}
