//! Mutual inter-broker authentication with the cluster secret. This module does no I/O.
//!
//! During a rotation, a node accepts two secrets. The dialler uses one, and does not know which of the acceptor's it
//! matches. So it starts one SCRAM conversation per possible secret, and one must succeed.

use std::sync::Arc;
use std::time::{SystemTime, UNIX_EPOCH};

use chronik_access::{Principal, ScramCredential, ScramMechanism};
use chronik_auth::{
    Binding, Credentials, DEFAULT_ITERATIONS, LinkTls, Mechanism, SaslClient, SaslServer, SaslStep, Secret,
    credential_of, random_salt,
};

use crate::hello::Greeting;
use crate::link_socket::LinkSocket;
use crate::proof::{AuthClaim, EncryptionOffer, SECRETS_MAX};

const MECHANISM: ScramMechanism = ScramMechanism::Sha512;

/// The shared secret of a cluster, and the authentication and encryption policy for peers. The default has no secret
/// and accepts every peer.
#[derive(Clone, Default)]
pub struct ClusterSecret {
    /// The first is used for dialling. All are accepted.
    accepted: Vec<AcceptedSecret>,
    is_required: bool,
    encryption: Option<Encryption>,
    /// The principals whose certificates authenticate a node without the secret.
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

/// An invalid cluster secret.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("expected one or two cluster secrets, each non-empty and without NUL characters")]
pub struct UnusableSecret;

impl ClusterSecret {
    /// Creates the settings from one or two secrets. The first is used for dialling; a second is only accepted.
    /// `is_required` rejects peers that authenticate with neither. Takes milliseconds.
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

    /// Creates the settings for a cluster without a secret. `is_required` accepts only peers that authenticate by
    /// certificate.
    pub fn none(is_required: bool) -> Self {
        Self { is_required, ..Self::default() }
    }

    /// Enables TLS with peers that support it. `is_required` rejects the others, and also unauthenticated peers,
    /// because encrypting to an unknown party protects nothing.
    #[must_use]
    pub fn encrypted(self, tls: Arc<LinkTls>, is_required: bool) -> Self {
        let encryption = Some(Encryption { tls, is_required });
        Self { is_required: self.is_required || is_required, encryption, ..self }
    }

    /// Also accepts peers whose certificate maps to one of these principals (mTLS), without a secret.
    #[must_use]
    pub fn known_as(self, nodes: Vec<Principal>) -> Self {
        Self { nodes, ..self }
    }

    /// Whether every peer is rejected, because authentication is required but no method is configured.
    pub fn rejects_all_peers(&self) -> bool {
        self.is_required && !self.is_set()
    }

    /// Whether this was created from these secrets.
    pub fn is_made_of(&self, secrets: &[Secret]) -> bool {
        self.accepted.iter().map(|accepted| &accepted.secret).eq(secrets)
    }

    /// Derives a key for `purpose` that only nodes with this secret have. Returns `None` without a secret. During a
    /// rotation, nodes may temporarily derive different keys.
    pub fn key_for(&self, purpose: &str) -> Option<[u8; 32]> {
        self.accepted.first().map(|accepted| accepted.secret.key_for(purpose))
    }

    /// Whether unauthenticated peers are rejected.
    pub(crate) fn is_required(&self) -> bool {
        self.is_required
    }

    /// Whether a secret is configured.
    pub(crate) fn has_secret(&self) -> bool {
        !self.accepted.is_empty()
    }

    /// Whether any authentication method is configured.
    pub(crate) fn is_set(&self) -> bool {
        self.has_secret() || !self.nodes.is_empty()
    }

    /// Whether certificates are the only authentication method.
    pub(crate) fn wants_certificates(&self) -> bool {
        !self.nodes.is_empty() && !self.has_secret()
    }

    /// Returns the TLS configuration, if encryption is enabled.
    pub(crate) fn tls(&self) -> Option<&LinkTls> {
        self.encryption.as_ref().map(|encryption| &*encryption.tls)
    }

    /// Checks that the peer presented a node certificate.
    ///
    /// # Errors
    /// The reason, phrased to follow the peer's name.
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

    /// Whether peers that do not encrypt are rejected.
    pub(crate) fn is_encryption_required(&self) -> bool {
        self.encryption.as_ref().is_some_and(|encryption| encryption.is_required)
    }

    /// Returns the SCRAM channel binding for an unencrypted connection.
    pub(crate) fn unencrypted(&self) -> Binding {
        if self.encryption.is_some() { Binding::Possible } else { Binding::Unsupported }
    }

    /// Starts the dialler's side of the exchange, for its hello.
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

    /// Starts the acceptor's side of the exchange. Returns the challenges, or `None` if either side has no secret.
    pub(crate) fn accept(&self, greeting: &Greeting, binding: Binding) -> Option<(Acceptor, Vec<Vec<u8>>)> {
        let user = user_of(greeting);
        let begin = |accepted: &AcceptedSecret| {
            let expected = ExpectedCredential { user: user.clone(), credential: accepted.credential.clone() };
            (SaslServer::new(Mechanism::Scram(MECHANISM)).bound(binding), expected)
        };
        let mut acceptor = Acceptor(self.accepted.iter().map(begin).collect());
        let challenges = acceptor.step(&greeting.claim.first_messages, |step| match step {
            SaslStep::Challenge(challenge) => Some(challenge),
            SaslStep::Done(_) => None,
        });
        (!challenges.is_empty()).then_some((acceptor, challenges))
    }
}

/// Returns the SCRAM user name, which both proofs cover. It names the dialler and the expected acceptor, so that an
/// exchange cannot be relayed to another node.
fn user_of(greeting: &Greeting) -> String {
    let node = greeting.hello.node_id;
    match greeting.expected {
        Some(expected) => format!("node {node} to node {expected}"),
        None => format!("node {node} to any"),
    }
}

impl AcceptedSecret {
    fn new(secret: &Secret) -> Result<Self, UnusableSecret> {
        // This also rejects secrets that could not be used for dialling.
        SaslClient::with_password(Mechanism::Scram(MECHANISM), "node", secret).map_err(|_| UnusableSecret)?;
        let credential = credential_of(secret.expose(), MECHANISM, DEFAULT_ITERATIONS, &random_salt())
            .map_err(|_| UnusableSecret)?;
        Ok(Self { secret: secret.clone(), credential })
    }
}

/// The only user and credential that a conversation accepts.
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
    /// Computes the client proofs. Takes milliseconds, or longer if the acceptor demands more iterations.
    pub(crate) fn prove(&mut self, challenges: &[Vec<u8>]) -> Vec<Vec<u8>> {
        let conversations = self.0.iter_mut().zip(challenges);
        conversations
            .map(|(client, challenge)| client.step(challenge).ok().flatten().unwrap_or_default())
            .collect()
    }

    /// Verifies the acceptor's proofs.
    pub(crate) fn check(mut self, proofs: &[Vec<u8>]) -> bool {
        self.0.iter_mut().zip(proofs).any(|(client, proof)| client.step(proof) == Ok(None))
    }
}

/// The acceptor's side of the conversations.
pub(crate) struct Acceptor(Vec<(SaslServer, ExpectedCredential)>);

impl Acceptor {
    /// Verifies the dialler's proofs. Returns this node's own proofs if one of the secrets matches.
    pub(crate) fn check(mut self, proofs: &[Vec<u8>]) -> Option<Vec<Vec<u8>>> {
        let responses = self.step(proofs, |step| match step {
            SaslStep::Done(done) => Some(done.reply),
            SaslStep::Challenge(_) => None,
        });
        responses.iter().any(|response| !response.is_empty()).then_some(responses)
    }

    fn step(&mut self, messages: &[Vec<u8>], select: impl Fn(SaslStep) -> Option<Vec<u8>>) -> Vec<Vec<u8>> {
        // The time is only for tokens that expire, and there are none here.
        let mut step = |((server, expected), message): (&mut (SaslServer, ExpectedCredential), &Vec<u8>)| {
            server.step(message, expected, 0).ok().and_then(&select).unwrap_or_default()
        };
        self.0.iter_mut().zip(messages).map(&mut step).collect()
    }
}
