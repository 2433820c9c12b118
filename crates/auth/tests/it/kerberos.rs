//! The rules for Kerberos names, and the GSSAPI exchange over a mock of the library.

use std::sync::Arc;

use chronik_access::{Principal, ScramCredential, ScramMechanism};
use chronik_auth::{
    AcceptedTicket, Credentials, KerberosError, KerberosRules, Mechanism, PendingContext, SaslClient,
    SaslServer, SaslStep, SecurityContext, TicketAcceptor,
};

fn result(rules: &str, principal: &str) -> String {
    let rules: Vec<String> = rules.split(',').map(str::to_owned).collect();
    match KerberosRules::parse(&rules, "EXAMPLE.COM").map(|rules| rules.name_of(principal)) {
        Ok(Ok(name)) => format!("={name}"),
        Ok(Err(_)) => "rejected".to_owned(),
        Err(_) => "invalid".to_owned(),
    }
}

#[test]
fn the_first_matching_rule_names_the_user() {
    let partner = r"RULE:[1:$1@$0](.*@PARTNER\.ORG)s/(.*)@.*/partner-$1/L,DEFAULT";
    for (rules, principal, expected) in [
        ("DEFAULT", "alice@EXAMPLE.COM", "=alice"),
        ("DEFAULT", "app/node1@EXAMPLE.COM", "=app"),
        ("DEFAULT", "alice@PARTNER.ORG", "rejected"),
        ("DEFAULT", "alice@example.com", "rejected"),
        ("DEFAULT", "a/b/c@EXAMPLE.COM", "rejected"),
        ("DEFAULT", r"alice\@EXAMPLE.COM@PARTNER.ORG", "rejected"),
        ("DEFAULT", "alice", "rejected"),
        (partner, "Alice@PARTNER.ORG", "=partner-alice"),
        (partner, "Alice@EXAMPLE.COM", "=Alice"),
        (partner, "app/node1@PARTNER.ORG", "rejected"),
        ("RULE:[2:$2.$1]s/a/x//U", "app/a@B", "=X.APP"),
        ("RULE:[2:$2.$1]s/a/x/g", "app/a@B", "=x.xpp"),
        // A matching rule with an unusable result does not fall through.
        ("RULE:[1:$1@$0],DEFAULT", "alice@EXAMPLE.COM", "rejected"),
        ("RULE:[1:$1]s/.*//,DEFAULT", "alice@EXAMPLE.COM", "rejected"),
        ("RULE:[1:$2]", "a@B", "invalid"),
        ("RULE:[1:$]", "a@B", "invalid"),
        ("RULE:[1:$1]s/(a)/$2/", "a@B", "invalid"),
        ("DEFAULT/L", "a@B", "invalid"),
    ] {
        assert_eq!(result(rules, principal), expected, "{rules} {principal}");
    }
}

#[test]
#[ignore = "run by `cargo xtask kerberos-compare`"]
fn rules_have_the_results_of_kafka() {
    let cases = std::fs::read_to_string(std::env::var("KAFKA_SHORT_NAMES").unwrap()).unwrap();
    let mut accepted = 0;
    for case in cases.lines() {
        let [rules, principal, expected] = case.split('\t').collect::<Vec<_>>()[..] else { panic!("{case}") };
        // Kafka accepts an empty user name.
        let expected = if expected == "=" { "rejected" } else { expected };
        assert_eq!(result(rules, principal), expected, "{rules} {principal}");
        accepted += usize::from(expected.starts_with('='));
    }
    println!("{} cases agree, and {accepted} of them name a user", cases.lines().count());
    assert!(accepted > 0);
}

/// A ticket is a user name, after `!` to request mutual authentication. A signature is the byte 0xff.
#[derive(Debug)]
struct MockKerberos;

impl TicketAcceptor for MockKerberos {
    fn accept(&self, token: &[u8]) -> Result<AcceptedTicket, KerberosError> {
        let token = str::from_utf8(token).map_err(KerberosError::new)?;
        let reply = if token.starts_with('!') { b"proof".to_vec() } else { Vec::new() };
        let principal = Principal::user(token.trim_start_matches('!'));
        Ok(AcceptedTicket { principal, reply, lifetime_ms: 1, context: Box::new(Self) })
    }
}

impl PendingContext for MockKerberos {
    fn establish(self: Box<Self>, reply: &[u8]) -> Result<Box<dyn SecurityContext>, KerberosError> {
        if reply == b"proof" { Ok(self) } else { Err(KerberosError::new("no proof")) }
    }
}

impl SecurityContext for MockKerberos {
    fn sign(&mut self, message: &[u8]) -> Result<Vec<u8>, KerberosError> {
        Ok([b"\xff", message].concat())
    }

    fn verify(&mut self, token: &[u8]) -> Result<Vec<u8>, KerberosError> {
        token.strip_prefix(b"\xff").map(<[u8]>::to_vec).ok_or_else(|| KerberosError::new("not signed"))
    }
}

impl Credentials for MockKerberos {
    fn credential(&self, _: &str, _: ScramMechanism) -> Option<ScramCredential> {
        None
    }
}

const NO_LAYER: &[u8] = b"\xff\x01\0\0\0";

fn server() -> SaslServer {
    SaslServer::new(Mechanism::Gssapi).with_acceptor(Arc::new(MockKerberos))
}

/// Returns the user with the end of its session, or the error for the log.
fn authenticate(mut server: SaslServer, messages: &[&[u8]]) -> String {
    for message in messages {
        match server.step(message, &MockKerberos, 1000) {
            Ok(SaslStep::Challenge(challenge)) => assert!([b"proof", NO_LAYER].contains(&&*challenge)),
            Ok(SaslStep::Done(done)) => return format!("{} {:?}", done.principal, done.expires_ms),
            Err(error) => return error.to_string(),
        }
    }
    "incomplete".to_owned()
}

#[test]
fn only_the_ticket_determines_the_principal() {
    let cases: [(&[&[u8]], &str); 8] = [
        (&[b"alice", NO_LAYER], "User:alice None"),
        (&[b"!alice", b"", NO_LAYER], "User:alice None"),
        (&[b"alice", b"\xff\x01\x01\0\0admin@EXAMPLE.COM"], "User:alice None"),
        (&[b"!alice", b""], "incomplete"),
        (&[b"!alice", NO_LAYER], "is not empty"),
        (&[b"alice", b"\x01\0\0\0"], "not signed"),
        (&[b"alice", b"\xff\x04\0\0\0"], "chose a SASL security layer"),
        (&[b"alice", b"\xff\x01"], "chose a SASL security layer"),
    ];
    for (messages, expected) in cases {
        let result = authenticate(server(), messages);
        assert!(result.contains(expected), "{messages:?}: {result}");
    }
    let again = || server().session_max_ms(500).again(Mechanism::Gssapi, Principal::user("alice"));
    assert_eq!(authenticate(again(), &[b"alice", NO_LAYER]), "User:alice Some(1500)");
    assert!(authenticate(again(), &[b"bob", NO_LAYER]).starts_with("Cannot change principals"));
}

#[test]
fn a_client_requires_the_proof_of_the_server() {
    let client = || SaslClient::with_kerberos(Box::new(MockKerberos));
    assert!(client().step(b"").is_err() && client().step(NO_LAYER).is_err());
    let mut accepted = client();
    assert_eq!(accepted.step(b"proof"), Ok(Some(Vec::new())));
    assert_eq!(accepted.step(b"\xff\x07\x01\0\0"), Ok(Some(NO_LAYER.to_vec())));
    assert_eq!(accepted.step(b""), Ok(None));
    let mut encrypting = client();
    encrypting.step(b"proof").unwrap();
    assert!(encrypting.step(b"\xff\x04\x01\0\0").unwrap_err().to_string().contains("security layer"));
}
