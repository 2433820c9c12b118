//! The compatibility level and the mode, of a subject or (`None`) of the whole registry.

use reqwest::Method;
use serde::de::{DeserializeOwned, IgnoredAny};
use serde_json::{Value, json};

use super::{SchemaRegistry, encoded};
use crate::HttpError;

/// The error codes for a subject without its own config or mode. Older registries use the first for both.
const NOT_SET: [u64; 3] = [40401, 40408, 40409];

/// A setting of a subject or of the whole registry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RegistrySetting {
    /// The compatibility level, such as `BACKWARD`.
    Compatibility,
    /// The mode, such as `READONLY`.
    Mode,
}

impl RegistrySetting {
    /// Returns the name of the setting in a request.
    pub fn name(self) -> &'static str {
        match self {
            Self::Compatibility => "compatibility",
            Self::Mode => "mode",
        }
    }

    fn response_field(self) -> &'static str {
        match self {
            Self::Compatibility => "compatibilityLevel",
            Self::Mode => "mode",
        }
    }

    fn path(self, subject: Option<&str>) -> String {
        let route = match self {
            Self::Compatibility => "/config",
            Self::Mode => "/mode",
        };
        subject.map_or_else(|| route.to_owned(), |subject| format!("{route}/{}", encoded(subject)))
    }
}

impl SchemaRegistry {
    /// Returns the value that is set for a subject or, with `is_inherited`, the one that applies to it.
    ///
    /// # Errors
    /// Fails if the request fails.
    pub async fn setting(
        &self,
        setting: RegistrySetting,
        subject: Option<&str>,
        is_inherited: bool,
    ) -> Result<Option<String>, HttpError> {
        let path = format!("{}?defaultToGlobal={is_inherited}", setting.path(subject));
        let found = self.stored_settings(&path).await?;
        Ok(found.get(setting.response_field()).and_then(Value::as_str).map(str::to_owned))
    }

    /// Returns the whole config of a subject, a context or the registry; `None` if it has none of its own.
    ///
    /// # Errors
    /// Fails if the request fails.
    pub async fn own_config<T: DeserializeOwned>(
        &self,
        subject: Option<&str>,
    ) -> Result<Option<T>, HttpError> {
        match self.send_request(&RegistrySetting::Compatibility.path(subject), None).await {
            Err(HttpError::Refused { code: Some(code), .. }) if NOT_SET.contains(&code) => Ok(None),
            response => response.map(Some),
        }
    }

    /// Sets a value. `is_forced` allows the mode `IMPORT` although schemas exist.
    ///
    /// # Errors
    /// Fails if the request fails or is rejected.
    pub async fn set_setting(
        &self,
        setting: RegistrySetting,
        subject: Option<&str>,
        value: &str,
        is_forced: bool,
    ) -> Result<(), HttpError> {
        let path = setting.path(subject) + if is_forced { "?force=true" } else { "" };
        self.send::<IgnoredAny>(Method::PUT, &path, Some(&json!({setting.name(): value}))).await.map(drop)
    }

    /// Removes a subject's own value, so that it inherits the registry's. That needs its whole config to be deleted. So
    /// if the config has other entries, such as an alias, this changes nothing and returns their names.
    ///
    /// # Errors
    /// Fails if the request fails or is rejected.
    pub async fn unset_setting(
        &self,
        setting: RegistrySetting,
        subject: &str,
    ) -> Result<Vec<String>, HttpError> {
        let path = setting.path(Some(subject));
        let Value::Object(mut stored) = self.stored_settings(&path).await? else { return Ok(Vec::new()) };
        stored.retain(|name, value| name != setting.response_field() && !value.is_null());
        if stored.is_empty() {
            self.send::<IgnoredAny>(Method::DELETE, &path, None).await?;
        }
        Ok(stored.keys().cloned().collect())
    }

    /// Fetches a config or a mode; null if none is set.
    async fn stored_settings(&self, path: &str) -> Result<Value, HttpError> {
        match self.send_request(path, None).await {
            Err(HttpError::Refused { code: Some(code), .. }) if NOT_SET.contains(&code) => Ok(Value::Null),
            response => response,
        }
    }
}
