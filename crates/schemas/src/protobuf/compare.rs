//! Compares two versions of a schema by the rules of Confluent's registry: fields are identified by number, and
//! messages by their name without the package.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};

use super::difference::{Difference, DifferenceKind};
use super::file::{
    Label, ProtoField, ProtoFieldType, ProtoFile, ProtoMessage, ProtoType, is_scalar, messages,
};
use super::names::{DefinedType, NameResolver, TypeDefinition, within};

/// The maximum number of compared type pairs. Imported types are compared when a field uses them, which crafted files
/// could make take forever.
const MOST_PAIRS: usize = 100_000;
/// The maximum total number of fields in those types.
const MOST_FIELDS: usize = 300_000;

/// A version of a schema.
#[derive(Clone, Copy)]
pub(super) struct ComparedSchema<'a> {
    pub file: &'a ProtoFile,
    pub names: &'a NameResolver<'a>,
}

/// Returns the differences that prevent `reader` from reading data written with `writer`, or `None` if
/// the comparison exceeds its limits.
pub(super) fn compare(writer: ComparedSchema, reader: ComparedSchema) -> Option<Vec<Difference>> {
    let mut comparison = Comparison {
        writer: writer.names,
        reader: reader.names,
        pairs: Vec::new(),
        known: HashMap::new(),
        found: Vec::new(),
        fields: 0,
    };
    let scopes = [writer, reader].map(|version| version.file.package.as_deref().unwrap_or("").to_owned());
    let location = CompareLocation { pair: 0, path: "#/".to_owned(), scopes };
    comparison.pairs.push(None);
    if writer.file.package != reader.file.package {
        comparison.add(&location, DifferenceKind::Package);
    }
    comparison.types(&location, &writer.file.types, &reader.file.types);
    // Comparing one pair can add others.
    let mut next = 1;
    comparison.fields = 0;
    while let Some(Some((location, writer, reader))) = comparison.pairs.get(next).cloned() {
        if comparison.fields > MOST_FIELDS || comparison.pairs.len() > MOST_PAIRS {
            return None;
        }
        comparison.messages(&location, writer, reader);
        next += 1;
    }
    Some(comparison.finish())
}

struct Comparison<'a> {
    writer: &'a NameResolver<'a>,
    reader: &'a NameResolver<'a>,
    /// The message pairs that are compared because a field uses them. Index 0 stands for the schema itself.
    pairs: Vec<Option<(CompareLocation, &'a ProtoMessage, &'a ProtoMessage)>>,
    /// The index of each pair, by the full names of both messages.
    known: HashMap<(String, String), usize>,
    found: Vec<PendingDifference>,
    /// The number of compared fields.
    fields: usize,
}

struct PendingDifference {
    pair: usize,
    difference: Difference,
    /// The finding counts only if this pair has a difference.
    only_if: Option<usize>,
}

#[derive(Clone)]
struct CompareLocation {
    /// The index of the pair being compared.
    pair: usize,
    path: String,
    /// The scopes for resolving type names, of the writer and the reader.
    scopes: [String; 2],
}

impl CompareLocation {
    /// Returns the location of a nested field or oneof.
    fn at(&self, name: impl std::fmt::Display) -> CompareLocation {
        let between = if self.path.ends_with('/') { "" } else { "/" };
        CompareLocation { path: format!("{}{between}{name}", self.path), ..self.clone() }
    }

    /// Returns the location of a nested message.
    fn of(&self, name: &str) -> CompareLocation {
        CompareLocation { scopes: self.scopes.each_ref().map(|scope| within(scope, name)), ..self.at(name) }
    }
}

/// A message's fields by number, with the oneof that each is in.
type FieldsByNumber<'a> = BTreeMap<i32, (&'a ProtoField, Option<&'a str>)>;

fn fields(message: &ProtoMessage) -> FieldsByNumber<'_> {
    let alone = message.fields.iter().map(|field| (field.number, (field, None)));
    let in_oneofs = message.oneofs.iter().flat_map(|oneof| {
        oneof.fields.iter().map(|field| (field.number, (field, Some(oneof.name.as_str()))))
    });
    alone.chain(in_oneofs).collect()
}

impl<'a> Comparison<'a> {
    fn add(&mut self, location: &CompareLocation, kind: DifferenceKind) {
        let difference = Difference { kind, path: location.path.clone() };
        self.found.push(PendingDifference { pair: location.pair, difference, only_if: None });
    }

    fn types(&mut self, location: &CompareLocation, writer: &'a [ProtoType], reader: &'a [ProtoType]) {
        let later =
            messages(reader).map(|message| (message.name.as_str(), message)).collect::<HashMap<_, _>>();
        for message in messages(writer) {
            let location = location.of(&message.name);
            match later.get(message.name.as_str()) {
                Some(later) => self.messages(&location, message, later),
                None if message.is_map_entry() => {}
                None => self.add(&location, DifferenceKind::MessageRemoved),
            }
        }
    }

    fn messages(&mut self, location: &CompareLocation, writer: &'a ProtoMessage, reader: &'a ProtoMessage) {
        let (before, after) = (fields(writer), fields(reader));
        self.fields += before.len() + after.len() + 1;
        self.oneofs(location, &before, reader);
        // Removing a oneof with all its fields does not affect readers.
        let names = reader.oneofs.iter().map(|oneof| oneof.name.as_str()).collect::<HashSet<_>>();
        let gone = writer.oneofs.iter().filter(|oneof| {
            !names.contains(oneof.name.as_str())
                && !oneof.fields.iter().any(|field| after.contains_key(&field.number))
        });
        let gone = gone.map(|oneof| oneof.name.as_str()).collect::<HashSet<_>>();
        for number in before.keys().chain(after.keys()).collect::<BTreeSet<_>>() {
            match (before.get(number), after.get(number)) {
                (Some((_, Some(oneof))), None) if !gone.contains(oneof) => {
                    self.add(&location.at(oneof).at(number), DifferenceKind::OneofFieldRemoved);
                }
                (Some((field, None)), None) if field.label == Some(Label::Required) => {
                    self.add(&location.at(number), DifferenceKind::RequiredFieldRemoved);
                }
                (None, Some((field, None))) if field.label == Some(Label::Required) => {
                    self.add(&location.at(number), DifferenceKind::RequiredFieldAdded);
                }
                (Some((before, _)), Some((after, oneof))) => {
                    let location =
                        oneof.map_or_else(|| location.clone(), |oneof| location.at(oneof)).at(number);
                    self.kinds(&location, (&before.kind, before.label), (&after.kind, after.label));
                }
                _ => {}
            }
        }
        self.types(location, &writer.types, &reader.types);
    }

    /// Finds fields that could be set together before, and no longer can.
    fn oneofs(&mut self, location: &CompareLocation, before: &FieldsByNumber, reader: &ProtoMessage) {
        for oneof in &reader.oneofs {
            let known = oneof.fields.iter().filter_map(|field| before.get(&field.number));
            let (alone, together): (Vec<_>, Vec<_>) = known.partition(|(_, oneof)| oneof.is_none());
            let oneofs = together.iter().map(|(_, oneof)| oneof).collect::<HashSet<_>>().len();
            if alone.len() + oneofs > 1 {
                let changed = if alone.len() > 1 {
                    DifferenceKind::MultipleFieldsMovedToOneof
                } else {
                    DifferenceKind::FieldMovedToExistingOneof
                };
                self.add(&location.at(&oneof.name), changed);
            }
        }
    }

    fn kinds(
        &mut self,
        location: &CompareLocation,
        (before, label_before): (&'a ProtoFieldType, Option<Label>),
        (after, label_after): (&'a ProtoFieldType, Option<Label>),
    ) {
        let [scope_before, scope_after] = &location.scopes;
        let (before, after) = (
            ResolvedType::of(self.writer, scope_before, before),
            ResolvedType::of(self.reader, scope_after, after),
        );
        match (before, after) {
            (ResolvedType::Scalar(before), ResolvedType::Scalar(after)) if before != after => {
                self.add(location, DifferenceKind::FieldScalarKind);
            }
            (ResolvedType::Scalar(scalar), ResolvedType::Scalar(_)) => {
                let labels = label_before.zip(label_after).is_some_and(|(before, after)| before != after);
                // For these types, a single value is encoded like a list of one.
                if labels && scalar != Scalar::StringOrBytes {
                    self.add(location, DifferenceKind::FieldNumericLabel);
                }
            }
            (ResolvedType::Map(key_before, value_before), ResolvedType::Map(key_after, value_after)) => {
                self.named(location, key_before, key_after);
                self.named(location, value_before, value_after);
            }
            (ResolvedType::Message(before), ResolvedType::Message(after)) => {
                self.message_types(location, before, after)
            }
            _ => self.add(location, DifferenceKind::FieldKind),
        }
    }

    /// Compares the types of a map's keys or values.
    fn named(&mut self, location: &CompareLocation, before: &'a str, after: &'a str) {
        let [scope_before, scope_after] = &location.scopes;
        let before = ResolvedType::of_name(self.writer, scope_before, before);
        let after = ResolvedType::of_name(self.reader, scope_after, after);
        match (before, after) {
            (ResolvedType::Scalar(before), ResolvedType::Scalar(after)) if before == after => {}
            (ResolvedType::Scalar(_), ResolvedType::Scalar(_)) => {
                self.add(location, DifferenceKind::FieldScalarKind)
            }
            (ResolvedType::Message(before), ResolvedType::Message(after)) => {
                self.message_types(location, before, after)
            }
            _ => self.add(location, DifferenceKind::FieldKind),
        }
    }

    fn message_types(
        &mut self,
        location: &CompareLocation,
        before: ResolvedName<'a>,
        after: ResolvedName<'a>,
    ) {
        let (Some(one), Some(other)) = (before.found, after.found) else {
            if before.name != after.name {
                self.add(location, DifferenceKind::FieldNamedType);
            }
            return;
        };
        let local = before.local_name().to_owned();
        if local != after.local_name() {
            return self.add(location, DifferenceKind::FieldNamedType);
        }
        let (TypeDefinition::Message(writer), TypeDefinition::Message(reader)) =
            (one.definition, other.definition)
        else {
            return;
        };
        // The schemas' own types are compared anyway.
        if (one.is_own && other.is_own) || std::ptr::eq(writer, reader) {
            return;
        }
        let names = (before.name, after.name);
        let pair = match self.known.get(&names) {
            Some(pair) => *pair,
            None => {
                let pair = self.pairs.len();
                let path = format!("#/{}", local.replace('.', "/"));
                let scopes = [names.0.clone(), names.1.clone()];
                self.pairs.push(Some((CompareLocation { pair, path, scopes }, writer, reader)));
                self.known.insert(names, pair);
                pair
            }
        };
        let difference = Difference { kind: DifferenceKind::FieldNamedType, path: location.path.clone() };
        self.found.push(PendingDifference { pair: location.pair, difference, only_if: Some(pair) });
    }

    /// Propagates differences: a field whose type differs is a difference of its message, transitively.
    fn finish(self) -> Vec<Difference> {
        let mut users = HashMap::<usize, Vec<usize>>::new();
        let mut differs = Vec::new();
        for finding in &self.found {
            match finding.only_if {
                Some(pair) => users.entry(pair).or_default().push(finding.pair),
                None => differs.push(finding.pair),
            }
        }
        let mut differing = HashSet::new();
        while let Some(pair) = differs.pop() {
            if differing.insert(pair) {
                differs.extend(users.get(&pair).into_iter().flatten());
            }
        }
        let mut seen = HashSet::new();
        let found = self.found.into_iter();
        let found = found.filter(|finding| finding.only_if.is_none_or(|pair| differing.contains(&pair)));
        found.map(|finding| finding.difference).filter(|one| seen.insert(one.clone())).collect()
    }
}

/// Groups of wire-compatible types.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Scalar {
    Number,
    ZigZag,
    Fixed32,
    Fixed64,
    Float,
    Double,
    StringOrBytes,
}

/// What a type name resolves to in its scope.
enum ResolvedType<'a> {
    Scalar(Scalar),
    Map(&'a str, &'a str),
    Message(ResolvedName<'a>),
}

struct ResolvedName<'a> {
    /// The full name, if the type was found.
    name: String,
    found: Option<DefinedType<'a>>,
}

impl ResolvedName<'_> {
    /// Returns the name without the package.
    fn local_name(&self) -> &str {
        let package = self.found.map_or("", |found| found.package);
        let local = self.name.strip_prefix(package).and_then(|name| name.strip_prefix('.'));
        local.unwrap_or(&self.name)
    }
}

impl<'a> ResolvedType<'a> {
    fn of(names: &'a NameResolver<'a>, scope: &str, kind: &'a ProtoFieldType) -> Self {
        match kind {
            ProtoFieldType::Map(key, value) => ResolvedType::Map(key, value),
            ProtoFieldType::Named(name) => match ResolvedType::of_name(names, scope, name) {
                ResolvedType::Message(named) => map_entry(&named).unwrap_or(ResolvedType::Message(named)),
                other => other,
            },
        }
    }

    fn of_name(names: &'a NameResolver<'a>, scope: &str, name: &'a str) -> Self {
        if is_scalar(name) {
            return ResolvedType::Scalar(match name {
                "sint32" | "sint64" => Scalar::ZigZag,
                "fixed32" | "sfixed32" => Scalar::Fixed32,
                "fixed64" | "sfixed64" => Scalar::Fixed64,
                "float" => Scalar::Float,
                "double" => Scalar::Double,
                "string" | "bytes" => Scalar::StringOrBytes,
                _ => Scalar::Number,
            });
        }
        match names.find(scope, name) {
            Some((_, DefinedType { definition: TypeDefinition::Enum, .. })) => {
                ResolvedType::Scalar(Scalar::Number)
            }
            Some((name, found)) => ResolvedType::Message(ResolvedName { name, found: Some(found) }),
            None => ResolvedType::Message(ResolvedName { name: name.to_owned(), found: None }),
        }
    }
}

/// Returns the map type, if this message is a map entry.
fn map_entry<'a>(named: &ResolvedName<'a>) -> Option<ResolvedType<'a>> {
    let TypeDefinition::Message(message) = named.found?.definition else { return None };
    let kind = |name| match &message.field(name)?.kind {
        ProtoFieldType::Named(kind) => Some(kind.as_str()),
        ProtoFieldType::Map(..) => None,
    };
    message.is_map_entry().then(|| Some(ResolvedType::Map(kind("key")?, kind("value")?)))?
}
