//! Kafka broker settings that have no effect in Chronik. They are accepted so that tools and files that set them keep
//! working, and their description says so.

use crate::setting::{Chapter, Setting, Unit, UpdateMode, ValueType};

/// A setting's name, type and default in Kafka.
type InertSettingRow = (&'static str, ValueType, Option<&'static str>);

/// Settings that have no effect for the same reason.
pub(crate) struct WithoutEffect {
    /// The reason, in a sentence.
    pub(crate) why: &'static str,
    /// Settings that can be changed dynamically.
    running: &'static [InertSettingRow],
    /// Settings that can be set only in the file or the environment.
    at_start: &'static [InertSettingRow],
}

const ANY_INT: ValueType = ValueType::int_from(i32::MIN as i64);
const ANY_DOUBLE: ValueType = ValueType::Double { min: f64::MIN, max: f64::MAX };
const ANY_LONG: ValueType = ValueType::long_from(i64::MIN);

/// All settings without effect, grouped by reason.
pub(crate) static WITHOUT_EFFECT: &[WithoutEffect] = &[
    WithoutEffect {
        why: "All work shares one thread pool, sized by `worker.threads`.",
        running: &[
            ("background.threads", ValueType::int_from(1), Some("10")),
            ("log.cleaner.threads", ValueType::int_from(0), Some("1")),
            ("num.io.threads", ValueType::int_from(1), Some("8")),
            ("num.network.threads", ValueType::int_from(1), Some("3")),
            ("num.recovery.threads.per.data.dir", ValueType::int_from(1), Some("2")),
            ("num.replica.fetchers", ValueType::int_from(1), Some("1")),
        ],
        at_start: &[
            ("group.coordinator.background.threads", ValueType::int_from(1), Some("2")),
            ("group.coordinator.threads", ValueType::int_from(1), Some("4")),
            ("num.replica.alter.log.dirs.threads", ANY_INT, None),
        ],
    },
    WithoutEffect {
        why: "The operating system sizes socket buffers; connection memory is limited by \
             `max.connections`, `max.connections.per.ip` and `queued.max.request.bytes`.",
        running: &[
            ("max.connection.creation.rate", ValueType::int_from(0), Some("2147483647")),
            ("max.connections.per.ip.overrides", ValueType::Text, Some("")),
        ],
        at_start: &[
            ("queued.max.requests", ValueType::int_from(1), Some("500")),
            ("socket.connection.setup.timeout.max.ms", ANY_LONG, Some("30000")),
            ("socket.connection.setup.timeout.ms", ANY_LONG, Some("10000")),
            ("socket.listen.backlog.size", ValueType::int_from(1), Some("50")),
            ("socket.receive.buffer.bytes", ANY_INT, Some("102400")),
            ("socket.send.buffer.bytes", ANY_INT, Some("102400")),
        ],
    },
    WithoutEffect {
        why: "Expired delegation tokens are removed when the next token is created.",
        running: &[],
        at_start: &[("delegation.token.expiry.check.interval.ms", ValueType::long_from(1), Some("3600000"))],
    },
    WithoutEffect {
        why: "There is no purgatory to purge: waiting requests are woken directly.",
        running: &[],
        at_start: &[
            ("delete.records.purgatory.purge.interval.requests", ANY_INT, Some("1")),
            ("fetch.purgatory.purge.interval.requests", ANY_INT, Some("1000")),
            ("producer.purgatory.purge.interval.requests", ANY_INT, Some("1000")),
            ("share.fetch.purgatory.purge.interval.requests", ANY_INT, Some("1000")),
        ],
    },
    WithoutEffect {
        why: "Leaders push records to their followers; there are no replica fetchers.",
        running: &[],
        at_start: &[
            ("controller.socket.timeout.ms", ANY_INT, Some("30000")),
            ("replica.fetch.backoff.ms", ValueType::int_from(0), Some("1000")),
            ("replica.fetch.max.bytes", ValueType::int_from(0), Some("1048576")),
            ("replica.fetch.min.bytes", ANY_INT, Some("1")),
            ("replica.fetch.response.max.bytes", ValueType::int_from(0), Some("10485760")),
            ("replica.fetch.wait.max.ms", ANY_INT, Some("500")),
            ("replica.high.watermark.checkpoint.interval.ms", ANY_LONG, Some("5000")),
            ("replica.socket.receive.buffer.bytes", ANY_INT, Some("65536")),
            ("replica.socket.timeout.ms", ANY_INT, Some("30000")),
            ("request.timeout.ms", ANY_INT, Some("30000")),
        ],
    },
    WithoutEffect {
        why: "All listeners open at the same time.",
        running: &[],
        at_start: &[("early.start.listeners", ValueType::List(&[]), None)],
    },
    WithoutEffect {
        why: "Metadata is stored differently; see `quorum.election.timeout.ms` and \
             `quorum.heartbeat.interval.ms`.",
        running: &[],
        at_start: &[
            ("controller.quorum.append.linger.ms", ValueType::int_from(0), Some("25")),
            ("controller.quorum.auto.join.enable", ValueType::Bool, Some("false")),
            ("controller.quorum.election.backoff.max.ms", ValueType::int_from(0), Some("1000")),
            ("controller.quorum.election.timeout.ms", ValueType::int_from(0), Some("1000")),
            ("controller.quorum.fetch.max.bytes", ValueType::int_from(1), Some("1048576")),
            ("controller.quorum.fetch.snapshot.max.bytes", ValueType::int_from(1), Some("1048576")),
            ("controller.quorum.fetch.timeout.ms", ValueType::int_from(0), Some("2000")),
            ("controller.quorum.request.timeout.ms", ValueType::int_from(0), Some("2000")),
            ("controller.quorum.retry.backoff.ms", ValueType::int_from(0), Some("20")),
            ("initial.broker.registration.timeout.ms", ANY_INT, Some("60000")),
            ("metadata.log.dir", ValueType::Text, None),
            ("metadata.log.max.record.bytes.between.snapshots", ValueType::long_from(1), Some("20971520")),
            ("metadata.log.max.snapshot.interval.ms", ValueType::long_from(0), Some("3600000")),
            ("metadata.log.segment.bytes", ValueType::int_from(8388608), Some("1073741824")),
            ("metadata.log.segment.ms", ANY_LONG, Some("604800000")),
            ("metadata.max.idle.interval.ms", ValueType::int_from(0), Some("500")),
            ("metadata.max.retention.bytes", ANY_LONG, Some("104857600")),
            ("metadata.max.retention.ms", ANY_LONG, Some("604800000")),
        ],
    },
    WithoutEffect {
        why: "Quotas apply only to clients. `replication.throttle.bytes.per.sec` throttles replication \
             continuously, without windows.",
        running: &[],
        at_start: &[
            ("alter.log.dirs.replication.quota.window.num", ValueType::int_from(1), Some("11")),
            ("alter.log.dirs.replication.quota.window.size.seconds", ValueType::int_from(1), Some("1")),
            ("remote.log.manager.copy.quota.window.num", ValueType::int_from(1), Some("11")),
            ("remote.log.manager.copy.quota.window.size.seconds", ValueType::int_from(1), Some("1")),
            ("remote.log.manager.fetch.quota.window.num", ValueType::int_from(1), Some("11")),
            ("remote.log.manager.fetch.quota.window.size.seconds", ValueType::int_from(1), Some("1")),
            ("replication.quota.window.num", ValueType::int_from(1), Some("11")),
            ("replication.quota.window.size.seconds", ValueType::int_from(1), Some("1")),
        ],
    },
    WithoutEffect {
        why: "Metrics are served at `/metrics` on the same port, and exported to `otlp.endpoint`.",
        running: &[(
            "metric.reporters",
            ValueType::List(&[]),
            Some("org.apache.kafka.common.metrics.JmxReporter"),
        )],
        at_start: &[
            ("kafka.metrics.polling.interval.secs", ValueType::int_from(1), Some("10")),
            ("kafka.metrics.reporters", ValueType::List(&[]), Some("")),
            ("metrics.num.samples", ValueType::int_from(1), Some("2")),
            ("metrics.recording.level", ValueType::Text, Some("INFO")),
            ("metrics.sample.window.ms", ValueType::long_from(1), Some("30000")),
        ],
    },
    WithoutEffect {
        why: "File formats are detected from their content, and TLS is built in. A failed JWKS fetch is \
             retried after ten seconds.",
        running: &[
            ("ssl.keymanager.algorithm", ValueType::Text, Some("SunX509")),
            ("ssl.keystore.type", ValueType::Text, Some("JKS")),
            ("ssl.protocol", ValueType::Text, Some("TLSv1.3")),
            ("ssl.provider", ValueType::Text, None),
            ("ssl.secure.random.implementation", ValueType::Text, None),
            ("ssl.trustmanager.algorithm", ValueType::Text, Some("PKIX")),
            ("ssl.truststore.type", ValueType::Text, Some("JKS")),
        ],
        at_start: &[
            ("sasl.oauthbearer.jwks.endpoint.retry.backoff.max.ms", ANY_LONG, Some("10000")),
            ("sasl.oauthbearer.jwks.endpoint.retry.backoff.ms", ANY_LONG, Some("100")),
            ("ssl.allow.dn.changes", ValueType::Bool, Some("false")),
            ("ssl.allow.san.changes", ValueType::Bool, Some("false")),
        ],
    },
    WithoutEffect {
        why: "A node verifies Kerberos tickets with its keytab, and has no ticket of its own to renew.",
        running: &[
            ("sasl.kerberos.kinit.cmd", ValueType::Text, Some("/usr/bin/kinit")),
            ("sasl.kerberos.min.time.before.relogin", ANY_LONG, Some("60000")),
            ("sasl.kerberos.ticket.renew.jitter", ANY_DOUBLE, Some("0.05")),
            ("sasl.kerberos.ticket.renew.window.factor", ANY_DOUBLE, Some("0.8")),
        ],
        at_start: &[],
    },
    WithoutEffect {
        why: "Inter-broker authentication does not use the client mechanisms.",
        running: &[
            ("sasl.login.refresh.buffer.seconds", ValueType::Short { min: 0, max: 3600 }, Some("300")),
            ("sasl.login.refresh.min.period.seconds", ValueType::Short { min: 0, max: 900 }, Some("60")),
            ("sasl.login.refresh.window.factor", ValueType::Double { min: 0.5, max: 1.0 }, Some("0.8")),
            ("sasl.login.refresh.window.jitter", ValueType::Double { min: 0.0, max: 0.25 }, Some("0.05")),
        ],
        at_start: &[
            ("sasl.login.connect.timeout.ms", ANY_INT, None),
            ("sasl.login.read.timeout.ms", ANY_INT, None),
            ("sasl.login.retry.backoff.max.ms", ANY_LONG, Some("10000")),
            ("sasl.login.retry.backoff.ms", ANY_LONG, Some("100")),
        ],
    },
    WithoutEffect {
        why: "Transaction partitions are always verified, timeouts need no periodic scan, and \
             coordinators need no load buffer. Two-phase commit (KIP-939) is not stable in Kafka 4.4.",
        running: &[("transaction.partition.verification.enable", ValueType::Bool, Some("true"))],
        at_start: &[
            ("add.partitions.to.txn.retry.backoff.max.ms", ValueType::int_from(0), Some("100")),
            ("add.partitions.to.txn.retry.backoff.ms", ValueType::int_from(1), Some("20")),
            (
                "transaction.abort.timed.out.transaction.cleanup.interval.ms",
                ValueType::int_from(1),
                Some("10000"),
            ),
            ("transaction.state.log.load.buffer.size", ValueType::int_from(1), Some("5242880")),
            ("transaction.two.phase.commit.enable", ValueType::Bool, Some("false")),
        ],
    },
    WithoutEffect {
        why: "Share groups and Streams groups each have one built-in assignor.",
        running: &[],
        at_start: &[
            ("group.share.assignors", ValueType::List(&[]), Some("simple")),
            ("group.streams.assignors", ValueType::List(&[]), Some("sticky")),
        ],
    },
    WithoutEffect {
        why: "The group coordinator appends without delay, and caches no buffers.",
        running: &[(
            "group.coordinator.cached.buffer.max.bytes",
            ValueType::int_from(524288),
            Some("1048588"),
        )],
        at_start: &[("group.coordinator.append.linger.ms", ValueType::int_from(-1), Some("-1"))],
    },
    WithoutEffect {
        why: "There is no share coordinator: the group coordinator stores the state of share groups in \
             `__consumer_offsets`.",
        running: &[(
            "share.coordinator.cached.buffer.max.bytes",
            ValueType::int_from(524288),
            Some("1048588"),
        )],
        at_start: &[
            ("share.coordinator.append.linger.ms", ValueType::int_from(-1), Some("-1")),
            ("share.coordinator.load.buffer.size", ValueType::int_from(1), Some("5242880")),
            (
                "share.coordinator.snapshot.update.records.per.snapshot",
                ValueType::Int { min: 0, max: 500 },
                Some("500"),
            ),
            ("share.coordinator.state.topic.compression.codec", ANY_INT, Some("0")),
            ("share.coordinator.state.topic.min.isr", ValueType::short_from(1), Some("2")),
            ("share.coordinator.state.topic.num.partitions", ValueType::int_from(1), Some("50")),
            ("share.coordinator.state.topic.replication.factor", ValueType::short_from(1), Some("3")),
            ("share.coordinator.state.topic.segment.bytes", ValueType::int_from(1), Some("104857600")),
            ("share.coordinator.threads", ValueType::int_from(1), Some("1")),
            ("share.coordinator.write.timeout.ms", ValueType::int_from(1), Some("5000")),
        ],
    },
    WithoutEffect {
        why: "Tiered storage is built in and needs no plugins. It is configured with `remote.storage.url`, \
             `remote.segment.bytes`, `remote.upload.interval.ms` and `remote.cache.bytes`.",
        running: &[
            ("follower.fetch.last.tiered.offset.enable", ValueType::Bool, Some("false")),
            ("remote.fetch.max.wait.ms", ValueType::int_from(1), Some("500")),
            ("remote.list.offsets.request.timeout.ms", ValueType::long_from(1), Some("30000")),
            ("remote.log.index.file.cache.total.size.bytes", ValueType::long_from(1), Some("1073741824")),
            ("remote.log.manager.copier.thread.pool.size", ValueType::int_from(1), Some("10")),
            (
                "remote.log.manager.copy.max.bytes.per.second",
                ValueType::long_from(1),
                Some("9223372036854775807"),
            ),
            ("remote.log.manager.expiration.thread.pool.size", ValueType::int_from(1), Some("10")),
            (
                "remote.log.manager.fetch.max.bytes.per.second",
                ValueType::long_from(1),
                Some("9223372036854775807"),
            ),
            ("remote.log.manager.follower.thread.pool.size", ValueType::int_from(1), Some("2")),
            ("remote.log.reader.threads", ValueType::int_from(1), Some("10")),
        ],
        at_start: &[
            ("remote.log.manager.task.interval.ms", ValueType::long_from(1), Some("30000")),
            ("remote.log.manager.thread.pool.size", ValueType::int_from(1), Some("2")),
            ("remote.log.metadata.custom.metadata.max.bytes", ValueType::int_from(0), Some("128")),
            (
                "remote.log.metadata.manager.class.name",
                ValueType::Text,
                Some(
                    "org.apache.kafka.server.log.remote.metadata.storage.TopicBasedRemoteLogMetadataManager",
                ),
            ),
            ("remote.log.metadata.manager.class.path", ValueType::Text, None),
            ("remote.log.metadata.manager.impl.prefix", ValueType::Text, Some("rlmm.config.")),
            ("remote.log.metadata.manager.listener.name", ValueType::Text, None),
            ("remote.log.reader.max.pending.tasks", ValueType::int_from(1), Some("100")),
            ("remote.log.storage.manager.class.name", ValueType::Text, None),
            ("remote.log.storage.manager.class.path", ValueType::Text, None),
            ("remote.log.storage.manager.impl.prefix", ValueType::Text, Some("rsm.config.")),
        ],
    },
    WithoutEffect {
        why: "Setting `remote.storage.url` enables tiered storage. Without it, only `false` is accepted.",
        running: &[],
        at_start: &[("remote.log.storage.system.enable", ValueType::Bool, Some("false"))],
    },
    WithoutEffect {
        why: "Committed offsets are written and read like any other records.",
        running: &[],
        at_start: &[
            ("offsets.commit.timeout.ms", ValueType::int_from(1), Some("5000")),
            ("offsets.load.buffer.size", ValueType::int_from(1), Some("5242880")),
            ("offsets.topic.compression.codec", ANY_INT, Some("0")),
        ],
    },
    WithoutEffect {
        why: "Each log directory has a journal (write-ahead log) in front of it.",
        running: &[
            (
                "log.cleaner.io.buffer.load.factor",
                ValueType::Double { min: f64::MIN, max: f64::MAX },
                Some("0.9"),
            ),
            ("log.cleaner.io.buffer.size", ValueType::int_from(0), Some("524288")),
        ],
        at_start: &[
            ("log.dir.failure.timeout.ms", ValueType::long_from(1), Some("30000")),
            ("log.flush.offset.checkpoint.interval.ms", ValueType::int_from(0), Some("60000")),
            ("log.flush.start.offset.checkpoint.interval.ms", ValueType::int_from(0), Some("60000")),
        ],
    },
    WithoutEffect {
        why: "A response lists at most 2000 partitions.",
        running: &[],
        at_start: &[("max.request.partition.size.limit", ValueType::int_from(1), Some("2000"))],
    },
];

impl WithoutEffect {
    /// Returns the settings of this group.
    pub(crate) fn settings(&self) -> impl Iterator<Item = Setting> {
        let running = self.running.iter().map(|row| (row, UpdateMode::Running));
        let at_start = self.at_start.iter().map(|row| (row, UpdateMode::AtStart));
        running.chain(at_start).map(|((name, kind, default), change)| Setting {
            name,
            kind: *kind,
            unit: unit(name),
            default: *default,
            change,
            chapter: Chapter::Kafka,
            doc: self.why,
            topic_setting: None,
            inert: true,
        })
    }
}

/// Infers the unit of a plain number from the setting's name.
fn unit(name: &str) -> Unit {
    const ENDINGS: [(&str, Unit); 7] = [
        (".ms", Unit::Millis),
        (".seconds", Unit::Seconds),
        (".secs", Unit::Seconds),
        (".hours", Unit::Hours),
        (".bytes", Unit::Bytes),
        ("buffer.size", Unit::Bytes),
        (".per.second", Unit::Bytes),
    ];
    ENDINGS.iter().find(|(ending, _)| name.ends_with(ending)).map_or(Unit::None, |(_, unit)| *unit)
}
