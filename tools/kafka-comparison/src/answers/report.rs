//! What came of a run, for people and for machines.

use std::fmt;
use std::time::Instant;

use chronik_kafka_comparison::{Findings, only};
use serde_json::{Value, json};

use crate::both::Found;
use crate::departures::Departure;
use crate::differences::Kind;
use crate::question::Exchange;
use crate::shown::Line;

/// A kind of difference after the fewest requests.
pub struct Example {
    /// Where its history came from: it is the first one of a run with this seed.
    pub seed: u64,
    pub found: Found,
}

pub struct Report {
    pub seed: u64,
    pub histories: u64,
    pub requests: usize,
    pub findings: Findings<Kind, Example>,
    departures: Findings<&'static str, &'static Departure>,
    started: Instant,
}

impl Report {
    pub fn new(seed: u64) -> Self {
        Self {
            seed,
            histories: 0,
            requests: 0,
            findings: Findings::default(),
            departures: Findings::default(),
            started: Instant::now(),
        }
    }

    /// Counts something that differs on purpose.
    pub fn on_purpose(&mut self, departure: &'static Departure) {
        if self.departures.count(&departure.what) {
            self.departures.add(departure.what, departure);
        }
    }

    pub fn as_json(&self) -> Value {
        let text = |lines: &[Line]| -> Vec<String> { lines.iter().map(ToString::to_string).collect() };
        let differences = self.findings.iter().map(|(kind, count, Example { seed, found })| {
            json!({
                "api": kind.api.name(),
                "place": kind.list,
                "kafka": kind.kafka,
                "chronik": kind.chronik,
                "count": count,
                "seed": seed,
                "history": found.history,
                "answer_of_kafka": text(&found.kafka.answer),
                "answer_of_chronik": text(&found.chronik.answer),
            })
        });
        let on_purpose = self.departures.iter().map(|(what, count, departure)| {
            let why = departure.why;
            json!({ "what": what, "why": why, "count": count })
        });
        json!({
            "seed": self.seed,
            "histories": self.histories,
            "requests": self.requests,
            "seconds": self.started.elapsed().as_secs_f64(),
            "differences": differences.collect::<Vec<_>>(),
            "on_purpose": on_purpose.collect::<Vec<_>>(),
        })
    }
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (kind, count, Example { seed, found }) in self.findings.iter() {
            writeln!(f, "{kind}")?;
            writeln!(f, "  {count} times, first with --seed {seed} --rounds 1; after the fewest requests:")?;
            for request in &found.history {
                writeln!(f, "    {request}")?;
            }
            writeln!(f, "  Kafka   {}", answer(kind, &found.kafka, &found.chronik))?;
            writeln!(f, "  Chronik {}\n", answer(kind, &found.chronik, &found.kafka))?;
        }
        for (what, count, departure) in self.departures.iter() {
            writeln!(f, "on purpose, {count} times: {what} ({})", departure.why)?;
        }
        writeln!(
            f,
            "{} requests in {} histories in {:.1} s (seed {}): {} kinds of differences",
            self.requests,
            self.histories,
            self.started.elapsed().as_secs_f64(),
            self.seed,
            self.findings.kinds()
        )
    }
}

/// What only this server says where the difference is.
fn answer(kind: &Kind, of: &Exchange, other: &Exchange) -> String {
    let lines = only(&of.answer, &other.answer).into_iter();
    let there = lines.filter(|line| kind.list.is_empty() || line.list == kind.list);
    let there: Vec<String> = there.map(ToString::to_string).collect();
    if there.is_empty() { "nothing".to_owned() } else { there.join(", ") }
}
