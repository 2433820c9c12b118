//! Clients that never authenticate: they stall in the handshake, trickle bytes, send nothing, or connect all at once.
//! An authenticated client must be served throughout.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use chronik_access::ScramMechanism;
use chronik_auth::{ClientTls, Mechanism, Secret, TlsSettings, TlsSource, TrustStore};
use chronik_client::protocol::messages::metadata::MetadataRequest;
use chronik_client::{Client, ClientOptions, Login, Security, To};
use chronik_node_launcher::Signal;
use rustls::{ClientConnection, StreamOwned};

use crate::common::is_closed;
use crate::security::{ADMIN, Secured};

/// The longest that the authenticated client may wait for a response, even on a busy machine.
const WAIT_MAX: Duration = Duration::from_secs(10);

fn tls(secured: &Secured) -> ClientTls {
    let trust = TrustStore { source: TlsSource::File(secured.file("certs/ca.pem")), password: None };
    ClientTls { trust: Some(trust), ..ClientTls::default() }
}

/// The client's side of a handshake.
fn connection(secured: &Secured) -> ClientConnection {
    let config = tls(secured).load(0).unwrap().config;
    ClientConnection::new(config, "localhost".try_into().unwrap()).unwrap()
}

/// An authenticated client that sends requests continuously.
struct ActiveClient {
    stop: Arc<AtomicBool>,
    thread: JoinHandle<(usize, Duration)>,
}

impl ActiveClient {
    fn log_in(secured: &Secured) -> Self {
        let mechanism = Mechanism::Scram(ScramMechanism::Sha512);
        let login = Login::new(mechanism, "admin", Secret::from(ADMIN));
        let security = Security::new(Some(&tls(secured)), Some(login)).unwrap();
        let options =
            ClientOptions { bootstrap: secured.node.bootstrap.clone(), security, ..ClientOptions::default() };
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        let client = runtime.block_on(Client::connect(options)).unwrap();
        let stop = Arc::<AtomicBool>::default();
        let stopped = stop.clone();
        let thread = std::thread::spawn(move || {
            let (mut responses, mut longest) = (0, Duration::ZERO);
            while !stopped.load(Ordering::SeqCst) {
                let sent_at = Instant::now();
                runtime.block_on(client.send(To::Any, &MetadataRequest::default())).unwrap();
                longest = longest.max(sent_at.elapsed());
                responses += 1;
                std::thread::sleep(Duration::from_millis(5));
            }
            (responses, longest)
        });
        Self { stop, thread }
    }

    /// Asserts that the client was served throughout.
    fn was_served(self) {
        self.stop.store(true, Ordering::SeqCst);
        let (responses, longest) = self.thread.join().unwrap();
        println!("{responses} responses, the longest wait took {longest:?}");
        assert!(
            responses > 10 && longest < WAIT_MAX,
            "{responses} responses, the longest wait took {longest:?}"
        );
    }
}

/// Waits until the node has no more files and sockets open than before.
fn expect_descriptors(secured: &Secured, before: usize) {
    let deadline = Instant::now() + WAIT_MAX;
    while secured.node.descriptors() > before {
        assert!(Instant::now() < deadline, "{} are open, before {before}", secured.node.descriptors());
        std::thread::sleep(Duration::from_millis(50));
    }
}

#[test]
fn connections_are_closed_after_the_authentication_timeout() {
    let mut secured = Secured::start(&["--authentication-timeout-ms", "3000"]);
    let active_client = ActiveClient::log_in(&secured);
    let before = secured.node.descriptors();
    let mut hello = Vec::new();
    connection(&secured).write_tls(&mut hello).unwrap();

    let started_at = Instant::now();
    let connect = || secured.node.connect();
    let silent: Vec<TcpStream> = (0..20).map(|_| connect()).collect();
    let cut_off = (1..=20).map(|part| {
        let mut stream = connect();
        stream.write_all(&hello[..hello.len() * part / 21]).unwrap();
        stream
    });
    let cut_off: Vec<TcpStream> = cut_off.collect();
    let half_way = (0..20).map(|_| {
        let mut stream = connect();
        stream.write_all(&hello).unwrap();
        // The node has responded, and waits for the client's part of the handshake.
        stream.read_exact(&mut [0; 100]).unwrap();
        stream
    });
    let half_way: Vec<TcpStream> = half_way.collect();
    // The first trickles its handshake, the second a request after the handshake.
    let mut trickling = connect();
    let mut within_tls = StreamOwned::new(connection(&secured), connect());
    within_tls.write_all(&[0, 0, 3, 0, 0, 18, 0, 0]).unwrap();
    for byte in hello.iter().take(40) {
        let is_over = trickling.write_all(&[*byte]).and(within_tls.write_all(&[0])).is_err();
        if is_over || started_at.elapsed() > WAIT_MAX {
            break;
        }
        std::thread::sleep(Duration::from_millis(200));
    }
    let all = silent.into_iter().chain(cut_off).chain(half_way).chain([trickling, within_tls.sock]);
    for mut stream in all {
        assert!(is_closed(&mut stream));
    }
    let elapsed = started_at.elapsed();
    // The node checks this timeout with a coarse clock.
    assert!(elapsed > Duration::from_secs(2) && elapsed < Duration::from_secs(20), "{elapsed:?}");
    let line = secured.node.expect_log("authentication timed out");
    assert!(line.contains("after 3000 ms (authentication.timeout.ms)"), "{line}");
    expect_descriptors(&secured, before);
    active_client.was_served();
}

#[test]
fn a_node_that_stops_does_not_wait_for_a_handshake() {
    let mut secured = Secured::start(&[]);
    let mut stream = secured.node.connect();
    connection(&secured).write_tls(&mut stream).unwrap();
    // The node has responded, and waits for the client's part of the handshake.
    stream.read_exact(&mut [0; 100]).unwrap();
    let begun = Instant::now();
    secured.node.signal(Signal::TERM);
    assert_eq!(secured.node.wait(), Some(0));
    let took = begun.elapsed();
    // Shutdown waits up to 5 s for in-flight requests.
    assert!(took < Duration::from_secs(4), "{took:?}");
}

#[test]
fn two_thousand_concurrent_handshakes_disturb_no_client() {
    const CLIENTS: usize = 2_000;
    let secured = Secured::start(&["--authentication-timeout-ms", "120000"]);
    let active_client = ActiveClient::log_in(&secured);
    let before = secured.node.descriptors();
    let mut hello = Vec::new();
    connection(&secured).write_tls(&mut hello).unwrap();
    let resident = secured.node.resident_kib();
    let started_at = Instant::now();
    let mut streams: Vec<TcpStream> = (0..CLIENTS).map(|_| secured.node.connect()).collect();
    for stream in &mut streams {
        stream.write_all(&hello).unwrap();
    }
    // The node has done all the expensive work once it responds. Completing the handshake would cost this process as
    // much.
    for stream in &mut streams {
        stream.read_exact(&mut [0; 100]).unwrap();
    }
    println!("{CLIENTS} handshakes took {:?}", started_at.elapsed());
    let each = (secured.node.resident_kib().saturating_sub(resident) << 10) / CLIENTS as u64;
    assert!(each < 32 << 10, "{each} bytes for each of {CLIENTS} clients");
    drop(streams);
    expect_descriptors(&secured, before);
    active_client.was_served();
}
