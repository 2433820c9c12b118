//! Both servers, and the histories that they are asked.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use anyhow::Result;
use chronik_protocol::ApiKey;

use crate::departures::Departure;
use crate::differences::{Kind, differences};
use crate::question::{Exchange, Question};
use crate::side::Side;
use crate::world::World;

/// How long the servers may take until both have the same topics.
const SETTLES_WITHIN: Duration = Duration::from_secs(3);
/// Kafka has a topic's logs, and acts on its settings, a little later than it shows them.
const AFTERWARDS: Duration = Duration::from_millis(25);
const POLL: Duration = Duration::from_millis(3);

pub struct Both {
    kafka: Side,
    chronik: Side,
    /// Histories so far: each has names of its own.
    histories: u64,
}

/// A request that was answered differently.
#[derive(Clone)]
pub struct Found {
    /// All requests in words, this one last.
    pub history: Vec<String>,
    /// In how many ways the answers differ.
    pub kinds: BTreeSet<Kind>,
    pub kafka: Exchange,
    pub chronik: Exchange,
}

/// What came of a history.
#[derive(Default)]
pub struct Replayed {
    /// Requests up to the first one that was answered differently.
    pub asked: usize,
    /// What differed on purpose.
    pub on_purpose: Vec<&'static Departure>,
    pub found: Option<Found>,
}

impl Both {
    /// Connects to both, each HOST:PORT.
    pub async fn open(kafka: &str, chronik: &str) -> Result<Self> {
        let kafka = Side::open("Kafka", kafka).await?;
        Ok(Self { kafka, chronik: Side::open("Chronik", chronik).await?, histories: 0 })
    }

    /// Asks both, up to the first difference: after it they may be in different states.
    pub async fn replay(&mut self, history: &[&Question]) -> Result<Replayed> {
        self.histories += 1;
        for side in [&mut self.kafka, &mut self.chronik] {
            side.world = World::new(format!("h{}.", self.histories));
        }
        let mut replayed = Replayed::default();
        let mut told = Vec::new();
        for question in history {
            let Question { key, versions, choice, records, .. } = question;
            let version = self.kafka.versions.common(&self.chronik.versions, *key, versions, *choice)?;
            let (kafka, chronik) =
                tokio::join!(self.kafka.ask(question, version), self.chronik.ask(question, version));
            let request = kafka.request.iter().filter(|line| line.field != "records");
            let request: Vec<String> = request.map(ToString::to_string).collect();
            told.push(format!("{} (version {version}) {}{records}", key.name(), request.join(", ")));
            replayed.asked += 1;
            let mut kinds = differences(*key, &kafka.answer, &chronik.answer);
            let mut parts = false;
            kinds.retain(|kind| {
                let departure = Departure::of(kind);
                parts |= departure.is_some_and(|departure| departure.parts);
                replayed.on_purpose.extend(departure);
                departure.is_none()
            });
            if !kinds.is_empty() {
                replayed.found = Some(Found { history: told, kinds, kafka, chronik });
                break;
            }
            if parts {
                break;
            }
            self.settle(*key).await?;
        }
        Ok(replayed)
    }

    /// Waits for what the servers do after they have answered.
    async fn settle(&mut self, after: ApiKey) -> Result<()> {
        match after {
            ApiKey::CreateTopics
            | ApiKey::DeleteTopics
            | ApiKey::CreatePartitions
            | ApiKey::AlterConfigs
            | ApiKey::IncrementalAlterConfigs => {
                let started = Instant::now();
                while self.kafka.topics().await? != self.chronik.topics().await?
                    && started.elapsed() < SETTLES_WITHIN
                {
                    tokio::time::sleep(POLL).await;
                }
                tokio::time::sleep(AFTERWARDS).await;
            }
            ApiKey::EndTxn | ApiKey::InitProducerId => {
                tokio::try_join!(self.kafka.end_transactions(), self.chronik.end_transactions())?;
            }
            _ => {}
        }
        Ok(())
    }

    /// The same kind of difference after as few requests as it takes. `found` came of `history`.
    pub async fn smallest(&mut self, history: &[&Question], found: Found, kind: &Kind) -> Result<Found> {
        let (mut fewest, mut smallest) = (history.to_vec(), found);
        let mut size = fewest.len() / 2;
        while size > 0 {
            let mut at = 0;
            while at < fewest.len() {
                let mut fewer = fewest.clone();
                fewer.drain(at..(at + size).min(fewest.len()));
                let replayed = self.replay(&fewer).await?;
                match replayed.found.filter(|found| found.kinds.contains(kind)) {
                    Some(found) => {
                        fewer.truncate(replayed.asked);
                        (fewest, smallest) = (fewer, found);
                    }
                    None => at += size,
                }
            }
            size /= 2;
        }
        Ok(smallest)
    }
}
