//! The phases of a replay: filling, warm-up and measurement.

use super::batches::EventBatches;
use super::connection::Connector;
use super::device::DeviceCounters;
use super::interval::Interval;
use super::load::{RunningLoad, TICK, Totals};
use super::produce::ReplayProducer;
use super::report::{BacklogResult, ReplayKind, ReplayOutput, ReplayResult, SeriesPoint, SinglePassResult};
use super::schedule::Schedule;
use super::tail::TailingGroups;
use super::topic::PartitionLeader;
use super::{ReplayArgs, fetch, produce, topic};
use crate::units::Bytes;
use crate::{consume, interrupt};
use anyhow::Result;
use chronik_client::Client;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// With `--once`, how long the servers' usage still counts after a phase, because they may defer work.
const DEFERRED_WORK: Duration = Duration::from_millis(500);

/// A replay whose topic exists.
pub struct Replay<'a> {
    pub args: &'a ReplayArgs,
    pub client: &'a Client,
    pub connector: &'a Connector,
    pub batches: &'a EventBatches,
}

impl Replay<'_> {
    pub async fn run(&self) -> Result<ReplayOutput> {
        let leaders = self.leaders().await?;
        match self.args.fetch {
            Some(size) => self.measure_fetch(size, &leaders).await,
            None => Ok(ReplayOutput::Timed(Box::new(self.measure_produce(&leaders).await?))),
        }
    }

    async fn leaders(&self) -> Result<Vec<PartitionLeader>> {
        topic::leaders(self.client, &self.args.target).await
    }

    async fn measure_fetch(&self, size: Bytes, leaders: &[PartitionLeader]) -> Result<ReplayOutput> {
        let Self { args, batches, .. } = *self;
        let produced = self.fill(size, leaders).await?;
        // With acks=1, the high watermark may still be behind, and the rest is not read.
        let filled = self.leaders().await?;
        // Unlike the repeated reads, the first pass may read from the disk.
        let consumers = fetch::connect(args, args.connections, self.connector, leaders, &filled).await?;
        let interval = Interval::start(&args.server_pids)?;
        let fetched =
            self.measure_to_end(ReplayKind::Fetch, interval, fetch::start(consumers, false)?).await?;
        if args.once {
            return Ok(ReplayOutput::SinglePass(Box::new(SinglePassResult::of(produced, fetched))));
        }
        let consumers = fetch::connect(args, args.connections, self.connector, leaders, &filled).await?;
        let mut load = fetch::start(consumers, true)?;
        load.wait(args.warmup.0).await?;
        let interval = Interval::start(&args.server_pids)?;
        load.meter.take()?;
        load.wait(args.duration.0).await?;
        let totals = load.meter.take()?;
        let result = interval.end()?.result(ReplayKind::Fetch, &totals, args, batches);
        load.stop().await?;
        Ok(ReplayOutput::Timed(Box::new(result?)))
    }

    /// Produces `size` as fast as possible.
    async fn fill(&self, size: Bytes, leaders: &[PartitionLeader]) -> Result<ReplayResult> {
        let producers = produce::connect(self.args, self.connector, leaders, self.batches).await?;
        let batches_per_turn: usize = producers.iter().map(ReplayProducer::batches_per_request).sum();
        let requests = (size.0 / self.args.batch_size.0).div_ceil(batches_per_turn.max(1));
        let (interval, mut load) = (Interval::start(&self.args.server_pids)?, RunningLoad::new()?);
        for producer in producers {
            load.spawn(producer.run(load.meter.clone(), requests as u64, None));
        }
        self.measure_to_end(ReplayKind::Produce, interval, load).await
    }

    /// Counts all responses, until the connections have ended.
    async fn measure_to_end<T: Send + 'static>(
        &self,
        kind: ReplayKind,
        interval: Interval,
        mut load: RunningLoad<T>,
    ) -> Result<ReplayResult> {
        load.wait(Duration::MAX).await?;
        let ended = interval.end()?;
        if self.args.once {
            tokio::time::sleep(DEFERRED_WORK).await;
        }
        ended.result(kind, &load.meter.take()?, self.args, self.batches)
    }

    /// Produces the backlog, and returns a record's share of its batches in bytes.
    async fn fill_backlog(&self, size: Bytes, leaders: &[PartitionLeader]) -> Result<f64> {
        let mut args = self.args.clone();
        if let Some(batch_size) = args.backlog_batch_size {
            (args.batch_size, args.partitions_per_request) = (batch_size, 1);
        }
        let batches = EventBatches::build(args.batch_size.0, args.compression)?;
        Replay { args: &args, batches: &batches, ..*self }.fill(size, leaders).await?;
        Ok(batches.uncompressed_bytes_per_record())
    }

    fn start_producers(&self, producers: Vec<ReplayProducer>) -> Result<RunningProducers> {
        let batches_per_turn: usize = producers.iter().map(ReplayProducer::batches_per_request).sum();
        let request_bytes =
            (batches_per_turn * self.batches.uncompressed_bytes) as f64 / producers.len() as f64;
        let schedule =
            self.args.rate.map(|rate| Schedule::start(rate.0 as f64 / request_bytes, producers.len()));
        let mut load = RunningLoad::new()?;
        for producer in producers {
            load.spawn(producer.run(load.meter.clone(), u64::MAX, schedule.clone()));
        }
        Ok(RunningProducers { load, schedule })
    }

    /// The warm-up ends with no request in flight, so that neither its delay nor its writes are measured.
    async fn measure_produce(&self, leaders: &[PartitionLeader]) -> Result<ReplayResult> {
        let Self { args, client, connector, batches } = *self;
        let record_bytes = batches.uncompressed_bytes_per_record();
        let backlog_record_bytes = match args.backlog {
            Some(size) => Some(self.fill_backlog(size, leaders).await?),
            None => None,
        };
        let filled = self.leaders().await?;
        let mut groups = TailingGroups::start(args, client, connector, &filled).await?;
        let mut producers = produce::connect(args, connector, &filled, batches).await?;
        if !args.warmup.0.is_zero() {
            let mut warmup = self.start_producers(producers)?;
            warmup.load.wait(args.warmup.0).await?;
            (producers, _) = warmup.stop().await?;
        }
        let readers = match args.backlog {
            Some(_) => fetch::connect(args, args.consumers, connector, leaders, &filled).await?,
            None => Vec::new(),
        };
        if args.drop_caches {
            consume::drop_page_cache("--drop-caches")?;
        }
        let synced_counters = || args.device.as_deref().map(DeviceCounters::read_after_sync).transpose();
        let device_before = synced_counters()?;
        groups.take(args.warmup.0, record_bytes)?;

        let interval = Interval::start(&args.server_pids)?;
        let started = Instant::now();
        let mut series =
            TimeSeries { started, last: Duration::ZERO, device: device_before, points: Vec::new() };
        let mut totals = Totals::new()?;
        let mut producers = self.start_producers(producers)?;
        let mut backlog = fetch::start(readers, false)?;
        let mut is_drained = false;
        while !is_drained
            && !interrupt::requested()
            && let Some(rest) = args.duration.0.checked_sub(started.elapsed())
        {
            if args.backlog.is_some() {
                backlog.wait(rest.min(TICK)).await?;
                is_drained = !backlog.check()? && !interrupt::requested();
                producers.load.check()?;
            } else {
                producers.load.wait(rest.min(TICK)).await?;
            }
            groups.load.check()?;
            if args.series.is_some_and(|step| series.is_due(step.0)) {
                let part = producers.load.meter.take()?;
                series.push(self, &part)?;
                totals.add(&part)?;
            }
        }
        let (records, seconds) = (backlog.meter.take()?.records, started.elapsed().as_secs_f64());
        drop(backlog);
        let (_connections, unsent_requests) = producers.stop().await?;
        let part = producers.load.meter.take()?;
        totals.add(&part)?;
        if args.series.is_some() && started.elapsed() >= series.last + TICK {
            series.push(self, &part)?;
        }
        let tail = groups.take(started.elapsed(), record_bytes)?;
        let result = interval.end()?.result(ReplayKind::Produce, &totals, args, batches)?;
        groups.load.stop().await?;

        let device = synced_counters()?.zip(device_before);
        Ok(ReplayResult {
            unsent_requests,
            device: device.map(|(after, before)| after.since(before, result.seconds, totals.wire_bytes)),
            groups: (args.groups > 0).then_some(tail),
            backlog: backlog_record_bytes.map(|bytes| BacklogResult {
                records,
                megabytes_per_second: records as f64 * bytes / 1e6 / seconds,
                drained: is_drained,
                too_short: is_drained && seconds < 1.0,
            }),
            deleted_fraction: topic::deleted_fraction(client, &args.target).await,
            series: series.points,
            ..result
        })
    }
}

struct RunningProducers {
    load: RunningLoad<ReplayProducer>,
    schedule: Option<Arc<Schedule>>,
}

impl RunningProducers {
    /// Returns the idle connections, and with `--rate` the number of requests that were due but not sent.
    async fn stop(&mut self) -> Result<(Vec<ReplayProducer>, Option<u64>)> {
        let unsent = self.schedule.as_deref().map(Schedule::close);
        Ok((self.load.stop().await?, unsent))
    }
}

/// The points of `--series`.
struct TimeSeries {
    started: Instant,
    /// The time and the device's counters at the last point.
    last: Duration,
    device: Option<DeviceCounters>,
    points: Vec<SeriesPoint>,
}

impl TimeSeries {
    fn is_due(&self, step: Duration) -> bool {
        self.started.elapsed().as_nanos() / step.as_nanos() > self.last.as_nanos() / step.as_nanos()
    }

    fn push(&mut self, replay: &Replay<'_>, part: &Totals) -> Result<()> {
        // A stall has no latency yet. The next point covers it.
        if part.records == 0 {
            return Ok(());
        }
        let now = self.started.elapsed();
        let seconds = now.saturating_sub(self.last).as_secs_f64();
        let device = replay.args.device.as_deref().map(DeviceCounters::read).transpose()?;
        let megabytes = part.records as f64 * replay.batches.uncompressed_bytes_per_record() / 1e6;
        self.points.push(SeriesPoint {
            seconds: now.as_secs_f64(),
            megabytes_per_second: megabytes / seconds,
            p50_ms: part.latencies.quantile_ms(0.5),
            p99_ms: part.latencies.quantile_ms(0.99),
            max_ms: part.latencies.max_ms(),
            device: device
                .zip(self.device)
                .map(|(after, before)| after.since(before, seconds, part.wire_bytes)),
        });
        (self.last, self.device) = (now, device);
        Ok(())
    }
}
