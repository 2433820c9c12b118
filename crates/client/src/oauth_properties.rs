//! The OAUTHBEARER properties of Kafka's Java client and of librdkafka.

use std::collections::{BTreeMap, HashMap};

use chronik_auth::{SaslClient, Secret, TrustStore};
use reqwest::Url;

use crate::msk_properties::is_msk_class;
use crate::oauth::{OauthSettings, TokenEndpoint, TokenOrigin};
use crate::{ClientProperties, PropertiesError};

pub(crate) const STATIC_TOKEN: &str = "sasl.oauthbearer.token";
pub(crate) const ENDPOINT_URL: &str = "sasl.oauthbearer.token.endpoint.url";

/// The package of Kafka's OAUTHBEARER classes.
const PACKAGE: &str = "org.apache.kafka.common.security.oauthbearer.";

/// The classes in [`PACKAGE`] whose behaviour is built in.
const BUILT_IN_CLASSES: [&str; 5] = [
    "OAuthBearerLoginCallbackHandler",
    "secured.OAuthBearerLoginCallbackHandler",
    "DefaultJwtRetriever",
    "ClientCredentialsJwtRetriever",
    "FileJwtRetriever",
];

pub(crate) fn is_built_in_class(class: &str) -> bool {
    class.strip_prefix(PACKAGE).is_some_and(|name| BUILT_IN_CLASSES.contains(&name)) || is_msk_class(class)
}

impl ClientProperties {
    /// Returns the OAUTHBEARER settings. `jaas` has the options of `sasl.jaas.config`.
    pub(crate) fn oauth(&self, jaas: &HashMap<String, String>) -> Result<OauthSettings, PropertiesError> {
        // Other clients need these to select what is built in here.
        self.get("sasl.oauthbearer.method");
        for (name, _) in self.pairs().filter(|(_, value)| is_built_in_class(value)) {
            self.get(name);
        }
        Ok(OauthSettings { origin: self.token_origin(jaas)?, extensions: self.extensions(jaas)? })
    }

    fn token_origin(&self, jaas: &HashMap<String, String>) -> Result<TokenOrigin, PropertiesError> {
        if let Some(signer) = self.msk_signer(jaas)? {
            return Ok(TokenOrigin::Msk(signer));
        }
        let url = match (self.get(STATIC_TOKEN), self.get(ENDPOINT_URL)) {
            (Some(token), None) => return Ok(TokenOrigin::Static(Secret::from(token.trim()))),
            (None, Some(url)) => url,
            _ => {
                return Err(PropertiesError::Missing(
                    "OAUTHBEARER needs exactly one of sasl.oauthbearer.token.endpoint.url and \
                     sasl.oauthbearer.token",
                ));
            }
        };
        let invalid =
            || PropertiesError::invalid(ENDPOINT_URL, "use https://HOST/PATH, without a user or password");
        let url = Url::parse(url).map_err(|_| invalid())?;
        if url.scheme() == "file" {
            let path = url.to_file_path().map_err(|()| invalid())?;
            return Ok(TokenOrigin::File(path.to_string_lossy().into_owned()));
        }
        if !matches!(url.scheme(), "http" | "https") || !url.username().is_empty() || url.password().is_some()
        {
            return Err(invalid());
        }
        Ok(TokenOrigin::Endpoint(Box::new(self.token_endpoint(url, jaas)?)))
    }

    fn token_endpoint(
        &self,
        url: Url,
        jaas: &HashMap<String, String>,
    ) -> Result<TokenEndpoint, PropertiesError> {
        let first = |names: &[&str], option: &str| {
            let property = names.iter().find_map(|name| self.get(&format!("sasl.oauthbearer.{name}")));
            property
                .map(str::to_owned)
                .or_else(|| jaas.get(option).filter(|value| !value.is_empty()).cloned())
        };
        let id = first(&["client.credentials.client.id", "client.id"], "clientId");
        let secret = first(&["client.credentials.client.secret", "client.secret"], "clientSecret");
        let (client_id, secret) = id.zip(secret).ok_or(PropertiesError::Missing(
            "the OAuth client id or secret is missing: set sasl.oauthbearer.client.id and \
             sasl.oauthbearer.client.secret, or clientId and clientSecret in sasl.jaas.config",
        ))?;
        let urlencode = self.get("sasl.oauthbearer.header.urlencode").unwrap_or("false");
        let encodes_credentials = urlencode.to_ascii_lowercase().parse::<bool>().map_err(|_| {
            PropertiesError::invalid("sasl.oauthbearer.header.urlencode", "use true or false")
        })?;
        Ok(TokenEndpoint {
            url,
            client_id,
            client_secret: Secret::from(secret),
            scope: first(&["scope"], "scope"),
            encodes_credentials,
            trust: self.endpoint_trust(jaas),
        })
    }

    /// Java takes the endpoint's trust store from the JAAS options.
    fn endpoint_trust(&self, jaas: &HashMap<String, String>) -> Option<TrustStore> {
        let source = self.source("", &["https.ca.location"], &["https.ca.pem"]);
        let trust = source.map(|source| TrustStore { source, password: None });
        trust.or_else(|| Self::from_pairs(jaas.clone()).tls("").trust)
    }

    fn extensions(
        &self,
        jaas: &HashMap<String, String>,
    ) -> Result<BTreeMap<String, String>, PropertiesError> {
        let of_jaas =
            jaas.iter().filter_map(|(name, value)| Some((name.strip_prefix("extension_")?, value.as_str())));
        let listed = self.get("sasl.oauthbearer.extensions").unwrap_or_default().split_terminator(',');
        let listed = listed.map(|pair| pair.trim().split_once('=').unwrap_or((pair, "")));
        let mut extensions = BTreeMap::new();
        for (name, value) in of_jaas.chain(listed) {
            if !SaslClient::is_valid_extension(name, value) {
                return Err(PropertiesError::invalid(
                    "sasl.oauthbearer.extensions or sasl.jaas.config",
                    "write an extension as NAME=VALUE, with a name of letters (not \"auth\") and an ASCII value",
                ));
            }
            extensions.insert(name.to_owned(), value.to_owned());
        }
        Ok(extensions)
    }
}
