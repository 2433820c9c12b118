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
use super::model::{
    AdditionalRule, ArrayRules, Combinator, Constraint, Model, NumberRules, ObjectRules, RuleId, SchemaRule,
    StringRules,
};
use crate::fault::ValueFault;
use crate::json_text::short;

/// The maximum number of comparisons of a value with a schema.
const MAX_STEPS: usize = 2_000_000;

/// The maximum schema nesting depth for a value, including `$ref`s.
const MAX_DEPTH: usize = 200;

/// Validates a value against a schema.
pub(super) fn check(model: &Model, root: RuleId, value: &Value) -> Result<(), ValueFault> {
    let mut check = ValueValidator { model, known: HashMap::new(), steps: 0, depth: 0 };
    let fits = check.fits(root, value);
    if check.steps > MAX_STEPS {
        return Err(ValueFault::new("the schema or the value is too complex to validate"));
    }
    fits.map(|_| ())
}

/// The object properties or array items that a schema evaluated.
#[derive(Clone, Default)]
struct Evaluated {
    properties: HashSet<String>,
    items: HashSet<usize>,
}

impl Evaluated {
    fn add(&mut self, other: &Evaluated) {
        self.properties.extend(other.properties.iter().cloned());
        self.items.extend(&other.items);
    }
}

type ValidationResult = Result<Rc<Evaluated>, ValueFault>;

struct ValueValidator<'a> {
    model: &'a Model,
    /// Memoized results for referenced schemas, by the value's memory address. A pair in progress is assumed valid, so
    /// that purely self-referential schemas terminate.
    known: HashMap<(RuleId, *const Value), Result<Rc<Evaluated>, ()>>,
    steps: usize,
    depth: usize,
}

impl ValueValidator<'_> {
    /// Charges steps against the work limit.
    fn spend(&mut self, steps: usize) -> Result<(), ValueFault> {
        self.steps = self.steps.saturating_add(steps);
        if self.steps > MAX_STEPS { Err(ValueFault::new("too complex")) } else { Ok(()) }
    }

    fn fits(&mut self, id: RuleId, value: &Value) -> ValidationResult {
        self.spend(if self.depth > MAX_DEPTH { MAX_STEPS + 1 } else { 1 })?;
        let Some(rule) = self.model.rules.get(id) else { return Ok(Rc::default()) };
        self.depth += 1;
        let fits = self.rule(rule, value);
        self.depth -= 1;
        fits
    }

    fn rule(&mut self, rule: &SchemaRule, value: &Value) -> ValidationResult {
        let seen = self.kind(&rule.kind, value)?;
        let [properties, items] = rule.leftover;
        match (value, properties, items) {
            (Value::Object(map), Some(id), _) => {
                for (name, value) in map.iter().filter(|(name, _)| !seen.properties.contains(*name)) {
                    self.fits(id, value).map_err(|fault| fault.within(name))?;
                }
                Ok(Rc::new(Evaluated { properties: map.keys().cloned().collect(), ..Evaluated::default() }))
            }
            (Value::Array(list), _, Some(id)) => {
                for (at, value) in list.iter().enumerate().filter(|(at, _)| !seen.items.contains(at)) {
                    self.fits(id, value).map_err(|fault| fault.within(&at.to_string()))?;
                }
                Ok(Rc::new(Evaluated { items: (0..list.len()).collect(), ..Evaluated::default() }))
            }
            _ => Ok(seen),
        }
    }

    fn kind(&mut self, kind: &Constraint, value: &Value) -> ValidationResult {
        match (kind, value) {
            (Constraint::Anything, _)
            | (Constraint::Null, Value::Null)
            | (Constraint::Boolean, Value::Bool(_)) => {}
            (Constraint::Nothing, _) => return Err(ValueFault::new("the value is not allowed")),
            (Constraint::Null, _) => return Err(ValueFault::new(format!("{} is not null", short(value)))),
            (Constraint::Boolean, _) => {
                return Err(ValueFault::new(format!("{} is not a boolean", short(value))));
            }
            (Constraint::Same(id), _) => return self.same(*id, value),
            (Constraint::Number(rules), Value::Number(number)) => {
                numbers(rules, number.as_f64().unwrap_or(f64::NAN)).map_err(ValueFault::new)?;
            }
            (Constraint::Text(rules), Value::String(text)) => {
                self.spend(rules.pattern.as_ref().map_or(0, |pattern| pattern.steps(text)))?;
                texts(rules, text).map_err(ValueFault::new)?;
            }
            (Constraint::List(rules), Value::Array(list)) => return self.list(rules, list),
            (Constraint::Object(rules), Value::Object(map)) => return self.object(rules, value, map),
            (Constraint::Number(rules), _) if rules.only => {
                return Err(ValueFault::new(format!("{} is not a number", short(value))));
            }
            (Constraint::Text(rules), _) if rules.only => {
                return Err(ValueFault::new(format!("{} is not a string", short(value))));
            }
            (Constraint::List(rules), _) if rules.only => {
                return Err(ValueFault::new(format!("{} is not an array", short(value))));
            }
            (Constraint::Object(rules), _) if rules.only => {
                return Err(ValueFault::new(format!("{} is not an object", short(value))));
            }
            (
                Constraint::Number(_) | Constraint::Text(_) | Constraint::List(_) | Constraint::Object(_),
                _,
            ) => {}
            (Constraint::Enum(values), _) => {
                self.spend(values.len())?;
                if !values.iter().any(|one| equal(one, value)) {
                    let some: Vec<String> = values.iter().take(20).map(short).collect();
                    let more = if values.len() > some.len() { " and others" } else { "" };
                    return Err(ValueFault::new(format!(
                        "{} is not one of {}{more}",
                        short(value),
                        some.join(", ")
                    )));
                }
            }
            (Constraint::Const(one), _) => {
                if !equal(one, value) {
                    return Err(ValueFault::new(format!("{} is not {}", short(value), short(one))));
                }
            }
            (Constraint::Not(id), _) => {
                if self.fits(*id, value).is_ok() {
                    return Err(ValueFault::new(format!(
                        "{} matches a schema that it must not match",
                        short(value)
                    )));
                }
            }
            (Constraint::Conditional([test, then, or_else]), _) => {
                return self.conditional(*test, [*then, *or_else], value);
            }
            (Constraint::Group(how, ids), _) => return self.group(*how, ids, value),
        }
        Ok(Rc::default())
    }

    fn same(&mut self, id: RuleId, value: &Value) -> ValidationResult {
        let pair = (id, std::ptr::from_ref(value));
        match self.known.get(&pair) {
            Some(Ok(seen)) => return Ok(seen.clone()),
            Some(Err(())) => {
                return Err(ValueFault::new(format!("{} does not match the schema", short(value))));
            }
            None => self.known.insert(pair, Ok(Rc::default())),
        };
        let fits = self.fits(id, value);
        self.known.insert(pair, fits.as_ref().map(Rc::clone).map_err(|_| ()));
        fits
    }

    fn conditional(
        &mut self,
        test: Option<RuleId>,
        cases: [Option<RuleId>; 2],
        value: &Value,
    ) -> ValidationResult {
        let Some(test) = test else { return Ok(Rc::default()) };
        let mut seen = Evaluated::default();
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

    fn group(&mut self, how: Combinator, ids: &[RuleId], value: &Value) -> ValidationResult {
        let mut seen = Evaluated::default();
        let mut fitted = 0;
        let mut fault = None;
        for id in ids {
            match self.fits(*id, value) {
                Ok(more) => {
                    fitted += 1;
                    seen.add(&more);
                }
                Err(error) if how == Combinator::All => return Err(error),
                Err(error) => fault = Some(error),
            }
        }
        match (how, fitted, fault) {
            (Combinator::All, ..) | (Combinator::Any, 1.., _) | (Combinator::One, 1, _) => Ok(Rc::new(seen)),
            // With a single alternative, its error is the most specific.
            (_, 0, Some(fault)) if ids.len() == 1 => Err(fault),
            (_, 0, _) => {
                Err(ValueFault::new(format!("{} matches none of {} schemas", short(value), ids.len())))
            }
            _ => Err(ValueFault::new(format!(
                "{} matches {fitted} schemas, but must match exactly one",
                short(value)
            ))),
        }
    }

    fn list(&mut self, rules: &ArrayRules, list: &[Value]) -> ValidationResult {
        self.spend(list.len())?;
        let length = list.len() as f64;
        between(length, rules.least, rules.most, "items").map_err(ValueFault::new)?;
        let mut seen = Evaluated::default();
        // The rule for additional items has no effect without positional items.
        let others =
            if rules.first.is_empty() && !rules.closes { AdditionalRule::Free } else { rules.others };
        for (at, value) in list.iter().enumerate() {
            let id = match (rules.first.get(at), rules.each, others) {
                (Some(id), ..) => Some(*id),
                (None, Some(id), _) | (None, None, AdditionalRule::Fit(id)) => Some(id),
                (None, None, AdditionalRule::Forbidden) => {
                    return Err(ValueFault::new("additional items are not allowed").within(&at.to_string()));
                }
                (None, None, AdditionalRule::Allowed) => None,
                (None, None, AdditionalRule::Free) => continue,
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
                .map_err(ValueFault::new)?;
            if rules.sees_some {
                seen.items.extend(fitting);
            }
        }
        if rules.unique {
            let mut known = HashSet::new();
            if let Some(double) = list.iter().find(|value| !known.insert(key(value))) {
                return Err(ValueFault::new(format!("duplicate item {}", short(double))));
            }
        }
        Ok(Rc::new(seen))
    }

    fn object(&mut self, rules: &ObjectRules, whole: &Value, map: &Map<String, Value>) -> ValidationResult {
        self.spend(map.len())?;
        between(map.len() as f64, rules.least, rules.most, "properties").map_err(ValueFault::new)?;
        if let Some(name) = rules.required.iter().find(|name| !map.contains_key(*name)) {
            return Err(ValueFault::new("the required property is missing").within(name));
        }
        let mut seen = Evaluated::default();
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
            let mut ids: Vec<RuleId> =
                rules.properties.get(name).into_iter().chain(patterns.map(|(_, id)| id)).copied().collect();
            match rules.others {
                _ if !ids.is_empty() => {}
                AdditionalRule::Free => continue,
                AdditionalRule::Allowed => {}
                AdditionalRule::Forbidden => {
                    return Err(ValueFault::new("the schema has no such property").within(name));
                }
                AdditionalRule::Fit(id) => ids.push(id),
            }
            for id in ids {
                self.fits(id, value).map_err(|fault| fault.within(name))?;
            }
            seen.properties.insert(name.clone());
        }
        for (name, needs) in rules.companions.iter().filter(|(name, _)| map.contains_key(*name)) {
            if let Some(missing) = needs.iter().find(|need| !map.contains_key(*need)) {
                return Err(ValueFault::new(format!("the property is missing, but {name} requires it"))
                    .within(missing));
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

fn numbers(rules: &NumberRules, number: f64) -> Result<(), String> {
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

fn texts(rules: &StringRules, text: &str) -> Result<(), String> {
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
