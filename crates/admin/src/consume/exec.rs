//! `chronik consume --share-group --exec`: runs a command for each record, and acknowledges it by the exit code.

use std::io::{self, Write};
use std::process::{Command, ExitStatus, Stdio};
use std::time::Duration;

use anyhow::Context;
use chronik_client::{AcknowledgeType, Acknowledgement, AcquiredPartition, ShareReader};
use tokio::time::Instant;

use super::print::RecordPrinter;
use crate::output;

/// The exit code that rejects a record: `EX_DATAERR`.
const REJECT: i32 = 65;
/// The shell's exit codes for a command that cannot be executed, or is not found.
const NOT_RUN: [i32; 2] = [126, 127];
/// How often the lock and the membership are checked while a command runs.
const CHECK_INTERVAL: Duration = Duration::from_millis(200);

/// Runs `script` for the first acquired record, and releases any others. Returns whether there was a record.
pub async fn deliver(
    script: &str,
    reader: &mut ShareReader,
    acquired: &[AcquiredPartition],
    topic: &str,
    printer: &mut RecordPrinter<'_>,
) -> anyhow::Result<bool> {
    let (mut outcomes, mut job) = (Vec::new(), None);
    for one in acquired {
        one.visit(&mut outcomes, &mut |record, count| {
            if job.is_some() {
                return false;
            }
            let (mut command, mut input) = (Command::new("sh"), Vec::new());
            command.args(["-c", script]).stdin(Stdio::piped()).env("JOB_TOPIC", topic);
            let numbers = [
                ("JOB_PARTITION", one.partition.into()),
                ("JOB_OFFSET", record.offset),
                ("JOB_DELIVERY_COUNT", count.into()),
            ];
            command.envs(numbers.map(|(name, number)| (name, number.to_string())));
            let shown = printer.print(&mut input, topic, one.partition, record, Some(count));
            job = Some(shown.map(|()| (command, input)));
            true
        })?;
    }
    let mut status = None;
    if let (Some((command, input)), Some(outcome)) =
        (job.transpose()?, outcomes.iter_mut().find(|one| one.r#type == AcknowledgeType::Accept))
    {
        let ended = *status
            .insert(run_with_lock(reader, *outcome, command, input).await.context("failed to run --exec")?);
        let verb;
        (outcome.r#type, verb) = match ended.code() {
            Some(0) => (AcknowledgeType::Accept, ""),
            Some(REJECT) => (AcknowledgeType::Reject, "rejecting"),
            _ => (AcknowledgeType::Release, "releasing"),
        };
        if !ended.success() {
            output::warning(&format!(
                "{verb} offset {} of {topic}-{}: {ended}",
                outcome.first_offset, outcome.partition
            ));
        }
    }
    for (_, error) in reader.acknowledge(&outcomes).await {
        output::warning(&format!("failed to acknowledge the record, so it may be delivered again: {error}"));
    }
    // Going on would use up the deliveries of every record.
    let has_run = status.and_then(|status| status.code()).is_none_or(|code| !NOT_RUN.contains(&code));
    anyhow::ensure!(has_run, "the shell cannot find or execute the command in --exec {script:?}");
    Ok(status.is_some())
}

/// Checks the syntax and the first command of a script, so that restarts after a typing error use up no deliveries.
pub fn check(script: &str) -> anyhow::Result<()> {
    anyhow::ensure!(!script.trim().is_empty(), "--exec is empty, and would accept every record");
    let status =
        Command::new("sh").args(["-n", "-c", script]).status().context("--exec needs the program sh")?;
    anyhow::ensure!(status.success(), "--exec {script:?} is not a valid shell command");
    let is_plain = |word: &&str| word.chars().all(|c| c.is_alphanumeric() || "/._-".contains(c));
    if let Some(program) = script.split_whitespace().next().filter(is_plain) {
        let test =
            if program.contains('/') { r#"test -f "$0" && test -x "$0""# } else { r#"command -v -- "$0""# };
        let found = Command::new("sh").args(["-c", test, program]).output()?;
        anyhow::ensure!(found.status.success(), "the shell cannot find or execute {program} in --exec");
    }
    Ok(())
}

async fn run_with_lock(
    reader: &mut ShareReader,
    held: Acknowledgement,
    mut command: Command,
    input: Vec<u8>,
) -> io::Result<ExitStatus> {
    let mut child = command.spawn()?;
    let mut running = tokio::task::spawn_blocking(move || {
        // The command need not read its input.
        let _ = child.stdin.take().map(|mut stdin| stdin.write_all(&input));
        child.wait()
    });
    let mut renewed_at = Instant::now();
    loop {
        if let Ok(status) = tokio::time::timeout(CHECK_INTERVAL, &mut running).await {
            return status?;
        }
        if 3 * renewed_at.elapsed() >= Duration::from_millis(reader.lock_timeout_ms().unsigned_abs().into()) {
            renewed_at = Instant::now();
            for (_, error) in
                reader.acknowledge(&[Acknowledgement { r#type: AcknowledgeType::Renew, ..held }]).await
            {
                output::warning(&format!(
                    "failed to renew the lock, so the record may be delivered again: {error}"
                ));
            }
        }
        // The next fetch reports a failure.
        let _ = reader.heartbeat().await;
    }
}
