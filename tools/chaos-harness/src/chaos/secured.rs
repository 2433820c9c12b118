//! The security setup of a secured run: certificates, the cluster secret, users and ACLs.

use super::TOPIC;
use super::cluster::Console;
use super::java::SHARE_GROUP;
use anyhow::{Context, Result};
use chronik_node_launcher::{chronik, output};
use rdkafka::ClientConfig;
use std::path::{Path, PathBuf};

const ADMINISTRATOR: &str = "admin";
const ADMINISTRATORS_PASSWORD: &str = "password of the administrator";
/// The user of the librdkafka and Java clients.
pub const LOAD: &str = "load";
const LOADS_PASSWORD: &str = "password of the load";
/// The user of the TLS client.
pub const ENCRYPTED: &str = "encrypted";

/// The credential files and the settings that refer to them.
pub struct Secured {
    folder: PathBuf,
    /// Host names and addresses of the nodes.
    hosts: Vec<String>,
}

impl Secured {
    /// Creates the files that the nodes need at startup.
    pub fn new(binary: &Path, home: &Path, addresses: &[String]) -> Result<Self> {
        let folder = home.join("secured");
        std::fs::create_dir_all(&folder).with_context(|| format!("creating {}", folder.display()))?;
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

    /// Replaces a file atomically, because a node may start at any time.
    pub fn replace(&self, name: &str, text: &str) -> Result<()> {
        let (new, path) = (self.folder.join(format!("{name}.new")), self.folder.join(name));
        std::fs::write(&new, text).with_context(|| format!("writing {}", new.display()))?;
        std::fs::rename(&new, &path).with_context(|| format!("replacing {}", path.display()))
    }

    /// Returns a node's settings.
    pub fn settings(&self, number: usize) -> Vec<String> {
        let settings = [
            ("--security", "required".to_owned()),
            ("--tls-certificate", self.file("node.pem")),
            ("--admin-password-file", self.file("admin.pw")),
            ("--cluster-secret-file", self.file(&format!("cluster-{number}.secret"))),
            // librdkafka is built without OpenSSL here, so it supports only PLAIN.
            ("--sasl-enabled-mechanisms", "PLAIN,SCRAM-SHA-256,SCRAM-SHA-512".to_owned()),
        ];
        settings.into_iter().flat_map(|(name, value)| [name.to_owned(), value]).collect()
    }

    /// Returns the authentication flags for an admin command.
    pub fn administrator(&self) -> Vec<String> {
        let flags = [
            ("--user", ADMINISTRATOR.to_owned()),
            ("--user-password-file", self.file("admin.pw")),
            ("--ca", self.authorities()),
        ];
        flags.into_iter().flat_map(|(name, value)| [name.to_owned(), value]).collect()
    }

    /// Returns the file with the currently trusted CA certificates.
    pub fn authorities(&self) -> String {
        self.file("ca.pem")
    }

    /// Returns a user's password file.
    pub fn password_file(&self, user: &str) -> String {
        self.file(&format!("{user}.pw"))
    }

    /// Returns the Java client properties. They omit TLS, because Java loads a CA only once.
    pub fn client_properties(&self) -> String {
        self.file("client.properties")
    }

    /// Adds SASL credentials to a librdkafka configuration.
    pub fn configure_authentication(&self, config: &mut ClientConfig) {
        config
            .set("security.protocol", "sasl_plaintext")
            .set("sasl.mechanism", "PLAIN")
            .set("sasl.username", LOAD)
            .set("sasl.password", LOADS_PASSWORD);
    }

    /// Returns the HTTP address with credentials.
    pub fn with_credentials(&self, address: &str) -> String {
        format!("{ADMINISTRATOR}:{ADMINISTRATORS_PASSWORD}@{address}")
    }

    /// Creates the users and their ACLs.
    pub fn create_users(&self, console: &Console) -> Result<()> {
        for user in [LOAD, ENCRYPTED] {
            console.command(&["user", "create", user, "--password-file", &self.password_file(user)])?;
        }
        let load = format!("User:{LOAD}");
        console.command(&["acl", "allow", &load, "read,write,create", "--topic", "chaos*"])?;
        console.command(&["acl", "allow", &load, "read", "--group", "*"])?;
        console.command(&["acl", "allow", &load, "alter-configs", "--group", SHARE_GROUP])?;
        console.command(&["acl", "allow", &load, "write", "--transactional-id", "chaos*"])?;
        console.command(&["acl", "allow", &format!("User:{ENCRYPTED}"), "read,write", "--topic", TOPIC])?;
        Ok(())
    }

    /// Gives all nodes a new certificate from a new CA. Clients also trust the previous CA until all nodes have
    /// reloaded.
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
