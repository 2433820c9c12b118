//! `chronik profile create`: turns connection flags into a client properties file.

use std::collections::BTreeMap;

use anyhow::{Context, anyhow, ensure};
use chronik_client::{ClientProperties, SecurityFlags, read_secret};
use clap::Args;

use super::store::{ProfileStore, profile_name};
use crate::connect::ConnectArgs;
use crate::{home, schema, user};

/// Arguments of `chronik profile create`. No environment variable applies: it could hold another cluster's password.
#[derive(Args)]
pub struct CreateProfileArgs {
    /// The profile
    #[arg(value_parser = profile_name)]
    pub name: String,
    /// Bootstrap servers
    #[arg(long, short, value_name = "HOST:PORT[,...]", required_unless_present = "command_config")]
    bootstrap_server: Option<String>,
    /// Copy this client properties file. Flags override it
    #[arg(long, value_name = "FILE")]
    command_config: Option<String>,
    /// Authenticate as this user
    #[arg(long, value_name = "NAME")]
    user: Option<String>,
    /// File whose first line is the user's password [default: prompt for it]
    #[arg(long, value_name = "FILE", requires = "user")]
    user_password_file: Option<String>,
    /// The SASL mechanism [default: that of --command-config, otherwise SCRAM-SHA-512]
    #[arg(long, requires = "user", ignore_case = true, value_parser = ["SCRAM-SHA-512", "SCRAM-SHA-256", "PLAIN"])]
    mechanism: Option<String>,
    /// Use TLS
    #[arg(long)]
    tls: bool,
    /// Use TLS and trust this CA certificate. The profile stores its path
    #[arg(long, value_name = "FILE")]
    ca: Option<String>,
    /// Schema registry URL, if not the cluster's built-in registry
    #[arg(long, value_name = "URL[,...]")]
    schema_registry: Option<String>,
    /// Replace an existing profile; none of its properties are kept
    #[arg(long)]
    replace: bool,
}

type PropertyMap = BTreeMap<String, String>;

/// Validates and stores the profile, without connecting.
pub fn run(store: &ProfileStore, args: &CreateProfileArgs) -> anyhow::Result<()> {
    let name = &args.name;
    ensure!(args.replace || store.file(name).is_err(), "profile {name} exists; add --replace to replace it");
    let mut values = args.properties()?;
    let properties = ClientProperties::from_pairs(values.clone());
    ensure!(
        properties.bootstrap_servers()?.is_some(),
        "--command-config names no servers: add --bootstrap-server"
    );
    let settings = ConnectArgs::settings_of_profile(name, &properties)?;
    settings.security.load()?;
    settings.registry_login.map_err(|problem| anyhow!(problem))?;
    for url in settings.registry_url.iter().flat_map(|urls| urls.split(',')) {
        schema::registry_url(url.trim())
            .map_err(|problem| anyhow!("invalid schema registry URL: {problem}"))?;
    }
    // These have just caused a warning, which every later command would repeat.
    for unused in properties.unused() {
        values.remove(unused);
    }
    let lines: Vec<String> =
        values.iter().map(|(name, value)| format!("{name}={}\n", escaped(value))).collect();
    store.write(name, &lines.concat())
}

impl CreateProfileArgs {
    fn properties(&self) -> anyhow::Result<PropertyMap> {
        let file = SecurityFlags { command_config: self.command_config.as_deref(), ..Default::default() }
            .properties()?;
        let mut values: PropertyMap =
            file.pairs().map(|(name, value)| (name.to_owned(), value.to_owned())).collect();
        if let Some(user) = &self.user {
            values.retain(|name, _| !name.starts_with("sasl."));
            values.extend(self.sasl_properties(user, &file)?);
        }
        if self.ca.is_some() {
            values.retain(|name, _| !name.starts_with("ssl.truststore.") && !name.starts_with("ssl.ca."));
        }
        for (name, value) in [
            ("bootstrap.servers", &self.bootstrap_server),
            ("security.protocol", &Some(self.protocol(&file))),
            ("ssl.ca.location", &self.ca),
            ("schema.registry.url", &self.schema_registry),
        ] {
            values.extend(value.clone().map(|value| (name.to_owned(), value)));
        }
        // A profile is used from any working directory.
        for (name, path) in
            values.iter_mut().filter(|(name, path)| name.ends_with(".location") && !path.is_empty())
        {
            let absolute =
                std::path::absolute(home::expand(path).map_err(|problem| anyhow!("{name}: {problem}"))?)?;
            *path = absolute.to_str().with_context(|| format!("{name}: the path is not UTF-8"))?.to_owned();
        }
        Ok(values)
    }

    /// Adds what the flags enable to the file's `security.protocol`.
    fn protocol(&self, file: &ClientProperties) -> String {
        let mut protocol = file.get("security.protocol").unwrap_or("PLAINTEXT").to_ascii_uppercase();
        if self.tls || self.ca.is_some() {
            protocol = protocol.replace("PLAINTEXT", "SSL");
        }
        if self.user.is_some() && !protocol.starts_with("SASL_") {
            protocol.insert_str(0, "SASL_");
        }
        protocol
    }

    fn sasl_properties(&self, user: &str, file: &ClientProperties) -> anyhow::Result<[(String, String); 2]> {
        let password = match &self.user_password_file {
            Some(path) => read_secret(path)?,
            None => user::prompt_password(user)?,
        };
        ensure!(
            !password.expose().is_empty(),
            "the password is empty: enter one, or add --user-password-file"
        );
        let mechanism =
            self.mechanism.as_deref().or(file.get("sasl.mechanism")).or(file.get("sasl.mechanisms"));
        let mechanism = mechanism.unwrap_or("SCRAM-SHA-512").to_ascii_uppercase();
        let module = if mechanism == "PLAIN" { "plain.PlainLoginModule" } else { "scram.ScramLoginModule" };
        // Unlike sasl.password, a quoted JAAS option keeps the spaces around a password.
        let [user, password] = [user, password.expose()].map(|text| escaped(text).replace('"', "\\\""));
        let jaas = format!(
            "org.apache.kafka.common.security.{module} required username=\"{user}\" password=\"{password}\";"
        );
        Ok([("sasl.mechanism".to_owned(), mechanism), ("sasl.jaas.config".to_owned(), jaas)])
    }
}

/// Escapes backslashes and line endings, as both properties and JAAS options require.
fn escaped(text: &str) -> String {
    text.replace('\\', "\\\\").replace('\n', "\\n").replace('\r', "\\r")
}
