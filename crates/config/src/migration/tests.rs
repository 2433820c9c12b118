use std::io;

use proptest::prelude::*;

use crate::{KafkaImport, Mode, NodeConfig, Protocol, ReportOutcome, Settings, Sources};

const NODE: &str =
    "node.id=1\nlisteners=CONTROLLER://:9093,PLAINTEXT://:9092\ncontroller.listener.names=CONTROLLER\n";
const COMBINED: &str = "process.roles=broker,controller\n";
const VOTERS: &str = "controller.quorum.voters=1@a:9093,2@b:9095,3@[::2]:9093\n";
const PLAIN: &str = "org.apache.kafka.common.security.plain.PlainLoginModule required";

/// A production broker with TLS, SASL and ACLs.
const SECURED: &str = r#"process.roles=broker,controller
node.id=2
controller.quorum.voters=1@a:9093,2@b:9093,3@c:9093
listeners=INTERNAL://:9092,CONTROLLER://:9093,CLIENT://:9094
advertised.listeners=INTERNAL://b:9092,CLIENT://b.example.com:9094
listener.security.protocol.map=INTERNAL:SASL_SSL,CONTROLLER:PLAINTEXT,CLIENT:SASL_SSL
inter.broker.listener.name=INTERNAL
controller.listener.names=CONTROLLER
sasl.enabled.mechanisms=PLAIN
sasl.mechanism.inter.broker.protocol=PLAIN
listener.name.internal.plain.sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required \
    username="node" password="hunter1" user_node="hunter1";
listener.name.client.plain.sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required \
    user_alice="hunter2'''\\"ä";
listener.name.client.ssl.keystore.type=JKS
ssl.keystore.location=/etc/node.jks
ssl.keystore.password=hunter3
ssl.enabled.protocols=TLSv1.2,TLSv1.1,TLSv1
ssl.endpoint.identification.algorithm=
principal.builder.class=org.apache.kafka.common.security.authenticator.DefaultKafkaPrincipalBuilder
authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer
super.users=User:node;User:CN=a,O=b
log.dirs=/a, /b
log.retention.hours=72
log.cleaner.min.cleanable.ratio=0.25
log.cleaner.io.max.bytes.per.second=1.7976931348623157E308
broker.heartbeat.interval.ms=2000
num.io.threads=16
inter.broker.protocol.version=3.6
confluent.metrics.reporter.sasl.jaas.config=x required password="hunter4";
plugin.api.key=hunter5
"#;

fn read_file(path: &str) -> io::Result<String> {
    Ok(match path {
        "/etc/kafka/secrets/creds" | "/run/secrets/passwords" => "hunter2\n",
        "/etc/kafka/secrets/jaas.conf" => {
            "/* users */\nKafkaServer {\n a.PlainLoginModule required // any listener\n user_bob=\"b//\";\n};\n\
             outer.KafkaServer { a.PlainLoginModule required user_eve=e; };\nClient { a.DigestLoginModule required; };"
        }
        "/etc/kerberos.jaas" => {
            "KafkaServer { com.sun.security.auth.module.Krb5LoginModule required useKeyTab=true storeKey=true\n\
             keyTab=\"/etc/node.keytab\" principal=\"kafka/a@EXAMPLE.COM\"; };"
        }
        "/etc/kafka/krb5.conf" => "[libdefaults]\n# default_realm = OLD\n default_realm = EXAMPLE.COM\n",
        "/kafka/meta.properties" => "version=1",
        "/mounted/server.properties" => "num.partitions=2\nlog.retention.hours=1",
        _ if path.starts_with("/bitnami/kafka/config/certs/") => return Err(io::ErrorKind::InvalidData.into()),
        _ => return Err(io::ErrorKind::NotFound.into()),
    }
    .to_owned())
}

fn file(text: &str) -> Sources {
    Sources {
        file: Some(("server.properties".to_owned(), text.to_owned())),
        read_file: Some(read_file),
        ..Sources::default()
    }
}

/// The sources of a container, with one NAME=VALUE on each line.
fn container(variables: &str) -> Sources {
    let pairs =
        variables.lines().chain(["CHRONIK_CONTAINER=true"]).filter_map(|line| line.trim().split_once('='));
    let environment = pairs.map(|(name, value)| (name.to_owned(), value.to_owned())).collect();
    Sources { environment, read_file: Some(read_file), ..Sources::default() }
}

/// Loads the settings, and checks that the imported file has the same ones.
fn load(sources: &Sources) -> Settings {
    let settings = Settings::load(sources).unwrap();
    let toml = KafkaImport::new(sources).toml.unwrap();
    let again = Settings::load(&Sources {
        file: Some(("chronik.toml".to_owned(), toml.clone())),
        ..Sources::default()
    });
    let again = again.unwrap_or_else(|error| panic!("{error}\n{toml}"));
    for (setting, value, _) in settings.effective().filter(|(setting, ..)| !setting.inert) {
        assert_eq!(value, again.get(setting.name), "{}\n{toml}", setting.name);
    }
    assert_eq!(settings.listeners(), again.listeners());
    for listener in settings.listeners() {
        assert_eq!(settings.config_of(listener), again.config_of(listener), "{toml}");
    }
    settings
}

fn config(sources: &Sources) -> NodeConfig {
    NodeConfig::from_settings(&load(sources))
}

fn rejected(sources: &Sources, part: &str) {
    let error = Settings::load(sources).unwrap_err().to_string();
    assert!(error.contains(part) && !error.contains("hunter"), "{error}");
    assert_eq!(KafkaImport::new(sources).toml, None);
}

fn warns(settings: &Settings, part: &str) -> bool {
    settings.warnings().iter().any(|line| line.contains(part))
}

/// Formats each listener as NAME=ADDRESS, with a star for the inter-broker listener.
fn listeners(settings: &Settings) -> String {
    let shown = settings.listeners().iter().map(|listener| {
        format!("{}{}={}", listener.title(), if listener.is_for_nodes { "*" } else { "" }, listener.listen)
    });
    shown.collect::<Vec<_>>().join(" ")
}

/// Formats each listener's users as NAME:PASSWORD.
fn users(settings: &Settings) -> Vec<String> {
    let of = |listener| {
        let users = settings.config_of(listener).sasl_users.0;
        users
            .iter()
            .map(|(name, password)| format!("{name}:{}", password.expose()))
            .collect::<Vec<_>>()
            .join(" ")
    };
    settings.listeners().iter().map(of).collect()
}

#[test]
fn a_quorum_of_this_node_alone_is_a_standalone_node() {
    for lines in [
        "",
        "controller.quorum.voters=1@kafka:9093\nbroker.id=1",
        "controller.quorum.bootstrap.servers=localhost:9093",
        "controller.quorum.bootstrap.servers=kafka:9093\nadvertised.listeners=PLAINTEXT://Kafka:9092",
        "advertised.listeners=PLAINTEXT://:9092,CONTROLLER://:9093",
        "listener.name.controller.ssl.client.auth=required",
    ] {
        let settings =
            load(&Sources { mode: Some(Mode::Standalone), ..file(&format!("{COMBINED}{NODE}{lines}")) });
        assert_eq!(listeners(&settings), "PLAINTEXT*=[::]:9092", "{lines}");
    }
}

#[test]
fn kafkas_names_are_translated() {
    let settings = load(&file("log.dirs=/a, /b\nlog.dir=/c"));
    assert!(NodeConfig::from_settings(&settings).data_dir == "/a" && settings.log_dirs() == ["/a", "/b"]);
    let flags = vec![("data-dir".to_owned(), "/d".to_owned())];
    let overridden = load(&Sources { flags, ..file("log.dirs=/a, /b") });
    assert!(overridden.log_dirs() == ["/d"] && warns(&overridden, "is not the first of log.dirs"));
    // Valid TOML by chance.
    assert_eq!(config(&file("broker.id=3")).node_id, 3);
    rejected(&file(&format!("{COMBINED}{NODE}broker.id=2")), "already set on line 2");
    assert!(config(&file("delegation.token.master.key=k")).delegation_token_secret_key.is_some());
    assert_eq!(config(&container("KAFKA_PORT=9095\nCHRONIK_LISTEN=a:1")).listen, "a:1");
    rejected(&file("num.partition=2"), "did you mean num.partitions?");
    load(&Sources {
        file: Some(("kafka.conf".to_owned(), format!("{COMBINED}{NODE}"))),
        ..Sources::default()
    });
    let old = load(&file("port=9095\nadvertised.host.name=kafka"));
    assert_eq!(
        (&*listeners(&old), old.listeners()[0].advertise.as_deref()),
        ("PLAINTEXT*=[::]:9095", Some("kafka:9095"))
    );
}

#[test]
fn quotes_mean_toml_whatever_the_name() {
    assert_eq!(config(&file("data.dir = \"/a\"")).data_dir, "/a");
    rejected(&file("data.dir = \"/a\"\nlisten=a:1"), "use listen = \"a:1\"");
}

#[test]
fn voters_become_peers_on_the_controller_listener() {
    let text = format!("{COMBINED}{NODE}{VOTERS}inter.broker.listener.name=PLAINTEXT\n");
    let settings = load(&Sources { mode: Some(Mode::RaftCluster), ..file(&text) });
    assert_eq!(listeners(&settings), "PLAINTEXT=[::]:9092 CONTROLLER*=[::]:9093");
    assert_eq!(settings.get("peers").unwrap().to_string(), "1@a:9093,2@b:9095,3@[::2]:9093");
    rejected(&Sources { mode: Some(Mode::Standalone), ..file(&text) }, "`chronik raft-cluster`");
    // Explicit peers are at the inter-broker listener.
    assert_eq!(listeners(&load(&file(&format!("{text}peers=1@a:9092,2@b:9092")))), "PLAINTEXT*=[::]:9092");
}

#[test]
fn other_nodes_are_never_ignored() {
    for (line, advice) in [
        ("voters=2@b:9093", "add it as 1@HOST:PORT"),
        ("voters=a:9093", "the id is missing"),
        ("bootstrap.servers=localhost:9093,localhost:9095", "voters=ID@localhost:9093,ID@localhost:9095,"),
        ("bootstrap.servers=other:9093", "voters=ID@other:9093,"),
    ] {
        let sources = file(&format!("{COMBINED}{NODE}controller.quorum.{line}"));
        rejected(&sources, advice);
        rejected(&sources, "server.properties:5: ");
    }
    rejected(&file("process.roles=broker"), "the controllers are not listed");
    rejected(&file(&format!("{COMBINED}node.id=1\n{VOTERS}")), "controller.listener.names");
}

#[test]
fn brokers_join_dedicated_controllers() {
    let broker = config(&file(&format!("process.roles=broker\nnode.id=4\n{VOTERS}")));
    assert_eq!((broker.join.len(), broker.controller_only, &*broker.listen), (3, false, "[::]:9092"));
    let lines = "process.roles=controller\nnode.id=1\nlisteners=C://:9093\ncontroller.listener.names=C\n\
                 inter.broker.listener.name=PLAINTEXT\n";
    for quorum in [VOTERS, "controller.quorum.bootstrap.servers=localhost:9093"] {
        let controller =
            load(&Sources { mode: Some(Mode::RaftCluster), ..file(&format!("{lines}{quorum}")) });
        assert!(
            NodeConfig::from_settings(&controller).controller_only
                && listeners(&controller) == "C*=[::]:9093"
        );
    }
}

#[test]
fn zookeepers_brokers_do_not_silently_form_separate_clusters() {
    let zookeeper = "zookeeper.connect=a:2181,b:2181/kafka\nzookeeper.connection.timeout.ms=18000\n";
    let alone = load(&file(&format!("{zookeeper}broker.id=0")));
    assert!(warns(&alone, "forms a cluster by itself") && listeners(&alone) == "PLAINTEXT*=[::]:9092");
    for evidence in ["broker.id=2", "offsets.topic.replication.factor=3"] {
        rejected(&file(&format!("{zookeeper}{evidence}")), "set peers=ID@HOST:PORT");
    }
    assert!(!warns(&load(&file(&format!("{zookeeper}broker.id=2\npeers=1@a:9092,2@b:9092"))), "by itself"));
}

#[test]
fn a_secured_cluster_stays_secured() {
    let settings = load(&file(SECURED));
    assert_eq!(users(&settings), ["node:hunter1", "alice:hunter2'''\"ä", "node:hunter1"]);
    assert_eq!(settings.listener_of_nodes().unwrap().protocol, Some(Protocol::SaslSsl));
    assert!(!NodeConfig::from_settings(&settings).allow_everyone_if_no_acl_found);
    assert!(warns(&settings, "set cluster.secret.file") && warns(&settings, "before TLSv1.2"));
    let import = KafkaImport::new(&file(SECURED));
    assert!(
        import.has_secrets
            && !format!("{import:?} {settings:?} {:?}", settings.warnings()).contains("hunter")
    );
    // Every line is accounted for.
    for name in
        SECURED.lines().filter(|line| !line.starts_with(' ')).filter_map(|line| line.split('=').next())
    {
        assert!(import.report.iter().any(|entry| entry.name == name), "{name}");
    }
    let outcome = |name| import.report.iter().find(|entry| entry.name == name).unwrap().outcome;
    assert_eq!(
        ["log.retention.hours", "plugin.api.key"].map(outcome),
        [ReportOutcome::Applied, ReportOutcome::NoEffect]
    );
}

#[test]
fn unsupported_security_is_rejected() {
    for line in [
        "listener.name.client.gssapi.sasl.jaas.config=a.Krb5LoginModule required useTicketCache=true;",
        "authorizer.class.name=io.example.Authorizer",
        "principal.builder.class=io.example.Builder",
        "listener.name.client.plain.sasl.server.callback.handler.class=io.example.Ldap",
        "listener.name.client.plain.sasl.jaas.config=io.example.Module required key=\"hunter\";",
        "listener.name.client.plain.sasl.jaas.config=a.PlainLoginModule required user_a=\"hunter",
        "config.providers=file",
        "confluent.authorizer.access.rule.providers=CONFLUENT",
        "ssl.client.aut=required",
        "listener.name.clent.ssl.client.auth=required",
    ] {
        rejected(&file(&format!("{SECURED}{line}")), line.split('=').next().unwrap());
    }
    assert!(warns(&load(&file("plugin.ssl.required=true")), "secures nothing"));
    assert!(warns(&load(&file("listeners=SASL_PLAINTEXT://:9092")), "no users are configured"));
}

#[test]
fn kerberos_is_taken_from_jaas_and_the_options_of_the_jvm() {
    const OPTIONS: &str =
        "-Djava.security.auth.login.config=/etc/kerberos.jaas -Djava.security.krb5.conf=/etc/kafka/krb5.conf";
    let of_listeners = |sources: &Sources| -> Vec<NodeConfig> {
        let settings = load(sources);
        assert!(!warns(&settings, "no users"));
        settings.listeners().iter().map(|listener| settings.config_of(listener)).collect()
    };
    let keys = |config: &NodeConfig| {
        [&config.sasl_kerberos_keytab, &config.sasl_kerberos_principal, &config.sasl_kerberos_default_realm]
            .map(|value| value.clone().unwrap_or_default())
    };
    let properties = file(
        "listeners=A://:1,B://:2\nlistener.security.protocol.map=A:SASL_PLAINTEXT,B:SASL_PLAINTEXT\n\
         sasl.kerberos.kinit.cmd=/bin/kinit\nsasl.kerberos.ticket.renew.jitter=0.1\n\
         sasl.kerberos.principal.to.local.rules=RULE:[1:$1@$0](.*@B)s/@.*//L, DEFAULT\n\
         listener.name.b.gssapi.sasl.kerberos.service.name=other\n\
         listener.name.b.gssapi.sasl.jaas.config=a.Krb5LoginModule required keyTab=\"file:/b\" principal=\"*\";",
    );
    let environment = vec![("KAFKA_OPTS".to_owned(), OPTIONS.to_owned())];
    let [a, b] = &of_listeners(&Sources { environment, ..properties })[..] else { panic!() };
    assert_eq!(keys(a), ["/etc/node.keytab", "kafka/a@EXAMPLE.COM", "EXAMPLE.COM"]);
    assert_eq!(keys(b), ["/b", "", "EXAMPLE.COM"]);
    assert_eq!(b.sasl_kerberos_service_name.as_deref(), Some("other"));
    assert_eq!(a.sasl_enabled_mechanisms, ["GSSAPI", "SCRAM-SHA-256", "SCRAM-SHA-512"]);
    assert_eq!(a.sasl_kerberos_principal_to_local_rules, ["RULE:[1:$1@$0](.*@B)s/@.*//L", "DEFAULT"]);
    assert!(a.allow_everyone_if_no_acl_found);

    let image = container(&format!(
        "KAFKA_LISTENERS=SASL_PLAINTEXT://:9092\nKAFKA_SASL_ENABLED_MECHANISMS=GSSAPI\n\
         KAFKA_SASL_KERBEROS_SERVICE_NAME=kafka\nKAFKA_OPTS={OPTIONS} -Djava.security.krb5.realm=OTHER"
    ));
    let listener = &of_listeners(&image)[0];
    assert_eq!(keys(listener), ["/etc/node.keytab", "kafka/a@EXAMPLE.COM", "OTHER"]);
    assert_eq!(listener.sasl_enabled_mechanisms, ["GSSAPI"]);
}

#[test]
fn kafkas_data_directory_is_reported() {
    let report = KafkaImport::new(&file("log.dirs=/kafka")).report;
    assert!(
        report
            .iter()
            .any(|entry| entry.outcome == ReportOutcome::Review && entry.note.contains("Kafka's data"))
    );
}

#[test]
fn variables_rank_between_chroniks_and_the_file() {
    let mut sources = container(
        "KAFKA_NUM_PARTITIONS=3\nKAFKA_MAX_CONNECTIONS=7\nCHRONIK_MAX_CONNECTIONS=8\nKAFKA_BROKER_RACK=a
         KAFKA_CFG_BROKER_RACK=b\nKAFKA_MOUNTED_CONF_DIR=/mounted",
    );
    let settings = load(&sources);
    let config = NodeConfig::from_settings(&settings);
    assert_eq!(
        (config.num_partitions, config.max_connections, config.broker_rack.as_deref()),
        (3, 8, Some("b"))
    );
    assert_eq!(settings.source("log.retention.hours").to_string(), "/mounted/server.properties:2");
    assert!(warns(&settings, "KAFKA_MAX_CONNECTIONS"));
    sources.environment.retain(|(name, _)| !name.starts_with("CHRONIK_"));
    assert_eq!(Settings::load(&sources).unwrap(), Settings::defaults());
}

#[test]
fn kubernetes_services_are_ignored() {
    let settings = load(&container(
        "KAFKA_PORT=tcp://10.0.0.1:9092\nKAFKA_SERVICE_HOST=10.0.0.1\nKAFKA_SERVICE_PORT=9092\nKAFKA_SSL_SERVICE_PORT_TLS=1
         KAFKA_PORT_9092_TCP_PORT=9092\nKAFKA_ADVERTISED_PORT=tcp://10.0.0.1:9092",
    ));
    assert_eq!((&*listeners(&settings), settings.warnings()), ("listen*=0.0.0.0:9092", vec![]));
}

#[test]
fn confluents_conventions_apply() {
    let settings = load(&container(&format!(
        "KAFKA_ADVERTISED_LISTENERS=SASL_SSL://kafka:9093,OUTER://localhost:9094,MY_OWN://a:1
         KAFKA_LISTENER_SECURITY_PROTOCOL_MAP=SASL_SSL:SASL_SSL,OUTER:SASL_PLAINTEXT,MY_OWN:SASL_PLAINTEXT
         KAFKA_SSL_KEYSTORE_FILENAME=node.jks\nKAFKA_SSL_KEYSTORE_CREDENTIALS=creds\nKAFKA_SSL_CLIENT_AUTH=required
         KAFKA_OPTS=-Xss1m -Djava.security.auth.login.config=/etc/kafka/secrets/jaas.conf
         KAFKA_LISTENER_NAME_MY__OWN_PLAIN_SASL_JAAS_CONFIG={PLAIN} user_own=\"o\";
         KAFKA_LISTENER_NAME_MY__OWN_SCRAM___SHA___256_SASL_JAAS_CONFIG=a.ScramLoginModule required;
         KAFKA_LOG4J_ROOT_LOGLEVEL=WARN\nKAFKA_HEAP_OPTS=-Xmx1g\nCLUSTER_ID=abc"
    )));
    assert_eq!(listeners(&settings), "SASL_SSL*=0.0.0.0:9093 OUTER=0.0.0.0:9094 MY_OWN=0.0.0.0:1");
    assert_eq!(users(&settings), ["bob:b//", "eve:e", "own:o"]);
    let config = settings.config_of(&settings.listeners()[0]);
    assert_eq!(config.ssl_keystore_location.as_deref(), Some("/etc/kafka/secrets/node.jks"));
    assert_eq!(
        (config.ssl_keystore_password.unwrap().expose(), &*config.ssl_client_auth),
        ("hunter2", "none")
    );
    assert!(config.allow_everyone_if_no_acl_found && config.log_level == "warn");
    rejected(
        &container("KAFKA_LISTENERS=SSL://:1\nKAFKA_SSL_KEY_CREDENTIALS=gone"),
        "failed to read /etc/kafka/secrets/gone",
    );
    rejected(&container("KAFKA_BROKER_ID_COMMAND=hostname"), "are not run");
}

#[test]
fn bitnamis_conventions_apply() {
    let common = "KAFKA_CFG_LISTENERS=INTERNAL://:9092,CLIENT://:9094,MTLS://:9095
                  KAFKA_CFG_LISTENER_SECURITY_PROTOCOL_MAP=INTERNAL:SASL_PLAINTEXT,CLIENT:SASL_SSL,MTLS:SSL\n";
    let settings = load(&container(&format!(
        "{common}KAFKA_CLIENT_USERS=alice\nKAFKA_CLIENT_PASSWORDS_FILE=/run/secrets/passwords
         KAFKA_INTER_BROKER_USER=node\nKAFKA_INTER_BROKER_PASSWORD=a\\b,c\nKAFKA_TLS_TYPE=PEM"
    )));
    assert_eq!(users(&settings), ["alice:hunter2 node:a\\b,c", "alice:hunter2", ""]);
    let client_auth: Vec<_> =
        settings.listeners().iter().map(|one| settings.config_of(one).ssl_client_auth).collect();
    assert_eq!(client_auth[1..], ["none", "required"]);
    assert_eq!(
        settings.get("tls.key").unwrap().to_string(),
        "/bitnami/kafka/config/certs/kafka.keystore.key"
    );
    assert_eq!(users(&load(&container(common))), [""; 3]);
    rejected(
        &container(&format!("{common}KAFKA_CLIENT_USERS=a,b\nKAFKA_CLIENT_PASSWORDS=hunter")),
        "users (2) and passwords (1)",
    );
    let mapped = load(&container("KAFKA_CFG_ADVERTISED_LISTENERS=PLAINTEXT://localhost:19092"));
    assert_eq!(listeners(&mapped), "PLAINTEXT*=[::]:9092");
    let dynamic = container(
        "KAFKA_CFG_NODE_ID=0\nKAFKA_CFG_PROCESS_ROLES=controller,broker\nKAFKA_CFG_LISTENERS=PLAINTEXT://:9092,C://:9093
         KAFKA_CFG_CONTROLLER_LISTENER_NAMES=C\nKAFKA_CFG_CONTROLLER_QUORUM_BOOTSTRAP_SERVERS=a:9093,b:9093
         KAFKA_INITIAL_CONTROLLERS=0@a:9093:AAAA,1@b:9093:BBBB",
    );
    assert_eq!(config(&dynamic).peers.len(), 2);
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 64, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn a_damaged_file_is_rejected_or_imported_exactly(at in 0..SECURED.chars().count(), cut in 0..9usize, text in "[ -~ä\n]{0,3}") {
        let damaged: String = SECURED.chars().take(at).chain(text.chars()).chain(SECURED.chars().skip(at + cut)).collect();
        if Settings::load(&file(&damaged)).is_ok() {
            load(&file(&damaged));
        }
    }
}

#[test]
fn a_wrapped_secret_is_never_shown() {
    let wrapped = [
        "ssl.keystore.password=\nhunter2",
        "ssl.keystore.password=\nmy.hunter2",
        "ssl.keystore.password=x\n  hunter2 and more",
        "plugin.key=-----BEGIN KEY-----\nMIIhunter2+/x\nAhunter2==\n-----END KEY-----",
        "plugin.token=\neyJhunter2.eyJx.y:z",
        "plugin.jaas=x required\n  user_hunter2=\"x\";",
    ];
    for lines in wrapped {
        let sources = file(&format!("listeners=PLAINTEXT://:9092\nnum.partitions=1\n{lines}\n"));
        let (settings, import) = (load(&sources), KafkaImport::new(&sources));
        assert!(warns(&settings, "no known setting"), "{:?}", settings.warnings());
        let shown = format!("{:?} {:?} {:?}", settings.warnings(), import.report, import.toml);
        assert!(!shown.contains("hunter2"), "{shown}");
    }
    let import = KafkaImport::new(&file("ssl.keystore.password=\nmy.hunter2=x\nmy.plugin=y\n"));
    let shown = format!("{:?} {:?}", import.report, import.toml);
    assert!(
        !shown.contains("hunter2") && shown.contains("my.plugin") && shown.contains("\"line 2\""),
        "{shown}"
    );
    rejected(&file("listeners=PLAINTEXT://:9092\nlistners=x"), "did you mean listeners?");
}

#[test]
fn what_behaves_differently_needs_a_decision() {
    let listeners = "listeners=PLAINTEXT://:9092\n";
    assert!(warns(&load(&file("log.dirs=/a")), "listens only on 127.0.0.1:9092"));
    assert_eq!(load(&file(listeners)).warnings(), [""; 0]);
    assert_eq!(load(&container("KAFKA_NUM_PARTITIONS=2")).warnings(), [""; 0]);
    for (line, warning) in [
        ("max.connections.per.ip.overrides=10.0.0.1:0", "overrides: not enforced"),
        ("max.connection.creation.rate=5", "rate: not enforced"),
        ("default.replication.factor=3", "it needs 3 brokers"),
    ] {
        assert!(warns(&load(&file(&format!("{listeners}{line}"))), warning), "{line}");
    }
    assert!(warns(&load(&container("KAFKA_NUM_PARTITONS=2")), "did you mean num.partitions?"));
    assert!(warns(&load(&container("KAFKA_MIN_INSYNC_REPLICAS=2")), "it needs 2 brokers"));
}

#[test]
fn quotes_are_part_of_a_value() {
    let with = |line: &str| file(&format!("listeners=PLAINTEXT://:9092\nbroker.rack=a\n{line}"));
    rejected(
        &with("log.dirs=\"/a,/b\""),
        "server.properties:3: log.dirs: the quotes would be part of the value",
    );
    rejected(&container("KAFKA_BROKER_RACK='a'"), "KAFKA_BROKER_RACK: the quotes");
    assert_eq!(config(&with("plugin.name=\"x\"")).broker_rack.as_deref(), Some("a"));
    let settings = load(&with("ssl.key.password='hunter2'"));
    assert!(warns(&settings, "the quotes are part of the value"));
    assert_eq!(NodeConfig::from_settings(&settings).ssl_key_password.unwrap().expose(), "'hunter2'");
    // Mostly quoted values are TOML with a mistake.
    rejected(&file("data.dir=\"/a\"\nbroker.rack=a"), "strings must be quoted");
}

#[test]
fn every_line_ending_of_java_ends_a_line() {
    for ending in ["\n", "\r\n", "\r"] {
        let settings = load(&file(&format!("# Kafka\n{SECURED}").replace('\n', ending)));
        assert_eq!(settings.listeners(), load(&file(SECURED)).listeners(), "{ending:?}");
        assert_eq!(settings.source("node.id").to_string(), "server.properties:3");
    }
}

#[test]
fn a_backslash_does_not_hide_the_next_setting() {
    for next in [
        "ssl.key.password=hunter2",
        "authorizer.class.name = x",
        "listener.name.a.plain.sasl.jaas.config=hunter2",
    ] {
        rejected(
            &file(&format!("num.partitions=1\nbroker.rack=a\\\n{next}")),
            "server.properties:2: a backslash",
        );
    }
}

#[test]
fn a_repeated_key_is_reported() {
    let settings = load(&file("listeners=SSL://:9092\nlisteners=PLAINTEXT://:9092\nAhunter2==\nAhunter2=="));
    assert!(warns(&settings, "server.properties:1: listeners: server.properties:2 overrides it"));
    assert!(!format!("{:?}", settings.warnings()).contains("hunter2"));
    assert!(!config(&file("container=true\ncontainer=false\nbroker.rack=a")).container);
}

#[test]
fn a_listener_without_a_protocol_is_reported() {
    let listeners = "KAFKA_LISTENERS=EXTERNAL://:9092";
    assert!(warns(&load(&container(listeners)), "without TLS or SASL: EXTERNAL"));
    let misspelled = format!("{listeners}\nKAFKA_LISTENERS_SECURITY_PROTOCOL_MAP=EXTERNAL:SASL_SSL");
    rejected(&container(&misspelled), "did you mean listener.security.protocol.map?");
}

#[test]
fn settings_without_effect_share_one_warning() {
    let settings = load(&file("listeners=PLAINTEXT://:9092\nnum.io.threads=8\nnum.network.threads=3"));
    let [warning] = &settings.warnings()[..] else { panic!("{:?}", settings.warnings()) };
    assert!(
        warning
            .contains("num.io.threads, num.network.threads; `chronik config import server.properties --dry")
    );
}

#[test]
fn a_properties_file_may_have_another_name() {
    let named = |name: &str| Sources {
        file: Some((name.to_owned(), "broker.id=4\nlog.dirs=/a".to_owned())),
        ..Sources::default()
    };
    assert_eq!(config(&named("server.properties.bak")).data_dir, "/a");
    rejected(&named("chronik.toml"), "use log.dirs = ");
}

#[test]
fn a_file_that_listens_on_all_interfaces_without_saying_so_is_reported() {
    let warning = "server.properties:1: listeners is not set, so this line makes the node listen on all interfaces \
                   without authentication";
    let broker = format!("process.roles=broker\nnode.id=4\n{VOTERS}");
    for lines in ["zookeeper.connect=a:2181", "port=9092", "advertised.host.name=a", &broker] {
        let settings = load(&file(lines));
        assert!(warns(&settings, warning) && listeners(&settings) == "PLAINTEXT*=[::]:9092", "{lines}");
        let report = KafkaImport::new(&file(lines)).report;
        assert!(
            report.iter().any(|entry| entry.outcome == ReportOutcome::Review && entry.note.contains(warning))
        );
    }
    for line in ["listeners=PLAINTEXT://:9092", "listeners=PLAINTEXT://127.0.0.1:9092", "host.name=localhost"]
    {
        assert!(!warns(&load(&file(&format!("zookeeper.connect=a:2181\n{line}"))), "is not set"), "{line}");
    }
    assert!(warns(&load(&file("zookeeper.connect=a:2181\nsecurity=required")), "on all interfaces, as in"));
}

#[test]
fn only_the_jaas_file_that_bitnami_generates_may_be_missing() {
    let with = |directory: &str| {
        container(&format!(
            "KAFKA_CFG_LISTENERS=SASL_PLAINTEXT://:9092\nKAFKA_CLIENT_USERS=a\nKAFKA_CLIENT_PASSWORDS=hunter
             KAFKA_OPTS=-Djava.security.auth.login.config={directory}/kafka_jaas.conf"
        ))
    };
    for directory in ["/opt/bitnami/kafka/config", "/opt/bitnami/kafka/conf"] {
        assert_eq!(users(&load(&with(directory))), ["a:hunter"]);
    }
    rejected(&with("/etc/kafka"), "failed to read /etc/kafka/kafka_jaas.conf");
}

#[test]
fn only_the_compatible_image_creates_topics() {
    let minimal = load(&container("KAFKA_CREATE_TOPICS=a:1:1"));
    assert!(
        warns(&minimal, "are not created") && NodeConfig::from_settings(&minimal).container_topics.is_empty()
    );
    let with = |topics: &str| {
        let mut sources = container("CHRONIK_CONTAINER_COMPAT=true\nKAFKA_CREATE_TOPICS_SEPARATOR=;");
        sources.environment.push(("KAFKA_CREATE_TOPICS".to_owned(), topics.to_owned()));
        sources
    };
    let topics = config(&with("a:3:2:compact, b;c:2\r\nd:1:1,")).container_topics;
    assert_eq!(
        topics.iter().map(|topic| topic.partitions).collect::<Vec<_>>(),
        [Some(3), None, Some(2), Some(1)]
    );
    assert_eq!(
        (topics[0].replication_factor, topics[0].cleanup_policy.as_deref()),
        (Some(2), Some("compact"))
    );
    for (topic, field) in
        [("a/b", "name"), ("a:0", "partition"), ("a:1:x", "replication"), ("a:1:1:1", "cleanup")]
    {
        rejected(&with(topic), &format!("invalid {field}"));
    }
}

#[test]
fn a_mounted_file_is_read_or_reported() {
    let with = |variables: &str| Sources {
        read_file: Some(|path| match path {
            "/opt/kafka/config/server.properties" => Ok("num.partitions=7".to_owned()),
            _ => read_file(path),
        }),
        ..container(variables)
    };
    let ignored = "/opt/kafka/config/server.properties is ignored";
    for (variables, partitions, is_ignored) in [
        ("", 1, true),
        ("CHRONIK_CONTAINER_COMPAT=true", 7, false),
        ("CHRONIK_CONTAINER_COMPAT=true\nKAFKA_MOUNTED_CONF_DIR=/mounted", 2, true),
    ] {
        let sources = with(variables);
        assert_eq!(
            (config(&sources).num_partitions, warns(&load(&sources), ignored)),
            (partitions, is_ignored)
        );
    }
}

#[test]
fn unusable_racks_and_directories_are_reported() {
    rejected(&file(&format!("broker.rack={}", "a".repeat(32_768))), "at most 32767 bytes");
    assert!(warns(&Settings::from_pairs(&[("data.dir", "")]).unwrap(), "in the working directory"));
}
