//! `chronik profile create`: turns connection flags into a client properties file.

use std::collections::BTreeMap;

use anyhow::{Context, anyhow, ensure};
use chronik_auth::Keytab;
use chronik_client::{ClientProperties, SecurityFlags, read_secret};
use clap::Args;

use crate::connect::ConnectArgs;
use crate::profile_store::{ProfileStore, escaped, profile_name};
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
    /// The SASL mechanism. With GSSAPI, the user is a Kerberos principal [default: that of --command-config, otherwise
    /// SCRAM-SHA-512]
    #[arg(long, requires = "user", ignore_case = true, value_parser = ["SCRAM-SHA-512", "SCRAM-SHA-256", "PLAIN", "GSSAPI"])]
    mechanism: Option<String>,
    /// Use GSSAPI with this keytab instead of the ticket cache. The profile stores its path
    #[arg(long, value_name = "FILE", requires = "user", conflicts_with = "user_password_file")]
    keytab: Option<String>,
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

const KEYTAB: &str = "sasl.kerberos.keytab";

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
    if let Some(path) = values.get(KEYTAB).filter(|path| !path.is_empty()) {
        Keytab::read(path)?;
    }
    store.write(name, &values)
}

impl CreateProfileArgs {
    fn properties(&self) -> anyhow::Result<PropertyMap> {
        let file = SecurityFlags { command_config: self.command_config.as_deref(), ..Default::default() }
            .properties()?;
        let mut values: PropertyMap =
            file.pairs().map(|(name, value)| (name.to_owned(), value.to_owned())).collect();
        if let Some(user) = &self.user {
            let mechanism = self.mechanism(&file);
            let is_kerberos = mechanism == "GSSAPI";
            ensure!(is_kerberos || self.keytab.is_none(), "--keytab needs GSSAPI: remove --mechanism");
            ensure!(
                !is_kerberos || self.user_password_file.is_none(),
                "GSSAPI takes no password: run kinit, add --keytab, or choose another --mechanism"
            );
            values.retain(|name, _| {
                !name.starts_with("sasl.") || is_kerberos && name == "sasl.kerberos.service.name"
            });
            if is_kerberos {
                values.insert("sasl.kerberos.principal".to_owned(), user.clone());
                values.extend(self.keytab.clone().map(|path| (KEYTAB.to_owned(), path)));
            } else {
                values.insert("sasl.jaas.config".to_owned(), self.jaas_config(user, &mechanism)?);
            }
            values.insert("sasl.mechanism".to_owned(), mechanism);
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
        if let Some(name) = values.get_mut(KEYTAB) {
            *name = Keytab::path_of(name).to_owned();
        }
        // A profile is used from any working directory.
        let is_path = |name: &str| name.ends_with(".location") || name.ends_with(".keytab");
        for (name, path) in values.iter_mut().filter(|(name, path)| is_path(name) && !path.is_empty()) {
            *path = home::absolute(path).with_context(|| name.clone())?;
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

    fn mechanism(&self, file: &ClientProperties) -> String {
        let of_flags = self.mechanism.as_deref().or(self.keytab.as_ref().map(|_| "GSSAPI"));
        let mechanism = of_flags.or(file.get("sasl.mechanism")).or(file.get("sasl.mechanisms"));
        mechanism.unwrap_or("SCRAM-SHA-512").to_ascii_uppercase()
    }

    fn jaas_config(&self, user: &str, mechanism: &str) -> anyhow::Result<String> {
        let password = match &self.user_password_file {
            Some(path) => read_secret(path)?,
            None => user::prompt_password(user)?,
        };
        ensure!(
            !password.expose().is_empty(),
            "the password is empty: enter one, or add --user-password-file"
        );
        let module = if mechanism == "PLAIN" { "plain.PlainLoginModule" } else { "scram.ScramLoginModule" };
        // Unlike sasl.password, a quoted JAAS option keeps the spaces around a password.
        let [user, password] = [user, password.expose()].map(|text| escaped(text).replace('"', "\\\""));
        Ok(format!(
            "org.apache.kafka.common.security.{module} required username=\"{user}\" password=\"{password}\";"
        ))
    }
}
