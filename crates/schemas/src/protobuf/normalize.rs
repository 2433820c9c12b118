//! Normalizes files, so that equivalent ones have the same text: names are fully qualified, and unordered elements are
//! sorted. Messages keep their order, because clients identify them by index.

use std::collections::{HashMap, HashSet};

use super::file::{
    Constant, Enum, Extend, Extensions, Label, Literal, Oneof, ProtoField, ProtoFieldType, ProtoFile,
    ProtoGroup, ProtoMessage, ProtoOption, ProtoService, ProtoType, Range, Rpc, Syntax, is_scalar,
};
use super::names::{NameResolver, TypeDefinition, within};
use super::printer::own_settings;
use super::reader::LONGEST_NAME;
use crate::InvalidSchema;

/// The maximum number of option parts merged for one element. The cost is quadratic.
const MOST_JOINED: usize = 200;

/// Returns the normalized file.
///
/// # Errors
/// A type cannot be resolved, or a name is too long.
pub(super) fn normalize(file: &ProtoFile, names: &NameResolver) -> Result<ProtoFile, InvalidSchema> {
    let normalizer = Normalizer { names };
    let scope = file.package.as_deref().unwrap_or("");
    let sorted = |names: &Vec<String>| {
        let mut names = names.clone();
        names.sort();
        names.dedup();
        names
    };
    Ok(ProtoFile {
        syntax: file.syntax.filter(|syntax| *syntax == Syntax::Proto3),
        package: file.package.clone(),
        imports: sorted(&file.imports),
        public_imports: sorted(&file.public_imports),
        options: normalizer.settings(scope, &file.options),
        types: normalizer.types(scope, &file.types)?,
        extends: normalizer.extends(scope, &file.extends)?,
        services: all(&file.services, |service| normalizer.service(scope, service))?,
    })
}

fn all<T, U>(
    items: &[T],
    change: impl FnMut(&T) -> Result<U, InvalidSchema>,
) -> Result<Vec<U>, InvalidSchema> {
    items.iter().map(change).collect()
}

struct Normalizer<'a> {
    names: &'a NameResolver<'a>,
}

impl Normalizer<'_> {
    /// Returns the full name of a type, with a leading dot.
    fn resolve(&self, scope: &str, name: &str) -> Result<String, InvalidSchema> {
        match self.names.find(scope, name) {
            Some((full, _)) => Ok(format!(".{full}")),
            None => Err(InvalidSchema(format!(
                "type '{name}' in '{scope}' is not defined in this schema or its references"
            ))),
        }
    }

    /// Normalizes types. Map entries are omitted, because the map fields describe them.
    fn types(&self, scope: &str, types: &[ProtoType]) -> Result<Vec<ProtoType>, InvalidSchema> {
        let mut normalized = Vec::with_capacity(types.len());
        for one in types {
            let scope = within(scope, one.name());
            match one {
                ProtoType::Message(message) if message.is_map_entry() => {}
                ProtoType::Message(message) => {
                    normalized.push(ProtoType::Message(self.message(&scope, message)?))
                }
                ProtoType::Enum(one) => normalized.push(ProtoType::Enum(self.one_enum(&scope, one))),
            }
        }
        Ok(normalized)
    }

    fn message(&self, scope: &str, message: &ProtoMessage) -> Result<ProtoMessage, InvalidSchema> {
        let mut oneofs = all(&message.oneofs, |oneof| self.oneof(scope, oneof))?;
        oneofs.retain(|oneof| !(oneof.fields.is_empty() && oneof.groups.is_empty()));
        oneofs.sort_by_key(|oneof| oneof.fields.first().map(|field| field.number));
        let extensions = message.extensions.iter().flat_map(|extensions| {
            let options = self.settings(scope, &extensions.options);
            single(&extensions.ranges)
                .map(move |range| Extensions { ranges: vec![range], options: options.clone() })
        });
        let mut extensions = extensions.collect::<Vec<_>>();
        extensions.sort_by_key(|extensions| extensions.ranges.first().map(start));
        Ok(ProtoMessage {
            name: message.name.clone(),
            reserved: reserved(&message.reserved),
            options: self.settings(scope, &message.options),
            fields: self.fields(scope, &message.fields)?,
            oneofs,
            groups: self.groups(scope, &message.groups)?,
            extensions,
            extends: self.extends(scope, &message.extends)?,
            types: self.types(scope, &message.types)?,
        })
    }

    fn oneof(&self, scope: &str, oneof: &Oneof) -> Result<Oneof, InvalidSchema> {
        // A comparison repeats the name for each field. The parser cannot check it, because stored schemas must parse.
        if oneof.name.len() > LONGEST_NAME {
            return Err(InvalidSchema(format!(
                "in '{scope}', a oneof's name exceeds {LONGEST_NAME} characters"
            )));
        }
        Ok(Oneof {
            name: oneof.name.clone(),
            options: self.settings(scope, &oneof.options),
            fields: self.fields(scope, &oneof.fields)?,
            groups: self.groups(scope, &oneof.groups)?,
        })
    }

    fn groups(&self, scope: &str, groups: &[ProtoGroup]) -> Result<Vec<ProtoGroup>, InvalidSchema> {
        let mut groups = all(groups, |group| {
            Ok(ProtoGroup { fields: self.fields(scope, &group.fields)?, ..group.clone() })
        })?;
        groups.sort_by_key(|group| group.number);
        Ok(groups)
    }

    fn fields(&self, scope: &str, fields: &[ProtoField]) -> Result<Vec<ProtoField>, InvalidSchema> {
        let mut fields = all(fields, |field| self.field(scope, field))?;
        fields.sort_by_key(|field| field.number);
        Ok(fields)
    }

    fn field(&self, scope: &str, field: &ProtoField) -> Result<ProtoField, InvalidSchema> {
        let kind = match &field.kind {
            ProtoFieldType::Named(name) if is_scalar(name) => field.kind.clone(),
            ProtoFieldType::Named(name) => match self.map_of(scope, name) {
                Some((key, value)) => self.map(scope, key, value),
                None => ProtoFieldType::Named(self.resolve(scope, name)?),
            },
            ProtoFieldType::Map(key, value) => self.map(scope, key, value),
        };
        // Pseudo-options are sorted together with the options.
        let mut options = field.options.clone();
        options.extend(own_settings(field));
        Ok(ProtoField {
            label: field.label.filter(|_| matches!(kind, ProtoFieldType::Named(_))),
            kind,
            name: field.name.clone(),
            number: field.number,
            default: None,
            json_name: None,
            options: self.settings(scope, &options),
        })
    }

    /// Returns the key and value types, if this is a map entry.
    fn map_of(&self, scope: &str, name: &str) -> Option<(&str, &str)> {
        let (_, found) = self.names.find(scope, name)?;
        let TypeDefinition::Message(message) = found.definition else { return None };
        let kind = |name| match &message.field(name)?.kind {
            ProtoFieldType::Named(kind) => Some(kind.as_str()),
            ProtoFieldType::Map(..) => None,
        };
        message.is_map_entry().then(|| Some((kind("key")?, kind("value")?)))?
    }

    fn map(&self, scope: &str, key: &str, value: &str) -> ProtoFieldType {
        let found = self.names.find(scope, value);
        ProtoFieldType::Map(
            key.to_owned(),
            found.map_or_else(|| value.to_owned(), |(full, _)| format!(".{full}")),
        )
    }

    fn one_enum(&self, scope: &str, one: &Enum) -> Enum {
        let constants = one.constants.iter();
        let mut constants = constants
            .map(|constant| Constant { options: self.settings(scope, &constant.options), ..constant.clone() })
            .collect::<Vec<_>>();
        constants.sort_by(|a, b| (a.number, &a.name).cmp(&(b.number, &b.name)));
        Enum {
            name: one.name.clone(),
            reserved: reserved(&one.reserved),
            options: self.settings(scope, &one.options),
            constants,
        }
    }

    /// Groups extension fields by the message that they extend.
    fn extends(&self, scope: &str, extends: &[Extend]) -> Result<Vec<Extend>, InvalidSchema> {
        let mut normalized: Vec<Extend> = Vec::new();
        let mut places = HashMap::new();
        for extend in extends.iter().filter(|extend| !extend.fields.is_empty()) {
            let name = self.resolve(scope, &extend.name)?;
            let fields = self.fields(scope, &extend.fields)?;
            let place = *places.entry(name.clone()).or_insert(normalized.len());
            match normalized.get_mut(place) {
                Some(one) => one.fields.extend(fields),
                None => normalized.push(Extend { name, fields }),
            }
        }
        normalized.iter_mut().for_each(|extend| extend.fields.sort_by_key(|field| field.number));
        Ok(normalized)
    }

    fn service(&self, scope: &str, service: &ProtoService) -> Result<ProtoService, InvalidSchema> {
        let calls = all(&service.calls, |call| {
            Ok(Rpc {
                request: self.resolve(scope, &call.request)?,
                response: self.resolve(scope, &call.response)?,
                options: self.settings(scope, &call.options),
                ..call.clone()
            })
        })?;
        Ok(ProtoService {
            name: service.name.clone(),
            options: self.settings(scope, &service.options),
            calls,
        })
    }

    /// Sorts options by name, and merges the parts of each single-valued option, however they were written.
    fn settings(&self, scope: &str, settings: &[ProtoOption]) -> Vec<ProtoOption> {
        let full = settings.iter().map(|setting| match self.names.find_extension(scope, &setting.name) {
            Some((name, _)) if setting.custom => {
                ProtoOption { name, custom: true, value: together(setting.value.clone()) }
            }
            _ => setting.clone(),
        });
        let mut full = full.collect::<Vec<_>>();
        full.sort_by(|a, b| a.name.cmp(&b.name));
        let mut merged: Vec<ProtoOption> = Vec::with_capacity(full.len());
        let mut joined = 0;
        for setting in full {
            let extension = self.names.find_extension("", &setting.name).map(|(_, field)| field);
            match (merged.last_mut(), extension) {
                (Some(last), Some(field))
                    if last.name == setting.name
                        && field.label != Some(Label::Repeated)
                        && joined < MOST_JOINED =>
                {
                    joined += 1;
                    last.value = self.merge(scope, field, last.value.clone(), setting.value);
                }
                _ => merged.push(setting),
            }
        }
        merged.iter_mut().for_each(|setting| setting.value = self.literal(scope, &setting.value));
        merged
    }

    /// Merges the values of a field that was set twice.
    fn merge(&self, scope: &str, field: &ProtoField, before: Literal, value: Literal) -> Literal {
        match (before, together(value)) {
            (Literal::Map(before), Literal::Map(entries)) => {
                Literal::Map(self.merge_maps(scope, field, before, entries))
            }
            (_, value) => value,
        }
    }

    fn merge_maps(
        &self,
        scope: &str,
        field: &ProtoField,
        mut merged: Vec<(String, Literal)>,
        entries: Vec<(String, Literal)>,
    ) -> Vec<(String, Literal)> {
        let message = match &field.kind {
            ProtoFieldType::Named(name) => self.names.find(scope, name).map(|(_, found)| found.definition),
            ProtoFieldType::Map(..) => None,
        };
        let mut places =
            (0..).zip(&merged).map(|(place, (name, _))| (name.clone(), place)).collect::<HashMap<_, _>>();
        for (name, value) in entries {
            let place = *places.entry(name.clone()).or_insert(merged.len());
            let Some((_, before)) = merged.get_mut(place) else {
                merged.push((name, value));
                continue;
            };
            let inner = match message {
                Some(TypeDefinition::Message(message)) => message.field(&name),
                _ => None,
            };
            let first = std::mem::replace(before, Literal::List(Vec::new()));
            *before = match inner {
                Some(inner) if inner.label != Some(Label::Repeated) => match (first, value) {
                    (Literal::Map(first), Literal::Map(more)) => {
                        Literal::Map(self.merge_maps(scope, inner, first, more))
                    }
                    (_, value) => value,
                },
                _ => {
                    let mut seen = HashSet::new();
                    let items = listed(first).into_iter().chain(listed(value));
                    let items = items.filter(|item| seen.insert(item.clone())).collect();
                    Literal::List(items)
                }
            };
        }
        merged
    }

    fn literal(&self, scope: &str, literal: &Literal) -> Literal {
        match literal {
            Literal::Number(text) => Literal::Number(number(text)),
            Literal::Inner(setting) => {
                let value = self.literal(scope, &setting.value);
                Literal::Inner(Box::new(ProtoOption { value, ..(**setting).clone() }))
            }
            Literal::List(items) => Literal::List(items.iter().map(|item| self.item(scope, item)).collect()),
            Literal::Map(entries) => {
                let is_there = |(_, value): &&(String, Literal)| !matches!(value, Literal::List(items) if items.is_empty());
                let entries = entries.iter().filter(is_there);
                let mut entries = entries
                    .map(|(name, value)| (self.name_of_entry(scope, name), self.item(scope, value)))
                    .collect::<Vec<_>>();
                entries.sort_by(|(a, _), (b, _)| a.cmp(b));
                entries.dedup_by(|(later, _), (earlier, _)| later == earlier);
                Literal::Map(entries)
            }
            other => other.clone(),
        }
    }

    /// Normalizes a nested value: a one-element list becomes that element.
    fn item(&self, scope: &str, literal: &Literal) -> Literal {
        match literal {
            Literal::List(items) if let [one] = items.as_slice() => self.item(scope, one),
            other => self.literal(scope, other),
        }
    }

    /// Normalizes an entry name. Extensions are in square brackets.
    fn name_of_entry(&self, scope: &str, name: &str) -> String {
        let inner = name.strip_prefix('[').and_then(|name| name.strip_suffix(']'));
        let found = inner.and_then(|name| self.names.find_extension(scope, name));
        found.map_or_else(|| name.to_owned(), |(full, _)| format!("[{full}]"))
    }
}

/// Rewrites `.a.(b) = 1` as `{a: {[b]: 1}}`.
fn together(value: Literal) -> Literal {
    match value {
        Literal::Inner(setting) if setting.custom => {
            Literal::Map(vec![(format!("[{}]", setting.name), together(setting.value))])
        }
        Literal::Inner(setting) => Literal::Map(vec![(setting.name, together(setting.value))]),
        other => other,
    }
}

fn listed(value: Literal) -> Vec<Literal> {
    if let Literal::List(items) = value { items } else { vec![value] }
}

/// Puts one range in each statement, in ascending order, followed by the names.
fn reserved(lines: &[Vec<Range>]) -> Vec<Vec<Range>> {
    let mut ranges = lines.iter().flat_map(|line| single(line)).collect::<Vec<_>>();
    ranges.sort_by_cached_key(|range| {
        let text = match range {
            Range::Name(name) => name.clone(),
            Range::Number(number) => number.to_string(),
            Range::Numbers(first, last) => format!("{first}..{last}"),
        };
        (start(range), text)
    });
    ranges.into_iter().map(|range| vec![range]).collect()
}

/// Returns the ranges, with one-element ranges as single numbers.
fn single(ranges: &[Range]) -> impl Iterator<Item = Range> {
    ranges.iter().map(|range| match range {
        Range::Numbers(first, last) if first == last => Range::Number(*first),
        other => other.clone(),
    })
}

fn start(range: &Range) -> i32 {
    match range {
        Range::Number(number) | Range::Numbers(number, _) => *number,
        Range::Name(_) => i32::MAX,
    }
}

/// Formats a number in decimal without an exponent. Non-numbers such as `inf` are unchanged.
fn number(text: &str) -> String {
    let (sign, digits) = text.strip_prefix('-').map_or(("", text), |digits| ("-", digits));
    let whole = match digits.strip_prefix("0x").or_else(|| digits.strip_prefix("0X")) {
        Some(digits) => u64::from_str_radix(digits, 16).ok(),
        None if digits.starts_with('0') => u64::from_str_radix(digits, 8).ok(),
        None if digits.bytes().all(|digit| digit.is_ascii_digit()) => return text.to_owned(),
        None => None,
    };
    if let Some(whole) = whole {
        return format!("{sign}{whole}");
    }
    match text.parse::<f64>() {
        // In an option, `-0` would be an integer, which loses the sign.
        Ok(number) if number == 0.0 && number.is_sign_negative() => "-0.0".to_owned(),
        Ok(number) if number.is_finite() && digits.starts_with(|c: char| c.is_ascii_digit() || c == '.') => {
            number.to_string()
        }
        _ => text.to_owned(),
    }
}
