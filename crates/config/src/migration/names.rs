//! Decides by its name what becomes of an entry that no other step has taken.

use super::entry::KafkaEntry;
use super::translation::Translation;
use crate::error::ConfigError;
use crate::node::setting;
use crate::report_entry::ReportOutcome;
use crate::setting::Chapter;
use crate::suggest::nearest_within;
use crate::unknown_names;
use crate::{kafka_names, listener_settings};

/// Names that are not settings and can be dropped safely, with the reason. `*` at either end matches any text.
const HARMLESS: &[(&[&str], &str)] = &[
    (
        &[
            "zookeeper.*",
            "broker.id.generation.enable",
            "reserved.broker.max.id",
            "password.encoder.*",
            "enable.kraft",
        ],
        "ZooKeeper is not used.",
    ),
    (
        &[
            "auto.include.jmx.reporter",
            "control.plane.listener.name",
            "controlled.shutdown.max.retries",
            "controlled.shutdown.retry.backoff.ms",
            "inter.broker.protocol.version",
            "leader.imbalance.per.broker.percentage",
            "log.message.downconversion.enable",
            "log.message.format.version",
            "log.message.timestamp.difference.max.ms",
            "offsets.commit.required.acks",
        ],
        "Kafka 4 removed it as well.",
    ),
    (
        &[
            "sasl.mechanism.controller.protocol",
            "sasl.mechanism.inter.broker.protocol",
            "sasl.login.callback.handler.class",
            "sasl.client.callback.handler.class",
            "sasl.oauthbearer.token.endpoint.url",
            "ssl.endpoint.identification.algorithm",
            "controller.user",
            "controller.password*",
        ],
        "It configures Kafka's inter-broker client. Chronik's nodes authenticate with `cluster.secret.file` or \
         `cluster.principals`.",
    ),
    (
        &[
            "max.request.size",
            "max.partition.fetch.bytes",
            "bootstrap.servers",
            "client.listener.name",
            "client.sasl.mechanism",
        ],
        "It is a client setting.",
    ),
    (
        &["cluster.id", "kraft.cluster.id", "skip.kraft.storage.init", "kraft.version"],
        "Storage needs no formatting, and a new cluster generates its own id.",
    ),
    (&["opts", "*.opts", "jmx.*", "log4j.*", "tools.log4j.*", "version", "home"], "There is no JVM."),
    (&["rest.*", "kafka.rest.*"], "The REST proxy API is served on every listener's own port."),
    (
        &[
            "confluent.balancer.*",
            "confluent.cluster.link.*",
            "confluent.command.*",
            "confluent.license*",
            "confluent.metrics.*",
            "confluent.monitoring.*",
            "confluent.reporters.*",
            "confluent.security.event.logger.exporter.kafka.topic.*",
            "confluent.support.*",
            "confluent.telemetry.*",
            "confluent.metadata.topic.*",
            "cruise.control.*",
        ],
        "It configures a Confluent component or a plugin that Chronik does not have.",
    ),
];

/// Java classes whose behaviour is built in, by setting.
const BUILT_IN_CLASSES: [(&str, &str); 3] = [
    ("principal.builder.class", ".DefaultKafkaPrincipalBuilder"),
    ("sasl.server.callback.handler.class", ".PlainServerCallbackHandler"),
    ("sasl.server.callback.handler.class", ".OAuthBearerValidatorCallbackHandler"),
];

/// Words in the name of a setting that may restrict access.
const SECURITY_WORDS: [&str; 14] = [
    "acl",
    "auth",
    "authentication",
    "authorizer",
    "basic",
    "encryption",
    "fips",
    "jaas",
    "ldap",
    "oauth",
    "sasl",
    "security",
    "ssl",
    "tls",
];

fn why_harmless(name: &str) -> Option<&'static str> {
    let matches = |pattern: &&str| match (pattern.strip_prefix('*'), pattern.strip_suffix('*')) {
        (Some(suffix), _) => name.ends_with(suffix),
        (_, Some(prefix)) => name.starts_with(prefix),
        _ => name == *pattern,
    };
    HARMLESS.iter().find(|(patterns, _)| patterns.iter().any(matches)).map(|(_, why)| *why)
}

/// Returns the name and, for `listener.name.LISTENER[.MECHANISM].SETTING`, each ending that may be the setting.
fn endings(name: &str) -> impl Iterator<Item = &str> + Clone {
    let rest = name.strip_prefix("listener.name.").unwrap_or_default();
    std::iter::once(name).chain(rest.match_indices('.').filter_map(|(at, _)| rest.get(at + 1..)))
}

/// Returns whether a line with an unknown name is not a setting at all. A secret that was wrapped without a backslash
/// is read as such a name.
fn is_stray(entry: &KafkaEntry) -> bool {
    let is_word = |word: &str| {
        !word.is_empty() && word.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte))
    };
    let is_name = entry.name.split_once('.').is_some_and(|(first, rest)| {
        is_word(first) && !first.contains(char::is_uppercase) && rest.split('.').all(is_word)
    });
    !entry.is_variable() && (!is_name || entry.value.is_empty())
}

impl Translation<'_> {
    /// Reports an entry that has the same name as `winner`, which takes precedence.
    pub(super) fn report_overridden(&mut self, entry: KafkaEntry, winner: &KafkaEntry) {
        if setting(&entry.name).is_none() && is_stray(&entry) {
            self.stray_lines.push(entry);
        } else if winner.is_variable() || entry.value == winner.value {
            self.no_effect(&entry, &format!("Overridden by {}.", winner.source));
        } else {
            self.review(&entry, &format!("{} overrides it, as in Kafka: remove one of them", winner.source));
        }
    }

    /// Reports the stray lines by their position only.
    pub(super) fn report_stray_lines(&mut self) {
        let lines = std::mem::take(&mut self.stray_lines);
        let Some(KafkaEntry { source, .. }) = lines.first() else { return };
        let these = match lines.len() {
            1 => "this line sets no known setting, and is".to_owned(),
            count => format!("this line and {} more set no known setting, and are", count - 1),
        };
        let note = format!(
            "{source}: {these} ignored (the text is not shown, as it may be secret): to continue a value on the \
             next line, end the line with a backslash"
        );
        let entry = KafkaEntry { name: String::new(), value: String::new(), source: source.clone() };
        self.report(&entry, ReportOutcome::Review, None, &note);
    }

    pub(super) fn translate_by_name(&mut self, entry: &KafkaEntry) {
        let (name, value) = (entry.name.as_str(), entry.value.as_str());
        match name {
            "container" | "container.compat" if entry.is_variable() => self.no_effect(entry, "It is not a Kafka setting."),
            "authorizer.class.name" if value == "kafka.security.auth.SimpleAclAuthorizer" => {
                self.apply(entry, name, "acl")
            }
            "queued.max.request.bytes" if value == "-1" => {
                self.no_effect(entry, "Request memory is always bounded.")
            }
            "max.connections.per.ip.overrides" if !value.is_empty() => self.review(
                entry,
                "not enforced: max.connections.per.ip applies to every address, so set that to the highest limit, \
                 and block addresses with ACLs or a firewall",
            ),
            "max.connection.creation.rate" if value != "2147483647" => {
                self.review(entry, "not enforced: limit connections with max.connections.per.ip instead")
            }
            "delegation.token.master.key" => self.apply(entry, "delegation.token.secret.key", value),
            "ssl.enabled.protocols" => {
                let (old, current): (Vec<&str>, Vec<&str>) =
                    entry.list().into_iter().partition(|version| matches!(*version, "TLSv1" | "TLSv1.1"));
                if old.is_empty() || current.is_empty() {
                    return self.apply(entry, name, value);
                }
                self.apply(entry, name, &current.join(","));
                self.review(
                    entry,
                    "versions before TLSv1.2 are not supported: upgrade the clients that need them",
                );
            }
            "log4j.root.loglevel" => match value.to_lowercase().as_str() {
                "fatal" => self.apply(entry, "log.level", "error"),
                "all" => self.apply(entry, "log.level", "trace"),
                level => self.apply(entry, "log.level", level),
            },
            "security.inter.broker.protocol" if self.is_set("inter.broker.listener.name") => {
                self.no_effect(entry, "Overridden by inter.broker.listener.name.");
            }
            // In Kafka, it selects the listener that is named after the protocol.
            "security.inter.broker.protocol" => self.apply(entry, "inter.broker.listener.name", value),
            _ if setting(name).is_some() => self.apply(entry, name, value),
            _ if let Some(Ok((listener, own))) = listener_settings::find(name) => {
                self.apply_to_listener(entry, &listener, own.name, value);
            }
            _ => self.translate_unknown(entry),
        }
    }

    fn translate_unknown(&mut self, entry: &KafkaEntry) {
        let name = entry.name.as_str();
        let is_built_in = |ending: &str| {
            let is_class = |(of, class): &(&str, &str)| *of == ending && entry.value.ends_with(class);
            entry.value.starts_with("org.apache.kafka.") && BUILT_IN_CLASSES.iter().any(is_class)
        };
        let is_security = name.split('.').any(|word| SECURITY_WORDS.contains(&word));
        let near = nearest_within(2, name, unknown_names::names()).and_then(setting);
        if let Some(why) = endings(name).find_map(why_harmless) {
            self.no_effect(entry, why);
        } else if let Some(inert) = endings(name).find_map(setting).filter(|known| known.inert) {
            self.no_effect(entry, inert.doc);
        } else if is_stray(entry) && near.is_none() {
            self.stray_lines.push(entry.clone());
        } else if entry.value.is_empty() {
            self.no_effect(entry, "It is empty.");
        } else if endings(name).any(is_built_in) {
            self.no_effect(entry, "This class's behaviour is built in.");
        } else if name == "security.protocol" {
            self.review(
                entry,
                "this client setting secures nothing, as in Kafka: use listener.security.protocol.map",
            );
        } else if entry.is_variable() && name.ends_with(".command") {
            self.reject(entry, "commands in variables are not run: set the value itself");
        } else if let Some(Err(problem)) = listener_settings::find(name) {
            self.reject(entry, &problem);
        } else if let Some(why) = kafka_names::why_refused(name) {
            self.reject(entry, &format!("{why}. Remove it to start without it"));
        } else if is_security && (name.starts_with("confluent.") || name.starts_with("ldap.")) {
            self.reject(entry, "Chronik does not have this security feature. Remove it to start without it");
        } else if near
            .is_some_and(|near| !entry.is_variable() || is_security || near.chapter == Chapter::Security)
        {
            self.report_error(entry, &ConfigError::unknown_key(name, "", &entry.source));
        } else if let Some(near) = near {
            self.review(
                entry,
                &format!("unknown setting {name}, which is ignored (did you mean {}?)", near.name),
            );
        } else if is_security {
            self.review(
                entry,
                "unknown setting, which secures nothing in Chronik: check that it is not needed",
            );
        } else if let Some(line) = entry.line().filter(|line| self.lines_after_secrets.contains(line))
            && !entry.may_be_secret()
        {
            let hidden = KafkaEntry {
                name: format!("line {line}"),
                value: String::new(),
                source: entry.source.clone(),
            };
            self.no_effect(
                &hidden,
                "It sets no known setting, and is not shown because it follows a secret.",
            );
        } else {
            self.no_effect(entry, "It is not a broker setting of Apache Kafka 4 or Chronik.");
        }
    }
}
