//! The arguments of `chronik log`.

use std::ops::Range;
use std::path::PathBuf;

use chronik_admin::parse_number;
use clap::{Args, Subcommand};

const EXAMPLES: &str = "The node must be stopped. Only restore, accept-loss and rebuild change files, after trying the change in memory.

Examples:
  chronik log verify --data-dir ./chronik-data
  chronik log digest --data-dir ./chronik-data --topic orders
  chronik log dump --data-dir ./chronik-data --topic orders --partition 0 --from 1200
  chronik log dump --data-dir ./chronik-data --topic orders --partition 0 --records --json
  chronik log restore /backup/00000000000000001200.log --data-dir ./chronik-data --topic orders --partition 0";

/// Arguments of `chronik log`.
#[derive(Args)]
#[command(after_help = EXAMPLES)]
pub struct LogArgs {
    /// The data directory, or the first of log.dirs
    #[arg(long, value_name = "DIR", default_value = "./chronik-data", global = true)]
    pub(super) data_dir: PathBuf,
    /// The node's other log directories [default: where the node last found them]
    #[arg(long, value_name = "DIR,...", value_delimiter = ',', global = true)]
    pub(super) other_dirs: Vec<PathBuf>,
    /// The topic name or id [default: all topics]
    #[arg(long, value_name = "TOPIC", global = true)]
    pub(super) topic: Option<String>,
    /// The partition [default: all partitions]
    #[arg(long, short, value_name = "N", global = true, value_parser = parse_number::<i32>)]
    pub(super) partition: Option<i32>,
    /// Print JSON
    #[arg(long, global = true)]
    pub(super) json: bool,
    #[command(subcommand)]
    pub(super) action: LogCommand,
}

#[derive(Subcommand)]
pub(super) enum LogCommand {
    /// Print record batches, or the records in them
    Dump {
        /// Print individual records
        #[arg(long)]
        records: bool,
        /// Print the copies that the replica saved of records that it truncated, instead of its log
        #[arg(long)]
        truncated: bool,
        #[command(flatten)]
        offsets: OffsetRangeArgs,
    },
    /// Check every CRC, every length and every record
    Verify,
    /// Print a digest of each partition's batches, which is the same on every replica. With --from or --to, only
    /// batches entirely within that range are included
    Digest {
        #[command(flatten)]
        offsets: OffsetRangeArgs,
    },
    /// Write the backup of a segment over its damaged file, and keep any later records in that
    Restore {
        /// The backup, with the name of the segment's file. In its partition's directory, it needs no --topic or --partition
        #[arg(value_name = "FILE")]
        backup: PathBuf,
        #[command(flatten)]
        consent: Consent,
    },
    /// Give up the missing and corrupt records of all segments but the last, so that consumers skip them
    AcceptLoss {
        /// Instead, accept that a journal file was lost. The node may be running
        #[arg(long, conflicts_with_all = ["topic", "partition"])]
        journal: bool,
        #[command(flatten)]
        consent: Consent,
    },
    /// Bring offline logs back with what their files have. The next startup rebuilds all logs of their log directory
    Rebuild {
        #[command(flatten)]
        consent: Consent,
    },
}

#[derive(Args)]
pub(super) struct OffsetRangeArgs {
    /// Start offset (inclusive)
    #[arg(long, value_name = "OFFSET", default_value = "0", value_parser = parse_number::<i64>)]
    from: i64,
    /// End offset (exclusive)
    #[arg(long, value_name = "OFFSET", default_value_t = i64::MAX, hide_default_value = true, value_parser = parse_number::<i64>)]
    to: i64,
}

impl OffsetRangeArgs {
    pub(super) fn range(&self) -> Range<i64> {
        self.from..self.to
    }
}

/// Whether a repair may change files.
#[derive(Args)]
pub(super) struct Consent {
    /// Proceed even if records are lost
    #[arg(long, short)]
    pub(super) yes: bool,
    /// Only show what would change
    #[arg(long, conflicts_with = "yes")]
    pub(super) dry_run: bool,
}
