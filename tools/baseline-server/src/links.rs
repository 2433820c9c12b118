//! Replication between nodes. The leader sends each write after its sequence number and length. The follower
//! responds with the last sequence number that it has persisted.

use std::io::{BufReader, Read};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use chronik_records::Batches;
use parking_lot::Mutex;

use crate::disk::{Acks, Append, Log};

/// Size of the read buffer.
const READ_BYTES: usize = 256 << 10;
/// Maximum size of a replicated write.
const WRITE_BYTES_MAX: usize = 1 << 30;

/// Returns a node's replication address, given its client address.
pub fn replication_address(clients: SocketAddr) -> SocketAddr {
    SocketAddr::new(clients.ip(), clients.port().wrapping_add(1))
}

/// Encodes the header of a write.
pub fn header(number: u64, length: usize) -> [u8; 16] {
    let mut header = [0; 16];
    header[..8].copy_from_slice(&number.to_le_bytes());
    header[8..].copy_from_slice(&(length as u64).to_le_bytes());
    header
}

/// Connects to the followers, retrying until they listen, and starts reading their acknowledgements.
pub fn connect(peers: &[SocketAddr], acks: &Arc<Mutex<Acks>>) -> Result<Vec<TcpStream>> {
    let mut streams = Vec::new();
    for (node, peer) in (1..).zip(peers) {
        let stream = loop {
            match TcpStream::connect(peer) {
                Ok(stream) => break stream,
                Err(_) => std::thread::sleep(Duration::from_millis(5)),
            }
        };
        stream.set_nodelay(true)?;
        let (mut reader, acks) = (stream.try_clone()?, acks.clone());
        std::thread::spawn(move || {
            let mut numbers = [0; 8 * 64];
            let mut buffered = 0;
            // A read may end inside a sequence number. Only the last complete one matters.
            while let Some(count) = numbers.get_mut(buffered..).and_then(|free| reader.read(free).ok()) {
                if count == 0 {
                    break;
                }
                buffered += count;
                let whole = buffered - buffered % 8;
                if let Some(last) = numbers.get(..whole).and_then(|whole| whole.last_chunk::<8>()) {
                    Acks::advance(&acks, node, u64::from_le_bytes(*last));
                }
                numbers.copy_within(whole..buffered, 0);
                buffered -= whole;
            }
        });
        streams.push(stream);
    }
    Ok(streams)
}

/// Accepts writes from the other nodes.
pub fn listen(own: SocketAddr, log: Log) -> Result<()> {
    let listener = TcpListener::bind(own).with_context(|| format!("listening on {own}"))?;
    std::thread::spawn(move || {
        for stream in listener.incoming().flatten() {
            let log = log.clone();
            std::thread::spawn(move || {
                if let Err(error) = follow(stream, &log) {
                    eprintln!("baseline server: replication stopped: {error:#}");
                }
            });
        }
    });
    Ok(())
}

fn follow(stream: TcpStream, log: &Log) -> Result<()> {
    stream.set_nodelay(true)?;
    let leader = Arc::new(stream.try_clone()?);
    let mut reader = BufReader::with_capacity(READ_BYTES, stream);
    loop {
        let (mut number, mut length) = ([0; 8], [0; 8]);
        reader.read_exact(&mut number)?;
        reader.read_exact(&mut length)?;
        let length = usize::try_from(u64::from_le_bytes(length))?;
        ensure!(length <= WRITE_BYTES_MAX, "write of {length} bytes exceeds the limit");
        let mut bytes = vec![0; length];
        reader.read_exact(&mut bytes)?;
        for batch in Batches::new(&bytes) {
            batch?.verify_crc()?;
        }
        let number = u64::from_le_bytes(number);
        log.send(Append::Replicated { bytes: Bytes::from(bytes), number, leader: leader.clone() })?;
    }
}
