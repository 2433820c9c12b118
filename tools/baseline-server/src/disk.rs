//! The log file, written with group commit.

use std::collections::VecDeque;
use std::fs::{File, OpenOptions};
use std::io::{IoSlice, Write};
use std::net::{SocketAddr, TcpStream};
use std::path::Path;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, Sender, channel};

use anyhow::{Context, Result};
use bytes::Bytes;
use parking_lot::Mutex;
use tokio::sync::oneshot;

use crate::links;

/// Maximum number of slices in one `writev`.
const SLICES_MAX: usize = 1024;

/// Whether a write is fsynced before it is acknowledged.
#[derive(clap::ValueEnum, Clone, Copy, PartialEq)]
pub enum FsyncMode {
    /// Acknowledge from the page cache.
    None,
    /// One fsync for all pending requests.
    Group,
}

/// A request to the writer thread.
pub enum Append {
    /// Batches from a client. `done` fires when all nodes have persisted them.
    Local { batches: Vec<Bytes>, done: oneshot::Sender<()> },
    /// A write replicated from `leader`, acknowledged by sending `number` back.
    Replicated { bytes: Bytes, number: u64, leader: Arc<TcpStream> },
}

/// The writer thread's queue.
pub type Log = Sender<Append>;

/// Client appends that are not yet persisted on every node, by write sequence number.
pub struct Acks {
    waiting: VecDeque<(u64, Vec<oneshot::Sender<()>>)>,
    /// The last sequence number that each node has persisted, this node first.
    flushed: Vec<u64>,
}

impl Acks {
    /// Records that `node` has persisted all writes up to `number`.
    pub fn advance(acks: &Mutex<Self>, node: usize, number: u64) {
        let mut acks = acks.lock();
        if let Some(flushed) = acks.flushed.get_mut(node) {
            *flushed = number;
        }
        let all = acks.flushed.iter().copied().min().unwrap_or_default();
        let count = acks.waiting.partition_point(|(number, _)| *number <= all);
        let done: Vec<_> = acks.waiting.drain(..count).collect();
        drop(acks);
        for done in done.into_iter().flat_map(|(_, done)| done) {
            // The client may have disconnected.
            let _ = done.send(());
        }
    }
}

/// Creates the data directory and the append queue.
pub fn open(directory: &Path, nodes: usize) -> Result<(AppendQueue, Log)> {
    std::fs::create_dir_all(directory).with_context(|| format!("creating {}", directory.display()))?;
    let (log, appends) = channel();
    let acks = Acks { waiting: VecDeque::new(), flushed: vec![0; nodes] };
    Ok((AppendQueue { appends, acks: Arc::new(Mutex::new(acks)) }, log))
}

/// The receiving end of the queue, for [`start_writer`].
pub struct AppendQueue {
    appends: Receiver<Append>,
    acks: Arc<Mutex<Acks>>,
}

/// Connects to the other nodes, then starts the writer thread.
pub fn start_writer(
    directory: &Path,
    peers: Vec<SocketAddr>,
    AppendQueue { appends, acks }: AppendQueue,
    fsync: FsyncMode,
) -> Result<()> {
    let path = directory.join("baseline.log");
    let file = OpenOptions::new().create(true).append(true).open(&path);
    let file = file.with_context(|| format!("opening {}", path.display()))?;
    let followers = links::connect(&peers, &acks)?;
    std::thread::spawn(move || {
        if let Err(error) = run(file, &appends, &followers, &acks, fsync) {
            eprintln!("baseline server: {error:#}");
            std::process::exit(1);
        }
    });
    Ok(())
}

fn run(
    mut file: File,
    appends: &Receiver<Append>,
    followers: &[TcpStream],
    acks: &Mutex<Acks>,
    fsync: FsyncMode,
) -> Result<()> {
    let mut number = 0;
    while let Ok(first) = appends.recv() {
        let (mut own, mut waiters, mut copied, mut leaders) =
            (Vec::new(), Vec::new(), Vec::new(), Vec::new());
        for append in std::iter::once(first).chain(appends.try_iter()) {
            match append {
                Append::Local { batches, done } => {
                    own.extend(batches);
                    waiters.push(done);
                }
                Append::Replicated { bytes, number, leader } => {
                    copied.push(bytes);
                    leaders.retain(|(known, _)| !Arc::ptr_eq(known, &leader));
                    leaders.push((leader, number));
                }
            }
        }
        if !waiters.is_empty() {
            number += 1;
            acks.lock().waiting.push_back((number, waiters));
            let header = links::header(number, own.iter().map(Bytes::len).sum());
            for follower in followers {
                write_all(
                    &mut &*follower,
                    std::iter::once(&header[..]).chain(own.iter().map(|batch| &batch[..])),
                )?;
            }
        }
        write_all(&mut file, own.iter().chain(&copied).map(|bytes| &bytes[..]))?;
        if fsync == FsyncMode::Group {
            file.sync_data()?;
        }
        for (leader, number) in leaders {
            (&*leader).write_all(&number.to_le_bytes())?;
        }
        Acks::advance(acks, 0, number);
    }
    Ok(())
}

fn write_all<'a>(target: &mut impl Write, pieces: impl Iterator<Item = &'a [u8]>) -> Result<()> {
    let mut slices: Vec<IoSlice<'_>> = pieces.map(IoSlice::new).collect();
    for some in slices.chunks_mut(SLICES_MAX) {
        let mut rest = some;
        while !rest.is_empty() {
            let count = target.write_vectored(rest)?;
            IoSlice::advance_slices(&mut rest, count);
        }
    }
    Ok(())
}
