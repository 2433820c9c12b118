//! The records page of a topic: browsing and searching, live tailing and downloading.
//!
//! A request runs one bounded step (`find`). It merges the partitions by time (`merge`), with matches from the search
//! index (`index`) and from scans of what that does not cover (`reader`). All progress is in the page's links (`query`,
//! `cursor`), so any node can continue a search, with or without the script.

mod csv_rows;
mod cursor;
mod export;
mod files;
mod filter;
mod find;
mod formats;
mod hints;
mod index;
mod internal;
mod live;
mod merge;
mod packed;
mod page_record;
mod problems;
mod query;
mod reader;
mod record;
mod results;
mod rows;
mod selection;

use std::sync::Arc;

use chronik_http::axum::extract::{RawQuery, State};
use chronik_http::axum::http::StatusCode;
use chronik_http::axum::response::{IntoResponse, Response};
use chronik_http::{InProgress, Path, Requester, Routes};
use chronik_rest::client_of;
use maud::{Html, html};

use self::filter::RecordFilter;
use self::find::TopicAccess;
use self::formats::RecordFormats;
use self::query::{QueryLink, RECORDS, RecordQuery};
use self::reader::partition_count;
use self::results::SearchResults;
use self::selection::{RECORDS_MAX, RecordSelection};
use crate::form::{Form, go_to};
use crate::operations::page;
use crate::page::{self, ConsolePage, MenuSection, PageError};
use crate::state::SharedConsole;
use crate::topic::tabs;

/// Examples of the search syntax.
const EXAMPLES: [(&str, &str); 8] = [
    ("4711", "a whole word or number in any field, the key or a header; ship* matches a prefix"),
    ("*Timeout*", "text within words, found by a scan; Chinese, Japanese and Thai text needs no *"),
    ("status:SHIPPED", "a field of the decoded value; customer.city:\"New York\" for a phrase"),
    ("key:order-4711", "the exact key"),
    ("headers.source:web", "a header"),
    ("price:>50", "a range; also price:[10 TO 20]"),
    ("timestamp:>now-1h", "the record's time"),
    ("status:(NEW OR PAID) -note:*", "combinations; AND is the default, and - excludes"),
];

pub(crate) fn add(routes: Routes<SharedConsole>) -> Routes<SharedConsole> {
    let route = |path, id| page(path, id).for_authenticated();
    routes
        .add(route("/console/topics/{topic}/records", "console_records"), show)
        .add(route("/console/topics/{topic}/records/{partition}/{offset}", "console_record"), record::show)
        .add(route("/console/topics/{topic}/records/file", "console_records_file"), files::send)
        .add(route("/console/topics/{topic}/records/export", "console_records_export"), export::send)
        .add(route("/console/topics/{topic}/live", "console_live_records"), live::follow)
}

async fn show(
    State(console): State<SharedConsole>,
    requester: Requester,
    in_progress: InProgress,
    Path(topic): Path<String>,
    RawQuery(query): RawQuery,
) -> Result<Response, PageError> {
    let (client, form) = (client_of(&requester), Form::of_query(&query.unwrap_or_default()));
    let partition_count = partition_count(&client, &requester, &topic).await?;
    if let Some(again) = form.text("again") {
        return Ok(go_to(&format!(
            "/console/topics/{topic}/produce?again={}",
            again.parse::<RecordSelection>()?
        )));
    }
    let parsed = RecordFilter::of(&console, &topic, &form)
        .await
        .and_then(|filter| Ok((Arc::new(filter), RecordQuery::of(&form, partition_count)?)));
    let (status, results) = match parsed {
        Ok((filter, query)) => {
            let access = TopicAccess {
                console: &console,
                requester: &requester,
                in_progress: &in_progress,
                client: &client,
                topic: &topic,
            };
            let results = SearchResults {
                step: &access.find(&query, &filter).await?,
                topic: &topic,
                form: &form,
                query: &query,
                is_filtered: !filter.matches_all(),
                is_indexed: console.search.is_indexed(&topic),
                partition_count,
                requested_end: query::partitions(&form, partition_count)?.end,
            };
            let hints = match results.has_no_matches() {
                // The results are shown even if the records for the hints cannot be read.
                true => {
                    hints::for_no_matches(&access, &form, query.partitions.clone()).await.unwrap_or_default()
                }
                false => Html::default(),
            };
            (StatusCode::OK, results.render(&hints))
        }
        Err(error) => {
            let body = error.body();
            (error.status(), html! { (page::error(&body.message)) p.hint { (page::prose(&body.hint)) } })
        }
    };
    let formats = RecordFormats::of(&console.protobuf, &topic, &form).unwrap_or_default();
    let body = html! { (tabs(&requester, &topic, "/records")) (query_form(&topic, &form, &formats, status.is_success())) (results) };
    let page = ConsolePage::new(&requester, MenuSection::Topics, format!("Records of {topic}"), body);
    Ok((status, page).into_response())
}

fn query_form(topic: &str, form: &Form, formats: &RecordFormats, is_valid: bool) -> Html {
    let starts = [("newest", "newest"), ("oldest", "oldest"), ("time", "a time"), ("offset", "an offset")];
    let limit = form.number("limit").ok().flatten().unwrap_or(RECORDS).clamp(1, RECORDS_MAX);
    let limits = std::collections::BTreeSet::from([RECORDS, 100, RECORDS_MAX, limit]);
    let link = QueryLink::first_page(form);
    html! {
        form #query .bar.record-query method="get" role="search" {
            label.record-box {
                "Query "
                input type="search" name="q" value=[form.raw("q")] autocomplete="off" spellcheck="false"
                    placeholder="4711, status:SHIPPED, key:order-4711, price:>50";
            }
            // Earlier versions had these fields instead of the query. They appear only if a URL has them.
            @for (name, label) in [("text", "Contains "), ("key", "Key ")] {
                @if let Some(value) = form.raw(name).filter(|value| !value.is_empty()) {
                    label { (label) input name=(name) value=(value); }
                }
            }
            label { "From " select name="from" {
                @for (value, text) in starts { option value=(value) selected[form.text("from") == Some(value)] { (text) } }
            } }
            label.record-start {
                "Time (UTC) or offset "
                input name="at" value=[form.raw("at")] size="22" placeholder="2026-01-31 12:00, 15m ago";
            }
            label { "Partition " input name="partition" value=[form.raw("partition")] size="5" placeholder="all"; }
            label { "Rows " select name="limit" { @for one in limits { option selected[one == limit] { (one) } } } }
            @for (name, value) in link.fields().iter().filter(|(name, _)| *name == "column") {
                input type="hidden" name=(name) value=(value);
            }
            button { "Search" }
            @if is_valid {
                button.quiet type="button" hidden data-live={ "/console/topics/" (topic) "/live" } { "Follow live" }
            }
            (formats.menus())
        }
        details.record-syntax {
            summary { "Query syntax" }
            dl { @for (example, meaning) in EXAMPLES { dt { code { (example) } } dd { (meaning) } } }
        }
    }
}
