//! The versions that requests are sent in: those that both servers have.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use anyhow::{Context, Result, ensure};
use chronik_client::{Client, ClientError, To};
use chronik_protocol::messages::api_versions::ApiVersionsRequest;
use chronik_protocol::{ApiKey, Request, Str};

/// For a request that can be sent in every version.
pub const ANY_VERSION: RangeInclusive<i16> = 0..=i16::MAX;

/// Those of `versions` that the request has.
pub fn versions_of<R: Request>(versions: &RangeInclusive<i16>) -> RangeInclusive<i16> {
    *versions.start().max(R::VERSIONS.start())..=*versions.end().min(R::VERSIONS.end())
}

/// Asks for the versions of every API. Kafka tells them only to clients with a name.
pub fn api_versions() -> ApiVersionsRequest {
    let (name, version) = (Str::from_static("chronik-kafka-comparison"), Str::from_static("1"));
    ApiVersionsRequest { client_software_name: name, client_software_version: version, ..Default::default() }
}

/// Why there is no answer. As far as it can be, it is the same for every server.
pub fn no_answer(error: &ClientError) -> String {
    match error {
        ClientError::TimedOut { .. } => "no answer in time".to_owned(),
        ClientError::Io { .. } => "the connection is closed".to_owned(),
        _ => format!("no answer: {error}"),
    }
}

/// The versions of each API that a server has.
pub struct Versions {
    server: &'static str,
    by_api: BTreeMap<i16, RangeInclusive<i16>>,
}

impl Versions {
    /// Asks a server for them; `server` is its name in messages.
    ///
    /// # Errors
    /// It does not answer.
    pub async fn ask(server: &'static str, client: &Client) -> Result<Self, ClientError> {
        let apis = client.send(To::Any, &api_versions()).await?.api_keys;
        let by_api = apis.iter().map(|api| (api.api_key, api.min_version..=api.max_version)).collect();
        Ok(Self { server, by_api })
    }

    /// One of the `wanted` versions that both servers have: every other `choice` is the last one.
    ///
    /// # Errors
    /// There is none.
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
        versions.with_context(|| format!("{} does not serve {}", self.server, api.name()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn versions_are_those_that_both_have() {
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
