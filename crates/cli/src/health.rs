//! `chronik health`: probes the node that runs on this host with the same settings.

use std::io::{self, Read, Write};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, TcpStream, ToSocketAddrs};
use std::process::ExitCode;
use std::sync::mpsc;
use std::time::Duration;

use chronik_admin::{output, parse_wait};
use chronik_node::HealthProbe;
use clap::{ArgMatches, Args, ValueEnum};
use serde::Deserialize;

use crate::setting_flags::{self, SettingArgs};

/// Shown after the help.
pub const EXAMPLES: &str = "\
Finds the node's first listener in the same flags, environment variables and file as `chronik start`.
Needs no credentials or certificates. Exits with 0 if the check passes, otherwise with 1 and the reason.

Examples:
  chronik health
  chronik health --config /etc/chronik/chronik.toml --check in-sync
  chronik health --listen 127.0.0.1:19092";

/// The maximum size of a response: 64 KiB.
const RESPONSE_BYTES_MAX: u64 = 64 << 10;

/// Arguments of `chronik health`.
#[derive(Args)]
pub struct HealthArgs {
    /// The condition to check
    #[arg(long, value_enum, default_value = "ready")]
    check: HealthCheck,
    /// Fail if the node has not responded after this long
    #[arg(long, value_name = "DURATION", default_value = "4s", value_parser = parse_wait)]
    timeout: Duration,
    #[command(flatten)]
    settings: SettingArgs,
}

#[derive(Clone, Copy, ValueEnum)]
enum HealthCheck {
    /// The process responds, even during startup
    Live,
    /// The node can serve all requests
    Ready,
    /// The node is ready, and its replicas and metadata have caught up
    InSync,
}

/// The body of a response under `/health/`.
#[derive(Deserialize)]
struct HealthBody {
    status: String,
    reason: Option<String>,
}

/// Runs the check.
pub fn run(args: &HealthArgs, matches: &ArgMatches) -> ExitCode {
    match check(args, matches) {
        Ok(status) => {
            output::line(&status);
            ExitCode::SUCCESS
        }
        // Also for invalid settings: container engines reserve the exit code 2.
        Err(problem) => {
            output::error(&problem.replace('\n', "; "));
            ExitCode::FAILURE
        }
    }
}

fn check(args: &HealthArgs, matches: &ArgMatches) -> Result<String, String> {
    let settings = setting_flags::load(None, &args.settings, matches).map_err(|error| error.to_string())?;
    let listener = settings.listeners().iter().find(|listener| listener.port() != Some(0)).ok_or(
        "the node listens on a random port (port 0): pass the address from its log as --listen HOST:PORT",
    )?;
    let probe = match args.check {
        HealthCheck::Live => HealthProbe::Live,
        HealthCheck::Ready => HealthProbe::Ready,
        HealthCheck::InSync => HealthProbe::InSync,
    };
    // A thread, so that one timeout covers name resolution too.
    let (sender, result) = mpsc::channel();
    let listen = listener.listen.clone();
    std::thread::Builder::new()
        .spawn(move || sender.send(send(&listen, probe)))
        .map_err(|error| format!("failed to start a thread: {error}; see `ulimit -u`"))?;
    result.recv_timeout(args.timeout).unwrap_or_else(|_| {
        Err(format!("no response from {} within {:?} (--timeout)", listener.listen, args.timeout))
    })
}

fn send(listen: &str, probe: HealthProbe) -> Result<String, String> {
    let mut stream = connect(listen).map_err(|error| {
        format!(
            "failed to connect to {listen}: {error}; if the node is running, pass the flags, environment and \
             --config that it was started with"
        )
    })?;
    let mut response = Vec::new();
    let exchanged = stream
        .write_all(probe.request().as_bytes())
        .and_then(|()| stream.take(RESPONSE_BYTES_MAX).read_to_end(&mut response));
    match (parse(&response), exchanged) {
        (Some((true, body)), _) => Ok(body.status),
        (Some((false, HealthBody { status, reason })), _) => {
            Err(format!("{status}: {}", reason.as_deref().unwrap_or("see the node's log")))
        }
        (None, Err(error)) => Err(format!("the connection to {listen} failed: {error}; see the node's log")),
        (None, Ok(0)) => {
            Err(format!("{listen} closed the connection without a response; see the node's log"))
        }
        (None, Ok(_)) => {
            let line = response.split(|byte| *byte == b'\r').next().unwrap_or_default();
            let line = line.get(..80).unwrap_or(line).escape_ascii();
            Err(format!(
                "unexpected response from {listen}: \"{line}\"; check that a Chronik node listens there"
            ))
        }
    }
}

/// Connects to a listen address; for a wildcard, over the loopback interface.
fn connect(listen: &str) -> io::Result<TcpStream> {
    let reachable = |address: SocketAddr| {
        let hosts: Vec<IpAddr> = match address.ip() {
            // `[::]` includes IPv4, and a container often has no IPv6.
            IpAddr::V6(ip) if ip.is_unspecified() => {
                vec![Ipv4Addr::LOCALHOST.into(), Ipv6Addr::LOCALHOST.into()]
            }
            IpAddr::V4(ip) if ip.is_unspecified() => vec![Ipv4Addr::LOCALHOST.into()],
            _ => return vec![address],
        };
        hosts.into_iter().map(|host| SocketAddr::new(host, address.port())).collect()
    };
    let addresses: Vec<SocketAddr> = listen.to_socket_addrs()?.flat_map(reachable).collect();
    TcpStream::connect(addresses.as_slice())
}

/// Returns whether the check passed, and the body.
fn parse(response: &[u8]) -> Option<(bool, HealthBody)> {
    let (head, body) = std::str::from_utf8(response).ok()?.split_once("\r\n\r\n")?;
    let code = head.strip_prefix("HTTP/1.1 ")?.split(' ').next()?;
    Some((code == "200", serde_json::from_str(body).ok()?))
}
