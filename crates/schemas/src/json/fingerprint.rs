//! Hashes of subschemas, which find the likely counterpart of a member of a group. They never decide a result.

use std::collections::HashMap;
use std::hash::{DefaultHasher, Hash, Hasher};

use super::model::{Constraint, Model, RuleId};

/// The levels of a subschema that are hashed: enough to reach the `const` of a property that identifies a variant.
const DEPTH: u8 = 5;

/// The hashes of a subschema.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Fingerprint {
    pub(super) structure: u64,
    /// Only its constants, which usually identify a variant even if its other properties change.
    pub(super) constants: u64,
}

/// A cache, so that each rule is hashed at most once per depth.
#[derive(Default)]
pub(super) struct Fingerprints(HashMap<(RuleId, u8), Fingerprint>);

impl Fingerprints {
    pub(super) fn of(&mut self, model: &Model, rules: &[RuleId]) -> Vec<Fingerprint> {
        rules.iter().map(|rule| self.hash(model, *rule, DEPTH)).collect()
    }

    fn hash(&mut self, model: &Model, rule: RuleId, depth: u8) -> Fingerprint {
        let Some(below) = depth.checked_sub(1) else { return Fingerprint::default() };
        let (rule, constraint) = model.get(rule);
        if let Some(known) = self.0.get(&(rule, depth)) {
            return *known;
        }
        let mut hasher = DefaultHasher::new();
        std::mem::discriminant(constraint).hash(&mut hasher);
        let children: Vec<RuleId> = match constraint {
            Constraint::Object(object) => {
                object.properties.keys().chain(&object.required).for_each(|name| name.hash(&mut hasher));
                object.properties.values().copied().collect()
            }
            Constraint::List(list) => list.each.iter().chain(&list.first).copied().collect(),
            Constraint::Group(_, members) => members.clone(),
            Constraint::Not(inner) => vec![*inner],
            Constraint::Text(text) => {
                let pattern = text.pattern.as_ref().map(|pattern| &pattern.text);
                format!("{:?}", (&text.shortest, &text.longest, pattern)).hash(&mut hasher);
                Vec::new()
            }
            Constraint::Number(_) | Constraint::Enum(_) | Constraint::Const(_) => {
                format!("{constraint:?}").hash(&mut hasher);
                Vec::new()
            }
            _ => Vec::new(),
        };
        let is_constant = matches!(constraint, Constraint::Const(_))
            || matches!(constraint, Constraint::Enum(values) if values.len() == 1);
        let mut constants = if is_constant { hasher.finish() } else { 0 };
        for child in children {
            let child = self.hash(model, child, below);
            child.structure.hash(&mut hasher);
            constants = constants.wrapping_add(child.constants);
        }
        let fingerprint = Fingerprint { structure: hasher.finish(), constants };
        self.0.insert((rule, depth), fingerprint);
        fingerprint
    }
}
