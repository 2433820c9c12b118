//! `chronik cluster status`: shows cluster health, with problems and their remedies.

use std::process::ExitCode;
use std::time::{Duration, Instant};

use chronik_client::HttpError;
use clap::Args;

use super::render;
use crate::cluster_view::{self, ClusterView};
use crate::connect::ConnectArgs;
use crate::{arg_parsers, output};

/// The timeout of `--wait` without a value.
pub const DEFAULT_WAIT: &str = "2m";

/// How long `--wait` tolerates denied requests. The node may still be loading its users and ACLs.
pub const DENIAL_GRACE: Duration = Duration::from_secs(5);

const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// Arguments of `chronik cluster status`.
#[derive(Args)]
pub struct StatusArgs {
    /// Exit with 1 unless the cluster is healthy: nothing is FAILING or AT RISK, and every node responds
    #[arg(long)]
    check: bool,
    /// Wait until the cluster is healthy, for at most TIME [default: 2m]. Implies --check
    #[arg(long, value_name = "TIME", num_args = 0..=1, default_missing_value = DEFAULT_WAIT, value_parser = arg_parsers::wait)]
    wait: Option<Duration>,
    /// Treat security settings that differ between nodes as a notice, while a rolling restart changes them
    #[arg(long)]
    allow_different_settings: bool,
}

/// Queries every node and prints the status.
pub async fn run(connect: &ConnectArgs, args: &StatusArgs) -> anyhow::Result<ExitCode> {
    let (security, servers) = (connect.security()?, connect.servers()?);
    let gather = async || {
        let mut view = cluster_view::gather(&security, &servers, connect.http_limit()).await?;
        if args.allow_different_settings {
            view.allow_different_settings();
        }
        anyhow::Ok(view)
    };
    let started = Instant::now();
    let is_done = |view: &anyhow::Result<ClusterView>| match view {
        Ok(view) => view.is_healthy(),
        Err(error) => {
            error.downcast_ref().is_some_and(HttpError::is_denial) && started.elapsed() > DENIAL_GRACE
        }
    };
    let view = poll(args.wait, gather, is_done).await?;
    if connect.json {
        output::json(&view);
    } else {
        output::print(&render::status(&view));
    }
    if (args.check || args.wait.is_some()) && !view.is_healthy() {
        anyhow::bail!("the cluster is not healthy");
    }
    Ok(ExitCode::SUCCESS)
}

/// Repeats `attempt` until its result satisfies `is_done` or `wait` elapses, and returns the last result.
pub async fn poll<T>(
    wait: Option<Duration>,
    attempt: impl AsyncFn() -> T,
    is_done: impl Fn(&T) -> bool,
) -> T {
    let started = Instant::now();
    loop {
        let result = attempt().await;
        let left = wait.unwrap_or_default().saturating_sub(started.elapsed());
        if is_done(&result) || left.is_zero() {
            return result;
        }
        tokio::time::sleep(POLL_INTERVAL.min(left)).await;
    }
}
