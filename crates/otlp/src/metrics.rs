//! Maps each metric family to an OpenTelemetry instrument, whose values are read from the exposition at export time.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use chronik_base::sync::Mutex;
use chronik_metrics::{Family, MetricType, Section};
use opentelemetry::KeyValue;
use opentelemetry::metrics::{AsyncInstrument, Meter, MeterProvider};
use opentelemetry_otlp::{ExporterBuildError, MetricExporter, WithExportConfig, WithHttpConfig};
use opentelemetry_sdk::Resource;
use opentelemetry_sdk::metrics::{Instrument, PeriodicReader, SdkMeterProvider, Stream};

use crate::client::CollectorClient;
use crate::endpoints::CollectorEndpoint;
use crate::reading::{ParsedSample, read};

/// One exposition serves all instruments that are read within this time: 1 s.
const PAGE_AGE_MAX: Duration = Duration::from_secs(1);

/// The samples of one exposition, by metric name.
type SamplesByName = Arc<HashMap<String, Vec<ParsedSample>>>;

/// Caches the most recent exposition.
struct SampleCache {
    source: Box<dyn Fn() -> String + Send + Sync>,
    last: Mutex<Option<(Instant, SamplesByName)>>,
}

impl SampleCache {
    fn now(&self) -> SamplesByName {
        let mut last = self.last.lock();
        match &*last {
            Some((at, page)) if at.elapsed() < PAGE_AGE_MAX => page.clone(),
            _ => {
                let page = Arc::new(read(&(self.source)()));
                *last = Some((Instant::now(), page.clone()));
                page
            }
        }
    }

    /// Reports all samples with this name to the library.
    fn observe(&self, name: &str, observer: &dyn AsyncInstrument<f64>) {
        for reading in self.now().get(name).into_iter().flatten() {
            let labels =
                reading.labels.iter().map(|(label, value)| KeyValue::new(label.clone(), value.clone()));
            observer.observe(reading.value, &labels.collect::<Vec<_>>());
        }
    }
}

/// Starts exporting all `sections` every `interval`.
pub(crate) fn start(
    client: CollectorClient,
    endpoint: Option<CollectorEndpoint>,
    resource: Resource,
    interval: Duration,
    sections: &[Section],
    cardinality_limits: Vec<(&'static str, usize)>,
    source: Box<dyn Fn() -> String + Send + Sync>,
) -> Result<SdkMeterProvider, ExporterBuildError> {
    let mut provider =
        SdkMeterProvider::builder().with_resource(resource).with_view(move |instrument: &Instrument| {
            let (_, limit) = cardinality_limits.iter().find(|(name, _)| *name == instrument.name())?;
            Stream::builder().with_cardinality_limit(*limit).build().ok()
        });
    if let Some(endpoint) = endpoint {
        let exporter = MetricExporter::builder()
            .with_http()
            .with_http_client(client)
            .with_endpoint(endpoint.url)
            .build()?;
        provider = provider.with_reader(PeriodicReader::builder(exporter).with_interval(interval).build());
    }
    let provider = provider.build();
    let meter = provider.meter("chronik");
    let pages = Arc::new(SampleCache { source, last: Mutex::new(None) });
    for family in sections.iter().flat_map(|section| section.families) {
        register(&meter, family, &pages);
    }
    Ok(provider)
}

/// Registers a family. A histogram exports only its count and sum, because the library cannot accept pre-aggregated
/// buckets.
fn register(meter: &Meter, family: &'static Family, pages: &Arc<SampleCache>) {
    let add = |is_counter: bool, name: String, line: String| {
        let pages = pages.clone();
        if is_counter {
            let builder = meter.f64_observable_counter(name).with_description(family.help);
            builder.with_callback(move |observer| pages.observe(&line, observer)).build();
        } else {
            let builder = meter.f64_observable_gauge(name).with_description(family.help);
            builder.with_callback(move |observer| pages.observe(&line, observer)).build();
        }
    };
    match family.kind {
        MetricType::Gauge => add(false, family.name.to_owned(), family.line_name()),
        MetricType::Counter => add(true, family.name.to_owned(), family.line_name()),
        MetricType::Histogram => {
            for part in ["count", "sum"] {
                let name = format!("{}_{part}", family.name);
                add(true, name.clone(), name);
            }
        }
    }
}
