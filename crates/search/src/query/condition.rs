//! What the text of a clause means for each type of value. The index and the matcher share these readings.

use std::ops::{Bound, Range, RangeBounds};

use super::target::QueryTarget;
use crate::decimal::{DIGITS_MAX, Decimal};
use crate::fields::{WORD_BYTES_MAX, lower_cases, words};
use crate::time;

/// Why a syntactically valid query cannot be executed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CompileError {
    /// A value is invalid for its field.
    #[error("invalid value {value:?} for {field}: expected {expected}")]
    Value {
        /// The field.
        field: &'static str,
        /// The value that was given.
        value: String,
        /// The allowed values.
        expected: &'static str,
    },
    /// The index does not support the query.
    #[error("{0}")]
    Unsupported(String),
}

impl CompileError {
    pub(crate) fn not_text() -> Self {
        let message =
            "timestamp, partition and offset are numeric: they support values and ranges, not text queries";
        Self::Unsupported(message.to_owned())
    }

    pub(crate) fn range_without_field() -> Self {
        Self::Unsupported("a range requires a field, such as latency:[10 TO 20]".to_owned())
    }

    fn long_number(text: &str) -> Self {
        let start: String = text.chars().take(40).collect();
        Self::Unsupported(format!(
            "the number {start}… cannot be compared exactly: use at most {DIGITS_MAX} significant digits, and an \
             exponent of at most 17 digits"
        ))
    }
}

/// An interval of terms, in bytewise order.
pub(crate) type TermRange = (Bound<String>, Bound<String>);

/// Returns whether a term is in an interval.
pub(crate) fn is_within((from, to): &TermRange, term: &str) -> bool {
    RangeBounds::<str>::contains(&(from.as_ref().map(String::as_str), to.as_ref().map(String::as_str)), term)
}

/// Returns whether an interval ends before it starts.
pub(crate) fn is_inverted(range: &TermRange) -> bool {
    match range {
        (Bound::Included(from), Bound::Included(to)) => from > to,
        (Bound::Included(from) | Bound::Excluded(from), Bound::Included(to) | Bound::Excluded(to)) => {
            from >= to
        }
        _ => false,
    }
}

/// The readings of a word or a phrase.
#[derive(Debug)]
pub(crate) struct WordCondition {
    pub(crate) key: String,
    pub(crate) keywords: Vec<String>,
    pub(crate) words: Vec<String>,
    /// The number of other words that may be between `words`.
    pub(crate) slop: u32,
    /// The term of the number.
    pub(crate) number: Option<String>,
    /// The text of a number that has no exact term. An id such as `1e234567890123456789012` looks like one.
    pub(crate) spelling: Option<String>,
    pub(crate) boolean: Option<bool>,
    /// The nanoseconds that a date covers.
    pub(crate) times: Option<Range<i128>>,
}

impl WordCondition {
    pub(crate) fn new(target: &QueryTarget, text: &str, slop: u32) -> Result<Self, CompileError> {
        let number = Decimal::parse(text).filter(|_| *target != QueryTarget::Key);
        let is_inexact = number.is_some_and(|number| !number.has_exact_term());
        if is_inexact && text.len() > WORD_BYTES_MAX {
            return Err(CompileError::long_number(text));
        }
        Ok(Self {
            key: text.to_owned(),
            keywords: lower_cases(text),
            words: words(text).into_iter().map(|(word, _)| word).collect(),
            slop,
            number: number.filter(Decimal::has_exact_term).map(|number| number.term()),
            spelling: is_inexact.then(|| text.to_ascii_lowercase()),
            boolean: text.parse().ok(),
            // A bare year is treated as a number.
            times: time::iso_nanos(text).filter(|_| text.contains('-')),
        })
    }
}

/// The readings of a range on a field.
#[derive(Debug)]
pub(crate) struct RangeCondition {
    pub(crate) numbers: Option<NumberRange>,
    /// In nanoseconds since the Unix epoch.
    pub(crate) times: Option<Range<i128>>,
    pub(crate) keywords: Vec<TermRange>,
}

/// An interval of numbers.
#[derive(Debug)]
pub(crate) struct NumberRange {
    pub(crate) terms: TermRange,
    /// The floats that are nearest to the bounds.
    pub(crate) floats: (Option<f64>, Option<f64>),
}

impl RangeCondition {
    pub(crate) fn new(from: &Bound<String>, to: &Bound<String>, now_ms: i64) -> Result<Self, CompileError> {
        let numbers = match (number_bound(from)?, number_bound(to)?) {
            (Some(from), Some(to)) => Some(NumberRange { terms: (from.0, to.0), floats: (from.1, to.1) }),
            _ => None,
        };
        // A time that names a whole day or second covers that span.
        let time = |bound: &Bound<String>, is_start: bool| match bound {
            Bound::Unbounded => Some(if is_start { i128::MIN } else { i128::MAX }),
            Bound::Included(text) | Bound::Excluded(text) => {
                let span = time::field_nanos(text, now_ms)?;
                Some(if is_start == matches!(bound, Bound::Included(_)) { span.start } else { span.end })
            }
        };
        let times = time(from, true).zip(time(to, false)).map(|(start, end)| start..end);
        let lowercase = |bound: &Bound<String>| bound.as_ref().map(|text| text.to_lowercase());
        let mut keywords = vec![(lowercase(from), lowercase(to))];
        if numbers.is_some() {
            // JSON has no numbers for these floats, so they are decoded as strings. They compare as numbers.
            let (is_lowest, is_highest) = (*from == Bound::Unbounded, *to == Bound::Unbounded);
            for (word, is_inside) in [("-infinity", is_lowest), ("infinity", is_highest), ("nan", false)] {
                keywords = keywords.into_iter().flat_map(|range| without(range, word)).collect();
                let only = Bound::Included(word.to_owned());
                keywords.extend(is_inside.then(|| (only.clone(), only)));
            }
        }
        keywords.retain(|range| !is_inverted(range));
        Ok(Self { numbers, times, keywords })
    }
}

/// A bound as a term, and as the nearest float.
type NumberBound = (Bound<String>, Option<f64>);

/// Reads a bound as a number. Returns `None` if it is none.
fn number_bound(bound: &Bound<String>) -> Result<Option<NumberBound>, CompileError> {
    let (Bound::Included(text) | Bound::Excluded(text)) = bound else {
        return Ok(Some((Bound::Unbounded, None)));
    };
    match Decimal::parse(text) {
        Some(number) if !number.has_exact_term() => Err(CompileError::long_number(text)),
        number => {
            Ok(number.map(|number| (bound.as_ref().map(|_| number.term()), Some(number.nearest_float()))))
        }
    }
}

/// Removes one term from an interval.
fn without(range: TermRange, term: &str) -> Vec<TermRange> {
    if !is_within(&range, term) {
        return vec![range];
    }
    let gap = Bound::Excluded(term.to_owned());
    vec![(range.0, gap.clone()), (gap, range.1)]
}

/// Reads a range on the timestamp (in milliseconds), the partition or the offset.
pub(crate) fn attribute_range(
    target: &QueryTarget,
    from: &Bound<String>,
    to: &Bound<String>,
    now_ms: i64,
) -> Result<(Bound<i64>, Bound<i64>), CompileError> {
    let value = |text: &String, is_end: bool| {
        let (value, field, expected) = match target {
            QueryTarget::Timestamp => {
                let time = time::parse(text, now_ms);
                (
                    time.map(|time| if is_end { time.end_ms } else { time.start_ms }),
                    "timestamp",
                    time::EXPECTED,
                )
            }
            QueryTarget::Partition => {
                let number = text.parse::<u64>().ok();
                (number.map(|number| i64::try_from(number).unwrap_or(i64::MAX)), "partition", "an integer")
            }
            _ => (text.parse().ok(), "offset", "an integer"),
        };
        value.ok_or_else(|| CompileError::Value { field, value: text.clone(), expected })
    };
    // A time that names a whole day or second covers that span.
    let read = |bound: &Bound<String>, is_upper: bool| {
        Ok(match bound {
            Bound::Included(text) => Bound::Included(value(text, is_upper)?),
            Bound::Excluded(text) => Bound::Excluded(value(text, !is_upper)?),
            Bound::Unbounded => Bound::Unbounded,
        })
    };
    Ok((read(from, false)?, read(to, true)?))
}

/// Returns whether a phrase occurs, given the ascending positions of each of its words. The distances of the words from
/// the places that their predecessors imply may add up to `slop`.
pub(crate) fn has_phrase<'a>(mut positions: impl Iterator<Item = &'a [u32]>, slop: u32) -> bool {
    // The positions at which the phrase so far can end, each with the least slop that it needs.
    let mut ends: Vec<(i64, i64)> =
        positions.next().unwrap_or_default().iter().map(|at| (i64::from(*at), 0)).collect();
    for next in positions {
        if ends.is_empty() {
            break;
        }
        let mut costs = vec![i64::MAX; next.len()];
        // One sweep finds the best predecessor on the left, and a mirrored one on the right.
        for direction in [1, -1] {
            let index = |step: usize, count: usize| if direction > 0 { step } else { count - 1 - step };
            let (mut passed, mut best) = (0, i64::MAX / 2);
            for step in 0..next.len() {
                let at = index(step, next.len());
                let Some((position, cost)) = next.get(at).zip(costs.get_mut(at)) else { break };
                let wanted = direction * (i64::from(*position) - 1);
                while passed < ends.len()
                    && let Some((end, spent)) = ends.get(index(passed, ends.len()))
                    && direction * end <= wanted
                {
                    best = best.min(spent - direction * end);
                    passed += 1;
                }
                *cost = (*cost).min(best + wanted);
            }
        }
        let reached = next.iter().map(|at| i64::from(*at)).zip(costs);
        ends = reached.filter(|(_, cost)| *cost <= i64::from(slop)).collect();
    }
    !ends.is_empty()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn slop_is_shared_by_all_gaps() {
        let least = |positions: &[&[u32]]| (0..10).find(|slop| has_phrase(positions.iter().copied(), *slop));
        assert_eq!(least(&[&[0], &[1], &[2]]), Some(0));
        assert_eq!(least(&[&[0], &[2], &[5]]), Some(3));
        assert_eq!(least(&[&[1], &[0]]), Some(2));
        assert_eq!(least(&[&[0, 20], &[1, 22], &[9, 23]]), Some(1));
        assert_eq!(least(&[&[0], &[], &[2]]), None);
    }
}
