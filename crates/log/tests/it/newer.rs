//! A journal from a newer version is rejected with a specific error, and is not truncated.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use chronik_log::disk::OsDisk;
use chronik_log::{LogError, PartitionOptions};

use crate::common::*;

/// Bytes before a file's first entry, and before an entry's payload.
const FILE_HEADER: usize = 20;
const ENTRY_HEADER: usize = 12;

fn journal(dir: &Path) -> PathBuf {
    let mut files: Vec<_> =
        fs::read_dir(dir.join("journal")).unwrap().map(|entry| entry.unwrap().path()).collect();
    files.sort();
    files.pop().unwrap()
}

/// Where entries begin in a journal file, and where the last one ends.
fn places(bytes: &[u8]) -> Vec<usize> {
    let mut places = vec![FILE_HEADER];
    loop {
        let at = *places.last().unwrap();
        // Zeros follow the last entry only where the file system preallocates.
        let Some(&[a, b, c, 1..=u8::MAX]) = bytes.get(at + 8..at + ENTRY_HEADER) else { return places };
        places.push(at + ENTRY_HEADER + u32::from_le_bytes([a, b, c, 0]) as usize);
    }
}

/// An entry of an unknown kind with a valid checksum.
fn unknown(file: u64) -> Vec<u8> {
    let payload = [7u8; 300];
    let head = [&1u32.to_le_bytes()[..], &[44, 1, 0, 99]].concat();
    let crc = crc32c::crc32c(&[&file.to_le_bytes()[..], &head, &payload].concat());
    [&crc.to_le_bytes()[..], &head, &payload].concat()
}

#[test]
fn an_entry_of_an_unknown_kind_is_no_torn_end() {
    let dir = tempfile::tempdir().unwrap();
    let open = || try_open_on(Arc::new(OsDisk), dir.path(), small_options());
    {
        let (manager, _, listener) = open().unwrap();
        let log = manager.create_partition(key(0), topic(PartitionOptions::default())).unwrap();
        for tag in 0..10 {
            log.append_leader(batch(1, 300, tag), 0, 0).unwrap();
        }
        manager.kick();
        assert!(listener.wait(key(0), |reported| reported.written == 10));
        // Killed.
    }
    let path = journal(dir.path());
    let good = fs::read(&path).unwrap();
    let file = u64::from_le_bytes(good[8..16].try_into().unwrap());
    let places = places(&good);
    assert!(places.len() > 10);
    for at in [places[5], *places.last().unwrap()] {
        let newer = [&good[..at], &unknown(file), &good[at..]].concat();
        fs::write(&path, &newer).unwrap();
        let Err(error) = open() else { panic!("it opens") };
        assert!(matches!(&error, LogError::Newer { position, .. } if *position == at as u64), "{error}");
        assert!(
            error.to_string().contains("entry kind 99") && error.to_string().contains("run the version"),
            "{error}"
        );
        assert_eq!(fs::read(&path).unwrap(), newer, "nothing is truncated");
    }
    // A file in a newer format.
    let mut newer = good.clone();
    newer[7] = b'2';
    let crc = crc32c::crc32c(&newer[..16]);
    newer[16..FILE_HEADER].copy_from_slice(&crc.to_le_bytes());
    fs::write(&path, &newer).unwrap();
    assert!(matches!(open(), Err(LogError::Newer { position: 0, .. })));

    fs::write(&path, &good).unwrap();
    let (manager, summary, _) = open().unwrap();
    assert_eq!((summary.batches, summary.cut.len()), (10, 0));
    assert_eq!(manager.partition(&key(0)).unwrap().log_end_offset(), 10);
}
