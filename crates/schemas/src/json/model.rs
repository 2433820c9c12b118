//! The constraints of a JSON Schema, grouped by value type so that two schemas can be compared.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;

use super::pattern::LazyRegex;

/// The index of a rule in its model.
pub(super) type RuleId = usize;

/// The rules of one or more schemas. Rules refer to each other by index, because schemas may be recursive.
#[derive(Debug, Default)]
pub(super) struct Model {
    pub(super) rules: Vec<SchemaRule>,
    /// For each rule, the rule at the end of its `$ref` chain.
    behind: Vec<RuleId>,
}

/// The constraints of one subschema.
#[derive(Debug)]
pub(super) struct SchemaRule {
    pub(super) kind: Constraint,
    /// Whether the subschema has a default.
    pub(super) has_default: bool,
    /// Whether this is Kafka Connect's bytes type, whose string and number forms are equivalent.
    pub(super) connect_bytes: bool,
}

#[derive(Debug)]
pub(super) enum Constraint {
    Anything,
    Nothing,
    /// A `$ref`.
    Same(RuleId),
    Null,
    Boolean,
    Number(Box<NumberRules>),
    Text(Box<StringRules>),
    List(Box<ArrayRules>),
    Object(Box<ObjectRules>),
    Enum(Vec<Value>),
    Const(Value),
    Not(RuleId),
    /// `if`, `then` and `else`. They are not compared.
    Conditional,
    Group(Combinator, Vec<RuleId>),
}

/// How many schemas of a group a value must match.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Combinator {
    All,
    Any,
    One,
}

#[derive(Debug, Default)]
pub(super) struct NumberRules {
    pub(super) integer: bool,
    pub(super) maximum: Option<f64>,
    pub(super) minimum: Option<f64>,
    pub(super) below: Option<f64>,
    pub(super) above: Option<f64>,
    pub(super) multiple_of: Option<f64>,
}

#[derive(Debug, Default)]
pub(super) struct StringRules {
    pub(super) longest: Option<f64>,
    pub(super) shortest: Option<f64>,
    pub(super) pattern: Option<LazyRegex>,
}

/// The rule for additional properties or items.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum AdditionalRule {
    /// Unspecified.
    #[default]
    Free,
    /// Explicitly unconstrained.
    Allowed,
    Forbidden,
    /// They must match this rule.
    Fit(RuleId),
}

#[derive(Debug, Default)]
pub(super) struct ArrayRules {
    /// The rule for every item.
    pub(super) each: Option<RuleId>,
    /// The rules for the leading items, by position.
    pub(super) first: Vec<RuleId>,
    pub(super) others: AdditionalRule,
    pub(super) unevaluated: Option<RuleId>,
    pub(super) most: Option<f64>,
    pub(super) least: Option<f64>,
    pub(super) unique: bool,
    pub(super) most_alike: Option<f64>,
    pub(super) least_alike: Option<f64>,
}

#[derive(Debug, Default)]
pub(super) struct ObjectRules {
    pub(super) properties: BTreeMap<String, RuleId>,
    pub(super) required: BTreeSet<String>,
    pub(super) patterns: Vec<(LazyRegex, RuleId)>,
    pub(super) others: AdditionalRule,
    pub(super) unevaluated: Option<RuleId>,
    /// The properties that are required when a given property is present.
    pub(super) companions: BTreeMap<String, BTreeSet<String>>,
    /// The rules that apply when a given property is present.
    pub(super) conditions: BTreeMap<String, RuleId>,
    pub(super) most: Option<f64>,
    pub(super) least: Option<f64>,
}

impl AdditionalRule {
    /// Treats explicitly allowed and unspecified as the same.
    pub(super) fn plain(self) -> Self {
        if self == AdditionalRule::Allowed { AdditionalRule::Free } else { self }
    }
}

impl Model {
    /// Returns a rule, following all `$ref`s.
    pub(super) fn get(&self, id: RuleId) -> (RuleId, &Constraint) {
        let at = self.behind.get(id).copied().unwrap_or(id);
        match self.rules.get(at).map(|rule| &rule.kind) {
            // A reference cycle imposes no constraints.
            Some(Constraint::Same(_)) | None => (at, &Constraint::Anything),
            Some(kind) => (at, kind),
        }
    }

    /// Resolves the `$ref` chains of all newly added rules. Chains may be long.
    pub(super) fn settle(&mut self) {
        let first = self.behind.len();
        self.behind.extend(first..self.rules.len());
        let mut is_settled = vec![false; self.rules.len() - first];
        for start in first..self.rules.len() {
            let mut way = Vec::new();
            let mut at = start;
            while let Some(settled) = at.checked_sub(first).and_then(|at| is_settled.get_mut(at))
                && !std::mem::replace(settled, true)
                && let Some(Constraint::Same(next)) = self.rules.get(at).map(|rule| &rule.kind)
            {
                way.push(at);
                at = *next;
            }
            let end = self.behind.get(at).copied().unwrap_or(at);
            for each in way {
                if let Some(behind) = self.behind.get_mut(each) {
                    *behind = end;
                }
            }
        }
    }
}
