//! `chronik acl explain`: names the rule that decides an operation.

use std::net::IpAddr;
use std::process::ExitCode;

use chronik_access::{Principal, ResourceKind, parse_member};
use chronik_status::AclExplainRequest;
use clap::Args;

use crate::connect::ConnectArgs;
use crate::output;
use crate::user_group::access_api;

/// Arguments of `chronik acl explain`.
#[derive(Args)]
pub struct AclExplainArgs {
    /// The user, as NAME or User:NAME. Explaining another user needs Describe on the cluster
    #[arg(value_name = "USER", value_parser = parse_member)]
    principal: Principal,
    /// One operation, such as read or describe-configs
    operation: String,
    /// topic:NAME, group:NAME, transactional-id:NAME or cluster; any other name is a topic
    #[arg(value_parser = resource)]
    resource: (ResourceKind, String),
    /// The client's IP address [default: yours, as the node sees it]
    #[arg(long, value_name = "ADDRESS")]
    host: Option<IpAddr>,
    /// Assume that the user's token claims these groups; repeatable. Write a name that has a comma as Group:NAME
    /// [default: none, or for yourself, your token's]
    #[arg(long = "claimed-group", value_name = "NAME[,...]")]
    claimed_groups: Vec<String>,
}

fn resource(text: &str) -> Result<(ResourceKind, String), String> {
    match text.split_once(':') {
        Some((kind, name)) => ResourceKind::from_name(kind)
            .map(|kind| (kind, name.to_owned()))
            .ok_or_else(|| "expected topic:NAME, group:NAME, transactional-id:NAME or cluster".to_owned()),
        None if text.eq_ignore_ascii_case("cluster") => Ok((ResourceKind::Cluster, String::new())),
        None => Ok((ResourceKind::Topic, text.to_owned())),
    }
}

/// Splits a list at its commas. `Group:NAME` and a distinguished name, such as `cn=ops,dc=example`, are one group.
fn group_names(text: &str) -> Vec<&str> {
    match text.strip_prefix("Group:") {
        Some(name) if !name.contains(",Group:") => vec![name],
        None if text.contains('=') => vec![text],
        _ => text.split(',').map(str::trim).map(|name| name.strip_prefix("Group:").unwrap_or(name)).collect(),
    }
}

/// Runs the command. A denial is a result, and not a failure.
pub async fn run(cluster: &ConnectArgs, args: &AclExplainArgs) -> anyhow::Result<ExitCode> {
    let claimed = args.claimed_groups.iter().flat_map(|text| group_names(text)).map(str::to_owned);
    let request = AclExplainRequest {
        user: args.principal.to_string(),
        operation: args.operation.clone(),
        resource_type: args.resource.0.to_string(),
        resource: args.resource.1.clone(),
        host: args.host.map(|host| host.to_string()),
        claimed_groups: (!args.claimed_groups.is_empty()).then(|| claimed.collect()),
    };
    let explanation = access_api(cluster)?.explain(&request).await?;
    if cluster.json {
        output::json(&explanation);
    } else {
        let word = if explanation.allowed { "allowed" } else { "denied" };
        output::line(&output::printable(&format!("{word}: {}", explanation.verdict())));
        for (label, text) in explanation.details() {
            output::line(&output::printable(&format!("  {label}: {text}")));
        }
    }
    Ok(ExitCode::SUCCESS)
}
