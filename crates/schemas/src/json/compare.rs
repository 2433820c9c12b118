//! Checks whether values that are valid under an old schema are also valid under a new one.
//!
//! The rules and the names of the differences are those that registries commonly use. Only incompatible differences are
//! reported.

use std::collections::{HashMap, HashSet};
use std::rc::Rc;

use super::fingerprint::Fingerprints;
use super::matching;
use super::messages;
use super::model::{
    AdditionalRule, ArrayRules, Combinator, Constraint, Model, NumberRules, ObjectRules, RuleId, StringRules,
};
use crate::ComparisonLimit;

/// The work limit: each comparison of a schema pair, property or value is one step.
const MAX_STEPS: usize = 2_000_000;

/// This many bytes of problem text count as one step.
const BYTES_PER_STEP: usize = 32;

/// The maximum nesting depth of schema pairs.
const MAX_DEPTH: usize = 200;

/// The maximum number of reported problems.
const MAX_PROBLEMS: usize = 1000;

/// The maximum total size of problem paths, in bytes. The first problem is exempt.
const MAX_BYTES: usize = 1 << 20;

/// An incompatible difference and its location.
#[derive(Clone, Debug)]
struct JsonProblem {
    name: &'static str,
    /// The path within the compared schemas, such as `properties/size`.
    path: String,
}

type JsonProblems = Rc<Vec<JsonProblem>>;

/// Returns the reasons why values that match `old` may not match `new`, with `%s` placeholders for the names of the new
/// and the old schema.
pub(super) fn problems(model: &Model, old: RuleId, new: RuleId) -> Result<Vec<String>, ComparisonLimit> {
    let mut check = JsonComparison {
        model,
        known: HashMap::new(),
        open: HashSet::new(),
        assumed: HashSet::new(),
        bad: HashMap::new(),
        fingerprints: Fingerprints::default(),
        depth: 0,
        is_too_deep: false,
        steps: 0,
    };
    loop {
        let found = check.pair(old, new);
        if check.is_too_deep {
            return Err(ComparisonLimit::Depth(MAX_DEPTH));
        }
        if check.steps >= MAX_STEPS {
            return Err(ComparisonLimit::Steps(MAX_STEPS));
        }
        if !check.was_wrong() {
            return Ok(found.iter().map(|problem| messages::message(problem.name, &problem.path)).collect());
        }
        check.again();
    }
}

/// A comparison. For recursive schemas, a pair in progress is assumed compatible. If that assumption fails, the
/// comparison restarts with the results so far.
struct JsonComparison<'a> {
    model: &'a Model,
    known: HashMap<(RuleId, RuleId), JsonProblems>,
    open: HashSet<(RuleId, RuleId)>,
    /// Pairs that were assumed compatible.
    assumed: HashSet<(RuleId, RuleId)>,
    /// Pairs that earlier rounds found incompatible.
    bad: HashMap<(RuleId, RuleId), JsonProblems>,
    fingerprints: Fingerprints,
    depth: usize,
    is_too_deep: bool,
    steps: usize,
}

/// The problems found in a pair of schemas.
#[derive(Default)]
struct ProblemCollector {
    problems: Vec<JsonProblem>,
    bytes: usize,
}

impl ProblemCollector {
    fn add(&mut self, name: &'static str, path: impl Into<String>) {
        if self.has_room() {
            let path = path.into();
            self.bytes += path.len();
            self.problems.push(JsonProblem { name, path });
        }
    }

    fn has_room(&self) -> bool {
        self.problems.len() < MAX_PROBLEMS && self.bytes < MAX_BYTES
    }

    /// Adds the problems of nested schemas.
    fn within(&mut self, path: &str, inner: &JsonProblems) {
        for JsonProblem { name, path: further } in inner.iter() {
            if !self.has_room() {
                break;
            }
            self.add(name, if further.is_empty() { path.to_owned() } else { format!("{path}/{further}") });
        }
    }

    /// Adds the problem with a changed limit. `names` are for an added limit and for a narrowed one.
    fn limit(
        &mut self,
        path: &str,
        old: Option<f64>,
        new: Option<f64>,
        narrower: fn(&f64, &f64) -> bool,
        names: [&'static str; 2],
    ) {
        match (old, new) {
            (None, Some(_)) => self.add(names[0], path),
            (Some(old), Some(new)) if narrower(&new, &old) => self.add(names[1], path),
            _ => {}
        }
    }
}

impl JsonComparison<'_> {
    fn was_wrong(&self) -> bool {
        self.assumed.iter().any(|pair| self.known.get(pair).is_some_and(|found| !found.is_empty()))
    }

    fn again(&mut self) {
        self.bad.extend(self.known.drain().filter(|(_, found)| !found.is_empty()));
        self.open.clear();
        self.assumed.clear();
    }

    fn good(&mut self, old: RuleId, new: RuleId) -> bool {
        self.pair(old, new).is_empty()
    }

    fn pair(&mut self, old: RuleId, new: RuleId) -> JsonProblems {
        let ((old, from), (new, to)) = (self.model.get(old), self.model.get(new));
        let pair = (old, new);
        self.steps += 1;
        if let Some(known) = self.known.get(&pair) {
            return known.clone();
        }
        if self.steps >= MAX_STEPS || self.depth >= MAX_DEPTH {
            self.is_too_deep |= self.depth >= MAX_DEPTH;
            self.steps = MAX_STEPS;
            return JsonProblems::default();
        }
        if !self.open.insert(pair) {
            return self.bad.get(&pair).cloned().unwrap_or_else(|| {
                self.assumed.insert(pair);
                JsonProblems::default()
            });
        }
        self.depth += 1;
        let found = self.kinds(pair, from, to);
        self.depth -= 1;
        // Problems stay in memory, and are copied to every other use of the schemas.
        self.steps += found.problems.len() + found.bytes / BYTES_PER_STEP;
        let found = Rc::new(found.problems);
        self.known.insert(pair, found.clone());
        found
    }

    fn kinds(&mut self, pair: (RuleId, RuleId), old: &Constraint, new: &Constraint) -> ProblemCollector {
        let mut found = ProblemCollector::default();
        match (old, new) {
            (Constraint::Group(how, olds), Constraint::Group(now, news)) => {
                self.groups(&mut found, (*how, olds), (*now, news))
            }
            // One alternative that accepts all old values is enough, unless all must match.
            (_, Constraint::Group(how, news))
                if (news.len() == 1 || *how != Combinator::All)
                    && news.iter().any(|new| self.good(pair.0, *new)) => {}
            // One schema that all old values matched is enough, unless they had alternatives.
            (Constraint::Group(how, olds), _)
                if (olds.len() == 1 || *how == Combinator::All)
                    && olds.iter().any(|old| self.good(*old, pair.1)) => {}
            (_, Constraint::Anything) | (Constraint::Nothing, _) => {}
            (Constraint::Null, Constraint::Null)
            | (Constraint::Boolean, Constraint::Boolean)
            | (Constraint::Conditional, Constraint::Conditional) => {}
            (Constraint::Number(old), Constraint::Number(new)) => numbers(&mut found, old, new),
            (Constraint::Text(old), Constraint::Text(new)) => texts(&mut found, old, new),
            (Constraint::List(old), Constraint::List(new)) => self.lists(&mut found, old, new),
            (Constraint::Object(old), Constraint::Object(new)) => self.objects(&mut found, old, new),
            (Constraint::Const(old), Constraint::Const(new)) if old == new => {}
            (Constraint::Const(_), Constraint::Const(_)) => found.add("ENUM_ARRAY_CHANGED", "const"),
            (Constraint::Enum(old), Constraint::Enum(new)) => {
                self.steps += old.len() + new.len();
                let [olds, news] = [old, new].map(|values| values.iter().collect::<HashSet<_>>());
                if !olds.is_subset(&news) {
                    let fewer = news.is_subset(&olds);
                    found.add(if fewer { "ENUM_ARRAY_NARROWED" } else { "ENUM_ARRAY_CHANGED" }, "enum");
                }
            }
            (Constraint::Not(old), Constraint::Not(new)) => {
                // Whatever is excluded now must have been excluded before.
                if !self.good(*new, *old) {
                    found.add("NOT_TYPE_EXTENDED", "not");
                }
            }
            _ => {
                let bytes = |id: RuleId| self.model.rules.get(id).is_some_and(|rule| rule.connect_bytes);
                if !(bytes(pair.0) && bytes(pair.1)) {
                    found.add("TYPE_CHANGED", "");
                }
            }
        }
        found
    }

    fn groups(
        &mut self,
        found: &mut ProblemCollector,
        (how, olds): (Combinator, &[RuleId]),
        (now, news): (Combinator, &[RuleId]),
    ) {
        let one = (olds.len() == 1, news.len() == 1);
        let wider = now == Combinator::Any
            || one == (true, true)
            || (one.0 && now == Combinator::One)
            || (one.1 && how == Combinator::All);
        if how != now && !wider {
            found.add("COMBINED_TYPE_CHANGED", "");
            return;
        }
        if olds.len() < news.len() && now == Combinator::All {
            found.add("PRODUCT_TYPE_EXTENDED", "");
        }
        if olds.len() > news.len() && how != Combinator::All {
            found.add("SUM_TYPE_NARROWED", "");
        }
        // Each schema of the smaller group needs a distinct match.
        self.steps += olds.len() + news.len();
        let [before, after] = [olds, news].map(|rules| self.fingerprints.of(self.model, rules));
        let mut fits = |old: usize, new: usize| {
            olds.get(old).zip(news.get(new)).is_some_and(|(old, new)| self.good(*old, *new))
        };
        let is_covered = if olds.len() <= news.len() {
            matching::covers(&before, &after, fits)
        } else {
            matching::covers(&after, &before, |new, old| fits(old, new))
        };
        if !is_covered {
            found.add("COMBINED_TYPE_SUBSCHEMAS_CHANGED", "");
        }
    }

    fn objects(&mut self, found: &mut ProblemCollector, old: &ObjectRules, new: &ObjectRules) {
        self.steps += old.properties.len() + new.properties.len();
        for (name, id) in &new.properties {
            let required = new.required.contains(name)
                && !self.model.rules.get(*id).is_some_and(|rule| rule.has_default);
            let path = format!("properties/{name}");
            if let Some(before) = old.properties.get(name) {
                if required && !old.required.contains(name) {
                    found.add("REQUIRED_ATTRIBUTE_ADDED", format!("required/{name}"));
                }
                let inner = self.pair(*before, *id);
                found.within(&path, &inner);
                continue;
            }
            if open(self.model, old) {
                if !matches!(self.model.get(*id).1, Constraint::Anything) {
                    let name = match (new.required.contains(name), required) {
                        (true, true) => "REQUIRED_PROPERTY_ADDED_TO_OPEN_CONTENT_MODEL",
                        (true, false) => "REQUIRED_PROPERTY_WITH_DEFAULT_ADDED_TO_OPEN_CONTENT_MODEL",
                        _ => "OPTIONAL_PROPERTY_ADDED_TO_OPEN_CONTENT_MODEL",
                    };
                    found.add(name, path);
                }
                continue;
            }
            if let Some(covering) = self.covering(old, name) {
                let inner = self.pair(covering, *id);
                found.within(&path, &inner);
                if !inner.is_empty() {
                    found.add("PROPERTY_ADDED_NOT_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL", path.clone());
                }
            }
            if required {
                found.add("REQUIRED_PROPERTY_ADDED_TO_UNOPEN_CONTENT_MODEL", path);
            }
        }
        for (name, id) in old.properties.iter().filter(|(name, _)| !new.properties.contains_key(*name)) {
            let path = format!("properties/{name}");
            if open(self.model, new) {
                continue;
            }
            match self.covering(new, name) {
                Some(covering) => {
                    let inner = self.pair(*id, covering);
                    found.within(&path, &inner);
                    if !inner.is_empty() {
                        found.add("PROPERTY_REMOVED_NOT_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL", path);
                    }
                }
                None if matches!(self.model.get(*id).1, Constraint::Nothing) => {}
                None => found.add("PROPERTY_REMOVED_FROM_CLOSED_CONTENT_MODEL", path),
            }
        }
        for (name, needs) in &new.companions {
            let path = format!("dependencies/{name}");
            match old.companions.get(name) {
                None => found.add("DEPENDENCY_ARRAY_ADDED", path),
                Some(before) if needs.is_subset(before) => {}
                Some(before) if before.is_subset(needs) => found.add("DEPENDENCY_ARRAY_EXTENDED", path),
                Some(_) => found.add("DEPENDENCY_ARRAY_CHANGED", path),
            }
        }
        for (name, id) in &new.conditions {
            let path = format!("dependencies/{name}");
            match old.conditions.get(name) {
                None => found.add("DEPENDENCY_SCHEMA_ADDED", path),
                Some(before) => {
                    let inner = self.pair(*before, *id);
                    found.within(&path, &inner);
                }
            }
        }
        let names = ["ADDITIONAL_PROPERTIES_REMOVED", "ADDITIONAL_PROPERTIES_NARROWED"];
        self.others(found, "additionalProperties", old.others, new.others, names);
        let names = ["UNEVALUATED_PROPERTIES_REMOVED", "UNEVALUATED_PROPERTIES_NARROWED"];
        self.unevaluated(found, "unevaluatedProperties", old.unevaluated, new.unevaluated, names);
        found.limit(
            "maxProperties",
            old.most,
            new.most,
            f64::lt,
            ["MAX_PROPERTIES_ADDED", "MAX_PROPERTIES_DECREASED"],
        );
        found.limit(
            "minProperties",
            old.least,
            new.least,
            f64::gt,
            ["MIN_PROPERTIES_ADDED", "MIN_PROPERTIES_INCREASED"],
        );
    }

    /// Returns the schema for a property that is not declared by name.
    fn covering(&mut self, objects: &ObjectRules, name: &str) -> Option<RuleId> {
        for (pattern, id) in &objects.patterns {
            self.steps += pattern.steps(name);
            if self.steps >= MAX_STEPS {
                return None;
            }
            if pattern.is_in(name) == Some(true) {
                return Some(*id);
            }
        }
        match free(self.model, objects.others, objects.unevaluated) {
            AdditionalRule::Fit(id) => Some(id),
            _ => None,
        }
    }

    fn lists(&mut self, found: &mut ProblemCollector, old: &ArrayRules, new: &ArrayRules) {
        match (old.each, new.each) {
            (None, Some(_)) => found.add("SCHEMA_ADDED", "items"),
            (Some(old), Some(new)) => {
                let inner = self.pair(old, new);
                found.within("items", &inner);
            }
            _ => {}
        }
        for at in 0..old.first.len().max(new.first.len()) {
            let path = format!("items/{at}");
            match (old.first.get(at), new.first.get(at)) {
                (Some(old), Some(new)) => {
                    let inner = self.pair(*old, *new);
                    found.within(&path, &inner);
                }
                (Some(id), None) => match free(self.model, new.others, new.unevaluated) {
                    AdditionalRule::Free | AdditionalRule::Allowed => {}
                    AdditionalRule::Fit(others) => {
                        let inner = self.pair(*id, others);
                        found.within(&path, &inner);
                        if !inner.is_empty() {
                            found.add("ITEM_REMOVED_NOT_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL", path);
                        }
                    }
                    AdditionalRule::Forbidden if matches!(self.model.get(*id).1, Constraint::Nothing) => {}
                    AdditionalRule::Forbidden => found.add("ITEM_REMOVED_FROM_CLOSED_CONTENT_MODEL", path),
                },
                (None, Some(id)) => match free(self.model, old.others, old.unevaluated) {
                    AdditionalRule::Free | AdditionalRule::Allowed
                        if matches!(self.model.get(*id).1, Constraint::Anything) => {}
                    AdditionalRule::Free | AdditionalRule::Allowed => {
                        found.add("ITEM_ADDED_TO_OPEN_CONTENT_MODEL", path)
                    }
                    AdditionalRule::Fit(others) => {
                        let inner = self.pair(others, *id);
                        found.within(&path, &inner);
                        if !inner.is_empty() {
                            found.add("ITEM_ADDED_NOT_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL", path);
                        }
                    }
                    AdditionalRule::Forbidden => {}
                },
                (None, None) => {}
            }
        }
        let names = ["ADDITIONAL_ITEMS_REMOVED", "ADDITIONAL_ITEMS_NARROWED"];
        self.others(found, "additionalItems", old.others, new.others, names);
        let names = ["UNEVALUATED_ITEMS_REMOVED", "UNEVALUATED_ITEMS_NARROWED"];
        self.unevaluated(found, "unevaluatedItems", old.unevaluated, new.unevaluated, names);
        found.limit("maxItems", old.most, new.most, f64::lt, ["MAX_ITEMS_ADDED", "MAX_ITEMS_DECREASED"]);
        found.limit("minItems", old.least, new.least, f64::gt, ["MIN_ITEMS_ADDED", "MIN_ITEMS_INCREASED"]);
        if new.unique && !old.unique {
            found.add("UNIQUE_ITEMS_ADDED", "uniqueItems");
        }
        let names = ["MAX_CONTAINS_ADDED", "MAX_CONTAINS_DECREASED"];
        found.limit("maxContains", old.most_alike, new.most_alike, f64::lt, names);
        let names = ["MIN_CONTAINS_ADDED", "MIN_CONTAINS_INCREASED"];
        found.limit("minContains", old.least_alike, new.least_alike, f64::gt, names);
    }

    /// Compares the rules for additional items or properties. `names` are for newly forbidden and for newly constrained
    /// ones.
    fn others(
        &mut self,
        found: &mut ProblemCollector,
        path: &str,
        old: AdditionalRule,
        new: AdditionalRule,
        names: [&'static str; 2],
    ) {
        match (old.plain(), new.plain()) {
            (AdditionalRule::Free | AdditionalRule::Fit(_), AdditionalRule::Forbidden) => {
                found.add(names[0], path)
            }
            (AdditionalRule::Free, AdditionalRule::Fit(_)) => found.add(names[1], path),
            (AdditionalRule::Fit(old), AdditionalRule::Fit(new)) => {
                let inner = self.pair(old, new);
                found.within(path, &inner);
            }
            _ => {}
        }
    }

    fn unevaluated(
        &mut self,
        found: &mut ProblemCollector,
        path: &str,
        old: Option<RuleId>,
        new: Option<RuleId>,
        names: [&'static str; 2],
    ) {
        let Some(to) = new else { return };
        let from = old.map(|old| (old, self.model.get(old).1));
        match (from, self.model.get(to).1) {
            (Some((_, Constraint::Nothing)), _) => {}
            (_, Constraint::Nothing) => found.add(names[0], path),
            (None, _) => found.add(names[1], path),
            (Some(_), Constraint::Anything) => {}
            (Some((_, Constraint::Anything)), _) => found.add(names[1], path),
            (Some((from, _)), _) => {
                let inner = self.pair(from, to);
                found.within(path, &inner);
            }
        }
    }
}

fn numbers(found: &mut ProblemCollector, old: &NumberRules, new: &NumberRules) {
    found.limit("maximum", old.maximum, new.maximum, f64::lt, ["MAXIMUM_ADDED", "MAXIMUM_DECREASED"]);
    found.limit("minimum", old.minimum, new.minimum, f64::gt, ["MINIMUM_ADDED", "MINIMUM_INCREASED"]);
    let names = ["EXCLUSIVE_MAXIMUM_ADDED", "EXCLUSIVE_MAXIMUM_DECREASED"];
    found.limit("exclusiveMaximum", old.below, new.below, f64::lt, names);
    let names = ["EXCLUSIVE_MINIMUM_ADDED", "EXCLUSIVE_MINIMUM_INCREASED"];
    found.limit("exclusiveMinimum", old.above, new.above, f64::gt, names);
    match (old.multiple_of, new.multiple_of) {
        (None, Some(_)) => found.add("MULTIPLE_OF_ADDED", "multipleOf"),
        (Some(old), Some(new)) if !multiple(old, new) => {
            found.add(
                if multiple(new, old) { "MULTIPLE_OF_EXPANDED" } else { "MULTIPLE_OF_CHANGED" },
                "multipleOf",
            );
        }
        _ => {}
    }
    if new.integer && !old.integer {
        found.add("TYPE_NARROWED", "");
    }
}

/// Returns whether a number is a multiple of another, within the rounding error of decimals such as 0.1.
pub(super) fn multiple(number: f64, of: f64) -> bool {
    if number.fract() == 0.0 && of.fract() == 0.0 {
        return number % of == 0.0;
    }
    let times = number / of;
    // Both numbers and their quotient are rounded, each by at most half a unit in the last place.
    times.is_finite() && (times - times.round()).abs() <= 4.0 * f64::EPSILON * times.abs()
}

fn texts(found: &mut ProblemCollector, old: &StringRules, new: &StringRules) {
    found.limit("maxLength", old.longest, new.longest, f64::lt, ["MAX_LENGTH_ADDED", "MAX_LENGTH_DECREASED"]);
    found.limit(
        "minLength",
        old.shortest,
        new.shortest,
        f64::gt,
        ["MIN_LENGTH_ADDED", "MIN_LENGTH_INCREASED"],
    );
    match (&old.pattern, &new.pattern) {
        (None, Some(_)) => found.add("PATTERN_ADDED", "pattern"),
        (Some(old), Some(new)) if old.text != new.text => found.add("PATTERN_CHANGED", "pattern"),
        _ => {}
    }
}

/// Returns the rule for items that a schema does not describe by position.
fn free(model: &Model, others: AdditionalRule, unevaluated: Option<RuleId>) -> AdditionalRule {
    match (others.plain(), unevaluated) {
        (AdditionalRule::Free, Some(id)) => match model.get(id).1 {
            Constraint::Anything => AdditionalRule::Free,
            Constraint::Nothing => AdditionalRule::Forbidden,
            _ => AdditionalRule::Fit(id),
        },
        (others, _) => others,
    }
}

/// Returns whether an object allows properties of any name and type.
fn open(model: &Model, objects: &ObjectRules) -> bool {
    objects.patterns.is_empty() && free(model, objects.others, objects.unevaluated) == AdditionalRule::Free
}
