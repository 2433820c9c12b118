//! Reads the client properties files used by Kafka's tools (`--command-config`) and by librdkafka.

use std::cell::Cell;
use std::collections::{BTreeMap, HashMap};
use std::iter::Peekable;
use std::str::Chars;
use std::sync::Arc;

use chronik_access::ScramMechanism;
use chronik_auth::{ClientTls, Mechanism, Protocols, Secret, TlsIdentity, TlsSource, TrustStore};

use crate::{Login, PropertiesError, SecuritySettings};

/// The mechanism of AWS's Java library. The same brokers accept OAUTHBEARER.
pub(crate) const MSK_MECHANISM: &str = "AWS_MSK_IAM";

impl SecuritySettings {
    /// Extracts the security settings from a client properties file, using the property names of Kafka's Java client or
    /// of librdkafka. Other properties are ignored.
    ///
    /// # Errors
    /// Fails if the file or a security property is invalid.
    pub fn from_properties(text: &str) -> Result<Self, PropertiesError> {
        ClientProperties::parse(text)?.security(None, None)
    }

    /// Extracts the security settings from parsed name-value pairs.
    ///
    /// # Errors
    /// Fails if a security property is invalid.
    pub fn from_pairs(
        properties: impl IntoIterator<Item = (String, String)>,
    ) -> Result<Self, PropertiesError> {
        ClientProperties::from_pairs(properties).security(None, None)
    }
}

/// The properties of a file. Tracks which of them were read, so that the caller can report the others.
#[derive(Default)]
pub struct ClientProperties(BTreeMap<String, Property>);

struct Property {
    value: String,
    is_used: Cell<bool>,
}

impl ClientProperties {
    /// Parses a file in Java's properties format.
    ///
    /// # Errors
    /// Fails if the text is not in that format.
    pub fn parse(text: &str) -> Result<Self, PropertiesError> {
        let text = text.trim_start_matches('\u{feff}');
        let mut reader =
            java_properties::PropertiesIter::new_with_encoding(text.as_bytes(), encoding_rs::UTF_8);
        let mut pairs = Vec::new();
        reader
            .read_into(|name, value| pairs.push((name, value.trim().to_owned())))
            .map_err(|error| PropertiesError::Form(error.to_string()))?;
        Ok(Self::from_pairs(pairs))
    }

    /// Creates properties from names and values.
    pub fn from_pairs(pairs: impl IntoIterator<Item = (String, String)>) -> Self {
        let property = |(name, value)| (name, Property { value, is_used: Cell::new(false) });
        Self(pairs.into_iter().map(property).collect())
    }

    /// Returns the value of a property unless it is missing or empty, and marks the property as used.
    pub fn get(&self, name: &str) -> Option<&str> {
        self.get_even_empty(name).filter(|value| !value.is_empty())
    }

    fn get_even_empty(&self, name: &str) -> Option<&str> {
        let property = self.0.get(name)?;
        property.is_used.set(true);
        Some(&property.value)
    }

    /// Returns all names and values, including secrets, without marking them as used.
    pub fn pairs(&self) -> impl Iterator<Item = (&str, &str)> {
        self.0.iter().map(|(name, property)| (name.as_str(), property.value.as_str()))
    }

    /// Returns the names of the unread properties, in alphabetical order.
    pub fn unused(&self) -> impl Iterator<Item = &str> {
        self.0.iter().filter(|(_, property)| !property.is_used.get()).map(|(name, _)| name.as_str())
    }

    /// Returns whether `name` is safe to print. The rest of a wrapped password also parses as a property.
    pub fn is_printable_name(&self, name: &str) -> bool {
        /// Nearly every property of Kafka's clients has one of these.
        const PROPERTY_WORDS: &str = "api auth auto batch bootstrap broker buffer bytes class classes client compression \
            config connections consumer deserializer enable fetch group https id isolation level max metadata metric \
            metrics ms partition partitioner producer protocol providers queue request sasl schema security serializer \
            servers socket ssl sso topic";
        let has_value = self.0.get(name).is_some_and(|property| !property.value.trim_matches('=').is_empty());
        let is_dotted =
            name.contains('.') && name.chars().all(|c| matches!(c, 'a'..='z' | '0'..='9' | '.' | '_' | '-'));
        let is_security = name.starts_with("ssl.") || name.starts_with("sasl.");
        let has_known_word = name.split('.').any(|word| PROPERTY_WORDS.split(' ').any(|known| known == word));
        (is_dotted && has_known_word && (has_value || is_security))
            || ["acks", "debug", "partitioner", "retries"].contains(&name)
    }

    /// Returns `bootstrap.servers`, or librdkafka's alias for it.
    ///
    /// # Errors
    /// Fails if the file appears to name a cluster in another way. Using a default address would then reach the wrong
    /// cluster.
    pub fn bootstrap_servers(&self) -> Result<Option<&str>, PropertiesError> {
        let servers = self.get("bootstrap.servers").or_else(|| self.get("metadata.broker.list"));
        if servers.is_some_and(|servers| servers.contains('@')) {
            return Err(PropertiesError::Missing(
                "bootstrap.servers contains \"@\": use HOST:PORT, and put credentials in sasl.username and sasl.password",
            ));
        }
        let names_cluster = |(name, property): &(&String, &Property)| {
            let name = name.to_ascii_lowercase();
            let has_port =
                property.value.rsplit_once(':').is_some_and(|(_, port)| port.trim().parse::<u16>().is_ok());
            // A typo leaves one of these words intact.
            let is_misspelt =
                has_port && ["boot", "strap", "server", "broker"].iter().any(|word| name.contains(word));
            name.contains("bootstrap") || name.ends_with("broker.list") || is_misspelt
        };
        match self.0.iter().find(names_cluster) {
            Some((name, _)) if servers.is_none() => Err(PropertiesError::NoServers(name.clone())),
            _ => Ok(servers),
        }
    }

    /// Strips the scheme that repeats `security.protocol`, as in `SASL_SSL://host:9093`, from `servers`.
    pub fn without_protocol(&self, servers: &str) -> String {
        let protocol = self.get("security.protocol").unwrap_or("PLAINTEXT");
        let addresses = servers.split(',').map(|server| match server.trim().split_once("://") {
            Some((scheme, address)) if scheme.eq_ignore_ascii_case(protocol) => address,
            _ => server,
        });
        addresses.collect::<Vec<_>>().join(",")
    }

    /// Returns the security settings. `user` (with its password) and `ca` come from flags: they enable SASL and TLS,
    /// and replace the file's credentials and trust store.
    pub(crate) fn security(
        &self,
        user: Option<(&str, Secret)>,
        ca: Option<&str>,
    ) -> Result<SecuritySettings, PropertiesError> {
        let protocol = self.get("security.protocol").unwrap_or("PLAINTEXT").to_ascii_uppercase();
        let (is_tls, is_sasl) = match protocol.as_str() {
            "PLAINTEXT" => (false, false),
            "SSL" => (true, false),
            "SASL_PLAINTEXT" => (false, true),
            "SASL_SSL" => (true, true),
            _ => {
                return Err(PropertiesError::Value {
                    name: "security.protocol",
                    value: protocol,
                    problem: "use PLAINTEXT, SSL, SASL_PLAINTEXT or SASL_SSL".to_owned(),
                });
            }
        };
        let login = match user {
            Some((user, password)) => {
                for replaced in ["sasl.jaas.config", "sasl.username", "sasl.password"] {
                    self.get(replaced);
                }
                let mechanism = is_sasl.then(|| self.mechanism().ok()).flatten();
                let mechanism =
                    mechanism.filter(|mechanism| matches!(mechanism, Mechanism::Plain | Mechanism::Scram(_)));
                Some(Login::new(
                    mechanism.unwrap_or(Mechanism::Scram(ScramMechanism::Sha512)),
                    user,
                    password,
                ))
            }
            None => is_sasl.then(|| self.login()).transpose()?,
        };
        let mut tls = (is_tls || ca.is_some()).then(|| self.tls(""));
        if let (Some(tls), Some(ca)) = (&mut tls, ca) {
            tls.trust = Some(TrustStore { source: TlsSource::File(ca.into()), password: None });
        }
        Ok(SecuritySettings { tls, login })
    }

    /// Returns the HTTP Basic credentials for an external schema registry, configured as for Confluent's clients. The
    /// cluster's credentials are used only with `SASL_INHERIT`.
    ///
    /// # Errors
    /// Fails on `SASL_INHERIT` without usable SASL credentials, and on credentials without a colon.
    pub fn registry_login(&self) -> Result<Option<Login>, PropertiesError> {
        let get = |name: &str| self.get(name).or_else(|| self.get(&format!("schema.registry.{name}")));
        if get("basic.auth.credentials.source") == Some("SASL_INHERIT") {
            let Login { user, password, oauth: None, kerberos: None, .. } = self.login()? else {
                return Err(PropertiesError::Missing(
                    "SASL_INHERIT needs a password, and OAUTHBEARER and GSSAPI have none: set \
                     basic.auth.credentials.source=USER_INFO and basic.auth.user.info",
                ));
            };
            return Ok(Some(Login::new(Mechanism::Plain, &user, password)));
        }
        let Some(pair) = get("basic.auth.user.info") else { return Ok(None) };
        let (user, password) = pair.split_once(':').ok_or(PropertiesError::Missing(
            "basic.auth.user.info has no password: expected USER:PASSWORD",
        ))?;
        Ok(Some(Login::new(Mechanism::Plain, user, Secret::from(password))))
    }

    /// Returns the first of these properties that is set: file names first, then inline PEM.
    pub(crate) fn source(&self, prefix: &str, files: &[&str], texts: &[&str]) -> Option<TlsSource> {
        let file = files.iter().find_map(|name| self.get(&format!("{prefix}{name}")));
        let text = |name: &&str| {
            let setting = format!("{prefix}{name}");
            self.secret(&setting).map(|pem| TlsSource::Text { setting, pem })
        };
        file.map(|path| TlsSource::File(path.into())).or_else(|| texts.iter().find_map(text))
    }

    fn secret(&self, name: &str) -> Option<Secret> {
        self.get(name).map(Secret::from)
    }

    fn mechanism(&self) -> Result<Mechanism, PropertiesError> {
        let name = self.get("sasl.mechanism").or_else(|| self.get("sasl.mechanisms")).unwrap_or("GSSAPI");
        if name == MSK_MECHANISM {
            return Ok(Mechanism::OauthBearer);
        }
        name.parse::<Mechanism>().map_err(|_| PropertiesError::Value {
            name: "sasl.mechanism",
            value: name.to_owned(),
            problem: "use SCRAM-SHA-512, SCRAM-SHA-256, PLAIN, OAUTHBEARER or GSSAPI".to_owned(),
        })
    }

    fn login(&self) -> Result<Login, PropertiesError> {
        let mechanism = self.mechanism()?;
        let mut jaas = jaas_options(self.get("sasl.jaas.config").unwrap_or_default())?;
        if mechanism == Mechanism::OauthBearer {
            let oauth = Some(Arc::new(self.oauth(&jaas)?));
            return Ok(Login { oauth, ..Login::new(mechanism, "", Secret::default()) });
        }
        if mechanism == Mechanism::Gssapi {
            let kerberos = Some(Arc::new(self.kerberos(&jaas)?));
            return Ok(Login { kerberos, ..Login::new(mechanism, "", Secret::default()) });
        }
        let is_delegation_token =
            jaas.remove("tokenauth").is_some_and(|value| value.eq_ignore_ascii_case("true"));
        if is_delegation_token && mechanism == Mechanism::Plain {
            return Err(PropertiesError::Value {
                name: "sasl.mechanism",
                value: mechanism.to_string(),
                problem: "a delegation token (tokenauth=\"true\") needs SCRAM-SHA-512 or SCRAM-SHA-256"
                    .to_owned(),
            });
        }
        let user = self.get("sasl.username").map(str::to_owned).or_else(|| jaas.remove("username"));
        let password = self.get("sasl.password").map(str::to_owned).or_else(|| jaas.remove("password"));
        match (user, password) {
            (Some(user), Some(password)) => {
                Ok(Login { is_delegation_token, ..Login::new(mechanism, &user, Secret::from(password)) })
            }
            _ => Err(PropertiesError::Missing(
                "the user name or password is missing: set sasl.jaas.config, or sasl.username and \
                 sasl.password",
            )),
        }
    }

    /// Returns `ssl.enabled.protocols` without the obsolete versions that many files still list.
    fn tls_versions(&self, prefix: &str) -> Vec<String> {
        let versions = self.get(&format!("{prefix}ssl.enabled.protocols")).unwrap_or_default();
        let versions = versions.split(',').map(str::trim);
        versions.filter(|version| !["", "TLSv1", "TLSv1.1"].contains(version)).map(str::to_owned).collect()
    }

    /// Returns the TLS settings in the properties that start with `prefix` and `ssl.`.
    pub(crate) fn tls(&self, prefix: &str) -> ClientTls {
        let prefixed = |name: &str| format!("{prefix}{name}");
        // The type of a store is detected from its content.
        self.get(&prefixed("ssl.keystore.type"));
        self.get(&prefixed("ssl.truststore.type"));
        let key = self.source(prefix, &["ssl.key.location"], &["ssl.keystore.key", "ssl.key.pem"]);
        let certificate = self.source(
            prefix,
            &["ssl.keystore.location", "ssl.certificate.location"],
            // A key file may also contain the certificate. If it does not, the error names the file.
            &["ssl.keystore.certificate.chain", "ssl.certificate.pem", "ssl.keystore.key", "ssl.key.pem"],
        );
        let trust = self.source(
            prefix,
            &["ssl.truststore.location", "ssl.ca.location"],
            &["ssl.truststore.certificates", "ssl.ca.pem"],
        );
        ClientTls {
            identity: certificate.map(|certificate| TlsIdentity {
                certificate,
                key,
                store_password: self.secret(&prefixed("ssl.keystore.password")),
                key_password: self.secret(&prefixed("ssl.key.password")),
            }),
            trust: trust.map(|source| TrustStore {
                source,
                password: self.secret(&prefixed("ssl.truststore.password")),
            }),
            also_trusts_system: false,
            any_name: matches!(
                self.get_even_empty(&prefixed("ssl.endpoint.identification.algorithm")),
                Some("" | "none")
            ),
            protocols: Protocols { versions: self.tls_versions(prefix), ..Protocols::default() },
        }
    }
}

/// Parses the options in `…LoginModule required username="alice" password="secret";`.
pub(crate) fn jaas_options(config: &str) -> Result<HashMap<String, String>, PropertiesError> {
    let malformed =
        || PropertiesError::invalid("sasl.jaas.config", "it is malformed: add the missing closing quote");
    let mut options = HashMap::new();
    let mut rest = config.chars().peekable();
    let mut before = String::new();
    while let Some(c) = rest.next() {
        match c {
            ';' => break,
            '=' => {
                while rest.next_if(|c| c.is_whitespace()).is_some() {}
                let value = jaas_word(&mut rest).ok_or_else(malformed)?;
                options.insert(std::mem::take(&mut before), value);
            }
            // A value without its closing quote has ended at the opening quote of the next one.
            '"' if !options.is_empty() => return Err(malformed()),
            // The module name and `required` precede the first option.
            c if c.is_whitespace() => {
                if rest.peek().is_some_and(|next| !next.is_whitespace() && *next != '=') {
                    before.clear();
                }
            }
            c => before.push(c),
        }
    }
    Ok(options)
}

/// Parses a word, or a quoted string with Java's escapes.
fn jaas_word(rest: &mut Peekable<Chars<'_>>) -> Option<String> {
    let mut word = String::new();
    let Some(quote) = rest.next_if(|c| matches!(c, '"' | '\'')) else {
        while let Some(c) = rest.next_if(|c| !c.is_whitespace() && *c != ';') {
            word.push(c);
        }
        return Some(word);
    };
    loop {
        word.push(match rest.next()? {
            c if c == quote => return Some(word),
            '\\' => match rest.next()? {
                'a' => '\u{7}',
                'b' => '\u{8}',
                'f' => '\u{c}',
                'n' => '\n',
                'r' => '\r',
                't' => '\t',
                'v' => '\u{b}',
                other => other,
            },
            c => c,
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn another_registry_gets_the_password_that_is_meant_for_it() {
        let login = |text: &str| {
            let cluster =
                "security.protocol=SASL_SSL\nsasl.mechanism=PLAIN\nsasl.username=a\nsasl.password=b\n";
            let login =
                ClientProperties::parse(&format!("{cluster}{text}")).unwrap().registry_login().unwrap();
            login.map(|login| (login.user, login.password.expose().to_owned()))
        };
        assert_eq!(login(""), None);
        let own = Some(("key".to_owned(), "se:cret".to_owned()));
        assert_eq!(login("basic.auth.credentials.source=USER_INFO\nbasic.auth.user.info=key:se:cret"), own);
        assert_eq!(login("schema.registry.basic.auth.user.info=key:se:cret"), own);
        let same = Some(("a".to_owned(), "b".to_owned()));
        assert_eq!(login("basic.auth.credentials.source=SASL_INHERIT"), same);
    }

    #[test]
    fn users_are_read_as_java_and_librdkafka_write_them() {
        let login = |text: &str| {
            let login = SecuritySettings::from_properties(text).unwrap().login.unwrap();
            (login.mechanism.name(), login.user, login.password.expose().to_owned())
        };
        let expected = ("SCRAM-SHA-512", "alice".to_owned(), "a \"b;".to_owned());
        let java = "# for kafka-topics.sh\r\nsecurity.protocol=SASL_PLAINTEXT\r\nsasl.mechanism=SCRAM-SHA-512\r\n\
                    sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required \\\r\n  \
                    username=\"alice\" \\\r\n  password=\"a \\\\\"b;\";\r\n";
        assert_eq!(login(java), expected);
        let librdkafka = "\u{feff}security.protocol: sasl_plaintext\nsasl.mechanisms = SCRAM-SHA-512\n\
                          sasl.username=alice\nsasl.password=a \"b;\nacks=all\n";
        assert_eq!(login(librdkafka), expected);
        assert!(SecuritySettings::from_properties("acks=all").unwrap().login.is_none());
    }

    #[test]
    fn jaas_options_are_not_confused_with_their_values() {
        let options = |config: &str| {
            let options = jaas_options(config).unwrap();
            (options.get("username").cloned(), options.get("password").cloned())
        };
        let alice = |password: &str| (Some("alice".to_owned()), Some(password.to_owned()));
        assert_eq!(
            options(r#"M required password=" username=\"b\"" username = "alice";"#),
            alice(" username=\"b\"")
        );
        assert_eq!(options("M required username=alice password='a;\\tb\\\\';"), alice("a;\tb\\"));
        for unclosed in
            [r#"M required username="alice" password="x;"#, r#"M required username="alice password="x";"#]
        {
            let error = jaas_options(unclosed).unwrap_err().to_string();
            assert_eq!(error, "sasl.jaas.config: it is malformed: add the missing closing quote");
        }
    }

    #[test]
    fn certificates_may_stand_in_the_properties_themselves() {
        for [trust, certificate, key] in [
            ["ssl.truststore.certificates", "ssl.keystore.certificate.chain", "ssl.keystore.key"],
            ["ssl.ca.pem", "ssl.certificate.pem", "ssl.key.pem"],
        ] {
            let text = format!("security.protocol=SSL\n{trust}=a\\nb\n{certificate}=c\n{key}=d");
            let tls = SecuritySettings::from_properties(&text).unwrap().tls.unwrap();
            let source =
                |name: &str, pem: &str| TlsSource::Text { setting: name.to_owned(), pem: Secret::from(pem) };
            assert_eq!(tls.trust.unwrap().source, source(trust, "a\nb"));
            let identity = tls.identity.unwrap();
            assert_eq!(identity.certificate, source(certificate, "c"));
            assert_eq!(identity.key, Some(source(key, "d")));
        }
    }

    #[test]
    fn tokenauth_selects_a_delegation_token() {
        let login = |mechanism: &str, option: &str| {
            let text = format!(
                "security.protocol=SASL_PLAINTEXT\nsasl.mechanism={mechanism}\n\
                 sasl.jaas.config=M required username=\"id\" password=\"hmac\" {option};"
            );
            SecuritySettings::from_properties(&text).map(|settings| settings.login.unwrap())
        };
        let first = |option: &str| {
            String::from_utf8(login("SCRAM-SHA-256", option).unwrap().start().unwrap().1).unwrap()
        };
        assert!(first("tokenauth=\"true\"").ends_with(",tokenauth=true"));
        assert!(!first("tokenauth=\"false\"").contains("tokenauth") && !first("").contains("tokenauth"));
        assert!(login("PLAIN", "tokenauth=true").unwrap_err().to_string().contains("needs SCRAM-SHA-512"));
    }

    #[test]
    fn flags_replace_the_credentials_and_the_trust_store_only() {
        let text = "security.protocol=SASL_SSL\nsasl.mechanism=SCRAM-SHA-256\nssl.truststore.location=old.pem\n\
                    sasl.jaas.config=M required username=admin password=a tokenauth=true;\nssl.keystore.location=me.pem";
        let properties = ClientProperties::parse(text).unwrap();
        let settings = properties.security(Some(("alice", Secret::from("b"))), Some("new.pem")).unwrap();
        let (login, tls) = (settings.login.unwrap(), settings.tls.unwrap());
        assert_eq!(
            (login.mechanism.name(), &*login.user, login.password.expose()),
            ("SCRAM-SHA-256", "alice", "b")
        );
        assert!(!login.is_delegation_token);
        assert_eq!(tls.trust.unwrap().source, TlsSource::File("new.pem".into()));
        assert_eq!(tls.identity.unwrap().certificate, TlsSource::File("me.pem".into()));
        assert_eq!(properties.unused().count(), 0);
    }

    #[test]
    fn properties_without_effect_are_listed() {
        let properties = ClientProperties::parse("sasl.username=a\nssl.ca.location=b\nlinger.ms=5").unwrap();
        properties.security(None, None).unwrap();
        assert_eq!(
            properties.unused().collect::<Vec<_>>(),
            ["linger.ms", "sasl.username", "ssl.ca.location"]
        );
    }

    #[test]
    fn a_file_that_fails_to_name_its_cluster_is_rejected() {
        let servers = |text: &str| {
            let properties = ClientProperties::parse(text).unwrap();
            properties.bootstrap_servers().map(|servers| servers.map(str::to_owned)).ok()
        };
        assert_eq!(servers("bootstrap.servers=a:1"), Some(Some("a:1".to_owned())));
        assert_eq!(servers("metadata.broker.list=b:2"), Some(Some("b:2".to_owned())));
        assert_eq!(servers("acks=all\nsasl.server.max.receive.size=1024"), Some(None));
        for text in [
            "bootstrap.servers=",
            "bootstrap.server=a:1",
            "boostrap.servers=a:1",
            "bootsrap.severs=a:1,b:2",
            "bootstrap.controllers=a:1",
            "BOOTSTRAP_SERVERS=a:1",
        ] {
            assert_eq!(servers(text), None, "{text}");
        }
    }

    #[test]
    fn only_the_scheme_of_the_security_protocol_is_removed() {
        let properties = ClientProperties::parse("security.protocol=sasl_ssl").unwrap();
        assert_eq!(
            properties.without_protocol("SASL_SSL://a:1, SASL_SSL://b:2,SSL://c:3"),
            "a:1,b:2,SSL://c:3"
        );
    }

    #[test]
    fn errors_name_the_property_to_set() {
        let error = |text: &str| SecuritySettings::from_properties(text).unwrap_err().to_string();
        assert!(error("security.protocol=TLS").contains("use PLAINTEXT, SSL"));
        let no_user = "security.protocol=SASL_SSL\nsasl.mechanism=PLAIN";
        assert!(error(no_user).contains("set sasl.jaas.config"));
        assert!(error("security.protocol=SASL_SSL\nsasl.password=a").contains("sasl.mechanism is GSSAPI"));
        let missing =
            SecuritySettings::from_properties("security.protocol=SSL\nssl.truststore.location=/no/such");
        assert!(missing.unwrap().load().unwrap_err().to_string().contains("/no/such"));
    }
}
