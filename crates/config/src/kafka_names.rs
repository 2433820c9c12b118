//! Kafka settings that have a different name or default in Chronik, or that are rejected.

/// A Kafka setting that has a different name in Chronik.
pub(crate) struct Renamed {
    pub(crate) kafka: &'static str,
    /// The name in Chronik.
    pub(crate) here: &'static str,
    /// The difference, in one sentence, or empty.
    pub(crate) note: &'static str,
    /// Converts a Kafka value to the Chronik value.
    value: fn(&str) -> String,
}

/// Kafka settings that have different names in Chronik.
pub(crate) static RENAMED: &[Renamed] = &[
    Renamed { kafka: "broker.id", here: "node.id", note: "", value: str::to_owned },
    Renamed {
        kafka: "log.dir",
        here: "data.dir",
        note: "An empty directory: Chronik cannot read Kafka's files. For several, use `log.dirs`.",
        value: directory,
    },
    Renamed {
        kafka: "controller.quorum.voters",
        here: "peers",
        note: "For `chronik raft-cluster`. Use the port of the inter-broker listener. A single node does not set it.",
        value: |_| "ID@HOST:PORT,…".to_owned(),
    },
    Renamed {
        kafka: "controller.quorum.bootstrap.servers",
        here: "join",
        note: "For an observer (a non-voting node): the inter-broker listener of another node. Voters set \
             `peers` instead, and a single node sets neither.",
        value: |_| "HOST:PORT".to_owned(),
    },
];

/// Kafka settings that are rejected because they imply a feature that Chronik lacks: name prefixes and the reason.
pub(crate) static REFUSED: &[(&[&str], &str)] = &[
    (
        &["ssl.endpoint.identification.algorithm", "ssl.engine.factory.class"],
        "it is a client setting or names a Java class",
    ),
    (&["security.protocol"], "use `security` and `tls.required`, or `listener.security.protocol.map`"),
    (
        &["sasl.jaas.config"],
        "users are stored in the cluster: create them with `chronik user`, and the first one with \
         `admin.password.file`. For Kerberos, set `sasl.kerberos.keytab`. For a JWKS URL with a private CA, set \
         `sasl.oauthbearer.jwks.endpoint.truststore.location`",
    ),
    (
        &[
            "sasl.mechanism.controller.protocol",
            "sasl.mechanism.inter.broker.protocol",
            "security.inter.broker.protocol",
        ],
        "inter-broker authentication does not use the client mechanisms",
    ),
    (
        &[
            "sasl.oauthbearer.assertion.",
            "sasl.oauthbearer.client.",
            "sasl.oauthbearer.header.",
            "sasl.oauthbearer.jwt.",
            "sasl.oauthbearer.scope",
            "sasl.oauthbearer.token.",
        ],
        "it is a client setting or names a Java class",
    ),
    (
        &[
            "alter.config.policy.class.name",
            "client.quota.callback.class",
            "config.providers",
            "create.topic.policy.class.name",
            "group.streams.topology.description.plugin.class",
            "principal.builder.class",
            "sasl.client.callback.handler.class",
            "sasl.login.callback.handler.class",
            "sasl.login.class",
            "sasl.server.callback.handler.class",
            "security.providers",
        ],
        "Java classes cannot be loaded",
    ),
    (&["process.roles"], "the command determines the role: `chronik standalone` or `chronik raft-cluster`"),
    (&["zookeeper."], "ZooKeeper is not used"),
    (&["inter.broker.protocol.version", "log.message.format.version"], "Kafka 4 removed it as well"),
];

/// A setting that has Kafka's name but deliberately differs.
pub(crate) struct KafkaDifference {
    pub(crate) name: &'static str,
    /// Kafka's default or range.
    pub(crate) kafka: &'static str,
    pub(crate) why: &'static str,
}

/// Settings that have Kafka's name but a different default or range.
pub(crate) static KAFKA_DIFFERENCES: &[KafkaDifference] = &[
    KafkaDifference {
        name: "authorizer.class.name",
        kafka: "any Java class",
        why: "There is one authorizer, which has two names in Kafka.",
    },
    KafkaDifference {
        name: "broker.heartbeat.interval.ms",
        kafka: "`2000`",
        why: "A failed node is detected sooner.",
    },
    KafkaDifference {
        name: "broker.session.timeout.ms",
        kafka: "`9000`",
        why: "A failed node is detected sooner.",
    },
    KafkaDifference {
        name: "default.replication.factor",
        kafka: "`1`",
        why: "By default a topic has one replica per node, up to three.",
    },
    KafkaDifference {
        name: "group.initial.rebalance.delay.ms",
        kafka: "`3000`",
        why: "A new group should not wait seconds for its first message.",
    },
    KafkaDifference {
        name: "group.consumer.assignment.interval.ms",
        kafka: "`1000`",
        why: "Members get their assignment sooner.",
    },
    KafkaDifference {
        name: "group.consumer.heartbeat.interval.ms",
        kafka: "`5000`",
        why: "Members learn of a new assignment sooner.",
    },
    KafkaDifference {
        name: "group.consumer.min.heartbeat.interval.ms",
        kafka: "`5000`",
        why: "It equals the default interval.",
    },
    KafkaDifference {
        name: "group.share.assignment.interval.ms",
        kafka: "`1000`",
        why: "Members get their assignment sooner.",
    },
    KafkaDifference {
        name: "group.share.heartbeat.interval.ms",
        kafka: "`5000`",
        why: "Members learn of a new assignment sooner.",
    },
    KafkaDifference {
        name: "group.share.max.record.lock.duration.ms",
        kafka: "`60000`",
        why: "A group with long jobs needs no node setting.",
    },
    KafkaDifference {
        name: "group.share.min.heartbeat.interval.ms",
        kafka: "`5000`",
        why: "It equals the default interval.",
    },
    KafkaDifference {
        name: "group.streams.assignment.interval.ms",
        kafka: "`1000`",
        why: "Members get their assignment sooner.",
    },
    KafkaDifference {
        name: "group.streams.heartbeat.interval.ms",
        kafka: "`5000`",
        why: "Members learn of a new assignment sooner.",
    },
    KafkaDifference {
        name: "group.streams.min.heartbeat.interval.ms",
        kafka: "`5000`",
        why: "It equals the default interval.",
    },
    KafkaDifference {
        name: "group.streams.initial.rebalance.delay.ms",
        kafka: "`3000`",
        why: "Same as `group.initial.rebalance.delay.ms`.",
    },
    KafkaDifference {
        name: "listener.security.protocol.map",
        kafka: "a string, with each protocol as a listener name; dynamic",
        why: "If unset, `security` applies.",
    },
    KafkaDifference {
        name: "listeners",
        kafka: "`PLAINTEXT://:9092`; dynamic",
        why: "A single listener is configured with `listen`.",
    },
    KafkaDifference {
        name: "log.cleaner.dedupe.buffer.size",
        kafka: "`128MiB`",
        why: "A node uses little memory unless configured otherwise.",
    },
    KafkaDifference {
        name: "log.cleaner.io.max.bytes.per.second",
        kafka: "unlimited",
        why: "Requests have priority for disk bandwidth.",
    },
    KafkaDifference {
        name: "log.segment.bytes",
        kafka: "at least `1MiB`",
        why: "The minimum is 14 bytes, as before Kafka 4: several client test suites set it to a few hundred.",
    },
    KafkaDifference {
        name: "max.connections",
        kafka: "unlimited; dynamic",
        why: "Each connection uses memory and a file descriptor.",
    },
    KafkaDifference { name: "max.connections.per.ip", kafka: "can be 0; dynamic", why: "Read at startup." },
    KafkaDifference { name: "node.id", kafka: "none", why: "A single node needs no explicit id." },
    KafkaDifference {
        name: "offsets.topic.replication.factor",
        kafka: "`3`",
        why: "Same as `default.replication.factor`.",
    },
    KafkaDifference {
        name: "offsets.topic.segment.bytes",
        kafka: "at least 1 byte",
        why: "Segments smaller than 1 KiB would hold one commit each.",
    },
    KafkaDifference {
        name: "producer.id.expiration.ms",
        kafka: "up to 24 days; dynamic",
        why: "Read at startup.",
    },
    KafkaDifference { name: "queued.max.request.bytes", kafka: "unlimited", why: "Memory is bounded." },
    KafkaDifference {
        name: "replica.selector.class",
        kafka: "the leader",
        why: "Consumers that set `client.rack` fetch from that rack; other consumers are unaffected.",
    },
    KafkaDifference {
        name: "sasl.enabled.mechanisms",
        kafka: "`GSSAPI`; dynamic",
        why: "GSSAPI needs a keytab. A listener's security settings are static.",
    },
    KafkaDifference {
        name: "sasl.kerberos.principal.to.local.rules",
        kafka: "dynamic",
        why: "A listener's security settings are static.",
    },
    KafkaDifference {
        name: "sasl.kerberos.service.name",
        kafka: "dynamic",
        why: "A listener's security settings are static.",
    },
    KafkaDifference {
        name: "socket.request.max.bytes",
        kafka: "at least 1 byte",
        why: "No request would fit in a smaller limit.",
    },
    KafkaDifference {
        name: "transaction.state.log.replication.factor",
        kafka: "`3`",
        why: "Same as `default.replication.factor`.",
    },
    KafkaDifference {
        name: "transaction.state.log.segment.bytes",
        kafka: "at least 1 byte",
        why: "Same as `offsets.topic.segment.bytes`.",
    },
];

/// Settings that are dynamic in Kafka but read only at startup in Chronik, with the reason.
pub(crate) static READ_AT_START: &[(&[&str], &str)] = &[
    (
        &["ssl.cipher.suites", "ssl.client.auth", "ssl.enabled.protocols"],
        "A listener's security settings are static.",
    ),
    (
        &["ssl.keystore.location", "ssl.truststore.location"],
        "The path is fixed, but the file is reloaded when it changes.",
    ),
    (
        &["ssl.keystore.certificate.chain", "ssl.keystore.key", "ssl.truststore.certificates"],
        "To reload on change, use a file instead. Certificates are shown, whereas Kafka treats them as \
         passwords.",
    ),
    (
        &["ssl.key.password", "ssl.keystore.password", "ssl.truststore.password"],
        "Each password belongs to its file.",
    ),
];

/// Returns advice on what to use instead of `name = value`, if `name` exists only in Kafka.
pub(crate) fn instead(name: &str, value: &str) -> Option<String> {
    if let Some(renamed) = RENAMED.iter().find(|renamed| renamed.kafka == name) {
        let value = (renamed.value)(value);
        let value = if renamed.here == "node.id" { value } else { format!("{value:?}") };
        let note = if renamed.note.is_empty() { String::new() } else { format!(". {}", renamed.note) };
        return Some(format!(
            "Kafka's {name} is called {} in Chronik: use {} = {value}{note}",
            renamed.here, renamed.here
        ));
    }
    why_refused(name).map(|why| format!("remove {name}: {why}"))
}

/// Returns why a Kafka setting is rejected.
pub(crate) fn why_refused(name: &str) -> Option<&'static str> {
    let is_meant = |beginning: &&str| match beginning.strip_suffix('.') {
        Some(_) => name.starts_with(*beginning),
        None => name == *beginning,
    };
    REFUSED.iter().find(|(beginnings, _)| beginnings.iter().any(is_meant)).map(|(_, why)| *why)
}

/// Returns why a Kafka setting is different or absent in Chronik.
pub fn departs_from_kafka(name: &str) -> Option<&'static str> {
    let renamed = RENAMED.iter().find(|renamed| renamed.kafka == name).map(|renamed| renamed.here);
    let departs =
        || KAFKA_DIFFERENCES.iter().find(|departure| departure.name == name).map(|departure| departure.why);
    let is_read_at_start =
        || READ_AT_START.iter().find(|(names, _)| names.contains(&name)).map(|(_, why)| *why);
    renamed.or_else(departs).or_else(is_read_at_start).or_else(|| why_refused(name))
}

/// Returns the first of several directories.
fn directory(value: &str) -> String {
    value.split(',').next().unwrap_or_default().trim().to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::node;

    #[test]
    fn names_of_kafka_lead_to_ours() {
        for (name, value, write) in [
            ("broker.id", "3", "use node.id = 3"),
            ("log.dir", "/a, /b", "use data.dir = \"/a\""),
            ("sasl.jaas.config", "x", "chronik user"),
            ("process.roles", "broker", "`chronik standalone`"),
            ("zookeeper.connect", "x", "ZooKeeper is not used"),
        ] {
            let text = instead(name, value).unwrap();
            assert!(text.contains(write), "{text}");
        }
        assert_eq!(instead("no.such", ""), None);
    }

    #[test]
    fn no_name_is_in_two_tables() {
        for renamed in RENAMED {
            assert!(
                node::setting(renamed.here).is_some() && node::setting(renamed.kafka).is_none(),
                "{}",
                renamed.kafka
            );
        }
        for setting in node::settings() {
            assert_eq!(why_refused(setting.name), None, "{}", setting.name);
        }
        for departure in KAFKA_DIFFERENCES {
            assert!(node::setting(departure.name).is_some(), "{}", departure.name);
        }
        for name in READ_AT_START.iter().flat_map(|(names, _)| *names) {
            assert!(node::setting(name).is_some(), "{name}");
            assert!(KAFKA_DIFFERENCES.iter().all(|departure| departure.name != *name), "{name}");
        }
    }
}
