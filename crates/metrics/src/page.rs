//! Writes metrics as OpenMetrics text, one family at a time.

use std::fmt::{Display, Write};

use prometheus_client::encoding::text::encode_registry;
use prometheus_client::registry::{Metric, Registry, Unit};

use crate::{Family, Histogram, MetricType};

/// An OpenMetrics exposition under construction. Each family may be written once.
#[derive(Debug, Default)]
pub struct MetricsPage {
    text: String,
}

impl MetricsPage {
    /// Creates an empty exposition.
    pub fn new() -> Self {
        Self::default()
    }

    /// Writes a family with a single, unlabelled metric.
    pub fn value(&mut self, family: &Family, value: impl Display) {
        let start = self.text.len();
        self.head(family);
        // Writing to a string can't fail, here and below.
        let _ = writeln!(self.text, "{} {value}", family.line_name());
        self.repeat_under_deprecated_name(family, start);
    }

    /// Writes a family with one metric per entry of `lines`: the label values, in the family's order, and the value. A
    /// family without entries is omitted.
    pub fn lines<const N: usize, S: AsRef<str>>(
        &mut self,
        family: &Family,
        lines: impl IntoIterator<Item = ([S; N], f64)>,
    ) {
        debug_assert_eq!(family.labels.len(), N, "{}", family.name);
        let mut lines = lines.into_iter().peekable();
        if lines.peek().is_none() {
            return;
        }
        let start = self.text.len();
        self.head(family);
        let name = family.line_name();
        for (values, number) in lines {
            self.text.push_str(&name);
            self.labels(family, &values);
            let _ = writeln!(self.text, " {number}");
        }
        self.repeat_under_deprecated_name(family, start);
    }

    /// Like [`MetricsPage::lines`], with further labels for each metric, as names and values. The names must be valid
    /// and distinct, and the family must have labels of its own.
    pub fn lines_with_attributes<'a, const N: usize>(
        &mut self,
        family: &Family,
        lines: impl IntoIterator<Item = ([&'a str; N], &'a [(String, String)], f64)>,
    ) {
        debug_assert!(N > 0 && family.labels.len() == N, "{}", family.name);
        let (start, name) = (self.text.len(), family.line_name());
        for (values, attributes, number) in lines {
            if self.text.len() == start {
                self.head(family);
            }
            self.text.push_str(&name);
            let attributes = attributes.iter().map(|(label, value)| (label.as_str(), value.as_str()));
            for (at, (label, value)) in
                family.labels.iter().copied().zip(values).chain(attributes).enumerate()
            {
                self.text.push(if at == 0 { '{' } else { ',' });
                self.label(label, value);
            }
            let _ = writeln!(self.text, "}} {number}");
        }
    }

    /// Writes a family of histograms, as [`MetricsPage::lines`] does.
    pub fn histograms<'a, const N: usize, S: AsRef<str>>(
        &mut self,
        family: &Family,
        lines: impl IntoIterator<Item = ([S; N], &'a Histogram)>,
    ) {
        debug_assert_eq!(family.labels.len(), N, "{}", family.name);
        let mut lines = lines.into_iter().peekable();
        if lines.peek().is_none() {
            return;
        }
        let start = self.text.len();
        self.head(family);
        for (values, histogram) in lines {
            let mut count = 0;
            for (bound, up_to) in histogram.buckets() {
                let _ = write!(self.text, "{}_bucket{{", family.name);
                for (label, value) in family.labels.iter().zip(&values) {
                    self.label(label, value.as_ref());
                    self.text.push(',');
                }
                let bound = if bound.is_finite() { bound.to_string() } else { "+Inf".to_owned() };
                let _ = writeln!(self.text, "le=\"{bound}\"}} {up_to}");
                count = up_to;
            }
            for (suffix, value) in [("_sum", histogram.sum()), ("_count", count as f64)] {
                let _ = write!(self.text, "{}{suffix}", family.name);
                self.labels(family, &values);
                let _ = writeln!(self.text, " {value}");
            }
        }
        self.repeat_under_deprecated_name(family, start);
    }

    /// Writes a family from `metric`, a handle of the metrics library.
    pub fn metric(&mut self, family: &Family, metric: impl Metric) {
        let mut registry = Registry::default();
        match family.unit() {
            Some(unit) => {
                let stem = family.name.strip_suffix(unit).and_then(|stem| stem.strip_suffix('_'));
                let unit = if unit == "bytes" { Unit::Bytes } else { Unit::Seconds };
                registry.register_with_unit(stem.unwrap_or(family.name), family.help, unit, metric);
            }
            None => registry.register(family.name, family.help, metric),
        }
        let start = self.text.len();
        let _ = encode_registry(&mut self.text, &registry);
        self.repeat_under_deprecated_name(family, start);
    }

    /// Returns the complete text, with its EOF marker.
    pub fn finish(mut self) -> String {
        self.text.push_str("# EOF\n");
        self.text
    }

    /// Copies the samples of `family`, written from byte `start` on, under its deprecated name.
    fn repeat_under_deprecated_name(&mut self, family: &Family, start: usize) {
        let Some(deprecated) = family.deprecated() else { return };
        let written = self.text[start..].to_owned();
        self.head_with_help(&deprecated, &format!("Deprecated: use {}", family.line_name()));
        for rest in written.split('\n').filter_map(|line| line.strip_prefix(family.name)) {
            let _ = writeln!(self.text, "{}{rest}", deprecated.name);
        }
    }

    fn head(&mut self, family: &Family) {
        self.head_with_help(family, family.help);
    }

    fn head_with_help(&mut self, family: &Family, help: &str) {
        let Family { name, kind, .. } = family;
        let _ = writeln!(self.text, "# HELP {name} {help}.\n# TYPE {name} {}", kind.word());
        if let Some(unit) = family.unit() {
            let _ = writeln!(self.text, "# UNIT {name} {unit}");
        }
        debug_assert!(*kind != MetricType::Counter || !name.ends_with("_total"), "{name}");
    }

    fn labels<S: AsRef<str>>(&mut self, family: &Family, values: &[S]) {
        if values.is_empty() {
            return;
        }
        self.text.push('{');
        for (at, (label, value)) in family.labels.iter().zip(values).enumerate() {
            if at > 0 {
                self.text.push(',');
            }
            self.label(label, value.as_ref());
        }
        self.text.push('}');
    }

    /// Writes an escaped label. Group ids, for example, may contain any character.
    fn label(&mut self, label: &str, value: &str) {
        let _ = write!(self.text, "{label}=\"");
        for character in value.chars() {
            match character {
                '\\' => self.text.push_str("\\\\"),
                '"' => self.text.push_str("\\\""),
                '\n' => self.text.push_str("\\n"),
                other => self.text.push(other),
            }
        }
        self.text.push('"');
    }
}

#[cfg(test)]
mod tests {
    use prometheus_client::metrics::counter::Counter;

    use super::*;

    #[test]
    fn a_renamed_family_is_also_exported_under_its_old_name() {
        let mut page = MetricsPage::new();
        page.lines(&Family::counter("new", "N", &["a"]).formerly("old"), [(["new"], 2.0)]);
        assert_eq!(
            page.finish(),
            "# HELP new N.\n# TYPE new counter\nnew_total{a=\"new\"} 2\n\
             # HELP old Deprecated: use new_total.\n# TYPE old counter\nold_total{a=\"new\"} 2\n# EOF\n"
        );
    }

    #[test]
    fn families_are_written_whole() {
        let mut page = MetricsPage::new();
        page.value(&Family::gauge("a", "A", &[]), 3);
        page.lines(&Family::counter("b_bytes", "B", &["who", "what"]), [(["x\"\\\n", "y"], 1.5)]);
        page.lines(&Family::gauge("c", "C", &["who"]), std::iter::empty::<([&str; 1], f64)>());
        assert_eq!(
            page.finish(),
            "# HELP a A.\n# TYPE a gauge\na 3\n# HELP b_bytes B.\n# TYPE b_bytes counter\n# UNIT b_bytes bytes\n\
             b_bytes_total{who=\"x\\\"\\\\\\n\",what=\"y\"} 1.5\n# EOF\n"
        );
    }

    #[test]
    fn handles_of_the_library_look_the_same() {
        let family = Family::counter("d_bytes", "D", &[]);
        let (mut ours, mut theirs) = (MetricsPage::new(), MetricsPage::new());
        let counter: Counter = Counter::default();
        counter.inc_by(7);
        ours.value(&family, 7);
        theirs.metric(&family, counter);
        assert_eq!(ours.finish(), theirs.finish());
    }

    #[test]
    fn histograms_add_up() {
        let histogram = Histogram::default();
        histogram.observe_us(200);
        histogram.observe_us(60_000_000);
        let mut page = MetricsPage::new();
        page.histograms(&Family::histogram("e_seconds", "E", &["api"]), [(["Fetch"], &histogram)]);
        let text = page.finish();
        for line in [
            "e_seconds_bucket{api=\"Fetch\",le=\"0.000128\"} 0",
            "e_seconds_bucket{api=\"Fetch\",le=\"0.000256\"} 1",
            "e_seconds_bucket{api=\"Fetch\",le=\"+Inf\"} 2",
            "e_seconds_sum{api=\"Fetch\"} 60.0002",
            "e_seconds_count{api=\"Fetch\"} 2",
        ] {
            assert!(text.contains(&format!("\n{line}\n")), "{line} in {text}");
        }
    }
}
