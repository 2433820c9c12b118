//! Checks two concurrent writers against a simple model, with seeded random requests. A node may also restart from a
//! compacted topic. The invariants are:
//!
//! - an id always denotes the same schema;
//! - versions have no gaps other than deletions;
//! - all nodes agree.

use std::collections::{BTreeMap, HashMap};

use chronik_base::Random;

use crate::decide::{RegistryDecision, SchemaRequest, delete_subject, delete_version, register, set_config};
use crate::error::RegistryError;
use crate::parser::CachingParser;
use crate::record::RegistryKey;
use crate::state::{DeletedFilter, RegistryState};

/// An injected bug that the test must detect.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Mutant {
    None,
    /// The topic accepts records that were based on a stale state.
    TakesStaleAppends,
    /// Compaction loses the assigned ids.
    ForgetsIds,
}

#[derive(Clone, Copy, Debug)]
enum Request {
    Register { subject: usize, schema: usize },
    DeleteVersion { subject: usize, version: i32, permanent: bool },
    DeleteSubject { subject: usize, permanent: bool },
}

type Record = (Vec<u8>, Option<Vec<u8>>);

#[derive(Default)]
struct Node {
    state: RegistryState,
    parser: CachingParser,
    offset: usize,
    /// A decision that is not written yet.
    decided: Option<(Request, Vec<Record>, Outcome)>,
}

/// The registered id and version, or the deleted versions.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Outcome {
    Registered(i32, i32),
    Deleted(Vec<i32>),
    Refused(u32),
}

/// Versions by number: the schema, its id, and whether it is soft-deleted.
type Versions = BTreeMap<i32, (usize, i32, bool)>;

#[derive(Default)]
struct Model {
    subjects: BTreeMap<usize, Versions>,
    last_id: i32,
}

impl Model {
    fn expected(&mut self, request: Request) -> Outcome {
        match request {
            Request::Register { subject, schema } => self.register(subject, schema),
            Request::DeleteVersion { subject, version, permanent } => {
                let Some(versions) = self.subjects.get_mut(&subject).filter(|all| !all.is_empty()) else {
                    return Outcome::Refused(40401);
                };
                match (versions.get_mut(&version), permanent) {
                    (None, _) => return Outcome::Refused(40402),
                    (Some((_, _, true)), false) => return Outcome::Refused(40406),
                    (Some((_, _, false)), true) => return Outcome::Refused(40407),
                    (Some(found), false) => found.2 = true,
                    (Some(_), true) => {
                        versions.remove(&version);
                    }
                }
                Outcome::Deleted(vec![version])
            }
            Request::DeleteSubject { subject, permanent } => {
                let Some(versions) = self.subjects.get_mut(&subject).filter(|all| !all.is_empty()) else {
                    return Outcome::Refused(40401);
                };
                if permanent {
                    if versions.values().any(|version| !version.2) {
                        return Outcome::Refused(40405);
                    }
                    return Outcome::Deleted(std::mem::take(versions).into_keys().collect());
                }
                let alive: Vec<i32> =
                    versions.iter().filter(|(_, version)| !version.2).map(|(number, _)| *number).collect();
                versions.values_mut().for_each(|version| version.2 = true);
                if alive.is_empty() { Outcome::Refused(40404) } else { Outcome::Deleted(alive) }
            }
        }
    }

    fn register(&mut self, subject: usize, schema: usize) -> Outcome {
        let all = self.subjects.values().flat_map(BTreeMap::values);
        let known = all.clone().find(|version| version.0 == schema).map(|version| version.1);
        let versions = self.subjects.entry(subject).or_default();
        let same = versions.iter().rev().find(|(_, version)| version.0 == schema && !version.2);
        if let Some((number, version)) = same {
            return Outcome::Registered(version.1, *number);
        }
        let id = known.unwrap_or(self.last_id + 1);
        self.last_id = self.last_id.max(id);
        let number = versions.keys().last().map_or(1, |last| last + 1);
        versions.retain(|_, version| version.1 != id);
        versions.insert(number, (schema, id, false));
        Outcome::Registered(id, number)
    }
}

fn name(subject: usize) -> String {
    format!("s{subject}-value")
}

fn text(schema: usize) -> String {
    format!(r#"{{"type":"fixed","name":"F","size":{}}}"#, schema + 1)
}

impl Node {
    /// Applies new records, and evaluates the request.
    fn decide(&mut self, log: &[Record], request: Request) -> Result<(), String> {
        for (key, value) in &log[self.offset..] {
            self.state.apply(key, value.as_deref(), 0).map_err(|skipped| skipped.to_string())?;
        }
        self.offset = log.len();
        let (state, parser) = (&self.state, &self.parser);
        let decided = match request {
            Request::Register { subject, schema } => {
                let request = SchemaRequest { schema: Some(text(schema)), ..SchemaRequest::default() };
                let decision = register(state, parser, &name(subject), &request, Default::default());
                decision.map(|RegistryDecision { response, records }| {
                    (Outcome::Registered(response.id, response.version), records)
                })
            }
            Request::DeleteVersion { subject, version, permanent } => {
                let decision = delete_version(state, &name(subject), version, permanent);
                decision
                    .map(|RegistryDecision { response, records }| (Outcome::Deleted(vec![response]), records))
            }
            Request::DeleteSubject { subject, permanent } => {
                let decision = delete_subject(state, &name(subject), permanent);
                decision.map(|RegistryDecision { response, records }| (Outcome::Deleted(response), records))
            }
        };
        let (response, records) = decided
            .unwrap_or_else(|rejection: RegistryError| (Outcome::Refused(rejection.code()), Vec::new()));
        let written =
            records.iter().map(|(key, value)| (key.write(), value.as_ref().map(|value| value.write())));
        self.decided = Some((request, written.collect(), response));
        Ok(())
    }
}

/// Returns the last record of each key, without tombstones.
fn compact(log: &[Record], mutant: Mutant) -> Vec<Record> {
    let last: HashMap<&[u8], usize> =
        log.iter().enumerate().map(|(at, (key, _))| (key.as_slice(), at)).collect();
    let kept = log.iter().enumerate().filter(|(at, (key, value))| {
        let is_lost = mutant == Mutant::ForgetsIds && *key == RegistryKey::Noop.write();
        last[key.as_slice()] == *at && value.is_some() && !is_lost
    });
    kept.map(|(_, record)| record.clone()).collect()
}

fn simulate(seed: u64, mutant: Mutant) -> Result<(), String> {
    let mut random = Random::new(seed);
    let mut log: Vec<Record> = Vec::new();
    let none = serde_json::json!({"compatibility": "NONE"});
    let settings = set_config(&RegistryState::default(), "", none.as_object().cloned().unwrap_or_default());
    let settings = settings.map_err(|rejection| rejection.to_string())?.records;
    log.extend(settings.iter().map(|(key, value)| (key.write(), value.as_ref().map(|value| value.write()))));
    let mut nodes = [Node::default(), Node::default()];
    let mut model = Model::default();
    let (mut whole, mut known_to) = (RegistryState::default(), 0);
    let mut schema_of_id: HashMap<i32, usize> = HashMap::new();
    for step in 0..300 {
        let node = &mut nodes[random.index(2)];
        if random.index(40) == 0 {
            // The node restarts, with no trace of hard-deleted schemas.
            let mut state = RegistryState::default();
            for (key, value) in compact(&log, mutant) {
                state
                    .apply(&key, value.as_deref(), 0)
                    .map_err(|skipped| format!("step {step}: {skipped}"))?;
            }
            *node = Node { state, offset: log.len(), ..Node::default() };
        }
        let Some((request, records, response)) = node.decided.take() else {
            let (subject, permanent) = (random.index(3), random.index(2) == 0);
            let request = match random.index(8) {
                0..=4 => Request::Register { subject, schema: random.index(6) },
                5 | 6 => Request::DeleteVersion { subject, version: random.index(5) as i32 + 1, permanent },
                _ => Request::DeleteSubject { subject, permanent },
            };
            node.decide(&log, request)?;
            continue;
        };
        if node.offset != log.len() && mutant != Mutant::TakesStaleAppends {
            // Another node wrote first.
            node.decide(&log, request)?;
            continue;
        }
        let expected = model.expected(request);
        if response != expected {
            return Err(format!("step {step}: {request:?} gave {response:?}, expected {expected:?}"));
        }
        log.extend(records);
        if let (Outcome::Registered(id, _), Request::Register { schema, .. }) = (&response, request)
            && *schema_of_id.entry(*id).or_insert(schema) != schema
        {
            return Err(format!("step {step}: the id {id} was assigned twice"));
        }
        // Every node that catches up agrees with the model.
        for (key, value) in &log[known_to..] {
            whole.apply(key, value.as_deref(), 0).map_err(|skipped| format!("step {step}: {skipped}"))?;
        }
        known_to = log.len();
        for subject in 0..3 {
            let known: Vec<(i32, i32, bool)> =
                whole.versions(&name(subject)).iter().map(|one| (one.version, one.id, one.deleted)).collect();
            let versions = model.subjects.get(&subject).into_iter().flatten();
            let right: Vec<(i32, i32, bool)> =
                versions.map(|(number, (_, id, deleted))| (*number, *id, *deleted)).collect();
            if known != right {
                return Err(format!("step {step}: subject {subject} has {known:?}, expected {right:?}"));
            }
            for (number, id, _) in right {
                let by_id = whole.by_id(id, "").map(|(_, version)| version.schema.text.clone());
                let by_number = whole.version(&name(subject), number, DeletedFilter::Shown);
                if by_id != by_number.map(|version| version.schema.text.clone()) {
                    return Err(format!("step {step}: the id {id} resolves to {by_id:?}"));
                }
            }
        }
    }
    Ok(())
}

#[test]
fn two_concurrent_writers_agree_with_a_model() {
    for seed in 0..40 {
        simulate(seed, Mutant::None).unwrap_or_else(|problem| panic!("seed {seed}, {problem}"));
    }
}

#[test]
fn mutants_are_detected() {
    for mutant in [Mutant::TakesStaleAppends, Mutant::ForgetsIds] {
        assert!((0..200).any(|seed| simulate(seed, mutant).is_err()));
    }
}
