//! The behaviour that the system's implementation and the fallback share.

use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::os::fd::AsFd;

use super::*;

fn pattern(length: usize) -> Vec<u8> {
    (0..length).map(|index| (index % 251) as u8).collect()
}

#[test]
fn slices_of_all_sizes_are_written_in_order() {
    let pieces = [0, 1, 70_000, 70_000, 0, 300_000, 5, 131_072, 131_073, 9].map(pattern);
    for write in [write_vectored_at, portable::write_vectored_at] {
        let mut file = tempfile::tempfile().unwrap();
        let mut slices: Vec<_> = pieces.iter().map(|piece| IoSlice::new(piece)).collect();
        let (mut slices, mut position) = (slices.as_mut_slice(), 3);
        while !slices.is_empty() {
            let written = write(&file, slices, position).unwrap();
            assert!(written > 0);
            position += written as u64;
            IoSlice::advance_slices(&mut slices, written);
        }
        let mut content = Vec::new();
        file.read_to_end(&mut content).unwrap();
        assert!(content == [vec![0; 3], pieces.concat()].concat());
    }
}

#[test]
fn a_file_range_arrives_intact_through_a_full_socket() {
    let bytes = pattern(16 << 20);
    let mut file = tempfile::tempfile().unwrap();
    file.write_all(&bytes).unwrap();
    for send in [send_file, portable::send_file] {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let sender = TcpStream::connect(listener.local_addr().unwrap()).unwrap();
        let mut receiver = listener.accept().unwrap().0;
        sender.set_nonblocking(true).unwrap();
        let (mut position, end) = (10, bytes.len() - 10);
        let (mut received, mut was_full) = (Vec::new(), false);
        while position < end {
            match send(sender.as_fd(), file.as_fd(), position as u64, end - position) {
                Ok(sent) => {
                    assert!(sent > 0);
                    position += sent;
                }
                Err(error) => {
                    assert_eq!(error.kind(), io::ErrorKind::WouldBlock);
                    was_full = true;
                    let pending = position - 10 - received.len();
                    (&receiver).take(pending as u64).read_to_end(&mut received).unwrap();
                }
            }
        }
        (&receiver).take((end - 10 - received.len()) as u64).read_to_end(&mut received).unwrap();
        assert_eq!(send(sender.as_fd(), file.as_fd(), bytes.len() as u64, 100).unwrap(), 0);
        drop(sender);
        receiver.read_to_end(&mut received).unwrap();
        assert!(was_full && received == bytes[10..end]);
    }
}

#[test]
fn files_and_directories_are_fsynced_and_a_pipe_is_an_error() {
    let directory = tempfile::tempdir().unwrap();
    let file = File::create(directory.path().join("file")).unwrap();
    let pipe = File::from(std::os::fd::OwnedFd::from(io::pipe().unwrap().1));
    for sync in [sync_data, sync_all, portable::sync_data, portable::sync_all] {
        sync(&file).unwrap();
        sync(&File::open(directory.path()).unwrap()).unwrap();
        sync(&pipe).unwrap_err();
    }
}

#[test]
fn open_files_are_counted() {
    let _files: Vec<File> = (0..100).map(|_| File::open("/dev/null").unwrap()).collect();
    for count in [open_file_count, portable::open_file_count] {
        assert!(count().unwrap() > 100);
    }
}

#[test]
fn cpu_time_is_in_seconds() {
    let (started, before) = (std::time::Instant::now(), cpu_seconds().unwrap());
    while cpu_seconds().unwrap() < before + 0.05 {}
    // Fewer than 50 test threads use CPU time meanwhile.
    assert!(started.elapsed().as_secs_f64() >= 0.001);
}

#[test]
fn the_host_name_is_that_of_uname() {
    let uname = std::process::Command::new("uname").arg("-n").output().unwrap();
    assert_eq!(host_name().unwrap(), String::from_utf8(uname.stdout).unwrap().trim());
}
