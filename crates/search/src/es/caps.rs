//! The requests that clients send before they search: field capabilities, mappings and cluster health.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use serde_json::{Map, Value, json};

use super::EsError;
use super::body::of_every_route;
use super::indices::IndicesOptions;
use super::name_pattern::matches;
use super::object::object;
use super::rejection::EsRejection;
use crate::document::{Paths, kinds};
use crate::fields::VALUE_ROOT;
use crate::gather::Search;
use crate::query::QueryTarget;
use crate::time::span;

/// The polling interval while a client waits for a health status.
const LOOK_EVERY: Duration = Duration::from_millis(50);
/// The maximum wait, in milliseconds.
const WAIT_MAX: i64 = 25_000;

/// Fields that every record has, with their types.
const OF_RECORDS: [(&str, &str); 4] =
    [("@timestamp", "date"), ("_partition", "long"), ("_offset", "long"), ("_key", "keyword")];

/// Returns the types of a field's values. A field with both strings and numbers has two.
fn types(bits: u8) -> impl Iterator<Item = &'static str> {
    let all = [
        (kinds::WORD, "keyword"),
        (kinds::TEXT, "text"),
        (kinds::NUMBER, "double"),
        (kinds::DATE, "date"),
        (kinds::BOOL, "boolean"),
    ];
    all.into_iter().filter(move |(kind, _)| bits & kind != 0).map(|(_, name)| name)
}

/// Returns the fields of JSON values, by their names in queries. Names that collide with a record field get the prefix
/// `value.`.
fn of_values(paths: &Paths) -> impl Iterator<Item = (String, u8)> {
    paths.iter().filter_map(|(path, bits)| match path.split_once('.') {
        Some((VALUE_ROOT, name)) if matches!(QueryTarget::of(name), QueryTarget::Json(_)) => {
            Some((name.to_owned(), *bits))
        }
        Some((VALUE_ROOT, name)) => Some((format!("value.{name}"), *bits)),
        _ => None,
    })
}

impl Search {
    /// Handles `_mapping`.
    pub(crate) async fn es_mapping(&self, index: &str, parameters: &Value) -> Result<Value, EsRejection> {
        let choice = object(parameters, "", |url| {
            url.without_effect(&["local", "master_timeout"]);
            of_every_route(url)?;
            IndicesOptions::read(url)
        })?;
        let mut mappings = Map::new();
        for topic in self.topics_of(index, choice)? {
            let paths = self.fields_of(&topic).await.map_err(EsRejection::of_search)?;
            let mut properties: Map<String, Value> =
                OF_RECORDS.iter().map(|(name, kind)| ((*name).to_owned(), json!({"type": kind}))).collect();
            for (name, bits) in of_values(&paths) {
                if let Some(kind) = types(bits).next() {
                    properties.entry(name).or_insert(json!({"type": kind}));
                }
            }
            mappings.insert(topic.name, json!({"mappings": {"properties": properties}}));
        }
        Ok(Value::Object(mappings))
    }

    /// Handles `_field_caps`.
    pub(crate) async fn es_field_caps(
        &self,
        index: &str,
        body: &Value,
        parameters: &Value,
    ) -> Result<Value, EsRejection> {
        let of_body = object(body, "", |body| body.texts("fields"))?;
        let (of_url, choice) = object(parameters, "", |url| {
            of_every_route(url)?;
            url.only("include_unmapped", &["false"], "")?;
            url.without_effect(&["include_empty_fields"]);
            Ok((url.texts("fields")?, IndicesOptions::read(url)?))
        })?;
        let patterns = of_url
            .or(of_body)
            .ok_or_else(|| EsError::new("fields", "is missing: expected field names, or * for all"))?;
        let topics = self.topics_of(index, choice)?;
        // For each field and type, the topics that have it.
        let mut found: BTreeMap<String, BTreeMap<&str, BTreeSet<&str>>> = BTreeMap::new();
        for topic in &topics {
            let paths = self.fields_of(topic).await.map_err(EsRejection::of_search)?;
            let own = OF_RECORDS.iter().map(|(name, kind)| ((*name).to_owned(), vec![*kind]));
            let of_values = of_values(&paths).map(|(name, bits)| (name, types(bits).collect()));
            for (name, kinds) in own.chain(of_values) {
                if patterns.iter().any(|pattern| matches(pattern, &name)) {
                    for kind in kinds {
                        found.entry(name.clone()).or_default().entry(kind).or_default().insert(&topic.name);
                    }
                }
            }
        }
        let fields = found.into_iter().map(|(name, kinds)| {
            let is_one = kinds.len() == 1;
            let kinds = kinds.into_iter().map(|(kind, topics)| {
                let can_count = kind != "text" && !matches!(name.as_str(), "_key" | "_offset");
                let mut capabilities = json!({
                    "type": kind, "metadata_field": false, "searchable": true, "aggregatable": can_count,
                });
                if let Some(entries) = capabilities.as_object_mut().filter(|_| !is_one) {
                    entries.insert("indices".to_owned(), json!(topics));
                }
                (kind.to_owned(), capabilities)
            });
            let kinds: Map<String, Value> = kinds.collect();
            (name, Value::Object(kinds))
        });
        let fields: Map<String, Value> = fields.collect();
        let names: Vec<&str> = topics.iter().map(|topic| topic.name.as_str()).collect();
        Ok(json!({"indices": names, "fields": fields}))
    }

    /// Handles `_cluster/health` for the searchable topics. The status is 408 if the health does not reach the level
    /// that the client waits for.
    pub(crate) async fn es_health(self: &Arc<Self>, parameters: &Value) -> Result<(u16, Value), EsRejection> {
        let (wanted, max_wait) = object(parameters, "", |url| {
            url.without_effect(&["local", "master_timeout"]);
            url.only("level", &["cluster"], "")?;
            of_every_route(url)?;
            let wanted = url.text("wait_for_status")?;
            let wanted = match wanted.as_deref() {
                None | Some("red") => 0,
                Some("yellow") => 1,
                Some("green") => 2,
                Some(other) => {
                    let problem = format!("invalid value {other:?}: expected green, yellow or red");
                    return Err(EsError::new("wait_for_status", problem));
                }
            };
            let timeout = url.text("timeout")?.unwrap_or_else(|| "25s".to_owned());
            let timeout = span(&timeout).ok_or_else(|| {
                EsError::new("timeout", format!("invalid value {timeout:?}: expected a duration such as 5s"))
            })?;
            Ok((wanted, Duration::from_millis(timeout.clamp(0, WAIT_MAX).unsigned_abs())))
        })?;
        let began = Instant::now();
        loop {
            let (status, mut health) = self.health();
            let timed_out = status < wanted && began.elapsed() >= max_wait;
            if status >= wanted || timed_out {
                if let Some(entries) = health.as_object_mut() {
                    entries.insert("timed_out".to_owned(), json!(timed_out));
                }
                return Ok((if timed_out { 408 } else { 200 }, health));
            }
            tokio::time::sleep(LOOK_EVERY).await;
        }
    }

    /// Returns the health: 0 (red) if a partition cannot be searched, 1 (yellow) if not all of this node's indexes are
    /// open, otherwise 2 (green).
    fn health(&self) -> (u8, Value) {
        let topics = self.host.topics();
        let partitions = topics.iter().flat_map(|topic| &topic.replicas);
        let (mut active, mut lost, mut copies) = (0, 0, 0);
        let mut nodes = BTreeSet::from([self.host.node_id()]);
        for replicas in partitions {
            active += usize::from(!replicas.is_empty());
            lost += usize::from(replicas.is_empty());
            copies += replicas.len();
            nodes.extend(replicas);
        }
        let here = self.host.node_id();
        let is_open = |engine: &crate::engine::Engine| {
            let mine =
                topics.iter().filter(|topic| topic.replicas.iter().any(|replicas| replicas.contains(&here)));
            mine.filter(|topic| engine.shared.topic(&topic.id).is_none_or(|known| known.snapshot.is_none()))
                .count()
        };
        let initializing = self.engine.as_deref().map_or(0, is_open);
        let (status, name) = match (lost, initializing) {
            _ if !self.host.is_ready() || lost > 0 => (0, "red"),
            (_, 0) => (2, "green"),
            _ => (1, "yellow"),
        };
        let percent = if active + lost == 0 { 100.0 } else { 100.0 * active as f64 / (active + lost) as f64 };
        let health = json!({
            "cluster_name": "chronik",
            "status": name,
            "timed_out": false,
            "number_of_nodes": nodes.len(),
            "number_of_data_nodes": nodes.len(),
            "active_primary_shards": active,
            "active_shards": copies,
            "relocating_shards": 0,
            "initializing_shards": initializing,
            "unassigned_shards": lost,
            "delayed_unassigned_shards": 0,
            "number_of_pending_tasks": 0,
            "number_of_in_flight_fetch": 0,
            "task_max_waiting_in_queue_millis": 0,
            "active_shards_percent_as_number": percent,
        });
        (status, health)
    }
}
