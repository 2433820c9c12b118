//! Nodes authenticate each other with the cluster secret, and accept nothing else before that.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use crate::common::*;
use bytes::Bytes;
use chronik_auth::{LinkTls, Secret};
use chronik_peer::{AddressCallError, ClusterSecret, DialError, Hello, PeerSettings, UnusableSecret};
use tokio::io::AsyncWriteExt;
use tokio::net::{TcpListener, TcpStream};

/// The rejection code for failed authentication.
const UNAUTHENTICATED: u8 = 9;

/// The rejection code for a wrong node.
const WRONG_NODE: u8 = 2;

/// A node's secrets and requirements.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Knows {
    /// The first is used for dialling.
    secrets: &'static [&'static str],
    is_required: bool,
    encryption: Encryption,
    /// A node of a version without secrets.
    is_old: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Encryption {
    /// Behaves like a version without encryption.
    Off,
    Preferred,
    Required,
}

const fn knows(secrets: &'static [&'static str], is_required: bool) -> Knows {
    Knows { secrets, is_required, encryption: Encryption::Off, is_old: false }
}

/// A node that encrypts and requires authentication.
pub const fn encrypts(secrets: &'static [&'static str], encryption: Encryption) -> Knows {
    Knows { encryption, ..knows(secrets, true) }
}

const OLD: Knows = Knows { is_old: true, ..knows(&[], false) };

/// Every node configuration that can occur while a secret and encryption are introduced, used and rotated.
const ALL: [Knows; 14] = [
    OLD,
    encrypts(&["one"], Encryption::Preferred),
    encrypts(&["one"], Encryption::Required),
    encrypts(&["other", "one"], Encryption::Preferred),
    Knows { is_required: false, ..encrypts(&["one"], Encryption::Preferred) },
    Knows { is_required: false, ..encrypts(&["other"], Encryption::Preferred) },
    knows(&[], false),
    knows(&["one"], false),
    knows(&["one"], true),
    knows(&["other"], false),
    knows(&["other"], true),
    knows(&["one", "other"], true),
    knows(&["other", "one"], true),
    // It has `security = required` and no secret.
    knows(&[], true),
];

impl Knows {
    /// Each is made once, as that takes a while without optimisation.
    pub fn secret(self) -> ClusterSecret {
        static MADE: Mutex<Vec<(Knows, ClusterSecret)>> = Mutex::new(Vec::new());
        let mut made = MADE.lock().unwrap();
        if let Some((_, secret)) = made.iter().find(|(knows, _)| *knows == self) {
            return secret.clone();
        }
        let secret = self.make_secret();
        made.push((self, secret.clone()));
        secret
    }

    fn make_secret(self) -> ClusterSecret {
        let secrets: Vec<Secret> = self.secrets.iter().map(|secret| Secret::from(*secret)).collect();
        match (&*secrets, self.is_required) {
            ([], false) => ClusterSecret::default(),
            ([], true) => ClusterSecret::none(true),
            _ => {
                let secret = ClusterSecret::new(&secrets, self.is_required).unwrap();
                match self.encryption {
                    Encryption::Off => secret,
                    encryption => {
                        let tls = Arc::new(LinkTls::unnamed().unwrap());
                        secret.encrypted(tls, encryption == Encryption::Required)
                    }
                }
            }
        }
    }

    pub async fn node(self, id: i32) -> Node {
        self.node_with(id, settings()).await
    }

    pub async fn node_with(self, id: i32, settings: PeerSettings) -> Node {
        let listener = TcpListener::bind(free_address()).await.unwrap();
        node_knowing(self.secret(), listener, hello(id), settings)
    }
}

/// The expected result: whether the two connect, and if so, whether they encrypt.
fn may_talk(dialler: Knows, acceptor: Knows) -> Option<bool> {
    let both = [dialler, acceptor];
    let is_authenticated = dialler.secrets.first().is_some_and(|secret| acceptor.secrets.contains(secret));
    let encrypts = both.iter().all(|node| node.encryption != Encryption::Off);
    let may = is_authenticated || !both.iter().any(|node| node.is_required);
    let must_encrypt = both.iter().any(|node| node.encryption == Encryption::Required);
    (may && (encrypts || !must_encrypt)).then_some(encrypts)
}

/// Serves one connection like an old node, which ignores unknown parts of a hello.
async fn accept_as_old(listener: TcpListener) {
    let (mut socket, _) = listener.accept().await.unwrap();
    assert_eq!(soon("the greeting", read_raw(&mut socket)).await.unwrap().0, HELLO);
    socket.write_all(&raw_hello(&hello(2))).await.unwrap();
    while read_raw(&mut socket).await.is_some() {}
}

/// An acceptor's hello.
fn raw_hello(hello: &Hello) -> Vec<u8> {
    let greeting = raw_greeting(hello, -1, 0);
    raw_frame(HELLO, 0, 0, &greeting[32..greeting.len() - 12])
}

/// Dials, and returns whether the connection is encrypted, or why there is none.
async fn dial(dialler: Knows, acceptor: Knows) -> Result<bool, String> {
    let names_remedy = |line: String| {
        let has_setting = line.contains("set cluster.encryption") || line.contains("cluster.secret.file");
        assert!(has_setting && !line.contains('\n'), "{line}");
        line
    };
    if acceptor.is_old {
        let listener = TcpListener::bind(free_address()).await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let serving = tokio::spawn(accept_as_old(listener));
        let greeted = if dialler.is_old {
            let mut socket = TcpStream::connect(&address).await.unwrap();
            socket.write_all(&raw_greeting(&hello(1), 2, 1)).await.unwrap();
            assert_eq!(read_raw(&mut socket).await.unwrap().0, HELLO);
            Ok(())
        } else {
            let a = dialler.node(1).await;
            a.peers.hello_at(&address, SOON).await.map(drop)
        };
        soon("the end", serving).await.unwrap();
        return greeted.map(|()| false).map_err(|error| names_remedy(error.to_string()));
    }
    let b = acceptor.node(2).await;
    let refused = if dialler.is_old {
        let mut socket = raw_connection(&b).await;
        socket.write_all(&raw_greeting(&hello(1), 2, 1)).await.unwrap();
        let (frame, _, _, payload) = soon("a response", read_raw(&mut socket)).await.unwrap();
        assert!(frame == HELLO || (frame, payload[0]) == (REFUSED, UNAUTHENTICATED));
        (frame == REFUSED).then(|| names_remedy(String::from_utf8_lossy(&payload).into_owned()))
    } else {
        let a = dialler.node(1).await;
        let response = a.peers.call_address(&b.address, ECHO, Bytes::from_static(b"hi"), SOON).await;
        response.map(|(echo, _)| assert_eq!(echo, "hi")).err().map(|error| names_remedy(error.to_string()))
    };
    let Some(refused) = refused else {
        // Node 1 sees the failure first.
        until("node 2 hears of the connection", || !b.recorder.links.lock().unwrap().is_empty()).await;
        return Ok(b.recorder.links.lock().unwrap()[0].1.peer().is_encrypted);
    };
    assert!(b.recorder.links.lock().unwrap().is_empty(), "the handler is not notified");
    let reported = names_remedy(b.peers.rejected().remove(0).problem);
    assert!(refused.contains(&reported), "both operators read the same: {refused} / {reported}");
    Err(refused)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn authentication_matrix() {
    for dialler in ALL {
        for acceptor in ALL {
            let dialled = dial(dialler, acceptor).await;
            assert_eq!(
                dialled.clone().ok(),
                may_talk(dialler, acceptor),
                "{dialler:?} {acceptor:?} {dialled:?}"
            );
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_secret_is_changed_while_nodes_talk() {
    let steps: [&[&str]; 4] = [&["one"], &["one", "other"], &["other", "one"], &["other"]];
    let (a, b) = (knows(steps[0], true).node(1).await, knows(steps[0], true).node(2).await);
    a.peers.set_addresses(vec![(2, b.address.clone())]);
    connected(&a, 2).await;
    for step in &steps[1..] {
        for node in [&a, &b] {
            node.peers.set_secret(knows(step, true).secret());
            a.peers.hello_at(&b.address, SOON).await.unwrap();
            b.peers.hello_at(&a.address, SOON).await.unwrap();
        }
    }
    assert_eq!(a.recorder.events.lock().unwrap().len(), 1, "the open connection stays");
    a.peers.set_secret(knows(steps[0], true).secret());
    assert!(a.peers.hello_at(&b.address, SOON).await.is_err(), "the old one is over");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_replayed_exchange_is_rejected() {
    let b = knows(&["one"], true).node(2).await;
    // A proxy between the two records the dialler's bytes.
    let between = TcpListener::bind(free_address()).await.unwrap();
    let address = between.local_addr().unwrap().to_string();
    let a = knows(&["one"], true).node(1).await;
    let dialling = tokio::spawn(async move { a.peers.hello_at(&address, SOON).await.map(|_| a) });
    let (mut from_a, _) = between.accept().await.unwrap();
    let mut to_b = raw_connection(&b).await;
    let mut recorded = Vec::new();
    for _ in 0..2 {
        let (sent, _, _, payload) = read_raw(&mut from_a).await.unwrap();
        recorded.push(raw_frame(sent, 0, 0, &payload));
        to_b.write_all(recorded.last().unwrap()).await.unwrap();
        let (responded, _, _, payload) = read_raw(&mut to_b).await.unwrap();
        assert_eq!(responded, PROOF);
        from_a.write_all(&raw_frame(responded, 0, 0, &payload)).await.unwrap();
    }
    let (last, _, _, payload) = read_raw(&mut to_b).await.unwrap();
    from_a.write_all(&raw_frame(last, 0, 0, &payload)).await.unwrap();
    let _a = soon("the greeting", dialling).await.unwrap().unwrap();

    let mut again = raw_connection(&b).await;
    again.write_all(&recorded[0]).await.unwrap();
    assert_eq!(read_raw(&mut again).await.unwrap().0, PROOF);
    again.write_all(&recorded[1]).await.unwrap();
    let refused = read_raw(&mut again).await.unwrap();
    assert_eq!((refused.0, refused.3[0]), (REFUSED, UNAUTHENTICATED));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_proof_for_one_node_is_rejected_by_another() {
    let b = knows(&["one"], true).node(2).await;
    for expected in [4, 2] {
        // Node 1 dials node 4, and reaches a proxy that relays everything to node 2.
        let between = TcpListener::bind(free_address()).await.unwrap();
        let a = knows(&["one"], true).node(1).await;
        a.peers.set_addresses(vec![(4, between.local_addr().unwrap().to_string())]);
        let (mut from_a, _) = between.accept().await.unwrap();
        let (_, _, _, mut greeting) = read_raw(&mut from_a).await.unwrap();
        let at = greeting.windows(4).rposition(|bytes| bytes == 4i32.to_be_bytes()).unwrap();
        greeting[at..at + 4].copy_from_slice(&i32::to_be_bytes(expected));
        let mut to_b = raw_connection(&b).await;
        to_b.write_all(&raw_frame(HELLO, 0, 0, &greeting)).await.unwrap();
        let (responded, _, _, challenges) = read_raw(&mut to_b).await.unwrap();
        assert_eq!(responded, PROOF);
        from_a.write_all(&raw_frame(PROOF, 0, 0, &challenges)).await.unwrap();
        let (_, _, _, proofs) = read_raw(&mut from_a).await.unwrap();
        to_b.write_all(&raw_frame(PROOF, 0, 0, &proofs)).await.unwrap();
        let refused = read_raw(&mut to_b).await.unwrap();
        let code = if expected == 4 { WRONG_NODE } else { UNAUTHENTICATED };
        assert_eq!((refused.0, refused.3[0]), (REFUSED, code), "and node 2 proves nothing");
    }
    assert!(b.recorder.links.lock().unwrap().is_empty());
}

/// The claim in a hello: `first` starts the only conversation.
fn claim(first: &[u8]) -> Vec<u8> {
    [&[1, 1], &(first.len() as u16).to_be_bytes()[..], first].concat()
}

/// One message for one conversation.
fn proof(message: &[u8]) -> Vec<u8> {
    claim(message)[1..].to_vec()
}

const FIRST_MESSAGE: &[u8] = b"n,,n=node 1 to node 2,r=abcdef";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_a_proof_is_accepted_during_authentication() {
    let b = knows(&["one"], true).node(2).await;
    let me = hello(1);
    let too_long = raw_header(PROOF, 0, 0, 4096, b"");
    let frames = [
        (raw_frame(CALL, ECHO, 1, b"let me in"), "sent a Call frame before its authentication proof"),
        (raw_frame(HELLO, 0, 0, b""), "sent a Hello frame before its authentication proof"),
        (too_long, "exceeds the limit of 1029"),
        (raw_frame(PROOF, 0, 0, b""), "cannot decode"),
        (raw_frame(PROOF, 0, 0, &[3, 0, 0, 0, 0, 0, 0]), "cannot decode"),
        (raw_frame(PROOF, 0, 0, &[1, 0, 9, 1]), "cannot decode"),
        (raw_frame(PROOF, 0, 0, &[0]), "different cluster secret"),
        (raw_frame(PROOF, 0, 0, &proof(b"")), "different cluster secret"),
        (raw_frame(PROOF, 0, 0, &proof(FIRST_MESSAGE)), "different cluster secret"),
        (raw_frame(PROOF, 0, 0, &proof(b"c=biws,r=abcdef,p=AAAA")), "different cluster secret"),
        (raw_frame(PROOF, 0, 0, &proof(&[0xff; 512])), "different cluster secret"),
    ];
    for (frame, problem) in frames {
        let mut socket = raw_connection(&b).await;
        socket.write_all(&raw_greeting_and(&me, 2, 1, &claim(FIRST_MESSAGE))).await.unwrap();
        assert_eq!(read_raw(&mut socket).await.unwrap().0, PROOF);
        socket.write_all(&frame).await.unwrap();
        let refused = soon("the refusal", read_raw(&mut socket)).await.unwrap();
        let text = String::from_utf8_lossy(&refused.3).into_owned();
        assert!(refused.0 == REFUSED && text.contains(problem), "{problem}: {text}");
        assert_eq!(refused.3[1..49], [0; 48], "unauthenticated peers do not learn this node's identity");
    }
    let bad_claims: [&[u8]; 4] = [&[1], &[1, 3], &[1, 1, 0, 9, 1], &[1, 1, 0xff, 0xff]];
    for bad in bad_claims {
        let mut socket = raw_connection(&b).await;
        socket.write_all(&raw_greeting_and(&me, 2, 1, bad)).await.unwrap();
        assert_eq!(soon("the refusal", read_raw(&mut socket)).await.unwrap().0, REFUSED);
    }
    assert!(b.recorder.links.lock().unwrap().is_empty(), "the handler is not notified");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_proof_is_not_waited_for_forever() {
    // Long enough for a busy machine to reach the proof.
    let impatient = PeerSettings { greeting_timeout: Duration::from_secs(2), ..settings() };
    let b = knows(&["one"], true).node_with(2, impatient).await;
    let mut socket = raw_connection(&b).await;
    socket.write_all(&raw_greeting_and(&hello(1), 2, 1, &claim(FIRST_MESSAGE))).await.unwrap();
    assert_eq!(read_raw(&mut socket).await.unwrap().0, PROOF);
    assert!(soon("the end", read_raw(&mut socket)).await.is_none());
    assert!(b.peers.rejected()[0].problem.contains("no authentication proof received within 2000 ms"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_acceptor_with_a_forged_proof_is_disconnected() {
    let a = knows(&["one"], true).node(1).await;
    let listener = TcpListener::bind(free_address()).await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let impostor = tokio::spawn(async move {
        let (mut socket, _) = listener.accept().await.unwrap();
        let (_, _, _, greeting) = read_raw(&mut socket).await.unwrap();
        let text = String::from_utf8_lossy(&greeting).into_owned();
        let nonce = text.split("n,,n=node 1 to any,r=").nth(1).unwrap()[..25].to_owned();
        let challenge = proof(format!("r={nonce}more,s=c2FsdA==,i=4096").as_bytes());
        socket.write_all(&raw_frame(PROOF, 0, 0, &challenge)).await.unwrap();
        let response = read_raw(&mut socket).await.unwrap();
        assert!(
            response.0 == PROOF && String::from_utf8_lossy(&response.3).contains("p="),
            "it was taken for real"
        );
        socket.write_all(&raw_frame(PROOF, 0, 0, &proof(b"v=AAAA"))).await.unwrap();
        socket.write_all(&raw_hello(&hello(2))).await.unwrap();
        assert!(read_raw(&mut socket).await.is_none(), "no further frames are sent");
    });
    let error = a.peers.hello_at(&address, SOON).await.unwrap_err();
    assert_eq!(error, AddressCallError::Dial(DialError::Unauthenticated { address }));
    soon("the end", impostor).await.unwrap();
}

#[test]
fn invalid_secrets_are_rejected() {
    let made = |secrets: &[&str]| {
        let secrets: Vec<Secret> = secrets.iter().map(|secret| Secret::from(*secret)).collect();
        ClusterSecret::new(&secrets, true).map(drop)
    };
    assert_eq!(made(&["a", "b"]), Ok(()));
    let unusable: [&[&str]; 4] = [&[], &[""], &["a\0b"], &["a", "b", "c"]];
    for secrets in unusable {
        assert_eq!(made(secrets), Err(UnusableSecret), "{secrets:?}");
    }
}
