//! Documented differences from Kafka. Each row has its reason in docs/reference/compatibility.md.

use chronik_protocol::ApiKey;

use crate::differences::Difference;

/// Differences that are no findings.
pub struct Departure {
    /// What differs, in the words of docs/reference/compatibility.md.
    pub what: &'static str,
    /// Why it does, as it is there.
    pub why: &'static str,
    apis: &'static [ApiKey],
    /// The path in the response starts with one of these.
    places: &'static [&'static str],
    /// What only Kafka returns: nothing but some of these.
    kafka: &'static [&'static str],
    /// What only Chronik says: nothing but some of these.
    chronik: &'static [&'static str],
    /// Whether the servers diverge, so that later responses cannot be compared.
    pub parts: bool,
}

static DEPARTURES: &[Departure] = &[
    Departure {
        what: "settings of topics",
        why: "what they are for is not in Kafka",
        apis: &[ApiKey::CreateTopics, ApiKey::DescribeConfigs],
        places: &[
            "topics.configs[\"schema.validation.",
            "topics.configs[\"search.",
            "results.configs[\"schema.validation.",
            "results.configs[\"search.",
        ],
        kafka: &["no entry"],
        chronik: &["an entry"],
        parts: false,
    },
    Departure {
        what: "InitProducerId of a producer that names its own epoch while its transaction is open",
        why: "Kafka aborts it, and then refuses the producer as fenced",
        apis: &[ApiKey::InitProducerId],
        places: &[""],
        kafka: &["error_code: PRODUCER_FENCED", "error_code: INVALID_PRODUCER_EPOCH"],
        chronik: &["error_code: NONE"],
        parts: true,
    },
    Departure {
        what: "a batch of an idempotent producer after one that was refused for a reason that is_transient (full disk, too \
               few in sync, not the leader)",
        why: "a client that hears of a gap begins a new epoch, and writes twice what was in the log",
        apis: &[ApiKey::Produce],
        places: &["responses.partition_responses"],
        kafka: &["error_code: OUT_OF_ORDER_SEQUENCE_NUMBER"],
        chronik: &["error_code: NOT_ENOUGH_REPLICAS"],
        parts: false,
    },
    Departure {
        what: "a batch of a transaction with the sequence of one that was aborted",
        why: "Kafka takes it for a repetition, and the transaction commits without it",
        apis: &[ApiKey::Produce],
        places: &["responses.partition_responses"],
        kafka: &["error_code: NONE", "error_code: OUT_OF_ORDER_SEQUENCE_NUMBER"],
        chronik: &["error_code: UNKNOWN_PRODUCER_ID"],
        parts: false,
    },
];

impl Departure {
    /// The one that a difference belongs to, if it is one.
    pub fn of(kind: &Difference) -> Option<&'static Self> {
        let are_among = |words: &[String], allowed: &[&str]| {
            !words.is_empty() && words.iter().all(|word| allowed.contains(&word.as_str()))
        };
        DEPARTURES.iter().find(|departure| {
            departure.apis.contains(&kind.api)
                && departure.places.iter().any(|place| kind.list.starts_with(place))
                && are_among(&kind.kafka, departure.kafka)
                && are_among(&kind.chronik, departure.chronik)
        })
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;

    #[test]
    fn every_row_is_one_of_the_page_of_compatibility() {
        let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs/reference/compatibility.md");
        let page = std::fs::read_to_string(path).unwrap();
        let (_, departures) = page.split_once("## Where it departs from Apache Kafka").unwrap();
        for Departure { what, why, .. } in DEPARTURES {
            let (begin, end) = (format!("| {what} |"), format!("| {why} |"));
            assert!(
                departures.lines().any(|row| row.starts_with(&begin) && row.ends_with(&end)),
                "docs/reference/compatibility.md has no row {begin} ... {end}"
            );
        }
    }

    #[test]
    fn only_what_is_said_there_is_on_purpose() {
        let kind = |list: &str, kafka: &str, chronik: &str| Difference {
            api: ApiKey::CreateTopics,
            list: list.to_owned(),
            kafka: vec![kafka.to_owned()],
            chronik: vec![chronik.to_owned()],
        };
        let setting = "topics.configs[\"search.enabled\"]";
        assert!(Departure::of(&kind(setting, "no entry", "an entry")).is_some());
        assert!(Departure::of(&kind(setting, "an entry", "no entry")).is_none());
        assert!(Departure::of(&kind("topics.configs[\"retention.ms\"]", "no entry", "an entry")).is_none());
        let kind = Difference { api: ApiKey::Metadata, ..kind(setting, "no entry", "an entry") };
        assert!(Departure::of(&kind).is_none());
    }
}
