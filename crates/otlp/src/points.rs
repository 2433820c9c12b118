//! Converts an exposition to OTLP data points. OpenTelemetry's SDK is not used, because it cannot accept histograms that
//! are already aggregated, and merges series beyond a limit.

use std::collections::HashMap;
use std::time::{SystemTime, UNIX_EPOCH};

use chronik_metrics::{Family, MetricType};
use opentelemetry_proto::tonic::common::v1::{AnyValue, KeyValue, any_value};
use opentelemetry_proto::tonic::metrics::v1::metric::Data;
use opentelemetry_proto::tonic::metrics::v1::{
    AggregationTemporality, Gauge, Histogram, HistogramDataPoint, Metric, NumberDataPoint, Sum,
    number_data_point,
};

use crate::reading::{ParsedSample, read};

/// A family with more series becomes several messages, so that it can span requests.
const POINTS_PER_METRIC: usize = 500;

const CUMULATIVE: i32 = AggregationTemporality::Cumulative as i32;

/// The samples of one exposition, and the period that they cover.
pub(crate) struct ExpositionPoints {
    samples: HashMap<String, Vec<ParsedSample>>,
    start_ns: u64,
    now_ns: u64,
}

impl ExpositionPoints {
    pub(crate) fn new(page: &str, start: SystemTime, now: SystemTime) -> Self {
        let ns = |time: SystemTime| time.duration_since(UNIX_EPOCH).unwrap_or_default().as_nanos() as u64;
        Self { samples: read(page), start_ns: ns(start), now_ns: ns(now) }
    }

    /// Returns all series of a family.
    pub(crate) fn metrics(&self, family: &Family) -> Vec<Metric> {
        let Family { name, help, .. } = *family;
        let gauge = |data_points| Data::Gauge(Gauge { data_points });
        let sum = |data_points| {
            Data::Sum(Sum { data_points, aggregation_temporality: CUMULATIVE, is_monotonic: true })
        };
        let histogram =
            |data_points| Data::Histogram(Histogram { data_points, aggregation_temporality: CUMULATIVE });
        match family.kind {
            MetricType::Gauge => split(name, help, &self.numbers(name), gauge),
            MetricType::Counter => split(name, help, &self.numbers(&family.line_name()), sum),
            MetricType::Histogram => {
                let mut metrics = split(name, help, &self.histograms(name), histogram);
                // These two counters are released names.
                for part in [format!("{name}_count"), format!("{name}_sum")] {
                    metrics.extend(split(&part, help, &self.numbers(&part), sum));
                }
                metrics
            }
        }
    }

    fn named(&self, name: &str) -> &[ParsedSample] {
        self.samples.get(name).map(Vec::as_slice).unwrap_or_default()
    }

    fn numbers(&self, name: &str) -> Vec<NumberDataPoint> {
        let point = |sample: &ParsedSample| NumberDataPoint {
            attributes: attributes(sample),
            start_time_unix_nano: self.start_ns,
            time_unix_nano: self.now_ns,
            value: Some(number_data_point::Value::AsDouble(sample.value)),
            ..Default::default()
        };
        self.named(name).iter().map(point).collect()
    }

    /// OpenMetrics keeps the samples of a series together, with ascending buckets that end at infinity.
    fn histograms(&self, name: &str) -> Vec<HistogramDataPoint> {
        let series = self.named(&format!("{name}_bucket")).split_inclusive(|bucket| bound(bucket).is_none());
        series
            .zip(self.named(&format!("{name}_sum")))
            .map(|(buckets, sum)| self.histogram(buckets, sum))
            .collect()
    }

    fn histogram(&self, buckets: &[ParsedSample], sum: &ParsedSample) -> HistogramDataPoint {
        let mut point = HistogramDataPoint {
            attributes: attributes(sum),
            start_time_unix_nano: self.start_ns,
            time_unix_nano: self.now_ns,
            sum: Some(sum.value),
            explicit_bounds: buckets.iter().filter_map(bound).collect(),
            ..Default::default()
        };
        // A bucket of OpenMetrics includes the lower ones, and one of OTLP does not.
        for bucket in buckets {
            let own = (bucket.value as u64).saturating_sub(point.count);
            point.bucket_counts.push(own);
            point.count += own;
        }
        point
    }
}

/// Returns a bucket's upper bound, if it is finite.
fn bound(bucket: &ParsedSample) -> Option<f64> {
    let (_, text) = bucket.labels.iter().find(|(label, _)| label == "le")?;
    text.parse::<f64>().ok().filter(|bound| bound.is_finite())
}

fn attributes(sample: &ParsedSample) -> Vec<KeyValue> {
    let attribute = |(key, value)| KeyValue {
        key,
        value: Some(AnyValue { value: Some(any_value::Value::StringValue(value)) }),
        ..Default::default()
    };
    sample.labels.iter().cloned().map(attribute).collect()
}

fn split<P: Clone>(name: &str, help: &str, points: &[P], data: impl Fn(Vec<P>) -> Data) -> Vec<Metric> {
    let metric = |points: &[P]| Metric {
        name: name.to_owned(),
        description: help.to_owned(),
        data: Some(data(points.to_vec())),
        ..Default::default()
    };
    points.chunks(POINTS_PER_METRIC).map(metric).collect()
}
