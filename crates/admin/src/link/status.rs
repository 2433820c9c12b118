//! `chronik link list` and `status`.

use std::time::Duration;

use anyhow::{bail, ensure};
use chronik_client::HttpError;
use chronik_status::LinkStatus;
use clap::Args;

use super::api::LinkApi;
use super::render;
use super::settings::{link_name, topic_pattern};
use crate::cluster::{DEFAULT_WAIT, poll};
use crate::{arg_parsers, output};

/// Arguments of `chronik link status`.
#[derive(Args)]
pub struct LinkStatusArgs {
    /// The link [default: the only one]
    #[arg(value_parser = link_name)]
    name: Option<String>,
    /// Only these topics; * stands for any text
    #[arg(long, value_name = "PATTERN[,...]", value_delimiter = ',', value_parser = topic_pattern)]
    topics: Vec<String>,
    /// List each partition
    #[arg(long)]
    partitions: bool,
    /// Exit with 1 unless it is safe to promote the topics
    #[arg(long)]
    check: bool,
    /// Wait until it is safe, for at most TIME [default: 2m]. Implies --check
    #[arg(long, value_name = "TIME", num_args = 0..=1, default_missing_value = DEFAULT_WAIT, value_parser = arg_parsers::wait)]
    wait: Option<Duration>,
}

pub async fn list(api: &LinkApi<'_>) -> anyhow::Result<()> {
    let links = api.list().await?.links;
    api.print(&links, &render::list(&links));
    Ok(())
}

pub async fn show(api: &LinkApi<'_>, args: &LinkStatusArgs) -> anyhow::Result<()> {
    let name = match &args.name {
        Some(name) => name.clone(),
        None => only_link(api).await?,
    };
    let request = async || {
        let status = api.status(&name, &args.topics, args.partitions).await;
        output::progress(
            &status.as_ref().map_or_else(|_| "waiting for the cluster".to_owned(), render::progress),
        );
        status
    };
    let status = poll(args.wait, request, ends_wait).await;
    output::progress("");
    let status = status?;
    api.print(&status, &render::status(&status));
    if args.check || args.wait.is_some() {
        ensure!(render::has_mirrors(&status), "there is no mirror topic to promote");
        ensure!(status.safe_to_promote, "it is not safe to promote");
    }
    Ok(())
}

fn ends_wait(status: &Result<LinkStatus, HttpError>) -> bool {
    match status {
        Ok(status) if status.topics.is_empty() => false,
        Ok(status) => status.safe_to_promote || !render::has_mirrors(status),
        Err(HttpError::Refused { status: 400..500, .. } | HttpError::NotFound { .. }) => true,
        Err(error) => error.is_denial(),
    }
}

async fn only_link(api: &LinkApi<'_>) -> anyhow::Result<String> {
    let names: Vec<String> = api.list().await?.links.into_iter().map(|link| link.name).collect();
    match names.as_slice() {
        [] => bail!("the cluster has no links: create one with `chronik link create`"),
        [name] => Ok(name.clone()),
        _ => bail!("the cluster has several links: name one of {}", names.join(", ")),
    }
}
