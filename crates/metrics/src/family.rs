//! Metric family declarations.

/// The metric type of a family.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// Increases monotonically while the process runs.
    Counter,
    /// A current value.
    Gauge,
    /// Durations, counted in buckets.
    Histogram,
}

impl Kind {
    /// Returns the type name, which both text formats share.
    pub fn word(self) -> &'static str {
        match self {
            Kind::Counter => "counter",
            Kind::Gauge => "gauge",
            Kind::Histogram => "histogram",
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
    pub kind: Kind,
    /// The help text: one sentence without a full stop.
    pub help: &'static str,
    /// The label names.
    pub labels: &'static [&'static str],
}

impl Family {
    /// Declares a counter family.
    pub const fn counter(name: &'static str, help: &'static str, labels: &'static [&'static str]) -> Self {
        Self { name, kind: Kind::Counter, help, labels }
    }

    /// Declares a gauge family.
    pub const fn gauge(name: &'static str, help: &'static str, labels: &'static [&'static str]) -> Self {
        Self { name, kind: Kind::Gauge, help, labels }
    }

    /// Declares a histogram family.
    pub const fn histogram(name: &'static str, help: &'static str, labels: &'static [&'static str]) -> Self {
        Self { name, kind: Kind::Histogram, help, labels }
    }

    /// Returns the unit, if the name ends with one.
    pub fn unit(&self) -> Option<&'static str> {
        let word = self.name.rsplit('_').next()?;
        ["seconds", "bytes"].into_iter().find(|unit| *unit == word)
    }

    /// Returns the sample name, as used in queries.
    pub fn line_name(&self) -> String {
        match self.kind {
            Kind::Counter => format!("{}_total", self.name),
            Kind::Gauge | Kind::Histogram => self.name.to_owned(),
        }
    }
}
