//! The secret of a cluster, and how both ends of a connection prove that they know it. Nothing here does I/O.
//!
//! While the secret is changed, a node accepts two. The dialler uses one, and doesn't know which of the
//! acceptor's that is. So it begins as many conversations of SCRAM as there may be, and one must succeed.

use std::sync::Arc;
use std::time::{SystemTime, UNIX_EPOCH};

use chronik_access::{Principal, ScramCredential, ScramMechanism};
use chronik_auth::{
    Binding, Credentials, DEFAULT_ITERATIONS, LinkTls, Mechanism, SaslClient, SaslServer, Secret, Step,
    credential_of, random_salt,
};

use crate::hello::Greeting;
use crate::link_socket::LinkSocket;
use crate::proof::{AuthClaim, EncryptionOffer};

/// Secrets that a node accepts at most: 2.
pub(crate) const SECRETS_MAX: usize = 2;

const MECHANISM: ScramMechanism = ScramMechanism::Sha512;

/// The secret that the nodes of a cluster share, and what is asked of those who may not know it. The default
/// is a cluster without a secret: everybody is let in.
#[derive(Clone, Default)]
pub struct ClusterSecret {
    /// The first is used for dialling. All are accepted.
    accepted: Vec<AcceptedSecret>,
    is_required: bool,
    encryption: Option<Encryption>,
    /// Whose certificates prove the same as the secret.
    nodes: Vec<Principal>,
}

/// How connections are encrypted.
#[derive(Clone)]
struct Encryption {
    tls: Arc<LinkTls>,
    is_required: bool,
}

#[derive(Clone)]
struct AcceptedSecret {
    secret: Secret,
    credential: ScramCredential,
}

/// A text that can't be a cluster's secret.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("expected one or two cluster secrets, each non-empty and without NUL characters")]
pub struct UnusableSecret;

impl ClusterSecret {
    /// The first secret is used for dialling, and a second one only accepted. `is_required` refuses nodes
    /// that prove neither. Takes milliseconds.
    ///
    /// # Errors
    /// No or too many secrets, or one that is empty or has a NUL character.
    pub fn new(secrets: &[Secret], is_required: bool) -> Result<Self, UnusableSecret> {
        if secrets.is_empty() || secrets.len() > SECRETS_MAX {
            return Err(UnusableSecret);
        }
        let accepted = secrets.iter().map(AcceptedSecret::new).collect::<Result<_, _>>()?;
        Ok(Self { accepted, is_required, ..Self::default() })
    }

    /// A cluster without a secret. `is_required` lets in only nodes that are known by their certificates.
    pub fn none(is_required: bool) -> Self {
        Self { is_required, ..Self::default() }
    }

    /// Also encrypts connections with nodes that can do the same. `is_required` refuses the others, and those
    /// that don't prove who they are: nobody would know who reads what was encrypted for them.
    #[must_use]
    pub fn encrypted(self, tls: Arc<LinkTls>, is_required: bool) -> Self {
        let encryption = Some(Encryption { tls, is_required });
        Self { is_required: self.is_required || is_required, encryption, ..self }
    }

    /// Also takes those for nodes whose certificates name one of these, without a secret.
    #[must_use]
    pub fn known_as(self, nodes: Vec<Principal>) -> Self {
        Self { nodes, ..self }
    }

    /// Whether no node is let in, because there is nothing that it could prove.
    pub fn is_nobody(&self) -> bool {
        self.is_required && !self.is_set()
    }

    /// Whether it was made of these secrets.
    pub fn is_made_of(&self, secrets: &[Secret]) -> bool {
        self.accepted.iter().map(|accepted| &accepted.secret).eq(secrets)
    }

    /// A key that all nodes with this secret have, and nobody else: another one for each purpose. `None` without a
    /// secret. While the secret is changed, nodes may differ for a while.
    pub fn key_for(&self, purpose: &str) -> Option<[u8; 32]> {
        self.accepted.first().map(|accepted| accepted.secret.key_for(purpose))
    }

    /// Whether nodes without proof are refused.
    pub(crate) fn is_required(&self) -> bool {
        self.is_required
    }

    /// Whether there is a secret that others can prove to know.
    pub(crate) fn has_secret(&self) -> bool {
        !self.accepted.is_empty()
    }

    /// Whether others can prove in any way that they are nodes.
    pub(crate) fn is_set(&self) -> bool {
        self.has_secret() || !self.nodes.is_empty()
    }

    /// Whether certificates are all by which others can prove it.
    pub(crate) fn wants_certificates(&self) -> bool {
        !self.nodes.is_empty() && !self.has_secret()
    }

    /// What connections are encrypted with, if they are.
    pub(crate) fn tls(&self) -> Option<&LinkTls> {
        self.encryption.as_ref().map(|encryption| &*encryption.tls)
    }

    /// Whether the other side has shown the certificate of a node.
    ///
    /// # Errors
    /// Why it has not, in words that follow "the other side".
    pub(crate) fn check(&self, socket: &LinkSocket) -> Result<(), String> {
        let Some(tls) = self.tls() else { return Err("presented no certificate".to_owned()) };
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        let now_ms = i64::try_from(now.as_millis()).unwrap_or(i64::MAX);
        let principal = tls.principal(socket.certificates(), now_ms)?;
        if self.nodes.contains(&principal) {
            return Ok(());
        }
        Err(format!("presented the certificate of {principal}, which is not in cluster.principals"))
    }

    /// Whether nodes that don't encrypt are refused.
    pub(crate) fn is_encryption_required(&self) -> bool {
        self.encryption.as_ref().is_some_and(|encryption| encryption.is_required)
    }

    /// What the proofs say of a connection that is not encrypted.
    pub(crate) fn unencrypted(&self) -> Binding {
        if self.encryption.is_some() { Binding::Possible } else { Binding::Unsupported }
    }

    /// Begins the dialler's side, for its greeting.
    pub(crate) fn dial(&self, greeting: &Greeting, binding: Binding) -> (Dialler, AuthClaim) {
        let user = user_of(greeting);
        let begin = |secret| SaslClient::with_bound_password(MECHANISM, &user, secret, binding).ok();
        let first = self.accepted.first().map(|accepted| &accepted.secret);
        let conversations = std::iter::repeat_n(first, SECRETS_MAX).flatten().filter_map(begin);
        let (clients, first_messages) = conversations.unzip();
        let encryption = match binding {
            Binding::Possible if self.is_encryption_required() => EncryptionOffer::Required,
            Binding::Possible => EncryptionOffer::Possible,
            Binding::Unsupported | Binding::Session(_) => EncryptionOffer::None,
        };
        (Dialler(clients), AuthClaim { wants_proof: self.is_required, first_messages, encryption })
    }

    /// Begins the acceptor's side. Gives what to answer, or `None` if one of the two has no secret.
    pub(crate) fn accept(&self, greeting: &Greeting, binding: Binding) -> Option<(Acceptor, Vec<Vec<u8>>)> {
        let user = user_of(greeting);
        let begin = |accepted: &AcceptedSecret| {
            let expected = ExpectedCredential { user: user.clone(), credential: accepted.credential.clone() };
            (SaslServer::new(Mechanism::Scram(MECHANISM)).bound(binding), expected)
        };
        let mut acceptor = Acceptor(self.accepted.iter().map(begin).collect());
        let challenges = acceptor.step(&greeting.claim.first_messages, |step| match step {
            Step::Challenge(challenge) => Some(challenge),
            Step::Done(_) => None,
        });
        (!challenges.is_empty()).then_some((acceptor, challenges))
    }
}

/// The name that SCRAM wants, which both proofs are about. It says who dials whom, so that what is said to
/// one node can't be passed on to another.
fn user_of(greeting: &Greeting) -> String {
    let node = greeting.hello.node_id;
    match greeting.expected {
        Some(expected) => format!("node {node} to node {expected}"),
        None => format!("node {node} to any"),
    }
}

impl AcceptedSecret {
    fn new(secret: &Secret) -> Result<Self, UnusableSecret> {
        // This also refuses what could not be used for dialling.
        SaslClient::with_password(Mechanism::Scram(MECHANISM), "node", secret).map_err(|_| UnusableSecret)?;
        let credential = credential_of(secret.expose(), MECHANISM, DEFAULT_ITERATIONS, &random_salt())
            .map_err(|_| UnusableSecret)?;
        Ok(Self { secret: secret.clone(), credential })
    }
}

/// The only one who can prove anything in a conversation.
struct ExpectedCredential {
    user: String,
    credential: ScramCredential,
}

impl Credentials for ExpectedCredential {
    fn credential(&self, user: &str, mechanism: ScramMechanism) -> Option<ScramCredential> {
        (user == self.user && mechanism == MECHANISM).then(|| self.credential.clone())
    }
}

/// The dialler's side of the conversations. A message that is missing or wrong ends its conversation; the
/// others go on.
pub(crate) struct Dialler(Vec<SaslClient>);

impl Dialler {
    /// Proves that this node knows the secret. Takes milliseconds, and more if the acceptor wants it.
    pub(crate) fn prove(&mut self, challenges: &[Vec<u8>]) -> Vec<Vec<u8>> {
        let conversations = self.0.iter_mut().zip(challenges);
        conversations
            .map(|(client, challenge)| client.step(challenge).ok().flatten().unwrap_or_default())
            .collect()
    }

    /// Whether the acceptor has proven that it knows the secret.
    pub(crate) fn check(mut self, proofs: &[Vec<u8>]) -> bool {
        self.0.iter_mut().zip(proofs).any(|(client, proof)| client.step(proof) == Ok(None))
    }
}

/// The acceptor's side of the conversations.
pub(crate) struct Acceptor(Vec<(SaslServer, ExpectedCredential)>);

impl Acceptor {
    /// If the dialler has proven that it knows one of the secrets: the proof that this node does.
    pub(crate) fn check(mut self, proofs: &[Vec<u8>]) -> Option<Vec<Vec<u8>>> {
        let responses = self.step(proofs, |step| match step {
            Step::Done(done) => Some(done.answer),
            Step::Challenge(_) => None,
        });
        responses.iter().any(|response| !response.is_empty()).then_some(responses)
    }

    fn step(&mut self, messages: &[Vec<u8>], select: impl Fn(Step) -> Option<Vec<u8>>) -> Vec<Vec<u8>> {
        // The time is only for tokens that expire, and there are none here.
        let mut step = |((server, expected), message): (&mut (SaslServer, ExpectedCredential), &Vec<u8>)| {
            server.step(message, expected, 0).ok().and_then(&select).unwrap_or_default()
        };
        self.0.iter_mut().zip(messages).map(&mut step).collect()
    }
}
