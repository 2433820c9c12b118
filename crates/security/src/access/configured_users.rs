//! The users of `sasl.users`, which each listener can override.

use std::collections::HashMap;
use std::sync::Arc;

use chronik_access::{ScramCredential, ScramMechanism};
use chronik_auth::{DEFAULT_ITERATIONS, MockCredentials, credential_of};
use chronik_config::{ConfiguredUsers, Settings};

use super::ClientListener;

/// The credentials of one value of `sasl.users`, by user name.
pub(super) struct UserCredentials(HashMap<String, Vec<(ScramMechanism, ScramCredential)>>);

impl UserCredentials {
    /// Hashes the passwords. The salts equal those of the mock credentials, so clients cannot detect which users exist.
    fn new(users: &ConfiguredUsers, mock_credentials: &MockCredentials) -> Self {
        let hashed = users.0.iter().map(|(name, password)| {
            let of = |mechanism| {
                let salt = mock_credentials.salt(name, mechanism);
                // The setting has no empty password, which is the only invalid one.
                Some((
                    mechanism,
                    credential_of(password.expose(), mechanism, DEFAULT_ITERATIONS, &salt).ok()?,
                ))
            };
            (name.clone(), ScramMechanism::ALL.into_iter().filter_map(of).collect())
        });
        Self(hashed.collect())
    }

    pub(super) fn credential(&self, user: &str, mechanism: ScramMechanism) -> Option<ScramCredential> {
        let found = self.0.get(user)?.iter().find(|(of, _)| *of == mechanism);
        found.map(|(_, credential)| credential.clone())
    }
}

/// The configured users of each listener that has any, by the listener's name.
pub(super) struct ListenerUsers(Vec<(Option<String>, Arc<UserCredentials>)>);

impl ListenerUsers {
    /// Takes milliseconds for each user.
    pub(super) fn new(settings: &Settings, mock_credentials: impl Fn() -> MockCredentials) -> Self {
        let with_sasl = settings
            .listeners()
            .iter()
            .filter(|listener| listener.protocol.is_none_or(|protocol| protocol.uses_sasl()));
        let of_listeners = with_sasl.filter_map(|listener| {
            let users = Some(settings.config_of(listener).sasl_users).filter(|users| !users.0.is_empty())?;
            Some((listener.name.clone(), Arc::new(UserCredentials::new(&users, &mock_credentials()))))
        });
        Self(of_listeners.collect())
    }

    pub(super) fn of(&self, listener: Option<&ClientListener>) -> Option<Arc<UserCredentials>> {
        let wanted = listener.map(|listener| &listener.name);
        self.0.iter().find(|(name, _)| name.as_ref() == wanted).map(|(_, users)| users.clone())
    }
}
