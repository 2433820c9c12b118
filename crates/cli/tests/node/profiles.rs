//! Named profiles: which cluster a command reaches, and where the secrets go.

use std::fs::{self, Permissions};
use std::io::{BufRead, BufReader, Write};
use std::net::TcpListener;
use std::os::unix::fs::PermissionsExt;

use tempfile::TempDir;

use crate::common::{Node, chronik, stderr, stdout};
use crate::log_dirs::ok;
use crate::security::Secured;

/// A user's configuration directory, which is also the working directory.
struct ConfigHome(TempDir);

impl ConfigHome {
    fn new() -> Self {
        Self(tempfile::tempdir().unwrap())
    }

    fn save(&self, name: &str, text: &str) {
        fs::write(self.0.path().join(name), text).unwrap();
    }

    /// Runs a command, which may start with variables. Checks its exit code and output, and that it prints no secret.
    #[track_caller]
    fn expect(&self, words: &str, code: i32, text: &str) {
        let (variables, args): (Vec<&str>, Vec<&str>) =
            words.split(' ').partition(|word| word.starts_with("CHRONIK_"));
        let mut command = chronik();
        command.envs(variables.iter().filter_map(|pair| pair.split_once('='))).args(args);
        let output = command.env("XDG_CONFIG_HOME", self.0.path()).current_dir(&self.0).output().unwrap();
        let all = stdout(&output) + &stderr(&output);
        assert!(output.status.code() == Some(code) && all.contains(text), "{words}: {output:?}");
        assert!(!all.contains("marked-secret"), "{words}: {all}");
    }
}

#[test]
fn a_profile_keeps_its_secrets_private() {
    let (secured, home) = (Secured::start(&[]), ConfigHome::new());
    fs::copy(secured.file("certs/ca.pem"), home.0.path().join("ca.pem")).unwrap();
    fs::copy(secured.file("admin.pw"), home.0.path().join("admin.pw")).unwrap();
    home.save("bob.pw", " marked-secret \"\\n;#=ü\\ \r\n");
    let server = &secured.node.bootstrap;
    for user in ["admin", "bob"] {
        let flags = format!("-b {server} --ca ca.pem --user {user} --user-password-file {user}.pw");
        home.expect(&format!("profile create {user} {flags}"), 0, "created");
    }
    home.expect("user create bob --password-file bob.pw --profile admin", 0, "(profile admin)");
    home.expect("cluster brokers --profile bob", 0, "127.0.0.1");
    home.expect(&format!("schema list --profile admin -b {server}"), 0, "SUBJECT");
    home.expect("cluster configs ssl.keystore.password --profile admin", 0, "static");
    home.expect("profile describe bob", 0, "/ca.pem");
    home.expect("profile describe bob --json", 0, "\"user\": \"bob\"");
    home.expect("profile list", 0, server);

    let other = TcpListener::bind("127.0.0.1:0").unwrap();
    let servers = format!("{},{server}", other.local_addr().unwrap());
    home.expect(&format!("topic list --profile bob -b {servers}"), 1, "is not a server of profile bob");
    other.set_nonblocking(true).unwrap();
    assert!(other.accept().is_err());

    let file = home.0.path().join("chronik/profiles/bob.properties");
    let modes =
        [&*file, file.parent().unwrap()].map(|path| path.metadata().unwrap().permissions().mode() & 0o777);
    assert_eq!(modes, [0o600, 0o700]);
    fs::set_permissions(&file, Permissions::from_mode(0o644)).unwrap();
    home.expect("topic list --profile bob", 1, "chmod 600");
}

#[test]
fn flags_override_the_environment_and_that_overrides_the_current_profile() {
    let home = ConfigHome::new();
    let nodes = ["one", "two"].map(|name| {
        let node = Node::start(&["--ephemeral"]);
        ok(&node, &format!("topic create in-{name}"));
        home.save(name, &format!("bootstrap.servers={}\nlinger.ms=5", node.bootstrap));
        home.expect(
            &format!("profile create {name} --command-config {name}"),
            0,
            "ignoring the property linger.ms",
        );
        node
    });
    let two = &nodes[1].bootstrap;
    home.save("pw", "marked-secret");
    home.expect(
        &format!("profile create sasl -b {} --user a --user-password-file pw", nodes[0].bootstrap),
        0,
        "",
    );
    for (words, code, text) in [
        ("profile use one", 0, "selected profile one"),
        ("topic list", 0, "in-one"),
        ("CHRONIK_PROFILE=two topic list", 0, "in-two"),
        ("CHRONIK_COMMAND_CONFIG=two topic list", 0, "in-two"),
        ("CHRONIK_PROFILE=one topic list --profile two", 0, "in-two"),
        ("CHRONIK_PROFILE=one topic list --command-config two", 0, "in-two"),
        ("CHRONIK_COMMAND_CONFIG=one topic list --profile two", 0, "in-two"),
        ("CHRONIK_COMMAND_CONFIG=one CHRONIK_PROFILE=two topic list", 1, "unset one"),
        ("topic list --profile one --command-config two", 1, "omit one"),
        // No node has this profile's user, so a command succeeds only without its credentials.
        ("CHRONIK_PROFILE=sasl topic list", 1, "profile sasl"),
        (&format!("CHRONIK_PROFILE=sasl topic list -b {two}"), 0, "in-two"),
        ("CHRONIK_PROFILE=three topic list", 1, "profile three does not exist"),
        ("CHRONIK_PROFILE=one config", 0, "SETTING"),
        ("profile delete ../one", 2, "a profile name has"),
        ("profile create one --command-config two", 1, "--replace"),
        ("profile create one --command-config two --replace", 0, "created"),
        ("topic list", 0, "in-two"),
        ("profile delete one", 0, "none is selected now"),
    ] {
        home.expect(words, code, text);
    }
}

#[test]
fn only_the_registry_of_a_profile_gets_its_password() {
    let home = ConfigHome::new();
    let [own, other] = [(); 2].map(|()| {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap();
        std::thread::spawn(move || {
            let (stream, _) = listener.accept().unwrap();
            let head =
                BufReader::new(&stream).lines().map(Result::unwrap).take_while(|line| !line.is_empty());
            let count = head.filter(|line| line.starts_with("authorization")).count();
            write!(&stream, "HTTP/1.1 200 OK\r\nConnection: close\r\n\r\n[\"credentials: {count}\"]")
                .unwrap();
        });
        address
    });
    home.save("file", "basic.auth.user.info=a:marked-secret");
    home.expect(
        &format!("profile create p -b {own} --command-config file --schema-registry http://{own}"),
        0,
        "",
    );
    home.expect("profile describe p", 0, "basic.auth.user.info");
    home.expect("schema list --profile p", 0, "credentials: 1");
    home.expect(&format!("schema list --profile p --schema-registry http://{other}"), 0, "credentials: 0");
}
