//! A minimal Kafka client that decides which requests share a write. xtask generates the protocol crate, so it cannot
//! use it.

use anyhow::{Context, Result, ensure};
use std::io::{BufReader, Read, Write};
use std::net::TcpStream;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

/// The topic of every request.
pub const TOPIC: &str = "guard";
const VALUE_BYTES: usize = 256;
/// The timeout of a request, and the maximum wait of a fetch.
const TIMEOUT_MS: i32 = 60_000;
const FETCH_BYTES: i32 = 1 << 20;
/// The API keys and versions.
const PRODUCE: (i16, i16) = (0, 7);
const FETCH: (i16, i16) = (1, 4);
/// Positions in a response for one partition, after its length.
const PRODUCE_ERROR_AT: usize = 18 + TOPIC.len();
const FETCH_ERROR_AT: usize = 22 + TOPIC.len();
const FETCH_RECORDS_AT: usize = FETCH_ERROR_AT + 26;

/// An encoded batch of records without keys.
pub struct RecordBatch {
    bytes: Vec<u8>,
    records: usize,
}

impl RecordBatch {
    pub fn new(records: usize) -> Self {
        let now_ms = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_millis() as i64;
        // The attributes, the last offset delta, and the first and maximum timestamps.
        let mut checked = vec![0, 0];
        checked.extend((records as i32 - 1).to_be_bytes());
        checked.extend(now_ms.to_be_bytes().repeat(2));
        // No producer id, epoch or sequence.
        checked.extend([0xff; 14]);
        checked.extend((records as i32).to_be_bytes());
        for offset_delta in 0..records {
            // The attributes and the timestamp delta, and after the offset delta a null key.
            let mut record = vec![0, 0];
            push_varint(&mut record, offset_delta);
            record.push(1);
            push_varint(&mut record, VALUE_BYTES);
            record.extend([b'x'; VALUE_BYTES]);
            // No headers.
            record.push(0);
            push_varint(&mut checked, record.len());
            checked.extend(record);
        }
        // The base offset, the length, no leader epoch, and the magic byte.
        let mut bytes = vec![0; 8];
        bytes.extend((checked.len() as i32 + 9).to_be_bytes());
        bytes.extend([0xff, 0xff, 0xff, 0xff, 2]);
        bytes.extend(crc32c(&checked).to_be_bytes());
        bytes.extend(checked);
        Self { bytes, records }
    }

    /// Returns the size in bytes.
    pub fn size(&self) -> usize {
        self.bytes.len()
    }

    /// Returns the number of records in a full response of copies of this batch.
    pub fn records_per_fetch(&self) -> usize {
        FETCH_BYTES as usize / self.size() * self.records
    }
}

/// Appends a number in zigzag encoding.
fn push_varint(bytes: &mut Vec<u8>, number: usize) {
    let mut rest = number << 1;
    while rest >= 0x80 {
        bytes.push((rest & 0x7f) as u8 | 0x80);
        rest >>= 7;
    }
    bytes.push(rest as u8);
}

fn crc32c(bytes: &[u8]) -> u32 {
    let bit = |crc: u32, _: i32| (crc >> 1) ^ ((crc & 1) * 0x82f6_3b78);
    !bytes.iter().fold(u32::MAX, |crc, byte| (0..8).fold(crc ^ u32::from(*byte), bit))
}

/// Encodes a request for one partition, with the fields that precede the topic and those that follow the partition.
fn request((key, version): (i16, i16), before: &[u8], partition: usize, after: &[u8]) -> Vec<u8> {
    let mut body = [key.to_be_bytes(), version.to_be_bytes()].concat();
    // The correlation id, and a null client id.
    body.extend([0, 0, 0, 0, 0xff, 0xff]);
    body.extend(before);
    body.extend(1_i32.to_be_bytes());
    body.extend((TOPIC.len() as i16).to_be_bytes());
    body.extend(TOPIC.as_bytes());
    body.extend(1_i32.to_be_bytes());
    body.extend((partition as i32).to_be_bytes());
    body.extend(after);
    with_length(&body)
}

fn with_length(bytes: &[u8]) -> Vec<u8> {
    [(bytes.len() as i32).to_be_bytes().as_slice(), bytes].concat()
}

/// Encodes a Produce request with one batch.
pub fn produce_request(acks: i16, partition: usize, batch: &RecordBatch) -> Vec<u8> {
    // A null transactional id.
    let mut before = vec![0xff, 0xff];
    before.extend(acks.to_be_bytes());
    before.extend(TIMEOUT_MS.to_be_bytes());
    request(PRODUCE, &before, partition, &with_length(&batch.bytes))
}

/// A connection to a node.
pub struct Connection(BufReader<TcpStream>);

impl Connection {
    pub fn open(address: &str) -> Result<Self> {
        let stream = TcpStream::connect(address).with_context(|| format!("connecting to {address}"))?;
        let timeout = Some(Duration::from_millis(2 * TIMEOUT_MS as u64));
        stream.set_nodelay(true)?;
        stream.set_read_timeout(timeout)?;
        stream.set_write_timeout(timeout)?;
        Ok(Self(BufReader::new(stream)))
    }

    /// Sends Produce requests in one write, and waits for all responses.
    pub fn produce(&mut self, requests: &[Vec<u8>]) -> Result<()> {
        self.0.get_mut().write_all(&requests.concat()).context("sending Produce requests")?;
        requests.iter().try_for_each(|_| self.response(PRODUCE_ERROR_AT).map(drop)).context("producing")
    }

    /// Fetches up to 1 MiB of copies of `batch` from partition 0, and returns the next offset.
    pub fn fetch(&mut self, offset: i64, batch: &RecordBatch) -> Result<i64> {
        // The replica id, the maximum wait, the minimum and maximum bytes, and the isolation level.
        let mut before = [-1, TIMEOUT_MS, 1, FETCH_BYTES].map(i32::to_be_bytes).concat();
        before.push(0);
        let mut after = offset.to_be_bytes().to_vec();
        after.extend(FETCH_BYTES.to_be_bytes());
        self.0.get_mut().write_all(&request(FETCH, &before, 0, &after)).context("sending a Fetch request")?;
        let bytes = self.response(FETCH_ERROR_AT).context("fetching")?.len().saturating_sub(FETCH_RECORDS_AT);
        Ok(offset + (bytes / batch.size() * batch.records) as i64)
    }

    /// Reads a response, and checks the error code at `error_at`.
    fn response(&mut self, error_at: usize) -> Result<Vec<u8>> {
        let mut length = [0; 4];
        self.0.read_exact(&mut length).context("reading a response")?;
        let mut response = vec![0; u32::from_be_bytes(length) as usize];
        self.0.read_exact(&mut response).context("reading a response")?;
        let code = response.get(error_at..).and_then(|rest| rest.first_chunk::<2>());
        let code = i16::from_be_bytes(*code.context("the response is too short")?);
        ensure!(code == 0, "the broker responded with error code {code}");
        Ok(response)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_checksum_is_crc32c() {
        assert_eq!(crc32c(b"123456789"), 0xe306_9283);
    }
}
