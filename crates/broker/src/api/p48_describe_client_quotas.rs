//! DescribeClientQuotas (48), versions 0 and 1: returns the quotas of users, client ids and IP addresses (KIP-546).
//!
//! An entity must match every component of the filter. With `strict`, it must also have no other components.

use std::collections::BTreeMap;
use std::sync::Arc;

use chronik_access::{EntityKind, QuotaEntity, Quotas};
use chronik_base::ErrorCode;
use chronik_context::Metadata;
use chronik_context::refusal::RequestError;
use chronik_protocol::Str;
use chronik_protocol::messages::describe_client_quotas::{
    self as wire, DescribeClientQuotasRequest, DescribeClientQuotasResponse, QuotaComponent, QuotaEntry,
    QuotaValue,
};

use crate::call::Call;
use crate::outcome::Outcome;

/// Builds the response for an unauthorized client.
pub(crate) fn refused(
    _request: &DescribeClientQuotasRequest,
    error: ErrorCode,
) -> DescribeClientQuotasResponse {
    failed(&RequestError::new(error, error.name()))
}

/// Builds an error response. Its list is null, as in Kafka.
fn failed(refusal: &RequestError) -> DescribeClientQuotasResponse {
    DescribeClientQuotasResponse {
        error_code: refusal.code.code(),
        error_message: refusal.text(),
        entries: None,
        ..DescribeClientQuotasResponse::default()
    }
}

pub(crate) fn handle(
    call: &Call<'_>,
    request: DescribeClientQuotasRequest,
    metadata: &Arc<Metadata>,
) -> Outcome {
    let filter = match Filter::new(&request) {
        Ok(filter) => filter,
        Err(refusal) => return call.ready(&failed(&refusal)),
    };
    let image = metadata.image();
    let quotas = image.security().quotas().iter().filter(|(entity, _)| filter.fits(entity));
    let entries = quotas.map(|(entity, quotas)| entry(entity, quotas)).collect();
    call.ready(&DescribeClientQuotasResponse {
        entries: Some(entries),
        ..DescribeClientQuotasResponse::default()
    })
}

/// The match condition for one entity type.
enum EntityMatch<'a> {
    This(Option<&'a str>),
    Any,
}

struct Filter<'a> {
    components: BTreeMap<EntityKind, EntityMatch<'a>>,
    is_strict: bool,
}

impl<'a> Filter<'a> {
    fn new(request: &'a DescribeClientQuotasRequest) -> Result<Self, RequestError> {
        let invalid = |message: String| RequestError::new(ErrorCode::InvalidRequest, message);
        let mut components = BTreeMap::new();
        for QuotaComponent { entity_type, match_type, match_name } in &request.components {
            if entity_type.is_empty() {
                return Err(invalid("Invalid empty entity type.".to_owned()));
            }
            let kind = EntityKind::from_name(entity_type).ok_or_else(|| {
                let message = format!("Unsupported entity type {entity_type}");
                RequestError::new(ErrorCode::UnsupportedVersion, message)
            })?;
            let also =
                |name: &str| invalid(format!("Request specified {name}, but also specified a match string."));
            let requested = match (match_type, match_name) {
                (0, Some(name)) => EntityMatch::This(Some(name)),
                (0, None) => {
                    let message = "Request specified MATCH_TYPE_EXACT, but set match string to null.";
                    return Err(invalid(message.to_owned()));
                }
                (1, None) => EntityMatch::This(None),
                (1, Some(_)) => return Err(also("MATCH_TYPE_DEFAULT")),
                (2, None) => EntityMatch::Any,
                (2, Some(_)) => return Err(also("MATCH_TYPE_SPECIFIED")),
                (other, _) => return Err(invalid(format!("Unknown match type {other}"))),
            };
            if components.insert(kind, requested).is_some() {
                let message =
                    format!("Entity type {entity_type} cannot appear more than once in the filter.");
                return Err(invalid(message));
            }
        }
        if components.contains_key(&EntityKind::Ip) && components.len() > 1 {
            let message = "Invalid entity filter component combination. IP filter component should not be used with user or clientId filter component.";
            return Err(invalid(message.to_owned()));
        }
        Ok(Self { components, is_strict: request.strict })
    }

    fn fits(&self, entity: &QuotaEntity) -> bool {
        let is_wanted =
            |(kind, requested): (&EntityKind, &EntityMatch<'_>)| match (entity.get(kind), requested) {
                (Some(name), EntityMatch::This(requested)) => name.as_deref() == *requested,
                (Some(_), EntityMatch::Any) => true,
                (None, _) => false,
            };
        (!self.is_strict || entity.len() == self.components.len()) && self.components.iter().all(is_wanted)
    }
}

fn entry(entity: &QuotaEntity, quotas: &Quotas) -> QuotaEntry {
    let part = |(kind, name): (&EntityKind, &Option<String>)| wire::QuotaEntity {
        entity_type: Str::from_static(kind.name()),
        entity_name: name.as_ref().map(Str::from),
    };
    let value = |(key, limit): (&chronik_access::QuotaKey, &chronik_access::Limit)| QuotaValue {
        key: Str::from_static(key.name()),
        value: f64::from(*limit),
    };
    QuotaEntry { entity: entity.iter().map(part).collect(), values: quotas.iter().map(value).collect() }
}
