//! The `chronik` binary: starts a node, shows its settings, and administers any Kafka cluster.

mod completions;
mod config;
mod health;
mod log;
mod offline_cluster;
mod quarantine;
#[cfg(test)]
mod reference;
mod resources;
mod setting_flags;
mod standalone;
mod systemd;
mod version;

use std::process::ExitCode;

use chronik_admin::AdminCommand;
use chronik_config::Mode;
use clap::{Arg, Command, CommandFactory, FromArgMatches, Parser, Subcommand};

use crate::setting_flags::SettingArgs;

/// A Kafka-compatible streaming broker: one binary, one port.
#[derive(Parser)]
#[command(name = "chronik", version, after_help = EXAMPLES, arg_required_else_help = true)]
struct Cli {
    #[command(subcommand)]
    action: TopLevelCommand,
}

const EXAMPLES: &str = "Examples:
  chronik standalone                                 run a broker on localhost:9092, with data in ./chronik-data
  chronik standalone --ephemeral --listen 127.0.0.1:0
                                                     run a test broker on a free port; data is deleted on exit
  chronik topic create orders --partitions 6         on localhost:9092, or any -b HOST:PORT or --profile
  echo hello | chronik produce orders
  chronik consume orders --follow
  chronik search logs 'level:error' --since 1h
  chronik group describe billing
  chronik cluster status                             show cluster health, problems and remedies
  chronik top                                        watch the busiest topics and clients
  chronik config                                     show every setting's value and source";

#[derive(Subcommand)]
enum TopLevelCommand {
    /// Run a node: of a replicated cluster if peers or join is set, otherwise standalone
    #[command(after_help = standalone::START, after_long_help = standalone::START_LONG)]
    Start(SettingArgs),
    /// Run a broker
    #[command(after_help = standalone::STANDALONE, after_long_help = standalone::STANDALONE_LONG)]
    Standalone(SettingArgs),
    /// Run a node of a replicated cluster
    #[command(after_help = standalone::RAFT_CLUSTER, after_long_help = standalone::RAFT_CLUSTER_LONG)]
    RaftCluster(SettingArgs),
    #[command(flatten)]
    Admin(Box<AdminCommand>),
    /// Inspect the data directory of a stopped node: dump, verify, digest
    Log(log::LogArgs),
    /// List, dump, recover and discard the records that a node has taken out of service
    Quarantine(quarantine::QuarantineArgs),
    /// Show every setting's effective value and source
    #[command(after_help = config::EXAMPLES)]
    Config(config::ConfigArgs),
    /// Check the health of the node on this host
    #[command(after_help = health::EXAMPLES)]
    Health(health::HealthArgs),
    /// Show the version, commit, data format and features of this binary
    Version(version::VersionArgs),
    /// Generate shell completions
    #[command(after_help = completions::EXAMPLES)]
    Completions(completions::CompletionsArgs),
}

fn main() -> ExitCode {
    if let Some(code) = chronik_admin::run_by_program_name() {
        return code;
    }
    let mut matches = command().get_matches();
    let cli = match Cli::from_arg_matches_mut(&mut matches.clone()) {
        Ok(cli) => cli,
        Err(error) => error.exit(),
    };
    let Some((_, action_matches)) = matches.remove_subcommand() else { return ExitCode::from(2) };
    match cli.action {
        TopLevelCommand::Start(args) => standalone::run(None, &args, &action_matches),
        TopLevelCommand::Standalone(args) => standalone::run(Some(Mode::Standalone), &args, &action_matches),
        TopLevelCommand::RaftCluster(args) => {
            standalone::run(Some(Mode::RaftCluster), &args, &action_matches)
        }
        TopLevelCommand::Admin(command) => command.run(&offline_cluster::COMMANDS),
        TopLevelCommand::Log(args) => log::run(&args),
        TopLevelCommand::Quarantine(args) => quarantine::run(&args),
        TopLevelCommand::Config(args) => config::run(&args, &action_matches),
        TopLevelCommand::Health(args) => health::run(&args, &action_matches),
        TopLevelCommand::Version(args) => version::run(&args),
        TopLevelCommand::Completions(args) => completions::run(&args, command()),
    }
}

/// Builds the command line, with a flag for each setting on the subcommands that load settings.
fn command() -> Command {
    // There are hundreds of settings, so their flags are built only for the subcommand that runs.
    let add_settings = |command: Command| command.defer(setting_flags::add);
    take_negative_numbers(Cli::command())
        .mut_subcommand("start", add_settings)
        .mut_subcommand("health", add_settings)
        .mut_subcommand("standalone", add_settings)
        .mut_subcommand("raft-cluster", add_settings)
        .mut_subcommand("config", add_settings)
}

/// Accepts `--acks -1` like `--acks=-1`: a number after an option is its value, not another option.
fn take_negative_numbers(command: Command) -> Command {
    let take = |arg: Arg| {
        let has_value = arg.get_long().is_some() && arg.get_action().takes_values();
        arg.allow_negative_numbers(has_value)
    };
    command.mut_args(take).mut_subcommands(take_negative_numbers)
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_command_line_is_sound() {
        super::command().debug_assert();
    }

    /// `cargo run` passes them to the node, which warns about unknown settings.
    #[test]
    fn the_variables_of_the_build_script_are_not_settings() {
        let setting = format!("rustc-env={}", chronik_config::VARIABLE_PREFIX);
        assert!(!include_str!("../build.rs").contains(&setting));
    }

    #[test]
    fn an_unsupported_dry_run_is_rejected() {
        let parse = |command: &str| super::command().try_get_matches_from(command.split(' '));
        assert!(parse("chronik cluster rebalance --leaders-only").is_ok());
        assert!(parse("chronik cluster rebalance --dry-run").is_ok());
        let error = parse("chronik cluster rebalance --leaders-only --dry-run").unwrap_err().to_string();
        assert!(error.contains("cannot be used with"), "{error}");
    }

    #[test]
    fn flags_that_would_have_no_effect_are_rejected() {
        for command in [
            "topic reassign t --replicas 0=1 --replication-factor 3",
            "topic reassign --plan p.json --replication-factor 3",
            "topic reassign t --cancel --replication-factor 3",
            "produce t --value-schema-id 1 --value-schema-type avro",
            "produce t --value-schema-id 1 --value-schema-reference r",
            "produce t --key k --key-schema-id 1 --key-schema-type avro",
            "produce t --key k --key-schema-id 1 --key-schema-reference r",
        ] {
            let parsed = super::command().try_get_matches_from(format!("chronik {command}").split(' '));
            assert!(parsed.is_err(), "{command}");
        }
    }

    #[test]
    fn negative_numbers_are_values() {
        for command in [
            "produce orders --acks -1",
            "produce orders --acks=-1",
            "produce orders --acks all",
            "consume orders --from -10",
            "group reset-offsets billing --topic orders --shift-by -2",
        ] {
            let parsed = super::command().try_get_matches_from(format!("chronik {command}").split(' '));
            assert!(parsed.is_ok(), "{command}: {}", parsed.unwrap_err());
        }
        // For an option that can't be negative, the error is about its value, not about an unknown option.
        let parsed = super::command().try_get_matches_from("chronik topic create orders -p -1".split(' '));
        assert!(parsed.unwrap_err().to_string().contains("invalid value '-1' for '--partitions <N>'"));
    }
}
