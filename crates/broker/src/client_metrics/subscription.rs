//! Client metrics subscriptions.

use chronik_base::ErrorCode;
use chronik_config::SubscriptionConfig;
use chronik_meta::Configs;

use crate::refusal::RequestError;

/// A subscription.
pub(crate) struct Subscription;

impl Subscription {
    /// Parses the configs of a subscription.
    pub(crate) fn parse(configs: &Configs) -> Result<Self, RequestError> {
        SubscriptionConfig::parse(configs)
            .map(|_| Self)
            .map_err(|error| RequestError::new(ErrorCode::InvalidRequest, error.to_string()))
    }
}
