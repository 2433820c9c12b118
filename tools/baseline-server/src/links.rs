//! What nodes send to each other: writes, each with its number and length before it, and back the number up to
//! which everything is flushed.

use std::io::{BufReader, Read};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use chronik_records::Batches;

use crate::disk::{Acks, Append, Log};

/// Connections read so much at once.
const READ_BYTES: usize = 256 << 10;
/// A write is at most so large.
const WRITE_BYTES_MAX: usize = 1 << 30;

/// Where other nodes reach a node.
pub fn port_for_nodes(clients: SocketAddr) -> SocketAddr {
    SocketAddr::new(clients.ip(), clients.port().wrapping_add(1))
}

/// What stands before a write.
pub fn head(number: u64, length: usize) -> [u8; 16] {
    let mut head = [0; 16];
    head[..8].copy_from_slice(&number.to_le_bytes());
    head[8..].copy_from_slice(&(length as u64).to_le_bytes());
    head
}

/// Connects to the nodes that follow this one, once they are there, and hears their acknowledgements.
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
            let mut held = 0;
            // What is read may end within a number. Only the last whole one counts.
            while let Some(count) = numbers.get_mut(held..).and_then(|free| reader.read(free).ok()) {
                if count == 0 {
                    break;
                }
                held += count;
                let whole = held - held % 8;
                if let Some(last) = numbers.get(..whole).and_then(|whole| whole.last_chunk::<8>()) {
                    Acks::reach(&acks, node, u64::from_le_bytes(*last));
                }
                numbers.copy_within(whole..held, 0);
                held -= whole;
            }
        });
        streams.push(stream);
    }
    Ok(streams)
}

/// Takes what other nodes write.
pub fn take(own: SocketAddr, log: Log) -> Result<()> {
    let listener = TcpListener::bind(own).with_context(|| format!("listening on {own}"))?;
    std::thread::spawn(move || {
        for stream in listener.incoming().flatten() {
            let log = log.clone();
            std::thread::spawn(move || {
                if let Err(error) = follow(stream, &log) {
                    eprintln!("floor: following ended: {error:#}");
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
        ensure!(length <= WRITE_BYTES_MAX, "a write has {length} bytes");
        let mut bytes = vec![0; length];
        reader.read_exact(&mut bytes)?;
        for batch in Batches::new(&bytes) {
            batch?.verify_crc()?;
        }
        let number = u64::from_le_bytes(number);
        log.send(Append::Copied { bytes: Bytes::from(bytes), number, leader: leader.clone() })?;
    }
}
