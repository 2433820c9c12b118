//! Metric family declarations.

/// The metric type of a family.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MetricType {
    /// Increases monotonically while the process runs.
    Counter,
    /// A current value.
    Gauge,
    /// Durations, counted in buckets.
    Histogram,
}

impl MetricType {
    /// Returns the type name, which both text formats share.
    pub fn word(self) -> &'static str {
        match self {
            MetricType::Counter => "counter",
            MetricType::Gauge => "gauge",
            MetricType::Histogram => "histogram",
        }
    }
}

/// Metrics that share a name and differ in their label values.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Family {
    /// The name: `chronik_`, then the subject, with the unit (`seconds`, `bytes`) as the last word. A counter's name
    /// omits the `_total` suffix of its samples.
    pub name: &'static str,
    /// The metric type.
    pub kind: MetricType,
    /// The help text: one sentence without a full stop.
    pub help: &'static str,
    /// The label names.
    pub labels: &'static [&'static str],
    /// The name in earlier releases, under which the family is exported as well.
    pub deprecated_name: Option<&'static str>,
}

impl Family {
    /// Declares a counter family.
    pub const fn counter(name: &'static str, help: &'static str, labels: &'static [&'static str]) -> Self {
        Self { name, kind: MetricType::Counter, help, labels, deprecated_name: None }
    }

    /// Declares a gauge family.
    pub const fn gauge(name: &'static str, help: &'static str, labels: &'static [&'static str]) -> Self {
        Self { name, kind: MetricType::Gauge, help, labels, deprecated_name: None }
    }

    /// Declares a histogram family.
    pub const fn histogram(name: &'static str, help: &'static str, labels: &'static [&'static str]) -> Self {
        Self { name, kind: MetricType::Histogram, help, labels, deprecated_name: None }
    }

    /// Keeps exporting a renamed family under its released name.
    #[must_use]
    pub const fn formerly(self, name: &'static str) -> Self {
        Self { deprecated_name: Some(name), ..self }
    }

    /// Returns this family under its deprecated name, if it has one.
    pub fn deprecated(&self) -> Option<Self> {
        Some(Self { name: self.deprecated_name?, deprecated_name: None, ..*self })
    }

    /// Returns the unit, if the name ends with one.
    pub fn unit(&self) -> Option<&'static str> {
        let word = self.name.rsplit('_').next()?;
        ["seconds", "bytes"].into_iter().find(|unit| *unit == word)
    }

    /// Returns the sample name, as used in queries.
    pub fn line_name(&self) -> String {
        match self.kind {
            MetricType::Counter => format!("{}_total", self.name),
            MetricType::Gauge | MetricType::Histogram => self.name.to_owned(),
        }
    }
}
