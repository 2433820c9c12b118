//! The arguments of `chronik cluster recover`, `new-id` and `forget-dir`, which modify the data directory of a stopped
//! node.

use std::path::{Path, PathBuf};
use std::process::ExitCode;

use chronik_base::Uuid;
use clap::Args;

/// The implementations of the commands that modify a stopped node. The binary supplies them, because they need the
/// storage engine. The second argument of each is `--json`.
pub struct OfflineCommands {
    /// Runs `chronik cluster recover`.
    pub recover: fn(&RecoverArgs, bool) -> anyhow::Result<ExitCode>,
    /// Runs `chronik cluster new-id`.
    pub new_id: fn(&NewIdArgs, bool) -> anyhow::Result<ExitCode>,
    /// Runs `chronik cluster forget-dir`.
    pub forget_dir: fn(&ForgetDirArgs, bool) -> anyhow::Result<ExitCode>,
}

#[derive(Args)]
struct Directory {
    /// The data directory, or the first of log.dirs. The node must be stopped
    #[arg(long, value_name = "DIR", default_value = "./chronik-data")]
    data_dir: PathBuf,
}

/// Arguments of `chronik cluster recover`.
#[derive(Args)]
pub struct RecoverArgs {
    #[command(flatten)]
    directory: Directory,
    /// Perform the recovery. Without this flag, only show what may be lost
    #[arg(long)]
    pub voters_are_gone: bool,
}

impl RecoverArgs {
    /// Returns `--data-dir`.
    pub fn data_dir(&self) -> &Path {
        &self.directory.data_dir
    }
}

/// Arguments of `chronik cluster new-id`.
#[derive(Args)]
pub struct NewIdArgs {
    #[command(flatten)]
    directory: Directory,
    /// The new cluster id, which must be the same on every node [default: random]
    #[arg(long, value_name = "ID", value_parser = cluster_id, allow_hyphen_values = true)]
    pub cluster_id: Option<Uuid>,
}

impl NewIdArgs {
    /// Returns `--data-dir`.
    pub fn data_dir(&self) -> &Path {
        &self.directory.data_dir
    }
}

/// Arguments of `chronik cluster forget-dir`.
#[derive(Args)]
pub struct ForgetDirArgs {
    /// The lost directory, as it was in log.dirs or journal.dir
    #[arg(value_name = "LOG_DIR")]
    pub lost: PathBuf,
    #[command(flatten)]
    directory: Directory,
}

impl ForgetDirArgs {
    /// Returns `--data-dir`.
    pub fn data_dir(&self) -> &Path {
        &self.directory.data_dir
    }
}

fn cluster_id(text: &str) -> Result<Uuid, String> {
    match text.parse::<Uuid>() {
        Ok(id) if id.is_zero() => {
            Err("this id is reserved: omit --cluster-id to get a random one".to_owned())
        }
        parsed => parsed.map_err(|error| error.to_string()),
    }
}
