//! Translates Kafka's configuration to Chronik's settings: a `server.properties` and, in a container, the variables of
//! Kafka's images. Every entry is accounted for in a report.

mod entry;
mod images;
mod jaas;
mod kerberos;
mod names;
mod quorum;
mod report;
mod security;
#[cfg(test)]
mod tests;
mod translation;

pub(crate) use entry::KafkaEntry;
pub(crate) use images::{mounted_file, variables};
pub use jaas::{client_jaas_config, jaas_path};
pub(crate) use kerberos::jvm_options;

use crate::listener_config::Protocol;
use crate::listener_text::split_name;
use crate::listeners;
use crate::report_entry::ReportOutcome;
use crate::settings::{self, Settings};
use crate::sources::{ReadFile, SettingSource};
use crate::value::Value;
use translation::Translation;

/// Applies `entries`, which are in order of precedence, and writes the report into `settings`.
pub(crate) fn translate(settings: &mut Settings, entries: Vec<KafkaEntry>, read_file: Option<ReadFile>) {
    let secrets = entries.iter().filter(|entry| entry.may_be_secret());
    let lines_after_secrets = secrets.filter_map(KafkaEntry::line).map(|line| line + 1).collect();
    let mut translation = Translation {
        settings,
        pending: Vec::new(),
        read_file,
        stray_lines: Vec::new(),
        lines_after_secrets,
    };
    let in_file = entries.iter().find(|entry| !entry.is_variable()).map(|entry| entry.source.clone());
    let mut first = std::collections::BTreeMap::<String, KafkaEntry>::new();
    for entry in entries {
        match first.get(&entry.name) {
            Some(winner) => translation.report_overridden(entry, winner),
            None => {
                first.insert(entry.name.clone(), entry.clone());
                translation.pending.push(entry);
            }
        }
    }
    let quorum = translation.take_quorum();
    let security = translation.take_security();
    translation.translate_node_id();
    translation.translate_directories();
    translation.translate_topics();
    let has_listeners = translation.peek("listeners").is_some() || translation.is_set("listeners");
    translation.translate_listeners(quorum.needs_default_listener());
    for entry in std::mem::take(&mut translation.pending) {
        translation.translate_by_name(&entry);
    }
    translation.report_stray_lines();
    translation.check_listens_on_loopback(in_file);
    if !has_listeners {
        translation.check_derived_listener();
    }
    translation.check_protocols_are_mapped();
    translation.keep_session_timeout();
    translation.apply_security(security, &quorum);
    translation.apply_quorum(&quorum);
    translation.finish_report();
}

impl Translation<'_> {
    /// Without `listeners`, Kafka listens on all addresses. `source` is a line of the file.
    fn check_listens_on_loopback(&mut self, source: Option<SettingSource>) {
        let Some(SettingSource::File { path, .. }) = &source else { return };
        let listen = self.text("listen").unwrap_or_default();
        let is_rejected = self.settings.rejections().next().is_some();
        if is_rejected || self.is_set("listeners") || self.is_set("listen") || !listen.starts_with("127.") {
            return;
        }
        let note = format!(
            "{path}: listeners is not set, so unlike Kafka the node listens only on {listen}: to accept other \
             machines, set listeners=PLAINTEXT://:9092"
        );
        if let Some(source) = source {
            let entry = KafkaEntry { name: "listeners".to_owned(), value: String::new(), source };
            self.report(&entry, ReportOutcome::Review, None, &note);
        }
    }

    /// Warns if another line of a file without `listeners`, such as `zookeeper.connect`, opens the node to the network.
    fn check_derived_listener(&mut self) {
        let source = self.settings.source("listeners").clone();
        let Some(listener) = settings::list(self.settings, "listeners").first() else { return };
        let Some((host, port)) = split_name(listener).1.rsplit_once(':') else { return };
        if !matches!(host, "" | "[::]" | "0.0.0.0") || !matches!(source, SettingSource::File { .. }) {
            return;
        }
        let is_open = match listeners::protocol_of(self.settings, "PLAINTEXT") {
            Ok(Some(protocol)) => protocol == Protocol::Plaintext,
            _ => self.text("security").as_deref() != Some("required"),
        };
        let note = format!(
            "{source}: listeners is not set, so this line makes the node listen on all interfaces{}, as in Kafka: set \
             listeners=PLAINTEXT://127.0.0.1:{port} for this machine only, or listeners=PLAINTEXT://:{port} to keep that",
            if is_open { " without authentication" } else { "" }
        );
        let entry = KafkaEntry { name: "listeners".to_owned(), value: String::new(), source };
        self.report(&entry, ReportOutcome::Review, None, &note);
    }

    /// Kafka does not start if a listener's name has no protocol. Chronik's listeners then follow `security`.
    fn check_protocols_are_mapped(&mut self) {
        if self.is_set("listener.security.protocol.map") || self.is_set("security") {
            return;
        }
        let controllers = settings::list(self.settings, "controller.listener.names");
        let is_unmapped = |name: &String| {
            Protocol::parse(name).is_none()
                && !controllers.iter().any(|other| other.eq_ignore_ascii_case(name))
        };
        let names: Vec<String> =
            self.protocols().into_iter().map(|(name, _)| name).filter(is_unmapped).collect();
        let source = self.settings.source("listeners").clone();
        if !names.is_empty() && matches!(source, SettingSource::KafkaVariable(_) | SettingSource::File { .. })
        {
            let note = format!(
                "these listeners have no protocol, and accept any client without TLS or SASL: {}; name their protocols \
                 in listener.security.protocol.map",
                names.join(", ")
            );
            self.review(&KafkaEntry { name: "listeners".to_owned(), value: String::new(), source }, &note);
        }
    }

    fn translate_node_id(&mut self) {
        let Some(old) = self.take("broker.id") else { return };
        match self.take("node.id") {
            new if old.value == "-1" => {
                self.pending.extend(new);
                self.no_effect(&old, "Ids are not generated: node.id defaults to 1.");
            }
            Some(new) if new.value == old.value => {
                self.apply(&new, "node.id", &new.value);
                self.no_effect(&old, "It repeats node.id.");
            }
            Some(new) if new.is_variable() && old.is_variable() => {
                self.apply(&new, "node.id", &new.value);
                self.reject(&old, &format!("it differs from {}: remove one of them", new.title()));
            }
            new => new.iter().chain([&old]).for_each(|entry| self.apply(entry, "node.id", &entry.value)),
        }
    }

    fn translate_directories(&mut self) {
        let given = [self.take("log.dirs"), self.take("log.dir")];
        let mut is_found = false;
        for entry in given.iter().flatten() {
            match entry.list().split_first() {
                None => self.no_effect(entry, "It is empty."),
                Some(_) if is_found => self.no_effect(entry, "Overridden by log.dirs."),
                Some((first, others)) => {
                    is_found = true;
                    if others.is_empty() {
                        self.apply(entry, "data.dir", first);
                    } else {
                        self.apply(entry, "log.dirs", &entry.value);
                    }
                }
            }
        }
    }

    fn translate_listeners(&mut self, needs_default: Option<&KafkaEntry>) {
        self.translate_old_addresses();
        if self.peek("listeners").is_none() && !self.is_set("listeners") && !self.is_set("listen") {
            let variable = |name| self.peek(name).filter(|entry| entry.is_variable()).cloned();
            let advertised = variable("advertised.listeners");
            let other = variable("listener.security.protocol.map").or(needs_default.cloned());
            let derived = match advertised {
                // The images of Apache and Confluent listen on all addresses, at the advertised ports.
                Some(entry) if !images::is_bitnami(&entry) => {
                    let any_host = |part: &str| {
                        let (name, address) = split_name(part);
                        let port = address.rsplit(':').next().unwrap_or_default();
                        format!("{}://0.0.0.0:{port}", name.as_deref().unwrap_or("PLAINTEXT"))
                    };
                    let value = entry.list().into_iter().map(any_host).collect::<Vec<_>>().join(",");
                    Some((value, entry.source))
                }
                entry => entry.or(other).map(|entry| ("PLAINTEXT://:9092".to_owned(), entry.source)),
            };
            if let Some((value, source)) = derived {
                self.pending.push(KafkaEntry { name: "listeners".to_owned(), value, source });
            }
        }
        if let Some(entry) = self.take("advertised.listeners") {
            // Kafka advertises the machine's name for a listener without a host; Chronik needs no entry for that.
            let list = |name| self.peek(name).map(KafkaEntry::list).unwrap_or_default();
            let (listeners, controllers) = (list("listeners"), list("controller.listener.names"));
            let is_needed = |part: &&str| {
                let (name, address) = split_name(part);
                let is_controllers = controllers.iter().any(|other| Some(other.to_uppercase()) == name);
                let is_same = |other: &&str| split_name(other).0 == name && other.ends_with(address);
                !(address.starts_with(':') && (is_controllers || listeners.iter().any(is_same)))
            };
            let needed = entry.list().into_iter().filter(is_needed).collect::<Vec<_>>().join(",");
            self.apply(&entry, "advertised.listeners", &needed);
        }
    }

    /// Translates the settings that preceded `listeners` and `advertised.listeners`, until Kafka 3.0.
    fn translate_old_addresses(&mut self) {
        let mut default_port = "9092".to_owned();
        let old = [
            ("listeners", "host.name", "port"),
            ("advertised.listeners", "advertised.host.name", "advertised.port"),
        ];
        for (name, host, port) in old {
            let (host, port) = (self.take(host), self.take(port));
            let single = if name == "listeners" { "listen" } else { "advertise" };
            if self.peek(name).is_some() || self.is_set(name) || self.is_set(single) {
                host.iter()
                    .chain(&port)
                    .for_each(|entry| self.no_effect(entry, &format!("Overridden by {name}.")));
                continue;
            }
            let Some(first) = host.as_ref().or(port.as_ref()) else { continue };
            if let Some(port) = &port {
                default_port.clone_from(&port.value);
            }
            let value =
                format!("PLAINTEXT://{}:{default_port}", host.as_ref().map_or("", |host| &host.value));
            for entry in host.iter().chain(&port) {
                self.report(entry, ReportOutcome::Applied, None, &format!("Part of {name}."));
            }
            let source = first.source.clone();
            if name != "listeners" && self.peek("listeners").is_none() && !self.is_set("listen") {
                let (name, value) = ("listeners".to_owned(), "PLAINTEXT://:9092".to_owned());
                self.pending.push(KafkaEntry { name, value, source: source.clone() });
            }
            self.pending.push(KafkaEntry { name: name.to_owned(), value, source });
        }
    }

    /// A heartbeat interval that was chosen for Kafka's longer session timeout keeps that timeout.
    fn keep_session_timeout(&mut self) {
        let (beat, limit) = ("broker.heartbeat.interval.ms", "broker.session.timeout.ms");
        let source = self.settings.source(beat).clone();
        if let (Some(Value::Int(interval)), Some(Value::Int(timeout))) =
            (self.settings.get(beat), self.settings.get(limit))
            && interval.saturating_mul(3) > *timeout
            && matches!(source, SettingSource::KafkaVariable(_) | SettingSource::File { .. })
            && !self.is_set(limit)
        {
            self.apply(&KafkaEntry { name: beat.to_owned(), value: String::new(), source }, limit, "9000");
        }
    }
}
