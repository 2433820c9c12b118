//! Administration of client quotas.

use chronik_access::{EntityKind, Limit, QuotaEntity, QuotaKey, Quotas};
use chronik_protocol::Str;
use chronik_protocol::messages::alter_client_quotas::{
    self as wire, AlterClientQuotasRequest, QuotaChange, QuotaChanges,
};
use chronik_protocol::messages::describe_client_quotas::DescribeClientQuotasRequest;

use crate::{Client, ClientError, To};

impl Client {
    /// Lists all quotas by entity. Unknown quota types are omitted.
    ///
    /// # Errors
    /// Fails if the request fails or is rejected.
    pub async fn quotas(&self) -> Result<Vec<(QuotaEntity, Quotas)>, ClientError> {
        let response = self.send(To::Any, &DescribeClientQuotasRequest::default()).await?;
        ClientError::check(response.error_code, response.error_message.as_deref(), || {
            "cannot list quotas".to_owned()
        })?;
        let entries = response.entries.unwrap_or_default().into_iter().filter_map(|entry| {
            let parts = entry.entity.iter().map(|part| {
                Some((
                    EntityKind::from_name(&part.entity_type)?,
                    part.entity_name.as_ref().map(Str::to_string),
                ))
            });
            let values = entry.values.iter();
            let quotas =
                values.filter_map(|one| Some((QuotaKey::from_name(&one.key)?, Limit::from(one.value))));
            Some((parts.collect::<Option<QuotaEntity>>()?, quotas.collect()))
        });
        Ok(entries.collect())
    }

    /// Sets a quota; `None` removes it.
    ///
    /// # Errors
    /// Fails if the change is rejected.
    pub async fn set_quota(
        &self,
        entity: &QuotaEntity,
        key: QuotaKey,
        limit: Option<f64>,
    ) -> Result<(), ClientError> {
        self.alter_quotas(entity, &[(key, limit)], false).await
    }

    /// Sets and removes (`None`) quotas of one entity, all or none of them, or only validates the change.
    ///
    /// # Errors
    /// Fails if the change is rejected.
    pub async fn alter_quotas(
        &self,
        entity: &QuotaEntity,
        changes: &[(QuotaKey, Option<f64>)],
        validate_only: bool,
    ) -> Result<(), ClientError> {
        let part = |(kind, name): (&EntityKind, &Option<String>)| wire::QuotaEntity {
            entity_type: Str::from_static(kind.name()),
            entity_name: name.as_ref().map(Str::from),
        };
        let change = |(key, limit): &(QuotaKey, Option<f64>)| QuotaChange {
            key: Str::from_static(key.name()),
            value: limit.unwrap_or_default(),
            remove: limit.is_none(),
        };
        let entry = QuotaChanges {
            entity: entity.iter().map(part).collect(),
            ops: changes.iter().map(change).collect(),
        };
        let request = AlterClientQuotasRequest { entries: vec![entry], validate_only };
        let response = self.send(To::Controller, &request).await?;
        response.entries.iter().try_for_each(|entry| {
            ClientError::check(entry.error_code, entry.error_message.as_deref(), || {
                let keys: Vec<&str> = changes.iter().map(|(key, _)| key.name()).collect();
                format!("quota {}", keys.join(", "))
            })
        })
    }
}
