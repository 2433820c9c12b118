//! SASL exchanges between clients and servers, and their error messages.

use std::collections::BTreeMap;

use chronik_access::{Principal, ScramCredential, ScramMechanism};
use chronik_auth::{
    AuthError, Binding, Credentials, DelegationToken, LinkTls, Mechanism, SaslClient, SaslClientError,
    SaslServer, SaslStep, SaslSuccess, Secret, check_password, credential_of, random_salt,
};
use proptest::prelude::*;

/// The password-based mechanisms.
const WITH_PASSWORD: [Mechanism; 3] =
    [Mechanism::Plain, Mechanism::Scram(ScramMechanism::Sha256), Mechanism::Scram(ScramMechanism::Sha512)];
const NOW_MS: i64 = 1_700_000_000_000;
const MARK: &str = "marked-secret";

#[derive(Default)]
struct Users {
    credentials: BTreeMap<(String, ScramMechanism), ScramCredential>,
    tokens: BTreeMap<String, DelegationToken>,
}

impl Users {
    fn with(users: &[(&str, ScramMechanism)]) -> Self {
        let credential = |mechanism| credential_of(MARK, mechanism, 4096, &random_salt()).unwrap();
        let credentials =
            users.iter().map(|(user, mechanism)| (((*user).to_owned(), *mechanism), credential(*mechanism)));
        Self { credentials: credentials.collect(), tokens: BTreeMap::new() }
    }
}

impl Credentials for Users {
    fn credential(&self, user: &str, mechanism: ScramMechanism) -> Option<ScramCredential> {
        self.credentials.get(&(user.to_owned(), mechanism)).cloned()
    }

    fn delegation_token(&self, id: &str, _: ScramMechanism) -> Option<DelegationToken> {
        self.tokens.get(id).cloned()
    }
}

/// Runs an exchange until one side ends it. No debug output may contain the password.
fn talk(
    mut server: SaslServer,
    (mut client, mut message): (SaslClient, Vec<u8>),
    users: &Users,
) -> Result<SaslSuccess, AuthError> {
    loop {
        let step = server.step(&message, users, NOW_MS);
        let shown = format!("{server:?} {client:?} {step:?}");
        assert!(!shown.contains(MARK), "{shown}");
        match step? {
            SaslStep::Challenge(challenge) => message = client.step(&challenge).unwrap().unwrap(),
            SaslStep::Done(done) => {
                assert_eq!(client.step(&done.reply), Ok(None));
                assert_eq!(client.step(b""), Err(SaslClientError::Over));
                assert!(server.step(b"", users, NOW_MS).is_err());
                return Ok(done);
            }
        }
    }
}

fn authenticate_user(
    mechanism: Mechanism,
    user: &str,
    password: &str,
    users: &Users,
) -> Result<SaslSuccess, AuthError> {
    let client = SaslClient::with_password(mechanism, user, &Secret::from(password)).unwrap();
    talk(SaslServer::new(mechanism), client, users)
}

#[test]
fn the_correct_password_authenticates() {
    let users = Users::with(&[("a,b=c", ScramMechanism::Sha256), ("a,b=c", ScramMechanism::Sha512)]);
    for mechanism in WITH_PASSWORD {
        let done = authenticate_user(mechanism, "a,b=c", MARK, &users).unwrap();
        assert_eq!(done.principal, Principal::user("a,b=c"));
        assert_eq!((done.expires_ms, done.lifetime_ms(NOW_MS), done.by_token), (None, 0, false));
    }
}

#[test]
fn plain_accepts_a_user_of_either_mechanism() {
    for mechanism in ScramMechanism::ALL {
        assert!(
            authenticate_user(Mechanism::Plain, "alice", MARK, &Users::with(&[("alice", mechanism)])).is_ok()
        );
    }
}

#[test]
fn a_password_can_be_checked_without_sasl() {
    let users = Users::with(&[("alice", ScramMechanism::Sha512)]);
    assert_eq!(check_password("alice", MARK, &users), Ok(Principal::user("alice")));
    let long = "x\n".repeat(1_000);
    for user in ["alice", "", &long] {
        let refused = check_password(user, "wrong", &users).unwrap_err();
        assert_eq!(refused.to_client, "Authentication failed: Invalid username or password");
        let reason = refused.to_string();
        assert!(!reason.contains('\n') && reason.len() < 400, "{reason}");
    }
}

#[test]
fn a_new_password_invalidates_the_old_one() {
    let mut users = Users::with(&[("alice", ScramMechanism::Sha256)]);
    for _ in 0..2 {
        assert!(authenticate_user(Mechanism::Plain, "alice", MARK, &users).is_ok());
    }
    let new = credential_of("new", ScramMechanism::Sha256, 4096, &random_salt()).unwrap();
    users.credentials.insert(("alice".to_owned(), ScramMechanism::Sha256), new);
    assert!(authenticate_user(Mechanism::Plain, "alice", MARK, &users).is_err());
    users.credentials.clear();
    assert!(authenticate_user(Mechanism::Plain, "alice", "new", &users).is_err());
}

#[test]
fn unknown_users_get_the_same_error_as_a_wrong_password() {
    let users = Users::with(&[("alice", ScramMechanism::Sha256), ("alice", ScramMechanism::Sha512)]);
    for mechanism in WITH_PASSWORD {
        let known = authenticate_user(mechanism, "alice", "wrong", &users).unwrap_err();
        let mock = authenticate_user(mechanism, "bob", "wrong", &users).unwrap_err();
        assert_eq!(known.to_client, mock.to_client);
        assert_eq!(
            known.to_client,
            match mechanism {
                Mechanism::Plain => "Authentication failed: Invalid username or password".to_owned(),
                other => format!(
                    "Authentication failed during authentication due to invalid credentials with SASL mechanism {other}"
                ),
            }
        );
        assert_eq!(known.to_string(), "wrong password for \"alice\"");
        assert_eq!(mock.to_string(), "unknown user \"bob\", or no credential for this mechanism");
    }
}

#[test]
fn an_unknown_user_gets_a_consistent_mock_challenge() {
    let users = Users::with(&[("alice", ScramMechanism::Sha256)]);
    let salt = |user: &str| {
        let mut server = SaslServer::new(Mechanism::Scram(ScramMechanism::Sha256));
        let SaslStep::Challenge(challenge) =
            server.step(format!("n,,n={user},r=x").as_bytes(), &users, NOW_MS).unwrap()
        else {
            panic!("no challenge");
        };
        let challenge = String::from_utf8(challenge).unwrap();
        challenge.split_once(",s=").unwrap().1.to_owned()
    };
    assert_eq!(salt("bob"), salt("bob"));
    assert_ne!(salt("bob"), salt("carol"));
    assert_eq!(salt("bob").len(), salt("alice").len());
    assert!(salt("bob").ends_with(",i=4096"));
}

#[test]
fn plain_reports_missing_fields_like_kafka() {
    let users = Users::with(&[("alice", ScramMechanism::Sha256)]);
    let refused = |message: String| {
        SaslServer::new(Mechanism::Plain).step(message.as_bytes(), &users, NOW_MS).unwrap_err().to_client
    };
    assert_eq!(refused("alice".to_owned()), "Invalid SASL/PLAIN response: expected 3 tokens, got 1");
    assert_eq!(refused("\0a\0b\0c\0d".to_owned()), "Invalid SASL/PLAIN response: expected 3 tokens, got 4");
    assert_eq!(refused("\0\0b".to_owned()), "Authentication failed: username not specified");
    assert_eq!(refused("\0a\0".to_owned()), "Authentication failed: password not specified");
    assert_eq!(
        refused(format!("bob\0alice\0{MARK}")),
        "Authentication failed: Client requested an authorization id that is different from username"
    );
}

#[test]
fn a_session_ends_with_its_limit_or_its_token() {
    let mechanism = ScramMechanism::Sha256;
    let mut users = Users::with(&[("alice", mechanism)]);
    let token = DelegationToken {
        credential: credential_of(MARK, mechanism, 4096, &random_salt()).unwrap(),
        owner: Principal::user("alice"),
        expires_ms: NOW_MS + 5_000,
    };
    users.tokens.insert("id".to_owned(), token);
    let client = |id| SaslClient::with_delegation_token(mechanism, id, &Secret::from(MARK)).unwrap();
    let server = |ms| SaslServer::new(Mechanism::Scram(mechanism)).session_max_ms(ms);
    let lifetime = |ms| {
        let done = talk(server(ms), client("id"), &users).unwrap();
        assert!(done.by_token && done.principal == Principal::user("alice"));
        done.lifetime_ms(NOW_MS)
    };
    assert_eq!([lifetime(0), lifetime(1_000), lifetime(60_000)], [5_000, 1_000, 5_000]);
    assert!(talk(server(0), client("alice"), &users).is_err());

    users.tokens.get_mut("id").unwrap().expires_ms = NOW_MS;
    let expired = talk(server(0), client("id"), &users).unwrap_err();
    assert_eq!(expired.to_string(), "the delegation token \"id\" has expired");
}

#[test]
fn reauthentication_requires_the_same_principal_and_mechanism() {
    let [sha_256, sha_512] = ScramMechanism::ALL.map(Mechanism::Scram);
    let users = Users::with(&[("alice", ScramMechanism::Sha256), ("bob", ScramMechanism::Sha256)]);
    let again = |mechanism, user, password| {
        let client = SaslClient::with_password(mechanism, user, &Secret::from(password)).unwrap();
        talk(SaslServer::new(mechanism).again(sha_256, Principal::user("alice")), client, &users)
    };
    assert!(again(sha_256, "alice", MARK).is_ok());
    assert_eq!(
        again(sha_256, "alice", "wrong").unwrap_err().to_client,
        "Authentication failed during re-authentication due to invalid credentials with SASL mechanism SCRAM-SHA-256"
    );
    assert_eq!(
        again(sha_256, "bob", MARK).unwrap_err().to_client,
        "Cannot change principals during re-authentication from User.alice: User.bob"
    );
    assert_eq!(
        again(sha_512, "alice", MARK).unwrap_err().to_client,
        "SASL mechanism 'SCRAM-SHA-512' requested by client is not supported for re-authentication of mechanism 'SCRAM-SHA-256'"
    );
}

#[test]
fn a_client_detects_a_server_without_the_credential() {
    let mechanism = ScramMechanism::Sha256;
    let start =
        || SaslClient::with_password(Mechanism::Scram(mechanism), "alice", &Secret::from(MARK)).unwrap();
    let nonce = |first: &[u8]| str::from_utf8(first).unwrap().split_once(",r=").unwrap().1.to_owned();
    let (mut client, first) = start();
    client.step(format!("r={}x,s=c2FsdA==,i=4096", nonce(&first)).as_bytes()).unwrap();
    assert_eq!(client.step(b"v=AAAA"), Err(SaslClientError::WrongServer));

    for (iterations, problem) in
        [("1", SaslClientError::Iterations(1)), ("4000000000", SaslClientError::Iterations(4_000_000_000))]
    {
        let (mut client, first) = start();
        let reply = format!("r={}x,s=c2FsdA==,i={iterations}", nonce(&first));
        assert_eq!(client.step(reply.as_bytes()), Err(problem));
    }
    let (mut client, _) = start();
    let foreign = client.step(b"r=foreign,s=c2FsdA==,i=4096").unwrap_err();
    assert_eq!(foreign.to_string(), "the server's response is malformed: the nonce does not match");
}

/// Generates almost valid messages, and arbitrary ones.
fn garbage() -> impl Strategy<Value = Vec<u8>> {
    prop_oneof![
        prop::collection::vec(any::<u8>(), 0..64),
        "(n,|y,)?(a=[a-c=,]{0,3},)?,?(n=[a-c=23CD]{0,4},)?(r=[a-z]{0,3})?(,[a-z]{0,2}=?[a-z]{0,2}){0,3}"
            .prop_map(String::into_bytes),
        "(c=[bisw=]{0,5},)?(r=[a-z]{0,3},)?(s=[a-z=]{0,4},)?(i=[0-9]{0,12},)?(p=[a-zA-Z=]{0,9})?"
            .prop_map(String::into_bytes),
    ]
}

proptest! {
    #[test]
    fn garbage_is_rejected(messages in prop::collection::vec(garbage(), 1..4), which in 0..4_usize) {
        let users = Users::default();
        let mut server = SaslServer::new(Mechanism::ALL[which]);
        let secret = Secret::from(MARK);
        let mut client = match Mechanism::ALL[which] {
            Mechanism::OauthBearer => SaslClient::with_bearer_token(&secret),
            mechanism => SaslClient::with_password(mechanism, "a", &secret),
        }.unwrap().0;
        for message in &messages {
            match server.step(message, &users, NOW_MS) {
                Ok(SaslStep::Challenge(challenge)) => prop_assert!(challenge.len() < message.len() + 200),
                Ok(SaslStep::Done(done)) => panic!("{done:?}"),
                Err(error) => prop_assert!(error.to_string().len() < 1_000),
            }
            if let Ok(Some(reply)) = client.step(message) {
                prop_assert!(reply.len() < message.len() + 300);
            }
        }
    }
}

/// Returns both ends of a TLS session after its handshake.
fn session() -> [Binding; 2] {
    let tls = LinkTls::unnamed().unwrap();
    let name = "chronik".try_into().unwrap();
    let mut client = rustls::ClientConnection::new(tls.client, name).unwrap();
    let mut server = rustls::ServerConnection::new(tls.server).unwrap();
    while client.is_handshaking() || server.is_handshaking() {
        let mut sent = Vec::new();
        client.write_tls(&mut sent).unwrap();
        server.read_tls(&mut &*sent).unwrap();
        server.process_new_packets().unwrap();
        sent.clear();
        server.write_tls(&mut sent).unwrap();
        client.read_tls(&mut &*sent).unwrap();
        client.process_new_packets().unwrap();
    }
    [Binding::to(&client).unwrap(), Binding::to(&server).unwrap()]
}

#[test]
fn channel_binding_ties_an_exchange_to_its_connection() {
    let mechanism = ScramMechanism::Sha512;
    let users = Users::with(&[("alice", mechanism)]);
    let authenticate_user = |ours: Binding, theirs: Binding| {
        let client = SaslClient::with_bound_password(mechanism, "alice", &Secret::from(MARK), ours).unwrap();
        talk(SaslServer::new(Mechanism::Scram(mechanism)).bound(theirs), client, &users).map(drop)
    };
    let ([client, server], [other_client, other_server]) = (session(), session());
    assert!(client == server && other_client == other_server && client != other_server);
    let (no, possible) = (Binding::Unsupported, Binding::Possible);
    for (ours, theirs) in [(client, server), (no, no), (no, possible), (possible, no)] {
        assert_eq!(authenticate_user(ours, theirs), Ok(()), "{ours:?} {theirs:?}");
    }
    let refused = [
        (client, other_server, "channel binding mismatch"),
        (possible, possible, "channel binding downgrade"),
        (no, server, "does not use channel binding"),
        (possible, server, "does not use channel binding"),
        (client, no, "channel binding is not supported"),
        (client, possible, "channel binding is not supported"),
    ];
    for (ours, theirs, problem) in refused {
        let reported = authenticate_user(ours, theirs).unwrap_err().to_string();
        assert!(reported.contains(problem), "{ours:?} {theirs:?}: {reported}");
    }
}
