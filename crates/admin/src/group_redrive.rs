//! `chronik group dead-letters` and `chronik group redrive`.

use std::process::ExitCode;

use chronik_client::{Client, DeadLetter, LetterAction, LetterRange, RedriveStep, timestamp};
use chronik_status::{count, duration};
use clap::Args;

use crate::{arg_parsers, output};

/// The letters of one step, and the most failures that are listed.
const STEP_LETTERS: usize = 1_000;
/// How much of a value the table shows.
const VALUE_CHARS: usize = 60;

/// Arguments of `chronik group dead-letters`.
#[derive(Args)]
pub struct DeadLettersArgs {
    /// The share group
    #[arg(value_parser = arg_parsers::group)]
    group: String,
    /// List at most this many
    #[arg(long, short = 'n', value_name = "N", default_value = "1000", value_parser = arg_parsers::positive::<usize>)]
    max: usize,
}

/// Arguments of `chronik group redrive`.
#[derive(Args)]
#[command(group = clap::ArgGroup::new("selection").args(["letters", "all"]).required(true))]
pub struct RedriveArgs {
    /// The share group
    #[arg(value_parser = arg_parsers::group)]
    group: String,
    /// Ids from `chronik group dead-letters`, such as 0:17, or ranges such as 0:17-40
    #[arg(value_name = "LETTER", value_delimiter = ',')]
    letters: Vec<LetterRange>,
    /// Redrive all letters that are not redriven yet
    #[arg(long)]
    all: bool,
    /// Remove the letters from the list instead, without producing their records. They stay in their topic
    #[arg(long)]
    discard: bool,
}

/// Returns the ranges that a step has left.
fn remaining(step: &RedriveStep) -> Vec<LetterRange> {
    step.remaining.iter().flat_map(|range| range.parse()).collect()
}

/// Prints the letters that are not redriven.
pub async fn list(is_json: bool, client: &Client, args: &DeadLettersArgs) -> anyhow::Result<ExitCode> {
    let mut all = client.redrive(&args.group, &[], args.max, LetterAction::List).await?;
    while all.letters.len() < args.max && !all.remaining.is_empty() {
        let step = client
            .redrive(&args.group, &remaining(&all), args.max - all.letters.len(), LetterAction::List)
            .await?;
        all.letters.extend(step.letters);
        all.remaining = step.remaining;
    }
    if is_json {
        output::json(&all);
        return Ok(ExitCode::SUCCESS);
    }
    let rows = all.letters.into_iter().map(
        |DeadLetter {
             id, timestamp, topic, partition, offset, delivery_count, cause, value_preview, ..
         }| {
            let age = duration(timestamp::now_ms().saturating_sub(timestamp).max(0).unsigned_abs());
            [
                id,
                age,
                topic,
                partition.to_string(),
                offset.to_string(),
                delivery_count.to_string(),
                cause,
                output::or_dash(value_preview.map(shortened)),
            ]
        },
    );
    output::table(["LETTER", "AGE", "TOPIC", "PARTITION", "OFFSET", "DELIVERIES", "CAUSE", "VALUE"], rows);
    if !all.remaining.is_empty() {
        output::note("there may be more: raise --max");
    }
    Ok(ExitCode::SUCCESS)
}

fn shortened(value: String) -> String {
    if value.chars().count() > VALUE_CHARS { format!("{value:.VALUE_CHARS$}…") } else { value }
}

async fn discard(is_json: bool, client: &Client, args: &RedriveArgs) -> anyhow::Result<ExitCode> {
    let (mut selected, mut discarded) = (args.letters.clone(), 0);
    loop {
        let step = client.redrive(&args.group, &selected, STEP_LETTERS, LetterAction::Discard).await;
        output::progress("");
        let step = step?;
        (selected, discarded) = (remaining(&step), discarded + step.discarded);
        if selected.is_empty() {
            break;
        }
        output::progress(&format!("discarded: {discarded}"));
    }
    match is_json {
        true => output::json(&serde_json::json!({ "discarded": discarded })),
        false => output::line(&format!("{} discarded", count(discarded as u64, "letter", "letters"))),
    }
    Ok(ExitCode::SUCCESS)
}

/// Redrives letters, and reports those that fail.
pub async fn redrive(is_json: bool, client: &Client, args: &RedriveArgs) -> anyhow::Result<ExitCode> {
    if args.discard {
        return discard(is_json, client, args).await;
    }
    let (mut selected, mut redriven, mut failed, mut failures) = (args.letters.clone(), 0, 0, Vec::new());
    loop {
        let step = client.redrive(&args.group, &selected, STEP_LETTERS, LetterAction::Redrive).await;
        output::progress("");
        let step = step?;
        (redriven, failed) = (redriven + step.redriven, failed + step.letters.len() - step.redriven);
        selected = remaining(&step);
        failures.extend(
            step.letters.into_iter().filter(|one| one.error.is_some()).take(STEP_LETTERS - failures.len()),
        );
        if selected.is_empty() {
            break;
        }
        output::progress(&format!("redriven: {redriven}"));
    }
    if is_json {
        output::json(&serde_json::json!({ "redriven": redriven, "failed": failed, "failures": failures }));
    } else {
        for alike in failures.chunk_by(|one, next| one.error == next.error) {
            if let [DeadLetter { id, error: Some(error), .. }, others @ ..] = alike {
                let more =
                    if others.is_empty() { String::new() } else { format!(" and {} more", others.len()) };
                output::error(&format!("letter {id}{more}: {error}"));
            }
        }
        output::line(&format!("{} redriven, {failed} failed", count(redriven as u64, "letter", "letters")));
        output::note(match (redriven, failed) {
            (0, 0) => {
                "nothing to redrive: `chronik group dead-letters` lists the letters that are not redriven yet"
            }
            (0, _) => "the failed letters stay listed",
            _ => {
                "every group that reads these topics gets the records again, with the header __dlq.redrive.group"
            }
        });
    }
    Ok(if failed == 0 { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}
