//! `chronik transaction`: lists, describes and aborts the transactions of any Kafka cluster.

use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context, ensure};
use chronik_client::{Client, ClientError, To};
use chronik_protocol::messages::write_txn_markers::{
    WritableTxnMarker, WritableTxnMarkerTopic, WriteTxnMarkersRequest,
};
use clap::{Args, Subcommand};

use crate::connect::{self, ConnectArgs, RejectionCounter};
use crate::{arg_parsers, output, topic_producers};

const EXAMPLES: &str =
    "An open transaction blocks read_committed consumers. It is aborted when it times out; `abort` aborts it
immediately.

Examples:
  chronik transaction list --open
  chronik transaction list --longer-than 5m
  chronik transaction describe payments
  chronik transaction abort payments
  chronik transaction abort --topic orders --partition 0 --start-offset 1200";

/// Arguments of `chronik transaction`.
#[derive(Args)]
#[command(after_help = EXAMPLES)]
pub struct TransactionArgs {
    #[command(flatten)]
    cluster: ConnectArgs,
    #[command(subcommand)]
    action: TransactionCommand,
}

#[derive(Subcommand)]
enum TransactionCommand {
    /// List transactional ids
    List {
        /// Only ids with an open transaction
        #[arg(long)]
        open: bool,
        /// Only transactions open for longer than this, such as 90s or 5m
        #[arg(long, value_name = "TIME", value_parser = arg_parsers::wait)]
        longer_than: Option<Duration>,
    },
    /// Show the state of transactional ids and the partitions in their transactions
    Describe {
        /// Transactional ids
        #[arg(required = true)]
        ids: Vec<String>,
    },
    /// Abort the open transaction of a transactional id. Its producer is fenced and must be restarted
    Abort {
        /// Transactional ids
        #[arg(required_unless_present = "topic", conflicts_with_all = ["topic", "partition", "start_offset", "force"])]
        ids: Vec<String>,
        /// Instead, abort a hanging transaction, which no coordinator knows, in a partition of this topic
        #[arg(long, requires_all = ["partition", "start_offset"])]
        topic: Option<String>,
        /// The partition of the hanging transaction
        #[arg(long, value_name = "N", requires = "topic")]
        partition: Option<i32>,
        /// Its first offset, which `chronik topic producers` shows
        #[arg(long, value_name = "OFFSET", requires = "topic")]
        start_offset: Option<i64>,
        /// Abort it although no transactional id that you may describe has its producer
        #[arg(long, requires = "topic")]
        force: bool,
    },
}

/// Runs the command.
pub fn run(args: &TransactionArgs) -> ExitCode {
    connect::run(async {
        let client = match args.action {
            TransactionCommand::List { .. } | TransactionCommand::Describe { .. } => {
                args.cluster.connect().await?
            }
            TransactionCommand::Abort { .. } => args.cluster.connect_to_change().await?,
        };
        match &args.action {
            TransactionCommand::List { open, longer_than } => list(args, &client, *open, *longer_than).await,
            TransactionCommand::Describe { ids } => describe(args, &client, ids).await,
            TransactionCommand::Abort {
                topic: Some(topic),
                partition: Some(partition),
                start_offset: Some(offset),
                force,
                ..
            } => abort_hanging(args, &client, topic, *partition, *offset, *force).await,
            TransactionCommand::Abort { ids, .. } => abort(args, &client, ids).await,
        }
    })
}

async fn list(
    args: &TransactionArgs,
    client: &Client,
    open: bool,
    longer_than: Option<Duration>,
) -> anyhow::Result<ExitCode> {
    let found = client.transactions(open, longer_than).await?;
    let mut rejections = RejectionCounter::default();
    found.rejections.iter().for_each(|error| rejections.note(error));
    if args.cluster.json {
        output::json(&found.transactions);
    } else {
        let rows = found.transactions.into_iter().map(|one| {
            [one.transactional_id, one.state, one.producer_id.to_string(), one.coordinator.to_string()]
        });
        output::table(["TRANSACTIONAL ID", "STATE", "PRODUCER ID", "COORDINATOR"], rows);
    }
    Ok(rejections.exit_code())
}

/// Unwraps the result for a transactional id. Prints a rejection and returns `None` for it.
fn known<T>(
    outcome: Result<T, ClientError>,
    rejections: &mut RejectionCounter,
) -> Result<Option<T>, ClientError> {
    match outcome {
        Ok(known) => Ok(Some(known)),
        Err(ClientError::Refused { what, code, .. }) => {
            rejections.check(code, Some("`chronik transaction list` shows all transactional ids"), || what);
            Ok(None)
        }
        Err(error) => Err(error),
    }
}

async fn describe(args: &TransactionArgs, client: &Client, ids: &[String]) -> anyhow::Result<ExitCode> {
    let mut rejections = RejectionCounter::default();
    let mut all = Vec::new();
    for id in ids {
        all.extend(known(client.describe_transaction(id).await, &mut rejections)?);
    }
    if args.cluster.json {
        output::json(&all);
        return Ok(rejections.exit_code());
    }
    let rows = all.into_iter().map(|one| {
        let open =
            one.open_for_ms.map_or_else(|| "-".to_owned(), |ms| format!("{:.1} s", ms as f64 / 1000.0));
        let producer = format!("{} epoch {}", one.producer_id, one.producer_epoch);
        [one.transactional_id, one.state, open, producer, one.partitions.join(" ")]
    });
    output::table(["TRANSACTIONAL ID", "STATE", "OPEN FOR", "PRODUCER", "PARTITIONS"], rows);
    Ok(rejections.exit_code())
}

async fn abort(args: &TransactionArgs, client: &Client, ids: &[String]) -> anyhow::Result<ExitCode> {
    let mut rejections = RejectionCounter::default();
    let mut aborted = Vec::new();
    for id in ids {
        match known(client.abort_transaction(id).await, &mut rejections)? {
            Some(state) if state == "Ongoing" => aborted.push(id),
            Some(state) => {
                output::warning(&format!(
                    "transactional id {id} has no open transaction: its state is {state}"
                ));
            }
            None => {}
        }
    }
    if args.cluster.json {
        output::json(&aborted);
    } else {
        aborted.iter().for_each(|id| output::line(&format!("aborted the transaction of {id}")));
    }
    Ok(rejections.exit_code())
}

/// Writes an abort marker to one partition, as Kafka's `kafka-transactions.sh abort` does (KIP-664).
async fn abort_hanging(
    args: &TransactionArgs,
    client: &Client,
    topic: &str,
    partition: i32,
    start_offset: i64,
    force: bool,
) -> anyhow::Result<ExitCode> {
    let (name, producers) =
        (format!("{topic}-{partition}"), topic_producers::producers(client, topic, partition).await?);
    let producer = producers.iter().find(|producer| producer.transaction_start_offset == Some(start_offset));
    let producer = producer.with_context(|| {
        format!("no open transaction of {name} starts at offset {start_offset}; `chronik topic producers {topic}` shows them")
    })?;
    // A coordinator would commit the transaction in its other partitions.
    let listing = client.transactions(false, None).await?;
    listing.rejections.into_iter().next().map_or(Ok(()), Err)?;
    let known = listing.transactions.iter().find(|known| known.producer_id == producer.producer_id);
    // The listing silently omits the ids that the caller may not describe.
    ensure!(
        known.is_some() || force,
        "cannot check that the transaction is hanging: no transactional id that you may describe has producer {}. Repeat \
         the command with Describe on all transactional ids. If you have that, the coordinator has forgotten the \
         producer: add --force",
        producer.producer_id
    );
    if let Some(known) = known {
        let id = &known.transactional_id;
        ensure!(
            !client.describe_transaction(id).await?.partitions.contains(&name),
            "the transaction is not hanging: transactional id {id} has it in the state {}. To abort it, run \
             `chronik transaction abort {id}`",
            known.state
        );
    }
    let marker = WritableTxnMarker {
        producer_id: producer.producer_id,
        producer_epoch: i16::try_from(producer.producer_epoch)?,
        transaction_result: false,
        topics: vec![WritableTxnMarkerTopic { name: topic.into(), partition_indexes: vec![partition] }],
        coordinator_epoch: producer.coordinator_epoch.max(0),
        ..WritableTxnMarker::default()
    };
    let leader = To::Broker(client.leader(topic, partition).await?);
    let response = client.send(leader, &WriteTxnMarkersRequest { markers: vec![marker] }).await?;
    let results =
        response.markers.iter().flat_map(|marker| &marker.topics).flat_map(|topic| &topic.partitions);
    for result in results {
        ClientError::check(result.error_code, None, || name.clone())?;
    }
    if args.cluster.json {
        output::json(producer);
    } else {
        output::line(&format!("aborted the transaction of producer {} in {name}", producer.producer_id));
    }
    Ok(ExitCode::SUCCESS)
}
