//! `chronik profile`: named connection settings.

mod create;

use std::collections::BTreeMap;
use std::process::ExitCode;

use anyhow::Context;
use chronik_config::{COMMAND_CONFIG_VARIABLE, HIDDEN, PROFILE_VARIABLE};
use clap::{Args, Subcommand};
use serde::Serialize;
use serde_json::json;

use self::create::CreateProfileArgs;
use crate::output;
use crate::profile_store::{self, ProfileStore, profile_name};

const EXAMPLES: &str = "Examples:
  chronik profile create prod -b kafka1:9092,kafka2:9092 --ca ca.pem --user alice      prompts for the password
  chronik profile create staging --command-config staging.properties
  chronik topic list --profile prod
  chronik profile use staging                 for commands without -b, --command-config or --profile
  chronik profile use --none";

/// The endings of the properties whose values are shown. Any other may be a secret.
const PUBLIC_ENDINGS: [&str; 20] = [
    "bootstrap.servers",
    "broker.list",
    "client.id",
    "acks",
    ".algorithm",
    ".kerberos.keytab",
    ".kerberos.principal",
    ".kerberos.service.name",
    ".level",
    ".location",
    ".mechanism",
    ".mechanisms",
    ".ms",
    ".protocol",
    ".protocols",
    ".scopes",
    ".source",
    ".type",
    ".url",
    ".username",
];

/// Arguments of `chronik profile`.
#[derive(Args)]
#[command(after_help = EXAMPLES)]
pub struct ProfileArgs {
    /// Print JSON
    #[arg(long, global = true)]
    json: bool,
    #[command(subcommand)]
    action: ProfileCommand,
}

#[derive(Subcommand)]
enum ProfileCommand {
    /// Store a cluster's addresses and credentials in a file that only you can read
    Create(CreateProfileArgs),
    /// List profiles, and mark the current one
    List,
    /// Show a profile's file and properties, without secrets
    Describe {
        /// The profile
        #[arg(value_parser = profile_name)]
        name: String,
    },
    /// Select the profile for commands that name no cluster
    Use {
        /// The profile
        #[arg(value_parser = profile_name, required_unless_present = "none")]
        name: Option<String>,
        /// Select no profile
        #[arg(long, conflicts_with = "name")]
        none: bool,
    },
    /// Delete a profile and its stored secrets
    Delete {
        /// The profile
        #[arg(value_parser = profile_name)]
        name: String,
    },
}

#[derive(Serialize)]
struct ProfileRow {
    name: String,
    current: bool,
    /// Absent if the profile is unusable.
    bootstrap_servers: Option<String>,
}

/// Runs the command.
pub fn run(args: &ProfileArgs) -> ExitCode {
    crate::connect::run(async {
        let store = ProfileStore::locate()?;
        match &args.action {
            ProfileCommand::Create(create) => {
                create::run(&store, create)?;
                print_done(args.json, "created", Some(&create.name));
            }
            ProfileCommand::List => list(args.json, &store)?,
            ProfileCommand::Describe { name } => describe(args.json, &store, name)?,
            ProfileCommand::Use { name, .. } => select(args.json, &store, name.as_deref())?,
            ProfileCommand::Delete { name } => delete(args.json, &store, name)?,
        }
        Ok(ExitCode::SUCCESS)
    })
}

fn list(is_json: bool, store: &ProfileStore) -> anyhow::Result<()> {
    let current = profile_store::from_environment().or(store.current()?);
    let row = |name: String| {
        let properties = store.read(&name).inspect_err(|error| output::warning(&format!("{error:#}"))).ok();
        let servers = properties.as_ref().and_then(|properties| properties.bootstrap_servers().ok()?);
        ProfileRow {
            current: current.as_ref() == Some(&name),
            bootstrap_servers: servers.map(str::to_owned),
            name,
        }
    };
    let rows: Vec<ProfileRow> = store.names()?.into_iter().map(row).collect();
    if is_json {
        output::json(&rows);
    } else {
        let cells = rows.into_iter().map(|row| {
            [row.name, output::or_dash(row.current.then_some("yes")), output::or_dash(row.bootstrap_servers)]
        });
        output::table(["PROFILE", "CURRENT", "SERVERS"], cells);
    }
    Ok(())
}

fn describe(is_json: bool, store: &ProfileStore, name: &str) -> anyhow::Result<()> {
    let (file, properties) = (store.file(name)?.display().to_string(), store.read(name)?);
    let security = chronik_client::SecurityFlags::default().settings_with(&properties);
    let user = security.ok().and_then(|security| security.login).map(|login| login.user);
    // OAUTHBEARER and GSSAPI have no user name.
    let user = user.filter(|user| !user.is_empty());
    let shown: BTreeMap<&str, &str> = properties
        .pairs()
        .map(|(name, value)| {
            if properties.is_printable_name(name) { (name, redacted(name, value)) } else { (HIDDEN, HIDDEN) }
        })
        .collect();
    if is_json {
        output::json(&json!({ "name": name, "file": file, "user": user, "properties": shown }));
    } else {
        let user = user.map(|user| format!(", user {user}")).unwrap_or_default();
        output::line(&format!("profile {name} ({file}){user}"));
        shown.iter().for_each(|(name, value)| output::line(&format!("  {name} = {value}")));
    }
    Ok(())
}

fn redacted<'a>(name: &str, value: &'a str) -> &'a str {
    let has_credentials =
        [".url", ".servers", ".list"].iter().any(|ending| name.ends_with(ending)) && value.contains('@');
    if PUBLIC_ENDINGS.iter().any(|ending| name.ends_with(ending)) && !has_credentials {
        value
    } else {
        HIDDEN
    }
}

fn select(is_json: bool, store: &ProfileStore, name: Option<&str>) -> anyhow::Result<()> {
    if let Some(name) = name {
        store.read(name)?;
    }
    store.set_current(name)?;
    print_done(is_json, "selected", name);
    for variable in [PROFILE_VARIABLE, COMMAND_CONFIG_VARIABLE] {
        if std::env::var_os(variable).is_some_and(|value| !value.is_empty()) {
            output::warning(&format!("{variable} overrides this selection: run `unset {variable}`"));
        }
    }
    Ok(())
}

fn delete(is_json: bool, store: &ProfileStore, name: &str) -> anyhow::Result<()> {
    let file = store.file(name)?;
    std::fs::remove_file(&file).with_context(|| format!("failed to delete {}", file.display()))?;
    print_done(is_json, "deleted", Some(name));
    if store.current()?.as_deref() == Some(name) {
        store.set_current(None)?;
        output::note("it was the current profile; none is selected now");
    }
    Ok(())
}

fn print_done(is_json: bool, done: &str, name: Option<&str>) {
    match name {
        _ if is_json => output::json(&json!({ "profile": name, "done": done })),
        Some(name) => output::line(&format!("{done} profile {name}")),
        None => output::line(&format!("{done} no profile")),
    }
}
