//! Fetches the records of a set of partitions, and writes them to standard output.

use std::io;
use std::time::{Duration, Instant};

use chronik_base::ErrorCode;
use chronik_client::{Client, ClientError, TopicReader};

use super::args::ConsumeArgs;
use super::bound::RangeBound;
use super::omissions;
use super::print::RecordPrinter;
use super::progress::HeldAssignment;
use super::range::{PartitionOffsets, ReadRange};
use super::topic_changes::TopicChanges;
use crate::output;

/// The backoff before retrying an unreachable cluster.
pub const PAUSE: Duration = Duration::from_millis(200);

/// How often to look for recreated topics and added partitions.
const METADATA_INTERVAL: Duration = Duration::from_secs(1);

/// Why reading ended without an error.
#[derive(Debug, PartialEq, Eq)]
pub enum ReadEnd {
    /// The command has nothing more to print.
    Complete,
    /// The group took the partitions away.
    Revoked,
}

/// Prints the records from `positions` on. In a group, it reports each written record to `assignment`.
pub async fn print_records(
    args: &ConsumeArgs,
    client: &Client,
    range: &ReadRange,
    positions: &PartitionOffsets,
    printer: &mut RecordPrinter<'_>,
    assignment: Option<&HeldAssignment<'_>>,
) -> anyhow::Result<ReadEnd> {
    let mut readers = range.readers(client, positions);
    let (mut last_response_at, mut has_caught_up) = (Instant::now(), false);
    let (mut refreshed_at, mut may_note_gaps) =
        (Instant::now(), *positions == range.starts && printer.printed() == 0);
    // A group can assign a new partition before this client's metadata has it.
    let may_retry =
        |error: &ClientError| is_unreachable(error) || assignment.is_some() && error.is_temporary();
    let mut last_record_at = Instant::now();
    while !printer.is_at_max() && !readers.iter().all(TopicReader::has_stopped) {
        // Checked before the fetch, so that the last fetch starts after the time of `--until`.
        let follows = args.follows();
        let fetched = print_round(&mut readers, printer, assignment).await?;
        let is_rejected = fetched.as_ref().is_err_and(|error| error.code().is_some());
        if is_rejected || fetched.is_ok() && refreshed_at.elapsed() >= METADATA_INTERVAL {
            // If the cluster is unreachable, the next fetch reports it.
            let changes = TopicChanges::fetch(client, range).await.unwrap_or_default();
            changes.ensure_same_topics()?;
            if args.follow && assignment.is_none() && args.partition.is_empty() {
                changes.add_partitions(range, &mut readers);
            }
            refreshed_at = Instant::now();
        }
        let count = match fetched {
            // A restarting node is soon back or replaced. Records that were already printed are not fetched again.
            Err(error) if may_retry(&error) && last_response_at.elapsed() < args.cluster.timeout() => {
                tokio::time::sleep(PAUSE).await;
                continue;
            }
            Err(error) if assignment.is_some() && error.code() == Some(ErrorCode::OffsetOutOfRange) => {
                anyhow::ensure!(reset_positions(args, client, range, &mut readers).await?, error);
                None
            }
            count => Some(count?),
        };
        last_response_at = Instant::now();
        if count != Some(0) {
            last_record_at = last_response_at;
        } else if let Some(limit) = args.idle_timeout.filter(|limit| last_record_at.elapsed() >= *limit) {
            output::note(&format!("no record arrived for {limit:?} (--timeout-ms)"));
            return Ok(ReadEnd::Complete);
        }
        if assignment.is_some_and(|assignment| !assignment.advance(&readers)) {
            return Ok(ReadEnd::Revoked);
        }
        if may_note_gaps && readers.iter().all(TopicReader::is_at_end) {
            omissions::note_gaps(args, range, &readers, printer.printed());
            may_note_gaps = false;
        }
        if follows {
            // The first topics of a request can fill the whole response.
            readers.rotate_left(1);
        } else if count.is_some() && readers.iter().all(TopicReader::is_at_end) {
            // A busy topic never has an empty fetch.
            if count == Some(0) || has_caught_up {
                break;
            }
            has_caught_up = true;
        }
    }
    if range.read_committed && !printer.is_at_max() {
        omissions::warn_of_open_transactions(args, range, &readers);
    }
    Ok(ReadEnd::Complete)
}

/// Fetches once. The outer error is a failure to print, and the inner one a failure to fetch.
async fn print_round(
    readers: &mut [TopicReader],
    printer: &mut RecordPrinter<'_>,
    assignment: Option<&HeldAssignment<'_>>,
) -> anyhow::Result<Result<usize, ClientError>> {
    let mut is_written = Ok(true);
    let fetched = TopicReader::poll_all(readers, |topic, partition, record| {
        let mut print = || printer.print(&mut io::stdout(), topic, partition, record, None);
        is_written = match assignment {
            Some(assignment) => assignment.write(&(topic.to_owned(), partition), record.offset, print),
            None => print().map(|()| true),
        };
        matches!(is_written, Ok(true)) && !printer.is_at_max()
    })
    .await;
    is_written.map(|_| fetched)
}

/// Returns whether no node was reachable, or a node disconnected before responding.
pub fn is_unreachable(error: &ClientError) -> bool {
    use ClientError::{BrokerUnreachable, Io, NoBootstrap};
    matches!(error, Io { .. } | NoBootstrap(_) | BrokerUnreachable { .. })
}

/// Moves the positions that are outside their log into it. Otherwise the group would fail there at every start.
/// Returns whether there were any.
async fn reset_positions(
    args: &ConsumeArgs,
    client: &Client,
    range: &ReadRange,
    readers: &mut [TopicReader],
) -> Result<bool, ClientError> {
    let mut has_moved = false;
    for reader in readers {
        for (index, position) in reader.positions().clone() {
            let partition = (reader.topic().to_owned(), index);
            let offset_of =
                async |bound: RangeBound| bound.offset_in(client, &partition, range.read_committed).await;
            let (next, cause) = match offset_of(RangeBound::Offset(position)).await? {
                first if first > position => (first, "was deleted before the group read it"),
                end if end < position => (offset_of(args.start()).await?, "is beyond the end of the log"),
                _ => continue,
            };
            output::warning(&format!(
                "offset {position} of {}-{index} {cause}; continuing at offset {next}",
                partition.0
            ));
            reader.seek(index, next);
            has_moved = true;
        }
    }
    Ok(has_moved)
}
