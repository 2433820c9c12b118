//! Authentication as clients see it.

use std::sync::Arc;
use std::time::Duration;

use crate::common::{TestBroker, decode_response, joined};
use crate::time_budget::TimeBudget;
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use bytes::Bytes;
use chronik_access::{Operation, Pattern, Permission, RequiredPermission, ResourceKind, ScramMechanism};
use chronik_auth::{
    BearerRules, Bearers, Mechanism, MockCredentials, SaslClient, Secret, random_salt, salted_password,
};
use chronik_base::ErrorCode;
use chronik_broker::{Administrator, ConnectionContext, HttpCredentials, HttpRequester, Outcome};
use chronik_protocol::messages::alter_user_scram_credentials::{
    AlterUserScramCredentialsRequest, ScramCredentialDeletion, ScramCredentialUpsertion,
};
use chronik_protocol::messages::api_versions::ApiVersionsRequest;
use chronik_protocol::messages::create_acls::{AclCreation, CreateAclsRequest};
use chronik_protocol::messages::create_delegation_token::{
    CreatableRenewer, CreateDelegationTokenRequest, CreateDelegationTokenResponse,
};
use chronik_protocol::messages::describe_delegation_token::{
    DelegationTokenOwner, DescribeDelegationTokenRequest,
};
use chronik_protocol::messages::describe_user_scram_credentials::{
    DescribeUserScramCredentialsRequest, ScramUserName,
};
use chronik_protocol::messages::expire_delegation_token::ExpireDelegationTokenRequest;
use chronik_protocol::messages::metadata::MetadataRequest;
use chronik_protocol::messages::renew_delegation_token::RenewDelegationTokenRequest;
use chronik_protocol::messages::sasl_authenticate::{SaslAuthenticateRequest, SaslAuthenticateResponse};
use chronik_protocol::messages::sasl_handshake::SaslHandshakeRequest;
use chronik_protocol::{Str, request_frame};
use chronik_quorum::QuorumMode;
use tempfile::TempDir;

const SHA_256: Mechanism = Mechanism::Scram(ScramMechanism::Sha256);
const SHA_512: Mechanism = Mechanism::Scram(ScramMechanism::Sha512);

struct World {
    broker: TestBroker,
    _folder: TempDir,
}

fn connection() -> Arc<ConnectionContext> {
    let (peer, local) = ("10.0.0.7:50000".parse().unwrap(), "127.0.0.1:9092".parse().unwrap());
    Arc::new(ConnectionContext::new(peer, local))
}

impl World {
    async fn new(more: &[(&str, &str)]) -> Self {
        let folder = tempfile::tempdir().unwrap();
        let settings = [
            ("sasl.enabled.mechanisms", "SCRAM-SHA-256,SCRAM-SHA-512,PLAIN"),
            ("connection.failed.authentication.delay.ms", "1"),
        ];
        let administrator =
            Administrator::with_password(&Secret::from("admin-secret"), &MockCredentials::default()).unwrap();
        let settings = [&settings, more].concat();
        let known = Some(administrator);
        let broker =
            TestBroker::start_with(folder.path(), &settings, |options| options.administrator = known).await;
        Self { broker, _folder: folder }
    }

    /// Runs a SASL exchange and returns the client's result for the last response.
    async fn authenticate(
        &self,
        by: &Arc<ConnectionContext>,
        mechanism: Mechanism,
        user: &str,
        password: &str,
    ) -> Result<SaslAuthenticateResponse, ErrorCode> {
        self.choose(by, mechanism).await?;
        self.talk(by, SaslClient::with_password(mechanism, user, &Secret::from(password)).unwrap()).await
    }

    async fn choose(&self, by: &Arc<ConnectionContext>, mechanism: Mechanism) -> Result<(), ErrorCode> {
        let handshake = SaslHandshakeRequest { mechanism: Str::from(mechanism.name()) };
        match self.broker.send_on(by, 1, &handshake).await.error_code {
            0 => Ok(()),
            error => Err(ErrorCode::from_code(error).unwrap()),
        }
    }

    async fn talk(
        &self,
        by: &Arc<ConnectionContext>,
        (mut client, mut message): (SaslClient, Vec<u8>),
    ) -> Result<SaslAuthenticateResponse, ErrorCode> {
        loop {
            let request = SaslAuthenticateRequest { auth_bytes: message.into() };
            let response = self.broker.send_on(by, 2, &request).await;
            if response.error_code != 0 {
                return Err(ErrorCode::from_code(response.error_code).unwrap());
            }
            match client.step(&response.auth_bytes).unwrap() {
                Some(next) => message = next,
                None => return Ok(response),
            }
        }
    }

    async fn admin(&self) -> Arc<ConnectionContext> {
        let admin = connection();
        self.authenticate(&admin, SHA_512, "admin", "admin-secret").await.unwrap();
        admin
    }

    async fn set_password(&self, user: &str, mechanism: ScramMechanism, password: &str) -> ErrorCode {
        let salt = random_salt();
        let salted = salted_password(password, mechanism, 4096, &salt).unwrap();
        let upsertion = ScramCredentialUpsertion {
            name: Str::from(user),
            mechanism: mechanism.code(),
            iterations: 4096,
            salt: salt.into(),
            salted_password: Bytes::copy_from_slice(salted.expose()),
        };
        let request = AlterUserScramCredentialsRequest { upsertions: vec![upsertion], deletions: Vec::new() };
        let response = self.broker.send_on(&self.admin().await, 0, &request).await;
        ErrorCode::from_code(response.results[0].error_code).unwrap()
    }

    /// Returns why a Metadata request closes the connection, or `None` if it gets a response.
    fn closed(&self, by: &Arc<ConnectionContext>) -> Option<&'static str> {
        let frame = joined(&request_frame(12, 7, None, &MetadataRequest::default())).split_off(4);
        match self.broker.broker.connect(by.clone()).handle(frame) {
            Outcome::Close(reason) => Some(reason.kind),
            _ => None,
        }
    }
}

#[tokio::test]
async fn no_client_is_served_before_authenticating() {
    let world = World::new(&[("security", "required")]).await;
    let client = connection();
    assert_eq!(world.closed(&client), Some("authentication required"));
    assert_eq!(world.broker.send_on(&client, 0, &ApiVersionsRequest::default()).await.error_code, 0);
    for mechanism in [SHA_256, SHA_512, Mechanism::Plain] {
        let client = connection();
        world.authenticate(&client, mechanism, "admin", "admin-secret").await.unwrap();
        assert_eq!(world.closed(&client), None, "{mechanism}");
        assert_eq!(client.principal().to_string(), "User:admin");
    }
    for (user, password) in [("admin", "wrong"), ("unknown", "admin-secret")] {
        for mechanism in [SHA_256, Mechanism::Plain] {
            let client = connection();
            let refused = world.authenticate(&client, mechanism, user, password).await;
            assert_eq!(refused, Err(ErrorCode::SaslAuthenticationFailed));
            assert_eq!(world.closed(&client), Some("authentication required"));
        }
    }
    let unknown = world.authenticate(&connection(), Mechanism::OauthBearer, "a", "b").await;
    assert_eq!(unknown, Err(ErrorCode::UnsupportedSaslMechanism));
    world.broker.stop().await;
}

#[tokio::test]
async fn users_are_created_changed_and_removed() {
    let world = World::new(&[("security", "required")]).await;
    assert_eq!(world.set_password("alice", ScramMechanism::Sha256, "one").await, ErrorCode::None);
    let alice = connection();
    world.authenticate(&alice, SHA_256, "alice", "one").await.unwrap();
    assert!(
        world.authenticate(&connection(), SHA_512, "alice", "one").await.is_err(),
        "only set for SHA-256"
    );
    assert_eq!(world.set_password("alice", ScramMechanism::Sha256, "two").await, ErrorCode::None);
    assert!(world.authenticate(&connection(), SHA_256, "alice", "one").await.is_err());
    world.authenticate(&connection(), Mechanism::Plain, "alice", "two").await.unwrap();

    let admin = world.admin().await;
    let named = |name| ScramUserName { name: Str::from_static(name) };
    let requested = DescribeUserScramCredentialsRequest { users: Some(vec![named("alice"), named("bob")]) };
    let described = world.broker.send_on(&admin, 0, &requested).await.results;
    assert_eq!(described[0].credential_infos[0].iterations, 4096);
    assert_eq!(described[1].error_code, ErrorCode::ResourceNotFound.code());
    let all = DescribeUserScramCredentialsRequest { users: None };
    assert_eq!(world.broker.send_on(&admin, 0, &all).await.results.len(), 1);

    let deletion = ScramCredentialDeletion { name: Str::from_static("alice"), mechanism: 1 };
    let request = AlterUserScramCredentialsRequest { deletions: vec![deletion], upsertions: Vec::new() };
    let refused = world.broker.send_on(&alice, 0, &request).await.results;
    assert_eq!(refused[0].error_code, ErrorCode::ClusterAuthorizationFailed.code());
    assert_eq!(world.broker.send_on(&admin, 0, &request).await.results[0].error_code, 0);
    assert!(world.authenticate(&connection(), SHA_256, "alice", "two").await.is_err());
    let again = world.broker.send_on(&admin, 0, &request).await.results;
    assert_eq!(again[0].error_code, ErrorCode::ResourceNotFound.code());
    world.broker.stop().await;
}

#[tokio::test]
async fn a_session_expires_unless_the_same_user_reauthenticates() {
    let world = World::new(&[("security", "required"), ("connections.max.reauth.ms", "300")]).await;
    assert_eq!(world.set_password("alice", ScramMechanism::Sha512, "one").await, ErrorCode::None);
    let client = world.admin().await;
    let other = world.admin().await;
    tokio::time::sleep(Duration::from_millis(200)).await;
    let response = world.authenticate(&client, SHA_512, "admin", "admin-secret").await.unwrap();
    assert!((1..=300).contains(&response.session_lifetime_ms), "{}", response.session_lifetime_ms);
    tokio::time::sleep(Duration::from_millis(150)).await;
    assert_eq!(world.closed(&client), None);
    assert_eq!(world.closed(&other), Some("SASL session expired"));
    assert!(world.authenticate(&client, SHA_512, "alice", "one").await.is_err(), "another user");
    assert_eq!(client.principal().to_string(), "User:admin");
    world.broker.stop().await;
}

#[tokio::test]
async fn sasl_authentication_drops_the_permissions_of_the_certificate() {
    let world = World::new(&[("security", "required")]).await;
    assert_eq!(world.set_password("alice", ScramMechanism::Sha256, "one").await, ErrorCode::None);
    let client = crate::common::connection("admin");
    let all = DescribeUserScramCredentialsRequest { users: None };
    assert_eq!(world.broker.send_on(&client, 0, &all).await.error_code, 0);
    world.authenticate(&client, SHA_256, "alice", "one").await.unwrap();
    assert_eq!(client.principal().to_string(), "User:alice");
    let refused = ErrorCode::ClusterAuthorizationFailed.code();
    assert_eq!(world.broker.send_on(&client, 0, &all).await.error_code, refused);
    world.broker.stop().await;
}

#[tokio::test]
async fn old_clients_send_bare_messages() {
    let world = World::new(&[("security", "required")]).await;
    let client = connection();
    let handshake = SaslHandshakeRequest { mechanism: Str::from_static("PLAIN") };
    assert_eq!(world.broker.send_on(&client, 0, &handshake).await.error_code, 0);
    let message = Bytes::from_static(b"\0admin\0admin-secret");
    let Outcome::Deferred(response) = world.broker.broker.connect(client.clone()).handle(message) else {
        panic!("no response")
    };
    let Outcome::Ready(response) = response.await else { panic!("no response") };
    assert_eq!(joined(&response.chunks), [0, 0, 0, 0][..]);
    assert_eq!(world.closed(&client), None);
    world.broker.stop().await;
}

/// Otherwise one client could have thousands of passwords checked at once. And a client that ran a token and a password
/// exchange concurrently would count as the token's owner, authenticated by password.
#[tokio::test]
async fn no_other_request_is_processed_during_authentication() {
    let world = World::new(&[("security", "required")]).await;
    let client = connection();
    world.choose(&client, Mechanism::Plain).await.unwrap();
    let request = SaslAuthenticateRequest { auth_bytes: Bytes::from_static(b"\0admin\0admin-secret") };
    let Outcome::Deferred(response) = world.broker.handle(&client, None, 2, &request) else {
        panic!("the next request is taken at once")
    };
    let Outcome::Ready(response) = response.await else { panic!("no response") };
    assert_eq!(decode_response::<SaslAuthenticateRequest>(2, &response).error_code, 0);
    assert_eq!(world.closed(&client), None);
    world.broker.stop().await;
}

#[tokio::test]
async fn a_token_is_not_refused_before_there_are_keys_to_check_it_with() {
    let (folder, bearers) = (tempfile::tempdir().unwrap(), Arc::new(Bearers::new(BearerRules::default())));
    let settings = [("security", "required"), ("sasl.enabled.mechanisms", "OAUTHBEARER")];
    let known = bearers.clone();
    let broker =
        TestBroker::start_with(folder.path(), &settings, |options| options.bearers = Some(known)).await;
    let world = World { broker, _folder: folder };
    let client = connection();
    world.choose(&client, Mechanism::OauthBearer).await.unwrap();
    let token = format!("{}.e30.AAAA", BASE64_STANDARD.encode(r#"{"alg":"RS256"}"#));
    let (_, message) = SaslClient::with_bearer_token(&Secret::from(token)).unwrap();
    let request = SaslAuthenticateRequest { auth_bytes: message.into() };
    let mut response = Box::pin(world.broker.send_on(&client, 2, &request));
    assert!(tokio::time::timeout(Duration::from_millis(200), response.as_mut()).await.is_err());
    let modulus = "_".repeat(344);
    bearers.set_keys(&format!(r#"{{"keys":[{{"kty":"RSA","n":"{modulus}","e":"AQAB"}}]}}"#), 0).unwrap();
    assert_eq!(response.await.auth_bytes, br#"{"status":"invalid_token"}"#[..]);
    world.broker.stop().await;
}

#[tokio::test]
async fn a_password_over_http_is_not_refused_before_the_users_are_known() {
    let folder = tempfile::tempdir().unwrap();
    let settings = [("security", "required"), ("connection.failed.authentication.delay.ms", "1")];
    // The nodes that know the users are unreachable.
    let broker = TestBroker::start_with(folder.path(), &settings, |options| {
        options.membership.mode = QuorumMode::Observer { sources: vec![2] };
        options.administrator = Some(
            Administrator::with_password(&Secret::from("admin-secret"), &MockCredentials::default()).unwrap(),
        );
    })
    .await;
    let enter = |user: &str, password: &str, seconds: u64| {
        let proof = Some(HttpCredentials::Password(user.to_owned(), Secret::from(password)));
        let requester =
            HttpRequester { path: "/", peer: [10, 0, 0, 7].into(), listener: None, certified: None, proof };
        tokio::time::timeout(
            Duration::from_secs(seconds),
            broker.broker.admit_http(requester, RequiredPermission::Entry),
        )
    };
    assert!(enter("alice", "one", 1).await.is_err(), "the response came before the users were loaded");
    assert!(enter("admin", "admin-secret", 30).await.unwrap().is_ok());
    broker.stop().await;
}

#[tokio::test]
async fn mixed_mode_serves_authenticated_and_anonymous_clients() {
    let world = World::new(&[("security", "mixed")]).await;
    let (anonymous, alice) = (connection(), connection());
    assert_eq!(world.closed(&anonymous), None);
    assert_eq!(world.set_password("alice", ScramMechanism::Sha256, "one").await, ErrorCode::None);
    world.authenticate(&alice, SHA_256, "alice", "one").await.unwrap();
    let all = DescribeUserScramCredentialsRequest { users: None };
    let refused = ErrorCode::ClusterAuthorizationFailed.code();
    assert_eq!(world.broker.send_on(&alice, 0, &all).await.error_code, refused);
    assert_eq!(world.broker.send_on(&anonymous, 0, &all).await.error_code, 0);
    world.broker.stop().await;

    let folder = tempfile::tempdir().unwrap();
    let open = TestBroker::start(folder.path(), &[]).await;
    let handshake = SaslHandshakeRequest { mechanism: Str::from_static("PLAIN") };
    assert_eq!(open.send(1, &handshake).await.error_code, ErrorCode::IllegalSaslState.code());
    open.stop().await;
}

/// Requests a token on this connection.
async fn make_token(
    world: &World,
    by: &Arc<ConnectionContext>,
    owner: Option<&str>,
    max_lifetime_ms: i64,
) -> CreateDelegationTokenResponse {
    let renewer = CreatableRenewer { principal_type: "User".into(), principal_name: "bob".into() };
    let request = CreateDelegationTokenRequest {
        owner_principal_type: owner.map(|_| Str::from_static("User")),
        owner_principal_name: owner.map(Str::from),
        renewers: vec![renewer],
        max_lifetime_ms,
    };
    world.broker.send_on(by, 3, &request).await
}

#[tokio::test]
async fn a_token_authenticates_its_owner_until_it_expires() {
    let world = World::new(&[("security", "required"), ("delegation.token.secret.key", "key")]).await;
    assert_eq!(world.set_password("alice", ScramMechanism::Sha512, "one").await, ErrorCode::None);
    assert_eq!(world.set_password("bob", ScramMechanism::Sha512, "two").await, ErrorCode::None);
    let (alice, bob) = (connection(), connection());
    world.authenticate(&alice, SHA_512, "alice", "one").await.unwrap();
    world.authenticate(&bob, SHA_512, "bob", "two").await.unwrap();
    let token = make_token(&world, &alice, None, 60_000).await;
    assert_eq!((token.error_code, &*token.principal_name, token.hmac.len()), (0, "alice", 64));
    assert_eq!(token.max_timestamp_ms - token.issue_timestamp_ms, 60_000);

    let by_token = connection();
    let password = Secret::from(BASE64_STANDARD.encode(&token.hmac));
    let authenticate = async |by: &Arc<ConnectionContext>, mechanism: ScramMechanism| {
        let client = SaslClient::with_delegation_token(mechanism, &token.token_id, &password).unwrap();
        world.choose(by, Mechanism::Scram(mechanism)).await?;
        world.talk(by, client).await
    };
    let response = authenticate(&by_token, ScramMechanism::Sha256).await.unwrap();
    assert!((1..=60_000).contains(&response.session_lifetime_ms), "{}", response.session_lifetime_ms);
    assert_eq!(by_token.principal().to_string(), "User:alice");
    let code = |error: ErrorCode| error.code();
    let refused = make_token(&world, &by_token, None, -1).await.error_code;
    assert_eq!(refused, code(ErrorCode::DelegationTokenRequestNotAllowed));
    assert!(world.authenticate(&connection(), SHA_512, &token.token_id, password.expose()).await.is_err());

    // Bob may renew and describe it, but cannot create one for Alice.
    let refused = make_token(&world, &bob, Some("alice"), -1).await.error_code;
    assert_eq!(refused, code(ErrorCode::DelegationTokenAuthorizationFailed));
    assert_eq!(make_token(&world, &world.admin().await, Some("alice"), -1).await.error_code, 0);
    let all = DescribeDelegationTokenRequest { owners: None };
    for (requester, seen) in [(&alice, 2), (&bob, 2), (&world.admin().await, 2)] {
        let listed = world.broker.send_on(requester, 3, &all).await;
        assert_eq!((listed.error_code, listed.tokens.len()), (0, seen));
        assert!(listed.tokens.iter().any(|one| one.hmac == token.hmac));
    }
    // Tokens are also found by their renewers.
    for (name, found) in [("alice", 2), ("bob", 2), ("carol", 0)] {
        let owner = DelegationTokenOwner { principal_type: "User".into(), principal_name: name.into() };
        let named = DescribeDelegationTokenRequest { owners: Some(vec![owner]) };
        assert_eq!(world.broker.send_on(&bob, 3, &named).await.tokens.len(), found, "{name}");
    }
    let renew = RenewDelegationTokenRequest { hmac: token.hmac.clone(), renew_period_ms: 1_000_000 };
    let renewed = world.broker.send_on(&bob, 2, &renew).await;
    assert_eq!((renewed.error_code, renewed.expiry_timestamp_ms), (0, token.max_timestamp_ms));
    let expire = ExpireDelegationTokenRequest { hmac: token.hmac.clone(), expiry_time_period_ms: -1 };
    let refused = world.broker.send_on(&world.admin().await, 2, &expire).await.error_code;
    assert_eq!(refused, code(ErrorCode::DelegationTokenOwnerMismatch));
    assert_eq!(world.broker.send_on(&alice, 2, &expire).await.error_code, 0);
    assert!(authenticate(&connection(), ScramMechanism::Sha256).await.is_err(), "it has ended");
    let gone = world.broker.send_on(&bob, 2, &renew).await.error_code;
    assert_eq!(gone, code(ErrorCode::DelegationTokenNotFound));
    world.broker.stop().await;
}

/// Comparing each owner with every principal of every token would take minutes.
#[tokio::test]
async fn tokens_of_many_owners_are_looked_up() {
    let world = World::new(&[("security", "required"), ("delegation.token.secret.key", "key")]).await;
    assert_eq!(world.set_password("alice", ScramMechanism::Sha512, "one").await, ErrorCode::None);
    let alice = connection();
    world.authenticate(&alice, SHA_512, "alice", "one").await.unwrap();
    let renewer = |number: usize| CreatableRenewer {
        principal_type: "User".into(),
        principal_name: format!("renewer-{number}").into(),
    };
    let make = CreateDelegationTokenRequest {
        renewers: (0..1_000).map(renewer).collect(),
        max_lifetime_ms: -1,
        ..Default::default()
    };
    for _ in 0..50 {
        assert_eq!(world.broker.send_on(&alice, 3, &make).await.error_code, 0);
    }
    let owner =
        |name: String| DelegationTokenOwner { principal_type: "User".into(), principal_name: name.into() };
    let mut owners: Vec<_> = (0..500_000).map(|number| owner(format!("unknown-{number}"))).collect();
    let budget = TimeBudget::start();
    for found in [0, 50] {
        let named = DescribeDelegationTokenRequest { owners: Some(owners.clone()) };
        assert_eq!(world.broker.send_on(&alice, 3, &named).await.tokens.len(), found);
        owners.push(owner("renewer-999".to_owned()));
    }
    budget.check();
    world.broker.stop().await;
}

/// All nodes keep tokens in memory, and any authenticated user may create them.
#[tokio::test]
async fn the_names_in_tokens_have_a_limit() {
    let world = World::new(&[("security", "required"), ("delegation.token.secret.key", "key")]).await;
    assert_eq!(world.set_password("alice", ScramMechanism::Sha512, "one").await, ErrorCode::None);
    let alice = connection();
    world.authenticate(&alice, SHA_512, "alice", "one").await.unwrap();
    let name = Str::from("x".repeat(30_000));
    let make = async |renewers: usize| {
        let renewer = CreatableRenewer { principal_type: "User".into(), principal_name: name.clone() };
        let renewers = vec![renewer; renewers];
        let request = CreateDelegationTokenRequest { renewers, max_lifetime_ms: -1, ..Default::default() };
        world.broker.send_on(&alice, 3, &request).await.error_code
    };
    let refused = ErrorCode::PolicyViolation.code();
    assert_eq!([make(600).await, make(300).await, make(300).await, make(1).await], [refused, 0, refused, 0]);
    world.broker.stop().await;
}

#[tokio::test]
async fn without_a_key_there_are_no_tokens() {
    let world = World::new(&[("security", "mixed")]).await;
    let disabled = ErrorCode::DelegationTokenAuthDisabled.code();
    assert_eq!(make_token(&world, &world.admin().await, None, -1).await.error_code, disabled);
    let not_allowed = ErrorCode::DelegationTokenRequestNotAllowed.code();
    assert_eq!(make_token(&world, &connection(), None, -1).await.error_code, not_allowed);
    world.broker.stop().await;
}

#[tokio::test]
async fn a_password_that_the_password_file_would_override_is_rejected() {
    let world = World::new(&[("security", "required")]).await;
    let error = world.set_password("admin", ScramMechanism::Sha512, "new").await;
    assert_eq!(error, ErrorCode::UnacceptableCredential);
    let all = DescribeUserScramCredentialsRequest { users: None };
    assert!(world.broker.send_on(&world.admin().await, 0, &all).await.results.is_empty());
    world.broker.stop().await;
}

#[tokio::test]
async fn a_jwt_does_not_authenticate_a_built_in_principal() {
    let provider: serde_json::Value = serde_json::from_str(include_str!("identity_provider.json")).unwrap();
    for (has_password_file, super_users, accepted) in [
        (true, "User:ops", &["alice"][..]),
        (true, "User:admin", &["alice", "admin"]),
        (false, "User:ops", &["alice", "admin"]),
    ] {
        let (folder, bearers) = (tempfile::tempdir().unwrap(), Bearers::new(BearerRules::default()));
        bearers.set_keys(&provider["jwks"].to_string(), 0).unwrap();
        let settings = [
            ("security", "required"),
            ("sasl.enabled.mechanisms", "OAUTHBEARER"),
            ("super.users", super_users),
        ];
        let broker = TestBroker::start_with(folder.path(), &settings, |options| {
            options.bearers = Some(Arc::new(bearers));
            options.administrator = has_password_file.then(|| {
                Administrator::with_password(&Secret::from("secret"), &MockCredentials::default()).unwrap()
            });
        })
        .await;
        let world = World { broker, _folder: folder };
        for subject in ["alice", "admin", "ANONYMOUS"] {
            let token = Secret::from(provider["tokens"][subject].as_str().unwrap());
            let client = connection();
            world.choose(&client, Mechanism::OauthBearer).await.unwrap();
            let sasl = world.talk(&client, SaslClient::with_bearer_token(&token).unwrap()).await;
            let proof = Some(HttpCredentials::Token(token));
            let requester = HttpRequester {
                path: "/",
                peer: [10, 0, 0, 7].into(),
                listener: None,
                certified: None,
                proof,
            };
            let http = world.broker.broker.admit_http(requester, RequiredPermission::Entry).await;
            assert_eq!(
                [sasl.is_ok(), world.closed(&client).is_none(), http.is_ok()],
                [accepted.contains(&subject); 3],
                "{subject} {has_password_file} {super_users}"
            );
        }
        world.broker.stop().await;
    }
}

#[tokio::test]
async fn reauthentication_renews_the_groups_and_a_delegation_token_cannot_drop_them() {
    let provider: serde_json::Value = serde_json::from_str(include_str!("group_tokens.json")).unwrap();
    let bearers =
        Bearers::new(BearerRules { groups_claim: Some("groups".to_owned()), ..BearerRules::default() });
    bearers.set_keys(&provider["jwks"].to_string(), 0).unwrap();
    let settings = [
        ("security", "required"),
        ("sasl.enabled.mechanisms", "OAUTHBEARER"),
        ("delegation.token.secret.key", "key"),
        ("super.users", "User:ops;Group:staff"),
    ];
    let folder = tempfile::tempdir().unwrap();
    let broker =
        TestBroker::start_with(folder.path(), &settings, |options| options.bearers = Some(Arc::new(bearers)))
            .await;
    let world = World { broker, _folder: folder };
    let creations = [("Group:staff", Permission::Allow), ("Group:suspended", Permission::Deny)].map(
        |(principal, permission)| AclCreation {
            resource_type: ResourceKind::Cluster.code(),
            resource_name: Str::from_static(chronik_access::CLUSTER_NAME),
            resource_pattern_type: Pattern::LITERAL,
            principal: Str::from_static(principal),
            host: Str::from_static("*"),
            operation: Operation::Describe.code(),
            permission_type: permission.code(),
        },
    );
    let request = CreateAclsRequest { creations: creations.into() };
    let created = world.broker.send_on(&crate::common::connection("ops"), 3, &request).await;
    assert!(created.results.iter().all(|result| result.error_code == 0));
    let client = connection();
    for (groups, is_allowed) in [("staff", true), ("both", false), ("staff", true), ("none", false)] {
        let token = Secret::from(provider["tokens"][groups].as_str().unwrap());
        world.choose(&client, Mechanism::OauthBearer).await.unwrap();
        world.talk(&client, SaslClient::with_bearer_token(&token).unwrap()).await.unwrap();
        let users =
            world.broker.send_on(&client, 0, &DescribeUserScramCredentialsRequest { users: None }).await;
        assert_eq!(users.error_code == 0, is_allowed, "{groups}");
        let delegated = ErrorCode::from_code(make_token(&world, &client, None, -1).await.error_code).unwrap();
        let expected =
            if groups == "none" { ErrorCode::None } else { ErrorCode::DelegationTokenRequestNotAllowed };
        assert_eq!(delegated, expected, "{groups}");
    }
    world.broker.stop().await;
}

#[tokio::test]
async fn only_the_administrator_creates_delegation_tokens_for_the_administrator() {
    let settings =
        [("security", "required"), ("delegation.token.secret.key", "key"), ("super.users", "User:ops")];
    let ops = crate::common::connection("ops");
    let folder = tempfile::tempdir().unwrap();
    let world = World { broker: TestBroker::start(folder.path(), &settings).await, _folder: folder };
    // Without `admin.password.file`, admin is an ordinary user.
    let earlier = make_token(&world, &ops, Some("admin"), -1).await;
    assert_eq!(earlier.error_code, 0);
    let World { broker, _folder: folder } = world;
    broker.stop().await;

    let administrator =
        Administrator::with_password(&Secret::from("admin-secret"), &MockCredentials::default());
    let broker = TestBroker::start_with(folder.path(), &settings, |options| {
        options.administrator = administrator.ok()
    })
    .await;
    let world = World { broker, _folder: folder };
    let error = make_token(&world, &ops, Some("admin"), -1).await.error_code;
    assert_eq!(error, ErrorCode::DelegationTokenAuthorizationFailed.code());
    let own = make_token(&world, &world.admin().await, None, -1).await;
    let of_alice = make_token(&world, &ops, Some("alice"), -1).await;
    for (token, is_accepted) in [(earlier, false), (own, true), (of_alice, true)] {
        let (client, password) = (connection(), Secret::from(BASE64_STANDARD.encode(&token.hmac)));
        let sasl =
            SaslClient::with_delegation_token(ScramMechanism::Sha256, &token.token_id, &password).unwrap();
        world.choose(&client, SHA_256).await.unwrap();
        assert_eq!(world.talk(&client, sasl).await.is_ok(), is_accepted, "{token:?}");
    }
    world.broker.stop().await;
}
