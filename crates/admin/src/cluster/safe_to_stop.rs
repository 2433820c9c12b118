//! `chronik cluster safe-to-stop`: whether the cluster stays available without a node.

use std::io::IsTerminal;
use std::process::ExitCode;
use std::time::{Duration, Instant};

use chronik_base::NodeId;
use chronik_client::{HttpError, Security, get_json};
use chronik_status::StopCheck;
use clap::Args;

use super::status::{DEFAULT_WAIT, DENIAL_GRACE, poll};
use crate::connect::ConnectArgs;
use crate::{arg_parsers, output};

/// Arguments of `chronik cluster safe-to-stop`.
#[derive(Args)]
pub struct SafeToStopArgs {
    /// The node id
    #[arg(value_name = "NODE", value_parser = arg_parsers::node)]
    node: NodeId,
    /// Wait until it is safe, for at most TIME [default: 2m]
    #[arg(long, value_name = "TIME", num_args = 0..=1, default_missing_value = DEFAULT_WAIT, value_parser = arg_parsers::wait)]
    wait: Option<Duration>,
}

/// Exits with 0 only if a node confirms that it is safe.
pub async fn run(connect: &ConnectArgs, args: &SafeToStopArgs) -> anyhow::Result<ExitCode> {
    let (security, servers) = (connect.security()?, connect.servers()?);
    let request = async || check(&security, &servers, args.node, connect.http_limit()).await;
    if args.wait.is_some() && std::io::stderr().is_terminal() {
        output::note(&format!("waiting until node {} is safe to stop", args.node));
    }
    let started = Instant::now();
    let is_done =
        |(check, is_denied): &(StopCheck, bool)| check.safe || *is_denied && started.elapsed() > DENIAL_GRACE;
    let (check, _) = poll(args.wait, request, is_done).await;
    if connect.json {
        output::json(&check);
    } else if check.safe {
        output::line(&format!("node {} is safe to stop", args.node));
    } else {
        output::line(&format!("node {} is NOT safe to stop: {}", args.node, check.reasons.join("; ")));
    }
    Ok(if check.safe { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

/// Returns the verdict of the first server that has one, and whether every server denied the request.
async fn check(security: &Security, servers: &[String], node: NodeId, limit: Duration) -> (StopCheck, bool) {
    let path = format!("/v1/cluster/safe-to-stop?node={node}");
    let (mut reasons, mut denials) = (Vec::new(), 0);
    for server in servers {
        match get_json(security, server, &path, limit).await {
            Ok(check) => return (check, false),
            Err(HttpError::Refused { status: 409, message, .. }) => {
                reasons = vec![message];
                break;
            }
            Err(error) => {
                denials += usize::from(error.is_denial());
                reasons.push(format!("the check failed: {error}"));
            }
        }
    }
    (StopCheck { node_id: node, safe: false, reasons }, denials == servers.len())
}
