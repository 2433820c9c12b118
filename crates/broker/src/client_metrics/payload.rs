//! Reads the gauges and sums of a pushed payload, an OTLP `MetricsData` message in Protobuf encoding.
//!
//! It is read in place instead of being decoded into structs, which could take a hundred times the size of the payload.

use std::collections::BTreeMap;

use chronik_context::metric_families::CLIENT_GAUGE;

/// The maximum number of attributes of a series, including those of its resource.
const ATTRIBUTES_MAX: usize = 16;

/// The maximum bytes in the name and the attributes of a series.
const SERIES_BYTES_MAX: usize = 1024;

/// The field numbers of OpenTelemetry's `metrics.proto` and `common.proto`.
mod number {
    pub(super) const RESOURCE_METRICS: u64 = 1;
    pub(super) const RESOURCE: u64 = 1;
    pub(super) const RESOURCE_ATTRIBUTES: u64 = 1;
    pub(super) const SCOPE_METRICS: u64 = 2;
    pub(super) const METRICS: u64 = 2;
    pub(super) const NAME: u64 = 1;
    pub(super) const GAUGE: u64 = 5;
    pub(super) const SUM: u64 = 7;
    pub(super) const DATA_POINTS: u64 = 1;
    pub(super) const TEMPORALITY: u64 = 2;
    pub(super) const IS_MONOTONIC: u64 = 3;
    pub(super) const AS_DOUBLE: u64 = 4;
    pub(super) const AS_INT: u64 = 6;
    pub(super) const POINT_ATTRIBUTES: u64 = 7;
    pub(super) const KEY: u64 = 1;
    pub(super) const VALUE: u64 = 2;
    pub(super) const STRING_VALUE: u64 = 1;
    pub(super) const BOOL_VALUE: u64 = 2;
    pub(super) const INT_VALUE: u64 = 3;
    pub(super) const DOUBLE_VALUE: u64 = 4;
}

/// `AGGREGATION_TEMPORALITY_CUMULATIVE`.
const CUMULATIVE: u64 = 2;

/// The payload is not valid Protobuf.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct MalformedPayload;

/// Identifies a series of one client.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct ClientSeries {
    pub(super) metric: String,
    /// Label names and values, ordered by name.
    pub(super) attributes: Vec<(String, String)>,
    /// True for a cumulative, monotonic sum.
    pub(super) is_counter: bool,
}

/// The values of one push.
#[derive(Debug, Default)]
pub(super) struct PushedValues {
    pub(super) series: BTreeMap<ClientSeries, f64>,
    /// The number of data points that exceeded a limit.
    pub(super) dropped: u64,
}

/// Reads at most `room` data points of the metrics for which `is_requested` is true. Histograms, summaries and values
/// that are not finite are skipped.
pub(super) fn read(
    payload: &[u8],
    is_requested: &dyn Fn(&str) -> bool,
    room: usize,
) -> Result<PushedValues, MalformedPayload> {
    let mut reader = PayloadReader { is_requested, room, values: PushedValues::default() };
    for resource_metrics in messages(payload, number::RESOURCE_METRICS) {
        let resource_metrics = resource_metrics?;
        let resource = last_message(resource_metrics, number::RESOURCE)?;
        let shared = attributes(resource, number::RESOURCE_ATTRIBUTES, Labels::new())?;
        for scope_metrics in messages(resource_metrics, number::SCOPE_METRICS) {
            for metric in messages(scope_metrics?, number::METRICS) {
                reader.metric(metric?, shared.as_ref())?;
            }
        }
    }
    Ok(reader.values)
}

type Labels = BTreeMap<String, String>;

struct PayloadReader<'a> {
    is_requested: &'a dyn Fn(&str) -> bool,
    /// The number of data points that may still be read. Repeated and oversized ones count too, which bounds the work.
    room: usize,
    values: PushedValues,
}

impl PayloadReader<'_> {
    /// Reads a `Metric`. `shared` has the attributes of its resource, or is `None` if they exceed a limit.
    fn metric(&mut self, metric: &[u8], shared: Option<&Labels>) -> Result<(), MalformedPayload> {
        let name = text(last_message(metric, number::NAME)?)?;
        let (gauge, sum) = (last_message(metric, number::GAUGE)?, last_message(metric, number::SUM)?);
        let is_counter = last_number(sum, number::TEMPORALITY)? == Some(CUMULATIVE)
            && last_number(sum, number::IS_MONOTONIC)?.is_some_and(|flag| flag != 0);
        for point in messages(if sum.is_empty() { gauge } else { sum }, number::DATA_POINTS) {
            let point = point?;
            let integer = last_number(point, number::AS_INT)?.map(|bits| bits.cast_signed() as f64);
            let value = last_number(point, number::AS_DOUBLE)?.map(f64::from_bits).or(integer);
            let Some(value) = value.filter(|value| value.is_finite()) else { continue };
            let Some(room) = self.room.checked_sub(1) else {
                self.values.dropped += 1;
                continue;
            };
            self.room = room;
            let labels = match shared.filter(|_| name.len() <= SERIES_BYTES_MAX) {
                Some(_) if !(self.is_requested)(name) => return Ok(()),
                Some(shared) => attributes(point, number::POINT_ATTRIBUTES, shared.clone())?,
                None => None,
            };
            match labels.filter(|labels| name.len() + size(labels) <= SERIES_BYTES_MAX) {
                Some(labels) => {
                    let (metric, attributes) = (name.to_owned(), labels.into_iter().collect());
                    let is_counter = is_counter && value >= 0.0;
                    self.values.series.insert(ClientSeries { metric, attributes, is_counter }, value);
                }
                None => self.values.dropped += 1,
            }
        }
        Ok(())
    }
}

fn size(labels: &Labels) -> usize {
    labels.iter().map(|(name, value)| name.len() + value.len()).sum()
}

/// Adds the `KeyValue` entries in a field of `message` to `labels`. Returns `None` if they exceed a limit. Attributes
/// with empty or composite values are skipped.
fn attributes(message: &[u8], field: u64, mut labels: Labels) -> Result<Option<Labels>, MalformedPayload> {
    for attribute in messages(message, field) {
        let attribute = attribute?;
        if attribute.len() > SERIES_BYTES_MAX {
            return Ok(None);
        }
        let mut value = String::new();
        for field in fields(last_message(attribute, number::VALUE)?) {
            value = match field? {
                (number::STRING_VALUE, FieldContent::Bytes(bytes)) => text(bytes)?.to_owned(),
                (number::BOOL_VALUE, FieldContent::Number(flag)) => (flag != 0).to_string(),
                (number::INT_VALUE, FieldContent::Number(bits)) => bits.cast_signed().to_string(),
                (number::DOUBLE_VALUE, FieldContent::Number(bits)) => f64::from_bits(bits).to_string(),
                _ => continue,
            };
        }
        if !value.is_empty() {
            labels.insert(label_name(text(last_message(attribute, number::KEY)?)?), value);
        }
        if labels.len() > ATTRIBUTES_MAX || size(&labels) > SERIES_BYTES_MAX {
            return Ok(None);
        }
    }
    Ok(Some(labels))
}

/// Converts an attribute's key to a valid label name. A name that is reserved, for example for a label that the broker
/// sets, gets the prefix `exported_`, as in Prometheus.
fn label_name(key: &str) -> String {
    let name = key.replace(|character: char| !character.is_ascii_alphanumeric(), "_");
    let is_free = name.starts_with(|first: char| first.is_ascii_alphabetic())
        && !CLIENT_GAUGE.labels.contains(&name.as_str());
    if is_free { name } else { format!("exported_{name}") }
}

fn text(bytes: &[u8]) -> Result<&str, MalformedPayload> {
    std::str::from_utf8(bytes).map_err(|_| MalformedPayload)
}

/// The content of a Protobuf field.
enum FieldContent<'a> {
    /// A varint, or the bits of a fixed-size number.
    Number(u64),
    /// A string or a message.
    Bytes(&'a [u8]),
}

/// Iterates over the fields of a message, with their numbers. The caller must stop at the first error.
fn fields(mut rest: &[u8]) -> impl Iterator<Item = Result<(u64, FieldContent<'_>), MalformedPayload>> {
    std::iter::from_fn(move || (!rest.is_empty()).then(|| next_field(&mut rest).ok_or(MalformedPayload)))
}

fn next_field<'a>(rest: &mut &'a [u8]) -> Option<(u64, FieldContent<'a>)> {
    let tag = varint(rest)?;
    let content = match tag & 7 {
        0 => FieldContent::Number(varint(rest)?),
        1 => FieldContent::Number(u64::from_le_bytes(rest.split_off(..8)?.try_into().ok()?)),
        2 => {
            let length = usize::try_from(varint(rest)?).ok()?;
            FieldContent::Bytes(rest.split_off(..length)?)
        }
        5 => FieldContent::Number(u32::from_le_bytes(rest.split_off(..4)?.try_into().ok()?).into()),
        _ => return None,
    };
    Some((tag >> 3, content))
}

fn varint(rest: &mut &[u8]) -> Option<u64> {
    let mut value = 0;
    for shift in (0..64).step_by(7) {
        let byte = *rest.split_off_first()?;
        value |= u64::from(byte & 0x7f) << shift;
        if byte < 0x80 {
            return Some(value);
        }
    }
    None
}

/// Iterates over the entries of a repeated message field.
fn messages(message: &[u8], wanted: u64) -> impl Iterator<Item = Result<&[u8], MalformedPayload>> {
    fields(message).filter_map(move |field| match field {
        Ok((number, FieldContent::Bytes(bytes))) if number == wanted => Some(Ok(bytes)),
        other => other.err().map(Err),
    })
}

/// Returns a message or string field, which is empty if absent.
fn last_message(message: &[u8], wanted: u64) -> Result<&[u8], MalformedPayload> {
    messages(message, wanted).try_fold(&[][..], |_, entry| entry)
}

fn last_number(message: &[u8], wanted: u64) -> Result<Option<u64>, MalformedPayload> {
    fields(message).try_fold(None, |last, field| match field? {
        (number, FieldContent::Number(value)) if number == wanted => Ok(Some(value)),
        _ => Ok(last),
    })
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn truncated_and_overlong_fields_are_malformed() {
        for payload in [&[0x0a, 0x05, 0x00][..], &[0x0a], &[0x09, 1, 2], &[0x0b], &[0xff; 11]] {
            assert_eq!(read(payload, &|_| true, 1).unwrap_err(), MalformedPayload, "{payload:?}");
        }
    }

    proptest! {
        #[test]
        fn any_metric_is_read_within_the_limit(metric in prop::collection::vec(0u8..0x40, 0..100)) {
            let nest = |tag: u8, inner: Vec<u8>| [vec![tag, inner.len() as u8], inner].concat();
            if let Ok(values) = read(&nest(0x0a, nest(0x12, nest(0x12, metric))), &|_| true, 1) {
                prop_assert!(values.series.len() <= 1);
            }
        }
    }
}
