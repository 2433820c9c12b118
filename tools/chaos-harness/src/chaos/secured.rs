//! What the nodes and clients of a secured run have: certificates, a secret that the nodes share, users and
//! access control lists.

use super::TOPIC;
use super::cluster::Console;
use anyhow::{Context, Result};
use chronik_node_launcher::{chronik, output};
use rdkafka::ClientConfig;
use std::path::{Path, PathBuf};

const ADMINISTRATOR: &str = "admin";
const ADMINISTRATORS_PASSWORD: &str = "password of the administrator";
/// Who writes and reads with librdkafka and Java.
pub const LOAD: &str = "load";
const LOADS_PASSWORD: &str = "password of the load";
/// Who writes and reads over TLS.
pub const ENCRYPTED: &str = "encrypted";

/// The files, and how everybody is to use them.
pub struct Secured {
    folder: PathBuf,
    /// Host names and addresses of the nodes.
    hosts: Vec<String>,
}

impl Secured {
    /// Makes what the nodes need for their start.
    pub fn new(binary: &Path, home: &Path, addresses: &[String]) -> Result<Self> {
        let folder = home.join("secured");
        std::fs::create_dir_all(&folder).with_context(|| format!("making {}", folder.display()))?;
        let host =
            |address: &String| address.rsplit_once(':').map_or(&**address, |(host, _)| host).to_owned();
        let mut hosts: Vec<String> = addresses.iter().map(host).collect();
        hosts.dedup();
        let secured = Self { folder, hosts };
        secured.replace("admin.pw", ADMINISTRATORS_PASSWORD)?;
        secured.replace("load.pw", LOADS_PASSWORD)?;
        secured.replace(&format!("{ENCRYPTED}.pw"), "first password")?;
        secured.renew_certificates(binary, 0)?;
        (1..=addresses.len()).try_for_each(|number| secured.set_secret(number, &["first secret"]))?;
        secured.replace(
            "client.properties",
            &format!(
                "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=SCRAM-SHA-512\nsasl.jaas.config=\
                 org.apache.kafka.common.security.scram.ScramLoginModule required username=\"{LOAD}\" \
                 password=\"{LOADS_PASSWORD}\";\n"
            ),
        )?;
        Ok(secured)
    }

    fn file(&self, name: &str) -> String {
        self.folder.join(name).display().to_string()
    }

    /// Replaces a file as a whole: a node may start at any time.
    pub fn replace(&self, name: &str, text: &str) -> Result<()> {
        let (new, path) = (self.folder.join(format!("{name}.new")), self.folder.join(name));
        std::fs::write(&new, text).with_context(|| format!("writing {}", new.display()))?;
        std::fs::rename(&new, &path).with_context(|| format!("replacing {}", path.display()))
    }

    /// The settings of a node.
    pub fn settings(&self, number: usize) -> Vec<String> {
        let settings = [
            ("--security", "required".to_owned()),
            ("--tls-certificate", self.file("node.pem")),
            ("--admin-password-file", self.file("admin.pw")),
            ("--cluster-secret-file", self.file(&format!("cluster-{number}.secret"))),
            // librdkafka is built without OpenSSL here, and has only PLAIN then.
            ("--sasl-enabled-mechanisms", "PLAIN,SCRAM-SHA-256,SCRAM-SHA-512".to_owned()),
        ];
        settings.into_iter().flat_map(|(name, value)| [name.to_owned(), value]).collect()
    }

    /// The flags of an administration command.
    pub fn administrator(&self) -> Vec<String> {
        let flags = [
            ("--user", ADMINISTRATOR.to_owned()),
            ("--user-password-file", self.file("admin.pw")),
            ("--ca", self.authorities()),
        ];
        flags.into_iter().flat_map(|(name, value)| [name.to_owned(), value]).collect()
    }

    /// The file with the authorities whose certificates nodes may show now.
    pub fn authorities(&self) -> String {
        self.file("ca.pem")
    }

    /// The file with the password of a user.
    pub fn password_file(&self, user: &str) -> String {
        self.file(&format!("{user}.pw"))
    }

    /// Client properties for Java. Without TLS, because Java reads an authority only once.
    pub fn client_properties(&self) -> String {
        self.file("client.properties")
    }

    /// Lets librdkafka sign in.
    pub fn configure_authentication(&self, config: &mut ClientConfig) {
        config
            .set("security.protocol", "sasl_plaintext")
            .set("sasl.mechanism", "PLAIN")
            .set("sasl.username", LOAD)
            .set("sasl.password", LOADS_PASSWORD);
    }

    /// How a node is asked over HTTP.
    pub fn with_credentials(&self, address: &str) -> String {
        format!("{ADMINISTRATOR}:{ADMINISTRATORS_PASSWORD}@{address}")
    }

    /// Creates the users, and allows them what they need.
    pub fn create_users(&self, console: &Console) -> Result<()> {
        for user in [LOAD, ENCRYPTED] {
            console.command(&["user", "create", user, "--password-file", &self.password_file(user)])?;
        }
        let load = format!("User:{LOAD}");
        console.command(&["acl", "allow", &load, "read,write,create", "--topic", "chaos*"])?;
        console.command(&["acl", "allow", &load, "read", "--group", "*"])?;
        console.command(&["acl", "allow", &load, "write", "--transactional-id", "chaos*"])?;
        console.command(&["acl", "allow", &format!("User:{ENCRYPTED}"), "read,write", "--topic", TOPIC])?;
        Ok(())
    }

    /// Gives all nodes a new certificate of a new authority. Clients trust the one before as well, until all
    /// nodes have read the new one.
    pub fn renew_certificates(&self, binary: &Path, number: usize) -> Result<()> {
        let made = self.folder.join(format!("certificates-{number}"));
        let mut command = chronik(binary);
        command.args(["tls", "dev", "--out"]).arg(&made);
        command.args(self.hosts.iter().flat_map(|host| ["--name", host]));
        output(&mut command)?;
        let read = |path: PathBuf| {
            std::fs::read_to_string(&path).with_context(|| format!("reading {}", path.display()))
        };
        let authority = read(made.join("ca.pem"))?;
        let before = match number.checked_sub(1) {
            Some(before) => read(self.folder.join(format!("certificates-{before}/ca.pem")))?,
            None => String::new(),
        };
        self.replace("ca.pem", &(authority + &before))?;
        self.replace("node.pem", &(read(made.join("node.pem"))? + &read(made.join("node.key"))?))
    }

    /// Sets the lines of a node's `cluster.secret.file`.
    pub fn set_secret(&self, number: usize, lines: &[&str]) -> Result<()> {
        self.replace(&format!("cluster-{number}.secret"), &(lines.join("\n") + "\n"))
    }
}
