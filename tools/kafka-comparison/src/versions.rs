//! Selects request versions that both servers support.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use anyhow::{Context, Result, ensure};
use chronik_client::{Client, ClientError, To};
use chronik_protocol::messages::api_versions::ApiVersionsRequest;
use chronik_protocol::{ApiKey, Request, Str};

/// The range for a request that can be sent in any version.
pub const ANY_VERSION: RangeInclusive<i16> = 0..=i16::MAX;

/// Returns the part of `versions` that the request type defines.
pub fn versions_of<R: Request>(versions: &RangeInclusive<i16>) -> RangeInclusive<i16> {
    *versions.start().max(R::VERSIONS.start())..=*versions.end().min(R::VERSIONS.end())
}

/// Returns an ApiVersions request. Kafka requires a client software name.
pub fn api_versions() -> ApiVersionsRequest {
    let (name, version) = (Str::from_static("chronik-kafka-comparison"), Str::from_static("1"));
    ApiVersionsRequest { client_software_name: name, client_software_version: version, ..Default::default() }
}

/// Describes a failed request, as independently of the server as possible.
pub fn describe_failure(error: &ClientError) -> String {
    match error {
        ClientError::TimedOut { .. } => "request timed out".to_owned(),
        ClientError::Io { .. } => "connection closed".to_owned(),
        _ => format!("no response: {error}"),
    }
}

/// The versions of each API that a server supports.
pub struct Versions {
    server: &'static str,
    by_api: BTreeMap<i16, RangeInclusive<i16>>,
}

impl Versions {
    /// Fetches a server's versions. `server` is its name in messages.
    ///
    /// # Errors
    /// The server does not respond.
    pub async fn send(server: &'static str, client: &Client) -> Result<Self, ClientError> {
        let apis = client.send(To::Any, &api_versions()).await?.api_keys;
        let by_api = apis.iter().map(|api| (api.api_key, api.min_version..=api.max_version)).collect();
        Ok(Self { server, by_api })
    }

    /// Picks one of the `wanted` versions that both servers support. An even `choice` picks the latest.
    ///
    /// # Errors
    /// There is no such version.
    pub fn common(
        &self,
        other: &Self,
        api: ApiKey,
        wanted: &RangeInclusive<i16>,
        choice: u64,
    ) -> Result<i16> {
        let (own, others) = (self.of(api)?, other.of(api)?);
        let first = *wanted.start().max(own.start()).max(others.start());
        let last = *wanted.end().min(own.end()).min(others.end());
        let name = api.name();
        ensure!(first <= last, "{} and {} have no version of {name} in common", self.server, other.server);
        let count = u64::try_from(last - first)? + 1;
        let drawn = i16::try_from(choice / 2 % count)?;
        Ok(if choice.is_multiple_of(2) { last } else { first + drawn })
    }

    fn of(&self, api: ApiKey) -> Result<&RangeInclusive<i16>> {
        let versions = self.by_api.get(&api.code());
        versions.with_context(|| format!("{} does not support {}", self.server, api.name()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn common_versions_are_supported_by_both_servers() {
        let versions = |server, range: RangeInclusive<i16>| {
            let by_api = BTreeMap::from([(ApiKey::Fetch.code(), range)]);
            Versions { server, by_api }
        };
        let (kafka, chronik) = (versions("Kafka", 4..=18), versions("Chronik", 3..=17));
        let common = |wanted, choice| kafka.common(&chronik, ApiKey::Fetch, &wanted, choice).ok();
        assert_eq!(common(ANY_VERSION, 0), Some(17));
        assert_eq!((common(5..=6, 1), common(5..=6, 3), common(5..=6, 5)), (Some(5), Some(6), Some(5)));
        assert_eq!(common(18..=i16::MAX, 0), None);
        assert!(kafka.common(&chronik, ApiKey::Produce, &ANY_VERSION, 0).is_err());
    }
}
