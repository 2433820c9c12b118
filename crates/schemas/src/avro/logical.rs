//! Recognizes the logical type in the properties of a type.

use serde_json::{Map, Value};

use super::types::{AvroKind, Logical, TimeUnit};

impl Logical {
    /// Returns the logical type that a type's properties name, if it is valid for this type.
    pub(super) fn of(kind: &AvroKind, properties: &Map<String, Value>) -> Option<Logical> {
        let logical = match (properties.get("logicalType")?.as_str()?, kind) {
            ("decimal", AvroKind::Bytes | AvroKind::Fixed(..)) => return decimal(kind, properties),
            ("big-decimal", AvroKind::Bytes) => Logical::BigDecimal,
            ("uuid", AvroKind::String | AvroKind::Fixed(_, 16)) => Logical::Uuid,
            ("date", AvroKind::Int) => Logical::Date,
            ("time-millis", AvroKind::Int) => Logical::Time(TimeUnit::Millis),
            ("time-micros", AvroKind::Long) => Logical::Time(TimeUnit::Micros),
            ("timestamp-millis", AvroKind::Long) => Logical::Timestamp(TimeUnit::Millis),
            ("timestamp-micros", AvroKind::Long) => Logical::Timestamp(TimeUnit::Micros),
            ("timestamp-nanos", AvroKind::Long) => Logical::Timestamp(TimeUnit::Nanos),
            ("local-timestamp-millis", AvroKind::Long) => Logical::LocalTimestamp(TimeUnit::Millis),
            ("local-timestamp-micros", AvroKind::Long) => Logical::LocalTimestamp(TimeUnit::Micros),
            ("local-timestamp-nanos", AvroKind::Long) => Logical::LocalTimestamp(TimeUnit::Nanos),
            ("duration", AvroKind::Fixed(_, 12)) => Logical::Duration,
            _ => return None,
        };
        Some(logical)
    }
}

fn decimal(kind: &AvroKind, properties: &Map<String, Value>) -> Option<Logical> {
    let whole =
        |name: &str| properties.get(name).map(|value| value.as_i64().and_then(|it| i32::try_from(it).ok()));
    let precision = u32::try_from(whole("precision")??).ok()?;
    let scale = match whole("scale") {
        Some(scale) => u32::try_from(scale?).ok()?,
        None => 0,
    };
    let most = match kind {
        // The number of digits that fit in this many bytes, less the sign bit.
        AvroKind::Fixed(_, size) => (2f64.log10() * (8.0 * *size as f64 - 1.0)).floor(),
        _ => f64::from(i32::MAX),
    };
    let fits = precision > 0 && f64::from(precision) <= most && scale <= precision;
    fits.then_some(Logical::Decimal { precision, scale })
}
