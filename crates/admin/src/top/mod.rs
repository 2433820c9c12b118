//! `chronik top`: shows the busiest topics, partitions, clients and principals of the cluster.

mod merge;
mod render;

use std::io::IsTerminal;
use std::process::ExitCode;
use std::time::Duration;

use chronik_status::{TRAFFIC_ROWS_MAX, TrafficOrder};
use clap::Args;
use clap::builder::{PossibleValuesParser, TypedValueParser};

use self::merge::{ClusterTraffic, merge};
use crate::connect::{self, ConnectArgs};
use crate::{arg_parsers, cluster_view, output};

/// The rows of each table without `--limit`.
const ROWS_DEFAULT: usize = 10;

const EXAMPLES: &str =
    "Rates cover the last 10 to 15 seconds. On a terminal, the view refreshes until Ctrl-C.
This needs Describe on the cluster, and lists only the topics that you may describe.

Examples:
  chronik top                          watch the busiest topics, partitions, clients and principals
  chronik top --sort errors --once     show whose requests fail
  chronik top --json --limit 100";

/// Arguments of `chronik top`.
#[derive(Args)]
#[command(after_help = EXAMPLES)]
pub struct TopArgs {
    #[command(flatten)]
    connect: ConnectArgs,
    /// Rank by this figure; `bytes` is the sum of in and out
    #[arg(long, value_name = "FIGURE", default_value = "bytes", value_parser = order_parser())]
    sort: TrafficOrder,
    /// Maximum number of rows in each table, up to 1000 [default: 10, or as many as fit the terminal]
    #[arg(long, value_name = "N", value_parser = limit)]
    limit: Option<usize>,
    /// Print once, as with --json or if the output is not a terminal
    #[arg(long)]
    once: bool,
    /// Refresh interval: seconds, or a duration such as 500ms
    #[arg(long, value_name = "SECONDS", default_value = "2", value_parser = arg_parsers::wait, conflicts_with_all = ["once", "json"])]
    interval: Duration,
}

fn order_parser() -> impl TypedValueParser<Value = TrafficOrder> {
    PossibleValuesParser::new(TrafficOrder::ALL.map(TrafficOrder::name))
        .try_map(|name| name.parse::<TrafficOrder>())
}

fn limit(text: &str) -> Result<usize, String> {
    let limit = arg_parsers::positive(text)?;
    if limit <= TRAFFIC_ROWS_MAX { Ok(limit) } else { Err(format!("the maximum is {TRAFFIC_ROWS_MAX}")) }
}

/// Runs the command.
pub fn run(args: &TopArgs) -> ExitCode {
    connect::run(async {
        let is_live = !args.once && !args.connect.json && std::io::stdout().is_terminal();
        let limit = args.limit.unwrap_or(if is_live { TRAFFIC_ROWS_MAX } else { ROWS_DEFAULT });
        let first = gather(args, limit).await?;
        if is_live {
            watch(args, limit, first).await;
        }
        if args.connect.json {
            output::json(&first);
        } else {
            output::print(&render::report(&first));
        }
        // Standard output is probably read by a program.
        if first.is_partial && !std::io::stdout().is_terminal() {
            output::warning("the result is partial: some nodes did not report their traffic");
        }
        Ok(ExitCode::SUCCESS)
    })
}

/// Redraws the terminal until the process is interrupted. It outlasts a restart of the cluster.
async fn watch(args: &TopArgs, limit: usize, first: ClusterTraffic) -> ! {
    let mut latest = Ok(first);
    loop {
        let (height, width) = console::Term::stdout().size();
        output::print(&render::screen(&latest, height.into(), width.into()));
        tokio::time::sleep(args.interval).await;
        latest = gather(args, limit).await;
    }
}

async fn gather(args: &TopArgs, limit: usize) -> anyhow::Result<ClusterTraffic> {
    let connect = &args.connect;
    // Each node sends all the rows that it can: a client may be busy overall without being so on any one node.
    let path = format!("/v1/cluster/traffic?sort={}", args.sort.name());
    let responses =
        cluster_view::query_cluster(&connect.security()?, &connect.servers()?, &path, connect.http_limit())
            .await?;
    merge(responses, args.sort, limit)
}

#[cfg(test)]
mod tests {
    use chronik_base::NodeId;
    use chronik_status::{NodeTraffic, TrafficRates, TrafficReport, TrafficRow, TrafficSource};

    use super::*;
    use crate::cluster_view::NodeResult;

    /// Returns a node's response, in which 30 topics and one client have traffic.
    fn response(id: NodeId, client_id: &str) -> (String, NodeResult<TrafficReport>) {
        let per_second = |bytes_in| TrafficRates { bytes_in, records_in: 2.0, ..TrafficRates::default() };
        let mut report = TrafficReport::default();
        report.nodes.push(NodeTraffic { id, window_ms: 12_000, per_second: per_second(1024.0) });
        report.topics.rows.extend((1..=30).map(|index| TrafficRow {
            source: TrafficSource { topic: Some(format!("t{index}")), ..TrafficSource::default() },
            per_second: per_second(f64::from(index)),
        }));
        let (client_id, principal) = (Some(client_id.to_owned()), Some("User:a".to_owned()));
        let source = TrafficSource { client_id, principal, ..TrafficSource::default() };
        report.clients.rows.push(TrafficRow { source, per_second: per_second(1024.0) });
        (format!("host:{id}"), Ok(report))
    }

    #[test]
    fn nodes_are_summed_and_those_without_a_report_are_named() {
        let down = ("host:4".to_owned(), Err("connection refused".to_owned()));
        let responses =
            [(1, response(1, "app")), (2, response(2, "app")), (3, response(1, "app")), (4, down.clone())];
        let traffic = merge(responses.into(), TrafficOrder::Bytes, 1).unwrap();
        let expected = "\
2 of 4 nodes, last 12 s: 2.0 KiB/s and 4.0 records/s in, 0 B/s and 0 records/s out, 0 errors/s
PARTIAL: no traffic from node 3 at host:1: responded as node 1
PARTIAL: no traffic from node 4 at host:4: connection refused

      IN/s  RECORDS/s       OUT/s  RECORDS/s  ERRORS/s  TOPIC (top 1)
      60 B        4.0         0 B          0         0  t30

      IN/s  RECORDS/s       OUT/s  RECORDS/s  ERRORS/s  CLIENT ID (PRINCIPAL)
   2.0 KiB        4.0         0 B          0         0  app (User:a)
";
        assert_eq!(render::report(&traffic), expected);
        let error = merge([(4, down)].into(), TrafficOrder::Bytes, 1).err().unwrap();
        assert_eq!(error.to_string(), "no node reported its traffic: node 4 at host:4: connection refused");
    }

    #[test]
    fn the_live_view_fills_the_terminal_and_names_cannot_control_it() {
        let traffic = merge([(1, response(1, "a\x1b[2J\nb"))].into(), TrafficOrder::Bytes, 1_000);
        for height in [1, 3, 10, 24] {
            let screen = render::screen(&traffic, height, 200);
            assert_eq!(screen.matches('\n').count(), height - 1, "{screen}");
            assert_eq!(screen.contains(r"a\u{1b}[2J\nb (User:a)"), height >= 10, "{screen}");
        }
        assert!(render::screen(&traffic, 24, 200).contains("TOPIC (top 17)"));
        assert!(
            render::screen(&Err(anyhow::anyhow!("no node responded")), 24, 80).contains("no node responded")
        );
    }
}
