//! `chronik link promote` and `failover`.

use std::convert::Infallible;
use std::io::IsTerminal;
use std::time::Duration;

use anyhow::ensure;
use chronik_client::HttpMethod;
use chronik_status::{CUTOVER_TIMEOUT_DEFAULT_MS, CutoverRequest, CutoverResponse};
use clap::Args;

use super::api::LinkApi;
use super::render;
use super::settings::{link_name, topic_pattern};
use crate::output;

/// How long the node may take beyond the cutover's timeout, to switch or to roll back.
const RESPONSE_MARGIN: Duration = Duration::from_secs(70);
const PROGRESS_INTERVAL: Duration = Duration::from_secs(1);

#[derive(Args)]
struct CutoverArgs {
    /// The link
    #[arg(value_parser = link_name)]
    name: String,
    /// The topics, which switch together; * stands for any text
    #[arg(long, required = true, value_name = "PATTERN[,...]", value_delimiter = ',', value_parser = topic_pattern)]
    topics: Vec<String>,
}

/// Arguments of `chronik link promote`.
#[derive(Args)]
pub struct LinkPromoteArgs {
    #[command(flatten)]
    target: CutoverArgs,
    /// Promote although groups consume the topics at the source. Their later commits are not synced
    #[arg(long)]
    allow_active_groups: bool,
    /// Promote during a pause of 2 s, although producers write to the source. Their later records are not copied
    #[arg(long)]
    allow_active_producers: bool,
}

/// Arguments of `chronik link failover`.
#[derive(Args)]
pub struct FailoverArgs {
    #[command(flatten)]
    target: CutoverArgs,
    /// Perform the failover; without this flag, only show the topics and their last known lag
    #[arg(long)]
    execute: bool,
}

pub async fn promote(api: &LinkApi<'_>, args: &LinkPromoteArgs) -> anyhow::Result<()> {
    let LinkPromoteArgs { allow_active_groups, allow_active_producers, .. } = *args;
    let request = CutoverRequest { allow_active_groups, allow_active_producers, ..CutoverRequest::default() };
    cut_over(api, "promote", &args.target, request).await
}

pub async fn failover(api: &LinkApi<'_>, args: &FailoverArgs) -> anyhow::Result<()> {
    if args.execute {
        return cut_over(api, "failover", &args.target, CutoverRequest::default()).await;
    }
    api.connect.name_cluster(None)?;
    let status = api.status(&args.target.name, &args.target.topics, false).await?;
    api.print(&status, &render::failover_preview(&status));
    output::note(
        "nothing was changed; add --execute to fail over, which cannot be undone. If the source is reachable, `chronik \
         link promote` loses no records",
    );
    Ok(())
}

async fn cut_over(
    api: &LinkApi<'_>,
    route: &str,
    target: &CutoverArgs,
    request: CutoverRequest,
) -> anyhow::Result<()> {
    // The request timeout of a profile must not decide how long producers are blocked.
    let timeout = api.connect.timeout_flag().unwrap_or(Duration::from_millis(CUTOVER_TIMEOUT_DEFAULT_MS));
    let timeout_ms = Some(timeout.as_millis() as u64);
    let request = CutoverRequest { topics: target.topics.clone(), timeout_ms, ..request };
    let path = format!("/{}/{route}", target.name);
    let change =
        api.change_within::<CutoverResponse>(HttpMethod::POST, &path, &request, timeout + RESPONSE_MARGIN);
    let response = tokio::select! {
        response = change => response?,
        never = show_progress(api, target), if std::io::stderr().is_terminal() => match never {},
    };
    api.print(&response, &render::cutover(&response));
    ensure!(
        response.done,
        "the cutover has not finished, and continues: repeat the command to wait for it, or find the cause with \
         `chronik link status {}`",
        target.name
    );
    Ok(())
}

async fn show_progress(api: &LinkApi<'_>, target: &CutoverArgs) -> Infallible {
    loop {
        tokio::time::sleep(PROGRESS_INTERVAL).await;
        if let Ok(status) = api.status(&target.name, &target.topics, false).await {
            output::progress(&render::progress(&status));
        }
    }
}
