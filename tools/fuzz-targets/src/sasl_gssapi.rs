//! The GSSAPI scenarios of the SASL target. A mock replaces the Kerberos library.

use std::sync::Arc;

use chronik_access::{Principal, ScramCredential, ScramMechanism};
use chronik_auth::{
    AcceptedTicket, Credentials, KerberosError, KerberosRules, Mechanism, PendingContext, SaslClient,
    SaslServer, SaslStep, SecurityContext, TicketAcceptor,
};

/// Separates messages.
const SEPARATOR: u8 = 0xff;

/// The ticket `T` may be followed by the server's proof, which is `P`. A signed message begins with `S`.
#[derive(Debug)]
struct MockLibrary;

fn after(marker: u8, token: &[u8]) -> Result<Vec<u8>, KerberosError> {
    let rest = token.strip_prefix(&[marker]).map(<[u8]>::to_vec);
    rest.ok_or_else(|| KerberosError::new(String::from_utf8_lossy(token)))
}

impl TicketAcceptor for MockLibrary {
    fn accept(&self, token: &[u8]) -> Result<AcceptedTicket, KerberosError> {
        let (principal, reply) = (Principal::user("alice"), after(b'T', token)?);
        Ok(AcceptedTicket { principal, reply, lifetime_ms: 0, context: Box::new(Self) })
    }
}

impl PendingContext for MockLibrary {
    fn establish(self: Box<Self>, reply: &[u8]) -> Result<Box<dyn SecurityContext>, KerberosError> {
        after(b'P', reply)?;
        Ok(self)
    }
}

impl SecurityContext for MockLibrary {
    fn sign(&mut self, message: &[u8]) -> Result<Vec<u8>, KerberosError> {
        Ok([b"S", message].concat())
    }

    fn verify(&mut self, token: &[u8]) -> Result<Vec<u8>, KerberosError> {
        after(b'S', token)
    }
}

impl Credentials for MockLibrary {
    fn credential(&self, _: &str, _: ScramMechanism) -> Option<ScramCredential> {
        None
    }
}

/// Sends `data` to a server (0) or to a client (1), or takes it as a Kerberos name followed by rules.
pub(crate) fn run(kind: u8, data: &[u8]) {
    let messages = data.split(|byte| *byte == SEPARATOR);
    match kind {
        0 => to_server(messages),
        1 => to_client(messages),
        _ => map_name(messages.map(|text| String::from_utf8_lossy(text).into_owned()).collect()),
    }
}

/// Checks that only a ticket and a signed choice authenticate, and only the ticket's principal.
fn to_server<'a>(messages: impl Iterator<Item = &'a [u8]>) {
    let mut server = SaslServer::new(Mechanism::Gssapi).with_acceptor(Arc::new(MockLibrary));
    for (number, message) in messages.enumerate() {
        match server.step(message, &MockLibrary, 0) {
            Ok(SaslStep::Challenge(_)) => assert!(number < 2),
            Ok(SaslStep::Done(done)) => {
                assert!(number > 0 && message.starts_with(b"S\x01") && done.principal.name() == "alice");
            }
            Err(error) => {
                return assert!(error.to_string().len() < 4096 && !error.to_string().contains('\n'));
            }
        }
    }
}

/// Checks that a client finishes only after the server's proof and offer.
fn to_client<'a>(responses: impl Iterator<Item = &'a [u8]>) {
    let mut client = SaslClient::with_kerberos(Box::new(MockLibrary));
    for (number, response) in responses.enumerate() {
        match client.step(response) {
            Ok(Some(_)) => assert_eq!(response.first(), b"PS".get(number)),
            Ok(None) => assert_eq!(number, 2),
            Err(_) => return,
        }
    }
}

fn map_name(texts: Vec<String>) {
    // Compiling a pattern is slow, and only an operator chooses the rules.
    let Some((name, rules)) = texts.split_first().filter(|(_, rules)| rules.concat().len() < 100) else {
        return;
    };
    if rules.iter().any(|rule| rule.contains('{')) {
        return;
    }
    if let Ok(Ok(user)) = KerberosRules::parse(rules, "REALM").map(|rules| rules.name_of(name)) {
        assert!(!user.is_empty() && !user.contains(['/', '@']));
    }
}
