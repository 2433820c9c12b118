//! Replays histories of requests on both servers.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use anyhow::Result;
use chronik_protocol::ApiKey;

use crate::departures::{ASSIGNOR_CHOICE, Context, Departure};
use crate::differences::{Difference, differences};

use crate::lines::has_error;
use crate::requests::{MISSING_INTERNAL_TOPICS, STREAMS_TOPIC};
use crate::server::Server;
use crate::template::{Exchange, RequestTemplate};

/// How long to wait until both servers report the same topics.
const SETTLE_TIMEOUT: Duration = Duration::from_secs(3);
const POLL_INTERVAL: Duration = Duration::from_millis(3);
/// How long Kafka gets to release the records of a closed share session. No API shows when it has.
const RELEASE_DELAY: Duration = Duration::from_millis(150);

pub struct Replayer {
    kafka: Server,
    chronik: Server,
    /// The number of histories so far. Each uses its own resource names.
    histories: u64,
}

/// A request whose responses differ.
#[derive(Clone)]
pub struct Mismatch {
    /// Descriptions of all requests, ending with this one.
    pub history: Vec<String>,
    /// The ways in which the responses differ.
    pub kinds: BTreeSet<Difference>,
    pub kafka: Exchange,
    pub chronik: Exchange,
}

/// The result of replaying a history.
#[derive(Default)]
pub struct Replayed {
    /// The number of requests sent, up to and including the first mismatch.
    pub sent: usize,
    /// The documented departures that occurred.
    pub on_purpose: Vec<&'static Departure>,
    pub found: Option<Mismatch>,
}

impl Replayer {
    /// Connects to both servers, each given as HOST:PORT.
    pub async fn open(kafka: &str, chronik: &str) -> Result<Self> {
        let kafka = Server::open("Kafka", kafka).await?;
        Ok(Self { kafka, chronik: Server::open("Chronik", chronik).await?, histories: 0 })
    }

    /// Sends the requests to both servers. Stops at the first difference, after which their states may diverge.
    ///
    /// On a busy machine, Kafka may not finish its background work in time. The history is then sent once more.
    pub async fn replay(&mut self, history: &[&RequestTemplate]) -> Result<Replayed> {
        let replayed = self.replay_once(history).await?;
        match (&replayed.found, history[..replayed.sent].last()) {
            (Some(found), Some(last)) if !(last.is_final)(&found.kafka) => self.replay_once(history).await,
            _ => Ok(replayed),
        }
    }

    async fn replay_once(&mut self, history: &[&RequestTemplate]) -> Result<Replayed> {
        self.histories += 1;
        for server in [&mut self.kafka, &mut self.chronik] {
            // The process id lets successive runs use the same servers.
            server.start_history(format!("p{}h{}.", std::process::id(), self.histories)).await?;
        }
        let mut replayed = Replayed::default();
        let (mut descriptions, mut earlier) = (Vec::new(), Vec::new());
        for template in history {
            let RequestTemplate { key, versions, choice, records, batches, .. } = template;
            let version = self.kafka.versions.common(&self.chronik.versions, *key, versions, *choice)?;
            let (kafka, chronik) =
                tokio::join!(self.kafka.send(template, version), self.chronik.send(template, version));
            let request = kafka.request.iter().filter(|line| !matches!(&*line.field, "records" | "metrics"));
            let request: Vec<String> = request.map(ToString::to_string).collect();
            descriptions.push(format!("{} (version {version}) {}{records}", key.name(), request.join(", ")));
            replayed.sent += 1;
            if matches!(key, ApiKey::ConsumerGroupHeartbeat | ApiKey::StreamsGroupHeartbeat) {
                tokio::try_join!(self.kafka.record_targets(), self.chronik.record_targets())?;
                if self.kafka.targets.chose_differently(&self.chronik.targets) {
                    replayed.on_purpose.push(&ASSIGNOR_CHOICE);
                    break;
                }
            }
            let mut kinds = differences(*key, &kafka.response, &chronik.response);
            let context = Context {
                kafka: &kafka,
                chronik: &chronik,
                earlier: &earlier,
                batches,
                namespace: &self.chronik.namespace,
            };
            let mut diverged = false;
            kinds.retain(|kind| {
                let departure = Departure::of(kind, &context);
                diverged |=
                    departure.is_some_and(|departure| departure.diverges() || kind.only_one_succeeded());
                replayed.on_purpose.extend(departure);
                departure.is_none()
            });
            if !kinds.is_empty() {
                replayed.found = Some(Mismatch { history: descriptions, kinds, kafka, chronik });
                break;
            }
            if diverged {
                break;
            }
            self.settle(*key, &kafka).await?;
            earlier.push(kafka);
        }
        Ok(replayed)
    }

    /// Waits for work that the servers finish after responding.
    async fn settle(&mut self, after: ApiKey, kafka: &Exchange) -> Result<()> {
        let succeeded = has_error(&kafka.response, "NONE");
        match after {
            ApiKey::CreateTopics | ApiKey::DeleteTopics | ApiKey::CreatePartitions if succeeded => {
                self.kafka.wait_for_metadata().await?;
                self.wait_for_topics(None).await?;
            }
            ApiKey::StreamsGroupHeartbeat if kafka.returns("status_code", MISSING_INTERNAL_TOPICS) => {
                self.wait_for_topics(Some(STREAMS_TOPIC)).await?;
                self.kafka.wait_for_metadata().await?;
            }
            ApiKey::AlterConfigs | ApiKey::IncrementalAlterConfigs | ApiKey::AlterClientQuotas
                if succeeded =>
            {
                self.kafka.wait_for_metadata().await?;
            }
            ApiKey::ShareFetch | ApiKey::ShareAcknowledge
                if kafka
                    .request
                    .iter()
                    .any(|line| line.field == "share_session_epoch" && line.value == "-1") =>
            {
                tokio::time::sleep(RELEASE_DELAY).await;
            }
            ApiKey::EndTxn | ApiKey::InitProducerId => {
                tokio::try_join!(self.kafka.end_transactions(), self.chronik.end_transactions())?;
            }
            _ => {}
        }
        Ok(())
    }

    /// Waits until both servers report the same topics, among them `expected`.
    async fn wait_for_topics(&mut self, expected: Option<&str>) -> Result<()> {
        let started = Instant::now();
        loop {
            let topics = self.kafka.topics().await?;
            let has_expected =
                expected.is_none_or(|expected| topics.iter().any(|(name, _)| name == expected));
            if topics == self.chronik.topics().await? && has_expected || started.elapsed() > SETTLE_TIMEOUT {
                return Ok(());
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Shrinks `history`, which produced `found`, to as few requests as still show the same kind of difference.
    pub async fn shrink(
        &mut self,
        history: &[&RequestTemplate],
        found: Mismatch,
        kind: &Difference,
    ) -> Result<Mismatch> {
        let (mut fewest, mut shrunk) = (history.to_vec(), found);
        let mut size = fewest.len() / 2;
        while size > 0 {
            let mut at = 0;
            while at < fewest.len() {
                let mut fewer = fewest.clone();
                fewer.drain(at..(at + size).min(fewest.len()));
                let replayed = self.replay(&fewer).await?;
                match replayed.found.filter(|found| found.kinds.contains(kind)) {
                    Some(found) => {
                        fewer.truncate(replayed.sent);
                        (fewest, shrunk) = (fewer, found);
                    }
                    None => at += size,
                }
            }
            size /= 2;
        }
        Ok(shrunk)
    }
}
