//! Finds the top-level properties of a JSON Schema, and their types.

use std::collections::{HashMap, HashSet};

use serde_json::Value;

use super::model::{Constraint, Model, RuleId};
use crate::{FieldForm, FieldForms};

/// A property with more alternatives is judged by the first ones.
const RULES_MAX: usize = 100;

pub(super) fn forms(model: &Model, root: RuleId) -> FieldForms {
    let mut forms = HashMap::new();
    for rule in members(model, root, usize::MAX) {
        if let Constraint::Object(object) = rule {
            for (name, property) in &object.properties {
                forms.entry(name.clone()).or_insert_with(|| form(model, *property));
            }
        }
    }
    forms
}

fn form(model: &Model, property: RuleId) -> FieldForm {
    let (mut form, mut has_type) = (FieldForm::default(), false);
    for rule in members(model, property, RULES_MAX) {
        let values = match rule {
            Constraint::Enum(values) => values.as_slice(),
            Constraint::Const(value) => std::slice::from_ref(value),
            _ => &[],
        };
        form.is_text |= matches!(rule, Constraint::Text(_)) || values.iter().any(Value::is_string);
        form.is_nullable |= matches!(rule, Constraint::Null) || values.iter().any(Value::is_null);
        has_type |= !matches!(rule, Constraint::Anything | Constraint::Not(_) | Constraint::Conditional);
    }
    FieldForm { is_text: form.is_text || !has_type, ..form }
}

/// Returns a rule or, if it is a group, the rules within.
fn members(model: &Model, rule: RuleId, rules_max: usize) -> Vec<&Constraint> {
    let (mut found, mut seen, mut pending) = (Vec::new(), HashSet::new(), vec![rule]);
    while let Some((id, rule)) = pending.pop().filter(|_| seen.len() < rules_max).map(|id| model.get(id)) {
        match rule {
            _ if !seen.insert(id) => {}
            Constraint::Group(_, rules) => pending.extend(rules.iter().take(rules_max).rev()),
            _ => found.push(rule),
        }
    }
    found
}
