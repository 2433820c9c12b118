//! Self-contained client properties, as a cluster link stores them.
//!
//! The CLI reads the files that a properties file names, and sends their content. A node accepts only the properties
//! that it uses, and none that names a file, an unknown class or a config provider. Its errors contain no values.

mod convert;

use chronik_auth::{ClientTls, TicketSource, TlsSettings, TlsSource};

pub use self::convert::InlineProperties;
use crate::client_properties::jaas_options;
use crate::msk_properties as msk;
use crate::oauth::TokenOrigin;
use crate::oauth_properties::{ENDPOINT_URL, is_built_in_class};
use crate::{ClientProperties, HttpUrl, PropertiesError, SecuritySettings};

const JAAS: &str = "sasl.jaas.config";
const REGISTRY_URL: &str = "schema.registry.url";
const REGISTRY_PREFIX: &str = "schema.registry.";
const REGISTRY_URLS_MAX: usize = 16;

const PLAIN_MODULE: &str = "org.apache.kafka.common.security.plain.PlainLoginModule";
const SCRAM_MODULE: &str = "org.apache.kafka.common.security.scram.ScramLoginModule";
const OAUTH_MODULE: &str = "org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule";

/// The JAAS options besides `extension_*` and `ssl.truststore.*`. The last two are common, and have no effect.
const JAAS_OPTIONS: [&str; 8] =
    ["username", "password", "tokenauth", "clientId", "clientSecret", "scope", "serviceName", "ssl.protocol"];

/// The beginnings of the properties that affect how a client connects.
const SECURITY_PREFIXES: [&str; 6] = ["security.", "sasl.", "ssl.", "https.", "basic.auth.", REGISTRY_PREFIX];

const NO_FILES: &str = "a node reads no files for a link: pass the properties to `chronik link` with \
     --source-config, or put the content in ssl.truststore.certificates, ssl.keystore.certificate.chain, \
     ssl.keystore.key, https.ca.pem, sasl.oauthbearer.token, sasl.aws.secret.access.key or \
     sasl.kerberos.keytab.base64";
const NO_TICKET_CACHE: &str = "a link cannot use a ticket cache for GSSAPI, which is the default of sasl.mechanism: \
     name a keytab in the properties of --source-config, or put its content in sasl.kerberos.keytab.base64";
const NO_PROVIDERS: &str = "a link does not support config providers: write the values themselves";

/// How to reach the schema registry of a link's source.
#[derive(Clone, Debug)]
pub struct SourceRegistry {
    /// The registry's servers; at least one.
    pub urls: Vec<HttpUrl>,
    /// The TLS settings for `https`, and the HTTP Basic credentials.
    pub settings: SecuritySettings,
}

impl ClientProperties {
    /// Returns the settings for a link's source, and for its schema registry. They name no file.
    ///
    /// # Errors
    /// Fails if a property is invalid, is not self-contained, or has no effect.
    pub fn inline_settings(&self) -> Result<(SecuritySettings, Option<SourceRegistry>), PropertiesError> {
        for (name, value) in self.pairs().filter(|(_, value)| !value.is_empty()) {
            if names_file(name) || (name == JAAS && jaas_options(value)?.keys().any(|name| names_file(name)))
            {
                return Err(self.rejected(name, NO_FILES));
            }
            if name.starts_with("config.providers") {
                return Err(self.rejected(name, NO_PROVIDERS));
            }
        }
        let (settings, registry) = self.link_settings().map_err(|error| match error {
            PropertiesError::Value { name, problem, .. } => PropertiesError::invalid(name, &problem),
            other => other,
        })?;
        require_inline(&settings)?;
        registry.iter().try_for_each(|registry| require_inline(&registry.settings))?;
        if let Some(name) = self.unused().next() {
            let problem =
                "it has no effect on this link: remove it, or check security.protocol and sasl.mechanism";
            return Err(self.rejected(name, problem));
        }
        Ok((settings, registry))
    }

    /// Parses everything that a link uses, without I/O.
    fn link_settings(&self) -> Result<(SecuritySettings, Option<SourceRegistry>), PropertiesError> {
        self.reject_plugins()?;
        let settings = self.security(None, None)?;
        if let Some(tickets) = settings.login.as_ref().and_then(|login| login.kerberos.as_ref()) {
            if matches!(tickets.login.source, TicketSource::Cache(_)) {
                return Err(PropertiesError::Missing(NO_TICKET_CACHE));
            }
        } else if settings.login.is_some() {
            self.get(JAAS).map_or(Ok(()), check_jaas)?;
        }
        let registry =
            self.get(REGISTRY_URL).map(|urls| self.source_registry(urls, &settings)).transpose()?;
        Ok((settings, registry))
    }

    fn reject_plugins(&self) -> Result<(), PropertiesError> {
        for (name, value) in self.pairs() {
            if value.is_empty() || !SECURITY_PREFIXES.iter().any(|prefix| name.starts_with(prefix)) {
                continue;
            }
            if has_provider_reference(value) {
                return Err(self.rejected(name, NO_PROVIDERS));
            }
            if (name.ends_with(".class") || name == "security.providers") && !is_built_in_class(value) {
                let problem = "a link cannot load Java classes: remove the property, and use a client \
                               certificate, PLAIN, SCRAM, GSSAPI, MSK IAM, or OAUTHBEARER with client credentials";
                return Err(self.rejected(name, problem));
            }
        }
        Ok(())
    }

    fn source_registry(
        &self,
        urls: &str,
        cluster: &SecuritySettings,
    ) -> Result<SourceRegistry, PropertiesError> {
        let parse = |url: &str| {
            let parsed = HttpUrl::parse(url.trim()).filter(|_| !url.contains(['@', '?', '#']))?;
            chronik_base::parse_servers(&parsed.address).is_ok_and(|all| all.len() == 1).then_some(parsed)
        };
        let urls: Option<Vec<HttpUrl>> = urls.split(',').take(REGISTRY_URLS_MAX + 1).map(parse).collect();
        let urls = urls.filter(|urls| urls.len() <= REGISTRY_URLS_MAX).ok_or_else(|| {
            let problem = format!(
                "list up to {REGISTRY_URLS_MAX} URLs such as https://HOST:8081, and put credentials in \
                 basic.auth.user.info"
            );
            PropertiesError::invalid(REGISTRY_URL, &problem)
        })?;
        let tls = urls.iter().any(|url| url.is_tls).then(|| match self.has_registry_tls() {
            true => self.tls(REGISTRY_PREFIX),
            // A public CA issues certificates for any domain, so the host name is always verified.
            false => ClientTls {
                also_trusts_system: true,
                any_name: false,
                ..cluster.tls.clone().unwrap_or_default()
            },
        });
        Ok(SourceRegistry { urls, settings: SecuritySettings { tls, login: self.registry_login()? } })
    }

    /// Returns whether the registry has TLS settings of its own, rather than the cluster's.
    fn has_registry_tls(&self) -> bool {
        self.pairs().any(|(name, _)| name.starts_with("schema.registry.ssl."))
    }

    fn rejected(&self, name: &str, problem: &str) -> PropertiesError {
        PropertiesError::invalid(self.shown_name(name), problem)
    }

    fn shown_name<'a>(&self, name: &'a str) -> &'a str {
        match name.len() <= 100 && self.is_printable_name(name) {
            true => name,
            false => "a malformed property (not shown, in case it is part of a password)",
        }
    }
}

fn names_file(name: &str) -> bool {
    [".location", ".file", ".keytab"].iter().any(|ending| name.ends_with(ending))
}

/// Returns whether `value` contains `${provider:key}` (KIP-297).
fn has_provider_reference(value: &str) -> bool {
    value.split("${").skip(1).any(|rest| rest.split_once('}').is_some_and(|(inside, _)| inside.contains(':')))
}

fn check_jaas(config: &str) -> Result<(), PropertiesError> {
    let module = config.split_whitespace().next().unwrap_or_default();
    if ![PLAIN_MODULE, SCRAM_MODULE, OAUTH_MODULE, msk::LOGIN_MODULE].contains(&module) {
        let problem = format!("unknown login module: use {SCRAM_MODULE}, {PLAIN_MODULE} or {OAUTH_MODULE}");
        return Err(PropertiesError::invalid(JAAS, &problem));
    }
    let is_known = |name: &String| {
        JAAS_OPTIONS.contains(&name.as_str())
            || msk::JAAS_OPTIONS.contains(&name.as_str())
            || name.starts_with("extension_")
            || name.starts_with("ssl.truststore.")
    };
    if !jaas_options(config)?.keys().all(is_known) {
        let problem =
            format!("unknown option: use only {}, extension_* and ssl.truststore.*", JAAS_OPTIONS.join(", "));
        return Err(PropertiesError::invalid(JAAS, &problem));
    }
    Ok(())
}

fn require_inline(settings: &SecuritySettings) -> Result<(), PropertiesError> {
    let tickets = settings.login.as_ref().and_then(|login| login.kerberos.as_deref());
    if tickets.is_some_and(|tickets| !matches!(tickets.login.source, TicketSource::Keytab(_))) {
        return Err(PropertiesError::invalid(JAAS, NO_FILES));
    }
    let mut sources = settings.tls.as_ref().map(ClientTls::sources).unwrap_or_default();
    match settings.login.as_ref().and_then(|login| login.oauth.as_deref()).map(|oauth| &oauth.origin) {
        Some(TokenOrigin::File(_)) => return Err(PropertiesError::invalid(ENDPOINT_URL, NO_FILES)),
        Some(TokenOrigin::Endpoint(endpoint)) => {
            sources.extend(endpoint.trust.iter().map(|trust| &trust.source))
        }
        Some(TokenOrigin::Static(_) | TokenOrigin::Msk(_) | TokenOrigin::Source(_)) | None => {}
    }
    sources.into_iter().try_for_each(require_plain_pem)
}

/// Stores and encrypted keys choose the time and memory that their decryption takes, so a node opens neither.
fn require_plain_pem(source: &TlsSource) -> Result<(), PropertiesError> {
    let TlsSource::Text { setting, pem } = source else { return Err(PropertiesError::Missing(NO_FILES)) };
    if !pem.expose().contains("-----BEGIN ") {
        return Err(PropertiesError::invalid(setting, "it is not PEM: give the text from -----BEGIN on"));
    }
    if pem.expose().contains("ENCRYPTED PRIVATE KEY") {
        let problem = "the key is encrypted: pass the properties to `chronik link` with --source-config, or \
                       decrypt it with `openssl pkey -in FILE`";
        return Err(PropertiesError::invalid(setting, problem));
    }
    Ok(())
}
