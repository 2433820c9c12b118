//! Fuzzes SASL: a server with arbitrary messages, a client with arbitrary responses, and tampering in transit.

use std::sync::LazyLock;

use chronik_access::{ScramCredential, ScramMechanism};
use chronik_auth::{
    BearerRules, Bearers, Credentials, Mechanism, SaslClient, SaslServer, SaslStep, Secret, credential_of,
};

use crate::input::Input;
use crate::provider::{NOW_MS, Provider};

const PASSWORD: &str = "pencil, =\"";
/// Separates messages. UTF-8 never contains this byte.
const SEPARATOR: u8 = 0xff;
/// The most that a response may exceed the message it responds to.
const ADDED_BYTES_MAX: usize = 4 << 10;

/// The only user, with a password and a token.
struct TestUser {
    name: String,
    credentials: [ScramCredential; 2],
    bearers: Bearers,
    token: String,
}

impl TestUser {
    fn new(name: &str) -> Self {
        static CREDENTIALS: LazyLock<[ScramCredential; 2]> = LazyLock::new(|| {
            ScramMechanism::ALL.map(|mechanism| {
                credential_of(PASSWORD, mechanism, 4096, b"salt").expect("an ordinary password")
            })
        });
        let provider = Provider::new();
        let bearers = Bearers::new(BearerRules::default());
        bearers.set_keys(&provider.keys(), NOW_MS).expect("the provider's keys are valid");
        let token = provider.token(br#"{"sub":"alice","iat":1,"exp":1e11}"#);
        Self { name: name.to_owned(), credentials: CREDENTIALS.clone(), bearers, token }
    }
}

impl Credentials for TestUser {
    fn credential(&self, user: &str, mechanism: ScramMechanism) -> Option<ScramCredential> {
        let at = ScramMechanism::ALL.iter().position(|known| *known == mechanism)?;
        self.credentials.get(at).filter(|_| user == self.name).cloned()
    }

    fn bearers(&self) -> Option<&Bearers> {
        Some(&self.bearers)
    }
}

/// Runs one of the three scenarios, chosen by the first byte of `data`. The second byte chooses the mechanism.
pub fn sasl(data: &[u8]) {
    let mut input = Input::new(data);
    let (kind, mechanism) = (input.below(3), Mechanism::ALL[usize::from(input.below(5))]);
    match kind {
        _ if mechanism == Mechanism::Gssapi => crate::sasl_gssapi::run(kind, input.rest()),
        0 => to_server(mechanism, input.rest()),
        1 => to_client(mechanism, input.rest()),
        _ => on_the_way(mechanism, input),
    }
}

/// Checks that authentication fails without the password or the token.
fn to_server(mechanism: Mechanism, messages: &[u8]) {
    static ALICE: LazyLock<TestUser> = LazyLock::new(|| TestUser::new("alice"));
    let mut server = SaslServer::new(mechanism);
    for message in messages.split(|byte| *byte == SEPARATOR) {
        // The fuzzer cannot guess the token, so substitute it for a placeholder.
        let message = String::from_utf8_lossy(message).replace("TOKEN", &ALICE.token);
        match server.step(message.as_bytes(), &*ALICE, NOW_MS) {
            Ok(SaslStep::Challenge(challenge)) => {
                assert!(challenge.len() <= message.len() + ADDED_BYTES_MAX, "{} bytes", challenge.len());
            }
            Ok(SaslStep::Done(done)) => {
                assert_eq!(done.principal.name(), "alice");
                let has_proof = match mechanism {
                    Mechanism::Plain => message.ends_with(&format!("\0alice\0{PASSWORD}")),
                    Mechanism::OauthBearer => message.contains(&ALICE.token),
                    Mechanism::Scram(_) | Mechanism::Gssapi => false,
                };
                assert!(has_proof, "{mechanism} accepted {message:?}");
            }
            Err(error) => {
                let reason = error.to_string();
                assert!(reason.len() <= ADDED_BYTES_MAX, "{} bytes for the log", reason.len());
                assert!(!reason.contains('\n'), "more than one line for the log: {reason}");
                assert!(error.to_client.len() <= message.len() + ADDED_BYTES_MAX);
                return;
            }
        }
    }
}

/// Checks that a client rejects a server without a valid proof, and never reveals its password.
fn to_client(mechanism: Mechanism, responses: &[u8]) {
    let password = Secret::from(PASSWORD);
    let begun = match mechanism {
        Mechanism::OauthBearer => SaslClient::with_bearer_token(&Secret::from("abc")),
        _ => SaslClient::with_password(mechanism, "alice", &password),
    };
    let (mut client, first) = begun.expect("the name, the password and the token can be sent");
    let nonce = String::from_utf8_lossy(&first).rsplit_once("r=").map(|(_, nonce)| nonce.to_owned());
    for reply in responses.split(|byte| *byte == SEPARATOR) {
        let mut reply = String::from_utf8_lossy(reply).into_owned();
        if let Some(nonce) = &nonce {
            reply = reply.replace("NONCE", nonce);
        }
        // A client accepts iteration counts that take seconds to compute, which is too slow here.
        if reply.split(",i=").skip(1).any(|count| !count.starts_with("4096")) {
            return;
        }
        match client.step(reply.as_bytes()) {
            Ok(Some(message)) => {
                assert!(message.len() <= reply.len() + ADDED_BYTES_MAX, "{} bytes", message.len());
                assert!(!String::from_utf8_lossy(&message).contains(PASSWORD));
            }
            Ok(None) => {
                assert!(!matches!(mechanism, Mechanism::Scram(_)), "{reply:?} is not a valid proof");
                assert!(reply.is_empty());
            }
            Err(_) => return,
        }
    }
}

/// Authenticates a user with an arbitrary name, optionally changing one byte of one message. Without a change,
/// authentication must succeed. With SCRAM, every change must be detected.
fn on_the_way(mechanism: Mechanism, mut input: Input<'_>) {
    let (message_at, byte_at, change) = (input.below(4), input.byte(), input.byte());
    let name = String::from_utf8_lossy(input.rest()).replace('\0', "");
    if mechanism == Mechanism::OauthBearer || name.is_empty() {
        return;
    }
    let known = TestUser::new(&name);
    let mut is_changed = false;
    let mut change = |number: u8, message: &mut Vec<u8>| {
        let at = usize::from(byte_at) % message.len().max(1);
        if let Some(byte) = message.get_mut(at).filter(|_| number == message_at && change != 0) {
            *byte ^= change;
            is_changed = true;
        }
    };
    let mut server = SaslServer::new(mechanism);
    let (mut client, mut message) =
        SaslClient::with_password(mechanism, &name, &Secret::from(PASSWORD)).expect("any name can be sent");
    let mut number = 0;
    let agreed = loop {
        change(number, &mut message);
        let (mut reply, principal) = match server.step(&message, &known, NOW_MS) {
            Ok(SaslStep::Challenge(challenge)) => (challenge, None),
            Ok(SaslStep::Done(done)) => (done.reply, Some(done.principal)),
            Err(_) => break None,
        };
        change(number + 1, &mut reply);
        // A client accepts more iterations than fit into the time of one input.
        if String::from_utf8_lossy(&reply).split(",i=").nth(1).is_some_and(|count| count != "4096") {
            break None;
        }
        match client.step(&reply) {
            Ok(Some(next)) => message = next,
            Ok(None) => break principal,
            Err(_) => break None,
        }
        number += 2;
    };
    match agreed {
        Some(principal) => {
            assert_eq!(principal.name(), name);
            assert!(!is_changed || mechanism == Mechanism::Plain, "tampering was not detected");
        }
        None => assert!(is_changed, "{name:?} failed to authenticate with {mechanism}"),
    }
}
