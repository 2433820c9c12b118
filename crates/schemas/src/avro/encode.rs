//! Encodes JSON, in either form that `decode` produces, to Avro's binary encoding.

use std::collections::HashSet;

use serde_json::{Map, Number, Value};

use super::limits::{VALUE, ValueBudget};
use super::logical::Logical;
use super::shape::{self, JsonShape};
use super::types::{AvroField, AvroKind, AvroType, AvroTypeId, Types};
use super::{decimal, moment};
use crate::JsonForm;
use crate::fault::ValueFault;
use crate::json_text::short;

/// The record size that the encoding limits are derived from. It allows a million values, counting the union branches
/// that are tried.
const ROOM: usize = 256 * 1024;

/// Encodes a value.
pub(super) fn encode(
    types: &Types,
    root: AvroTypeId,
    value: &Value,
    form: JsonForm,
) -> Result<Vec<u8>, ValueFault> {
    let mut writer =
        AvroEncoder { types, out: Vec::new(), limits: ValueBudget::of(ROOM), form, is_default: false };
    let one = types.get(root);
    match &one.kind {
        // Registry clients write top-level bytes without a length prefix.
        AvroKind::Bytes => bytes(one, writer.logical(one), None, value),
        _ => {
            writer.value(root, value)?;
            Ok(writer.out)
        }
    }
}

struct AvroEncoder<'a> {
    types: &'a Types,
    out: Vec<u8>,
    limits: ValueBudget,
    form: JsonForm,
    /// Whether a field default is being encoded. Defaults use neither logical types nor union branch names.
    is_default: bool,
}

impl AvroEncoder<'_> {
    fn value(&mut self, id: AvroTypeId, value: &Value) -> Result<(), ValueFault> {
        self.limits.spend(VALUE)?;
        let types = self.types;
        let one = types.get(id);
        let logical = self.logical(one);
        match (&one.kind, value) {
            (AvroKind::Null, Value::Null) => {}
            (AvroKind::Boolean, Value::Bool(value)) => self.out.push(u8::from(*value)),
            (AvroKind::Int | AvroKind::Long, _) => {
                let number = whole(logical, value).ok_or_else(|| unfit(one, value))?;
                if matches!(one.kind, AvroKind::Int) && i32::try_from(number).is_err() {
                    return Err(ValueFault::new(format!("{number} is too large for an int")));
                }
                self.long(number);
            }
            (AvroKind::Float, _) => {
                let number = float(value).ok_or_else(|| unfit(one, value))?;
                self.out.extend((number as f32).to_le_bytes());
            }
            (AvroKind::Double, _) => {
                let number = float(value).ok_or_else(|| unfit(one, value))?;
                self.out.extend(number.to_le_bytes());
            }
            (AvroKind::Bytes, _) => {
                let bytes = bytes(one, logical, None, value)?;
                self.long(bytes.len() as i64);
                self.out.extend(bytes);
            }
            (AvroKind::Fixed(_, size), _) => {
                // A short number may expand to the full size.
                self.limits.spend(*size)?;
                self.out.extend(bytes(one, logical, Some(*size), value)?);
            }
            (AvroKind::String, Value::String(text)) => self.text(text),
            (AvroKind::Enum(_, symbols), Value::String(text)) => {
                let at = symbols.list.iter().position(|symbol| symbol == text);
                let at = at.ok_or_else(|| {
                    ValueFault::new(format!("{} is not a symbol of {}", short(value), one.kind.tag()))
                })?;
                self.long(at as i64);
            }
            (AvroKind::Union(branches), _) => self.branch(branches, value)?,
            (AvroKind::Array(items), Value::Array(list)) => {
                self.limits.enter()?;
                if !list.is_empty() {
                    self.long(list.len() as i64);
                }
                for (at, each) in list.iter().enumerate() {
                    self.value(*items, each).map_err(|fault| fault.within(&at.to_string()))?;
                }
                self.long(0);
                self.limits.leave();
            }
            (AvroKind::Map(values), Value::Object(map)) => {
                self.limits.enter()?;
                if !map.is_empty() {
                    self.long(map.len() as i64);
                }
                for (name, each) in map {
                    self.text(name);
                    self.value(*values, each).map_err(|fault| fault.within(name))?;
                }
                self.long(0);
                self.limits.leave();
            }
            (AvroKind::Record(_, fields), Value::Object(map)) => {
                self.limits.enter()?;
                self.record(fields, map)?;
                self.limits.leave();
            }
            _ => return Err(unfit(one, value)),
        }
        Ok(())
    }

    fn record(&mut self, fields: &[AvroField], map: &Map<String, Value>) -> Result<(), ValueFault> {
        let mut given = 0;
        for field in fields {
            let value = map.get(&field.name);
            given += usize::from(value.is_some());
            let before = self.is_default;
            self.is_default |= value.is_none();
            let value = value.or(field.default.as_ref()).ok_or_else(|| {
                ValueFault::new("the field is missing and has no default").within(&field.name)
            })?;
            self.value(field.of, value).map_err(|fault| fault.within(&field.name))?;
            self.is_default = before;
        }
        if given == map.len() {
            return Ok(());
        }
        let known: HashSet<&str> = fields.iter().map(|field| field.name.as_str()).collect();
        let strange = map.keys().find(|name| !known.contains(name.as_str()));
        Err(ValueFault::new(format!("the schema has no field {:?}", strange.map_or("", String::as_str))))
    }

    /// Encodes a union's value. The branch is the first of:
    ///
    /// 1. the named branch, if that branch is always named;
    /// 2. the only branch with the value's shape;
    /// 3. the named branch;
    /// 4. the first branch that accepts the value.
    fn branch(&mut self, branches: &[AvroTypeId], value: &Value) -> Result<(), ValueFault> {
        self.limits.enter()?;
        let written = self.choose(branches, value);
        self.limits.leave();
        written
    }

    fn choose(&mut self, branches: &[AvroTypeId], value: &Value) -> Result<(), ValueFault> {
        self.limits.spend(branches.len())?;
        let start = self.out.len();
        let tagged = shape::named(self.types, branches, value);
        let is_sure = |at| match self.form {
            _ if self.is_default => false,
            JsonForm::Readable | JsonForm::Typed => shape::is_named(self.types, branches, at),
            JsonForm::Standard => true,
        };
        if let Some((at, tag, inner)) = tagged.filter(|(at, ..)| is_sure(*at)) {
            let written = self.of_branch(branches, at, inner).map_err(|fault| fault.within(tag));
            if written.is_ok() || self.form == JsonForm::Standard {
                return written;
            }
            // Hand-written input may omit the branch name.
            self.out.truncate(start);
        }
        let only = shape::only(self.types, branches, JsonShape::of(value));
        let mut fault = None;
        if let Some(at) = only.and_then(|only| branches.iter().position(|branch| *branch == only)) {
            match self.of_branch(branches, at, value) {
                Ok(()) => return Ok(()),
                Err(error) => fault = Some(error),
            }
            self.out.truncate(start);
        }
        if let Some((at, tag, inner)) = tagged {
            return self.of_branch(branches, at, inner).map_err(|fault| fault.within(tag));
        }
        for at in 0..branches.len() {
            if self.of_branch(branches, at, value).is_ok() {
                return Ok(());
            }
            self.out.truncate(start);
        }
        Err(fault.unwrap_or_else(|| {
            let tags: Vec<String> =
                branches.iter().take(20).map(|branch| self.types.get(*branch).kind.tag()).collect();
            ValueFault::new(format!(
                "{} matches none of the union's types: {}",
                short(value),
                tags.join(", ")
            ))
        }))
    }

    fn of_branch(&mut self, branches: &[AvroTypeId], at: usize, value: &Value) -> Result<(), ValueFault> {
        let branch =
            *branches.get(at).ok_or_else(|| ValueFault::new(format!("the union has no branch {at}")))?;
        self.long(at as i64);
        // A failed attempt returns without restoring these.
        let (depth, is_default) = (*self.limits.depth(), self.is_default);
        let written = self.value(branch, value);
        *self.limits.depth() = depth;
        self.is_default = is_default;
        written
    }

    /// Returns the logical type, if this JSON form uses logical types.
    fn logical(&self, one: &AvroType) -> Option<Logical> {
        one.logical.filter(|_| self.form == JsonForm::Readable && !self.is_default)
    }

    fn text(&mut self, text: &str) {
        self.long(text.len() as i64);
        self.out.extend(text.as_bytes());
    }

    fn long(&mut self, number: i64) {
        let mut rest = ((number << 1) ^ (number >> 63)) as u64;
        while rest >= 0x80 {
            self.out.push(rest as u8 | 0x80);
            rest >>= 7;
        }
        self.out.push(rest as u8);
    }
}

fn whole(logical: Option<Logical>, value: &Value) -> Option<i64> {
    let (Some(logical), Value::String(text)) = (logical, value) else {
        return value.as_i64();
    };
    let moment = match logical {
        Logical::Date => moment::read_date(text),
        Logical::Time(unit) => moment::read_time(text, unit),
        Logical::Timestamp(unit) => moment::read_timestamp(text, unit),
        Logical::LocalTimestamp(unit) => moment::read_local(text, unit),
        _ => None,
    };
    moment.or_else(|| text.parse().ok())
}

fn float(value: &Value) -> Option<f64> {
    match value.as_str() {
        Some("NaN") => Some(f64::NAN),
        Some("Infinity") => Some(f64::INFINITY),
        Some("-Infinity") => Some(f64::NEG_INFINITY),
        _ => value.as_f64(),
    }
}

fn bytes(
    one: &AvroType,
    logical: Option<Logical>,
    size: Option<usize>,
    value: &Value,
) -> Result<Vec<u8>, ValueFault> {
    let bytes = match (logical, value) {
        (Some(Logical::Decimal { precision, scale }), Value::String(text)) => {
            decimal::read(text, precision, scale, size).map_err(ValueFault::new)?
        }
        (Some(Logical::Decimal { precision, scale }), Value::Number(number)) => {
            decimal::read(&plain(number), precision, scale, size).map_err(ValueFault::new)?
        }
        (Some(Logical::Uuid), Value::String(text)) => {
            hex(&text.replace('-', "")).ok_or_else(|| unfit(one, value))?
        }
        (Some(Logical::Duration), Value::Object(map)) => {
            let part = |name: &str| map.get(name)?.as_u64().and_then(|part| u32::try_from(part).ok());
            let parts = part("months").zip(part("days")).zip(part("millis"));
            let ((months, days), millis) = parts.ok_or_else(|| unfit(one, value))?;
            [months, days, millis].map(u32::to_le_bytes).concat()
        }
        (_, Value::String(text)) => {
            let bytes: Result<Vec<u8>, _> = text.chars().map(u8::try_from).collect();
            bytes.map_err(|_| {
                ValueFault::new(format!(
                    "{} has characters above U+00FF; each character must represent one byte",
                    short(value)
                ))
            })?
        }
        _ => return Err(unfit(one, value)),
    };
    match size.filter(|size| *size != bytes.len()) {
        Some(size) => Err(ValueFault::new(format!(
            "{} has {} bytes, but the type requires {size}",
            short(value),
            bytes.len()
        ))),
        None => Ok(bytes),
    }
}

/// Formats a number in decimal notation: without the exponent that JSON uses for 0.000001, and without a trailing
/// point. Large numbers are unchanged, because they may have lost precision.
fn plain(number: &Number) -> String {
    match number.as_f64().filter(|float| number.is_f64() && float.abs() < 1e15) {
        Some(float) => float.to_string(),
        None => number.to_string(),
    }
}

/// Decodes hexadecimal digits.
pub(super) fn hex(digits: &str) -> Option<Vec<u8>> {
    let digits: Option<Vec<u8>> = digits.chars().map(|digit| digit.to_digit(16)?.try_into().ok()).collect();
    let digits = digits.filter(|digits| digits.len() % 2 == 0)?;
    Some(digits.chunks(2).map(|pair| pair.iter().fold(0, |byte, digit| byte << 4 | digit)).collect())
}

fn unfit(one: &AvroType, value: &Value) -> ValueFault {
    let logical = one.properties.get("logicalType").filter(|_| one.logical.is_some()).and_then(Value::as_str);
    ValueFault::new(format!(
        "{} is not a valid {}",
        short(value),
        logical.map_or_else(|| one.kind.tag(), str::to_owned)
    ))
}
