//! `chronik config`: every setting with its effective value and its source.

mod import;

use std::process::ExitCode;

use chronik_admin::output;
use chronik_config::{SettingSource, Settings};
use clap::{ArgMatches, Args, Subcommand};
use serde::Serialize;

use crate::setting_flags::{self, SettingArgs};

/// Shown after the help.
pub const EXAMPLES: &str =
    "Accepts the same flags, environment variables and file as `chronik standalone`; --help lists them all.

Examples:
  chronik config
  chronik config --config chronik.toml --changed
  CHRONIK_FLUSH=os chronik config --json
  chronik config import server.properties";

/// Arguments of `chronik config`.
#[derive(Args)]
#[command(args_conflicts_with_subcommands = true)]
pub struct ConfigArgs {
    #[command(subcommand)]
    action: Option<ConfigCommand>,
    /// Print JSON
    #[arg(long)]
    json: bool,
    /// Only settings that differ from their default
    #[arg(long)]
    changed: bool,
    #[command(flatten)]
    settings: SettingArgs,
}

#[derive(Subcommand)]
enum ConfigCommand {
    /// Convert Kafka's server.properties to TOML, and report what becomes of each setting
    #[command(after_help = import::EXAMPLES)]
    Import(import::ImportArgs),
}

#[derive(Serialize)]
struct SettingRow {
    name: String,
    value: Option<String>,
    source: String,
    default: Option<&'static str>,
    flag: String,
    variable: String,
}

/// Prints the settings.
pub fn run(args: &ConfigArgs, matches: &ArgMatches) -> ExitCode {
    if let Some(ConfigCommand::Import(import)) = &args.action {
        return import::run(import, &args.settings, matches);
    }
    match setting_flags::load(None, &args.settings, matches) {
        Ok(settings) => {
            let (settings, _) = crate::resources::fit(settings);
            print(args, &settings);
            settings.warnings().iter().for_each(|warning| output::warning(warning));
            ExitCode::SUCCESS
        }
        Err(error) => {
            output::error(&error.to_string());
            ExitCode::from(2)
        }
    }
}

fn print(args: &ConfigArgs, settings: &Settings) {
    let rows: Vec<SettingRow> = settings
        .effective()
        // A setting that has no effect is shown only if it was set.
        .filter(|(setting, _, source)| !setting.inert || **source != SettingSource::Default)
        // Programs still find a renamed setting under its deprecated name.
        .flat_map(|(setting, value, source)| {
            let deprecated = setting.deprecated().filter(|_| args.json);
            std::iter::once(setting.clone()).chain(deprecated).map(move |setting| (setting, value, source))
        })
        .map(|(setting, value, source)| SettingRow {
            name: setting.name.to_owned(),
            value: value.map(|value| value.redacted()),
            source: source.to_string(),
            default: setting.default,
            flag: if setting.has_flag() { format!("--{}", setting.flag()) } else { String::new() },
            variable: setting.variable(),
        })
        .filter(|row| !args.changed || row.source != "default")
        .chain(settings.of_listeners().map(|(name, layer)| SettingRow {
            name,
            value: Some(layer.value.redacted()),
            source: layer.source.to_string(),
            default: None,
            flag: String::new(),
            variable: String::new(),
        }))
        .collect();
    if args.json {
        output::json(&rows);
    } else {
        let lines = rows.into_iter().map(|row| [row.name, row.value.unwrap_or_default(), row.source]);
        output::table(["SETTING", "VALUE", "SOURCE"], lines);
    }
}
