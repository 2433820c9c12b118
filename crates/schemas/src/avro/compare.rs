//! Checks whether a reader schema can read a writer schema's data, by the schema resolution rules of the Avro
//! specification.
//!
//! The order of the checks, the paths and the messages match `SchemaCompatibility` in Avro's Java library and the
//! registries that use it, because clients display and test them.

use std::collections::{BTreeSet, HashMap};
use std::rc::Rc;

use super::types::{AvroField, AvroKind, AvroType, AvroTypeId, NamedType, Symbols, Types};
use super::write;
use crate::ComparisonLimit;

/// The work limit: each comparison of a type, field or symbol is one step.
const MAX_STEPS: usize = 1_000_000;

/// This many bytes of problem text count as one step.
const BYTES_PER_STEP: usize = 32;

/// The maximum number of path segments; each nested record adds three. Recursive types whose cycles have different
/// lengths nest deeper than either schema does.
const MAX_DEPTH: usize = 1000;

/// The maximum number of reported problems. A type reports its problems at every use.
const MAX_PROBLEMS: usize = 1000;

/// A union with more branches is searched by name. Smaller ones are compared branch by branch, as in Avro's library,
/// because that order decides the paths in messages.
const SCANNED_BRANCHES_MAX: usize = 16;

/// One reason why values cannot be read.
#[derive(Clone, Debug)]
struct ResolutionProblem {
    kind: &'static str,
    /// The location in the reader's schema, as a JSON pointer.
    path: String,
    detail: String,
}

/// Why a comparison ended early.
enum AbortReason {
    Limit(ComparisonLimit),
    /// A reader's field matches several fields of the writer.
    Ambiguous(String),
}

type ResolutionProblems = Rc<Vec<ResolutionProblem>>;

/// Returns the reasons why `reader` cannot read data written with `writer`, with `%s` placeholders for their names.
pub(super) fn problems(
    reader: (&Types, AvroTypeId),
    writer: (&Types, AvroTypeId),
) -> Result<Vec<String>, ComparisonLimit> {
    problems_scanning(SCANNED_BRANCHES_MAX, reader, writer)
}

fn problems_scanning(
    scanned_max: usize,
    reader: (&Types, AvroTypeId),
    writer: (&Types, AvroTypeId),
) -> Result<Vec<String>, ComparisonLimit> {
    let mut check = ResolutionCheck {
        reader: reader.0,
        writer: writer.0,
        known: HashMap::new(),
        path_segments: Vec::new(),
        none: Rc::default(),
        scanned_max,
        unions: HashMap::new(),
        steps: 0,
    };
    match check.pair(reader.1, writer.1) {
        Ok(problems) => Ok(problems.iter().map(ResolutionProblem::message).collect()),
        Err(AbortReason::Limit(limit)) => Err(limit),
        Err(AbortReason::Ambiguous(reason)) => {
            Ok(vec![format!("Unexpected exception during compatibility check: {reason}")])
        }
    }
}

struct ResolutionCheck<'a> {
    reader: &'a Types,
    writer: &'a Types,
    /// Memoized results for pairs of types. `None` marks a pair in progress, which is assumed compatible unless another
    /// problem is found.
    known: HashMap<(AvroTypeId, AvroTypeId), Option<ResolutionProblems>>,
    path_segments: Vec<String>,
    none: ResolutionProblems,
    scanned_max: usize,
    /// The large unions of the reader that were searched so far.
    unions: HashMap<AvroTypeId, Rc<BranchIndex<'a>>>,
    steps: usize,
}

/// The branches of a union, by the names of the types that they may be able to read.
#[derive(Default)]
struct BranchIndex<'a> {
    unnamed: Vec<AvroTypeId>,
    /// By namespace and name, including aliases.
    by_full_name: HashMap<(&'a str, &'a str), Vec<AvroTypeId>>,
    /// By name alone, because resolution ignores namespaces.
    by_name: HashMap<&'a str, Vec<AvroTypeId>>,
}

impl<'a> BranchIndex<'a> {
    fn of(types: &'a Types, branches: &[AvroTypeId]) -> Self {
        let mut index = Self::default();
        for branch in branches {
            let Some(named) = types.get(*branch).kind.named() else {
                index.unnamed.push(*branch);
                continue;
            };
            index.by_name.entry(&named.name.name).or_default().push(*branch);
            for name in [&named.name].into_iter().chain(&named.aliases) {
                index.by_full_name.entry((&name.space, &name.name)).or_default().push(*branch);
            }
        }
        index
    }

    /// Returns every branch that may be able to read a type, the most likely first.
    fn candidates(&self, writer: &'a AvroKind) -> impl Iterator<Item = &AvroTypeId> {
        let lists = match writer.named().map(|named| &named.name) {
            Some(name) => {
                [self.by_full_name.get(&(&*name.space, &*name.name)), self.by_name.get(&*name.name)]
            }
            None => [Some(&self.unnamed), None],
        };
        lists.into_iter().flatten().flatten()
    }
}

impl ResolutionCheck<'_> {
    fn spend(&mut self, steps: usize) -> Result<(), AbortReason> {
        self.steps = self.steps.saturating_add(steps);
        if self.steps > MAX_STEPS {
            Err(AbortReason::Limit(ComparisonLimit::Steps(MAX_STEPS)))
        } else {
            Ok(())
        }
    }

    /// Compares two types at the current path.
    fn pair(&mut self, reader: AvroTypeId, writer: AvroTypeId) -> Result<ResolutionProblems, AbortReason> {
        self.spend(1)?;
        if let Some(known) = self.known.get(&(reader, writer)) {
            return Ok(known.clone().unwrap_or_default());
        }
        if self.path_segments.len() >= MAX_DEPTH {
            return Err(AbortReason::Limit(ComparisonLimit::Depth(MAX_DEPTH)));
        }
        self.known.insert((reader, writer), None);
        let problems = self.fresh(reader, writer)?;
        // Problems stay in memory, and are copied to every other use of the types.
        let bytes: usize = problems.iter().map(|problem| problem.path.len() + problem.detail.len()).sum();
        self.spend(problems.len() + bytes / BYTES_PER_STEP)?;
        self.known.insert((reader, writer), Some(problems.clone()));
        Ok(problems)
    }

    /// Compares two types at a child of the current path.
    fn within(
        &mut self,
        step: &str,
        reader: AvroTypeId,
        writer: AvroTypeId,
    ) -> Result<ResolutionProblems, AbortReason> {
        self.path_segments.push(step.to_owned());
        let problems = self.pair(reader, writer);
        self.path_segments.pop();
        problems
    }

    /// Compares two types as if they were whole schemas.
    fn apart(&mut self, reader: AvroTypeId, writer: AvroTypeId) -> Result<bool, AbortReason> {
        // The outer path still counts towards the depth limit.
        let depth = self.path_segments.len();
        self.path_segments.push(String::new());
        let good = self.pair(reader, writer).map(|problems| problems.is_empty());
        self.path_segments.truncate(depth);
        good
    }

    fn fresh(&mut self, reader: AvroTypeId, writer: AvroTypeId) -> Result<ResolutionProblems, AbortReason> {
        let (to, from) = (self.reader.get(reader), self.writer.get(writer));
        match (&to.kind, &from.kind) {
            (AvroKind::Array(to), AvroKind::Array(from)) => self.within("items", *to, *from),
            (AvroKind::Map(to), AvroKind::Map(from)) => self.within("values", *to, *from),
            (AvroKind::Fixed(to, size), AvroKind::Fixed(from, old)) => {
                let mut all = self.names(to, from);
                if size != old {
                    all.push(self.problem(
                        "FIXED_SIZE_MISMATCH",
                        "size",
                        format!("expected: {old}, found: {size}"),
                    ));
                }
                Ok(Rc::new(all))
            }
            (AvroKind::Enum(to, symbols), AvroKind::Enum(from, old)) => {
                self.spend(symbols.list.len() + old.list.len())?;
                let mut all = self.names(to, from);
                all.extend(self.symbols(symbols, old));
                Ok(Rc::new(all))
            }
            (AvroKind::Record(to, fields), AvroKind::Record(from, old)) => {
                let mut all = self.names(to, from);
                self.path_segments.push("fields".to_owned());
                let of_fields = self.fields(fields, old, writer);
                self.path_segments.pop();
                all.extend(of_fields?);
                Ok(Rc::new(all))
            }
            (AvroKind::Union(_), AvroKind::Union(branches)) => {
                let mut all = Vec::new();
                for (at, branch) in branches.iter().enumerate() {
                    self.path_segments.push(at.to_string());
                    let good = self.apart(reader, *branch);
                    if !*good.as_ref().unwrap_or(&true) {
                        all.push(self.lacking(self.writer.get(*branch)));
                    }
                    self.path_segments.pop();
                    good?;
                }
                Ok(Rc::new(all))
            }
            (_, AvroKind::Union(branches)) => {
                let mut all = Vec::new();
                for (at, branch) in branches.iter().enumerate() {
                    add(&mut all, &self.within(&at.to_string(), reader, *branch)?);
                }
                Ok(Rc::new(all))
            }
            (AvroKind::Union(branches), _) => {
                let is_read = if branches.len() > self.scanned_max {
                    let types = self.reader;
                    let index = self
                        .unions
                        .entry(reader)
                        .or_insert_with(|| Rc::new(BranchIndex::of(types, branches)));
                    let index = Rc::clone(index);
                    self.any_reads(index.candidates(&from.kind), writer)?
                } else {
                    self.any_reads(branches.iter(), writer)?
                };
                Ok(if is_read { self.none.clone() } else { Rc::new(vec![self.lacking(from)]) })
            }
            (one, other) if reads(one, other) => Ok(self.none.clone()),
            _ => {
                let detail = format!(
                    "reader type: {} not compatible with writer type: {}",
                    capitals(&to.kind),
                    capitals(&from.kind)
                );
                Ok(Rc::new(vec![self.problem("TYPE_MISMATCH", "", detail)]))
            }
        }
    }

    fn any_reads<'b>(
        &mut self,
        branches: impl Iterator<Item = &'b AvroTypeId>,
        writer: AvroTypeId,
    ) -> Result<bool, AbortReason> {
        for branch in branches {
            if self.apart(*branch, writer)? {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Compares the names of two types, ignoring namespaces. They must match, unless the reader has the writer's full
    /// name as an alias.
    fn names(&self, to: &NamedType, from: &NamedType) -> Vec<ResolutionProblem> {
        if to.name.name == from.name.name || to.aliases.contains(&from.name) {
            return Vec::new();
        }
        vec![self.problem("NAME_MISMATCH", "name", format!("expected: {}", from.name.full()))]
    }

    fn symbols(&self, to: &Symbols, from: &Symbols) -> Option<ResolutionProblem> {
        let known: BTreeSet<&String> = to.list.iter().collect();
        let missing: BTreeSet<&String> = from.list.iter().filter(|symbol| !known.contains(symbol)).collect();
        if missing.is_empty() || to.default.is_some() {
            return None;
        }
        let list = missing.into_iter().map(String::as_str).collect::<Vec<_>>().join(", ");
        Some(self.problem("MISSING_ENUM_SYMBOLS", "symbols", format!("[{list}]")))
    }

    fn fields(
        &mut self,
        to: &[AvroField],
        from: &[AvroField],
        writer: AvroTypeId,
    ) -> Result<Vec<ResolutionProblem>, AbortReason> {
        self.spend(to.len() + from.len())?;
        let mut all = Vec::new();
        let places: HashMap<&str, AvroTypeId> =
            from.iter().map(|field| (field.name.as_str(), field.of)).collect();
        for (at, field) in to.iter().enumerate() {
            self.path_segments.push(at.to_string());
            let found = [&field.name].into_iter().chain(&field.aliases);
            let found: Vec<AvroTypeId> =
                found.filter_map(|name| places.get(name.as_str()).copied()).collect();
            let of = &self.reader.get(field.of).kind;
            match (found.as_slice(), of) {
                ([written], _) => add(&mut all, &self.within("type", field.of, *written)?),
                ([], _) if field.default.is_some() => {}
                // Avro compares an enum that has a default of its own with the whole record.
                ([], AvroKind::Enum(_, Symbols { default: Some(_), .. })) => {
                    add(&mut all, &self.within("type", field.of, writer)?);
                }
                ([], _) if all.len() >= MAX_PROBLEMS => {}
                ([], _) => {
                    all.push(self.problem("READER_FIELD_MISSING_DEFAULT_VALUE", "", field.name.clone()));
                }
                _ => {
                    let text = write::write(self.writer, writer, Default::default(), false);
                    return Err(AbortReason::Ambiguous(format!(
                        "Reader record field {} type:{} pos:{at} matches multiple fields in writer record schema {}",
                        field.name,
                        capitals(of),
                        text.unwrap_or_default()
                    )));
                }
            }
            self.path_segments.pop();
        }
        Ok(all)
    }

    fn lacking(&self, from: &AvroType) -> ResolutionProblem {
        self.problem(
            "MISSING_UNION_BRANCH",
            "",
            format!("reader union lacking writer type: {}", capitals(&from.kind)),
        )
    }

    fn problem(&self, kind: &'static str, step: &str, detail: String) -> ResolutionProblem {
        // A standalone comparison starts its own path.
        let start = self.path_segments.iter().rposition(String::is_empty).map_or(0, |at| at + 1);
        let steps = self
            .path_segments
            .iter()
            .skip(start)
            .map(String::as_str)
            .chain((!step.is_empty()).then_some(step));
        ResolutionProblem { kind, path: format!("/{}", steps.collect::<Vec<_>>().join("/")), detail }
    }
}

impl ResolutionProblem {
    fn message(&self) -> String {
        let ResolutionProblem { kind, path, detail } = self;
        let description = match *kind {
            "FIXED_SIZE_MISMATCH" => {
                format!(
                    "The size of FIXED type field at path '{path}' in the %s schema does not match with the %s schema"
                )
            }
            "TYPE_MISMATCH" => {
                format!(
                    "The type (path '{path}') of a field in the %s schema does not match with the %s schema"
                )
            }
            "NAME_MISMATCH" => format!("The name of the schema has changed (path '{path}')"),
            "MISSING_ENUM_SYMBOLS" => {
                format!("The %s schema is missing enum symbols '{detail}' at path '{path}' in the %s schema")
            }
            "MISSING_UNION_BRANCH" => {
                format!(
                    "The %s schema is missing a type inside a union field at path '{path}' in the %s schema"
                )
            }
            _ => format!(
                "The field '{detail}' at path '{path}' in the %s schema has no default value and is missing in the %s schema"
            ),
        };
        format!("{{errorType:'{kind}', description:'{description}', additionalInfo:'{detail}'}}")
    }
}

fn add(all: &mut Vec<ResolutionProblem>, more: &ResolutionProblems) {
    let room = MAX_PROBLEMS.saturating_sub(all.len());
    all.extend(more.iter().take(room).cloned());
}

/// Returns whether values of a primitive type can be read as another type.
fn reads(to: &AvroKind, from: &AvroKind) -> bool {
    match (to, from) {
        (AvroKind::Long, AvroKind::Int)
        | (AvroKind::Float, AvroKind::Int | AvroKind::Long)
        | (AvroKind::Double, AvroKind::Int | AvroKind::Long | AvroKind::Float)
        | (AvroKind::Bytes, AvroKind::String)
        | (AvroKind::String, AvroKind::Bytes) => true,
        _ => to.word() == from.word(),
    }
}

fn capitals(kind: &AvroKind) -> String {
    kind.word().to_ascii_uppercase()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use proptest::test_runner::{Config, RngSeed};
    use serde_json::{Value, json};

    use super::problems_scanning;
    use crate::AvroSchema;

    /// A union of primitives, and of records and enums whose names, namespaces and aliases collide.
    fn union() -> impl Strategy<Value = AvroSchema> {
        let types = ["int", "long", "string", "bytes"];
        let named =
            prop::collection::btree_map((0..2, 0..3), (0..5usize, prop::option::of((0..2, 0..3))), 0..6);
        (prop::sample::subsequence(types.to_vec(), 0..3), named).prop_map(move |(primitives, named)| {
            let named = named.into_iter().map(|((space, name), (content, alias))| {
                let name = format!("s{space}.N{name}");
                let aliases: Vec<_> = alias.iter().map(|(space, name)| format!("s{space}.N{name}")).collect();
                match types.get(content) {
                    Some(of) => json!({"type": "record", "name": name, "aliases": aliases, "fields": [{"name": "f", "type": of}]}),
                    None => json!({"type": "enum", "name": name, "aliases": aliases, "symbols": ["A"]}),
                }
            });
            let branches: Value = primitives.into_iter().map(Value::from).chain(named).collect();
            AvroSchema::parse(&branches.to_string(), &[]).unwrap()
        })
    }

    proptest! {
        #![proptest_config(Config { rng_seed: RngSeed::Fixed(38), failure_persistence: None, ..Config::with_cases(500) })]
        #[test]
        fn searching_by_name_equals_scanning(reader in union(), writer in union()) {
            let problems = |max| problems_scanning(max, (&reader.0.types, reader.0.root), (&writer.0.types, writer.0.root));
            prop_assert_eq!(problems(0), problems(usize::MAX));
        }
    }
}
