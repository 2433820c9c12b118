//! Avro logical types.

use serde_json::{Map, Value};

use super::types::Kind;

/// A logical type that is valid for its underlying type. Invalid ones are ignored, as the specification requires.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Logical {
    Decimal { precision: u32, scale: u32 },
    BigDecimal,
    Uuid,
    Date,
    Time(Unit),
    Timestamp(Unit),
    LocalTimestamp(Unit),
    Duration,
}

/// The unit of a time value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Unit {
    Millis,
    Micros,
    Nanos,
}

impl Logical {
    /// Returns the logical type that a type's properties name, if it is valid for this type.
    pub(super) fn of(kind: &Kind, properties: &Map<String, Value>) -> Option<Logical> {
        let logical = match (properties.get("logicalType")?.as_str()?, kind) {
            ("decimal", Kind::Bytes | Kind::Fixed(..)) => return decimal(kind, properties),
            ("big-decimal", Kind::Bytes) => Logical::BigDecimal,
            ("uuid", Kind::String | Kind::Fixed(_, 16)) => Logical::Uuid,
            ("date", Kind::Int) => Logical::Date,
            ("time-millis", Kind::Int) => Logical::Time(Unit::Millis),
            ("time-micros", Kind::Long) => Logical::Time(Unit::Micros),
            ("timestamp-millis", Kind::Long) => Logical::Timestamp(Unit::Millis),
            ("timestamp-micros", Kind::Long) => Logical::Timestamp(Unit::Micros),
            ("timestamp-nanos", Kind::Long) => Logical::Timestamp(Unit::Nanos),
            ("local-timestamp-millis", Kind::Long) => Logical::LocalTimestamp(Unit::Millis),
            ("local-timestamp-micros", Kind::Long) => Logical::LocalTimestamp(Unit::Micros),
            ("local-timestamp-nanos", Kind::Long) => Logical::LocalTimestamp(Unit::Nanos),
            ("duration", Kind::Fixed(_, 12)) => Logical::Duration,
            _ => return None,
        };
        Some(logical)
    }
}

fn decimal(kind: &Kind, properties: &Map<String, Value>) -> Option<Logical> {
    let whole =
        |name: &str| properties.get(name).map(|value| value.as_i64().and_then(|it| i32::try_from(it).ok()));
    let precision = u32::try_from(whole("precision")??).ok()?;
    let scale = match whole("scale") {
        Some(scale) => u32::try_from(scale?).ok()?,
        None => 0,
    };
    let most = match kind {
        // The number of digits that fit in this many bytes, less the sign bit.
        Kind::Fixed(_, size) => (2f64.log10() * (8.0 * *size as f64 - 1.0)).floor(),
        _ => f64::from(i32::MAX),
    };
    let fits = precision > 0 && f64::from(precision) <= most && scale <= precision;
    fits.then_some(Logical::Decimal { precision, scale })
}
