//! AlterConfigs (33), versions 0 to 2: replaces all configs of a topic, a group or a client metrics subscription, or
//! all dynamic configs of a node.
//!
//! - Configs that the request omits are reset to their defaults. Clients should prefer IncrementalAlterConfigs.
//! - All resources share one fsync, and each has its own outcome.
//! - Any node can alter the configs of any broker.
//!
//! Gaps: as for DescribeConfigs.

use std::collections::BTreeMap;
use std::sync::Arc;

use chronik_config::ConfigChange;
use chronik_context::refusal::RequestError;
use chronik_meta::{Command, Image};
use chronik_protocol::Str;
use chronik_protocol::messages::alter_configs::{
    AlterConfigsRequest, AlterConfigsResource, AlterConfigsResourceResponse, AlterConfigsResponse,
};

use super::alter_settings::{self, Altered, ConfigAlteration, alter, format_setting};
use super::recorded::{AuditExtractor, unless_checked_only};
use crate::administration::{Administration, ConfigTarget};
use crate::call::Call;
use crate::outcome::Outcome;

/// Returns the audit entries.
pub(crate) fn changes(request: &AlterConfigsRequest) -> Option<AuditExtractor<AlterConfigsResponse>> {
    let (resources, is_checked_only) = (request.resources.clone(), request.validate_only);
    Some(Box::new(move |body| {
        let errors = body.responses.iter().map(|response| response.error_code);
        unless_checked_only(is_checked_only, alter_settings::changes(&resources, errors))
    }))
}

pub(crate) fn handle(
    call: &Call<'_>,
    request: AlterConfigsRequest,
    administration: &Arc<Administration>,
) -> Outcome {
    alter(call, administration, request.resources, request.validate_only, |altered| {
        let response = |Altered { error_code, error_message, resource_type, resource_name }| {
            AlterConfigsResourceResponse { error_code, error_message, resource_type, resource_name }
        };
        let responses = altered.into_iter().map(response).collect();
        AlterConfigsResponse { responses, ..AlterConfigsResponse::default() }
    })
}

impl ConfigAlteration for AlterConfigsResource {
    fn resource(&self) -> (i8, &Str) {
        (self.resource_type, &self.resource_name)
    }

    fn settings(&self) -> Vec<(&str, bool)> {
        self.configs.iter().map(|config| (&*config.name, config.value.is_none())).collect()
    }

    fn describe_for_audit(&self) -> String {
        let configs = self.configs.iter();
        let settings = configs.map(|config| format_setting(&config.name, "=", config.value.as_deref()));
        let settings: Vec<String> = settings.chain(["everything else to its default".to_owned()]).collect();
        settings.join(", ")
    }

    fn plan(
        &self,
        administration: &Administration,
        image: &Image,
        resource: ConfigTarget<'_>,
    ) -> Result<Option<Command>, RequestError> {
        let mut changes: BTreeMap<String, Option<String>> =
            resource.current(image).keys().map(|name| (name.clone(), None)).collect();
        let requested = self.configs.iter();
        changes.extend(requested.map(|one| (one.name.to_string(), one.value.as_ref().map(Str::to_string))));
        let changes: Vec<ConfigChange> = changes.into_iter().collect();
        resource.command(administration, image, changes)
    }
}
