//! Turns a draft into a record, with the schemas and the copied record that the principal may read.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use chronik_base::ErrorCode;
use chronik_client::{ClientError, ReadOptions};
use chronik_http::axum::http::StatusCode;
use chronik_http::{ApiError, Requester};
use chronik_records::RecordPart;
use chronik_rest::{client_of, refusal};
use chronik_schema_registry::{
    Decoded, ParsedSchema, Registry, RegistryError, SchemaScope, SchemaSelector, SubjectSchema,
};
use chronik_schemas::{frame, parse_value};

use super::draft::{
    FIELD_BYTES_MAX, FORM_BYTES_MAX, FieldFormat, RawHeader, RawRecord, RecordAddress, RecordDraft, indented,
    schema_header,
};
use crate::form::bad;
use crate::schemas::unavailable;

/// The overhead charged per header of a copied record, in bytes. Empty headers take memory too.
const HEADER_BYTES: usize = 64;

/// The number of fetches for a copied record. A fetch is empty while the partition's leader changes.
const FETCHES_MAX: usize = 3;

/// A record that the editor copies, and its draft before any edit.
pub(super) struct CopiedRecord {
    pub(super) record: RawRecord,
    pub(super) draft: RecordDraft,
}

/// A key or value, as it would be produced.
pub(super) struct EncodedPart {
    pub(super) bytes: Option<Vec<u8>>,
    pub(super) origin: PartOrigin,
}

/// Where the bytes of a key or value come from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum PartOrigin {
    /// The text or digits in the form.
    Form,
    /// The copied record.
    Original,
    /// JSON, encoded with the schema that has this id.
    Schema(i32),
}

/// The outcome of each field of a draft.
pub(super) struct EncodedDraft {
    pub(super) key: Result<EncodedPart, ApiError>,
    pub(super) value: Result<EncodedPart, ApiError>,
    pub(super) headers: Result<Vec<RawHeader>, ApiError>,
}

impl EncodedDraft {
    pub(super) fn part(&self, part: RecordPart) -> &Result<EncodedPart, ApiError> {
        match part {
            RecordPart::Key => &self.key,
            RecordPart::Value => &self.value,
        }
    }

    /// Returns the record, or the first field's error.
    pub(super) fn record(&self) -> Result<RawRecord, ApiError> {
        let mut headers = self.headers.clone()?;
        let mut bytes = |part: RecordPart| {
            let encoded = self.part(part).as_ref().map_err(Clone::clone)?;
            // A schema header would take precedence over the id in front of the bytes.
            if matches!(encoded.origin, PartOrigin::Schema(_)) {
                headers.retain(|(name, _)| name != part.schema_header().as_bytes());
            }
            Ok::<_, ApiError>(encoded.bytes.clone())
        };
        Ok(RawRecord { key: bytes(RecordPart::Key)?, value: bytes(RecordPart::Value)?, headers })
    }
}

/// Encodes the records of one topic for one principal.
pub(super) struct RecordEncoder<'a> {
    pub(super) registry: &'a Arc<Registry>,
    pub(super) requester: &'a Requester,
    pub(super) topic: &'a str,
}

impl RecordEncoder<'_> {
    fn subject(&self, part: RecordPart) -> String {
        format!("{}-{}", self.topic, part.name())
    }

    /// Returns the latest schema of the topic's keys or values, if they have one.
    pub(super) async fn latest(&self, part: RecordPart) -> Result<Option<SubjectSchema>, ApiError> {
        match self.registry.schema_for(self.requester, &self.subject(part), SchemaSelector::Latest).await {
            Ok(schema) => Ok(Some(schema)),
            Err(rejection) if rejection.status() == 404 => Ok(None),
            Err(rejection) => Err(lookup_error(&rejection)),
        }
    }

    /// Returns the id and the schema that a format selects, if any.
    async fn schema(
        &self,
        part: RecordPart,
        format: FieldFormat,
    ) -> Result<Option<(i32, Arc<ParsedSchema>)>, ApiError> {
        let id = match format {
            FieldFormat::Schema(id) => id,
            FieldFormat::Automatic => {
                return Ok(self.latest(part).await?.map(|found| (found.id, found.schema)));
            }
            _ => return Ok(None),
        };
        let subject = self.subject(part);
        let schema = match self.registry.schema_for(self.requester, &subject, SchemaSelector::Id(id)).await {
            // Other subject name strategies register a topic's schemas under other subjects.
            Err(rejection) if rejection.status() == 404 => {
                self.registry.schema_of_id_for(self.requester, &subject, id).await
            }
            found => found.map(|found| found.schema),
        };
        Ok(Some((id, schema.map_err(|rejection| lookup_error(&rejection))?)))
    }

    /// Returns an example for the schema that a format selects, if any.
    pub(super) async fn sample(&self, part: RecordPart, format: FieldFormat) -> Option<String> {
        let (_, schema) = self.schema(part, format).await.ok()??;
        blocking(move || indented(&schema.sample().to_string())).await.ok()
    }

    /// Reads a record. Returns `None` if the topic does not have it.
    pub(super) async fn copy(&self, address: RecordAddress) -> Result<Option<CopiedRecord>, ApiError> {
        let Some(record) = self.read(address).await? else { return Ok(None) };
        let key = self.decode(&record, RecordPart::Key).await;
        let value = self.decode(&record, RecordPart::Value).await;
        blocking(move || {
            let draft = RecordDraft::of_record(&record, key.as_ref(), value.as_ref());
            Some(CopiedRecord { record, draft: RecordDraft { again: Some(address), ..draft } })
        })
        .await
    }

    async fn read(&self, address: RecordAddress) -> Result<Option<RawRecord>, ApiError> {
        let options = ReadOptions {
            max_wait: Duration::ZERO,
            partition_max_bytes: 1 << 20,
            read_committed: false,
            ..ReadOptions::default()
        };
        let positions = [(address.partition, address.offset)].into();
        let mut reader = client_of(self.requester).read(self.topic, positions, options);
        for _ in 0..FETCHES_MAX {
            let mut found = None;
            let fetched = reader.poll(|_, record| {
                found = Some(if record.offset != address.offset {
                    Ok(None)
                } else if record.encoded_size() + HEADER_BYTES * record.headers.len() > FORM_BYTES_MAX {
                    Err(bad(format!(
                        "record {address} exceeds the editor's limit of {} MiB: copy it with `chronik consume` and \
                         `chronik produce`",
                        FORM_BYTES_MAX >> 20
                    )))
                } else {
                    let headers = record.headers.map(|one| (one.key.to_vec(), one.value.map(<[u8]>::to_vec)));
                    let (key, value) = (record.key.map(<[u8]>::to_vec), record.value.map(<[u8]>::to_vec));
                    Ok(Some(RawRecord { key, value, headers: headers.collect() }))
                });
                false
            });
            match fetched.await {
                Err(ClientError::Refused { code, .. }) if code == ErrorCode::OffsetOutOfRange.code() => {
                    return Ok(None);
                }
                fetched => fetched.map_err(refusal)?,
            };
            if let Some(found) = found {
                return found;
            }
            if reader.is_at_end() || reader.positions().values().any(|next| *next > address.offset) {
                return Ok(None);
            }
        }
        Err(unavailable(format!("the leader did not return record {address}: retry")))
    }

    async fn decode(&self, record: &RawRecord, part: RecordPart) -> Option<Decoded> {
        let header = schema_header(&record.headers, part).map(Bytes::copy_from_slice);
        let parts = vec![(Bytes::copy_from_slice(record.part(part)?), header)];
        let scope = SchemaScope::Principal(self.requester.clone());
        self.registry.decode(scope, self.topic, part, parts, FIELD_BYTES_MAX).await.pop()?
    }

    /// Encodes each field. A field that was not edited keeps the bytes of `copied`: decoding and encoding again can
    /// reorder maps, and drops Protobuf's unknown fields.
    pub(super) async fn encode(&self, draft: &RecordDraft, copied: Option<&CopiedRecord>) -> EncodedDraft {
        let headers = match copied {
            Some(copied) if draft.headers.format == FieldFormat::Original => {
                Ok(copied.record.headers.clone())
            }
            _ => draft.headers.headers().map_err(bad),
        };
        let unedited = |part| {
            let copied = copied?;
            let has_same_schema = headers.as_ref().ok().is_none_or(|headers| {
                schema_header(headers, part) == schema_header(&copied.record.headers, part)
            });
            let is_unedited = draft.field(part) == copied.draft.field(part) && has_same_schema;
            let is_kept = is_unedited || draft.field(part).format == FieldFormat::Original;
            copied.record.part(part).filter(|_| is_kept)
        };
        let key = self.encode_part(draft, RecordPart::Key, unedited(RecordPart::Key)).await;
        let value = self.encode_part(draft, RecordPart::Value, unedited(RecordPart::Value)).await;
        EncodedDraft { key, value, headers }
    }

    async fn encode_part(
        &self,
        draft: &RecordDraft,
        part: RecordPart,
        unedited: Option<&[u8]>,
    ) -> Result<EncodedPart, ApiError> {
        if draft.lacks(part) {
            return Ok(EncodedPart { bytes: None, origin: PartOrigin::Form });
        }
        if let Some(bytes) = unedited {
            return Ok(EncodedPart { bytes: Some(bytes.to_vec()), origin: PartOrigin::Original });
        }
        let field = draft.field(part);
        let Some((id, schema)) = self.schema(part, field.format).await? else {
            return Ok(EncodedPart { bytes: Some(field.bytes().map_err(bad)?), origin: PartOrigin::Form });
        };
        let text = field.text.clone();
        let encoded = blocking(move || {
            let value = parse_value(text.as_bytes()).map_err(|problem| format!("invalid JSON: {problem}"))?;
            schema.encode(&value).map_err(|mismatch| format!("does not match the schema: {mismatch}"))
        });
        let payload = encoded.await?.map_err(bad)?;
        Ok(EncodedPart { bytes: Some(frame(id, &payload)), origin: PartOrigin::Schema(id) })
    }
}

/// Runs work whose cost the input chooses on a blocking thread.
async fn blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> Result<T, ApiError> {
    chronik_tasks::spawn_blocking(work).await.map_err(|problem| {
        ApiError::new(StatusCode::INTERNAL_SERVER_ERROR, "failed", format!("encoding failed: {problem}"))
    })
}

fn lookup_error(rejection: &RegistryError) -> ApiError {
    let message = format!("cannot look up the schema: {rejection}");
    match rejection.status() {
        403 => ApiError::new(StatusCode::FORBIDDEN, "topic_authorization_failed", message),
        500.. => unavailable(message),
        _ => bad(message),
    }
}
