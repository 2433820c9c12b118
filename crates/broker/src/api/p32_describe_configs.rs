//! DescribeConfigs (32), versions 1 to 4: returns the configs of topics, groups, client metrics subscriptions and this
//! node, with sources and synonyms (KIP-226, KIP-569).
//!
//! - A broker resource with an empty name has the cluster-wide dynamic defaults.
//! - As in Kafka, another node's configs must be requested from that node, because only it knows its config file.
//! - A non-empty list of names selects configs.
//! - Kafka configs that have no effect here are reported with their configured values.
//! - `default.replication.factor` is the value that new topics get, even if it is set to automatic (-1).
//! - Duplicate resources are listed again, up to a limit.
//!
//! Gaps: broker loggers get `INVALID_REQUEST`.

use std::collections::BTreeSet;
use std::sync::Arc;

use chronik_access::Operation;
use chronik_base::ErrorCode;
use chronik_config::{
    DescribedSetting, describe_cluster_defaults, describe_group, describe_node, describe_subscription,
    describe_topic,
};
use chronik_context::refusal::{RequestError, outcome_of};
use chronik_meta::Image;
use chronik_protocol::messages::describe_configs::{
    DescribeConfigsRequest, DescribeConfigsResource, DescribeConfigsResourceResult, DescribeConfigsResult,
    DescribeConfigsSynonym,
};
use chronik_protocol::{ApiKey, Encode, Str, Writer};
use chronik_security::access::RequestContext;

use super::alter_settings::may_configure;
use super::repeats::Repeats;
use crate::administration::Administration;
use crate::administration::{BROKER, ConfigTarget};
use crate::call::Call;
use crate::outcome::Outcome;

pub(crate) fn handle(
    call: &Call<'_>,
    request: DescribeConfigsRequest,
    administration: &Arc<Administration>,
) -> Outcome {
    let image = administration.image();
    // `1`, `01` and `+1` name the same broker.
    let (mut met, mut repeats) = (BTreeSet::new(), Repeats::new());
    let allowed = request.resources.iter().filter(|resource| {
        let (kind, name) = (resource.resource_type, &*resource.resource_name);
        let broker = name.parse::<i32>().ok().filter(|_| kind == BROKER);
        repeats.allow(met.insert((kind, broker, if broker.is_some() { "" } else { name })))
    });
    let result = |resource: &DescribeConfigsResource| {
        let described = describe(call.requester, administration, &image, resource);
        let (error_code, error_message) = outcome_of(&described);
        let requested = resource.configuration_keys.as_ref().filter(|names| !names.is_empty());
        let requested: Option<BTreeSet<&str>> =
            requested.map(|names| names.iter().map(|name| &**name).collect());
        let configs = described
            .unwrap_or_default()
            .into_iter()
            .filter(|described| requested.as_ref().is_none_or(|names| names.contains(described.name)))
            .map(|described| entry(described, &request));
        DescribeConfigsResult {
            error_code,
            error_message,
            resource_type: resource.resource_type,
            resource_name: resource.resource_name.clone(),
            configs: configs.collect(),
        }
    };
    call.ready(&LazyResponse { resources: allowed.collect(), result })
}

/// A `DescribeConfigsResponse` that holds one result at a time: as structs, the settings of a topic take several
/// times their size on the wire.
struct LazyResponse<'a, F> {
    resources: Vec<&'a DescribeConfigsResource>,
    result: F,
}

impl<F: Fn(&DescribeConfigsResource) -> DescribeConfigsResult> Encode for LazyResponse<'_, F> {
    fn encode(&self, writer: &mut Writer, version: i16) {
        let (flexible, throttle_time_ms) = (ApiKey::DescribeConfigs.is_flexible(version), 0);
        writer.i32(throttle_time_ms);
        writer.length(flexible, Some(self.resources.len()));
        self.resources.iter().for_each(|resource| (self.result)(resource).encode(writer, version));
        writer.no_tags(flexible);
    }
}

fn describe(
    requester: RequestContext<'_>,
    administration: &Administration,
    image: &Image,
    requested: &DescribeConfigsResource,
) -> Result<Vec<DescribedSetting>, RequestError> {
    may_configure(requester, Operation::DescribeConfigs, requested.resource_type, &requested.resource_name)?;
    let resource =
        ConfigTarget::find(administration, image, requested.resource_type, &requested.resource_name)?;
    let current = resource.current(image);
    let settings = &administration.settings().settings;
    Ok(match resource {
        ConfigTarget::Topic(_) => describe_topic(&current, settings),
        ConfigTarget::Node(id) if id == administration.node_id() => {
            let mut described = describe_node(settings);
            // ksqlDB reads this to learn the replication factor of topics that it has yet to create.
            for replicas in described.iter_mut().filter(|one| one.name == "default.replication.factor") {
                let nodes = image.data_node_count();
                replicas.value = Some(settings.default_replication_factor(nodes).to_string());
            }
            described
        }
        ConfigTarget::Node(id) => {
            let own = administration.node_id();
            let message = format!("Unexpected broker id, expected {own} or empty string, but received {id}");
            return Err(RequestError::new(ErrorCode::InvalidRequest, message));
        }
        ConfigTarget::AllNodes => describe_cluster_defaults(&current),
        ConfigTarget::Group(_) => describe_group(&current, settings),
        ConfigTarget::ClientMetrics(_) => describe_subscription(&current),
    })
}

fn entry(described: DescribedSetting, request: &DescribeConfigsRequest) -> DescribeConfigsResourceResult {
    let synonyms = described.synonyms.into_iter().filter(|_| request.include_synonyms);
    DescribeConfigsResourceResult {
        name: Str::from_static(described.name),
        value: described.value.map(Str::from),
        read_only: described.read_only,
        config_source: described.source as i8,
        is_sensitive: described.is_sensitive,
        synonyms: synonyms
            .map(|synonym| DescribeConfigsSynonym {
                name: Str::from(synonym.name),
                value: Some(Str::from(synonym.value)),
                source: synonym.source as i8,
            })
            .collect(),
        config_type: described.config_type,
        documentation: request.include_documentation.then(|| Str::from_static(described.documentation)),
    }
}
