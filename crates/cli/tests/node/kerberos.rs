//! Kerberos, with the private realm of `tests/clients/realm.sh`.

use std::fs;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpListener;
use std::process::{Child, Command, Output, Stdio};
use std::time::Duration;

use base64::prelude::*;
use tempfile::TempDir;

use crate::common::{Node, receive_frame, send_frame, stderr, stdout};
use crate::fleet::wait_until;

const NODE: &str =
    "standalone --ephemeral --listen 127.0.0.1:0 --security required --sasl-enabled-mechanisms GSSAPI";
const SECURED: &str = "--sasl-kerberos-keytab node.keytab --super-users User:alice";

/// A running KDC. Programs run in its directory, which has a `NAME.properties` for each user's keytab.
struct Realm {
    kdc: Child,
    directory: TempDir,
}

impl Realm {
    /// Returns `None`, and reports a skip, if the tools are missing.
    fn start() -> Option<Self> {
        let tools = "PATH=$PATH:/usr/sbin; command -v krb5kdc && command -v kadmin.local && command -v kinit";
        if !Command::new("sh").args(["-c", tools]).output().unwrap().status.success() {
            chronik_node_launcher::skip(
                "needs a KDC; run `sudo apt-get install krb5-kdc krb5-admin-server krb5-user`",
            );
            return None;
        }
        let directory = tempfile::tempdir().unwrap();
        let mut script = Command::new(concat!(env!("CARGO_MANIFEST_DIR"), "/../../tests/clients/realm.sh"));
        let mut kdc =
            script.arg(directory.path()).stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
        let mut line = String::new();
        BufReader::new(kdc.stdout.take().unwrap()).read_line(&mut line).unwrap();
        let realm = Self { kdc, directory };
        assert_eq!(line, "ready\n");
        for user in ["alice", "admin", "ANONYMOUS", "bob"] {
            realm.write_properties(user, &format!("sasl.kerberos.keytab={user}.keytab"));
        }
        realm.write_properties("cache", "");
        Some(realm)
    }

    fn write(&self, name: &str, content: impl AsRef<[u8]>) {
        fs::write(self.directory.path().join(name), content).unwrap();
    }

    fn read(&self, name: &str) -> Vec<u8> {
        fs::read(self.directory.path().join(name)).unwrap()
    }

    fn write_properties(&self, name: &str, lines: &str) {
        self.write(&format!("{name}.properties"), format!("security.protocol=SASL_PLAINTEXT\n{lines}\n"));
    }

    /// Writes a variant of `krb5.conf`.
    fn write_config(&self, name: &str, from: &str, to: &str) {
        self.write(name, String::from_utf8(self.read("krb5.conf")).unwrap().replace(from, to));
    }

    fn inside(&self, mut command: Command) -> Command {
        command
            .current_dir(&self.directory)
            .env("KRB5_CONFIG", "krb5.conf")
            .env("KRB5_KDC_PROFILE", "kdc.conf");
        command.env("KRB5RCACHEDIR", ".").env("XDG_CONFIG_HOME", self.directory.path());
        command.env_remove("KRB5CCNAME").env_remove("KRB5_CLIENT_KTNAME").stdin(Stdio::null());
        command
    }

    fn shell(&self, script: &str) -> String {
        let mut shell = self.inside(Command::new("sh"));
        let output = shell.args(["-ec", &format!("PATH=$PATH:/usr/sbin; {script}")]).output().unwrap();
        assert!(output.status.success(), "{script}: {output:?}");
        stdout(&output)
    }

    fn chronik(&self, words: &str) -> Command {
        // The launcher of nodes does not keep a command's working directory.
        let mut command = self.inside(chronik_node_launcher::without_settings(Command::new("sh")));
        command
            .args(["-c", "cd \"$0\" && exec \"$@\""])
            .arg(self.directory.path())
            .arg(env!("CARGO_BIN_EXE_chronik"));
        command.args(words.split_whitespace());
        command
    }

    fn node(&self, flags: &str) -> Node {
        Node::start_command(&mut self.chronik(&format!("{NODE} {SECURED} {flags}")))
    }

    fn attempt(&self, node: &Node, user: &str, words: &str) -> Output {
        self.chronik(&format!("{words} -b {} --command-config {user}.properties", node.bootstrap))
            .output()
            .unwrap()
    }

    #[track_caller]
    fn ok(&self, node: &Node, user: &str, words: &str) -> String {
        succeeded(self.attempt(node, user, words))
    }

    #[track_caller]
    fn fails(&self, node: &Node, user: &str, words: &str, text: &str) {
        failed(self.attempt(node, user, words), text);
    }

    /// Returns the token that the CLI sends to a mock HTTP server, or `None` if it gets no ticket.
    fn token(&self, user: &str) -> Option<Vec<u8>> {
        let server = TcpListener::bind("127.0.0.1:0").unwrap();
        server.set_nonblocking(true).unwrap();
        let words =
            format!("link list -b {} --command-config {user}.properties", server.local_addr().unwrap());
        let mut client = self.chronik(&words).stdout(Stdio::null()).stderr(Stdio::null()).spawn().unwrap();
        let stream = loop {
            match server.accept() {
                Ok((stream, _)) => break stream,
                Err(_) if client.try_wait().unwrap().is_some() => return None,
                Err(_) => std::thread::sleep(Duration::from_millis(10)),
            }
        };
        stream.set_nonblocking(false).unwrap();
        let mut lines = BufReader::new(&stream).lines().map(Result::unwrap);
        let token = lines.find_map(|line| Some(line.split_once(": Negotiate ")?.1.to_owned())).unwrap();
        client.kill().unwrap();
        client.wait().unwrap();
        Some(BASE64_STANDARD.decode(token).unwrap())
    }
}

impl Drop for Realm {
    fn drop(&mut self) {
        // This closes its standard input.
        self.kdc.wait().unwrap();
    }
}

#[track_caller]
fn succeeded(output: Output) -> String {
    assert!(output.status.success(), "{output:?}");
    stdout(&output)
}

#[track_caller]
fn failed(output: Output, text: &str) {
    assert!(!output.status.success() && stderr(&output).contains(text), "{output:?}");
}

/// Sends a token as the first GSSAPI message, after SaslHandshake version 0. Returns whether the node responds.
fn is_accepted(node: &Node, token: &[u8]) -> bool {
    let mut stream = node.connect();
    send_frame(&mut stream, b"\0\x11\0\0\0\0\0\x01\0\x01t\0\x06GSSAPI");
    assert_eq!(receive_frame(&mut stream)[4..6], [0, 0]);
    send_frame(&mut stream, token);
    stream.read_exact(&mut [0; 4]).is_ok()
}

#[test]
fn the_cli_uses_a_keytab_or_the_ticket_cache_for_kafka_and_http() {
    let Some(realm) = Realm::start() else { return };
    let node = realm.node("--audit-topic changes");
    realm.ok(&node, "alice", "topic create orders");
    let login = "sasl.jaas.config=com.sun.security.auth.module.Krb5LoginModule required";
    let options = "useKeyTab=true keyTab=\"alice.keytab\" principal=\"alice@CHRONIK.TEST\" serviceName=kafka";
    realm.write_properties("java", &format!("sasl.mechanism=GSSAPI\n{login} {options};"));
    assert!(realm.ok(&node, "java", "topic list").contains("orders"));
    for words in ["cluster status", "link list", "schema list"] {
        realm.ok(&node, "java", words);
    }
    wait_until("the audit log names the user", || {
        stdout(&realm.attempt(&node, "alice", "consume changes")).contains("User:alice")
    });

    // A keytab's tickets stay out of the user's cache.
    realm.fails(&node, "cache", "topic list", "run kinit");
    realm.shell("kinit -k -t alice.keytab -c other alice");
    realm.write_properties("java", &format!("{login} useTicketCache=true ticketCache=\"other\";"));
    realm.ok(&node, "java", "topic list");
    realm.shell("cp other cache");
    realm.ok(&node, "cache", "topic list");
    let url = format!("http://{}/v1/cluster/status", node.bootstrap);
    let status = realm.shell(&format!(
        "curl -s --noproxy '*' -o body -w '%{{http_code}}' --negotiate --service-name kafka -u : {url}"
    ));
    assert_eq!(status, "200");
    let anonymous = node.send("GET", "/v1/cluster/status", "", "");
    assert_eq!((anonymous.status, anonymous.header("www-authenticate")), (401, "Negotiate"));

    for (profile, flag) in [
        ("keytab", "--keytab alice.keytab"),
        ("klist", "--keytab FILE:alice.keytab"),
        ("cache", "--mechanism gssapi"),
    ] {
        let create = format!("profile create {profile} -b {} --user alice {flag}", node.bootstrap);
        succeeded(realm.chronik(&create).output().unwrap());
        let topics = realm.chronik(&format!("topic list --profile {profile}")).output().unwrap();
        assert!(succeeded(topics).contains("orders"));
    }
    let create =
        realm.chronik("profile create typo -b localhost:1 --user alice --keytab nope.keytab").output();
    failed(create.unwrap(), "nope.keytab: No such file");
    realm.write_properties("typo", "sasl.kerberos.keytab=alice.keytab\nsasl.kerberos.principal=alicia");
    realm.fails(&node, "typo", "topic list", "it has no key for alicia");
    realm.write_properties("typo", "sasl.kerberos.service.name=kafak");
    realm.fails(&node, "typo", "topic list", "cannot get a Kerberos ticket for kafak/127.0.0.1");
    realm.write_properties("typo", "sasl.kerberos.keytab=krb5.conf");
    realm.fails(&node, "typo", "topic list", "krb5.conf: it is not a keytab");
}

#[test]
fn foreign_and_reserved_names_are_rejected() {
    let Some(realm) = Realm::start() else { return };
    realm.write("admin.pw", "a long password");
    let mut node = realm.node("--admin-password-file admin.pw");
    for words in ["topic list", "link list"] {
        realm.fails(&node, "admin", words, "maps to admin, which is reserved");
        realm.fails(&node, "ANONYMOUS", words, "maps to ANONYMOUS, which is reserved");
    }
    realm.fails(&node, "bob", "topic list", "invalid credentials with SASL mechanism GSSAPI");
    assert!(node.expect_log("matches no rule").contains("bob@PARTNER.TEST"));

    let mut node = realm.node(
        "--sasl-kerberos-principal-to-local-rules RULE:[1:$1@$0](.*@PARTNER.TEST)s/@.*/-partner/,DEFAULT",
    );
    realm.fails(&node, "bob", "link list", "User:bob-partner");
    realm.ok(&node, "alice", "acl allow User:bob-partner all --topic shared");
    realm.ok(&node, "bob", "topic create shared");
    assert!(!realm.attempt(&node, "bob", "topic create other").status.success());

    // The other realm's own ticket for a service of the same name.
    realm.shell("kadmin.local -r PARTNER.TEST -p root addprinc -randkey kafka/127.0.0.1");
    realm.fails(&node, "bob", "topic list", "invalid credentials");
    node.expect_log("kafka/127.0.0.1@PARTNER.TEST not found in keytab");
}

#[test]
fn an_unusable_replay_cache_is_named() {
    let Some(realm) = Realm::start() else { return };
    let mut command = realm.chronik(&format!("{NODE} --sasl-kerberos-keytab FILE:node.keytab"));
    let mut node = Node::start_command(command.env("KRB5RCACHEDIR", "missing"));
    realm.fails(&node, "alice", "topic list", "invalid credentials");
    assert!(node.expect_log("cannot write the Kerberos replay cache").contains("set KRB5RCACHEDIR"));
    assert!(node.log_lines().concat().contains("will be rejected without a replay cache"));
}

#[test]
fn keys_are_rotated_without_a_restart() {
    let Some(realm) = Realm::start() else { return };
    let mut node = realm.node("");
    realm.shell("kinit -k -t alice.keytab alice");
    realm.ok(&node, "cache", "topic list");
    realm.shell("cp node.keytab both.keytab; kadmin.local -p root ktadd -k both.keytab kafka/127.0.0.1");
    realm.fails(&node, "alice", "topic list", "invalid credentials");
    assert!(node.expect_log("kvno").contains("not found in keytab"));
    realm.shell("mv both.keytab node.keytab");
    realm.ok(&node, "alice", "topic list");
    // The cached ticket has the previous key version.
    realm.ok(&node, "cache", "topic list");
    realm.shell("kadmin.local -p root ktremove -k node.keytab kafka/127.0.0.1 old");
    realm.fails(&node, "cache", "topic list", "invalid credentials");
}

#[test]
fn replayed_late_and_expired_tickets_are_rejected() {
    let Some(realm) = Realm::start() else { return };
    let mut node = realm.node("");
    let token = realm.token("alice").unwrap();
    assert!(is_accepted(&node, &token) && !is_accepted(&node, &token));
    node.expect_log("Request is a replay");
    let header = format!("Authorization: Negotiate {}\r\n", BASE64_STANDARD.encode(&token));
    assert_eq!(node.send("GET", "/v1/cluster/status", &header, "").status, 401);
    for garbage in [&b"x"[..], &token[..token.len() / 2], &[0x60; 70_000]] {
        assert!(!is_accepted(&node, garbage));
    }

    realm.write_config("strict.conf", "[libdefaults]", "[libdefaults]\nclockskew = 1");
    let mut strict =
        Node::start_command(realm.chronik(&format!("{NODE} {SECURED}")).env("KRB5_CONFIG", "strict.conf"));
    // To the node, a delayed token looks like one from a slow clock.
    let late = realm.token("alice").unwrap();
    let mut short_lived = None;
    wait_until("a ticket is used before it expires", || {
        realm.shell("kinit -l 2s -k -t alice.keytab alice");
        short_lived = realm.token("cache");
        short_lived.is_some()
    });
    std::thread::sleep(Duration::from_secs(4));
    assert!(!is_accepted(&strict, &late));
    strict.expect_log("Clock skew too great");
    assert!(!is_accepted(&strict, &short_lived.unwrap()));
    strict.expect_log("Ticket expired");
    realm.fails(&node, "cache", "topic list", "expired");
}

#[test]
fn a_link_authenticates_with_the_content_of_a_keytab() {
    let Some(realm) = Realm::start() else { return };
    let source = realm.node("--connections-max-reauth-ms 3000");
    let target = Node::start_command(
        &mut realm.chronik("standalone --ephemeral --listen 127.0.0.1:0 --log-level debug"),
    );
    let on_target =
        |words: &str| realm.chronik(&format!("{words} -b {}", target.bootstrap)).output().unwrap();
    let create = |user: &str| {
        on_target(&format!(
            "link create old --from {} --topics orders --source-config {user}.properties",
            source.bootstrap
        ))
    };
    realm.ok(&source, "alice", "topic create orders");
    realm.shell("kinit -k -t alice.keytab alice");
    failed(create("cache"), "a link cannot use a ticket cache");
    let content = BASE64_STANDARD.encode(realm.read("alice.keytab"));
    succeeded(create("alice"));
    realm.shell("rm alice.keytab");
    realm.write("record", "mirrored");
    realm.ok(&source, "cache", "produce orders --file record");
    wait_until("the record is mirrored", || stdout(&on_target("consume orders")).contains("mirrored"));
    let shown = stdout(&on_target("link status old --json")) + &target.log_lines().concat();
    assert!(shown.contains(&source.bootstrap) && !shown.contains(&content[..40]));

    // The node's own cache has a valid ticket, which a link with an unknown principal must not fall back to.
    realm.write_properties("other", "sasl.kerberos.keytab=bob.keytab\nsasl.kerberos.principal=alice");
    failed(
        on_target("link alter old --source-config other.properties"),
        "the Kerberos login with the keytab failed",
    );
}

#[test]
fn a_node_starts_from_kafkas_files_and_names_what_is_missing() {
    let Some(realm) = Realm::start() else { return };
    for (flags, text) in [
        ("", "set sasl.kerberos.keytab"),
        ("--sasl-kerberos-keytab missing", "cannot read missing (sasl.kerberos.keytab)"),
        ("--sasl-kerberos-keytab alice.keytab", "no usable key for kafka/HOST"),
        (
            "--sasl-kerberos-keytab node.keytab --sasl-kerberos-principal kafka/b",
            "key for kafka/b@CHRONIK.TEST",
        ),
        (
            "--sasl-kerberos-keytab node.keytab --sasl-kerberos-principal-to-local-rules RULE:[1:$2]",
            "$0 to $1",
        ),
    ] {
        failed(realm.chronik(&format!("{NODE} {flags}")).output().unwrap(), text);
    }
    // The loader finds this file first, and cannot load it.
    realm.write("libgssapi_krb5.so.2", "");
    let mut without_library = realm.chronik(&format!("{NODE} {SECURED}"));
    failed(
        without_library.env("LD_LIBRARY_PATH", ".").output().unwrap(),
        "install the package libgssapi-krb5-2",
    );
    Node::start_command(
        realm.chronik("standalone --ephemeral --listen 127.0.0.1:0").env("LD_LIBRARY_PATH", "."),
    );

    let address = chronik_node_launcher::free_address().unwrap();
    realm.write(
        "server.properties",
        format!(
            "listeners=SASL_PLAINTEXT://{address}\nlog.dirs=data\nsasl.enabled.mechanisms=GSSAPI\n\
             sasl.kerberos.service.name=kafka\nsasl.mechanism.inter.broker.protocol=GSSAPI\n"
        ),
    );
    let mut jaas = fs::File::create(realm.directory.path().join("jaas.conf")).unwrap();
    let options =
        "useKeyTab=true storeKey=true keyTab=\"node.keytab\" principal=\"kafka/127.0.0.1@CHRONIK.TEST\"";
    write!(jaas, "KafkaServer {{ com.sun.security.auth.module.Krb5LoginModule required {options}; }};")
        .unwrap();
    let with_jaas = |words: &str| {
        let mut command = realm.chronik(words);
        command.env(
            "KAFKA_OPTS",
            "-Djava.security.auth.login.config=jaas.conf -Djava.security.krb5.conf=krb5.conf",
        );
        command.env("KRB5_CONFIG", "/dev/null");
        command
    };
    succeeded(with_jaas("config import server.properties --out chronik.toml").output().unwrap());
    assert!(String::from_utf8(realm.read("chronik.toml")).unwrap().contains("sasl.kerberos.keytab = "));
    let node = Node::start_command(&mut with_jaas("standalone --config server.properties"));
    realm.ok(&node, "alice", "topic create orders");
    drop(node);
    let imported = Node::start_command(&mut realm.chronik("standalone --config chronik.toml"));
    realm.ok(&imported, "alice", "topic list");
}

#[test]
fn a_token_without_a_handshake_is_named_in_the_log() {
    let mut node = Node::start(&["--ephemeral"]);
    let mut stream = node.connect();
    let frame = b"\0\0\0\x11\x60\x82\x00\x0d\x06\x09\x2a\x86\x48\x86\xf7\x12\x01\x02\x02\x01\x00";
    std::io::Write::write_all(&mut stream, frame).unwrap();
    node.expect_log("GSSAPI token without a SaslHandshake request");
}
