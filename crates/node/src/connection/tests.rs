//! Tests a connection over an in-memory pipe, with a service whose requests specify their own handling.

use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::task::Waker;
use std::time::Duration;

use proptest::prelude::*;
use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream};
use tokio::sync::oneshot;
use tokio::task::JoinHandle;
use tokio::time::timeout;

use super::*;
use crate::control::CoarseClock;

/// The requests that the service has received, and the responses that it delays.
#[derive(Default)]
struct ServiceProbe {
    requests: AtomicUsize,
    reads: AtomicUsize,
    is_pressured: AtomicBool,
    must_authenticate: AtomicBool,
    reader: Mutex<Option<Waker>>,
    throttle_timer: Mutex<Vec<(u8, oneshot::Sender<()>)>>,
}

/// The first byte of a request (its kind) and the second (its number) select the response: `r`eady, `p`ending until the
/// test releases it, `o`rdered only then (and handled as its remaining bytes specify), `n`one, `c`lose, `l`ast
/// response, `b`ig response, `f`ile, large `F`ile.
struct Echo(Arc<ServiceProbe>);

const BIG: usize = 100_000;

fn frame(body: &[u8]) -> Vec<u8> {
    let mut bytes = (body.len() as u32).to_be_bytes().to_vec();
    bytes.extend_from_slice(body);
    bytes
}

fn response(body: &[u8]) -> Response {
    Response { chunks: vec![Chunk::Bytes(frame(body).into())], ..Response::default() }
}

impl Service for Echo {
    fn handle(&self, request: Bytes) -> Outcome {
        self.0.requests.fetch_add(1, Ordering::SeqCst);
        match request.first() {
            Some(b'p') => {
                let (release, released) = oneshot::channel();
                self.0.throttle_timer.lock().unwrap().push((request[1], release));
                Outcome::Pending(Box::pin(async move {
                    let _ = released.await;
                    response(&request)
                }))
            }
            Some(b'o') => {
                let (release, released) = oneshot::channel();
                self.0.throttle_timer.lock().unwrap().push((request[1], release));
                let (service, rest) = (Self(self.0.clone()), request.slice(2..));
                Outcome::Deferred(Box::pin(async move {
                    let _ = released.await;
                    service.0.requests.fetch_sub(1, Ordering::SeqCst);
                    service.handle(rest)
                }))
            }
            Some(b'n') => Outcome::NoResponse,
            Some(b'c') => Outcome::Close(CloseReason { kind: "requested", detail: String::new() }),
            Some(b'l') => Outcome::Ready(Response { close: true, ..response(&request) }),
            Some(b'h') => Outcome::Ready(Response { throttle_ms: 200, ..response(&request) }),
            Some(b'b') => {
                let mut body = request.to_vec();
                body.resize(BIG, b'.');
                let head = Bytes::from((BIG as u32).to_be_bytes().to_vec());
                Outcome::Ready(Response {
                    chunks: vec![head.into(), Bytes::from(body).into()],
                    ..Response::default()
                })
            }
            Some(b'f') => {
                let file = tempfile::tempfile().unwrap();
                rustix::io::pwrite(&file, b"....from a file....", 0).unwrap();
                let range = FileRange { file: Arc::new(file), position: 4, length: 11 };
                let chunks = vec![
                    Bytes::from_static(&[0, 0, 0, 13, b'f']).into(),
                    Chunk::File(range),
                    Bytes::from_static(b"!").into(),
                ];
                Outcome::Ready(Response { chunks, ..Response::default() })
            }
            Some(b'F') => {
                let file = tempfile::tempfile().unwrap();
                file.set_len(4 << 20).unwrap();
                let range = FileRange { file: Arc::new(file), position: 0, length: 4 << 20 };
                Outcome::Ready(Response { chunks: vec![Chunk::File(range)], ..Response::default() })
            }
            _ => Outcome::Ready(response(&request)),
        }
    }

    fn serves_client(&self) -> bool {
        !self.0.must_authenticate.load(Ordering::SeqCst)
    }

    fn admit(&self) -> Result<ConnectionOwner, CloseReason> {
        Ok(ConnectionOwner::Address([127, 0, 0, 1].into()))
    }

    fn end_of_read(&mut self, _: usize) {
        self.0.reads.fetch_add(1, Ordering::SeqCst);
    }

    fn poll_unpressured(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        *self.0.reader.lock().unwrap() = Some(cx.waker().clone());
        if self.0.is_pressured.load(Ordering::SeqCst) { Poll::Pending } else { Poll::Ready(()) }
    }
}

struct Fixture {
    client: DuplexStream,
    seen: Arc<ServiceProbe>,
    memory: Arc<RequestMemory>,
    control: Arc<Control>,
    task: JoinHandle<ConnectionEnd>,
}

const LIMITS: ConnectionLimits = ConnectionLimits {
    request_bytes_max: 200_000,
    first_request_bytes_max: 1_000,
    waiting_bytes_max: 100_000,
    tls_required: false,
};

/// A connection whose first bytes were already checked.
fn start(pipe_bytes: usize, limits: ConnectionLimits) -> Fixture {
    start_as(true, pipe_bytes, limits)
}

fn start_as(is_kafka: bool, pipe_bytes: usize, limits: ConnectionLimits) -> Fixture {
    let (client, server) = tokio::io::duplex(pipe_bytes);
    let seen = Arc::new(ServiceProbe::default());
    let memory =
        Arc::new(RequestMemory::new(1_000_000, limits.request_bytes_max, limits.first_request_bytes_max, 0));
    let control = Arc::new(Control::new(([127, 0, 0, 1], 1).into(), Arc::new(CoarseClock::default())));
    let mut connection = Connection::new(server, Echo(seen.clone()), control.clone(), memory.clone(), limits);
    connection.is_kafka = is_kafka;
    let task = tokio::spawn(connection);
    Fixture { client, seen, memory, control, task }
}

impl Fixture {
    async fn send(&mut self, body: &[u8]) {
        self.client.write_all(&frame(body)).await.unwrap();
    }

    async fn receive(&mut self) -> Vec<u8> {
        let length = timeout(Duration::from_secs(5), self.client.read_u32()).await.unwrap().unwrap();
        let mut body = vec![0; length as usize];
        timeout(Duration::from_secs(5), self.client.read_exact(&mut body)).await.unwrap().unwrap();
        body
    }

    fn release(&self, number: u8) {
        let mut throttle_timer = self.seen.throttle_timer.lock().unwrap();
        let at = throttle_timer.iter().position(|(n, _)| *n == number).unwrap();
        let _ = throttle_timer.remove(at).1.send(());
    }

    /// Runs the connection until it is idle.
    async fn quiesce(&self) {
        for _ in 0..100 {
            tokio::task::yield_now().await;
        }
    }

    fn requests(&self) -> usize {
        self.seen.requests.load(Ordering::SeqCst)
    }

    async fn end(self) -> ConnectionEnd {
        timeout(Duration::from_secs(5), self.task).await.unwrap().unwrap()
    }
}

#[tokio::test]
async fn a_large_response_is_sent_in_turns() {
    let (mut fixture, mut buffer, mut received) = (start(8 << 20, LIMITS), vec![0; 8 << 20], 0);
    fixture.send(b"F").await;
    while received < 4 << 20 {
        let turn = timeout(Duration::from_secs(20), fixture.client.read(&mut buffer)).await.unwrap().unwrap();
        assert!((1..=2 * TURN_BYTES_MAX).contains(&turn), "{turn} bytes");
        received += turn;
    }
}

#[tokio::test]
async fn responses_are_sent_in_request_order() {
    let mut fixture = start(1 << 20, LIMITS);
    for body in [b"p1", b"r2", b"p3", b"n4", b"r5"] {
        fixture.send(body).await;
    }
    fixture.quiesce().await;
    assert_eq!(fixture.requests(), 5);
    assert_eq!(fixture.control.phase(), Phase::Waiting);
    fixture.release(b'3');
    fixture.quiesce().await;
    fixture.release(b'1');
    for body in [b"p1", b"r2", b"p3", b"r5"] {
        assert_eq!(fixture.receive().await, body);
    }
    fixture.quiesce().await;
    assert_eq!(fixture.memory.held(), 0);
    assert_eq!(fixture.control.phase(), Phase::Kafka);
    fixture.client.shutdown().await.unwrap();
    assert!(matches!(fixture.end().await, ConnectionEnd::Client));
}

#[tokio::test]
async fn no_request_is_accepted_after_an_unsequenced_one() {
    for (kind, rest) in [(&b"r9"[..], Some(&b"r9"[..])), (b"p9", Some(b"p9")), (b"n9", None)] {
        let mut fixture = start(1 << 20, LIMITS);
        for body in [b"p1", &[b"o2", kind].concat()[..], b"r3", b"r4"] {
            fixture.send(body).await;
        }
        fixture.quiesce().await;
        assert_eq!(fixture.requests(), 2);
        fixture.release(b'2');
        fixture.quiesce().await;
        assert_eq!(fixture.requests(), 2, "the oldest one comes first");
        fixture.release(b'1');
        assert_eq!(fixture.receive().await, b"p1");
        fixture.quiesce().await;
        assert_eq!(fixture.requests(), 4);
        if kind == b"p9" {
            fixture.release(b'9');
        }
        for body in rest.into_iter().chain([&b"r3"[..], b"r4"]) {
            assert_eq!(fixture.receive().await, body);
        }
        fixture.quiesce().await;
        assert_eq!(fixture.memory.held(), 0);
    }
    let mut fixture = start(1 << 20, LIMITS);
    fixture.send(b"o1c").await;
    fixture.quiesce().await;
    fixture.release(b'1');
    assert!(matches!(fixture.end().await, ConnectionEnd::Refused(_)));
}

#[tokio::test]
async fn a_client_gets_its_response_and_is_then_throttled() {
    let mut fixture = start(1 << 20, LIMITS);
    let began = std::time::Instant::now();
    fixture.client.write_all(&[frame(b"p1"), frame(b"h2"), frame(b"r3")].concat()).await.unwrap();
    fixture.quiesce().await;
    fixture.release(b'1');
    assert_eq!((fixture.receive().await, fixture.receive().await), (b"p1".to_vec(), b"h2".to_vec()));
    assert_eq!(fixture.requests(), 2);
    assert_eq!(fixture.receive().await, b"r3");
    assert!(began.elapsed() >= Duration::from_millis(200));
}

#[tokio::test]
async fn one_read_of_many_frames_ends_once() {
    let mut fixture = start(1 << 20, LIMITS);
    let burst: Vec<u8> = (0..8).flat_map(|i| frame(&[b'r', i])).collect();
    fixture.client.write_all(&burst).await.unwrap();
    for i in 0..8 {
        assert_eq!(fixture.receive().await, [b'r', i]);
    }
    assert_eq!(fixture.seen.reads.load(Ordering::SeqCst), 1);
}

#[tokio::test]
async fn frames_may_be_split_anywhere() {
    let bytes: Vec<u8> = [&b"r1"[..], b"f", b"r2 longer", b""].into_iter().flat_map(frame).collect();
    for split in 1..bytes.len() {
        let mut fixture = start(1 << 20, LIMITS);
        fixture.client.write_all(&bytes[..split]).await.unwrap();
        fixture.quiesce().await;
        fixture.client.write_all(&bytes[split..]).await.unwrap();
        assert_eq!(fixture.receive().await, b"r1");
        assert_eq!(fixture.receive().await, b"ffrom a file!");
        assert_eq!(fixture.receive().await, b"r2 longer");
        assert_eq!(fixture.receive().await, b"");
    }
}

#[tokio::test]
async fn a_bad_length_closes_the_connection_after_earlier_responses() {
    for bad in [-1, i32::MIN, i32::MAX, 200_001] {
        let mut fixture = start(1 << 20, LIMITS);
        let mut bytes = frame(b"p1");
        bytes.extend_from_slice(&bad.to_be_bytes());
        fixture.client.write_all(&bytes).await.unwrap();
        fixture.quiesce().await;
        fixture.release(b'1');
        assert_eq!(fixture.receive().await, b"p1");
        let ConnectionEnd::Refused(reason) = fixture.end().await else { panic!("not refused") };
        assert_eq!(reason.kind, "invalid request length");
        assert!(reason.detail.contains(&bad.to_string()), "{reason}");
    }
}

#[tokio::test]
async fn unauthenticated_clients_are_limited_to_small_requests() {
    let mut fixture = start(1 << 20, LIMITS);
    fixture.seen.must_authenticate.store(true, Ordering::SeqCst);
    fixture.send(b"r1").await;
    assert_eq!(fixture.receive().await, b"r1");
    fixture.seen.must_authenticate.store(false, Ordering::SeqCst);
    fixture.send(&[b'r'; 1_001]).await;
    assert_eq!(fixture.receive().await, [b'r'; 1_001]);

    let mut fixture = start(1 << 20, LIMITS);
    fixture.seen.must_authenticate.store(true, Ordering::SeqCst);
    fixture.client.write_all(&1_001u32.to_be_bytes()).await.unwrap();
    let ConnectionEnd::Refused(reason) = fixture.end().await else { panic!("not refused") };
    assert!(reason.detail.contains("sasl.server.max.receive.size"), "{reason}");
}

#[tokio::test]
async fn requests_beyond_the_limit_wait_in_the_socket() {
    let limits = ConnectionLimits { waiting_bytes_max: 10 * REQUEST_OVERHEAD_BYTES, ..LIMITS };
    let mut fixture = start(1 << 20, limits);
    for i in 0..20 {
        fixture.send(&[b'p', i]).await;
    }
    fixture.quiesce().await;
    assert_eq!(fixture.requests(), 10);
    for i in 0..20 {
        fixture.release(i);
        assert_eq!(fixture.receive().await, [b'p', i]);
    }
}

#[tokio::test]
async fn request_bytes_beyond_the_limit_wait_in_the_socket() {
    let mut fixture = start(1 << 20, LIMITS);
    let mut body = vec![b'x'; 60_000];
    for i in 0..4 {
        body[..2].copy_from_slice(&[b'p', i]);
        fixture.send(&body).await;
    }
    fixture.quiesce().await;
    assert_eq!(fixture.requests(), 2);
    assert!(fixture.memory.held() >= 120_000);
    for i in 0..4 {
        fixture.release(i);
        assert_eq!(fixture.receive().await.len(), 60_000);
    }
    fixture.quiesce().await;
    assert_eq!(fixture.memory.held(), 0);
}

#[tokio::test]
async fn requests_complete_one_at_a_time_beyond_the_portion() {
    let mut fixture = start(1 << 20, LIMITS);
    let mut others =
        Lease::new(fixture.memory.clients.account(ConnectionOwner::Address([127, 0, 0, 1].into())));
    let usage =
        LeaseUsage { request_bytes: 600_000, response_bytes: 0, moved_bytes: 0, waits_for: WaitsFor::Broker };
    others.report(usage, 0).unwrap();
    fixture.send(b"r1").await;
    assert_eq!(fixture.receive().await, b"r1");
    let mut body = vec![b'x'; 30_000];
    for i in 0..3 {
        body[..2].copy_from_slice(&[b'p', i]);
        fixture.send(&body).await;
    }
    for i in 0..3 {
        fixture.quiesce().await;
        assert_eq!(fixture.requests(), 2 + usize::from(i));
        fixture.release(i);
        assert_eq!(fixture.receive().await.len(), 30_000);
    }
    fixture.quiesce().await;
    assert_eq!(fixture.memory.held(), 600_000);
}

#[tokio::test]
async fn nothing_is_read_while_storage_is_behind() {
    let mut fixture = start(1 << 20, LIMITS);
    fixture.seen.is_pressured.store(true, Ordering::SeqCst);
    fixture.send(b"p1").await;
    fixture.quiesce().await;
    assert_eq!(fixture.requests(), 0);
    fixture.seen.is_pressured.store(false, Ordering::SeqCst);
    fixture.seen.reader.lock().unwrap().take().unwrap().wake();
    fixture.quiesce().await;
    assert_eq!(fixture.requests(), 1);
}

#[tokio::test]
async fn a_client_that_reads_no_responses_gets_backpressure() {
    let mut fixture = start(10_000, LIMITS);
    let sender = tokio::spawn(async move {
        for i in 0..100 {
            if timeout(Duration::from_millis(300), fixture.send(&[b'b', i])).await.is_err() {
                break;
            }
        }
        fixture.quiesce().await;
        fixture
    });
    let mut fixture = sender.await.unwrap();
    let taken = fixture.requests();
    assert!(taken <= UNSENT_BYTES_MAX / BIG + 2, "{taken} requests were taken");
    for i in 0..taken.min(100) {
        let body = fixture.receive().await;
        assert_eq!(body.len(), BIG);
        assert_eq!(body[..2], [b'b', i as u8]);
    }
}

#[tokio::test]
async fn requests_before_a_half_close_get_responses() {
    let mut fixture = start(1 << 20, LIMITS);
    fixture.send(b"p1").await;
    fixture.client.write_all(&[0, 0]).await.unwrap();
    fixture.quiesce().await;
    fixture.client.shutdown().await.unwrap();
    fixture.quiesce().await;
    assert_eq!(fixture.control.phase(), Phase::Ending);
    fixture.release(b'1');
    assert_eq!(fixture.receive().await, b"p1");
    assert!(matches!(fixture.end().await, ConnectionEnd::Client));
}

#[tokio::test]
async fn a_drained_connection_responds_and_closes() {
    let mut fixture = start(1 << 20, LIMITS);
    fixture.send(b"p1").await;
    fixture.quiesce().await;
    fixture.control.drain();
    fixture.quiesce().await;
    fixture.send(b"r2").await;
    fixture.release(b'1');
    assert_eq!(fixture.receive().await, b"p1");
    assert_eq!(fixture.requests(), 1);
    assert!(matches!(fixture.end().await, ConnectionEnd::Draining));
}

#[tokio::test]
async fn the_service_may_close_immediately_or_after_a_response() {
    let mut fixture = start(1 << 20, LIMITS);
    fixture.send(b"r1").await;
    fixture.send(b"c2").await;
    fixture.send(b"r3").await;
    assert_eq!(fixture.receive().await, b"r1");
    assert!(matches!(fixture.end().await, ConnectionEnd::Refused(_)));

    let mut fixture = start(1 << 20, LIMITS);
    fixture.send(b"l1").await;
    assert_eq!(fixture.receive().await, b"l1");
    assert!(matches!(fixture.end().await, ConnectionEnd::ClosedByResponse));
}

#[tokio::test]
async fn other_protocols_are_detected() {
    let mut fixture = start_as(false, 1 << 20, LIMITS);
    fixture.client.write_all(b"GE").await.unwrap();
    fixture.quiesce().await;
    assert_eq!(fixture.control.phase(), Phase::FirstBytes);
    fixture.client.write_all(b"T /metrics HTTP/1.1\r\n").await.unwrap();
    let ConnectionEnd::Http(read) = fixture.end().await else { panic!("not HTTP") };
    assert_eq!(&read[..], b"GET /metrics HTTP/1.1\r\n");

    let mut fixture = start_as(false, 1 << 20, LIMITS);
    fixture.send(b"r1 of Kafka").await;
    assert_eq!(fixture.receive().await, b"r1 of Kafka");

    let mut fixture = start_as(false, 1 << 20, LIMITS);
    fixture.client.write_all(b"\xc7CHK\x01\x01").await.unwrap();
    let ConnectionEnd::Peer(read) = fixture.end().await else { panic!("not a peer") };
    assert_eq!(&read[..], b"\xc7CHK\x01\x01");

    let mut fixture = start_as(false, 1 << 20, LIMITS);
    fixture.client.write_all(b"SSH-2.0-OpenSSH_9.6").await.unwrap();
    let ConnectionEnd::Refused(reason) = fixture.end().await else { panic!("not refused") };
    assert!(reason.detail.contains("SSH-"), "{reason}");

    let mut fixture = start_as(false, 1 << 20, LIMITS);
    fixture.client.write_all(&[0x16, 3, 1, 2, 0, 1, 0, 1, 0xfc, 3, 3]).await.unwrap();
    let ConnectionEnd::Tls(read) = fixture.end().await else { panic!("not TLS") };
    assert_eq!(read.len(), 11);
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    /// For any sizes, splits and completion order, responses arrive complete and in order.
    #[test]
    fn any_mix_comes_back_in_order(
        kinds in proptest::collection::vec((prop::sample::select(&b"prbfn"[..]), 0usize..5_000), 1..40),
        piece in 1usize..20_000,
        pipe in 64usize..50_000,
        release_last_first: bool,
    ) {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build().unwrap();
        runtime.block_on(async {
            let fixture = start(pipe, LIMITS);
            let requests: Vec<Vec<u8>> = kinds.iter().enumerate().map(|(i, (kind, size))| {
                let mut body = vec![*kind, i as u8];
                body.resize(2 + size, b'-');
                body
            }).collect();
            let sent: Vec<u8> = requests.iter().flat_map(|r| frame(r)).collect();
            let (mut read, mut write) = tokio::io::split(fixture.client);
            let writer = tokio::spawn(async move {
                for part in sent.chunks(piece) {
                    write.write_all(part).await.unwrap();
                    tokio::task::yield_now().await;
                }
                write
            });
            let seen = fixture.seen.clone();
            let releaser = tokio::spawn(async move {
                loop {
                    {
                        let mut throttle_timer = seen.throttle_timer.lock().unwrap();
                        let at = if release_last_first { throttle_timer.len().saturating_sub(1) } else { 0 };
                        if !throttle_timer.is_empty() {
                            let _ = throttle_timer.remove(at).1.send(());
                        }
                    }
                    tokio::time::sleep(Duration::from_micros(200)).await;
                }
            });
            for request in requests {
                let expected = match request[0] {
                    b'n' => continue,
                    b'f' => b"ffrom a file!".to_vec(),
                    b'b' => { let mut body = request; body.resize(BIG, b'.'); body }
                    _ => request,
                };
                let length = timeout(Duration::from_secs(10), read.read_u32()).await.unwrap().unwrap();
                let mut body = vec![0; length as usize];
                read.read_exact(&mut body).await.unwrap();
                assert!(body == expected, "{:?}", &expected[..2.min(expected.len())]);
            }
            drop(writer.await.unwrap());
            releaser.abort();
        });
    }
}
