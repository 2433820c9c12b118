//! Client metrics subscriptions, and what they request from a given client.

use std::collections::BTreeSet;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::net::SocketAddr;

use chronik_base::{ErrorCode, Uuid};
use chronik_config::SubscriptionConfig;
use chronik_context::refusal::RequestError;
use chronik_context::text::pattern_bytes_max;
use chronik_meta::Configs;
use chronik_security::access::ClientSoftware;
use regex::bytes::{Regex, RegexBuilder};

/// The push interval without a subscription, and the longest with one, as in Kafka. Clients look for new subscriptions
/// this often.
const INTERVAL_MAX_MS: u32 = 300_000;

/// The maximum length of a `match` entry, and of a value that it is matched against.
const MATCH_LENGTH_MAX: usize = 1024;

/// The memory limit of one compiled pattern, which also bounds its run time.
const PATTERN_BYTES_MAX: usize = 32 << 10;

/// The client properties that `match` can select by, in the order of [`ClientIdentity::properties`].
const SELECTORS: [&str; 6] = [
    "client_instance_id",
    "client_id",
    "client_software_name",
    "client_software_version",
    "client_source_address",
    "client_source_port",
];

/// The client that sent a telemetry request.
pub(crate) struct ClientIdentity<'a> {
    pub(crate) instance_id: Uuid,
    pub(crate) client_id: Option<&'a str>,
    pub(crate) software: Option<&'a ClientSoftware>,
    pub(crate) address: SocketAddr,
}

impl ClientIdentity<'_> {
    fn properties(&self) -> [Option<String>; SELECTORS.len()] {
        [
            Some(self.instance_id.to_string()),
            self.client_id.filter(|id| id.len() <= MATCH_LENGTH_MAX).map(str::to_owned),
            self.software.map(|software| software.name.clone()),
            self.software.map(|software| software.version.clone()),
            Some(self.address.ip().to_canonical().to_string()),
            Some(self.address.port().to_string()),
        ]
    }
}

/// A subscription with compiled patterns.
pub(crate) struct Subscription {
    metrics: Vec<String>,
    interval_ms: u32,
    /// The pattern of each selector. If a selector is repeated, the last pattern applies, as in Kafka.
    patterns: [Option<Regex>; SELECTORS.len()],
}

impl Subscription {
    /// Parses the configs of a subscription. The error codes are Kafka's.
    pub(crate) fn parse(configs: &Configs) -> Result<Self, RequestError> {
        let config = SubscriptionConfig::parse(configs)
            .map_err(|error| RequestError::new(ErrorCode::InvalidRequest, error.to_string()))?;
        let mut patterns: [Option<Regex>; SELECTORS.len()] = Default::default();
        for entry in &config.patterns {
            let illegal = |problem: String| {
                let message = format!("Illegal client matching pattern: {entry} ({problem})");
                RequestError::new(ErrorCode::InvalidConfig, message)
            };
            let (selector, pattern) = entry.split_once('=').unwrap_or_default();
            let slot = SELECTORS.iter().zip(&mut patterns).find(|(name, _)| **name == selector.trim());
            let Some((_, slot)) = slot.filter(|_| !pattern.is_empty()) else {
                return Err(illegal(format!("use SELECTOR=REGEX with one of {}", SELECTORS.join(", "))));
            };
            let max = MATCH_LENGTH_MAX.min(pattern_bytes_max(pattern));
            if entry.len() > max {
                return Err(illegal(format!("shorten it to at most {max} bytes")));
            }
            // As in Java, the pattern must match the whole value, and classes such as `\w` are ASCII.
            let mut builder = RegexBuilder::new(&format!("^(?:{})$", pattern.trim()));
            builder.unicode(false).size_limit(PATTERN_BYTES_MAX).dfa_size_limit(PATTERN_BYTES_MAX);
            *slot = Some(builder.build().map_err(|error| illegal(error.to_string()))?);
        }
        Ok(Self { metrics: config.metrics, interval_ms: config.interval_ms, patterns })
    }

    fn matches(&self, properties: &[Option<String>]) -> bool {
        self.patterns.iter().zip(properties).all(|(pattern, property)| match (pattern, property) {
            (Some(pattern), Some(property)) => pattern.is_match(property.as_bytes()),
            (pattern, _) => pattern.is_none(),
        })
    }
}

/// The union of the subscriptions that match one client.
#[derive(Hash)]
pub(crate) struct RequestedMetrics<'a> {
    /// Name prefixes, or only `*`.
    pub(crate) prefixes: BTreeSet<&'a str>,
    pub(crate) interval_ms: u32,
}

impl<'a> RequestedMetrics<'a> {
    pub(super) fn of(
        client: &ClientIdentity<'_>,
        subscriptions: impl Iterator<Item = &'a Subscription>,
    ) -> Self {
        let mut requested = Self { prefixes: BTreeSet::new(), interval_ms: INTERVAL_MAX_MS };
        let mut properties = None;
        for subscription in subscriptions {
            if subscription.matches(properties.get_or_insert_with(|| client.properties())) {
                requested.prefixes.extend(subscription.metrics.iter().map(String::as_str));
                requested.interval_ms = requested.interval_ms.min(subscription.interval_ms);
            }
        }
        if requested.prefixes.contains("*") {
            requested.prefixes = BTreeSet::from(["*"]);
        }
        requested
    }

    /// Returns the subscription id. It depends only on the content, so every node can check it without state.
    pub(crate) fn id(&self) -> i32 {
        let mut hasher = DefaultHasher::new();
        self.hash(&mut hasher);
        hasher.finish() as i32
    }

    /// Returns whether a metric was requested.
    pub(super) fn includes(&self, metric: &str) -> bool {
        self.prefixes.contains("*") || self.prefixes.iter().any(|prefix| metric.starts_with(prefix))
    }
}
