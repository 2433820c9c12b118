//! Two nodes that use TLS, and a man in the middle without the cluster secret.

use std::time::Duration;

use crate::common::*;
use crate::secrets::{Encryption, encrypts};
use chronik_auth::LinkTls;
use chronik_peer::{AddressCallError, PeerSettings};
use proptest::prelude::*;
use tokio::io::{AsyncReadExt, AsyncWriteExt, copy_bidirectional};
use tokio::net::{TcpListener, TcpStream};
use tokio_rustls::{TlsAcceptor, TlsConnector};

const PREFERRED: crate::secrets::Knows = encrypts(&["one"], Encryption::Preferred);

/// Lets node 1 dial node 2 through `between`, which gets both sockets. Returns why there was no connection,
/// for each of the two.
async fn dial_through<F: Future<Output = ()> + Send + 'static>(
    between: impl FnOnce(TcpStream, TcpStream) -> F,
) -> Result<(), (String, Option<String>)> {
    let (a, b) = (PREFERRED.node(1).await, PREFERRED.node(2).await);
    let listener = TcpListener::bind(free_address()).await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let peers = a.peers.clone();
    let dialling = tokio::spawn(async move { peers.hello_at(&address, SOON).await });
    let (from_a, _) = listener.accept().await.unwrap();
    let passing = tokio::spawn(between(from_a, raw_connection(&b).await));
    let greeted = soon("a response", dialling).await.unwrap();
    match greeted {
        Ok(_) => {
            // Node 1 sees the failure first.
            until("node 2 hears of the connection", || !b.recorder.links.lock().unwrap().is_empty()).await;
            passing.abort();
            assert!(b.recorder.links.lock().unwrap()[0].1.peer().is_encrypted, "the downgrade is rejected");
            Ok(())
        }
        Err(error) => {
            soon("the end", passing).await.unwrap();
            let rejected = b.peers.rejected().first().map(|rejected| rejected.problem.clone());
            assert!(b.recorder.links.lock().unwrap().is_empty(), "the handler is not notified");
            Err((error.to_string(), rejected))
        }
    }
}

/// Forwards a frame after modifying it, and returns its type.
async fn pass(from: &mut TcpStream, to: &mut TcpStream, change: impl FnOnce(&mut Vec<u8>)) -> Option<u8> {
    let (frame_type, _, _, mut payload) = read_raw(from).await?;
    change(&mut payload);
    to.write_all(&raw_frame(frame_type, 0, 0, &payload)).await.ok()?;
    Some(frame_type)
}

/// Forwards all remaining bytes.
async fn pass_all(mut a: TcpStream, mut b: TcpStream) {
    let _ = copy_bidirectional(&mut a, &mut b).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stripped_encryption_offer_is_detected() {
    let stripped = dial_through(async |mut a, mut b| {
        pass(&mut a, &mut b, |greeting| greeting.truncate(greeting.len() - 1)).await;
        assert_eq!(pass(&mut b, &mut a, |_| ()).await, Some(PROOF), "node 2 goes on without encryption");
        pass_all(a, b).await;
    });
    let (at_a, at_b) = stripped.await.unwrap_err();
    assert!(
        at_b.unwrap()
            .contains("nodes 1 and 2 both support encryption, but the connection was downgraded in transit")
    );
    assert!(at_a.contains("both support encryption"), "{at_a}");

    // The same, and the SCRAM message no longer advertises that node 1 supports encryption.
    let stripped = dial_through(async |mut a, mut b| {
        let change = |greeting: &mut Vec<u8>| {
            greeting.pop();
            let sent: Vec<usize> =
                greeting.windows(4).enumerate().filter(|(_, at)| at == b"y,,n").map(|(at, _)| at).collect();
            assert_eq!(sent.len(), 2);
            sent.into_iter().for_each(|at| greeting[at] = b'n');
        };
        pass(&mut a, &mut b, change).await;
        assert_eq!(pass(&mut b, &mut a, |_| ()).await, Some(PROOF));
        pass_all(a, b).await;
    });
    let (_, at_b) = stripped.await.unwrap_err();
    assert!(at_b.unwrap().contains("different cluster secret"), "the proof does not fit what node 2 heard");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_man_in_the_middle_is_detected() {
    let own = LinkTls::unnamed().unwrap();
    let between = dial_through(async move |mut a, mut b| {
        pass(&mut a, &mut b, |_| ()).await;
        assert_eq!(pass(&mut b, &mut a, |_| ()).await, Some(ENCRYPT));
        let mut to_a = TlsAcceptor::from(own.server).accept(a).await.unwrap();
        let mut to_b = TlsConnector::from(own.client).connect("b".try_into().unwrap(), b).await.unwrap();
        let _ = copy_bidirectional(&mut to_a, &mut to_b).await;
    });
    let (_, at_b) = between.await.unwrap_err();
    assert!(at_b.unwrap().contains("different cluster secret"), "the proof is for another session");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_encrypted_but_unauthenticated_peer_is_disconnected() {
    let own = LinkTls::unnamed().unwrap();
    let between = dial_through(async move |mut a, _| {
        read_raw(&mut a).await.unwrap();
        a.write_all(&raw_frame(ENCRYPT, 0, 0, b"")).await.unwrap();
        let mut a = TlsAcceptor::from(own.server).accept(a).await.unwrap();
        let greeting = raw_greeting(&hello(2), -1, 0);
        let greeting = raw_frame(HELLO, 0, 0, &greeting[32..greeting.len() - 12]);
        a.write_all(&greeting).await.unwrap();
        let mut sent = Vec::new();
        let _ = a.read_to_end(&mut sent).await;
        assert_eq!(raw_frames(&sent), [HELLO], "node 1 has said nothing else");
    });
    let (at_a, _) = between.await.unwrap_err();
    assert!(at_a.contains("did not authenticate with the cluster secret"), "{at_a}");
}

/// The types of whole frames.
fn raw_frames(mut bytes: &[u8]) -> Vec<u8> {
    let mut types = Vec::new();
    while let Some((header, rest)) = bytes.split_at_checked(32) {
        types.push(header[5]);
        let length = u32::from_be_bytes([header[16], header[17], header[18], header[19]]);
        bytes = rest.get(length as usize..).unwrap_or_default();
    }
    types
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 48, failure_persistence: None, ..ProptestConfig::default() })]

    /// `dial_through` fails if they talk without encryption.
    #[test]
    fn a_modified_handshake_encrypts_or_disconnects(
        frame in 0..4_usize, at in any::<prop::sample::Index>(), to in any::<u8>(), is_offer_kept in any::<bool>(),
    ) {
        let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build().unwrap();
        let _ = runtime.block_on(dial_through(async move |mut a, mut b| {
            for number in 0..4 {
                let change = |payload: &mut Vec<u8>| {
                    if number == 0 && !is_offer_kept {
                        payload.pop();
                    }
                    if number == frame && !payload.is_empty() {
                        let at = at.index(payload.len());
                        payload[at] = to;
                    }
                };
                let passed = if number % 2 == 0 {
                    pass(&mut a, &mut b, change).await
                } else {
                    pass(&mut b, &mut a, change).await
                };
                if passed != Some(HELLO) && passed != Some(PROOF) {
                    break;
                }
            }
            pass_all(a, b).await;
        }));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_peer_that_offers_tls_and_does_not_use_it_is_disconnected() {
    let impatient = PeerSettings { greeting_timeout: Duration::from_millis(300), ..settings() };
    let b = PREFERRED.node_with(2, impatient).await;
    let offer = [1, 1, 0, 4, b'y', b',', b',', b'n', 1];
    let greeting = raw_greeting_and(&hello(1), 2, 1, &offer);

    let mut socket = raw_connection(&b).await;
    socket.write_all(&[&greeting[..], b"more"].concat()).await.unwrap();
    let refused = soon("the refusal", read_raw(&mut socket)).await.unwrap();
    assert!(refused.0 == REFUSED && String::from_utf8_lossy(&refused.3).contains("before the TLS handshake"));

    for (sent, problem) in [
        (raw_frame(CALL, ECHO, 1, b"let me in"), "TLS handshake failed"),
        (Vec::new(), "no encrypted hello received within 300 ms"),
    ] {
        let mut socket = raw_connection(&b).await;
        socket.write_all(&greeting).await.unwrap();
        assert_eq!(soon("a response", read_raw(&mut socket)).await.unwrap().0, ENCRYPT);
        socket.write_all(&sent).await.unwrap();
        let _ = soon("the end", socket.read_to_end(&mut Vec::new())).await;
        until(problem, || b.peers.rejected().remove(0).problem.contains(problem)).await;
    }
    assert!(b.recorder.links.lock().unwrap().is_empty(), "the handler is not notified");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_acceptor_that_starts_tls_without_an_offer_is_disconnected() {
    let listener = TcpListener::bind(free_address()).await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let a = encrypts(&["one"], Encryption::Off).node(1).await;
    let accepting = tokio::spawn(async move {
        let (mut socket, _) = listener.accept().await.unwrap();
        read_raw(&mut socket).await.unwrap();
        socket.write_all(&raw_frame(ENCRYPT, 0, 0, b"")).await.unwrap();
        assert!(read_raw(&mut socket).await.is_none(), "no further frames are sent");
    });
    let error = a.peers.hello_at(&address, SOON).await.unwrap_err();
    assert!(
        matches!(&error, AddressCallError::Dial(_)) && error.to_string().contains("sends a Encrypt"),
        "{error}"
    );
    soon("the end", accepting).await.unwrap();
}
