//! Compiles and matches the regular expressions of a schema, within limits.
//!
//! The engines report neither the size of an expression nor the work of a match, so each is tried with a small limit
//! first, and is charged the limit that was enough. A backtracking match cannot be interrupted, so it is charged
//! its worst case before it runs.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;

use jsonschema::error::ValidationErrorKind;
use jsonschema::{PatternOptions, Validator};
use serde_json::{Value, json};

use super::ecma::{self, BacktrackingCost, RegexEngine};
use super::meter;
use super::meter::{MatchCost, NAME_BACKTRACKS};
use crate::json_value::short;

/// The maximum number of distinct patterns in a schema, and the maximum sum of the size limits that were tried.
const MAX_PATTERNS: usize = 2_000;
const MAX_BYTES: usize = 128 << 20;

/// The size limits of a compiled expression in bytes, with the steps to match 16 bytes, and the factor for the cost of
/// backtracking.
const SIZES: [(usize, usize, usize); 4] =
    [(16 << 10, 16, 1), (256 << 10, 512, 4), (1 << 20, 2048, 8), (10 << 20, 8192, 16)];

/// The backtracking limits of expressions with lookaround or backreferences. Property names have only one.
const MAX_BACKTRACKS: usize = 100_000;
const BACKTRACKS: [usize; 4] = [32, 1_000, 10_000, MAX_BACKTRACKS];

/// The patterns of a schema, or why they cannot be matched.
pub(super) struct CompiledPatterns(HashMap<String, Result<Arc<CompiledPattern>, String>>);

/// Validators for one pattern.
pub(super) struct CompiledPattern {
    /// The pattern, for messages.
    pub(super) quoted: String,
    /// The validators with their backtracking limits, in the order in which they are tried.
    attempts: Vec<(Validator, usize)>,
    cost: MatchCost,
}

impl CompiledPatterns {
    /// # Errors
    /// The patterns together are too large.
    pub(super) fn new(texts: BTreeSet<&str>) -> Result<Self, String> {
        if texts.len() > MAX_PATTERNS {
            return Err(format!("it has {} distinct patterns, but the limit is {MAX_PATTERNS}", texts.len()));
        }
        let mut bytes = 0;
        let patterns = texts.into_iter().map(|text| {
            let pattern = compile(text, &mut bytes)?.map(Arc::new).ok_or_else(|| {
                format!(
                    "the pattern {} is too large, or not an ECMA-262 regular expression",
                    short(&text.into())
                )
            });
            Ok((text.to_owned(), pattern))
        });
        patterns.collect::<Result<_, _>>().map(Self)
    }

    pub(super) fn get(&self, text: &str) -> Result<Arc<CompiledPattern>, String> {
        self.0.get(text).cloned().unwrap_or_else(|| Err("a pattern was not compiled".to_owned()))
    }

    /// Returns the cost of matching a name against the most expensive of these `patternProperties`.
    pub(super) fn name_cost(&self, groups: &[Vec<&str>]) -> Result<MatchCost, String> {
        let mut most = MatchCost::FREE;
        for group in groups {
            let mut sum = MatchCost::FREE;
            for text in group {
                sum = sum.combine(self.get(text)?.cost, usize::saturating_add);
            }
            most = most.combine(sum, usize::max);
        }
        Ok(most)
    }
}

impl CompiledPattern {
    /// Returns whether the pattern matches anywhere in a string. Ends the validation if that cannot be determined.
    pub(super) fn is_in(&self, string: &Value) -> bool {
        let text = string.as_str().unwrap_or_default();
        for (validator, backtracks) in &self.attempts {
            self.cost.charge(text, *backtracks, || format!("the pattern {}", self.quoted));
            match validator.validate(string) {
                Err(error) if matches!(error.kind(), ValidationErrorKind::BacktrackLimitExceeded { .. }) => {}
                result => return result.is_ok(),
            }
        }
        meter::abort(format!(
            "matching the pattern {} exceeds the limit of {MAX_BACKTRACKS} backtracking steps; simplify the pattern",
            self.quoted
        ))
    }
}

/// Compiles a pattern with the smallest size limit that is enough, if any, and adds the limits to `bytes`.
fn compile(source: &str, bytes: &mut usize) -> Result<Option<CompiledPattern>, String> {
    let mut reserve = |more: usize| {
        *bytes = bytes.saturating_add(more);
        if *bytes <= MAX_BYTES {
            Ok(())
        } else {
            Err(format!("its compiled patterns exceed {MAX_BYTES} bytes"))
        }
    };
    let backtracking = |text: &str, size, limit| {
        let engine = PatternOptions::fancy_regex().size_limit(size).backtrack_limit(limit);
        jsonschema::options().with_pattern_options(engine).build(&json!({"pattern": text})).ok()
    };
    let (linear_text, _) = ecma::translate(source, RegexEngine::Linear);
    let (text, worst) = ecma::translate(source, RegexEngine::Backtracking);
    for (size, steps, factor) in SIZES {
        // Alternatives of literals are compared one by one, and are not subject to the size limit.
        let steps = steps + source.len() / 64;
        let compiled = |attempts, worst: BacktrackingCost| {
            let backtracking = BacktrackingCost { weight: worst.weight.saturating_mul(factor), ..worst };
            CompiledPattern {
                quoted: short(&source.into()),
                attempts,
                cost: MatchCost { steps, backtracking },
            }
        };
        reserve(size)?;
        let linear = jsonschema::options().with_pattern_options(PatternOptions::regex().size_limit(size));
        if let Ok(validator) = linear.build(&json!({"pattern": linear_text})) {
            // Word boundaries need backtracking only in `patternProperties`.
            return Ok(Some(compiled(vec![(validator, 0)], worst.unwrap_or_default())));
        }
        // The engine has extensions with unknown costs, which are not ECMA-262.
        let Some(worst) = worst else { continue };
        // The limit applies to each part between groups. Without the outer group, leading lookaheads would be exempt.
        let is_part = |escape: &&str| escape.starts_with(|next: char| matches!(next, 'k' | '1'..='9'));
        let parts = 1 + text.matches(['(', ')']).count() + text.split('\\').filter(is_part).count();
        if size.saturating_mul(parts) > MAX_BYTES / 4 {
            break;
        }
        if backtracking(&format!("(?:{text})"), size, NAME_BACKTRACKS).is_some() {
            reserve(2 * size * parts)?;
            let attempt = |limit| Some((backtracking(&text, size, limit)?, limit));
            let attempts: Option<_> = BACKTRACKS.into_iter().map(attempt).collect();
            return Ok(attempts.map(|attempts| compiled(attempts, worst)));
        }
    }
    Ok(None)
}
