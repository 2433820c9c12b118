//! A small in-memory index that lets the fuzzer run queries without a node.

use chronik_config::SearchSchema;
use chronik_records::{Batch, BatchBuilder, BatchOptions};
use serde_json::Value;
use tantivy::aggregation::agg_req::Aggregations;
use tantivy::aggregation::{AggContextParams, AggregationLimitsGuard, DistributedAggregationCollector};
use tantivy::{Index, Searcher};

use crate::arena::PendingIndexBytes;
use crate::collect::TopHitsCollector;
use crate::content::TypedParts;
use crate::document::{DocumentBuilder, Paths};
use crate::es::Body;
use crate::execute::BUCKETS_MAX;
use crate::fields::{IndexFields, tokenizers};
use crate::query::{Ast, Compiler, HighlightOptions, HighlightTerms, parse};
use crate::shard::HitOrder;

/// The memory limit for one query's aggregations, in bytes.
const AGGREGATION_BYTES: u64 = 16 << 20;

/// An index of a few records. Their timestamps count up from `now`, 1 ms apart.
pub struct Probe {
    fields: IndexFields,
    paths: Paths,
    searcher: Searcher,
    now_ms: i64,
}

impl Probe {
    /// Indexes records with these values.
    ///
    /// # Errors
    /// A message if the records are too large for a batch, or there is no memory for the index.
    pub fn new(now_ms: i64, values: &[&str]) -> Result<Self, String> {
        let fields = IndexFields::new();
        let (schema, mut paths) = (SearchSchema::default(), Paths::default());
        let mut builder = BatchBuilder::new(BatchOptions::default());
        for (number, value) in (0_i64..).zip(values) {
            let key = format!("key-{number}");
            let headers = [(&b"trace"[..], Some(key.as_bytes()))];
            builder
                .append(now_ms + number, Some(key.as_bytes()), Some(value.as_bytes()), &headers)
                .map_err(|error| error.to_string())?;
        }
        let batch = builder.finish().map_err(|error| error.to_string())?;
        let batch = Batch::parse(&batch).map_err(|error| error.to_string())?;
        let records = batch.records(usize::MAX).map_err(|error| error.to_string())?;
        let mut index = Index::create_in_ram(fields.schema.clone());
        index.set_tokenizers(tokenizers());
        let mut searcher = || -> tantivy::Result<Searcher> {
            let mut writer = index.writer_with_num_threads(1, 15 << 20)?;
            let mut documents = DocumentBuilder::new(&fields, &schema, &mut paths);
            for record in records.iter().flatten() {
                documents.add(0, &record, TypedParts::default());
            }
            for document in documents.take(&PendingIndexBytes::default()) {
                writer.add_document(document)?;
            }
            writer.commit()?;
            Ok(index.reader()?.searcher())
        };
        let searcher = searcher().map_err(|error| error.to_string())?;
        Ok(Self { fields, paths, searcher, now_ms })
    }

    /// Returns the number of records that match a query.
    ///
    /// # Errors
    /// The message that a client would get.
    pub fn query(&self, text: &str) -> Result<u64, String> {
        let query = parse(text).map_err(|error| error.to_string())?;
        let wanted = HighlightTerms::of(&query);
        let _ = wanted.fragments(&crate::query::QueryTarget::Any, text, &HighlightOptions::default());
        self.find(&query, None)
    }

    /// Returns the number of records that match a `_search` body. Also computes its aggregations.
    ///
    /// # Errors
    /// The message that a client would get.
    pub fn body(&self, body: &Value) -> Result<u64, String> {
        let body = Body::read(body, self.now_ms).map_err(|error| error.to_string())?;
        let wanted = &body.aggregations.all.request;
        let wanted = (!wanted.is_empty()).then(|| Value::Object(wanted.clone()));
        self.find(&body.query, wanted.as_ref())
    }

    fn find(&self, query: &Ast, aggregations: Option<&Value>) -> Result<u64, String> {
        let compiler = Compiler { fields: &self.fields, paths: &self.paths, now_ms: self.now_ms };
        let query = compiler.compile(query).map_err(|error| error.to_string())?;
        let first = TopHitsCollector { order: HitOrder::Score, limit: 10, after: None };
        let found = match aggregations {
            None => self.searcher.search(&query, &first),
            Some(wanted) => {
                let wanted: Aggregations =
                    serde_json::from_value(wanted.clone()).map_err(|error| error.to_string())?;
                let limits = AggregationLimitsGuard::new(Some(AGGREGATION_BYTES), Some(BUCKETS_MAX));
                let context = AggContextParams::new(limits, tokenizers());
                let collector = DistributedAggregationCollector::from_aggs(wanted, context);
                self.searcher.search(&query, &(first, collector)).map(|(found, _)| found)
            }
        };
        found.map(|found| found.count).map_err(|error| error.to_string())
    }
}
