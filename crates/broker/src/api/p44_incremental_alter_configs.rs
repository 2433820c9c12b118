//! IncrementalAlterConfigs (44), versions 0 to 1: alters individual configs of topics, nodes, groups and client metrics
//! subscriptions (KIP-339).
//!
//! - Supports SET and DELETE, and APPEND and SUBTRACT for lists. List operations start from the effective value, even
//!   if several clients change it concurrently.
//! - DELETE accepts any name, as in Kafka: MirrorMaker sends one for each config that has its default at the source.
//! - A duplicate resource or config is rejected.
//! - All resources share one fsync, and each has its own outcome.
//! - Any node can alter the configs of any broker.
//!
//! Gaps: as for DescribeConfigs.

use std::sync::Arc;

use chronik_base::ErrorCode;
use chronik_config::{AlterOp, alter as altered_setting};
use chronik_context::refusal::RequestError;
use chronik_meta::{Command, Image};
use chronik_protocol::messages::incremental_alter_configs::{
    AlterConfigsResource, AlterConfigsResourceResponse, AlterableConfig, IncrementalAlterConfigsRequest,
    IncrementalAlterConfigsResponse,
};
use chronik_protocol::{CONFIG_VALUE_MAX, Str};

use super::alter_settings::{self, Altered, ConfigAlteration, alter, format_setting};
use super::recorded::{AuditExtractor, unless_checked_only};
use crate::administration::{Administration, ConfigTarget};
use crate::call::Call;
use crate::outcome::Outcome;

/// Returns the audit entries.
pub(crate) fn changes(
    request: &IncrementalAlterConfigsRequest,
) -> Option<AuditExtractor<IncrementalAlterConfigsResponse>> {
    let (resources, is_checked_only) = (request.resources.clone(), request.validate_only);
    Some(Box::new(move |body| {
        let errors = body.responses.iter().map(|response| response.error_code);
        unless_checked_only(is_checked_only, alter_settings::changes(&resources, errors))
    }))
}

pub(crate) fn handle(
    call: &Call<'_>,
    request: IncrementalAlterConfigsRequest,
    administration: &Arc<Administration>,
) -> Outcome {
    alter(call, administration, request.resources, request.validate_only, |altered| {
        let response = |Altered { error_code, error_message, resource_type, resource_name }| {
            AlterConfigsResourceResponse { error_code, error_message, resource_type, resource_name }
        };
        let responses = altered.into_iter().map(response).collect();
        IncrementalAlterConfigsResponse { responses, ..IncrementalAlterConfigsResponse::default() }
    })
}

impl ConfigAlteration for AlterConfigsResource {
    fn resource(&self) -> (i8, &Str) {
        (self.resource_type, &self.resource_name)
    }

    fn settings(&self) -> Vec<(&str, bool)> {
        let is_deleted = |config: &AlterableConfig| config.config_operation == AlterOp::Delete as i8;
        let lacks_value = |config: &AlterableConfig| config.value.is_none() && !is_deleted(config);
        self.configs.iter().map(|config| (&*config.name, lacks_value(config))).collect()
    }

    fn describe_for_audit(&self) -> String {
        let settings = self.configs.iter().map(|config| {
            let (sign, value) = match AlterOp::from_code(config.config_operation) {
                Some(AlterOp::Delete) => ("", None),
                Some(AlterOp::Append) => ("+=", config.value.as_deref()),
                Some(AlterOp::Subtract) => ("-=", config.value.as_deref()),
                Some(AlterOp::Set) | None => ("=", config.value.as_deref()),
            };
            format_setting(&config.name, sign, value)
        });
        settings.collect::<Vec<_>>().join(", ")
    }

    fn plan(
        &self,
        administration: &Administration,
        image: &Image,
        resource: ConfigTarget<'_>,
    ) -> Result<Option<Command>, RequestError> {
        let current = resource.current(image);
        let settings = &administration.settings().settings;
        let mut changes = Vec::with_capacity(self.configs.len());
        for config in &self.configs {
            let name = &config.name;
            let Some(op) = AlterOp::from_code(config.config_operation) else {
                let message = format!("Unknown operation type {} for {name}", config.config_operation);
                return Err(RequestError::new(ErrorCode::InvalidRequest, message));
            };
            let value = config.value.as_deref().unwrap_or_default();
            let change = altered_setting(resource.scope(), name, op, value, &current, settings)
                .map_err(|error| RequestError::new(ErrorCode::InvalidConfig, error.to_string()))?;
            let length = change.1.as_ref().map_or(0, String::len);
            if op == AlterOp::Append && length > CONFIG_VALUE_MAX {
                let message = format!(
                    "{name} would be {length} bytes long, which exceeds the limit of \
                     {CONFIG_VALUE_MAX}: remove entries first."
                );
                return Err(RequestError::new(ErrorCode::InvalidConfig, message));
            }
            changes.push(change);
        }
        resource.command(administration, image, changes)
    }
}
