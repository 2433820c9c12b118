//! Converts the config values that people type, such as `7d` or `1GiB`, to Kafka's plain numbers, and back.

use chronik_base::units;

use crate::error::ConfigError;
use crate::group::group_setting;
use crate::node;
use crate::setting::{Unit, ValueType};
use crate::topic::topic_setting;
use crate::value::normalized;

/// A config value as it was understood.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TypedValue {
    /// The value in the form of Kafka's protocol.
    pub value: String,
    /// Why the value may not be what the user meant. Callers must show it.
    pub warning: Option<String>,
}

/// Converts the value of a topic, broker or group config. Plain numbers and text are left for the broker to
/// validate, because other brokers have other configs and limits.
///
/// # Errors
/// The config takes a number and `text` is none, or a retention time has the ambiguous unit `M`.
pub fn typed_value(name: &str, text: &str) -> Result<TypedValue, ConfigError> {
    let Some((kind, unit)) = number_type(name).filter(|_| text.trim().parse::<i64>().is_err()) else {
        return Ok(TypedValue { value: text.to_owned(), warning: None });
    };
    let invalid = |problem: String| ConfigError::topic(name, text, &problem);
    let warning = check_minutes(name, unit, text).map_err(invalid)?;
    let is_unlimited =
        ["unlimited", "forever", "infinite"].iter().any(|word| text.trim().eq_ignore_ascii_case(word));
    let text = if is_unlimited && has_unlimited_retention(name) { "-1" } else { text };
    Ok(TypedValue { value: normalized(kind, unit, text).map_err(invalid)?, warning })
}

/// Formats a duration or a size in the largest unit that keeps it exact: `180 days`, `1 GiB` or `unlimited`.
/// [`typed_value`] reads the result back. Returns `None` for other values.
pub fn readable_value(name: &str, value: &str) -> Option<String> {
    const TIMES: [(u64, &str); 4] =
        [(86_400_000, "day"), (3_600_000, "hour"), (60_000, "minute"), (1_000, "second")];
    const SIZES: [(u64, &str); 4] = [(1 << 40, "TiB"), (1 << 30, "GiB"), (1 << 20, "MiB"), (1 << 10, "KiB")];
    let (_, unit) = number_type(name)?;
    let number: i64 = value.trim().parse().ok()?;
    if number == -1 && has_unlimited_retention(name) {
        return Some("unlimited".to_owned());
    }
    let (amount, larger, smallest) = match unit {
        Unit::Bytes => (number, SIZES, "byte"),
        _ => (number.checked_mul(unit.millis()?)?, TIMES, "ms"),
    };
    let amount = u64::try_from(amount).ok().filter(|_| (1..i64::MAX).contains(&amount))?;
    let (size, word) =
        larger.into_iter().find(|(size, _)| amount.is_multiple_of(*size)).unwrap_or((1, smallest));
    let is_plural = amount != size && !word.ends_with(['B', 's']);
    Some(format!("{} {word}{}", amount / size, if is_plural { "s" } else { "" }))
}

/// Checks a duration for the unit `M`, which means minutes here, but months in search and many other tools. Returns a
/// warning, or an error if the mistake would delete data.
pub(crate) fn check_minutes(name: &str, unit: Unit, text: &str) -> Result<Option<String>, String> {
    let Some(number) = units::ambiguous_minutes(text).filter(|_| unit.millis().is_some()) else {
        return Ok(None);
    };
    let remedy = format!("write {number}mo for months, or {number}min for minutes");
    if is_retention(name) {
        return Err(format!("The unit M is ambiguous: {remedy}"));
    }
    Ok(Some(format!("{name} = {} is read as minutes: {remedy}", text.trim())))
}

/// Returns whether data is deleted once the setting's time has passed.
fn is_retention(name: &str) -> bool {
    name.rsplit('.').nth(1) == Some("retention")
}

/// Returns whether -1 stands for no limit.
fn has_unlimited_retention(name: &str) -> bool {
    is_retention(name)
        && name.trim_start_matches("log.").trim_start_matches("local.").starts_with("retention.")
}

/// Returns the type and unit of a config that takes a number. For another broker's duration, the name decides.
fn number_type(name: &str) -> Option<(ValueType, Unit)> {
    let (kind, unit) = topic_setting(name)
        .map(|setting| (setting.kind, setting.unit))
        .or_else(|| group_setting(name).map(|setting| (setting.kind, setting.unit)))
        .or_else(|| node::setting(name).map(|setting| (setting.kind, setting.unit)))
        .or_else(|| name.ends_with(".ms").then_some((ValueType::long_from(i64::MIN), Unit::Millis)))?;
    let is_integer = matches!(kind, ValueType::Short { .. } | ValueType::Int { .. } | ValueType::Long { .. });
    is_integer.then_some((kind, unit))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Settings, Value};

    #[test]
    fn values_are_converted_and_stated() {
        for (name, text, value, readable) in [
            ("retention.ms", "6mo", "15552000000", Some("180 days")),
            ("retention.ms", "1y", "31536000000", Some("365 days")),
            ("retention.ms", "1000 years", "31536000000000", Some("365000 days")),
            ("retention.ms", "6m", "360000", Some("6 minutes")),
            ("retention.ms", "7", "7", Some("7 ms")),
            ("retention.ms", "Forever", "-1", Some("unlimited")),
            ("retention.bytes", "6M", "6291456", Some("6 MiB")),
            ("log.retention.hours", "1d", "24", Some("1 day")),
            ("share.record.lock.duration.ms", "45s", "45000", Some("45 seconds")),
            ("other.vendor.ms", "1h", "3600000", Some("1 hour")),
            ("local.retention.ms", "-2", "-2", None),
            ("min.insync.replicas", "2", "2", None),
            ("cleanup.policy", "compact", "compact", None),
        ] {
            let typed = typed_value(name, text).unwrap();
            assert_eq!((typed.value.as_str(), typed.warning), (value, None), "{name}={text}");
            assert_eq!(readable_value(name, value).as_deref(), readable, "{name}={text}");
            assert_eq!(typed_value(name, readable.unwrap_or(value)).unwrap().value, value);
        }
    }

    #[test]
    fn a_capital_m_is_rejected_in_retention() {
        let remedy = "write 6mo for months, or 6min for minutes";
        for name in ["retention.ms", "local.retention.ms", "delete.retention.ms", "log.retention.hours"] {
            assert!(typed_value(name, " 6 M").unwrap_err().to_string().contains(remedy), "{name}");
        }
        for name in ["log.retention.ms", "log.retention.minutes", "offsets.retention.minutes"] {
            assert!(
                Settings::from_pairs(&[(name, "6M")]).unwrap_err().to_string().contains(remedy),
                "{name}"
            );
        }
    }

    #[test]
    fn a_capital_m_means_minutes_with_a_warning_elsewhere() {
        let typed = typed_value("segment.ms", "6M").unwrap();
        assert_eq!(typed.value, "360000");
        assert!(typed.warning.unwrap().starts_with("segment.ms = 6M is read as minutes"));
        let name = "log.retention.check.interval.ms";
        let settings = Settings::from_pairs(&[(name, "6M")]).unwrap();
        assert_eq!(settings.get(name), Some(&Value::Int(360_000)));
        assert!(settings.warnings().concat().contains("is read as minutes"));
    }
}
