//! `chronik consume --share-group`: receives records as a member of a share group. Without `--exec`, it prints them and
//! then accepts them.

use std::os::unix::fs::FileTypeExt;
use std::time::{Duration, Instant};

use anyhow::Context;
use chronik_base::ErrorCode;
use chronik_client::{AcquiredPartition, Client, ShareReader};

use super::args::ConsumeArgs;
use super::exec;
use super::print::RecordPrinter;
use crate::stop_signals::StopSignals;
use crate::{names, output};

/// The maximum records per fetch. All must be printed before their locks expire.
const FETCH_RECORDS: i32 = 500;

/// Without `--follow`, the command exits after this long without a record. Share groups have no end to read up to.
const IDLE_EXIT: Duration = Duration::from_secs(1);

/// How long to wait for the brokers when leaving the group.
const LEAVE_TIMEOUT: Duration = Duration::from_secs(5);

/// Prints records until the command is done or interrupted, and leaves the group.
pub async fn run(
    args: &ConsumeArgs,
    client: &Client,
    group: &str,
    topic: &str,
    printer: &mut RecordPrinter<'_>,
) -> anyhow::Result<()> {
    names::topic(client, topic, false).await?;
    let is_piped = std::fs::metadata("/dev/stdout")
        .is_ok_and(|file| file.file_type().is_fifo() || file.file_type().is_socket());
    match &args.exec {
        Some(script) => exec::check(script)?,
        None if is_piped => output::warning(
            "records are accepted once they are in the pipe, so those that its reader does not process are lost; --exec \
             COMMAND accepts a record only if the command succeeds",
        ),
        None => {}
    }
    let mut reader = ShareReader::member(client, group, topic).await?;
    let outcome = consume(args, &mut reader, group, topic, printer).await;
    let _ = tokio::time::timeout(LEAVE_TIMEOUT, reader.close()).await;
    if outcome? {
        output::note(&format!("no records are available; {}", idle_cause(client, group, topic).await));
    }
    Ok(())
}

/// Returns whether it ended without finding any record.
async fn consume(
    args: &ConsumeArgs,
    reader: &mut ShareReader,
    group: &str,
    topic: &str,
    printer: &mut RecordPrinter<'_>,
) -> anyhow::Result<bool> {
    let mut signals = StopSignals::install().context("failed to install signal handlers")?;
    let max = args.max.unwrap_or(u64::MAX);
    let (mut left, mut healthy_at, mut idle_since) = (max, Instant::now(), None);
    let mut has_warned = false;
    while left > 0 {
        let limit =
            i32::try_from(left).unwrap_or(i32::MAX).min(if args.exec.is_some() { 1 } else { FETCH_RECORDS });
        let fetched = tokio::select! {
            biased;
            () = signals.next() => return Ok(false),
            fetched = reader.fetch(limit, IDLE_EXIT) => fetched,
        };
        let may_wait = healthy_at.elapsed() < args.cluster.timeout();
        let is_unreadable =
            fetched.as_ref().is_err_and(|error| error.code() == Some(ErrorCode::KafkaStorageError));
        match fetched {
            // Other records may still arrive.
            Err(error) if args.follow && is_unreadable => {
                if !std::mem::replace(&mut has_warned, true) {
                    output::warning(&format!("{error}; waiting for records that can be read"));
                }
                healthy_at = Instant::now();
            }
            Err(error) if may_wait && ShareReader::may_retry(&error) => idle_since = None,
            Err(error) => return Err(error.into()),
            Ok(acquired) if !acquired.is_empty() => {
                match &args.exec {
                    Some(script) => {
                        left -= u64::from(exec::deliver(script, reader, &acquired, topic, printer).await?)
                    }
                    None => deliver(reader, &acquired, topic, printer, &mut left).await?,
                }
                (healthy_at, idle_since) = (Instant::now(), None);
            }
            Ok(_) if args.follow => healthy_at = Instant::now(),
            Ok(_) if !reader.is_assigned() => anyhow::ensure!(
                may_wait,
                "share group {group} assigned no partition of {topic} within {:?}; `chronik group describe {group}` \
                 shows the group, and --timeout extends the wait",
                args.cluster.timeout()
            ),
            Ok(_) if idle_since.get_or_insert_with(Instant::now).elapsed() >= IDLE_EXIT => break,
            Ok(_) => healthy_at = Instant::now(),
        }
    }
    Ok(left == max && max > 0)
}

/// Returns why a member got no records.
async fn idle_cause(client: &Client, group: &str, topic: &str) -> String {
    let queues = client.describe_group(group).await.map(|group| group.queues).unwrap_or_default();
    match queues
        .iter()
        .find(|queue| queue.topic == topic)
        .map(|queue| (queue.delayed, queue.in_flight, queue.ready))
    {
        None | Some((0, 0, 0)) => format!(
            "a new share group starts at the end of the topic. To deliver all records, including completed ones, run \
             `chronik group reset-offsets {group} --topic {topic} --to-earliest --execute`"
        ),
        Some((delayed, in_flight, ready)) => format!(
            "{delayed} delayed, {in_flight} in flight, and {ready} ready for other members. A crashed member keeps its \
             partitions for share.session.timeout.ms, and --follow waits"
        ),
    }
}

/// Prints the acquired records. Accepts those that were written, and releases the others.
async fn deliver(
    reader: &mut ShareReader,
    acquired: &[AcquiredPartition],
    topic: &str,
    printer: &mut RecordPrinter<'_>,
    left: &mut u64,
) -> anyhow::Result<()> {
    let (mut outcomes, mut failure) = (Vec::new(), Ok(()));
    for one in acquired {
        let mut stdout = std::io::stdout().lock();
        let read = one.visit(&mut outcomes, &mut |record, delivery_count| {
            if *left == 0 || failure.is_err() {
                return false;
            }
            *left -= 1;
            failure = printer.print(&mut stdout, topic, one.partition, record, Some(delivery_count));
            failure.is_ok()
        });
        failure = failure.and(read.map_err(Into::into));
    }
    for (_, error) in reader.acknowledge(&outcomes).await {
        output::warning(&format!("failed to acknowledge records, so they may be delivered again: {error}"));
    }
    failure
}
