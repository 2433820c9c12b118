//! Validates a value against a JSON Schema.
//!
//! The `jsonschema` crate is not used: it has 20 dependencies, and the model already exists here. These are not
//! checked:
//!
//! - `format`, as in the newer drafts;
//! - patterns with lookahead or lookbehind;
//! - whether a value is itself a schema.
//!
//! `$dynamicRef` and `$recursiveRef` are treated as `$ref`.

use std::collections::{HashMap, HashSet};
use std::rc::Rc;

use serde_json::{Map, Value};

use super::compare::multiple;
use super::model::{How, Id, Kind, Lists, Model, Numbers, Objects, Others, Rule, Texts};
use crate::fault::Fault;
use crate::json_text::short;

/// The maximum number of comparisons of a value with a schema.
const MAX_STEPS: usize = 2_000_000;

/// The maximum schema nesting depth for a value, including `$ref`s.
const MAX_DEPTH: usize = 200;

/// Validates a value against a schema.
pub(super) fn check(model: &Model, root: Id, value: &Value) -> Result<(), Fault> {
    let mut check = Check { model, known: HashMap::new(), steps: 0, depth: 0 };
    let fits = check.fits(root, value);
    if check.steps > MAX_STEPS {
        return Err(Fault::new("the schema or the value is too complex to validate"));
    }
    fits.map(|_| ())
}

/// The object properties or array items that a schema evaluated.
#[derive(Clone, Default)]
struct Seen {
    properties: HashSet<String>,
    items: HashSet<usize>,
}

impl Seen {
    fn add(&mut self, other: &Seen) {
        self.properties.extend(other.properties.iter().cloned());
        self.items.extend(&other.items);
    }
}

type Fits = Result<Rc<Seen>, Fault>;

struct Check<'a> {
    model: &'a Model,
    /// Memoized results for referenced schemas, by the value's memory address. A pair in progress is assumed valid, so
    /// that purely self-referential schemas terminate.
    known: HashMap<(Id, *const Value), Result<Rc<Seen>, ()>>,
    steps: usize,
    depth: usize,
}

impl Check<'_> {
    /// Accounts for work.
    fn spend(&mut self, steps: usize) -> Result<(), Fault> {
        self.steps = self.steps.saturating_add(steps);
        if self.steps > MAX_STEPS { Err(Fault::new("too complex")) } else { Ok(()) }
    }

    fn fits(&mut self, id: Id, value: &Value) -> Fits {
        self.spend(if self.depth > MAX_DEPTH { MAX_STEPS + 1 } else { 1 })?;
        let Some(rule) = self.model.rules.get(id) else { return Ok(Rc::default()) };
        self.depth += 1;
        let fits = self.rule(rule, value);
        self.depth -= 1;
        fits
    }

    fn rule(&mut self, rule: &Rule, value: &Value) -> Fits {
        let seen = self.kind(&rule.kind, value)?;
        let [properties, items] = rule.leftover;
        match (value, properties, items) {
            (Value::Object(map), Some(id), _) => {
                for (name, value) in map.iter().filter(|(name, _)| !seen.properties.contains(*name)) {
                    self.fits(id, value).map_err(|fault| fault.within(name))?;
                }
                Ok(Rc::new(Seen { properties: map.keys().cloned().collect(), ..Seen::default() }))
            }
            (Value::Array(list), _, Some(id)) => {
                for (at, value) in list.iter().enumerate().filter(|(at, _)| !seen.items.contains(at)) {
                    self.fits(id, value).map_err(|fault| fault.within(&at.to_string()))?;
                }
                Ok(Rc::new(Seen { items: (0..list.len()).collect(), ..Seen::default() }))
            }
            _ => Ok(seen),
        }
    }

    fn kind(&mut self, kind: &Kind, value: &Value) -> Fits {
        match (kind, value) {
            (Kind::Anything, _) | (Kind::Null, Value::Null) | (Kind::Boolean, Value::Bool(_)) => {}
            (Kind::Nothing, _) => return Err(Fault::new("the value is not allowed")),
            (Kind::Null, _) => return Err(Fault::new(format!("{} is not null", short(value)))),
            (Kind::Boolean, _) => {
                return Err(Fault::new(format!("{} is not a boolean", short(value))));
            }
            (Kind::Same(id), _) => return self.same(*id, value),
            (Kind::Number(rules), Value::Number(number)) => {
                numbers(rules, number.as_f64().unwrap_or(f64::NAN)).map_err(Fault::new)?;
            }
            (Kind::Text(rules), Value::String(text)) => {
                self.spend(rules.pattern.as_ref().map_or(0, |pattern| pattern.steps(text)))?;
                texts(rules, text).map_err(Fault::new)?;
            }
            (Kind::List(rules), Value::Array(list)) => return self.list(rules, list),
            (Kind::Object(rules), Value::Object(map)) => return self.object(rules, value, map),
            (Kind::Number(rules), _) if rules.only => {
                return Err(Fault::new(format!("{} is not a number", short(value))));
            }
            (Kind::Text(rules), _) if rules.only => {
                return Err(Fault::new(format!("{} is not a string", short(value))));
            }
            (Kind::List(rules), _) if rules.only => {
                return Err(Fault::new(format!("{} is not an array", short(value))));
            }
            (Kind::Object(rules), _) if rules.only => {
                return Err(Fault::new(format!("{} is not an object", short(value))));
            }
            (Kind::Number(_) | Kind::Text(_) | Kind::List(_) | Kind::Object(_), _) => {}
            (Kind::Enum(values), _) => {
                self.spend(values.len())?;
                if !values.iter().any(|one| equal(one, value)) {
                    let some: Vec<String> = values.iter().take(20).map(short).collect();
                    let more = if values.len() > some.len() { " and others" } else { "" };
                    return Err(Fault::new(format!(
                        "{} is not one of {}{more}",
                        short(value),
                        some.join(", ")
                    )));
                }
            }
            (Kind::Const(one), _) => {
                if !equal(one, value) {
                    return Err(Fault::new(format!("{} is not {}", short(value), short(one))));
                }
            }
            (Kind::Not(id), _) => {
                if self.fits(*id, value).is_ok() {
                    return Err(Fault::new(format!(
                        "{} matches a schema that it must not match",
                        short(value)
                    )));
                }
            }
            (Kind::Conditional([test, then, or_else]), _) => {
                return self.conditional(*test, [*then, *or_else], value);
            }
            (Kind::Group(how, ids), _) => return self.group(*how, ids, value),
        }
        Ok(Rc::default())
    }

    fn same(&mut self, id: Id, value: &Value) -> Fits {
        let pair = (id, std::ptr::from_ref(value));
        match self.known.get(&pair) {
            Some(Ok(seen)) => return Ok(seen.clone()),
            Some(Err(())) => return Err(Fault::new(format!("{} does not match the schema", short(value)))),
            None => self.known.insert(pair, Ok(Rc::default())),
        };
        let fits = self.fits(id, value);
        self.known.insert(pair, fits.as_ref().map(Rc::clone).map_err(|_| ()));
        fits
    }

    fn conditional(&mut self, test: Option<Id>, cases: [Option<Id>; 2], value: &Value) -> Fits {
        let Some(test) = test else { return Ok(Rc::default()) };
        let mut seen = Seen::default();
        let passed = self.fits(test, value);
        if let Ok(tested) = &passed {
            seen.add(tested);
        }
        let [then, or_else] = cases;
        if let Some(id) = if passed.is_ok() { then } else { or_else } {
            seen.add(&*self.fits(id, value)?);
        }
        Ok(Rc::new(seen))
    }

    fn group(&mut self, how: How, ids: &[Id], value: &Value) -> Fits {
        let mut seen = Seen::default();
        let mut fitted = 0;
        let mut fault = None;
        for id in ids {
            match self.fits(*id, value) {
                Ok(more) => {
                    fitted += 1;
                    seen.add(&more);
                }
                Err(error) if how == How::All => return Err(error),
                Err(error) => fault = Some(error),
            }
        }
        match (how, fitted, fault) {
            (How::All, ..) | (How::Any, 1.., _) | (How::One, 1, _) => Ok(Rc::new(seen)),
            // With a single alternative, its error is the most specific.
            (_, 0, Some(fault)) if ids.len() == 1 => Err(fault),
            (_, 0, _) => Err(Fault::new(format!("{} matches none of {} schemas", short(value), ids.len()))),
            _ => Err(Fault::new(format!(
                "{} matches {fitted} schemas, but must match exactly one",
                short(value)
            ))),
        }
    }

    fn list(&mut self, rules: &Lists, list: &[Value]) -> Fits {
        self.spend(list.len())?;
        let length = list.len() as f64;
        between(length, rules.least, rules.most, "items").map_err(Fault::new)?;
        let mut seen = Seen::default();
        // The rule for additional items has no effect without positional items.
        let others = if rules.first.is_empty() && !rules.closes { Others::Free } else { rules.others };
        for (at, value) in list.iter().enumerate() {
            let id = match (rules.first.get(at), rules.each, others) {
                (Some(id), ..) => Some(*id),
                (None, Some(id), _) | (None, None, Others::Fit(id)) => Some(id),
                (None, None, Others::Forbidden) => {
                    return Err(Fault::new("additional items are not allowed").within(&at.to_string()));
                }
                (None, None, Others::Allowed) => None,
                (None, None, Others::Free) => continue,
            };
            if let Some(id) = id {
                self.fits(id, value).map_err(|fault| fault.within(&at.to_string()))?;
            }
            seen.items.insert(at);
        }
        if let Some(id) = rules.some {
            let fitting: Vec<usize> = list
                .iter()
                .enumerate()
                .filter(|(_, value)| self.fits(id, value).is_ok())
                .map(|(at, _)| at)
                .collect();
            let least = rules.least_alike.or(Some(1.0));
            between(fitting.len() as f64, least, rules.most_alike, "items that match \"contains\"")
                .map_err(Fault::new)?;
            if rules.sees_some {
                seen.items.extend(fitting);
            }
        }
        if rules.unique {
            let mut known = HashSet::new();
            if let Some(double) = list.iter().find(|value| !known.insert(key(value))) {
                return Err(Fault::new(format!("duplicate item {}", short(double))));
            }
        }
        Ok(Rc::new(seen))
    }

    fn object(&mut self, rules: &Objects, whole: &Value, map: &Map<String, Value>) -> Fits {
        self.spend(map.len())?;
        between(map.len() as f64, rules.least, rules.most, "properties").map_err(Fault::new)?;
        if let Some(name) = rules.required.iter().find(|name| !map.contains_key(*name)) {
            return Err(Fault::new("the required property is missing").within(name));
        }
        let mut seen = Seen::default();
        for (name, value) in map {
            if let Some(id) = rules.names {
                // Results keyed by memory address are invalid for a temporary value.
                let known = std::mem::take(&mut self.known);
                let fits = self.fits(id, &Value::String(name.clone()));
                self.known = known;
                fits.map_err(|fault| fault.within(name))?;
            }
            self.spend(rules.patterns.iter().map(|(pattern, _)| pattern.steps(name)).sum())?;
            let patterns = rules.patterns.iter().filter(|(pattern, _)| pattern.is_in(name) == Some(true));
            let mut ids: Vec<Id> =
                rules.properties.get(name).into_iter().chain(patterns.map(|(_, id)| id)).copied().collect();
            match rules.others {
                _ if !ids.is_empty() => {}
                Others::Free => continue,
                Others::Allowed => {}
                Others::Forbidden => return Err(Fault::new("the schema has no such property").within(name)),
                Others::Fit(id) => ids.push(id),
            }
            for id in ids {
                self.fits(id, value).map_err(|fault| fault.within(name))?;
            }
            seen.properties.insert(name.clone());
        }
        for (name, needs) in rules.companions.iter().filter(|(name, _)| map.contains_key(*name)) {
            if let Some(missing) = needs.iter().find(|need| !map.contains_key(*need)) {
                return Err(
                    Fault::new(format!("the property is missing, but {name} requires it")).within(missing)
                );
            }
        }
        for (_, id) in rules.conditions.iter().filter(|(name, _)| map.contains_key(*name)) {
            seen.add(&*self.fits(*id, whole)?);
        }
        Ok(Rc::new(seen))
    }
}

fn between(number: f64, least: Option<f64>, most: Option<f64>, what: &str) -> Result<(), String> {
    match (least, most) {
        (Some(least), _) if number < least => {
            Err(format!("found {number} {what}, but at least {least} are required"))
        }
        (_, Some(most)) if number > most => {
            Err(format!("found {number} {what}, but at most {most} are allowed"))
        }
        _ => Ok(()),
    }
}

fn numbers(rules: &Numbers, number: f64) -> Result<(), String> {
    let [no_maximum, no_minimum] = rules.excluded;
    let above =
        |limit: Option<f64>, too: bool| limit.filter(|limit| number > *limit || too && number == *limit);
    let below =
        |limit: Option<f64>, too: bool| limit.filter(|limit| number < *limit || too && number == *limit);
    if let Some(limit) = above(rules.maximum, no_maximum).or(above(rules.below, true)) {
        return Err(format!("{number} is too large: the limit is {limit}"));
    }
    if let Some(limit) = below(rules.minimum, no_minimum).or(below(rules.above, true)) {
        return Err(format!("{number} is too small: the limit is {limit}"));
    }
    if rules.integer && number.fract() != 0.0 {
        return Err(format!("{number} is not an integer"));
    }
    match rules.multiple_of.filter(|of| !multiple(number, *of)) {
        Some(of) => Err(format!("{number} is not a multiple of {of}")),
        None => Ok(()),
    }
}

fn texts(rules: &Texts, text: &str) -> Result<(), String> {
    if rules.longest.is_some() || rules.shortest.is_some() {
        between(text.chars().count() as f64, rules.shortest, rules.longest, "characters")?;
    }
    match rules.pattern.as_ref().filter(|pattern| pattern.is_in(text) == Some(false)) {
        Some(pattern) => Err(format!("{} does not match {:?}", short(&text.into()), pattern.text)),
        None => Ok(()),
    }
}

/// Returns whether two values are equal, treating 1 and 1.0 as the same number.
fn equal(one: &Value, other: &Value) -> bool {
    match (one, other) {
        (Value::Number(_), Value::Number(_)) => one == other || key(one) == key(other),
        (Value::Array(one), Value::Array(other)) => {
            one.len() == other.len() && one.iter().zip(other).all(|(one, other)| equal(one, other))
        }
        (Value::Object(one), Value::Object(other)) => {
            let is_there =
                |(name, value): (&String, _)| other.get(name).is_some_and(|other| equal(value, other));
            one.len() == other.len() && one.iter().all(is_there)
        }
        _ => one == other,
    }
}

/// Returns a string that only equal values share.
fn key(value: &Value) -> String {
    match value {
        Value::Number(number) if number.is_f64() => match number.as_f64() {
            Some(whole) if whole.fract() == 0.0 && whole.abs() < 9e18 => format!("{}", whole as i64),
            _ => number.to_string(),
        },
        Value::Array(list) => format!("[{}]", list.iter().map(key).collect::<Vec<_>>().join(",")),
        Value::Object(map) => {
            let mut entries: Vec<String> = map
                .iter()
                .map(|(name, value)| format!("{}:{}", Value::from(name.as_str()), key(value)))
                .collect();
            entries.sort();
            format!("{{{}}}", entries.join(","))
        }
        other => other.to_string(),
    }
}
