//! Renders a step of a search: what it covered, its rows, and the links that continue it.

use chronik_status::count;
use maud::{Html, html};

use super::cursor::PARTITIONS_MAX;
use super::find::SearchStep;
use super::merge::Direction;
use super::problems::{name_partitions, problem_lines};
use super::query::{COLUMNS_MAX, QueryLink, RecordQuery, StartPosition};
use super::selection::RecordSelection;
use super::{export, files, rows};
use crate::form::Form;
use crate::page::prose;
use crate::values::{number, signed, time_of};

/// A step with its request.
pub(super) struct SearchResults<'a> {
    pub(super) topic: &'a str,
    pub(super) form: &'a Form,
    pub(super) query: &'a RecordQuery,
    pub(super) step: &'a SearchStep,
    pub(super) is_filtered: bool,
    pub(super) is_indexed: bool,
    pub(super) partition_count: i32,
    /// The end of the requested partitions, which may be more than a page merges.
    pub(super) requested_end: i32,
}

impl SearchResults<'_> {
    /// Returns whether every offset of every requested partition was searched.
    fn is_complete(&self) -> bool {
        let step = self.step;
        step.searched == step.total
            && step.problems.is_empty()
            && self.query.partitions.end == self.requested_end
    }

    /// Returns the state for the script, which continues a paused search.
    fn state(&self) -> &'static str {
        match self.step {
            step if step.is_paused => "paused",
            _ if self.is_complete() => "complete",
            _ => "partial",
        }
    }

    /// Returns whether the rows are all the records that match.
    fn has_all(&self) -> bool {
        self.is_complete() && self.query.is_first_page
    }

    /// Returns whether a query has searched up to the end of the readable partitions, without a match.
    pub(super) fn has_no_matches(&self) -> bool {
        let step = self.step;
        self.is_filtered
            && self.query.is_first_page
            && step.rows.is_empty()
            && !step.is_paused
            && step.searched > 0
    }

    fn readable_partitions(&self) -> usize {
        self.query.partitions.clone().filter(|partition| !self.step.problems.contains_key(partition)).count()
    }

    fn is_unreadable(&self) -> bool {
        self.step.rows.is_empty() && self.readable_partitions() == 0
    }

    /// Returns the number of matches that the index counted, if that says more than this page's progress does.
    fn indexed_matches(&self) -> Option<u64> {
        let step = self.step;
        let is_superseded = self.has_all() || self.is_complete() && step.index.unindexed > 0;
        step.index.total.filter(|_| step.used_index && !step.is_paused && !is_superseded)
    }

    fn selection(&self) -> RecordSelection {
        let mut selection = RecordSelection::default();
        selection.extend(self.step.rows.iter().map(|row| (row.partition, row.offset)));
        selection
    }

    fn headline(&self) -> String {
        let rows = self.step.rows.len() as u64;
        let (one, many) = if self.is_filtered { ("match", "matches") } else { ("record", "records") };
        if self.is_unreadable() {
            return "No records could be read".to_owned();
        }
        if let Some(all) = self.indexed_matches().filter(|all| *all > rows && self.step.index.unindexed == 0)
        {
            let scope = if self.step.problems.is_empty() { "" } else { " in the readable partitions" };
            return format!("Showing {} of {}{scope}", number(rows), count(all, one, many));
        }
        let qualifier = match self.step {
            _ if self.has_all() => "",
            step if step.is_paused => " so far",
            step if !step.problems.is_empty() => " in the readable partitions",
            _ => " on this page",
        };
        format!("{}{qualifier}", count(rows, one, many))
    }

    /// States what was covered.
    fn coverage(&self) -> String {
        let (step, partitions) = (self.step, &self.query.partitions);
        if self.is_unreadable() {
            return String::new();
        }
        let readable = self.readable_partitions();
        let scope = match partitions.len() {
            all if readable < all => {
                format!("{} of {}", number(readable as u64), count(all as u64, "partition", "partitions"))
            }
            all if all == self.partition_count as usize => count(all as u64, "partition", "partitions"),
            _ => name_partitions(partitions.clone()),
        };
        let total = count(step.total, "offset", "offsets");
        if !self.is_filtered {
            return format!("The log has {total} in {scope}.");
        }
        if let Some(matches) = self.indexed_matches() {
            let is_whole = step.problems.is_empty() && partitions.end == self.requested_end;
            return match step.index.unindexed {
                0 => format!(
                    "Searched {}{total} in {scope}, with the index.",
                    if is_whole { "all " } else { "" }
                ),
                unindexed => format!(
                    "The index covers {} of {total} in {scope}, and has {}. The rest is scanned page by page.",
                    number(step.total.saturating_sub(unindexed)),
                    count(matches, "match", "matches")
                ),
            };
        }
        let method = match (step.used_index, step.used_scan) {
            (true, true) => ", with the index and a scan of what it has not covered yet",
            (true, false) => ", with the index",
            (false, true) => ", with a scan",
            (false, false) => "",
        };
        let mut text = match self.is_complete() {
            true => format!("Searched all {total} in {scope}{method}."),
            false => format!("Searched {} of {total} in {scope}{method}.", number(step.searched)),
        };
        let direction = self.query.direction;
        let behind = step.total - step.searched - step.remaining;
        let unsearched = [(step.remaining, direction), (behind, direction.reversed())];
        let unsearched = unsearched.iter().filter(|(offsets, _)| *offsets > 0);
        let unsearched: Vec<String> =
            unsearched.map(|(offsets, side)| format!("{} {}", number(*offsets), side.name())).collect();
        if !unsearched.is_empty() {
            text += &format!(" Not searched: {}.", unsearched.join(" and "));
        }
        text
    }

    /// States how a start time was read, and whether the start lies beyond the newest record.
    fn start_note(&self) -> Html {
        let step = self.step;
        let is_beyond = step.total > 0 && step.searched + step.remaining == 0 && step.rows.is_empty();
        let records = if step.problems.is_empty() { "records" } else { "readable records" };
        let newest = QueryLink::first_page(self.form).without(|name, _| matches!(name, "from" | "at"));
        let newest = html! { a href=(newest.href()) { "Show the newest records" } };
        let zone = "A time without a zone is read as UTC.";
        html! {
            @match self.query.start {
                _ if !self.query.is_first_page => {},
                StartPosition::Time(time) if is_beyond => {
                    p { "There are no " (records) " at or after " (time_of(time)) ". " (zone) " " (newest) }
                },
                StartPosition::Time(time) => { p.hint { "Starting at " (time_of(time)) ". " (zone) } },
                StartPosition::Offset(offset) if is_beyond => {
                    p { "There are no " (records) " at or after offset " (signed(offset)) ". " (newest) }
                },
                _ => {},
            }
        }
    }

    /// Links to the next step in the same direction.
    fn onward(&self) -> QueryLink {
        QueryLink::first_page(self.form)
            .with(self.query.direction.name(), &self.step.next)
            .with("searched", self.step.searched)
            .with_flag("undecoded", self.step.has_undecoded)
    }

    /// Links to the next step of this page, which keeps its rows.
    fn continuation(&self) -> QueryLink {
        self.onward().with("found", self.selection()).with_flag("first", self.query.is_first_page)
    }

    fn notes(&self) -> Html {
        let (step, first_page) = (self.step, QueryLink::first_page(self.form));
        let next_partitions = self.query.partitions.end..self.requested_end;
        html! {
            @if !step.problems.is_empty() {
                div.error role="alert" {
                    @for line in problem_lines(&step.problems) { p { (prose(&line)) } }
                    p { a href=(QueryLink::same_page(self.form).href()) { "Retry" } }
                }
            }
            @if !next_partitions.is_empty() {
                @let range = format!("{}-{}", next_partitions.start, next_partitions.end - 1);
                p.at-risk {
                    "A page merges at most " (number(PARTITIONS_MAX as u64)) " partitions. Not included: "
                    a href=(first_page.clone().without(|name, _| name == "partition").with("partition", range).href()) {
                        (name_partitions(next_partitions))
                    } "."
                }
            }
            @if step.unstable > 0 {
                p.at-risk {
                    "Not included: " (count(step.unstable, "offset", "offsets")) " in or behind an "
                    a href="/console/transactions" { "open transaction" } "."
                }
            }
            @if step.has_undecoded && !step.formats.is_default() {
                p.at-risk { "Some keys or values were searched as raw bytes: they do not fit the chosen format, or their schema." }
            } @else if step.has_undecoded {
                p.at-risk { "Some values were searched as raw bytes: their schema is missing, does not fit them, or you are not authorized to read it." }
            }
            @for warning in &step.index.warnings { p.at-risk { (prose(warning)) } }
            @if step.used_index && !step.index.warnings.is_empty() {
                p { a href=(first_page.with("index", "off").href()) { "Scan instead of using the index" } }
            }
            @if step.is_paused && self.is_filtered && !self.is_indexed && step.formats.is_default() {
                p.hint { (prose(&format!("An index makes searches faster: `chronik topic alter {} --set search.enabled=true`", self.topic))) }
            }
        }
    }

    fn columns(&self) -> Html {
        let (chosen, here) = (&self.query.columns, QueryLink::same_page(self.form));
        let mut suggested = rows::suggestions(&self.step.rows);
        suggested.extend((!chosen.is_empty()).then_some("value"));
        suggested.retain(|field| chosen.len() < COLUMNS_MAX && !chosen.iter().any(|column| column == field));
        html! {
            @if !chosen.is_empty() || !suggested.is_empty() {
                form.record-columns method="get" aria-label="Columns" {
                    span.hint { "Columns" }
                    @for column in chosen {
                        @let link = here.clone().without(|name, value| name == "column" && value == column);
                        a.chosen href=(link.href()) aria-label={ "Remove the column " (column) } { (column) }
                    }
                    @for field in suggested {
                        a href=(here.clone().with("column", field).href()) aria-label={ "Add the column " (field) } { (field) }
                    }
                    @if chosen.len() < COLUMNS_MAX {
                        @for (name, value) in here.fields() { input type="hidden" name=(name) value=(value); }
                        input name="column" size="11" placeholder="other field" aria-label="Add another field as a column";
                    }
                }
            }
        }
    }

    /// Renders the links to the adjacent pages, in the order of the rows.
    fn pages(&self, label: &str) -> Html {
        let (step, direction) = (self.step, self.query.direction);
        let onward = (step.is_full && step.remaining > 0).then(|| self.onward());
        let back = step
            .back
            .as_ref()
            .map(|it| QueryLink::first_page(self.form).with(direction.reversed().name(), it));
        let order = self.query.start.direction();
        let (previous, next) = if direction == order { (back, onward) } else { (onward, back) };
        let name = |side| if side == Direction::Older { "Older" } else { "Newer" };
        html! {
            @if previous.is_some() || next.is_some() {
                nav.record-pages aria-label=(label) {
                    @if let Some(link) = previous { a href=(link.href()) rel="prev" { (name(order.reversed())) } }
                    @if let Some(link) = next { a href=(link.href()) rel="next" { (name(order)) } }
                }
            }
        }
    }

    pub(super) fn render(&self, hints: &Html) -> Html {
        let step = self.step;
        html! {
            section #results data-state=(self.state()) {
                h2.unseen { "Records" }
                div.record-status {
                    p #coverage role="status" { strong { (self.headline()) } ". " span { (self.coverage()) } }
                    div #progress {
                        @if step.is_paused {
                            progress value=(step.searched) max=(step.searched + step.remaining) aria-label="Searched offsets" {}
                            a #continue href=(self.continuation().href()) { "Continue" }
                        }
                    }
                    div #pages { (self.pages("Pages")) }
                }
                div #found {
                    (self.notes())
                    (self.start_note())
                    (hints)
                    (self.columns())
                    (rows::table(self.topic, &step.rows, &self.query.columns, &step.formats))
                    div.record-status {
                        div {
                            @if !step.rows.is_empty() || step.is_paused {
                                (export::link(self.topic, self.form, self.query, self.is_filtered))
                            }
                            (files::links(self.topic, &self.selection(), !self.has_all(), &step.formats))
                        }
                        @if step.rows.len() > 10 { (self.pages("Pages, below the table")) }
                    }
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn render(query: &str, partition_count: i32, step: &SearchStep) -> String {
        let form = &Form::of_query(query);
        let query = &RecordQuery::of(form, partition_count).unwrap();
        let (is_filtered, is_indexed, requested_end) = (true, false, partition_count);
        SearchResults {
            topic: "t",
            form,
            query,
            step,
            is_filtered,
            is_indexed,
            partition_count,
            requested_end,
        }
        .render(&Html::default())
        .into_string()
    }

    #[test]
    fn nothing_is_counted_if_nothing_could_be_read() {
        let step = SearchStep { problems: [(2, "offline".to_owned())].into(), ..SearchStep::default() };
        let page = render("partition=2", 3, &step);
        assert!(page.contains(">No records could be read</strong>. <span></span>"), "{page}");
        assert!(page.contains("Cannot read partition 2: offline."), "{page}");
    }

    #[test]
    fn a_page_of_indexed_matches_reports_what_the_index_searched() {
        let mut step = SearchStep { total: 5_000, searched: 108, remaining: 4_892, ..SearchStep::default() };
        (step.used_index, step.index.total) = (true, Some(2_500));
        step.rows.resize(50, rows::RecordRow::default());
        let page = render("q=a", 3, &step);
        assert!(page.contains(">Showing 50 of 2,500 matches</strong>. <span>Searched all 5,000 "), "{page}");
        step.index.unindexed = 10;
        let page = render("q=a", 3, &step);
        assert!(
            page.contains("covers 4,990 of 5,000 offsets in 3 partitions, and has 2,500 matches."),
            "{page}"
        );
        assert!(!page.contains("Searched all") && !page.contains("Not searched"), "{page}");
    }

    #[test]
    fn only_a_search_of_everything_is_complete() {
        let all = || SearchStep { total: 9, searched: 9, ..SearchStep::default() };
        let complete = render("q=a", 3, &all());
        assert!(
            complete.contains(">0 matches</strong>. <span>Searched all 9 offsets in 3 partitions."),
            "{complete}"
        );
        assert!(complete.contains("\"complete\""));
        let offline = [0, 1, 3].map(|partition| (partition, "offline".to_owned())).into();
        for (partitions, step, text) in [
            (3, SearchStep { searched: 5, remaining: 4, is_paused: true, ..all() }, "Not searched: 4 older."),
            (3, SearchStep { searched: 5, ..all() }, "Not searched: 4 newer."),
            (5, SearchStep { problems: offline, ..all() }, "Cannot read partitions 0–1, 3: offline."),
            (2_000, all(), "partition=1024-1999"),
        ] {
            let page = render("q=a", partitions, &step);
            assert!(page.contains(text), "{page}");
            assert!(
                !["\"complete\"", "Searched all", ">0 matches<"].iter().any(|it| page.contains(it)),
                "{page}"
            );
        }
    }
}
