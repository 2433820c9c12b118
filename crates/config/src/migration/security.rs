//! Translates what Kafka keeps outside its ordinary settings: users in JAAS configurations and in Bitnami's variables,
//! and the images' conventions for key stores.

use std::io::ErrorKind;

use super::entry::KafkaEntry;
use super::images::{self, BITNAMI_CONFIG, BITNAMI_MOUNTED_CONFIG};
use super::jaas::{self, LoginModule};
use super::kerberos::{is_kerberos, names_realm};
use super::quorum::KafkaQuorum;
use super::translation::Translation;
use crate::listener_config::{Protocol, key_of};
use crate::report_entry::ReportOutcome;
use crate::sources::SettingSource;
use crate::users;

/// Where the images of Apache and Confluent look for key stores and their passwords.
const SECRETS: &str = "/etc/kafka/secrets";

/// Variables of those images that name a file in [`SECRETS`], each with the setting that it determines.
const SECRET_FILES: [(&str, &str); 5] = [
    ("ssl.keystore.filename", "ssl.keystore.location"),
    ("ssl.truststore.filename", "ssl.truststore.location"),
    ("ssl.keystore.credentials", "ssl.keystore.password"),
    ("ssl.key.credentials", "ssl.key.password"),
    ("ssl.truststore.credentials", "ssl.truststore.password"),
];

/// Bitnami's variables that may be replaced by a file, whose path is then in `NAME_FILE`.
const BITNAMI_SECRETS: [&str; 5] = [
    "client.users",
    "client.passwords",
    "inter.broker.user",
    "inter.broker.password",
    "certificate.password",
];

/// The JAAS file that Bitnami's image generates from its variables, in newer and older versions.
const GENERATED_JAAS_FILES: [&str; 2] =
    ["/opt/bitnami/kafka/config/kafka_jaas.conf", "/opt/bitnami/kafka/conf/kafka_jaas.conf"];

/// The entries that can be translated only when the listeners are known.
pub(super) struct SecurityEntries {
    entries: Vec<KafkaEntry>,
    /// One of the `KAFKA_CFG_*` variables, if there are any.
    bitnami: Option<KafkaEntry>,
    /// The entry that defines the protocols.
    protocols: Option<KafkaEntry>,
    client_auth: Option<KafkaEntry>,
}

impl SecurityEntries {
    fn take(&mut self, name: &str) -> Option<KafkaEntry> {
        let at = self.entries.iter().position(|entry| entry.name == name)?;
        Some(self.entries.remove(at))
    }
}

type Users = Vec<(String, String)>;

impl Translation<'_> {
    pub(super) fn take_security(&mut self) -> SecurityEntries {
        let is_deferred = |entry: &mut KafkaEntry| {
            let name = entry.name.as_str();
            let is_of_image = SECRET_FILES.iter().any(|(variable, _)| *variable == name)
                || BITNAMI_SECRETS.contains(&name.strip_suffix(".file").unwrap_or(name))
                || matches!(name, "tls.type" | "tls.truststore.file" | "mounted.conf.dir")
                || name.starts_with("tls.") && name.ends_with(".client.auth")
                || name == "opts" && (jaas::jaas_path(&entry.value).is_some() || names_realm(&entry.value));
            entry.is_variable() && is_of_image
                || name.ends_with("sasl.jaas.config")
                    && (name == "sasl.jaas.config" || name.starts_with("listener.name."))
        };
        let bitnami = self.pending.iter().find(|entry| images::is_bitnami(entry)).cloned();
        let protocols = ["listener.security.protocol.map", "listeners", "advertised.listeners"];
        let protocols = protocols.iter().find_map(|name| self.peek(name)).cloned();
        let client_auth = self.peek("ssl.client.auth").cloned();
        let entries = self.pending.extract_if(.., is_deferred).collect();
        let mut security = SecurityEntries { entries, bitnami, protocols, client_auth };
        for name in BITNAMI_SECRETS {
            if let Some(entry) = security.take(&format!("{name}.file"))
                && let Some(value) = self.read_secret(&entry, &entry.value)
            {
                if let Some(other) = security.take(name) {
                    self.no_effect(&other, &format!("Overridden by {}.", entry.title()));
                }
                security.entries.push(KafkaEntry { name: name.to_owned(), value, ..entry });
            }
        }
        security
    }

    pub(super) fn apply_security(&mut self, mut security: SecurityEntries, quorum: &KafkaQuorum) {
        let mut listeners = self.protocols();
        listeners.retain(|(name, _)| self.is_opened(name, quorum));
        if listeners.iter().any(|(_, protocol)| protocol.is_over_tls()) {
            self.apply_secret_files(&mut security);
            self.apply_bitnami_tls(&mut security, &listeners);
            self.apply_client_auth(&security, &listeners);
        }
        listeners.retain(|(_, protocol)| protocol.uses_sasl());
        if !listeners.is_empty() {
            self.apply_users(&mut security, &listeners);
        }
        for entry in &security.entries {
            match entry.name.as_str() {
                "mounted.conf.dir" => self.report(entry, ReportOutcome::Applied, None, "Searched for mounted files."),
                "sasl.jaas.config" => self.review(entry, "Kafka reads users only from listener.name.LISTENER.MECHANISM.sasl.jaas.config, and so does Chronik"),
                _ => self.no_effect(entry, "No listener of this node uses it."),
            }
        }
    }

    fn exists(&self, path: &str) -> bool {
        // A key store is not text, so reading it fails in another way.
        self.read_file.is_some_and(|read| !read(path).is_err_and(|error| error.kind() == ErrorKind::NotFound))
    }

    pub(super) fn read_secret(&mut self, entry: &KafkaEntry, path: &str) -> Option<String> {
        match self.read_file.map_or(Err(ErrorKind::NotFound.into()), |read| read(path)) {
            Ok(text) => Some(text.trim_end_matches(['\r', '\n']).to_owned()),
            Err(error) => {
                self.reject(
                    entry,
                    &format!("failed to read {path}: {error}; mount it, readable by the container's user"),
                );
                None
            }
        }
    }

    fn apply_secret_files(&mut self, security: &mut SecurityEntries) {
        for (variable, name) in SECRET_FILES {
            let Some(entry) = security.take(variable) else { continue };
            let path = format!("{SECRETS}/{}", entry.value);
            if matches!(self.settings.source(name), SettingSource::KafkaVariable(_)) {
                self.no_effect(&entry, &format!("Overridden by {}.", self.settings.source(name)));
            } else if name.ends_with(".location") {
                self.apply(&entry, name, &path);
            } else if let Some(password) = self.read_secret(&entry, &path) {
                self.apply(&entry, name, &password);
            }
        }
    }

    /// Returns the path of one of Bitnami's configuration files, if it is mounted.
    fn bitnami_file(&self, security: &SecurityEntries, name: &str) -> Option<String> {
        let own = security.entries.iter().find(|entry| entry.name == "mounted.conf.dir");
        let directories = [own.map_or(BITNAMI_MOUNTED_CONFIG, |entry| &entry.value), BITNAMI_CONFIG];
        directories.map(|directory| format!("{directory}/{name}")).into_iter().find(|path| self.exists(path))
    }

    fn apply_default(&mut self, entry: &KafkaEntry, name: &str, text: &str) {
        if !self.is_set(name) {
            self.apply(entry, name, text);
        }
    }

    fn apply_bitnami_tls(&mut self, security: &mut SecurityEntries, listeners: &[(String, Protocol)]) {
        let Some(cause) = security.bitnami.as_ref().and(security.protocols.clone()) else { return };
        for name in ["ssl.keystore.location", "ssl.truststore.location"] {
            // The image would have copied the mounted file to this path.
            let file = self
                .text(name)
                .and_then(|path| Some(path.strip_prefix(BITNAMI_CONFIG)?.trim_start_matches('/').to_owned()));
            if let Some(path) = file.and_then(|file| self.bitnami_file(security, &file)) {
                self.settings.replace_text(name, &path);
            }
        }
        let format = security.take("tls.type");
        let is_pem = format.as_ref().is_some_and(|entry| entry.value.eq_ignore_ascii_case("PEM"));
        let (extension, entry) = (if is_pem { "pem" } else { "jks" }, format.unwrap_or(cause.clone()));
        self.report(
            &entry,
            ReportOutcome::Applied,
            None,
            &format!("Key stores are read from certs/kafka.*.{extension}."),
        );
        let stores = ["tls.certificate", "ssl.keystore.location", "ssl.keystore.certificate.chain"];
        if !stores.iter().any(|name| self.is_set(name)) {
            let key = self.bitnami_file(security, "certs/kafka.keystore.key").filter(|_| is_pem);
            let store = self.bitnami_file(security, &format!("certs/kafka.keystore.{extension}"));
            store.iter().for_each(|path| self.apply(&entry, "tls.certificate", path));
            key.iter().for_each(|path| self.apply(&entry, "tls.key", path));
        }
        if let Some(own) = security.take("tls.truststore.file") {
            self.apply_default(&own, "ssl.truststore.location", &own.value);
        } else if let Some(path) = self.bitnami_file(security, &format!("certs/kafka.truststore.{extension}"))
            && !self.is_set("ssl.truststore.certificates")
        {
            self.apply_default(&entry, "ssl.truststore.location", &path);
        }
        if let Some(password) = security.take("certificate.password") {
            let names = ["ssl.key.password", "ssl.keystore.password", "ssl.truststore.password"];
            for name in names.iter().take(if is_pem { 1 } else { names.len() }) {
                self.apply_default(&password, name, &password.value);
            }
        }
        match security.take("tls.client.auth") {
            Some(own) if self.is_set("ssl.client.auth") => {
                self.no_effect(&own, "Overridden by ssl.client.auth.")
            }
            own => {
                // Unlike Kafka, the image requires client certificates by default.
                let entry = own.unwrap_or(KafkaEntry { value: "required".to_owned(), ..cause });
                self.apply_default(&entry, "ssl.client.auth", &entry.value);
                security.client_auth.get_or_insert(entry);
            }
        }
        for (listener, _) in listeners {
            let name = format!("tls.{}.client.auth", key_of(listener).to_lowercase().replace('_', "."));
            if let Some(own) = security.take(&name) {
                self.apply_to_listener(&own, listener, "ssl.client.auth", &own.value);
            }
        }
    }

    /// On a `SASL_SSL` listener, Kafka requests certificates only if that listener's own setting says so (KIP-684).
    fn apply_client_auth(&mut self, security: &SecurityEntries, listeners: &[(String, Protocol)]) {
        let name = "ssl.client.auth";
        let applies =
            |entry: &&KafkaEntry| entry.value != "none" && *self.settings.source(name) == entry.source;
        let Some(entry) = security.client_auth.as_ref().filter(applies) else { return };
        for (listener, _) in listeners.iter().filter(|(_, protocol)| *protocol == Protocol::SaslSsl) {
            if self.has_override(listener, name) {
                continue;
            }
            if entry.is_variable() {
                self.apply_to_listener(entry, listener, name, "none");
            } else {
                let own = format!("listener.name.{}.{name}=none", listener.to_lowercase());
                self.review(entry, &format!("unlike in Kafka, it also applies to the SASL_SSL listener {listener}; for Kafka's behaviour, add {own}"));
            }
        }
    }

    pub(super) fn has_override(&self, listener: &str, name: &str) -> bool {
        self.settings
            .of_listeners
            .iter()
            .any(|own| own.listener == key_of(listener) && own.setting.name == name)
    }

    fn apply_users(&mut self, security: &mut SecurityEntries, listeners: &[(String, Protocol)]) {
        let jvm_options = security.entries.iter().find(|entry| entry.name == "opts").cloned();
        let file = self.read_jaas_file(security);
        let clients = self.bitnami_users(security, "client.users", "client.passwords");
        let nodes = self.bitnami_users(security, "inter.broker.user", "inter.broker.password");
        let inter_broker = self.text("inter.broker.listener.name").unwrap_or("INTERNAL".to_owned());
        let (mut first, mut first_kerberos) = (None, None);
        for (listener, _) in listeners {
            let (own, mut kerberos) = self.take_jaas_users(security, listener);
            let in_file = file.as_ref().map(|(entry, modules)| {
                let section = format!("{}.KafkaServer", listener.to_lowercase());
                let section = if modules.iter().any(|module| module.section == section) {
                    &section
                } else {
                    "KafkaServer"
                };
                let modules = modules.iter().filter(|module| module.section == section);
                if let Some(module) = modules.clone().find(|module| is_kerberos(module) && kerberos.is_none())
                {
                    self.apply_kerberos_login(entry, listener, module);
                    kerberos = Some(entry.clone());
                }
                (entry.clone(), self.users_of(entry, modules))
            });
            let of_bitnami =
                clients.iter().chain(nodes.iter().filter(|_| listener.eq_ignore_ascii_case(&inter_broker)));
            let of_bitnami =
                of_bitnami.cloned().reduce(|(entry, users), (_, more)| (entry, [users, more].concat()));
            let users = [own, in_file, of_bitnami].into_iter().flatten().find(|(_, users)| !users.is_empty());
            if let Some(entry) = kerberos {
                // GSSAPI is Kafka's default.
                if !self.is_set_for(listener, "sasl.enabled.mechanisms") {
                    let plain = if users.is_some() { "PLAIN," } else { "" };
                    let mechanisms = format!("GSSAPI,{plain}SCRAM-SHA-256,SCRAM-SHA-512");
                    self.apply_to_listener(&entry, listener, "sasl.enabled.mechanisms", &mechanisms);
                }
                first_kerberos.get_or_insert(entry);
            }
            match users {
                // Without an override of its own, the listener has the users of the node's setting.
                _ if self.is_set("sasl.users") || self.has_override(listener, "sasl.users") => {}
                Some((entry, users)) => {
                    self.apply_to_listener(&entry, listener, "sasl.users", &users::format(&users));
                    first.get_or_insert(entry);
                }
                None if self.is_set("admin.password.file")
                    || self.is_set_for(listener, "sasl.kerberos.keytab")
                    || self.is_set("sasl.oauthbearer.jwks.endpoint.url") => {}
                None => {
                    let decision = format!(
                        "the listener {listener} requires SASL, but no users are configured for it, and those in \
                         Kafka's metadata are not copied: set admin.password.file and create them with `chronik user`, \
                         or list them in sasl.users; for Kerberos, name the JAAS file in KAFKA_OPTS, or set \
                         sasl.kerberos.keytab"
                    );
                    security.protocols.iter().for_each(|entry| self.review(entry, &decision));
                }
            }
        }
        if let Some(options) = jvm_options.filter(|options| names_realm(&options.value))
            && listeners.iter().any(|(listener, _)| self.is_set_for(listener, "sasl.kerberos.keytab"))
        {
            security.take("opts");
            self.apply_default_realm(&options);
        }
        let has_acls =
            ["authorizer.class.name", "security", "super.users"].iter().any(|name| self.is_set(name));
        if let Some(entry) = &first {
            let mechanisms = "PLAIN,SCRAM-SHA-256,SCRAM-SHA-512";
            self.apply_default(entry, "sasl.enabled.mechanisms", mechanisms);
        }
        let allow = "allow.everyone.if.no.acl.found";
        match (first.or(first_kerberos), &security.protocols) {
            _ if self.is_set(allow) || self.is_set("authorizer.class.name") => {}
            // Without an authorizer, Kafka allows authenticated users everything.
            (Some(entry), _) if !self.is_set("security") => self.apply(&entry, allow, "true"),
            (None, Some(entry)) if !has_acls => self.review(entry, &format!(
                "unlike in Kafka, ACLs apply to SASL users even without an authorizer: grant access with `chronik acl`, or set {allow}=true"
            )),
            _ => {}
        }
    }

    /// Reads the JAAS file that `KAFKA_OPTS` names, or that is mounted for Bitnami's image.
    fn read_jaas_file(&mut self, security: &mut SecurityEntries) -> Option<(KafkaEntry, Vec<LoginModule>)> {
        let names_file =
            |entry: &mut KafkaEntry| entry.name == "opts" && jaas::jaas_path(&entry.value).is_some();
        let options = security.entries.extract_if(.., names_file).next();
        let (entry, path) = match options {
            Some(entry) => {
                let path = jaas::jaas_path(&entry.value)?;
                let file = path.strip_prefix(BITNAMI_CONFIG).map(|file| file.trim_start_matches('/'));
                let path = file.and_then(|file| self.bitnami_file(security, file)).unwrap_or(path.to_owned());
                if GENERATED_JAAS_FILES.contains(&path.as_str()) && !self.exists(&path) {
                    let why = "Bitnami's image generates this file from KAFKA_CLIENT_USERS, which applies directly.";
                    self.no_effect(&entry, why);
                    return None;
                }
                (entry, path)
            }
            None => (
                security.bitnami.as_ref().and(security.protocols.clone())?,
                self.bitnami_file(security, "kafka_jaas.conf")?,
            ),
        };
        self.report(
            &entry,
            ReportOutcome::Applied,
            None,
            &format!("PLAIN users and Kerberos keytabs are read from {path}."),
        );
        let parsed = jaas::parse(&self.read_secret(&entry, &path)?);
        let modules =
            parsed.inspect_err(|problem| self.reject(&entry, &format!("{path}: {problem}"))).ok()?;
        Some((entry, modules))
    }

    /// Takes a listener's JAAS configurations, and returns the users of the one for PLAIN, and the one for Kerberos.
    fn take_jaas_users(
        &mut self,
        security: &mut SecurityEntries,
        listener: &str,
    ) -> (Option<(KafkaEntry, Users)>, Option<KafkaEntry>) {
        let (mut found, mut kerberos) = (None, None);
        for mechanism in ["PLAIN", "SCRAM_SHA_256", "SCRAM_SHA_512", "OAUTHBEARER", "GSSAPI"] {
            let key = format!("LISTENER_NAME_{}_{mechanism}_SASL_JAAS_CONFIG", key_of(listener));
            for entry in
                security.entries.extract_if(.., |entry| key_of(&entry.name) == key).collect::<Vec<_>>()
            {
                let modules = jaas::parse(&entry.value);
                if let Some(module) = modules.iter().flatten().find(|module| is_kerberos(module)) {
                    self.apply_kerberos_login(&entry, listener, module);
                    kerberos = Some(entry.clone());
                }
                match modules.map(|modules| self.users_of(&entry, modules.iter())) {
                    Err(problem) => self.reject(&entry, problem),
                    Ok(users) if users.is_empty() && kerberos.is_some() => {}
                    Ok(users) if users.is_empty() => self.no_effect(&entry, "It defines no PLAIN users."),
                    Ok(_) if found.is_some() => {
                        self.no_effect(&entry, "Another entry defines this listener's users.")
                    }
                    Ok(users) => found = Some((entry, users)),
                }
            }
        }
        (found, kerberos)
    }

    fn users_of<'m>(&mut self, entry: &KafkaEntry, modules: impl Iterator<Item = &'m LoginModule>) -> Users {
        let mut users = Vec::new();
        for module in modules {
            let user = |(name, password): &(String, String)| {
                Some((name.strip_prefix("user_")?.to_owned(), password.clone()))
            };
            let has_option = |prefix| module.options.iter().any(|(name, _)| name.starts_with(prefix));
            match module.class.as_str() {
                "PlainLoginModule" => users.extend(module.options.iter().filter_map(user)),
                // Its options are the credentials of Kafka's inter-broker client.
                "ScramLoginModule" => {}
                _ if is_kerberos(module) => {}
                "OAuthBearerLoginModule" if !has_option("unsecuredValidator") && !has_option("ssl.") => {}
                "OAuthBearerLoginModule" => self.reject(entry, "OAUTHBEARER is configured with the sasl.oauthbearer.* settings, not with JAAS options: move them there"),
                _ => self.reject(entry, "only the login modules for PLAIN, SCRAM, OAUTHBEARER and Kerberos are supported: remove the others"),
            }
        }
        users
    }

    /// Takes a pair of Bitnami's variables. The image's default users are not created: their passwords are public.
    fn bitnami_users(
        &mut self,
        security: &mut SecurityEntries,
        names: &str,
        passwords: &str,
    ) -> Option<(KafkaEntry, Users)> {
        let (names, passwords) = (security.take(names), security.take(passwords));
        let entry = passwords.as_ref().or(names.as_ref())?.clone();
        let split = |text: &str| -> Vec<String> {
            let is_separator =
                |c: char| entry.name.starts_with("client.") && (c.is_whitespace() || matches!(c, ',' | ';'));
            text.split(is_separator).filter(|part| !part.is_empty()).map(str::to_owned).collect()
        };
        let users = split(names.as_ref().map_or("user", |entry| &entry.value));
        let secrets = split(passwords.as_ref().map_or("", |entry| &entry.value));
        if users.len() != secrets.len() {
            self.reject(
                &entry,
                &format!(
                    "the numbers of users ({}) and passwords ({}) differ: give each user a password",
                    users.len(),
                    secrets.len()
                ),
            );
            return None;
        }
        for entry in names.iter().chain(&passwords) {
            self.report(
                entry,
                ReportOutcome::Applied,
                None,
                "Defines SASL users, unless a JAAS configuration or sasl.users does.",
            );
        }
        Some((entry, users.into_iter().zip(secrets).collect()))
    }
}
