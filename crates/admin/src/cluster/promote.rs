//! `chronik cluster promote`: makes a follower the only voter after the previous voters are permanently lost.

use std::process::ExitCode;

use anyhow::Context;
use chronik_client::post_json;
use chronik_placement::listed;
use chronik_status::{PromoteRequest, PromoteResponse, count};
use clap::Args;

use crate::connect::ConnectArgs;
use crate::output;

/// Arguments of `chronik cluster promote`.
#[derive(Args)]
pub struct PromoteArgs {
    /// Perform the promotion. Without this flag, only show what would happen
    #[arg(long)]
    voters_are_gone: bool,
    /// Also lead partitions for which the node is not in the ISR (unclean election): records that only other replicas
    /// had are lost. Also promote a node that has missed uploads to the bucket
    #[arg(long)]
    unclean: bool,
}

/// Requests the node's promotion to only voter.
pub async fn run(connect: &ConnectArgs, args: &PromoteArgs) -> anyhow::Result<ExitCode> {
    let servers = connect.servers()?;
    let (Some(server), 1) = (servers.first(), servers.len()) else {
        anyhow::bail!("specify exactly one node to promote: --bootstrap-server HOST:PORT");
    };
    connect.name_cluster(None)?;
    let request = PromoteRequest { voters_are_gone: args.voters_are_gone, unclean: args.unclean };
    let response: PromoteResponse =
        post_json(&connect.security()?, server, "/v1/cluster/promote", &request, connect.timeout())
            .await
            .context("promotion failed")?;
    if connect.json {
        output::json(&response);
    } else {
        output::print(&text(&response));
    }
    Ok(ExitCode::SUCCESS)
}

/// Describes the result of a promotion or of its dry run.
pub fn text(response: &PromoteResponse) -> String {
    let (goes_on, leads) =
        if response.done { ("continues", "leads") } else { ("would continue", "would lead") };
    let mut text = format!(
        "node {} {goes_on} as the only voter, without {}; it {leads} {}",
        response.node_id,
        match response.former_voters.as_slice() {
            [] => "any other".to_owned(),
            [one] => format!("voter {one}"),
            several => format!("voters {}", listed(several)),
        },
        count(response.leads, "partition", "partitions")
    );
    if response.led_unclean > 0 {
        text.push_str(&format!(
            ", including {} by unclean election: records that only other replicas had are lost",
            count(response.led_unclean, "partition", "partitions")
        ));
    }
    if response.offline > 0 {
        text.push_str(&format!(
            "\n{} no leader: no in-sync replica remains (--unclean elects an out-of-sync replica)",
            count(response.offline, "partition has", "partitions have")
        ));
    }
    text.push_str(if response.done {
        "\na former voter that returns follows this node as soon as the two connect, and discards \
         records that only it has; until then, clients must not be able to reach it\n"
    } else {
        "\nnothing was changed. A former voter that is still running would continue as a second cluster \
         (split brain): make sure that none is running, then add --voters-are-gone\n"
    });
    text
}
