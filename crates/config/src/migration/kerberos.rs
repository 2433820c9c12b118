//! Translates the Kerberos settings that Kafka keeps in JAAS configurations and in the JVM's options.

use super::entry::KafkaEntry;
use super::jaas::{LoginModule, system_property};
use super::translation::Translation;
use crate::report_entry::ReportOutcome;

const KEYTAB: &str = "sasl.kerberos.keytab";
const DEFAULT_REALM: &str = "sasl.kerberos.default.realm";

pub(super) fn is_kerberos(module: &LoginModule) -> bool {
    module.class == "Krb5LoginModule"
}

/// Returns whether JVM options determine the default realm.
pub(super) fn names_realm(options: &str) -> bool {
    options.contains("-Djava.security.krb5.")
}

/// Returns `KAFKA_OPTS`, which names the JAAS file, if the entries of a `server.properties` use Kerberos.
pub(crate) fn jvm_options(entries: &[KafkaEntry], environment: &[(String, String)]) -> Option<KafkaEntry> {
    let uses_kerberos = |entry: &KafkaEntry| {
        entry.name.contains("sasl.kerberos.")
            || entry.name.ends_with("sasl.enabled.mechanisms") && entry.list().contains(&"GSSAPI")
    };
    let options = super::variables(environment).into_iter().find(|entry| entry.name == "opts");
    options.filter(|_| entries.iter().any(uses_kerberos))
}

impl Translation<'_> {
    /// Applies a listener's `Krb5LoginModule`. Chronik's own settings take precedence.
    pub(super) fn apply_kerberos_login(&mut self, entry: &KafkaEntry, listener: &str, module: &LoginModule) {
        let option =
            |name: &str| module.options.iter().find(|(key, _)| key == name).map(|(_, value)| value.as_str());
        let keytab =
            option("keyTab").map(|path| path.trim_start_matches("FILE:").trim_start_matches("file:"));
        if keytab.is_none() && !self.is_set_for(listener, KEYTAB) {
            return self
                .reject(entry, &format!("its Krb5LoginModule has no keyTab: add one, or set {KEYTAB}"));
        }
        self.report(entry, ReportOutcome::Applied, None, "Defines the Kerberos keytab and principal.");
        for (name, value) in [
            (KEYTAB, keytab),
            // In Java, `*` stands for every principal of the keytab.
            ("sasl.kerberos.principal", option("principal").filter(|principal| *principal != "*")),
            ("sasl.kerberos.service.name", option("serviceName")),
        ] {
            if let Some(value) = value.filter(|_| !self.is_set_for(listener, name)) {
                self.apply_to_listener(entry, listener, name, value);
            }
        }
    }

    /// Returns whether a listener has a setting, of its own or from the node.
    pub(super) fn is_set_for(&self, listener: &str, name: &str) -> bool {
        self.is_set(name) || self.has_override(listener, name)
    }

    /// Applies the default realm that the JVM would take from `KAFKA_OPTS`.
    pub(super) fn apply_default_realm(&mut self, options: &KafkaEntry) {
        if self.is_set(DEFAULT_REALM) {
            let note = format!("{DEFAULT_REALM} overrides its realm.");
            return self.report(options, ReportOutcome::Applied, None, &note);
        }
        if let Some(realm) = system_property(&options.value, "java.security.krb5.realm") {
            return self.apply(options, DEFAULT_REALM, realm);
        }
        let Some(path) = system_property(&options.value, "java.security.krb5.conf") else {
            return self.no_effect(options, "There is no JVM.");
        };
        let Some(text) = self.read_secret(options, path) else { return };
        let mut pairs = text.lines().filter_map(|line| line.split_once('='));
        match pairs.find(|(name, _)| name.trim() == "default_realm") {
            Some((_, realm)) => self.apply(options, DEFAULT_REALM, realm.trim().trim_matches('"')),
            None => self.review(options, &format!("{path} has no default_realm: set {DEFAULT_REALM}")),
        }
    }
}
