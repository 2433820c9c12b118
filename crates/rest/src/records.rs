//! `/v1/topics/{topic}/records`: producing records, and tailing a topic.

use std::collections::BTreeMap;
use std::fmt;
use std::hash::{Hash, Hasher};
use std::sync::Arc;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use bytes::Bytes;
use chronik_access::Operation as Right;
use chronik_http::axum::extract::State;
use chronik_http::axum::http::HeaderMap;
use chronik_http::schemars::JsonSchema;
use chronik_http::{ApiError, Json, Operation, Path, Requester, Routes};
use chronik_records::RecordPart;
use chronik_schema_registry::{SchemaSelector, SubjectSchema};
use chronik_schemas::JsonForm;
use serde::de::{MapAccess, Visitor};
use serde::{Deserialize, Deserializer};
use serde_json::Value;

use crate::client::{authorize_topic, client_of, refusal};
use crate::idempotency::key_of;
use crate::schemas::{
    RequestedSchema, SchemaChoice, SchemaResolver, SubjectStrategy, encode, encode_blocking,
};
use crate::state::{RecordWritten, RecordsWritten, SharedRestState};
use crate::tail;
use crate::write::{NewRecord, RequestSize, bad, bounded_records, write};

/// The maximum body size, which fits as many records as one Kafka produce request.
const BODY_BYTES_MAX: usize = 8 << 20;

/// The records to produce.
#[derive(Deserialize, JsonSchema, Hash)]
#[serde(deny_unknown_fields)]
struct RecordsToWrite {
    #[serde(deserialize_with = "bounded_records")]
    records: Vec<RecordToWrite>,
    /// The schema of all keys, from the subject `TOPIC-key`.
    key_schema: Option<SchemaToUse>,
    /// The schema of all values, from the subject `TOPIC-value`.
    value_schema: Option<SchemaToUse>,
}

/// A schema id, or `latest`.
#[derive(Clone, Copy, Deserialize, JsonSchema, Hash)]
#[serde(untagged, expecting = "expected a schema id, or `latest`")]
enum SchemaToUse {
    Id(i32),
    Word(SchemaKeyword),
}

#[derive(Clone, Copy, Deserialize, JsonSchema, Hash)]
#[serde(rename_all = "snake_case")]
enum SchemaKeyword {
    Latest,
}

/// A record. `key` and `key_base64` are mutually exclusive, as are `value` and `value_base64`.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct RecordToWrite {
    /// The key, encoded like the value.
    #[serde(default, deserialize_with = "chronik_schemas::deserialize_value")]
    key: Value,
    /// The key as Base64-encoded bytes.
    key_base64: Option<String>,
    /// The value. With a schema, it is encoded with that schema. Otherwise a string is written as is, and anything else
    /// as JSON. A record without a value is a tombstone, which deletes its key in a compacted topic.
    #[serde(default, deserialize_with = "chronik_schemas::deserialize_value")]
    value: Value,
    /// The value as Base64-encoded bytes.
    value_base64: Option<String>,
    /// Headers, by name. A name may be repeated.
    #[serde(default, deserialize_with = "all_headers")]
    #[schemars(with = "BTreeMap<String, Option<String>>", extend("default" = {}))]
    headers: Vec<RecordHeader>,
    /// The partition. By default it is derived from the key, as in Kafka's clients.
    partition: Option<i32>,
    /// Milliseconds since the Unix epoch; defaults to the current time.
    #[schemars(range(min = 0))]
    timestamp: Option<i64>,
}

type RecordHeader = (String, Option<String>);

/// Deserializes headers, sorted by name. The values of a repeated name are all kept, in order.
fn all_headers<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<RecordHeader>, D::Error> {
    struct HeadersVisitor;

    impl<'de> Visitor<'de> for HeadersVisitor {
        type Value = Vec<RecordHeader>;

        fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
            f.write_str("a map")
        }

        fn visit_map<A: MapAccess<'de>>(self, mut entries: A) -> Result<Self::Value, A::Error> {
            let mut headers: Self::Value = Vec::new();
            while let Some(header) = entries.next_entry()? {
                headers.push(header);
            }
            headers.sort_by(|(one, _), (other, _)| one.cmp(other));
            Ok(headers)
        }
    }

    deserializer.deserialize_map(HeadersVisitor)
}

impl Hash for RecordToWrite {
    fn hash<H: Hasher>(&self, state: &mut H) {
        let Self { key, key_base64, value, value_base64, headers, partition, timestamp } = self;
        (key, key_base64, value, value_base64, headers, partition, timestamp).hash(state);
    }
}

pub(crate) fn add(routes: Routes<SharedRestState>) -> Routes<SharedRestState> {
    routes
        .add(
            Operation::post("/v1/topics/{topic}/records", "write_records", "Produces records")
                .writes_data()
                .recorded_by_cluster()
                .path::<String>("topic", "The topic")
                .body::<RecordsToWrite>(
                    "The records. A request with an `Idempotency-Key` header is executed only once",
                )
                .body_limit(BODY_BYTES_MAX)
                .responds::<RecordsWritten>("All in-sync replicas have the records")
                .refuses(404, "The topic does not exist")
                .refuses(422, "The `Idempotency-Key` was already used for other records"),
            write_records,
        )
        .add(tail::operation(), tail::follow)
}

async fn write_records(
    State(shared): State<SharedRestState>,
    requester: Requester,
    Path(topic): Path<String>,
    headers: HeaderMap,
    Json(body): Json<RecordsToWrite>,
) -> Result<Json<RecordsWritten>, ApiError> {
    authorize_topic(&requester, Right::Write, &topic)?;
    let principal = requester.principal.to_string();
    let key = key_of(&headers, &[&principal, &topic])?;
    // The records as they were sent: a retry is the same request even if the latest schema has changed.
    let key = key.map(|key| (key, shared.written.fingerprint(&body)));
    let mut schemas = SchemaResolver::new(&shared.registry, &requester, &topic);
    let key_schema = schema_of(&mut schemas, RecordPart::Key, body.key_schema).await?;
    let value_schema = schema_of(&mut schemas, RecordPart::Value, body.value_schema).await?;
    let has_schema = key_schema.is_some() || value_schema.is_some();
    let encode_all = move || {
        let records = body.records.into_iter().enumerate();
        RequestSize::collect(
            records.map(|(at, record)| record.into_new(at, key_schema.as_deref(), value_schema.as_deref())),
        )
    };
    let records = if has_schema { encode_blocking(encode_all).await? } else { encode_all()? };
    let client = client_of(&requester);
    if key.is_some() {
        // Only requests for a valid topic are cached.
        client.topic(&topic, true).await.map_err(refusal)?;
    }
    // A client that disconnects does not learn whether the records were written, and retries.
    let request =
        key.map(|(key, fingerprint)| shared.written.request(&principal, key, fingerprint, records.len()));
    let request = request.transpose()?;
    let work = async {
        let producer = match &request {
            Some(request) => {
                let id_min = (shared.producer_id_min)();
                let producer = request.producer.get_or_try_init(|| shared.written.producer(&client, id_min));
                Some(*producer.await?)
            }
            None => None,
        };
        let written = write(&client, &topic, &records, producer).await?;
        let written =
            written.into_iter().map(|one| one.map(|(partition, offset)| RecordWritten { partition, offset }));
        let written = RecordsWritten { records: written.collect::<Result<_, ApiError>>()? };
        if let Some(producer) = producer {
            shared.written.give_back(producer);
        }
        Ok(written)
    };
    match &request {
        Some(request) => request.response.get_or_try_init(|| work).await.cloned().map(Json),
        None => work.await.map(Json),
    }
}

/// Resolves the schema for a request's keys or values, if it names one.
async fn schema_of(
    schemas: &mut SchemaResolver<'_>,
    part: RecordPart,
    named: Option<SchemaToUse>,
) -> Result<Option<Arc<SubjectSchema>>, ApiError> {
    let which = match named {
        None => return Ok(None),
        Some(SchemaToUse::Id(id)) => SchemaSelector::Id(id),
        Some(SchemaToUse::Word(SchemaKeyword::Latest)) => SchemaSelector::Latest,
    };
    let requested =
        RequestedSchema { part, subject: SubjectStrategy::OfTopic, choice: SchemaChoice::Known(which) };
    let found = schemas.find(requested).await;
    found.map(Some).map_err(|problem| problem.in_words(&format!("{}_schema", part.name())))
}

impl RecordToWrite {
    fn into_new(
        self,
        at: usize,
        key_schema: Option<&SubjectSchema>,
        value_schema: Option<&SubjectSchema>,
    ) -> Result<NewRecord, ApiError> {
        if let Some(timestamp @ ..0) = self.timestamp {
            let message = format!(
                "record {at}: timestamp is {timestamp}: expected milliseconds since the Unix epoch, from 0"
            );
            return Err(bad(message).hint("omit the timestamp to use the current time"));
        }
        let key = bytes(at, RecordPart::Key, self.key, self.key_base64, key_schema)?;
        let value = bytes(at, RecordPart::Value, self.value, self.value_base64, value_schema)?;
        let headers = self.headers.into_iter().map(|(name, value)| (name, value.map(Bytes::from))).collect();
        Ok(NewRecord { key, value, headers, partition: self.partition, timestamp: self.timestamp })
    }
}

/// Encodes a key or a value.
fn bytes(
    at: usize,
    part: RecordPart,
    value: Value,
    base64: Option<String>,
    schema: Option<&SubjectSchema>,
) -> Result<Option<Bytes>, ApiError> {
    let name = part.name();
    match (&value, base64, schema) {
        (Value::Null, None, _) => Ok(None),
        (Value::Null, Some(text), None) => {
            let bytes = BASE64_STANDARD.decode(text);
            let problem = |problem| bad(format!("record {at}: {name}_base64 is not valid Base64: {problem}"));
            bytes.map(|bytes| Some(Bytes::from(bytes))).map_err(problem)
        }
        (Value::Null, Some(_), Some(_)) => Err(bad(format!(
            "record {at} has {name}_base64, but the request has a {name}_schema: remove one of them"
        ))),
        (_, Some(_), _) => {
            Err(bad(format!("record {at} has both {name} and {name}_base64: remove one of them")))
        }
        (_, None, Some(schema)) => {
            let bytes = encode(schema, JsonForm::Readable, &value);
            bytes.map(Some).map_err(|problem| problem.in_words(&format!("record {at}: {name}")))
        }
        (Value::String(text), None, None) => Ok(Some(Bytes::from(text.clone()))),
        (_, None, None) => Ok(Some(Bytes::from(value.to_string()))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_repeated_header_keeps_all_its_values() {
        let record: RecordToWrite =
            serde_json::from_str(r#"{"headers":{"b":null,"a":"2","a":"1"}}"#).unwrap();
        let expected = [("a", Some("2")), ("a", Some("1")), ("b", None)];
        let expected = expected.map(|(name, value)| (name.to_owned(), value.map(Bytes::from)));
        assert_eq!(record.into_new(0, None, None).unwrap().headers, expected);
    }
}
