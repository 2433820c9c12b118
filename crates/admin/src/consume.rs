//! `chronik consume`: prints the records of topics of any Kafka cluster.

mod args;
mod bound;
mod exec;
pub(crate) mod format;
mod group;
mod losses;
mod omissions;
mod print;
mod progress;
mod range;
mod read;
mod share;
mod topic_changes;

use std::io;
use std::process::ExitCode;
use std::sync::Arc;

use crate::connect;
use crate::output;
pub use args::ConsumeArgs;
use print::RecordPrinter;
pub use print::as_json;
use range::ReadRange;

/// Runs the command.
pub fn run(args: ConsumeArgs) -> ExitCode {
    if let Some(conflict) = args.conflict() {
        output::error(conflict);
        return ExitCode::from(2);
    }
    let args = Arc::new(args);
    let is_closed_pipe = |error: &io::Error| error.kind() == io::ErrorKind::BrokenPipe;
    connect::run(async {
        match consume(&args).await {
            Err(error) if !error.downcast_ref().is_some_and(is_closed_pipe) => return Err(error),
            Err(_) if args.group.is_some() => output::warning(
                "the pipe was closed, and the records in it are committed even if they were not read; --max N commits \
                 exactly N records",
            ),
            _ => {}
        }
        Ok(ExitCode::SUCCESS)
    })
}

/// Connects, and prints the records.
pub async fn consume(args: &Arc<ConsumeArgs>) -> anyhow::Result<()> {
    let client = args.cluster.connect().await?;
    if let Some(group) = &args.group {
        return group::run(args, &client, group).await;
    }
    let mut printer = RecordPrinter::new(args)?;
    if let (Some(group), [topic]) = (&args.share_group, args.topics.as_slice()) {
        return share::run(args, &client, group, topic, &mut printer).await;
    }
    let range = ReadRange::resolve(args, &client).await?;
    omissions::warn_of_deleted(args, range.starts.iter());
    read::print_records(args, &client, &range, &range.starts, &mut printer, None).await?;
    Ok(())
}
