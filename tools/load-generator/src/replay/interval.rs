//! The measured interval of a replay: its length, and the resources that were used in it.

use super::ReplayArgs;
use super::batches::EventBatches;
use super::load::Totals;
use super::report::{ReplayKind, ReplayResult, SCHEMA, ServerCost};
use crate::args::Acks;
use crate::interrupt;
use crate::machine::ProcessorWatch;
use crate::procfs::{ThreadWatch, Watch, write_call_bytes};
use crate::result::ProcessorTime;
use anyhow::{Result, bail, ensure};
use std::time::Instant;

/// The counters at the start of an interval.
pub(super) struct Interval {
    servers: Watch,
    server_threads: ThreadWatch,
    server_written_bytes: Option<u64>,
    client: Watch,
    processors: ProcessorWatch,
    started: Instant,
}

/// An interval that has ended for the client. The servers' usage counts until [`EndedInterval::result`].
pub(super) struct EndedInterval<'a> {
    start: &'a Interval,
    seconds: f64,
    client_cores_busy: f64,
    processor_time: Option<ProcessorTime>,
}

impl Interval {
    pub(super) fn start(server_pids: &[u32]) -> Result<Self> {
        Ok(Self {
            servers: Watch::start(server_pids)?,
            server_threads: ThreadWatch::start(server_pids),
            server_written_bytes: write_call_bytes(server_pids),
            client: Watch::start(&[std::process::id()])?,
            processors: ProcessorWatch::start(),
            started: Instant::now(),
        })
    }

    pub(super) fn end(&self) -> Result<EndedInterval<'_>> {
        let seconds = self.started.elapsed().as_secs_f64();
        let client = self.client.finish().into_iter().collect::<Result<Vec<_>>>()?;
        Ok(EndedInterval {
            start: self,
            seconds,
            client_cores_busy: client.iter().map(|process| process.cores_busy).sum(),
            processor_time: self.processors.finish(),
        })
    }
}

impl EndedInterval<'_> {
    /// Relates the interval to what was completed in it. Fails if that is nothing.
    pub(super) fn result(
        self,
        kind: ReplayKind,
        totals: &Totals,
        args: &ReplayArgs,
        batches: &EventBatches,
    ) -> Result<ReplayResult> {
        let Self { start, seconds, client_cores_busy, processor_time } = self;
        let (servers, threads) = (start.servers.finish(), start.server_threads.finish());
        let written = write_call_bytes(&args.server_pids).zip(start.server_written_bytes);
        let written = written.map(|(after, before)| after.saturating_sub(before));
        let interrupted = interrupt::requested();
        if totals.records == 0 {
            ensure!(!interrupted, "interrupted before the first measured response");
            ensure!(
                kind == ReplayKind::Produce || args.acks == Acks::All,
                "no records were fetched; with --acks 1 they may not be committed yet: use --acks all"
            );
            bail!("no response arrived within --duration {}: raise it", args.duration);
        }
        let servers = servers.into_iter().collect::<Result<Vec<_>>>()?;
        let megabytes = totals.records as f64 * batches.uncompressed_bytes_per_record() / 1e6;
        let received = (kind == ReplayKind::Produce).then_some(totals.wire_bytes);
        Ok(ReplayResult {
            schema: SCHEMA,
            kind: kind.name(),
            settings: args.clone(),
            interrupted,
            seconds,
            requests: totals.latencies.count(),
            records: totals.records,
            megabytes_per_second: megabytes / seconds,
            wire_megabytes_per_second: totals.wire_bytes as f64 / 1e6 / seconds,
            latency: totals.latencies.describe()?,
            server: ServerCost::of(&servers, threads, written, megabytes, received),
            client_cores_busy,
            processor_time,
            disk: None,
            unsent_requests: None,
            device: None,
            groups: None,
            backlog: None,
            deleted_fraction: None,
            series: Vec::new(),
        })
    }
}
