//! Transfers between accounts: the record format, the outcome known to the producer, and the check of what a
//! `read_committed` consumer received.

use super::history::History;
use std::collections::BTreeMap;
use std::fmt;
use std::str::FromStr;
use std::time::Duration;

/// Identifies a transfer: the producer's number and its sequence number for the transfer.
pub type Id = (u16, u32);

/// One record of a transfer: a credit or debit to the account in the record's key.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Leg {
    pub id: Id,
    pub account: u32,
    pub amount: i64,
}

/// The record's value; the account is its key.
impl fmt::Display for Leg {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{} {} {}", self.id.0, self.id.1, self.amount)
    }
}

impl Leg {
    /// Parses a record. Returns `None` if it is malformed.
    pub fn parse(key: &str, value: &str) -> Option<Self> {
        fn next<T: FromStr>(words: &mut std::str::SplitAsciiWhitespace<'_>) -> Option<T> {
            words.next()?.parse().ok()
        }
        let mut words = value.split_ascii_whitespace();
        let id = (next(&mut words)?, next(&mut words)?);
        Some(Self { id, account: key.parse().ok()?, amount: next(&mut words)? })
    }
}

/// The outcome of a transfer, as known to its producer.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Outcome {
    Committed,
    Aborted,
    /// The producer was dropped during the commit.
    Unknown,
}

/// All transfers of a producer.
#[derive(Default)]
pub struct Ledger {
    transfers: BTreeMap<Id, (Vec<Leg>, Outcome)>,
    /// The duration of the slowest transfer.
    longest: Duration,
}

impl Ledger {
    pub fn ended(&mut self, id: Id, legs: Vec<Leg>, outcome: Outcome) {
        self.transfers.insert(id, (legs, outcome));
    }

    pub fn took(&mut self, time: Duration) {
        self.longest = self.longest.max(time);
    }

    pub fn longest(&self) -> Duration {
        self.longest
    }

    pub fn append(&mut self, mut other: Self) {
        self.transfers.append(&mut other.transfers);
        self.took(other.longest);
    }

    /// Counts the transfers with this outcome.
    pub fn count(&self, outcome: Outcome) -> usize {
        self.transfers.values().filter(|(_, ended)| *ended == outcome).count()
    }

    /// Reports differences between the consumed records and the ledger.
    pub fn compare(&self, given: &History) -> Vec<String> {
        let (mut findings, mut seen) = (Vec::new(), BTreeMap::<Id, Vec<Leg>>::new());
        for (partition, record) in given.records() {
            match Leg::parse(&record.key, &record.value) {
                Some(leg) => seen.entry(leg.id).or_default().push(leg),
                None => findings.push(format!(
                    "unknown transfer {:?} for account {:?} at offset {} of partition {partition}",
                    record.value, record.key, record.offset
                )),
            }
        }
        let sum: i64 = seen.values().flatten().map(|leg| leg.amount).sum();
        if sum != 0 {
            findings.push(format!("the sum of all accounts changed by {sum}"));
        }
        for (id, (legs, outcome)) in &self.transfers {
            let mut seen = seen.remove(id).unwrap_or_default();
            seen.sort_by_key(|leg| leg.account);
            let is_whole = seen == *legs;
            let is_right = match outcome {
                Outcome::Committed => is_whole,
                Outcome::Aborted => seen.is_empty(),
                Outcome::Unknown => is_whole || seen.is_empty(),
            };
            if !is_right {
                findings.push(format!(
                    "transfer {} of producer {} is {outcome:?} and was {legs:?}, but {seen:?} was \
                     consumed",
                    id.1, id.0
                ));
            }
        }
        findings.extend(seen.keys().map(|(producer, number)| {
            format!("transfer {number} of producer {producer} was consumed but never produced")
        }));
        findings
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn legs(number: u32) -> Vec<Leg> {
        [(1, -30), (5, 10), (8, 20)].map(|(account, amount)| Leg { id: (0, number), account, amount }).into()
    }

    /// Counts the findings when a transfer with this outcome is consumed as `seen`.
    fn count_findings(outcome: Outcome, seen: &[Leg]) -> usize {
        let mut ledger = Ledger::default();
        ledger.ended((0, 7), legs(7), outcome);
        let mut given = History::default();
        for (offset, leg) in (0..).zip(seen) {
            given.give(leg.account as i32, offset, &leg.account.to_string(), &leg.to_string());
        }
        ledger.compare(&given).len()
    }

    #[test]
    fn a_transfer_is_seen_whole_or_not_at_all() {
        let whole = legs(7);
        let half = &whole[..2];
        let twice = [legs(7), legs(7)].concat();
        assert_eq!(count_findings(Outcome::Committed, &whole), 0);
        assert_eq!(count_findings(Outcome::Committed, &[]), 1, "lost");
        assert_eq!(count_findings(Outcome::Committed, half), 2, "partial, and the sum is wrong");
        assert_eq!(count_findings(Outcome::Committed, &twice), 1, "duplicated");
        assert_eq!(count_findings(Outcome::Aborted, &[]), 0);
        assert_eq!(count_findings(Outcome::Aborted, &whole), 1, "seen although it was aborted");
        assert_eq!(count_findings(Outcome::Unknown, &[]), 0);
        assert_eq!(count_findings(Outcome::Unknown, &whole), 0);
        assert_eq!(count_findings(Outcome::Unknown, half), 2);
        assert_eq!(count_findings(Outcome::Aborted, &legs(8)), 1, "invented");
    }
}
