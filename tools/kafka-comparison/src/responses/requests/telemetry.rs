//! Requests for client metrics (KIP-714).

use bytes::Bytes;
use chronik_base::{Random, Uuid};
use chronik_kafka_comparison::ANY_VERSION;
use chronik_protocol::Str;
use chronik_protocol::messages::get_telemetry_subscriptions::GetTelemetrySubscriptionsRequest;
use chronik_protocol::messages::list_config_resources::ListConfigResourcesRequest;
use chronik_protocol::messages::push_telemetry::PushTelemetryRequest;

use super::members::{GROUP, describe_configs_of, rarely, set_configs};
use super::{name, pick, several, some};
use crate::namespace::Namespace;
use crate::template::RequestTemplate;

/// The config resource type.
const CLIENT_METRICS: i8 = 16;
const SUBSCRIPTIONS: [&str; 2] = ["s", "z"];
const INSTANCES: u8 = 4;
/// Valid and invalid configs. The valid intervals are longer than a history.
const SETTINGS: &[(&str, &str)] = &[
    ("metrics", "*"),
    ("metrics", "org.apache.kafka.consumer."),
    ("metrics", "org.apache.kafka.producer., org.apache.kafka.consumer."),
    ("metrics", ""),
    ("interval.ms", "60000"),
    ("interval.ms", "3600000"),
    ("interval.ms", "3600001"),
    ("interval.ms", "99"),
    ("no.such.setting", "1"),
];

/// Changes a subscription. It always matches one of the history's own instances, or none.
pub fn alter_subscription(random: &mut Random) -> RequestTemplate {
    let configs = some(random, 2, |random| pick(random, SETTINGS));
    let instance = random.below(2) as u8;
    let selector =
        rarely(random, 4, &[",client_id=.*", ",client_id=other", ",client_id=(", ",none=1", ",client_id"]);
    set_configs(CLIENT_METRICS, name(random, &SUBSCRIPTIONS), move |namespace| {
        let id = namespace.client_instance_id(instance);
        let matched = Str::from(format!("client_instance_id={id}{}", selector.unwrap_or_default()));
        let configs = configs.iter().map(|(name, value)| (*name, Some(Str::from_static(value))));
        configs.chain([("match", Some(matched))]).collect()
    })
}

pub fn describe_subscription(random: &mut Random) -> RequestTemplate {
    describe_configs_of(CLIENT_METRICS, name(random, &SUBSCRIPTIONS))
}

pub fn list_resources(random: &mut Random) -> RequestTemplate {
    let resource_types =
        several(random, 2, |random| pick(random, &[CLIENT_METRICS, CLIENT_METRICS, GROUP, 3]));
    RequestTemplate::new(
        ANY_VERSION,
        move |_| ListConfigResourcesRequest { resource_types: resource_types.clone() },
        |response, namespace| response.config_resources.retain(|one| namespace.is_own(&one.resource_name)),
    )
}

pub fn get_subscriptions(random: &mut Random) -> RequestTemplate {
    let instance = (!random.one_in(8)).then(|| random.below(u64::from(INSTANCES)) as u8);
    let make = move |namespace: &Namespace| GetTelemetrySubscriptionsRequest {
        client_instance_id: instance.map_or(Uuid::ZERO, |n| namespace.client_instance_id(n)),
    };
    RequestTemplate::new(ANY_VERSION, make, move |response, namespace| {
        match instance {
            Some(n) if response.error_code == 0 => {
                namespace.subscriptions.insert(n, response.subscription_id);
            }
            None if !response.client_instance_id.is_zero() => response.client_instance_id = Uuid([1; 16]),
            _ => {}
        }
        // Each server derives the id in its own way.
        response.subscription_id = 0;
    })
}

pub fn push(random: &mut Random) -> RequestTemplate {
    let instance = (!random.one_in(20)).then(|| random.below(u64::from(INSTANCES)) as u8);
    let (is_stale, terminating) = (random.one_in(8), random.one_in(5));
    let compression_type = rarely(random, 8, &[9]).unwrap_or(0);
    // An empty payload is a valid message. The other exceeds `telemetry.max.bytes`.
    let metrics = Bytes::from(vec![0; rarely(random, 12, &[(1 << 20) + 1]).unwrap_or(0)]);
    let make = move |namespace: &Namespace| {
        let subscription_id = instance.and_then(|n| namespace.subscriptions.get(&n).copied()).unwrap_or(0);
        PushTelemetryRequest {
            client_instance_id: instance.map_or(Uuid::ZERO, |n| namespace.client_instance_id(n)),
            subscription_id: subscription_id ^ i32::from(is_stale),
            terminating,
            compression_type,
            metrics: metrics.clone(),
        }
    };
    RequestTemplate::new(ANY_VERSION, make, |_, _| {})
}
