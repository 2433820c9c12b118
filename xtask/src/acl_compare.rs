//! `cargo xtask acl-compare`: checks that Chronik and Apache Kafka authorize requests alike. Starts both with the
//! same users, and runs chronik-acl-compare against them.

use crate::compare::{Comparison, ComparisonSetup, group_environment};
use crate::shell;
use anyhow::{Context, Result};
use chronik_node_launcher::{Node, chronik, free_address};
use std::fs;

#[derive(clap::Args)]
pub struct Args {
    #[command(flatten)]
    comparison: Comparison,
    /// Allows access to resources that have no ACL (`allow.everyone.if.no.acl.found`).
    #[arg(long)]
    everyone: bool,
}

/// The password of every user. The servers listen on loopback and exit with this command.
const PASSWORD: &str = "only-here";

/// Starts both servers and compares them.
pub fn run(args: &Args) -> Result<()> {
    let everyone = format!("allow.everyone.if.no.acl.found={}", args.everyone);
    let settings = kafka_settings().chain([everyone]);
    let mut setup = args.comparison.prepare("chronik-acl-compare", settings)?;
    let ComparisonSetup { kafka, chronik: broker, directory, .. } = &mut setup;
    kafka.start()?;
    let password_file = directory.join("password");
    fs::write(&password_file, PASSWORD).with_context(|| format!("writing {}", password_file.display()))?;
    let mut command = chronik(broker.clone());
    command.args(["standalone", "--security", "required", "--admin-password-file"]).arg(&password_file);
    command.args(["--sasl-enabled-mechanisms", "SCRAM-SHA-256,SCRAM-SHA-512,PLAIN"]);
    command.arg(format!("--allow-everyone-if-no-acl-found={}", args.everyone));
    command.env("CHRONIK_DELEGATION_TOKEN_SECRET_KEY", PASSWORD).envs(group_environment());
    let mut node = Node::new(&command, &free_address()?, &directory.join("chronik"))?;
    node.start()?;
    let mut comparison = args.comparison.command(&setup, node.address());
    let compared = shell::run(comparison.args(["--password", PASSWORD]));
    setup.kafka.stop()?;
    compared
}

/// Clients authenticate with PLAIN and are authorized by ACLs. The controller listener is unauthenticated.
fn kafka_settings() -> impl Iterator<Item = String> {
    let users = ["admin", "alice", "bob"].map(|user| format!("user_{user}=\"{PASSWORD}\"")).join(" ");
    let module = "org.apache.kafka.common.security.plain.PlainLoginModule";
    let login = format!("{module} required username=\"admin\" password=\"{PASSWORD}\" {users};");
    [
        "listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:SASL_PLAINTEXT".to_owned(),
        "sasl.enabled.mechanisms=PLAIN".to_owned(),
        "sasl.mechanism.inter.broker.protocol=PLAIN".to_owned(),
        format!("listener.name.plaintext.plain.sasl.jaas.config={login}"),
        "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer".to_owned(),
        "super.users=User:admin;User:ANONYMOUS".to_owned(),
        format!("delegation.token.secret.key={PASSWORD}"),
        // ACLs change in every round, so commit them without lingering.
        "quorum.append.linger.ms=0".to_owned(),
    ]
    .into_iter()
}
