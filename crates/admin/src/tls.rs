//! `chronik tls`: generates certificates for development.

use std::path::Path;
use std::process::ExitCode;
use std::time::{SystemTime, UNIX_EPOCH};

use chronik_auth::make_dev_certificates;
use clap::{Args, Subcommand};

use crate::{home, output};

const EXAMPLES: &str = "\
Examples:
  chronik tls dev --out certs
  chronik tls dev --out certs --name node1.example --name 10.0.0.1";

/// Arguments of `chronik tls`.
#[derive(Args)]
#[command(after_help = EXAMPLES)]
pub struct TlsArgs {
    #[command(subcommand)]
    action: TlsCommand,
}

#[derive(Subcommand)]
enum TlsCommand {
    /// Generate a CA, a node certificate and a client certificate, valid for one year
    Dev {
        /// The output directory
        #[arg(long, value_name = "DIR", value_parser = home::expand)]
        out: String,
        /// A host name or address at which the nodes are reached [default: this machine only]
        #[arg(long = "name", value_name = "HOST")]
        names: Vec<String>,
    },
}

/// Runs the command.
pub fn run(args: &TlsArgs) -> ExitCode {
    let TlsCommand::Dev { out, names } = &args.action;
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_millis();
    match make_dev_certificates(Path::new(out), names, i64::try_from(now).unwrap_or(i64::MAX)) {
        Ok(files) => {
            let [ca, node, key] = [&files.authority, &files.node, &files.node_key].map(|path| path.display());
            output::line(&format!("created {ca}, {node} and {key}, and a client certificate and key"));
            output::line(&format!("node:    chronik standalone --tls-certificate {node} --tls-key {key}"));
            // A certificate with explicit names does not cover localhost, the default bootstrap server.
            let server = names.first().map(|name| match name.contains(':') {
                true => format!(" --bootstrap-server [{name}]:9092"),
                false => format!(" --bootstrap-server {name}:9092"),
            });
            output::line(&format!("client:  chronik topic list --ca {ca}{}", server.unwrap_or_default()));
            ExitCode::SUCCESS
        }
        Err(error) => {
            output::error(&error.to_string());
            ExitCode::FAILURE
        }
    }
}
