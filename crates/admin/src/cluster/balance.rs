//! `chronik cluster balance`: shows the background balancer's plan and its reasons, and sets the balancer's mode.

use std::process::ExitCode;
use std::time::{Duration, Instant};

use chronik_base::NodeId;
use chronik_client::{Client, ConfigOwner};
use chronik_config::BalancerMode;
use chronik_placement::listed;
use chronik_status::{BalanceMove, BalanceReport, bytes, count, duration};
use clap::Args;
use clap::builder::PossibleValuesParser;

use crate::cluster_view;
use crate::connect::ConnectArgs;
use crate::output;

const MODE: &str = "balancer.mode";

/// Kafka's config source `DYNAMIC_BROKER_CONFIG`.
const OWN_DYNAMIC: i8 = 2;

/// Maximum number of planned changes in the table. `--json` lists all.
const ROWS_MAX: usize = 20;

/// Arguments of `chronik cluster balance`.
#[derive(Args)]
pub struct BalanceArgs {
    /// Set balancer.mode for all brokers first; in dry-run the balancer only plans
    #[arg(long, value_parser = PossibleValuesParser::new(BalancerMode::WORDS))]
    mode: Option<String>,
}

/// Sets the mode if one is given, and prints the metadata leader's plan.
pub async fn run(connect: &ConnectArgs, args: &BalanceArgs) -> anyhow::Result<ExitCode> {
    if let Some(mode) = &args.mode {
        let client = connect.connect_to_change().await?;
        client.alter_configs(ConfigOwner::AllBrokers, &[(MODE.to_owned(), mode.clone())], &[], false).await?;
        let others = with_another_mode(&client, mode).await?;
        anyhow::ensure!(
            others.is_empty(),
            "{MODE} is {mode} for all brokers, but these brokers have an override, which applies when \
             they are the metadata leader: {}. Delete it with `chronik cluster alter --node ID --unset \
             {MODE}`",
            listed(&others)
        );
    }
    // A balancer that was just enabled, or has just moved to another node, is still in its first round.
    let deadline = Instant::now() + connect.timeout();
    let report = loop {
        let report = leaders_report(connect).await?;
        let has_mode = args.mode.as_ref().is_none_or(|mode| *mode == report.mode);
        if has_mode && (report.plan_age_ms.is_some() || report.mode == BalancerMode::Off.word()) {
            break report;
        }
        if Instant::now() >= deadline {
            anyhow::ensure!(
                has_mode,
                "balancer.mode is set for all brokers, but the metadata leader, node {}, still uses {}: \
                 delete that broker's balancer.mode override",
                report.node_id,
                report.mode
            );
            break report;
        }
        tokio::time::sleep(Duration::from_millis(100)).await;
    };
    if connect.json {
        output::json(&report);
    } else {
        output::print(&text(&report));
    }
    Ok(ExitCode::SUCCESS)
}

/// Returns the running brokers whose per-broker dynamic setting differs from `mode`.
async fn with_another_mode(client: &Client, mode: &str) -> anyhow::Result<Vec<NodeId>> {
    let mut others = Vec::new();
    for broker in client.metadata(Some(&[]), false).await?.brokers {
        // An unreachable broker must not prevent the mode change.
        let configs =
            client.configs(ConfigOwner::Broker(broker.node_id), Some(&[MODE])).await.unwrap_or_default();
        if configs.iter().any(|one| one.config_source == OWN_DYNAMIC && one.value.as_deref() != Some(mode)) {
            others.push(broker.node_id);
        }
    }
    Ok(others)
}

async fn leaders_report(connect: &ConnectArgs) -> anyhow::Result<BalanceReport> {
    let (security, servers) = (connect.security()?, connect.servers()?);
    let responses = cluster_view::query_cluster::<BalanceReport>(
        &security,
        &servers,
        "/v1/cluster/balance",
        connect.http_limit(),
    )
    .await?;
    let mut failures = String::new();
    for (id, (_, response)) in responses {
        match response {
            Ok(report) if report.metadata_leader == Some(id) => return Ok(report),
            Ok(_) => {}
            Err(error) => failures.push_str(&format!("\nnode {id}: {error}")),
        }
    }
    anyhow::bail!(
        "no metadata leader returned a balancer report: check `chronik cluster status`, and upgrade \
         nodes that lack the endpoint{failures}"
    )
}

fn text(report: &BalanceReport) -> String {
    if report.mode == BalancerMode::Off.word() {
        return "the balancer is off; `chronik cluster balance --mode dry-run` shows what it would do\n"
            .to_owned();
    }
    let mut text = format!("balancer: {}, on node {}", report.mode, report.node_id);
    let Some(age_ms) = report.plan_age_ms else { return text + "; its first round has not completed\n" };
    text.push_str(&format!(", planned {} ago\n", duration(age_ms)));
    for reason in &report.waiting {
        text.push_str(&format!("waiting: {reason}\n"));
    }
    if !report.nodes.is_empty() {
        let rows = report.nodes.iter().map(|node| {
            let disk = match node.disk_bytes {
                0 => "-".to_owned(),
                size => format!("{} of {}", bytes(node.disk_used_bytes), bytes(size)),
            };
            let load = format!("{}/s", bytes(node.load_bytes_per_sec));
            [node.id.to_string(), node.state.clone(), bytes(node.replica_bytes), disk, load]
        });
        text.push_str(&format!(
            "\n{}",
            output::table_text(["NODE", "STATE", "REPLICAS", "DISK USED", "LOAD"], rows)
        ));
    }
    if report.in_progress.is_empty() && report.planned.is_empty() {
        return text + if report.waiting.is_empty() { "\nthe cluster is balanced\n" } else { "" };
    }
    let row = |state: &str, one: &BalanceMove| {
        let (place, change) = (
            format!("{}-{}", one.topic, one.partition),
            format!("{} -> {}", listed(&one.from), listed(&one.to)),
        );
        [state.to_owned(), place, one.kind.name().to_owned(), change, bytes(one.bytes), one.reason.clone()]
    };
    let rows = report.in_progress.iter().map(|one| row("in progress", one));
    let rows = rows.chain(report.planned.iter().take(ROWS_MAX).map(|one| row("planned", one)));
    let head = ["STATE", "PARTITION", "KIND", "REPLICAS", "SIZE", "REASON"];
    text.push_str(&format!("\n{}", output::table_text(head, rows)));
    if report.planned.len() > ROWS_MAX {
        let more = count((report.planned.len() - ROWS_MAX) as u64, "more change", "more changes");
        text.push_str(&format!("and {more}; --json lists all\n"));
    }
    text
}
