//! A subject's compatibility level, read and changed on behalf of a principal.

use chronik_access::Operation as Right;
use chronik_http::Requester;
use serde_json::Map;

use crate::authorization::SubjectAuthorizer;
use crate::decide::{self, RegistryDecision};
use crate::error::RegistryError;
use crate::names::normal;
use crate::registry::Registry;
use crate::settings::{Compatibility, Config, LEVEL};
use crate::state::RegistryState;

/// The compatibility level of a subject.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SubjectLevel {
    /// The level that is set for the subject itself.
    pub own: Option<Compatibility>,
    /// The level that applies without its own.
    pub fallback: Compatibility,
    /// Whether the fallback comes from the context or the registry. As in Confluent's registry, a subject with other
    /// settings of its own inherits no level, and has the default.
    pub inherits: bool,
}

fn level_of(state: &RegistryState, subject: &str) -> SubjectLevel {
    let config = state.own_config(subject).cloned().unwrap_or_default();
    let own = config.compatibility_level;
    let inherits = config.without_level() == Config::default();
    let inherited = state.inherited_config(subject).and_then(|config| config.compatibility_level);
    SubjectLevel { own, fallback: inherited.filter(|_| inherits).unwrap_or_default(), inherits }
}

impl Registry {
    /// Returns a subject's compatibility level.
    ///
    /// # Errors
    /// The caller may not describe the subject, or the registry is unavailable.
    pub async fn level_for(&self, caller: &Requester, subject: &str) -> Result<SubjectLevel, RegistryError> {
        let (rights, subject) = (SubjectAuthorizer(caller.clone()), normal(subject));
        self.read(move |state, _| {
            rights.check(Right::Describe, &subject)?;
            Ok(level_of(state, &subject))
        })
        .await
    }

    /// Sets a subject's compatibility level by its name, or removes it. The subject's other settings stay.
    ///
    /// # Errors
    /// The caller is not authorized, the level is unknown, the subject is read-only, or the registry is unavailable.
    pub async fn set_level_for(
        &self,
        caller: &Requester,
        subject: &str,
        level: Option<&str>,
    ) -> Result<(), RegistryError> {
        let (rights, subject) = (SubjectAuthorizer(caller.clone()), normal(subject));
        let level = level.map(str::to_owned);
        self.write(move |state, _| {
            rights.check(Right::Alter, &subject)?;
            let records = match &level {
                None if state.own_config(&subject).is_none() => Vec::new(),
                // An empty config would keep the subject from inheriting.
                None if level_of(state, &subject).inherits => decide::delete_config(state, &subject)?.records,
                _ => {
                    let request = Map::from_iter([(LEVEL.to_owned(), level.clone().into())]);
                    decide::set_config(state, &subject, request)?.records
                }
            };
            Ok(RegistryDecision { response: (), records })
        })
        .await
    }
}
