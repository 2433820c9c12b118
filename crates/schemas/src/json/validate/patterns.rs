//! Compiles and matches the regular expressions of a schema, within limits.
//!
//! The engines report neither the size of an expression nor the work of a match, so each is tried with a small limit
//! first, and is charged the limit that was enough.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;

use jsonschema::error::ValidationErrorKind;
use jsonschema::{PatternOptions, Validator};
use serde_json::{Value, json};

use super::meter;
use crate::json_text::short;

/// The maximum number of distinct patterns in a schema, and the maximum sum of the size limits that were tried.
const MAX_PATTERNS: usize = 2_000;
const MAX_BYTES: usize = 128 << 20;

/// The size limits of a compiled expression in bytes, with the steps to match 16 bytes.
const SIZES: [(usize, usize); 3] = [(16 << 10, 16), (256 << 10, 512), (10 << 20, 8192)];

/// The backtracking limits of expressions with lookaround or backreferences. Property names get only the first.
pub(super) const FEW_BACKTRACKS: usize = 1_000;
const MAX_BACKTRACKS: usize = 100_000;
const BACKTRACKS_PER_STEP: usize = 32;

/// The patterns of a schema, or why they cannot be matched.
pub(super) struct CompiledPatterns(HashMap<String, Result<Arc<CompiledPattern>, String>>);

/// Validators for one pattern, with their steps per 16 bytes, in the order in which they are tried.
pub(super) struct CompiledPattern {
    /// The pattern, for messages.
    pub(super) quoted: String,
    attempts: Vec<(Validator, usize)>,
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
            let quoted = short(&text.into());
            let pattern = match attempts(text, &mut bytes)? {
                Some(attempts) => Ok(Arc::new(CompiledPattern { quoted, attempts })),
                None => {
                    Err(format!("the pattern {quoted} is too large, or not an ECMA-262 regular expression"))
                }
            };
            Ok((text.to_owned(), pattern))
        });
        patterns.collect::<Result<_, _>>().map(Self)
    }

    pub(super) fn get(&self, text: &str) -> Result<Arc<CompiledPattern>, String> {
        self.0.get(text).cloned().unwrap_or_else(|| Err("a pattern was not compiled".to_owned()))
    }

    /// Returns the steps of the first attempt to match 16 bytes.
    pub(super) fn steps(&self, text: &str) -> Result<usize, String> {
        Ok(self.get(text)?.attempts.first().map_or(0, |(_, steps)| *steps))
    }
}

impl CompiledPattern {
    /// Returns whether the pattern matches anywhere in a string. Ends the validation if that cannot be determined.
    pub(super) fn is_in(&self, string: &Value) -> bool {
        for (validator, steps) in &self.attempts {
            meter::spend(meter::steps_of(string.as_str().unwrap_or_default()).saturating_mul(*steps));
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
fn attempts(text: &str, bytes: &mut usize) -> Result<Option<Vec<(Validator, usize)>>, String> {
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
    for (size, steps) in SIZES {
        // Alternatives of literals are compared one by one, and are not subject to the size limit.
        let steps = steps + text.len() / 64;
        reserve(size)?;
        let linear = jsonschema::options().with_pattern_options(PatternOptions::regex().size_limit(size));
        if let Ok(validator) = linear.build(&json!({"pattern": text})) {
            return Ok(Some(vec![(validator, steps)]));
        }
        // The limit applies to each part between groups. Without the outer group, leading lookaheads would be exempt.
        let is_part =
            |escape: &&str| escape.starts_with(|next: char| matches!(next, 'b' | 'B' | 'k' | '1'..='9'));
        let parts = 1 + text.matches(['(', ')']).count() + text.split('\\').filter(is_part).count();
        if size.saturating_mul(parts) > MAX_BYTES / 4 {
            break;
        }
        if backtracking(&format!("(?:{text})"), size, FEW_BACKTRACKS).is_some() {
            reserve(size * parts)?;
            let attempt =
                |limit| Some((backtracking(text, size, limit)?, steps + limit / BACKTRACKS_PER_STEP));
            return Ok([FEW_BACKTRACKS, MAX_BACKTRACKS].into_iter().map(attempt).collect());
        }
    }
    Ok(None)
}
