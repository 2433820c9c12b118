//! The report of a run, as text or JSON.

use std::fmt;
use std::time::Instant;

use chronik_kafka_comparison::{Findings, only};
use serde_json::{Value, json};

use crate::departures::Departure;
use crate::differences::Difference;
use crate::lines::Line;
use crate::replay::Mismatch;
use crate::template::Exchange;

/// A shrunk example of a difference.
pub struct Example {
    /// The seed of its history, which is the first history of a run with this seed.
    pub seed: u64,
    pub found: Mismatch,
}

pub struct Report {
    pub seed: u64,
    pub histories: u64,
    pub requests: usize,
    pub findings: Findings<Difference, Example>,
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

    /// Counts an occurrence of a documented departure.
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
                "response_of_kafka": text(&found.kafka.response),
                "response_of_chronik": text(&found.chronik.response),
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
            writeln!(f, "  {count} times, first with --seed {seed} --rounds 1; shrunk history:")?;
            for request in &found.history {
                writeln!(f, "    {request}")?;
            }
            writeln!(f, "  Kafka   {}", response(kind, &found.kafka, &found.chronik))?;
            writeln!(f, "  Chronik {}\n", response(kind, &found.chronik, &found.kafka))?;
        }
        for (what, count, departure) in self.departures.iter() {
            writeln!(f, "documented, {count} times: {what} ({})", departure.why)?;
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

/// Returns the lines that only this server returned at the path of the difference.
fn response(kind: &Difference, of: &Exchange, other: &Exchange) -> String {
    let lines = only(&of.response, &other.response).into_iter();
    let there = lines.filter(|line| kind.list.is_empty() || line.list == kind.list);
    let there: Vec<String> = there.map(ToString::to_string).collect();
    if there.is_empty() { "nothing".to_owned() } else { there.join(", ") }
}
