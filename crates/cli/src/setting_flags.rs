//! Generates flags from the settings table, and loads the settings from flags, environment and file.

use chronik_config::{
    Chapter, ConfigErrors, Mode, Setting, Settings, Sources, VARIABLE_PREFIX, ValueType, settings,
};
use clap::{Arg, ArgMatches, Command};

use crate::{SettingArgs, home, input};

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
        ("data.dir", _) => "DIR",
        (_, ValueType::Bool) => "BOOL",
        (
            _,
            ValueType::Short { .. }
            | ValueType::Int { .. }
            | ValueType::Long { .. }
            | ValueType::Double { .. },
        ) => "N",
        ("admin.password.file" | "tls.certificate" | "tls.key", _) => "FILE",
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
    let flags = settings()
        .iter()
        .filter(|setting| setting.has_flag())
        .filter_map(|setting| Some((setting.flag(), matches.get_one::<String>(setting.name)?.clone())))
        .collect();
    let mut environment = Vec::new();
    for (name, value) in std::env::vars_os() {
        let Ok(name) = name.into_string() else { continue };
        if name.starts_with(VARIABLE_PREFIX) {
            match value.into_string() {
                Ok(value) => environment.push((name, value)),
                Err(_) => return Err(SettingsLoadError::Variable(name)),
            }
        }
    }
    // Compose files pass an empty variable for a value that is not set.
    let file = match args.config.as_ref().filter(|path| !path.is_empty()) {
        Some(path) => {
            let text = input::read_text(path)
                .map_err(|source| SettingsLoadError::File { path: path.clone(), source })?;
            Some((path.clone(), text))
        }
        None => None,
    };
    let mut settings =
        Settings::load(&Sources { mode, flags, environment, file, mount_points: mount_points() })?;
    settings.rewrite_paths(home::expand)?;
    Ok(settings)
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
