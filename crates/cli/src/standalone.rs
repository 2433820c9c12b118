//! `chronik start`, `standalone` and `raft-cluster`: run a node until it is stopped.

mod kafka_log_lines;
mod log_filter;
mod panic_hook;

use std::io::{IsTerminal, Write};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::process::ExitCode;
use std::time::Duration;

use chronik_admin::output;
use chronik_config::{LogFormat, Mode, NodeConfig, Settings};
use chronik_node::{RunningNode, StartError, StopReason, StopSignals};
use chronik_services::NodeStarter;
use chronik_tasks::ThreadGroup;
use clap::ArgMatches;
use serde::Serialize;
use tokio::runtime::{Handle, Runtime};
use tokio::sync::watch;
use tracing_subscriber::EnvFilter;
use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::util::SubscriberInitExt;

use crate::resources;
use crate::setting_flags::{self, SettingArgs};
use crate::systemd::{NodePhase, ServiceNotifier};

/// The text of the long help that precedes the examples.
macro_rules! long_help {
    ($examples:expr) => {
        concat!(
            "Each setting is a flag (--message-max-bytes 4MiB), an environment variable (CHRONIK_MESSAGE_MAX_BYTES)
and a key in the configuration file (message.max.bytes).

SIGTERM and SIGINT shut the broker down gracefully: it completes in-flight requests, fsyncs, checkpoints,
and exits with 0. A second signal exits immediately. SIGHUP is ignored.

Exit codes:
   0  clean shutdown
   1  an outage, or another operating system error
   2  invalid flag or setting
  10  the address is in use
  11  cannot listen on the address
  12  the data directory is in use
  13  the data directory has a newer format version
  14  the data directory is not writable
  15  the disk is full
  16  ulimit -n is too low
  17  the data directory contains unusable data

",
            $examples
        )
    };
}

/// The text of the short help that precedes the examples.
macro_rules! short_help {
    ($examples:expr) => {
        concat!(
            "--help shows every setting. Each is a flag (--message-max-bytes 4MiB), an environment variable
(CHRONIK_MESSAGE_MAX_BYTES) and a key in the configuration file (message.max.bytes).

",
            $examples
        )
    };
}

macro_rules! start_examples {
    () => {
        "\
Packages and images use this command. It runs `chronik raft-cluster` if peers or join is set, and otherwise
`chronik standalone`. It does not start on the data of a cluster's node if both settings are missing.

Examples:
  chronik start
  chronik start --config /etc/chronik/chronik.toml
  CHRONIK_NODE_ID=1 CHRONIK_PEERS=1@a:9092,2@b:9092,3@c:9092 chronik start --listen 0.0.0.0:9092"
    };
}

macro_rules! standalone_examples {
    () => {
        "\
Examples:
  chronik standalone
  chronik standalone --listen 0.0.0.0:9092 --advertise kafka.example.com:9092 --data-dir /var/lib/chronik
  chronik standalone --config chronik.toml --log-level debug
  chronik standalone --ephemeral --listen 127.0.0.1:0 --until-stdin-closes
  CHRONIK_REPLICATION_FOLLOWERS=hostB:9092,hostC:9092 chronik standalone --listen 0.0.0.0:9092
                                        with two followers: `chronik standalone --listen 0.0.0.0:9092` on both"
    };
}

macro_rules! raft_cluster_examples {
    () => {
        "Examples:
  P=1@10.0.0.1:9092,2@10.0.0.2:9092,3@10.0.0.3:9092
  chronik raft-cluster --node-id 1 --listen 10.0.0.1:9092 --peers $P --data-dir /var/lib/chronik
                                        repeat on the other nodes, in any order, each with its own id and address;
                                        a new cluster forms when all nodes in --peers are running
  chronik raft-cluster --node-id 4 --listen 10.0.0.4:9092 --join 10.0.0.1:9092 --data-dir /var/lib/chronik
                                        add a node as an observer; `chronik cluster add-voter` makes it a voter
  chronik cluster status                show cluster health, problems and remedies"
    };
}

/// Shown after the short help of `chronik start`.
pub const START: &str = short_help!(start_examples!());

/// Shown after the long help of `chronik start`.
pub const START_LONG: &str = long_help!(start_examples!());

/// Shown after the short help of `chronik standalone`.
pub const STANDALONE: &str = short_help!(standalone_examples!());

/// Shown after the long help of `chronik standalone`.
pub const STANDALONE_LONG: &str = long_help!(standalone_examples!());

/// Shown after the short help of `chronik raft-cluster`.
pub const RAFT_CLUSTER: &str = short_help!(raft_cluster_examples!());

/// Shown after the long help of `chronik raft-cluster`.
pub const RAFT_CLUSTER_LONG: &str = long_help!(raft_cluster_examples!());

/// How long a node that is stopped during startup may take to finish starting and shut down cleanly. A longer recovery
/// is aborted.
const START_FINISHES_WITHIN: Duration = Duration::from_millis(500);

/// Maximum number of threads that block on disk I/O at once.
const BLOCKING_THREADS_MAX: usize = 64;

/// The JSON line that `--ephemeral` prints when the node is ready.
#[derive(Serialize)]
struct ReadyLine {
    bootstrap: String,
    pid: u32,
}

/// Runs the node. Without a mode, the settings determine it.
pub fn run(mode: Option<Mode>, args: &SettingArgs, matches: &ArgMatches) -> ExitCode {
    match start(mode, args, matches) {
        Ok(code) => code,
        Err(error) => {
            output::error(&error.to_string());
            ExitCode::from(error.exit_code())
        }
    }
}

fn start(mode: Option<Mode>, args: &SettingArgs, matches: &ArgMatches) -> Result<ExitCode, StartError> {
    let mut settings =
        setting_flags::load(mode, args, matches).map_err(|error| StartError::Config(error.to_string()))?;
    if mode.is_none() {
        settings = settings.with_derived_mode().map_err(|errors| StartError::Config(errors.to_string()))?;
        chronik_node::check_derived_mode(&settings)?;
    }
    let (settings, memory_limit) = resources::fit(settings);
    let config = NodeConfig::from_settings(&settings);
    log_to_stderr(&config.log_level, config.log_format)?;
    if crate::version::PROFILE == "debug" {
        tracing::warn!(
            "this is a debug build; for production and benchmarks, build with `cargo build --release`"
        );
    }
    panic_hook::install();
    let runtime = runtime(config.worker_threads)?;
    resources::log(&settings, &config, memory_limit.as_ref(), runtime.metrics().num_workers());
    let result = runtime.block_on(serve(settings, &config));
    panic_hook::disable();
    // Do not wait for tasks that are still running after a second signal.
    runtime.shutdown_background();
    result
}

fn log_to_stderr(setting: &str, format: LogFormat) -> Result<(), StartError> {
    let filter = EnvFilter::builder().parse(log_filter::directives(setting)).map_err(|error| {
        StartError::Config(format!(
            "log.level = {setting:?}: {error}; expected error, warn, info, debug or trace, or a filter such as info,chronik_log=debug"
        ))
    })?;
    let is_colored = std::io::stderr().is_terminal() && std::env::var_os("NO_COLOR").is_none();
    let lines = tracing_subscriber::fmt().with_env_filter(filter).with_writer(std::io::stderr);
    // A failed write would be reported with `eprintln!`, which panics because standard error is what failed.
    let lines = lines.log_internal_errors(false);
    let injector = panic_hook::PanicInjector::from_environment();
    match format {
        LogFormat::Text => lines.with_ansi(is_colored).with_target(false).finish().with(injector).init(),
        LogFormat::Json => {
            lines.json().flatten_event(true).with_current_span(false).finish().with(injector).init()
        }
    }
    if log_filter::is_unknown_level(setting) {
        tracing::warn!(value = setting, "log.level is not error, warn, info, debug or trace; using info");
    }
    Ok(())
}

fn runtime(worker_threads: usize) -> Result<Runtime, StartError> {
    let mut builder = tokio::runtime::Builder::new_multi_thread();
    // The default follows the CPU affinity and the cgroup's CPU quota, rounded down to at least one.
    if worker_threads > 0 {
        builder.worker_threads(worker_threads);
    }
    builder
        .enable_all()
        // These threads serve reads that miss the page cache.
        .max_blocking_threads(BLOCKING_THREADS_MAX)
        .thread_name("chronik-worker")
        .build()
        .map_err(|error| StartError::System(format!("failed to start threads: {error}; see `ulimit -u`")))
}

async fn serve(settings: Settings, config: &NodeConfig) -> Result<ExitCode, StartError> {
    let mut signals = StopSignals::install(config.until_stdin_closes)
        .map_err(|error| StartError::System(format!("failed to install signal handlers: {error}")))?;
    let mut notifier = ServiceNotifier::from_environment();
    let starter = NodeStarter::default();
    let mut kept = None;
    let (node, reason) = loop {
        let is_first = kept.is_none();
        let (starter, settings, before) = (starter.clone(), settings.clone(), kept.take());
        let (reports_joining, joining) = watch::channel(None);
        // Recovery blocks its thread. Under a CPU limit there may be only one worker, which has to serve the probes.
        let (thread, runtime) = (ThreadGroup::new("chronik-startup", 1), Handle::current());
        let start = move || runtime.block_on(starter.start(settings, before, reports_joining));
        let mut starting = std::pin::pin!(thread.run(start));
        let phase = || joining.borrow().clone().map_or(NodePhase::Loading, NodePhase::NotReady);
        let failed = |error| StartError::System(format!("startup failed: {error}"));
        let (mut node, reason) = tokio::select! {
            node = &mut starting => (node.map_err(failed)??, None),
            never = notifier.follow(phase) => match never {},
            reason = signals.next() => match tokio::time::timeout(START_FINISHES_WITHIN, &mut starting).await {
                Ok(node) => (node.map_err(failed)??, Some(reason)),
                // Nothing was acknowledged yet, and the next startup recovers from an aborted one.
                Err(_) => return Ok(ExitCode::from(reason.exit_code())),
            },
        };
        if is_first && config.ephemeral && reason.is_none() {
            print_ready_line(&node);
        }
        if let Some(reason) = reason {
            break (node, reason);
        }
        let (broker, address) = (node.broker().clone(), node.address());
        let watched = broker.clone();
        let announce = kafka_log_lines::print_when(config.node_id, move || watched.not_ready().is_none());
        let phase = move || broker.not_ready().map_or(NodePhase::Serving(address), NodePhase::NotReady);
        tokio::select! {
            reason = signals.next() => break (node, reason),
            never = notifier.follow(phase) => match never {},
            never = announce, if config.container_compat => match never {},
            restart = node.restart_requested() => restart?,
        }
        kept = Some(node.stop_to_restart().await);
    };
    notifier.stopping();
    tracing::info!(reason = in_words(reason), "shutting down");
    tokio::select! {
        () = node.stop() => {
            tracing::info!("shutdown complete");
            Ok(ExitCode::SUCCESS)
        }
        reason = signals.next() => {
            tracing::warn!(reason = in_words(reason), "second stop signal received; exiting immediately");
            Ok(ExitCode::from(reason.exit_code()))
        }
    }
}

fn print_ready_line(node: &RunningNode) {
    let mut address = node.address();
    match address.ip() {
        // Clients cannot connect to the wildcard address.
        IpAddr::V4(ip) if ip.is_unspecified() => address.set_ip(Ipv4Addr::LOCALHOST.into()),
        IpAddr::V6(ip) if ip.is_unspecified() => address.set_ip(Ipv6Addr::LOCALHOST.into()),
        _ => {}
    }
    let serving = ReadyLine { bootstrap: address.to_string(), pid: std::process::id() };
    let mut stdout = std::io::stdout().lock();
    // If this fails, nothing is reading the output.
    let _ = serde_json::to_writer(&mut stdout, &serving);
    let _ = writeln!(stdout);
    let _ = stdout.flush();
}

fn in_words(reason: StopReason) -> &'static str {
    match reason {
        StopReason::Terminate => "SIGTERM",
        StopReason::Interrupt => "SIGINT",
        StopReason::StdinClosed => "standard input was closed",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_help_lists_every_exit_code() {
        for (code, meaning) in StartError::EXIT_CODES {
            assert!(STANDALONE_LONG.contains(&format!("{code:>4}  {meaning}\n")), "{code} {meaning}");
        }
    }
}
