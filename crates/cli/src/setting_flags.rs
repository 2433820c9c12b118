//! Generates flags from the settings table, and loads the settings from flags, environment and file.

use chronik_admin::expand_home;
use chronik_admin::settings_file::{read_file, read_settings};
use chronik_config::{
    Chapter, ConfigErrors, Mode, NodeConfig, Setting, Settings, Sources, VARIABLE_PREFIX, ValueType, settings,
};
use clap::{Arg, ArgMatches, Args, Command};

/// The configuration file flag. The flags for individual settings are generated from the settings table.
#[derive(Args)]
pub struct SettingArgs {
    /// Read settings from this TOML file, or from Kafka's server.properties.
    /// Precedence: flag, environment, file, default.
    #[arg(long, value_name = "FILE", env = chronik_config::CONFIG_FILE_VARIABLE)]
    pub config: Option<String>,
}

/// Adds a flag for each setting that has an effect. `-h` shows the node's basic settings, `--help` all.
pub fn add(mut command: Command) -> Command {
    for chapter in Chapter::ALL {
        for setting in settings().iter().filter(|setting| setting.chapter == chapter && setting.has_flag()) {
            command = command.arg(flag(setting));
        }
    }
    command
}

fn flag(setting: &'static Setting) -> Arg {
    let mut help = setting.doc.to_owned();
    if let Some(range) = setting.kind.range().filter(|_| setting.kind != ValueType::Bool) {
        help.push_str(&format!(" Allowed: {range}."));
    }
    if let Some(default) = setting.default.filter(|default| !default.is_empty()) {
        help.push_str(&format!(" [default: {default}]"));
    }
    let arg = Arg::new(setting.name).long(setting.flag()).help(help).value_name(value_name(setting));
    let arg =
        arg.aliases(setting.flags_in_kafka()).visible_aliases(setting.deprecated().map(|old| old.flag()));
    let arg = if setting.name == "broker.rack" { arg.visible_alias("rack") } else { arg };
    let arg = match setting.chapter {
        Chapter::Node => arg,
        Chapter::Durability if setting.name == "journal.dir" => arg,
        // The settings that form a cluster are shown in the short help.
        Chapter::Cluster if setting.kind == ValueType::List(&[]) => arg,
        chapter => arg.help_heading(chapter.title()).hide_short_help(true),
    };
    if setting.kind == ValueType::Bool {
        arg.num_args(0..=1).require_equals(true).default_missing_value("true")
    } else {
        // A number may be negative, such as --log-retention-bytes -1.
        arg.allow_hyphen_values(matches!(
            setting.kind,
            ValueType::Short { .. } | ValueType::Int { .. } | ValueType::Long { .. }
        ))
    }
}

fn value_name(setting: &Setting) -> &'static str {
    match (setting.name, setting.kind) {
        ("listen" | "advertise", _) => "HOST:PORT",
        ("join" | "replication.followers", _) => "HOST:PORT,...",
        ("peers", _) => "ID@HOST:PORT,...",
        ("listeners" | "advertised.listeners", _) => "NAME://HOST:PORT,...",
        ("listener.security.protocol.map", _) => "NAME:PROTOCOL,...",
        ("data.dir" | "journal.dir", _) => "DIR",
        ("log.dirs", _) => "DIR,...",
        (_, ValueType::Bool) => "BOOL",
        (
            _,
            ValueType::Short { .. }
            | ValueType::Int { .. }
            | ValueType::Long { .. }
            | ValueType::Double { .. },
        ) => "N",
        ("admin.password.file" | "apply.file" | "tls.certificate" | "tls.key", _) => "FILE",
        (_, ValueType::Text | ValueType::Secret) => "TEXT",
        (_, ValueType::Choice(_)) => "WORD",
        (_, ValueType::List(_)) => "WORDS",
    }
}

/// An error loading the settings.
#[derive(Debug, thiserror::Error)]
pub enum SettingsLoadError {
    /// The file cannot be read.
    #[error("failed to read the configuration file {path}: {source}")]
    File {
        /// The file's path.
        path: String,
        /// The I/O error.
        source: std::io::Error,
    },
    /// An environment variable is not valid UTF-8.
    #[error("the environment variable {0} is not valid UTF-8: correct it or unset it")]
    Variable(String),
    /// Invalid settings, one per line.
    #[error(transparent)]
    Config(#[from] ConfigErrors),
}

/// Loads the settings from flags, environment and file.
///
/// If a mode is given, the settings must be valid for it.
pub fn load(
    mode: Option<Mode>,
    args: &SettingArgs,
    matches: &ArgMatches,
) -> Result<Settings, SettingsLoadError> {
    let mut settings = Settings::load(&sources(mode, args, matches)?)?;
    settings.rewrite_paths(expand_home)?;
    Ok(settings)
}

/// Collects the flags, the environment and the file.
pub fn sources(
    mode: Option<Mode>,
    args: &SettingArgs,
    matches: &ArgMatches,
) -> Result<Sources, SettingsLoadError> {
    let flags = settings()
        .iter()
        .filter(|setting| setting.has_flag())
        .filter_map(|setting| Some((setting.flag(), matches.get_one::<String>(setting.name)?.clone())))
        .collect();
    let (mut environment, mut invalid) = (Vec::new(), Vec::new());
    for (name, value) in std::env::vars_os() {
        let Ok(name) = name.into_string() else { continue };
        match value.into_string() {
            Ok(value) => environment.push((name, value)),
            Err(_) if name.starts_with(VARIABLE_PREFIX) => return Err(SettingsLoadError::Variable(name)),
            Err(_) => invalid.push(name),
        }
    }
    // Compose files pass an empty variable for a value that is not set.
    let file = args.config.as_deref().filter(|path| !path.is_empty()).map(read_config).transpose()?;
    let sources =
        Sources { mode, flags, environment, file, mount_points: mount_points(), read_file: Some(read_file) };
    let is_container =
        || Settings::load(&sources).is_ok_and(|settings| NodeConfig::from_settings(&settings).container);
    match invalid.into_iter().find(|name| name.starts_with("KAFKA_")) {
        Some(name) if is_container() => Err(SettingsLoadError::Variable(name)),
        _ => Ok(sources),
    }
}

/// Returns the path and the text of a configuration file.
pub fn read_config(path: &str) -> Result<(String, String), SettingsLoadError> {
    let text =
        read_settings(path).map_err(|source| SettingsLoadError::File { path: path.to_owned(), source })?;
    Ok((path.to_owned(), text))
}

/// Returns the paths at which file systems are mounted, or none on a system that does not list them.
fn mount_points() -> Vec<String> {
    let mounts = std::fs::read("/proc/self/mounts").unwrap_or_default();
    String::from_utf8_lossy(&mounts)
        .lines()
        .filter_map(|line| line.split(' ').nth(1))
        .map(str::to_owned)
        .collect()
}
