//! A share group's records by state, and the page that redrives its dead letters.

use chronik_client::{
    DEAD_LETTER_TOPIC, DeadLetter, GroupDescription, LetterAction, LetterRange, RedriveStep,
};
use chronik_http::Requester;
use chronik_http::axum::extract::RawQuery;
use chronik_rest::client_of;
use chronik_status::{count, duration};
use maud::{Html, html};

use super::paths::path_of;
use crate::form::{Form, bad};
use crate::page::{ConsolePage, MenuSection, PageError, confirm, wrapping};
use crate::path_name::{PathName, in_path};
use crate::values::{now_ms, signed};

/// The letters on one page, and those that one submission redrives.
const LISTED_MAX: usize = 100;
const REDRIVEN_MAX: usize = 10_000;

pub(super) fn counts(group: &GroupDescription, configs: &[(String, String)]) -> Html {
    let headings = ["Ready", "In flight", "Delayed", "Dead", "Dropped"];
    html! {
        @if !group.queues.is_empty() {
            h2 { "Queues" }
            div.scroll {
                table.unbroken.stacked {
                    thead { tr { th { "Topic" } @for heading in headings { th.number { (heading) } } th.number { "Oldest" } } }
                    tbody {
                        @for queue in &group.queues {
                            @let numbers = [queue.ready, queue.in_flight, queue.delayed, queue.dead, queue.dropped.total()];
                            tr {
                                th scope="row" { (wrapping(&queue.topic)) }
                                @for (heading, number) in headings.iter().zip(numbers) { td.number data-label=(heading) { (signed(number)) } }
                                td.number data-label="Oldest" { @if queue.oldest_age_ms > 0 { (duration(queue.oldest_age_ms.unsigned_abs())) } @else { "–" } }
                            }
                        }
                    }
                }
            }
            p.hint { "Dead and dropped records are totals, which a redrive does not lower." }
        }
        @if configs.iter().any(|(name, value)| name == DEAD_LETTER_TOPIC && !value.is_empty()) {
            p.actions { a href={ (path_of(&group.group)) "/dead-letters" } { "Dead letters" } }
        }
    }
}

fn selected(form: &Form) -> Result<Vec<LetterRange>, PageError> {
    Ok(form.all("letter").map(str::parse).collect::<Result<_, _>>().map_err(bad)?)
}

pub(super) async fn list(
    requester: Requester,
    PathName(group): PathName,
    RawQuery(query): RawQuery,
) -> Result<ConsolePage, PageError> {
    page(&requester, &group, &selected(&Form::of_query(&query.unwrap_or_default()))?, html! {}).await
}

pub(super) async fn redrive(
    requester: Requester,
    PathName(group): PathName,
    form: Form,
) -> Result<ConsolePage, PageError> {
    let letters = selected(&form)?;
    if letters.is_empty() && form.text("all") != Some("true") {
        return page(
            &requester,
            &group,
            &[],
            html! { p.at-risk role="alert" { "Select the letters to redrive or discard." } },
        )
        .await;
    }
    let discards = form.text("discard") == Some("true");
    let action = if discards { LetterAction::Discard } else { LetterAction::Redrive };
    let step = client_of(&requester).redrive(&group, &letters, REDRIVEN_MAX, action).await?;
    let failures = Vec::from_iter(step.letters.iter().filter_map(|one| Some((&one.id, one.error.as_ref()?))));
    let outcome = html! {
        @if discards {
            p role="status" { (count(step.discarded as u64, "letter", "letters")) " discarded." }
        } @else {
            p role="status" { (count(step.redriven as u64, "letter", "letters")) " redriven, " (failures.len()) " failed." }
        }
        @if !failures.is_empty() {
            ul.problems { @for (id, error) in failures.iter().take(LISTED_MAX) { li { (id) ": " (error) } } }
        }
        @if !step.remaining.is_empty() {
            form method="post" action={ (path_of(&group)) "/redrive" } {
                @for range in &step.remaining { input type="hidden" name="letter" value=(range); }
                @if discards { button name="discard" value="true" { "Discard the rest" } } @else { button { "Redrive the rest" } }
            }
        }
    };
    page(&requester, &group, &[], outcome).await
}

async fn page(
    requester: &Requester,
    group: &str,
    ranges: &[LetterRange],
    outcome: Html,
) -> Result<ConsolePage, PageError> {
    let RedriveStep { dead_letter_topic, letters, remaining, .. } =
        client_of(requester).redrive(group, ranges, LISTED_MAX, LetterAction::List).await?;
    let (path, topic_path) = (path_of(group), format!("/console/topics/{}", in_path(&dead_letter_topic)));
    let effect = "A redrive produces each record to its partition again. Every group that reads the topic gets it, with the header __dlq.redrive.group.";
    let all = html! {
        form.fields method="post" action={ (path) "/redrive" } data-command="chronik group redrive {group} --all" {
            input type="hidden" name="group" value=(group);
            input type="hidden" name="all" value="true";
            button.danger { "Redrive all letters" }
        }
    };
    let body = html! {
        h1 { "Dead letters of " a href=(path) { (group) } }
        (outcome)
        @if letters.is_empty() && remaining.is_empty() {
            p { "No letters in " a href=(topic_path) { (dead_letter_topic) } " await a redrive." }
        } @else {
            form method="post" action={ (path) "/redrive" } {
                div.scroll {
                    table.stacked {
                        thead { tr { th { "Letter" } th { "Partition" } th.number { "Offset" } th.number { "Age" } th.number { "Deliveries" } th { "Cause" } th { "Value" } } }
                        tbody { @for letter in &letters { (row(letter, &topic_path, requester.may_write)) } }
                    }
                }
                @if !remaining.is_empty() { p { a href={ (path) "/dead-letters?letter=" (remaining.join("&letter=")) } { "More letters" } } }
                @if requester.may_write {
                    p.hint { (effect) }
                    p { button { "Redrive selected" } " " button.danger name="discard" value="true" { "Discard selected" } }
                }
            }
            @if requester.may_write { (confirm("Redrive all", effect, all)) }
        }
    };
    Ok(ConsolePage::new(requester, MenuSection::Groups, format!("Dead letters of {group}"), body))
}

fn row(letter: &DeadLetter, topic_path: &str, is_selectable: bool) -> Html {
    html! {
        tr {
            th scope="row" {
                @if is_selectable { input type="checkbox" name="letter" value=(letter.id) aria-label={ "Select " (letter.id) }; " " }
                a href={ (topic_path) "/records/" (letter.id.replace(':', "/")) } { (letter.id) }
            }
            td data-label="Partition" { (wrapping(&letter.topic)) "-" (letter.partition) }
            td.number data-label="Offset" { (signed(letter.offset)) }
            td.number data-label="Age" { (duration(now_ms().saturating_sub(letter.timestamp).max(0).unsigned_abs())) }
            td.number data-label="Deliveries" { (letter.delivery_count) }
            td data-label="Cause" { (wrapping(&letter.cause)) }
            td data-label="Value" { (wrapping(letter.value_preview.as_deref().unwrap_or("–"))) }
        }
    }
}
