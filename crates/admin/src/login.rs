//! `chronik login` and `chronik logout`: single sign-on with the device flow.

use std::io::ErrorKind;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context, anyhow, bail, ensure};
use chronik_auth::{BearerRules, Secret, unverified_claims};
use chronik_client::{ClientProperties, HttpError, Security, get_json, read_secret};
use chronik_sso::{
    DeviceClient, IDENTITY_PATH, Identity, LOGIN_SETTINGS_PATH, LoginSettings, LoginTokens, OFFLINE_ACCESS,
    Provider, SsoError,
};
use clap::Args;
use serde_json::json;

use crate::connect::{self, ConnectArgs};
use crate::profile_store::{self, ProfileStore, profile_name};
use crate::sso_login::StoredLogin;
use crate::{home, output};

const EXAMPLES: &str = "Examples:
  chronik login -b kafka1:9092 --tls                 creates the profile `default`, and selects it if none is
  chronik login -b kafka1:9092 --ca ca.pem --profile prod
  chronik login                                      logs in again with the current profile";

/// The profile that a first login creates.
const DEFAULT_PROFILE: &str = "default";

/// A node accepts 64 KiB of headers, and more only if they happen to arrive in one read.
const TOKEN_BYTES_MAX: usize = 63 << 10;

const REQUEST_TIMEOUT: Duration = Duration::from_secs(15);

/// Arguments of `chronik login`.
#[derive(Args)]
#[command(after_help = EXAMPLES)]
pub struct LoginArgs {
    /// Bootstrap servers [default: those of the profile, otherwise localhost:9092]
    #[arg(long, short, value_name = "HOST:PORT[,...]")]
    bootstrap_server: Option<String>,
    /// Use TLS for the cluster
    #[arg(long)]
    tls: bool,
    /// Use TLS for the cluster, and trust this CA certificate. The profile stores its path
    #[arg(long, value_name = "FILE")]
    ca: Option<String>,
    /// Trust this CA certificate for the identity provider. The profile stores its path
    #[arg(long, value_name = "FILE")]
    provider_ca: Option<String>,
    /// Read the client's secret from this file, if the identity provider requires one. The profile stores the secret
    #[arg(long, value_name = "FILE")]
    client_secret_file: Option<String>,
    #[command(flatten)]
    common: LogoutArgs,
}

/// Arguments of `chronik logout`.
#[derive(Args)]
pub struct LogoutArgs {
    /// The profile that holds the tokens [default: the current one, otherwise `default`]
    #[arg(long, value_name = "NAME", value_parser = profile_name)]
    profile: Option<String>,
    /// Print JSON
    #[arg(long)]
    json: bool,
}

impl LogoutArgs {
    fn profile(&self, store: &ProfileStore) -> anyhow::Result<String> {
        let name = self.profile.clone().or_else(profile_store::from_environment).or(store.current()?);
        let name = name.as_deref().unwrap_or(DEFAULT_PROFILE);
        profile_name(name).map_err(|problem| anyhow!("profile {name:?}: {problem}"))
    }
}

/// Runs `chronik login`.
pub fn log_in(args: &LoginArgs) -> ExitCode {
    connect::run(async {
        let store = ProfileStore::locate()?;
        let profile = args.common.profile(&store)?;
        let properties = args.properties(&store, &profile)?;
        let connection = ConnectArgs::settings_of_profile(&profile, &properties)?;
        ensure!(
            connection.security.login.is_none() || StoredLogin::of(&properties).is_some(),
            "profile {profile} has other credentials: add --profile with a new name"
        );
        let anonymous = Security::new(connection.security.tls.as_ref(), None)?;
        let (node, settings) = login_settings(&anonymous, &connection.servers).await?;
        let is_local = chronik_sso::secure_url(&format!("http://{node}")).is_ok();
        if connection.security.tls.is_none() && !is_local {
            output::warning("without --tls or --ca, your token can be read on the network");
        }
        let mut login = args.new_login(&settings, &properties)?;
        let tokens = device_flow(&mut login, &settings).await?;
        let id_token = tokens.id_token.clone()?;
        check_claims(&settings, &id_token)?;
        let identity = identity(&anonymous, &node, &id_token).await?;
        login.set_tokens(tokens);
        let _lock = store.lock().await?;
        login.save(&store, &profile, &properties)?;
        if store.current()?.is_none() && args.common.profile.is_none() {
            store.set_current(Some(&profile))?;
        }
        print_identity(args.common.json, &profile, &identity);
        if profile_store::from_environment().or(store.current()?).as_ref() != Some(&profile) {
            output::note(&format!(
                "pass --profile {profile} to other commands, or run `chronik profile use {profile}`"
            ));
        }
        Ok(ExitCode::SUCCESS)
    })
}

/// Runs the device flow, and leaves the scopes that it requested in `login`.
async fn device_flow(login: &mut StoredLogin, settings: &LoginSettings) -> anyhow::Result<LoginTokens> {
    let provider = login.provider().await?;
    let client = &mut login.client;
    let is_offline = settings.offline_access.unwrap_or(provider.offers_offline_access());
    client.scopes.extend(is_offline.then(|| OFFLINE_ACCESS.to_owned()));
    match approval(&provider, client).await {
        // Providers have no common error code for this.
        Err(error)
            if is_offline
                && ["offline", "invalid_scope"]
                    .iter()
                    .any(|word| error.to_string().to_lowercase().contains(word)) =>
        {
            output::note(
                "the provider denies you offline_access, so the login starts again without it; \
                 sso.cli.offline.access = false on the nodes skips the first attempt",
            );
            client.scopes.pop();
            approval(&provider, client).await
        }
        outcome => outcome,
    }
}

/// Shows a code, and waits until the user has approved it.
async fn approval(provider: &Provider, client: &DeviceClient) -> anyhow::Result<LoginTokens> {
    let with_remedy = |error: SsoError| match &error {
        SsoError::Rejected(reason) if reason.contains("client") || reason.contains("scope") => anyhow!(
            "{error}; the nodes' sso.cli.client.id must be a client that may use the device flow and sso.scopes. If \
             it has a secret, pass --client-secret-file"
        ),
        _ => error.into(),
    };
    let pending = provider.begin_device_login(client).await.map_err(with_remedy)?;
    output::note(&format!("open {} in a browser, and confirm the code {}", pending.url, pending.user_code));
    provider.finish_device_login(client, &pending).await.map_err(with_remedy)
}

impl LoginArgs {
    /// Returns a login without tokens. The profile supplies what the flags omit.
    fn new_login(
        &self,
        settings: &LoginSettings,
        properties: &ClientProperties,
    ) -> anyhow::Result<StoredLogin> {
        let stored = StoredLogin::of(properties).unwrap_or_default();
        // A node must not be able to direct a stored secret to another provider.
        let is_same_client = stored.issuer == settings.issuer && stored.client.id == settings.client_id;
        let secret = self.client_secret_file.as_deref().map(read_secret).transpose()?;
        let client = DeviceClient {
            id: settings.client_id.clone(),
            secret: secret.or(stored.client.secret.filter(|_| is_same_client)),
            scopes: settings.scopes.iter().filter(|scope| *scope != OFFLINE_ACCESS).cloned().collect(),
        };
        let ca_file = self.provider_ca.as_deref().map(home::absolute).transpose()?.or(stored.ca_file);
        Ok(StoredLogin::new(&settings.issuer, client, ca_file))
    }

    /// Returns the profile's properties with the flags applied.
    fn properties(&self, store: &ProfileStore, profile: &str) -> anyhow::Result<ClientProperties> {
        let stored =
            store.file(profile).is_ok().then(|| store.read(profile)).transpose()?.unwrap_or_default();
        let mut values: std::collections::BTreeMap<String, String> =
            stored.pairs().map(|(name, value)| (name.to_owned(), value.to_owned())).collect();
        match (stored.bootstrap_servers()?, self.bootstrap_server.as_deref()) {
            (Some(own), Some(given)) => {
                let own_servers = chronik_base::parse_servers(&stored.without_protocol(own))?;
                ensure!(
                    chronik_base::parse_servers(given)?.iter().all(|server| own_servers.contains(server)),
                    "profile {profile} is for {own}: add --profile with a new name"
                );
            }
            (Some(_), None) => {}
            (None, given) => {
                values.insert(
                    "bootstrap.servers".to_owned(),
                    given.unwrap_or(connect::DEFAULT_SERVERS).to_owned(),
                );
            }
        }
        if self.tls || self.ca.is_some() {
            let protocol = values.entry("security.protocol".to_owned()).or_insert("SSL".to_owned());
            *protocol = protocol.to_ascii_uppercase().replace("PLAINTEXT", "SSL");
        }
        if let Some(ca) = &self.ca {
            values.insert("ssl.ca.location".to_owned(), home::absolute(ca)?);
        }
        Ok(ClientProperties::from_pairs(values))
    }
}

/// Returns the first node that responds, and its settings.
async fn login_settings(security: &Security, servers: &[String]) -> anyhow::Result<(String, LoginSettings)> {
    let mut failure = anyhow!("no bootstrap servers");
    for node in servers {
        match get_json(security, node, LOGIN_SETTINGS_PATH, REQUEST_TIMEOUT).await {
            Ok(settings) => return Ok((node.clone(), settings)),
            Err(error) => failure = error.into(),
        }
    }
    match failure.downcast_ref() {
        // The node closed the connection during the TLS handshake.
        Some(HttpError::Unreachable { source, .. }) if source.kind() == ErrorKind::UnexpectedEof => {
            bail!("{failure}; if the node does not use TLS, omit --tls and --ca")
        }
        _ => Err(failure),
    }
}

/// Anticipates the node's check of the user and the groups, whose cause it would only log.
fn check_claims(settings: &LoginSettings, token: &Secret) -> anyhow::Result<()> {
    let rules = BearerRules {
        principal_claim: settings.user_claim.clone(),
        groups_claim: settings.groups_claim.clone(),
        is_sso: true,
        ..BearerRules::default()
    };
    let bytes = token.expose().len();
    ensure!(
        bytes <= TOKEN_BYTES_MAX,
        "the ID token has {bytes} bytes, which is too long for an HTTP header (the limit is {TOKEN_BYTES_MAX}): have \
         the provider send only the groups that ACLs name"
    );
    let claims = unverified_claims(token.expose()).unwrap_or_default();
    rules.identify(&claims).context("the ID token does not fit the nodes' sso.* settings")?;
    Ok(())
}

async fn identity(security: &Security, node: &str, token: &Secret) -> anyhow::Result<Identity> {
    match chronik_client::get_json_with_token(security, token, node, IDENTITY_PATH, REQUEST_TIMEOUT).await {
        Err(HttpError::Refused { status: 401, message, .. }) => {
            bail!("{node} rejected the provider's token, and logged the cause: {message}")
        }
        outcome => Ok(outcome?),
    }
}

fn print_identity(is_json: bool, profile: &str, identity: &Identity) {
    let Identity { principal, token_groups, local_groups } = identity;
    if is_json {
        return output::json(&json!({
            "profile": profile, "principal": principal, "token_groups": token_groups, "local_groups": local_groups,
        }));
    }
    output::line(&output::printable(&format!("logged in as {principal} (profile {profile})")));
    for (kind, groups) in [("groups in the token", token_groups), ("local groups", local_groups)] {
        let names = output::or_dash((!groups.is_empty()).then(|| groups.join(", ")));
        output::line(&output::printable(&format!("  {kind}: {names}")));
    }
}

/// Runs `chronik logout`.
pub fn log_out(args: &LogoutArgs) -> ExitCode {
    connect::run(async {
        let store = ProfileStore::locate()?;
        let profile = args.profile(&store)?;
        store.file(&profile)?;
        let lock = store.lock().await?;
        let properties = store.read(&profile)?;
        let login = StoredLogin::of(&properties).with_context(|| {
            format!("profile {profile} is not from `chronik login`; `chronik profile delete` removes other credentials")
        })?;
        StoredLogin::new(&login.issuer, login.client.clone(), login.ca_file.clone()).save(
            &store,
            &profile,
            &properties,
        )?;
        drop(lock);
        let revocation = async {
            let Some(token) = &login.refresh_token else { return Ok(()) };
            login.provider().await?.revoke(&login.client, token).await
        };
        let revoked = revocation.await;
        if let Err(error) = &revoked {
            output::warning(&format!("the tokens are deleted here, but were not revoked: {error}"));
        }
        match args.json {
            true => {
                output::json(&json!({ "profile": profile, "done": "logged out", "revoked": revoked.is_ok() }))
            }
            false => output::line(&format!("logged out of profile {profile}")),
        }
        Ok(ExitCode::SUCCESS)
    })
}
