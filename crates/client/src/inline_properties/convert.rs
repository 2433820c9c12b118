//! Replaces the files that client properties name with their content.

use std::collections::BTreeMap;
use std::fmt;

use chronik_auth::{ClientTls, KerberosLogin, Keytab, TicketSource};

use super::{JAAS, NO_TICKET_CACHE, OAUTH_MODULE, REGISTRY_PREFIX, REGISTRY_URL, SCRAM_MODULE};
use crate::kerberos_properties::{KEYTAB, KEYTAB_CONTENT, PRINCIPAL, SERVICE_NAME};
use crate::msk_properties as msk;
use crate::oauth::{OauthSettings, TokenEndpoint, TokenOrigin, read_token};
use crate::oauth_properties::{ENDPOINT_URL, STATIC_TOKEN};
use crate::{ClientProperties, Login, PropertiesError, Security};

/// Client properties that need no files.
#[derive(Default)]
pub struct InlineProperties {
    /// The properties, with passwords and decrypted keys.
    pub properties: BTreeMap<String, String>,
    /// The names of the properties that a link does not use. They are safe to print.
    pub ignored: Vec<String>,
}

impl fmt::Debug for InlineProperties {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("InlineProperties").field("ignored", &self.ignored).finish_non_exhaustive()
    }
}

impl ClientProperties {
    /// Reads the JKS, PKCS#12, PEM, keytab and token files that the properties name, and returns equivalent properties that
    /// [`ClientProperties::inline_settings`] accepts. They do not include the bootstrap servers.
    ///
    /// # Errors
    /// Fails if a file is unusable, or a property is invalid, or needs a Java class or a config provider.
    pub fn inline(&self) -> Result<InlineProperties, PropertiesError> {
        let (settings, registry) = self.link_settings()?;
        let mut inline = InlineProperties::default();
        for name in ["security.protocol", REGISTRY_URL] {
            inline.set(name, self.get(name).unwrap_or_default());
        }
        if let Some(tls) = &settings.tls {
            inline.add_tls("", tls)?;
        }
        if let Some(login) = &settings.login {
            inline.add_login(login)?;
        }
        let registry = registry.map(|registry| registry.settings).unwrap_or_default();
        if let Some(tls) = registry.tls.filter(|_| self.has_registry_tls()) {
            inline.add_tls(REGISTRY_PREFIX, &tls)?;
        }
        if let Some(login) = registry.login {
            inline.set("basic.auth.user.info", &format!("{}:{}", login.user, login.password.expose()));
        }
        let ignored =
            self.unused().filter(|name| !matches!(*name, "bootstrap.servers" | "metadata.broker.list"));
        inline.ignored = ignored.map(|name| self.shown_name(name).to_owned()).collect();
        Ok(inline)
    }
}

impl InlineProperties {
    /// Sets a property, unless the value is empty.
    fn set(&mut self, name: &str, value: &str) {
        if !value.is_empty() {
            self.properties.insert(name.to_owned(), value.to_owned());
        }
    }

    fn add_tls(&mut self, prefix: &str, tls: &ClientTls) -> Result<(), PropertiesError> {
        let mut set = |name: &str, value: &str| self.set(&format!("{prefix}ssl.{name}"), value);
        if let Some(trust) = &tls.trust {
            set("truststore.certificates", &trust.to_pem()?);
        }
        if let Some(identity) = &tls.identity {
            // Only here can the error about an expired certificate or a wrong key name the file.
            Security::new(Some(tls), None)?;
            let (chain, key) = identity.to_pem()?;
            set("keystore.certificate.chain", &chain);
            set("keystore.key", key.expose());
        }
        set("endpoint.identification.algorithm", if tls.any_name { "none" } else { "https" });
        set("enabled.protocols", &tls.protocols.versions.join(","));
        Ok(())
    }

    fn add_login(&mut self, login: &Login) -> Result<(), PropertiesError> {
        self.set("sasl.mechanism", login.mechanism.name());
        self.set("sasl.username", &login.user);
        self.set("sasl.password", login.password.expose());
        if login.is_delegation_token {
            self.set(JAAS, &format!("{SCRAM_MODULE} required tokenauth=\"true\";"));
        }
        login.kerberos.as_deref().map_or(Ok(()), |tickets| self.add_kerberos(&tickets.login))?;
        login.oauth.as_deref().map_or(Ok(()), |oauth| self.add_oauth(oauth))
    }

    fn add_kerberos(&mut self, login: &KerberosLogin) -> Result<(), PropertiesError> {
        let keytab = match &login.source {
            TicketSource::Keytab(keytab) => keytab.clone(),
            TicketSource::KeytabFile(path) => {
                Keytab::read(path).map_err(|error| PropertiesError::invalid(KEYTAB, &error.to_string()))?
            }
            TicketSource::Cache(_) => return Err(PropertiesError::Missing(NO_TICKET_CACHE)),
        };
        self.set(KEYTAB_CONTENT, keytab.to_base64().expose());
        self.set(SERVICE_NAME, &login.service_name);
        self.set(PRINCIPAL, login.principal.as_deref().unwrap_or_default());
        Ok(())
    }

    fn add_oauth(&mut self, oauth: &OauthSettings) -> Result<(), PropertiesError> {
        // Unlike sasl.oauthbearer.extensions, a JAAS option can contain commas.
        let mut words = vec![format!("{OAUTH_MODULE} required")];
        for (name, value) in &oauth.extensions {
            words.push(format!("extension_{name}=\"{}\"", value.replace('\\', "\\\\").replace('"', "\\\"")));
        }
        self.set(JAAS, &format!("{};", words.join(" ")));
        match &oauth.origin {
            TokenOrigin::Static(token) => self.set(STATIC_TOKEN, token.expose()),
            TokenOrigin::File(path) => {
                let token =
                    read_token(path).map_err(|problem| PropertiesError::invalid(ENDPOINT_URL, &problem))?;
                self.set(STATIC_TOKEN, token.expose());
            }
            TokenOrigin::Endpoint(endpoint) => self.add_endpoint(endpoint)?,
            TokenOrigin::Msk(signer) => {
                self.set(msk::REGION, &signer.region);
                self.set(msk::KEY_ID, &signer.key_id);
                self.set(msk::SECRET_KEY, signer.secret_key.expose());
                self.set(
                    msk::SESSION_TOKEN,
                    signer.session_token.as_ref().map_or("", |token| token.expose()),
                );
            }
            // Properties cannot name one.
            TokenOrigin::Source(_) => {}
        }
        Ok(())
    }

    fn add_endpoint(&mut self, endpoint: &TokenEndpoint) -> Result<(), PropertiesError> {
        self.set(ENDPOINT_URL, endpoint.url.as_str());
        self.set("sasl.oauthbearer.client.id", &endpoint.client_id);
        self.set("sasl.oauthbearer.client.secret", endpoint.client_secret.expose());
        self.set("sasl.oauthbearer.scope", endpoint.scope.as_deref().unwrap_or_default());
        if endpoint.encodes_credentials {
            self.set("sasl.oauthbearer.header.urlencode", "true");
        }
        if let Some(trust) = &endpoint.trust {
            self.set("https.ca.pem", &trust.to_pem()?);
        }
        Ok(())
    }
}
