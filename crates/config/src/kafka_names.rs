//! Settings of Kafka that have another name or another default here, or that are refused.

/// A setting of Kafka that is called something else here.
pub(crate) struct Renamed {
    pub(crate) kafka: &'static str,
    /// The setting here.
    pub(crate) here: &'static str,
    /// What differs, in a sentence or none.
    pub(crate) note: &'static str,
    /// Its value here, for a value in Kafka.
    value: fn(&str) -> String,
}

/// Settings of Kafka with other names here.
pub(crate) static RENAMED: &[Renamed] = &[
    Renamed { kafka: "broker.id", here: "node.id", note: "", value: str::to_owned },
    Renamed {
        kafka: "log.dirs",
        here: "data.dir",
        note: "One directory, and an empty one: Kafka's files can't be read.",
        value: directory,
    },
    Renamed { kafka: "log.dir", here: "data.dir", note: "As for `log.dirs`.", value: directory },
    Renamed {
        kafka: "controller.quorum.voters",
        here: "peers",
        note: "With the port of the inter-broker listener, not the controller's; for `chronik raft-cluster`. A lone node has none.",
        value: |_| "ID@HOST:PORT,…".to_owned(),
    },
    Renamed {
        kafka: "controller.quorum.bootstrap.servers",
        here: "join",
        note: "For a node without a vote: the inter-broker listener of another node. Voters have `peers` instead, and a lone node has neither.",
        value: |_| "HOST:PORT".to_owned(),
    },
];

/// Settings of Kafka that are refused because they would promise something that is missing here: the
/// beginnings of their names, and the reason.
pub(crate) static REFUSED: &[(&[&str], &str)] = &[
    (
        &["ssl.endpoint.identification.algorithm", "ssl.engine.factory.class"],
        "it is for clients, or a class of Java",
    ),
    (&["security.protocol"], "`security` and `tls.required` say it, or `listener.security.protocol.map`"),
    (
        &["sasl.jaas.config"],
        "the cluster keeps its users: `chronik user` creates them, and `admin.password.file` the first. \
         For a JWKS URL with a private CA, set `sasl.oauthbearer.jwks.endpoint.truststore.location`",
    ),
    (&["sasl.kerberos."], "Kerberos is not served"),
    (
        &[
            "sasl.mechanism.controller.protocol",
            "sasl.mechanism.inter.broker.protocol",
            "security.inter.broker.protocol",
        ],
        "nodes don't sign in as clients do",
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
        "it is for clients, or a class of Java",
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
        "classes of Java can't be loaded",
    ),
    (&["process.roles"], "the command says it, `chronik standalone` or `chronik raft-cluster`"),
    (&["zookeeper."], "there is no ZooKeeper"),
    (&["inter.broker.protocol.version", "log.message.format.version"], "they are gone in Kafka 4 as well"),
];

/// A setting with Kafka's name that differs on purpose.
pub(crate) struct Departure {
    pub(crate) name: &'static str,
    /// How Kafka has it.
    pub(crate) kafka: &'static str,
    pub(crate) why: &'static str,
}

/// Settings that have Kafka's name, and another default or range.
pub(crate) static DEPARTURES: &[Departure] = &[
    Departure {
        name: "authorizer.class.name",
        kafka: "any class of Java",
        why: "There is one authorizer, which has two names in Kafka.",
    },
    Departure {
        name: "broker.heartbeat.interval.ms",
        kafka: "`2000`",
        why: "A node that died is noticed sooner.",
    },
    Departure {
        name: "broker.session.timeout.ms",
        kafka: "`9000`",
        why: "A node that died is noticed sooner.",
    },
    Departure {
        name: "default.replication.factor",
        kafka: "`1`",
        why: "A topic has a replica on each node, up to three, without being told.",
    },
    Departure {
        name: "group.initial.rebalance.delay.ms",
        kafka: "`3000`",
        why: "The first message of a new group should not take seconds.",
    },
    Departure {
        name: "group.coordinator.rebalance.protocols",
        kafka: "`classic,consumer,streams`",
        why: "The others are not served yet.",
    },
    Departure {
        name: "listener.security.protocol.map",
        kafka: "text, with each protocol as a name; can be altered while the node runs",
        why: "Where it is not set, `security` holds.",
    },
    Departure {
        name: "listeners",
        kafka: "`PLAINTEXT://:9092`; can be altered while the node runs",
        why: "One listener is in `listen`.",
    },
    Departure {
        name: "log.cleaner.dedupe.buffer.size",
        kafka: "`128MiB`",
        why: "A node is small until it is told to be large.",
    },
    Departure {
        name: "log.cleaner.io.max.bytes.per.second",
        kafka: "without limit",
        why: "The disk is there for requests first.",
    },
    Departure {
        name: "log.segment.bytes",
        kafka: "at least `1MiB`",
        why: "From 14 bytes on, as before Kafka 4: tests of several clients set it to some hundred.",
    },
    Departure {
        name: "max.connections",
        kafka: "without limit; can be altered while the node runs",
        why: "Each takes memory and a descriptor.",
    },
    Departure {
        name: "max.connections.per.ip",
        kafka: "can be 0; can be altered while the node runs",
        why: "It is set when the node starts.",
    },
    Departure { name: "node.id", kafka: "none", why: "A lone node needs no number." },
    Departure {
        name: "offsets.topic.replication.factor",
        kafka: "`3`",
        why: "As for `default.replication.factor`.",
    },
    Departure {
        name: "offsets.topic.segment.bytes",
        kafka: "from 1 byte on",
        why: "Smaller segments than 1 KiB would each hold one commit.",
    },
    Departure {
        name: "producer.id.expiration.ms",
        kafka: "up to 24 days; can be altered while the node runs",
        why: "It is set when the node starts.",
    },
    Departure { name: "queued.max.request.bytes", kafka: "without limit", why: "Memory is bounded." },
    Departure {
        name: "replica.selector.class",
        kafka: "the leader",
        why: "Consumers that name their rack read there; it costs the others nothing.",
    },
    Departure {
        name: "sasl.enabled.mechanisms",
        kafka: "`GSSAPI`; can be altered while the node runs",
        why: "Kerberos is not served. A listener's rules are those in the file.",
    },
    Departure { name: "socket.request.max.bytes", kafka: "from 1 byte on", why: "No request would fit." },
    Departure {
        name: "transaction.state.log.replication.factor",
        kafka: "`3`",
        why: "As for `default.replication.factor`.",
    },
    Departure {
        name: "transaction.state.log.segment.bytes",
        kafka: "from 1 byte on",
        why: "As for `offsets.topic.segment.bytes`.",
    },
];

/// Settings that Kafka can alter while a node runs, and that are read at its start here, with the reason.
pub(crate) static READ_AT_START: &[(&[&str], &str)] = &[
    (
        &["ssl.cipher.suites", "ssl.client.auth", "ssl.enabled.protocols"],
        "A listener's rules are those in the file.",
    ),
    (
        &["ssl.keystore.location", "ssl.truststore.location"],
        "The path stays: the file is read again when it changes.",
    ),
    (
        &["ssl.keystore.certificate.chain", "ssl.keystore.key", "ssl.truststore.certificates"],
        "What is in a file instead is read again when that changes. Certificates are shown; to Kafka they are passwords.",
    ),
    (&["ssl.key.password", "ssl.keystore.password", "ssl.truststore.password"], "Each belongs to its file."),
];

/// What to write instead of setting `name` to `value`, if `name` is only known to Kafka.
pub(crate) fn instead(name: &str, value: &str) -> Option<String> {
    if let Some(renamed) = RENAMED.iter().find(|renamed| renamed.kafka == name) {
        let value = (renamed.value)(value);
        let value = if renamed.here == "node.id" { value } else { format!("{value:?}") };
        let note = if renamed.note.is_empty() { String::new() } else { format!(". {}", renamed.note) };
        return Some(format!(
            "Kafka's {name} is called {} here: write {} = {value}{note}",
            renamed.here, renamed.here
        ));
    }
    why_refused(name).map(|why| format!("leave out {name}: {why}"))
}

/// Why a setting of Kafka's is not taken.
pub(crate) fn why_refused(name: &str) -> Option<&'static str> {
    let is_meant = |beginning: &&str| match beginning.strip_suffix('.') {
        Some(_) => name.starts_with(*beginning),
        None => name == *beginning,
    };
    REFUSED.iter().find(|(beginnings, _)| beginnings.iter().any(is_meant)).map(|(_, why)| *why)
}

/// Why a setting of Kafka's is another one here, or none.
pub fn departs_from_kafka(name: &str) -> Option<&'static str> {
    let renamed = RENAMED.iter().find(|renamed| renamed.kafka == name).map(|renamed| renamed.here);
    let departs =
        || DEPARTURES.iter().find(|departure| departure.name == name).map(|departure| departure.why);
    let is_read_at_start =
        || READ_AT_START.iter().find(|(names, _)| names.contains(&name)).map(|(_, why)| *why);
    renamed.or_else(departs).or_else(is_read_at_start).or_else(|| why_refused(name))
}

/// The first of several directories.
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
            ("broker.id", "3", "write node.id = 3"),
            ("log.dirs", "/a, /b", "write data.dir = \"/a\""),
            ("sasl.jaas.config", "x", "chronik user"),
            ("process.roles", "broker", "`chronik standalone`"),
            ("zookeeper.connect", "x", "no ZooKeeper"),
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
        for departure in DEPARTURES {
            assert!(node::setting(departure.name).is_some(), "{}", departure.name);
        }
        for name in READ_AT_START.iter().flat_map(|(names, _)| *names) {
            assert!(node::setting(name).is_some(), "{name}");
            assert!(DEPARTURES.iter().all(|departure| departure.name != *name), "{name}");
        }
    }
}
