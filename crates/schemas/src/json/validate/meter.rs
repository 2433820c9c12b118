//! Bounds the time and the stack that one validation takes.
//!
//! The `jsonschema` crate has no limits, but it reads values through traits, and their implementations here count each
//! access. The traits cannot fail, and a made-up result could turn into a pass under `not`, so a validation that
//! exceeds its budget is ended by unwinding.

use std::borrow::Cow;
use std::cell::Cell;
use std::collections::HashSet;
use std::fmt::Write as _;
use std::panic::{self, AssertUnwindSafe};

use jsonschema::JsonType;
use jsonschema::json::{Array, Json, JsonNumber, Node, NodeIdentity, Object, SerdeJson};
use serde_json::{Map, Number, Value};

use super::ecma::BacktrackingCost;
use crate::json::decimal::JsonDecimal;

/// The stack that a validation may use, in bytes. Threads have at least twice as much.
const MAX_STACK: usize = 1 << 20;

/// This many bytes of text count as one step.
const BYTES_PER_STEP: usize = 16;

/// The backtracking limit of the expressions that match property names.
pub(super) const NAME_BACKTRACKS: usize = 1_000;

/// The maximum number of bytes that one backtracking match may read in its worst case.
pub(super) const MAX_READS: usize = 64 << 20;
pub(super) const READS_PER_STEP: usize = 64;

/// The limits of one validation.
#[derive(Clone, Copy)]
pub(super) struct Budget {
    pub(super) steps: usize,
    /// The extra cost of a property name.
    pub(super) name_cost: MatchCost,
    /// The number of errors that may be created.
    pub(super) errors: usize,
}

/// What remains of the budget of this thread's validation.
struct ValidationMeter {
    steps: Cell<usize>,
    name_cost: Cell<MatchCost>,
    errors: Cell<usize>,
    stack_start: Cell<usize>,
}

thread_local! {
    static METER: ValidationMeter = const {
        ValidationMeter {
            steps: Cell::new(0),
            name_cost: Cell::new(MatchCost::FREE),
            errors: Cell::new(0),
            stack_start: Cell::new(0),
        }
    };
}

/// Runs a validation.
///
/// # Errors
/// Why it has no result.
pub(super) fn run<T>(budget: Budget, validate: impl FnOnce() -> T) -> Result<T, String> {
    METER.with(|meter| {
        meter.steps.set(budget.steps);
        meter.name_cost.set(budget.name_cost);
        meter.errors.set(budget.errors);
        meter.stack_start.set(stack_position());
    });
    // A validator is immutable, so unwinding leaves it intact.
    panic::catch_unwind(AssertUnwindSafe(validate)).map_err(|cause| match cause.downcast::<AbortReason>() {
        Ok(aborted) => aborted.0,
        Err(_) => "the validator failed".to_owned(),
    })
}

struct AbortReason(String);

/// Ends the validation without a result. Unlike a panic, this prints nothing.
pub(super) fn abort(reason: impl Into<String>) -> ! {
    panic::resume_unwind(Box::new(AbortReason(reason.into())))
}

/// Charges steps to the budget.
pub(super) fn spend(steps: usize) {
    METER.with(|meter| {
        let Some(left) = meter.steps.get().checked_sub(steps) else {
            abort("it takes too many steps; simplify the schema's alternatives and patterns, or the value");
        };
        meter.steps.set(left);
        if meter.stack_start.get().abs_diff(stack_position()) > MAX_STACK {
            abort("the schema's references or the value nest too deeply");
        }
    });
}

/// Returns the steps that reading a text takes.
pub(super) fn steps_of(text: &str) -> usize {
    1 + text.len() / BYTES_PER_STEP
}

/// Converts a number of the value or the schema.
pub(super) fn decimal(number: &Number) -> JsonDecimal {
    spend(2 * steps_of(number.as_str()));
    JsonDecimal::of(number).unwrap_or_else(|| abort("the exponent of a number exceeds 64 bits"))
}

fn stack_position() -> usize {
    let local = 0u8;
    std::ptr::from_ref(std::hint::black_box(&local)).addr()
}

/// The metered representation of JSON.
#[derive(Debug)]
pub(super) struct MeteredJson;

#[derive(Clone, Copy)]
pub(super) struct MeteredValue<'a>(pub(super) &'a Value);
pub(super) struct MeteredObject<'a>(&'a Map<String, Value>);
pub(super) struct MeteredArray<'a>(&'a [Value]);
pub(super) struct MeteredNumber<'a>(&'a Number);

impl Json for MeteredJson {
    type Node<'a> = MeteredValue<'a>;
    type PreparedKey = String;
    type StringBuffer = ();

    const ACYCLIC: bool = true;

    fn prepare_key(key: &str) -> String {
        key.to_owned()
    }

    fn with_string_node<T>((): &mut (), string: &str, with: impl FnOnce(MeteredValue<'_>) -> T) -> T {
        with(MeteredValue(&string.into()))
    }
}

impl<'a> MeteredValue<'a> {
    fn read(&self) -> &'a Value {
        spend(1);
        self.0
    }
}

impl<'a> Node<'a, MeteredJson> for MeteredValue<'a> {
    type Object = MeteredObject<'a>;
    type Array = MeteredArray<'a>;
    type Number = MeteredNumber<'a>;

    fn as_object(&self) -> Option<MeteredObject<'a>> {
        self.read().as_object().map(MeteredObject)
    }

    fn as_array(&self) -> Option<MeteredArray<'a>> {
        self.read().as_array().map(|items| MeteredArray(items))
    }

    fn as_string(&self) -> Option<Cow<'a, str>> {
        self.read().as_str().inspect(|text| spend(text.len() / BYTES_PER_STEP)).map(Cow::Borrowed)
    }

    fn as_number(&self) -> Option<MeteredNumber<'a>> {
        let number = self.read().as_number();
        number.inspect(|number| spend(number.as_str().len() / BYTES_PER_STEP)).map(MeteredNumber)
    }

    fn as_boolean(&self) -> Option<bool> {
        self.read().as_bool()
    }

    fn is_null(&self) -> bool {
        self.read().is_null()
    }

    fn json_type(&self) -> JsonType {
        Node::<SerdeJson>::json_type(&self.read())
    }

    fn equals_value(&self, expected: &Value) -> bool {
        are_equal(self.0, expected)
    }

    /// Only errors use this, and they may copy the result, so containers are omitted.
    fn to_value(&self) -> Cow<'a, Value> {
        METER.with(|meter| match meter.errors.get().checked_sub(1) {
            Some(left) => meter.errors.set(left),
            None => abort("it has too many errors"),
        });
        match self.read() {
            Value::Array(_) | Value::Object(_) => Cow::Owned(Value::Null),
            scalar => Cow::Borrowed(scalar),
        }
    }

    fn identity(&self) -> Option<NodeIdentity> {
        Node::<SerdeJson>::identity(&self.read())
    }
}

type Member<'a> = (&'a str, MeteredValue<'a>);

impl<'a> Object<'a, MeteredJson> for MeteredObject<'a> {
    type Node = MeteredValue<'a>;
    type MemberName = &'a str;
    type MembersIter = std::iter::Map<serde_json::map::Iter<'a>, fn((&'a String, &'a Value)) -> Member<'a>>;

    fn len(&self) -> usize {
        self.0.len()
    }

    fn get(&self, key: &String) -> Option<MeteredValue<'a>> {
        spend(steps_of(key));
        self.0.get(key).map(MeteredValue)
    }

    fn members(&self) -> Self::MembersIter {
        self.0.iter().map(|(name, value)| {
            spend(steps_of(name));
            let cost = METER.with(|meter| meter.name_cost.get());
            cost.charge(name, NAME_BACKTRACKS, || "a name in \"patternProperties\"".to_owned());
            (name, MeteredValue(value))
        })
    }
}

impl<'a> Array<'a, MeteredJson> for MeteredArray<'a> {
    type Node = MeteredValue<'a>;
    type ElementsIter = std::iter::Map<std::slice::Iter<'a, Value>, fn(&'a Value) -> MeteredValue<'a>>;

    fn len(&self) -> usize {
        self.0.len()
    }

    fn elements(&self) -> Self::ElementsIter {
        // Iterators can skip items without creating them.
        spend(self.0.len());
        self.0.iter().map(MeteredValue)
    }

    /// The crate hashes numbers as floats, which takes quadratic time for long numbers that round alike.
    fn is_unique(&self) -> bool {
        let mut seen = HashSet::new();
        self.0.iter().all(|item| {
            let mut key = String::new();
            write_key(&mut key, item);
            seen.insert(key)
        })
    }
}

impl JsonNumber for MeteredNumber<'_> {
    fn as_u64(&self) -> Option<u64> {
        self.0.as_u64()
    }

    fn as_i64(&self) -> Option<i64> {
        self.0.as_i64()
    }

    fn as_f64(&self) -> Option<f64> {
        self.0.as_f64()
    }

    fn as_str(&self) -> Cow<'_, str> {
        Cow::Borrowed(self.0.as_str())
    }

    /// Only the limits of meta-schemas use this. They expand up to 10,000 digits.
    fn to_number(&self) -> Cow<'_, Number> {
        spend(if self.0.is_i64() { 1 } else { 100_000 });
        Cow::Borrowed(self.0)
    }

    fn is_integer(&self) -> bool {
        self.0.is_i64() || decimal(self.0).is_integer()
    }
}

/// Compares numbers by value, and objects regardless of their order.
fn are_equal(one: &Value, other: &Value) -> bool {
    spend(one.as_str().zip(other.as_str()).map_or(1, |(one, other)| steps_of(one).min(steps_of(other))));
    match (one, other) {
        (Value::Number(one), Value::Number(other)) => decimal(one) == decimal(other),
        (Value::Array(one), Value::Array(other)) => {
            one.len() == other.len() && one.iter().zip(other).all(|(one, other)| are_equal(one, other))
        }
        (Value::Object(one), Value::Object(other)) => {
            let is_in_other = |(name, value): (&String, _)| {
                spend(steps_of(name));
                other.get(name).is_some_and(|other| are_equal(value, other))
            };
            one.len() == other.len() && one.iter().all(is_in_other)
        }
        _ => one == other,
    }
}

/// Writes a text that only equal values share.
fn write_key(out: &mut String, value: &Value) {
    let write_text = |out: &mut String, text: &str| {
        spend(steps_of(text));
        let _ = write!(out, "\"{}:{text}", text.len());
    };
    spend(1);
    match value {
        Value::Null | Value::Bool(_) => out.push_str(&value.to_string()),
        Value::Number(number) => out.push_str(&decimal(number).to_string()),
        Value::String(text) => write_text(out, text),
        Value::Array(items) => {
            out.push('[');
            items.iter().for_each(|item| write_key(out, item));
        }
        Value::Object(fields) => {
            out.push('{');
            let mut fields: Vec<_> = fields.iter().collect();
            fields.sort_unstable_by_key(|(name, _)| *name);
            for (name, value) in fields {
                write_text(out, name);
                write_key(out, value);
            }
        }
    }
    out.push(';');
}

/// The cost of matching a string against some patterns.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct MatchCost {
    /// The steps for 16 bytes.
    pub(super) steps: usize,
    pub(super) backtracking: BacktrackingCost,
}

impl MatchCost {
    pub(super) const FREE: Self = Self { steps: 0, backtracking: BacktrackingCost { weight: 0, degree: 0 } };

    /// Combines two costs, with their sum or their maximum.
    pub(super) fn combine(self, other: Self, with: fn(usize, usize) -> usize) -> Self {
        let (one, two) = (self.backtracking, other.backtracking);
        let backtracking =
            BacktrackingCost { weight: with(one.weight, two.weight), degree: one.degree.max(two.degree) };
        Self { steps: with(self.steps, other.steps), backtracking }
    }

    /// Charges the worst case of a match, or ends the validation if that is too much.
    pub(super) fn charge(self, text: &str, backtracks: usize, pattern: impl FnOnce() -> String) {
        let reads = self.backtracking.reads(text.len(), backtracks);
        if reads > MAX_READS {
            abort(format!(
                "a string of {} bytes is too long for {}, which needs backtracking; shorten the string, or remove \
                 the pattern's lookarounds and backreferences",
                text.len(),
                pattern()
            ));
        }
        spend(steps_of(text).saturating_mul(self.steps).saturating_add(reads / READS_PER_STEP));
    }
}
