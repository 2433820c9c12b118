//! `chronik log restore`, `accept-loss` and `rebuild`. Each tries its change in memory, and says what it would lose.

use std::ops::Range;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::process::ExitCode;

use anyhow::{Context, bail, ensure};
use chronik_admin::output;
use chronik_client::timestamp::now_ms;
use chronik_log::offline::{FileRepair, LostJournal, LostRecords, OfflineLogs};
use chronik_log::{FoundDirs, PartitionKey};
use chronik_status::{HANGING_TRANSACTIONS, duration};
use serde::Serialize;

use super::args::{Consent, LogArgs};
use super::topics::StoredPartition;

const RANGES_NAMED_MAX: usize = 20;

/// What a repair does, as sentences.
#[derive(Default, Serialize)]
struct RepairReport {
    changes: Vec<String>,
    /// What needs `--yes`.
    losses: Vec<String>,
    /// The damage that remains afterwards.
    remaining: Vec<String>,
    applied: bool,
}

impl RepairReport {
    /// Calls `apply` if the operator consents, and prints the outcome.
    fn finish(
        mut self,
        args: &LogArgs,
        consent: &Consent,
        apply: impl FnOnce() -> anyhow::Result<()>,
    ) -> anyhow::Result<ExitCode> {
        self.applied = !consent.dry_run && (consent.yes || self.losses.is_empty());
        if self.applied {
            apply()?;
        }
        if args.json {
            output::json(&self);
        } else {
            self.changes.iter().for_each(|change| output::line(change));
            self.losses.iter().for_each(|loss| output::line(&format!("LOST: {loss}")));
            self.remaining.iter().for_each(|damage| output::line(&format!("still damaged: {damage}")));
            if self.applied || consent.dry_run {
                output::line(if self.applied { "done" } else { "dry run: nothing was changed" });
            }
        }
        ensure!(
            self.applied || consent.dry_run,
            "nothing was changed; to accept these losses, repeat the command with --yes"
        );
        Ok(ExitCode::SUCCESS)
    }

    /// Reads a log after the repair.
    fn verify(&mut self, logs: &OfflineLogs, partition: &StoredPartition) -> anyhow::Result<()> {
        let fault = logs.verify(&partition.key)?.fault;
        self.remaining.extend(fault.map(|fault| format!("{}: {fault}", name(partition))));
        Ok(())
    }
}

/// Changes the files, unless the node could not write those that this creates.
fn apply(logs: OfflineLogs, repairs: &[FileRepair]) -> anyhow::Result<()> {
    let user = rustix::process::geteuid().as_raw();
    for journal in repairs.iter().map(|repair| repair.directory().join("journal")) {
        let owner = std::fs::metadata(&journal).map_or(user, |found| found.uid());
        ensure!(
            owner == user,
            "nothing was changed: {} belongs to user {owner}, who could not write the files of user {user}. Repeat the \
             command as that user, for example with `sudo -u '#{owner}'`",
            journal.display()
        );
    }
    Ok(logs.apply(repairs)?)
}

fn name(partition: &StoredPartition) -> String {
    format!("{}-{}", partition.topic, partition.key.partition)
}

fn offsets(range: &Range<i64>) -> String {
    format!("offsets {} to {}", range.start, range.end - 1)
}

/// Lists the first ranges, if there are any.
fn listed(ranges: &[Range<i64>]) -> Option<String> {
    let mut named = Vec::from_iter(ranges.iter().take(RANGES_NAMED_MAX).map(offsets));
    let more = ranges.len() - named.len();
    named.extend((more > 0).then(|| format!("and {more} more ranges")));
    (!named.is_empty()).then(|| named.join(", "))
}

/// Describes the transactions whose marker may be among lost records.
fn undecided(partition: &StoredPartition, lost: &LostRecords) -> Option<String> {
    Some(format!(
        "{}: the outcome of each transaction within {}, if its marker is lost: it then gets that of its producer's next one",
        name(partition),
        listed(&lost.undecided)?
    ))
}

/// Warns that the loss may be needless.
fn note_replicas(report: &mut RepairReport, partition: &StoredPartition) {
    if partition.replicas > 1 {
        report.changes.push(format!(
            "{} has {} replicas: if another has these records, start the node instead, and it copies them",
            name(partition),
            partition.replicas
        ));
    }
}

pub(super) fn restore(
    args: &LogArgs,
    consent: &Consent,
    logs: OfflineLogs,
    partitions: &[StoredPartition],
    backup: &Path,
) -> anyhow::Result<ExitCode> {
    let target = backup.canonicalize().with_context(|| format!("cannot read {}", backup.display()))?;
    ensure!(target.is_file(), "{} is not a regular file; name the backup of one segment", backup.display());
    let own = target.parent().and_then(|dir| PartitionKey::parse(dir.file_name()?.to_str()?));
    let partition = match (own, partitions) {
        (Some(key), _) => partitions.iter().find(|partition| partition.key == key).with_context(|| {
            format!(
                "{} is a backup of partition {key}, which is not among the selected logs",
                backup.display()
            )
        })?,
        (None, [only]) if args.topic.is_some() => only,
        (None, _) => bail!("name the partition of {} with --topic and --partition", backup.display()),
    };
    let (repair, segment) = logs.plan_restore(&partition.key, backup)?;
    let (mut report, repairs, before) = (RepairReport::default(), [repair], logs.verify(&partition.key)?);
    report.changes.push(format!(
        "{}: the backup restores {} in {}",
        name(partition),
        offsets(&segment.offsets),
        segment.path.display()
    ));
    report.losses.extend(segment.overwritten.map(|overwritten| {
        format!("{}: intact records within {}, which differ in the backup; is it of this partition and this history?", name(partition), offsets(&overwritten))
    }));
    let logs = logs.preview(&repairs)?;
    if logs.verify(&partition.key)?.records < before.records {
        report.losses.push(format!("{}: fewer records are readable than before", name(partition)));
    }
    report.verify(&logs, partition)?;
    report.finish(args, consent, || apply(logs, &repairs))
}

pub(super) fn accept_loss(
    args: &LogArgs,
    consent: &Consent,
    logs: OfflineLogs,
    partitions: &[StoredPartition],
) -> anyhow::Result<ExitCode> {
    ensure!(!partitions.is_empty(), "no log matches; `chronik log verify` lists them");
    let (mut report, mut repairs, mut changed) = (RepairReport::default(), Vec::new(), Vec::new());
    for partition in partitions {
        let Some((repair, lost)) = logs.plan_loss(&partition.key)? else { continue };
        note_replicas(&mut report, partition);
        report.losses.extend(lost.offsets.iter().map(|lost| {
            format!("{}: {}; consumers skip them, and nothing repairs them", name(partition), offsets(lost))
        }));
        report.losses.extend(undecided(partition, &lost));
        repairs.push(repair);
        changed.push(partition);
    }
    ensure!(
        !repairs.is_empty(),
        "no sealed segment is missing, short or corrupt. For an offline log, use `chronik log rebuild`; for a lost journal, add \
         --journal. Corrupt records in a last segment can be given up once a write has rolled it (segment.ms), or with all earlier ones \
         by `chronik topic trim`"
    );
    let logs = logs.preview(&repairs)?;
    for partition in changed {
        match logs.log(&partition.key)?.offline() {
            Some(_) => report
                .remaining
                .push(format!("{} stays offline until you run `chronik log rebuild`", name(partition))),
            None => report.verify(&logs, partition)?,
        }
    }
    report.finish(args, consent, || apply(logs, &repairs))
}

pub(super) fn accept_lost_journals(args: &LogArgs, consent: &Consent) -> anyhow::Result<ExitCode> {
    let dir = &args.data_dir;
    ensure!(
        dir.join("journal").is_dir() || dir.join("journal").is_symlink(),
        "--data-dir {} is not a data directory: it has no `journal` directory",
        dir.display()
    );
    let found = [dir].into_iter().chain(&args.other_dirs).map(|dir| LostJournal::find(dir));
    let lost = Vec::from_iter(found.collect::<Result<Vec<_>, _>>()?.into_iter().flatten());
    let others = String::from_iter(
        FoundDirs::last_paths(dir)
            .into_iter()
            .flatten()
            .map(|path| format!(", or try --data-dir {}", path.display())),
    );
    ensure!(
        !lost.is_empty(),
        "{} has no record of a lost journal. A node writes one when it starts without the file{others}",
        dir.display()
    );
    let loss = |lost: &LostJournal| {
        let age = duration(u64::try_from(now_ms().saturating_sub(lost.since_ms)).unwrap_or(0));
        let dir = lost.path.parent().unwrap_or(&lost.path).display();
        format!(
            "{dir}: the records from about {age} ago until the crash, unless another replica had them; their offsets are reused. \
             {HANGING_TRANSACTIONS}"
        )
    };
    let report = RepairReport { losses: lost.iter().map(loss).collect(), ..RepairReport::default() };
    report.finish(args, consent, || Ok(lost.iter().try_for_each(LostJournal::accept)?))
}

/// Warns of the oldest transaction that is open at the end of a log that has lost records.
fn open_transaction(logs: &OfflineLogs, partition: &StoredPartition) -> Option<String> {
    let (_, offset) = logs.log(&partition.key).ok()?.open_transactions(1).pop()?;
    Some(format!(
        "{}: a transaction is open from offset {offset} on. {HANGING_TRANSACTIONS}",
        name(partition)
    ))
}

pub(super) fn rebuild(
    args: &LogArgs,
    consent: &Consent,
    logs: OfflineLogs,
    partitions: &[StoredPartition],
) -> anyhow::Result<ExitCode> {
    ensure!(
        args.topic.is_none() && args.partition.is_none(),
        "a rebuild changes all logs of a log directory: remove --topic and --partition"
    );
    let (mut report, mut repairs) = (RepairReport::default(), logs.plan_rebuild());
    ensure!(
        !repairs.is_empty(),
        "no log is offline, so none needs a rebuild; `chronik log verify` shows other damage"
    );
    let rebuilt = |repair: &FileRepair| {
        format!("the next startup rebuilds all logs in {}", repair.directory().display())
    };
    report.changes.extend(repairs.iter().map(rebuilt));
    let state = |logs: &OfflineLogs, partition: &StoredPartition| {
        logs.log(&partition.key).ok().map(|log| (log.log_start_offset()..log.log_end_offset(), log.offline()))
    };
    let before = Vec::from_iter(
        partitions
            .iter()
            .map(|partition| (state(&logs, partition).unwrap_or_default(), logs.log(&partition.key).ok())),
    );
    let (logs, mut is_useful) = (logs.preview(&repairs)?, false);
    for (partition, ((before, was_offline), old_log)) in partitions.iter().zip(before) {
        // A log without files starts again at offset 0.
        let (name, (after, offline)) = (name(partition), state(&logs, partition).unwrap_or_default());
        let cleaned_end = old_log.as_ref().map_or(0, |old_log| old_log.cleaned().0);
        if after.end < before.end {
            note_replicas(&mut report, partition);
            report
                .losses
                .push(format!("{name}: {}, which new records then reuse", offsets(&(after.end..before.end))));
            // Another replica would have other records at the markers' offsets.
            let markers =
                old_log.filter(|_| partition.replicas == 1).map(|old_log| logs.plan_markers(&old_log));
            match markers.transpose()?.flatten() {
                Some(markers) => {
                    report
                        .changes
                        .push(format!("{name} gets the lost markers of its remaining transactions again"));
                    // The checkpoint has the outcomes, so it is removed last.
                    repairs.insert(0, markers);
                }
                None => report.remaining.extend(open_transaction(&logs, partition)),
            }
        }
        if after.start > before.start {
            report.losses.push(format!("{name}: {}", offsets(&(before.start..after.start))));
        }
        for revived in [after.start..before.start.min(after.end), before.end..after.end]
            .iter()
            .filter(|range| !range.is_empty())
        {
            report
                .losses
                .push(format!("{name}: the removal of {}, which become readable again", offsets(revived)));
        }
        match (was_offline, offline) {
            (Some(why), None) => {
                is_useful = true;
                report.changes.push(format!("{name} comes back online"));
                // The log's state may not have known all of its files' sizes.
                let gaps = logs.gaps(&partition.key, after.start.max(cleaned_end))?;
                report.losses.extend(
                    listed(&gaps.offsets)
                        .map(|gaps| format!("{name}: {gaps}, unless compaction has removed them")),
                );
                report.losses.extend(undecided(partition, &gaps));
                // A corrupt journal does not show where the log ended.
                if after.end >= before.end {
                    note_replicas(&mut report, partition);
                    report.losses.push(format!(
                        "{name}: any acknowledged records from offset {} on, whose offsets new records then reuse. It is offline because: {why}",
                        after.end
                    ));
                    report.remaining.extend(open_transaction(&logs, partition));
                }
            }
            (Some(_), Some(why)) => report.remaining.push(format!("{name}: {why}")),
            (None, Some(why)) => report.losses.push(format!("{name} goes offline: {why}; restore it first")),
            (None, None) => {}
        }
    }
    ensure!(
        is_useful,
        "nothing was changed, because a rebuild brings no log online: {}. Restore a corrupt segment with `chronik log restore`, \
         or give its records up with `chronik log accept-loss`. If the journal is corrupt, start and stop the node, which sets that file aside, and repeat the command",
        report.remaining.join("; ")
    );
    report.finish(args, consent, || apply(logs, &repairs))
}
