//! Connection flags and helpers shared by the commands that contact a cluster.

mod jaas;

use std::future::Future;
use std::process::ExitCode;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use anyhow::{Context, anyhow, ensure};
use chronik_base::ErrorCode;
use chronik_client::{
    Client, ClientError, ClientOptions, ClientProperties, Login, Security, SecurityFlags, SecuritySettings,
};
use chronik_config::{COMMAND_CONFIG_VARIABLE, PROFILE_VARIABLE};
use clap::Args;

use crate::profile_store::{self, ProfileStore};
use crate::sso_login::{ProfileTokens, StoredLogin};
use crate::{arg_parsers, output};

/// The bootstrap servers used if neither a flag nor the client properties specify any.
pub const DEFAULT_SERVERS: &str = "localhost:9092";

/// The default of `--timeout`.
const DEFAULT_TIMEOUT: Duration = Duration::from_secs(30);

/// How long to wait for a connection to one broker before trying the next.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

/// How long to wait for each of several nodes over HTTP, unless `--timeout` is given.
const NODE_TIMEOUT: Duration = Duration::from_secs(3);

/// Flags that select the cluster and the output format.
#[derive(Args, Default)]
pub struct ConnectArgs {
    /// Bootstrap servers [default: those of the profile or --command-config, otherwise localhost:9092]
    #[arg(long, short, value_name = "HOST:PORT[,...]", global = true)]
    bootstrap_server: Option<String>,
    /// Use the servers and credentials of this profile [default: CHRONIK_PROFILE, or the one that `chronik profile use`
    /// selected, unless -b or --command-config is given]
    #[arg(long, value_name = "NAME", value_parser = profile_store::profile_name, global = true)]
    profile: Option<String>,
    /// Client properties file, as for Kafka's tools: brokers, authentication, TLS. Flags override it
    #[arg(long, value_name = "FILE", env = COMMAND_CONFIG_VARIABLE, global = true)]
    command_config: Option<String>,
    /// Authenticate as this user, with sasl.mechanism from --command-config, otherwise SCRAM-SHA-512
    #[arg(long, value_name = "NAME", requires = "user_password_file", global = true)]
    user: Option<String>,
    /// File whose first line is the user's password
    #[arg(long, value_name = "FILE", requires = "user", global = true)]
    user_password_file: Option<String>,
    /// Use TLS and trust this CA certificate
    #[arg(long, value_name = "FILE", global = true)]
    ca: Option<String>,
    /// Print JSON
    #[arg(long, global = true)]
    pub json: bool,
    /// Request timeout: seconds, or a duration such as 500ms or 2m [default: 30]
    #[arg(long, value_name = "SECONDS", value_parser = arg_parsers::wait, global = true)]
    timeout: Option<Duration>,
    /// The command runs as one of Kafka's scripts, and follows its conventions.
    #[arg(skip)]
    pub is_kafka_script: bool,
    /// The file is read once: it may be a pipe, and its warnings must not repeat.
    #[arg(skip)]
    settings: OnceLock<Result<ClientSettings, String>>,
}

/// The flags, combined with the client properties.
pub struct ClientSettings {
    /// The bootstrap servers.
    pub servers: Vec<String>,
    /// The source of `servers`.
    origin: String,
    /// The profile that the properties come from.
    pub profile: Option<String>,
    client_id: Option<String>,
    timeout: Duration,
    connect_timeout: Duration,
    /// SASL and TLS.
    pub security: SecuritySettings,
    /// The credentials for an external schema registry, or why they are invalid.
    pub registry_login: Result<Option<Login>, String>,
    /// `schema.registry.url`.
    pub registry_url: Option<String>,
    /// `acks`.
    pub acks: Option<String>,
    /// `compression.type`.
    pub compression: Option<String>,
    /// `isolation.level`.
    pub isolation_level: Option<String>,
}

impl ConnectArgs {
    /// Returns the effective settings. The first call warns about each property that has no effect.
    pub fn settings(&self) -> anyhow::Result<&ClientSettings> {
        let settings =
            self.settings.get_or_init(|| self.read_settings().map_err(|error| format!("{error:#}")));
        settings.as_ref().map_err(|error| anyhow!("{error}"))
    }

    /// Returns the settings that a profile has without any flags, and warns about properties that have no effect.
    pub fn settings_of_profile(name: &str, properties: &ClientProperties) -> anyhow::Result<ClientSettings> {
        Self::default().combine(properties, Some(name))
    }

    fn read_settings(&self) -> anyhow::Result<ClientSettings> {
        let Some(name) = self.selected_profile()? else {
            let file = SecurityFlags { command_config: self.command_config.as_deref(), ..Default::default() };
            let mut properties = file.properties()?;
            if self.is_kafka_script {
                properties = jaas::with_jaas_file(properties)?;
            }
            return self.combine(&properties, None);
        };
        let properties = ProfileStore::locate()?.read(&name)?;
        let settings = self.combine(&properties, Some(&name))?;
        let listed = properties.without_protocol(properties.bootstrap_servers()?.unwrap_or_default());
        let own = chronik_base::parse_servers(&listed)?;
        if let Some(other) = settings.servers.iter().find(|server| !own.contains(server)) {
            anyhow::bail!(
                "{other} is not a server of profile {name} ({listed}), and must not get its credentials: omit \
                 --profile or --bootstrap-server, or create a profile for that server"
            );
        }
        Ok(settings)
    }

    /// Returns the profile that applies. A flag overrides the environment, which overrides `chronik profile use`.
    fn selected_profile(&self) -> anyhow::Result<Option<String>> {
        let file = self.command_config.as_deref().filter(|path| !path.is_empty());
        let has_file_flag = file.is_some() && file != std::env::var(COMMAND_CONFIG_VARIABLE).ok().as_deref();
        if has_file_flag {
            ensure!(self.profile.is_none(), "--profile and --command-config both select a cluster: omit one");
        }
        if has_file_flag || self.profile.is_some() || self.bootstrap_server.is_some() {
            return Ok(self.profile.clone());
        }
        match (profile_store::from_environment(), file) {
            (Some(_), Some(_)) => Err(anyhow!(
                "{PROFILE_VARIABLE} and {COMMAND_CONFIG_VARIABLE} both select a cluster: unset one"
            )),
            (None, None) => ProfileStore::locate().map_or(Ok(None), |store| store.current()),
            (name, _) => Ok(name),
        }
    }

    /// Combines the flags with the properties of a profile or of `--command-config`.
    fn combine(
        &self,
        properties: &ClientProperties,
        profile: Option<&str>,
    ) -> anyhow::Result<ClientSettings> {
        let source = profile.map(|name| format!("profile {name}")).or_else(|| self.command_config.clone());
        let flags = SecurityFlags {
            command_config: source.as_deref(),
            user: self.user.as_deref(),
            user_password_file: self.user_password_file.as_deref(),
            ca: self.ca.as_deref(),
        };
        let path = flags.command_config.unwrap_or_default();
        let (servers, origin) = match (self.bootstrap_server.as_deref(), properties.bootstrap_servers()) {
            (Some(servers), _) => (servers, "--bootstrap-server".to_owned()),
            (None, Ok(Some(servers))) if profile.is_some() => (servers, path.to_owned()),
            (None, Ok(Some(servers))) => (servers, format!("bootstrap.servers in {path}")),
            (None, Ok(None)) => (DEFAULT_SERVERS, "the default".to_owned()),
            (None, Err(reason)) => return Err(flags.invalid(reason).into()),
        };
        let servers = &properties.without_protocol(servers);
        let text = |name: &str| properties.get(name).map(str::to_owned);
        let millis = |name: &str| {
            let parse = |value: &str| {
                arg_parsers::positive::<u32>(value)
                    .map_err(|problem| anyhow!("{path}: {name} = {value}: {problem}"))
            };
            properties
                .get(name)
                .map(|value| parse(value).map(|ms| Duration::from_millis(ms.into())))
                .transpose()
        };
        // One timeout covers both a request and its retries.
        let from_file = millis("default.api.timeout.ms")?.max(millis("request.timeout.ms")?);
        let timeout = self.timeout.or(from_file).unwrap_or(DEFAULT_TIMEOUT);
        let mut settings = ClientSettings {
            servers: match chronik_base::parse_servers(servers) {
                Err(error) if self.bootstrap_server.is_none() => anyhow::bail!("{origin}: {error}"),
                servers => servers?,
            },
            origin,
            profile: profile.map(str::to_owned),
            client_id: text("client.id"),
            timeout,
            connect_timeout: timeout
                .min(millis("socket.connection.setup.timeout.ms")?.unwrap_or(CONNECT_TIMEOUT)),
            security: flags.settings_with(properties)?,
            registry_login: properties.registry_login().map_err(|reason| flags.invalid(reason).to_string()),
            registry_url: text("schema.registry.url"),
            acks: text("acks"),
            compression: text("compression.type"),
            isolation_level: text("isolation.level"),
        };
        if let Some(name) = profile.filter(|_| StoredLogin::of(properties).is_some()) {
            settings
                .security
                .login
                .get_or_insert_with(|| Login::with_tokens(Arc::new(ProfileTokens(name.to_owned()))));
        }
        let (named, malformed): (Vec<&str>, Vec<&str>) =
            properties.unused().partition(|name| properties.is_printable_name(name));
        if !malformed.is_empty() {
            output::warning(&format!(
                "{path}: ignoring {} without a property name or value (not shown, in case of a wrapped password): \
                 write each property on one line, as name=value",
                chronik_status::count(malformed.len() as u64, "line", "lines")
            ));
        }
        for name in named {
            let reason = match name.split_once('.') {
                Some(("sasl", _)) if settings.security.login.is_none() => {
                    "security.protocol does not enable SASL"
                }
                Some(("ssl", _)) if settings.security.tls.is_none() => {
                    "security.protocol does not enable TLS"
                }
                _ => "chronik does not use it",
            };
            output::warning(&format!("{path}: ignoring the property {name}: {reason}"));
        }
        Ok(settings)
    }

    /// Connects to the cluster.
    pub async fn connect(&self) -> anyhow::Result<Client> {
        let settings = self.settings()?;
        let options = ClientOptions {
            bootstrap: settings.servers.join(","),
            client_id: settings.client_id.clone().unwrap_or_else(|| ClientOptions::default().client_id),
            connect_timeout: settings.connect_timeout,
            request_timeout: settings.timeout,
            security: self.security()?,
        };
        let connected = Client::connect(options).await;
        match &settings.profile {
            Some(name) => connected.with_context(|| format!("profile {name}")),
            None => Ok(connected?),
        }
    }

    /// Connects for a destructive command, and first prints which cluster it targets.
    pub async fn connect_to_change(&self) -> anyhow::Result<Client> {
        let client = self.connect().await?;
        self.name_cluster(client.metadata(Some(&[]), false).await?.cluster_id.as_deref())?;
        Ok(client)
    }

    /// Prints the cluster that is about to be changed and the source of its address. Standard output is unaffected, so
    /// scripts keep working.
    pub fn name_cluster(&self, id: Option<&str>) -> anyhow::Result<()> {
        let ClientSettings { servers, origin, .. } = self.settings()?;
        let id = id.map(|id| format!(" {id}")).unwrap_or_default();
        output::note(&format!("cluster{id} at {} ({origin})", servers.join(",")));
        Ok(())
    }

    /// Returns the SASL and TLS configuration.
    pub fn security(&self) -> anyhow::Result<Security> {
        Ok(self.settings()?.security.load()?)
    }

    /// Returns the bootstrap servers.
    pub fn servers(&self) -> anyhow::Result<Vec<String>> {
        Ok(self.settings()?.servers.clone())
    }

    /// Returns the request timeout. Invalid settings are reported when connecting.
    pub fn timeout(&self) -> Duration {
        self.settings().map_or(DEFAULT_TIMEOUT, |settings| settings.timeout)
    }

    /// Returns the per-node timeout for HTTP requests to several nodes. An unresponsive node must not delay the others.
    pub fn http_limit(&self) -> Duration {
        self.timeout.unwrap_or_else(|| self.timeout().min(NODE_TIMEOUT))
    }

    /// Returns the timeout of a request that takes up to `usual`, unless `--timeout` is given.
    pub fn long_timeout(&self, usual: Duration) -> Duration {
        self.timeout.unwrap_or_else(|| self.timeout().max(usual))
    }

    /// Returns `--timeout`, if it is given.
    pub fn timeout_flag(&self) -> Option<Duration> {
        self.timeout
    }

    /// Returns the timeout in milliseconds, for use in requests.
    pub fn timeout_ms(&self) -> i32 {
        i32::try_from(self.timeout().as_millis()).unwrap_or(i32::MAX)
    }
}

/// Runs a command to completion, and prints any error on one line.
pub fn run(command: impl Future<Output = anyhow::Result<ExitCode>>) -> ExitCode {
    let outcome = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .context("failed to start the runtime")
        .and_then(|runtime| runtime.block_on(command));
    outcome.unwrap_or_else(|error| {
        output::error(&error_text(&error));
        ExitCode::FAILURE
    })
}

/// Joins an error and its causes, without those that a message already quotes.
pub fn error_text(error: &anyhow::Error) -> String {
    let causes = error.chain().skip(1).map(|cause| format!(": {cause}"));
    causes.fold(error.to_string(), |text, cause| if text.contains(&cause) { text } else { text + &cause })
}

/// Counts rejected operations, and prints one line for each to standard error.
#[derive(Default)]
pub struct RejectionCounter(usize);

impl RejectionCounter {
    /// Returns true if `code` means success. Otherwise prints the error for `what`.
    pub fn check(&mut self, code: i16, message: Option<&str>, what: impl FnOnce() -> String) -> bool {
        match ClientError::check(code, message, what) {
            Ok(()) => true,
            Err(error) => {
                self.note(&error);
                false
            }
        }
    }

    /// Prints and counts a rejection.
    pub fn note(&mut self, error: &ClientError) {
        self.0 += 1;
        output::error(&error.to_string());
    }

    /// Returns true if nothing was rejected.
    pub fn is_empty(&self) -> bool {
        self.0 == 0
    }

    /// Returns a failure exit code if anything was rejected.
    pub fn exit_code(&self) -> ExitCode {
        if self.0 == 0 { ExitCode::SUCCESS } else { ExitCode::FAILURE }
    }
}

/// Returns the name of an error code, or its number if it is unknown.
pub fn error_name(code: i16) -> String {
    ErrorCode::from_code(code).map_or_else(|| format!("error {code}"), |error| error.to_string())
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Parser)]
    struct Command {
        #[command(flatten)]
        cluster: ConnectArgs,
    }

    /// Resolves the settings without connecting.
    fn resolved(properties: &str, flags: &[&str]) -> ConnectArgs {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, properties).unwrap();
        let command = ["chronik", "--command-config", file.path().to_str().unwrap()];
        let args = Command::parse_from([&command, flags].concat()).cluster;
        let _ = args.settings();
        args
    }

    #[test]
    fn a_flag_overrides_the_file_and_the_file_overrides_the_default() {
        let properties = "bootstrap.servers=a:1, b:2\nrequest.timeout.ms=7000\nclient.id=ops";
        let from_file = resolved(properties, &[]);
        assert_eq!(from_file.servers().unwrap(), ["a:1", "b:2"]);
        assert_eq!((from_file.timeout().as_secs(), from_file.http_limit().as_secs()), (7, 3));
        assert_eq!(from_file.settings().unwrap().client_id.as_deref(), Some("ops"));
        let from_flags = resolved(properties, &["--bootstrap-server", "localhost:9092", "--timeout", "9"]);
        assert_eq!(from_flags.servers().unwrap(), ["localhost:9092"]);
        assert_eq!((from_flags.timeout().as_secs(), from_flags.http_limit().as_secs()), (9, 9));
        assert_eq!(resolved("", &[]).servers().unwrap(), ["localhost:9092"]);
    }

    #[test]
    fn a_file_with_unusable_brokers_never_falls_back_to_the_default() {
        for properties in ["bootstrap.server=a:1", "bootstrap.servers=", "bootstrap.servers=a:port"] {
            let error = resolved(properties, &[]).servers().unwrap_err().to_string();
            assert!(error.contains("bootstrap.servers"), "{error}");
            assert_eq!(resolved(properties, &["--bootstrap-server", "c:3"]).servers().unwrap(), ["c:3"]);
        }
    }
}
