//! One file, written and flushed for everybody at once.

use std::collections::VecDeque;
use std::fs::{File, OpenOptions};
use std::io::{IoSlice, Write};
use std::net::{SocketAddr, TcpStream};
use std::path::Path;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::sync::{Arc, Mutex, PoisonError};

use anyhow::{Context, Result};
use bytes::Bytes;
use tokio::sync::oneshot;

use crate::links;

/// Slices that one system call takes.
const SLICES_MAX: usize = 1024;

/// What is to be written.
pub enum Append {
    /// Batches of a client of this node. It is told when all nodes have flushed them.
    Own { batches: Vec<Bytes>, done: oneshot::Sender<()> },
    /// What another node sent. It is told by this connection, with the number that it gave.
    Copied { bytes: Bytes, number: u64, leader: Arc<TcpStream> },
}

/// Where appends are put.
pub type Log = Sender<Append>;

/// Clients' appends that some node has not flushed, by the number of the write that has them.
pub struct Acks {
    waiting: VecDeque<(u64, Vec<oneshot::Sender<()>>)>,
    /// Up to which number each node has flushed, this one first.
    flushed: Vec<u64>,
}

impl Acks {
    /// A node has flushed up to a number.
    pub fn reach(acks: &Mutex<Self>, node: usize, number: u64) {
        let mut acks = acks.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(flushed) = acks.flushed.get_mut(node) {
            *flushed = number;
        }
        let all = acks.flushed.iter().copied().min().unwrap_or_default();
        let count = acks.waiting.partition_point(|(number, _)| *number <= all);
        let done: Vec<_> = acks.waiting.drain(..count).collect();
        drop(acks);
        for done in done.into_iter().flat_map(|(_, done)| done) {
            // Whoever hung up needs no answer.
            let _ = done.send(());
        }
    }
}

/// Begins to take appends.
pub fn open(folder: &Path, nodes: usize) -> Result<(Opened, Log)> {
    std::fs::create_dir_all(folder).with_context(|| format!("making {}", folder.display()))?;
    let (log, appends) = channel();
    let acks = Acks { waiting: VecDeque::new(), flushed: vec![0; nodes] };
    Ok((Opened { appends, acks: Arc::new(Mutex::new(acks)) }, log))
}

/// What [`write()`] goes on with.
pub struct Opened {
    appends: Receiver<Append>,
    acks: Arc<Mutex<Acks>>,
}

/// Starts the thread that writes, once the others are there.
pub fn write(folder: &Path, peers: Vec<SocketAddr>, Opened { appends, acks }: Opened) -> Result<()> {
    let path = folder.join("floor.log");
    let file = OpenOptions::new().create(true).append(true).open(&path);
    let file = file.with_context(|| format!("opening {}", path.display()))?;
    let followers = links::connect(&peers, &acks)?;
    std::thread::spawn(move || {
        if let Err(error) = run(file, &appends, &followers, &acks) {
            eprintln!("floor: {error:#}");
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
) -> Result<()> {
    let mut number = 0;
    while let Ok(first) = appends.recv() {
        let (mut own, mut answers, mut copied, mut leaders) =
            (Vec::new(), Vec::new(), Vec::new(), Vec::new());
        for append in std::iter::once(first).chain(appends.try_iter()) {
            match append {
                Append::Own { batches, done } => {
                    own.extend(batches);
                    answers.push(done);
                }
                Append::Copied { bytes, number, leader } => {
                    copied.push(bytes);
                    leaders.retain(|(known, _)| !Arc::ptr_eq(known, &leader));
                    leaders.push((leader, number));
                }
            }
        }
        if !answers.is_empty() {
            number += 1;
            acks.lock().unwrap_or_else(PoisonError::into_inner).waiting.push_back((number, answers));
            let head = links::head(number, own.iter().map(Bytes::len).sum());
            for follower in followers {
                write_all(
                    &mut &*follower,
                    std::iter::once(&head[..]).chain(own.iter().map(|batch| &batch[..])),
                )?;
            }
        }
        write_all(&mut file, own.iter().chain(&copied).map(|bytes| &bytes[..]))?;
        file.sync_data()?;
        for (leader, number) in leaders {
            (&*leader).write_all(&number.to_le_bytes())?;
        }
        Acks::reach(acks, 0, number);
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
