//! The URL parameters of the records page, and the links that carry them.

use std::ops::Range;

use chronik_http::ApiError;

use super::cursor::{Cursor, PARTITIONS_MAX};
use super::formats::{KEY_FORMAT, KEY_WINDOW, RecordFormats, VALUE_FORMAT};
use super::merge::Direction;
use super::selection::{RECORDS_MAX, RecordSelection};
use crate::form::{Form, bad, without_grouping};
use crate::values::time_from;

/// Records per page.
pub(super) const RECORDS: usize = 50;

/// The most fields that can be columns, and the longest name of one.
pub(super) const COLUMNS_MAX: usize = 12;
pub(super) const COLUMN_BYTES_MAX: usize = 256;

/// The parameters that select records, and those that say how far a search has come.
const SELECTING: [&str; 11] =
    ["q", "text", "key", "from", "at", "partition", "limit", "index", KEY_FORMAT, KEY_WINDOW, VALUE_FORMAT];
const PROGRESS: [&str; 6] = ["older", "newer", "searched", "found", "first", "undecoded"];

/// Parses the start time. As in a query, the unit `M` is a month.
fn start_time(text: &str) -> Result<i64, ApiError> {
    let months = text.strip_suffix(" ago").unwrap_or(text).strip_suffix('M');
    months.and_then(|count| time_from(&format!("{count}mo")).ok()).map_or_else(|| time_from(text), Ok)
}

/// Where the first page begins.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum StartPosition {
    Newest,
    Oldest,
    Offset(i64),
    Time(i64),
}

impl StartPosition {
    /// Returns the direction of the first page, which is also the order of the rows on every page.
    pub(super) fn direction(self) -> Direction {
        if self == Self::Newest { Direction::Older } else { Direction::Newer }
    }
}

/// What a column shows.
#[derive(Clone, Copy)]
pub(super) enum RecordColumn<'a> {
    Value,
    Header(&'a str),
    /// A path within the value.
    Field(&'a str),
}

impl<'a> RecordColumn<'a> {
    pub(super) fn of(name: &'a str) -> Self {
        match name.strip_prefix("headers.") {
            Some(header) => Self::Header(header),
            None if name == "value" => Self::Value,
            None => Self::Field(name.strip_prefix("value.").unwrap_or(name)),
        }
    }

    pub(super) fn field(self) -> Option<&'a str> {
        if let Self::Field(path) = self { Some(path) } else { None }
    }
}

/// A parsed request for records.
#[derive(Clone, Debug)]
pub(super) struct RecordQuery {
    pub(super) start: StartPosition,
    pub(super) partitions: Range<i32>,
    pub(super) limit: usize,
    pub(super) columns: Vec<String>,
    pub(super) direction: Direction,
    /// Where this step begins, unless it is the first.
    pub(super) cursor: Cursor,
    /// The matches that earlier steps found for this page.
    pub(super) found: RecordSelection,
    /// The offsets that earlier steps and pages searched in this direction.
    pub(super) searched: u64,
    pub(super) is_first_page: bool,
    /// An earlier step could not decode some values.
    pub(super) has_undecoded: bool,
    /// False with `index=off`.
    pub(super) may_use_index: bool,
}

impl RecordQuery {
    /// Parses the parameters for a topic with `partition_count` partitions.
    pub(super) fn of(form: &Form, partition_count: i32) -> Result<Self, ApiError> {
        let start = match form.text("from").unwrap_or("newest") {
            "newest" => StartPosition::Newest,
            "oldest" => StartPosition::Oldest,
            "offset" => {
                let text = form.text("at").unwrap_or_default();
                let invalid = |_| bad(format!("invalid offset {text:?}: expected a number such as 4,711"));
                StartPosition::Offset(without_grouping(text).parse().map_err(invalid)?)
            }
            // Negative timestamps have special meanings in ListOffsets.
            "time" => StartPosition::Time(start_time(form.text("at").unwrap_or_default())?.max(0)),
            other => {
                return Err(bad(format!("invalid start {other:?}: expected newest, oldest, offset or time")));
            }
        };
        let partitions = partitions(form, partition_count)?;
        let partitions =
            Direction::Newer.first(&(partitions.start.into()..partitions.end.into()), PARTITIONS_MAX as i64);
        let cursor = [Direction::Older, Direction::Newer]
            .into_iter()
            .find_map(|direction| Some((direction, form.text(direction.name())?)));
        Ok(Self {
            start,
            // A part of an `i32` range, so the casts are exact.
            partitions: partitions.start as i32..partitions.end as i32,
            limit: form.number("limit")?.unwrap_or(RECORDS).clamp(1, RECORDS_MAX),
            columns: columns(form)?,
            direction: cursor.map_or(start.direction(), |(direction, _)| direction),
            cursor: cursor.map(|(_, text)| text.parse()).transpose()?.unwrap_or_default(),
            found: form.text("found").map(str::parse).transpose()?.unwrap_or_default(),
            searched: form.number("searched")?.unwrap_or(0),
            is_first_page: cursor.is_none() || form.text("first").is_some(),
            has_undecoded: form.text("undecoded").is_some(),
            may_use_index: form.text("index") != Some("off"),
        })
    }
}

/// Parses `partition`: one partition, a range such as `0-9`, or all by default.
pub(super) fn partitions(form: &Form, count: i32) -> Result<Range<i32>, ApiError> {
    let Some(text) = form.text("partition").filter(|text| *text != "all") else { return Ok(0..count) };
    let (first, last) = text.split_once(['-', '–']).unwrap_or((text, text));
    match [first, last].map(|text| without_grouping(text).parse::<i32>()) {
        [Ok(first), Ok(last)] if 0 <= first && first <= last && last < count => Ok(first..last + 1),
        _ => Err(bad(format!(
            "invalid partition {text:?}: expected a number or a range within 0-{}",
            count.saturating_sub(1)
        ))),
    }
}

/// Parses the repeated parameter `column`.
pub(super) fn columns(form: &Form) -> Result<Vec<String>, ApiError> {
    let mut columns: Vec<String> = Vec::new();
    for name in form.all("column").filter(|name| !name.is_empty()) {
        if columns.iter().any(|column| column == name) {
            continue;
        }
        if columns.len() == COLUMNS_MAX || name.len() > COLUMN_BYTES_MAX {
            return Err(bad(format!(
                "too many or too long columns: the limit is {COLUMNS_MAX}, with names of {COLUMN_BYTES_MAX} bytes"
            )));
        }
        columns.push(name.to_owned());
    }
    Ok(columns)
}

/// The parameters of a link to the records page.
#[derive(Clone, Debug)]
pub(super) struct QueryLink(Vec<(&'static str, String)>);

impl QueryLink {
    /// Links to the first page of the same search.
    pub(super) fn first_page(form: &Form) -> Self {
        let selecting = SELECTING.into_iter().filter_map(|name| Some((name, form.raw(name)?)));
        let columns = columns(form).unwrap_or_default().into_iter().map(|name| ("column", name));
        let fields =
            selecting.filter(|(_, value)| !value.is_empty()).map(|(name, value)| (name, value.to_owned()));
        Self(fields.chain(columns).collect())
    }

    /// Links to the same step.
    pub(super) fn same_page(form: &Form) -> Self {
        let progress = PROGRESS.into_iter().filter_map(|name| Some((name, form.text(name)?)));
        progress.fold(Self::first_page(form), |link, (name, value)| link.with(name, value))
    }

    pub(super) fn with(mut self, name: &'static str, value: impl ToString) -> Self {
        self.0.extend(Some((name, value.to_string())).filter(|(_, value)| !value.is_empty()));
        self
    }

    pub(super) fn with_flag(self, name: &'static str, is_set: bool) -> Self {
        self.with(name, if is_set { "1" } else { "" })
    }

    pub(super) fn without(mut self, is_removed: impl Fn(&str, &str) -> bool) -> Self {
        self.0.retain(|(name, value)| !is_removed(name, value));
        self
    }

    pub(super) fn fields(&self) -> &[(&'static str, String)] {
        &self.0
    }

    /// Returns the URL's query, with its `?`.
    pub(super) fn href(&self) -> String {
        form_urlencoded::Serializer::for_suffix("?".to_owned(), 1).extend_pairs(&self.0).finish()
    }
}

pub(super) fn record_path(topic: &str, partition: i32, offset: i64, formats: &RecordFormats) -> String {
    format!("/console/topics/{topic}/records/{partition}/{offset}{}", formats.query("?"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(query: &str) -> Result<RecordQuery, ApiError> {
        RecordQuery::of(&Form::of_query(query), 5_000)
    }

    #[test]
    fn typed_offsets_and_times_are_accepted() {
        let start = |query| parse(query).map(|query| query.start);
        assert_eq!(start("from=offset&at=4%2C711"), Ok(StartPosition::Offset(4_711)));
        assert_eq!(start("from=time&at=2026-12-26+04:00"), Ok(StartPosition::Time(1_798_257_600_000)));
        assert_eq!(start("from=newest&at=ignored&partition=&text=&key="), Ok(StartPosition::Newest));
        for invalid in ["from=offset", "from=offset&at=4%2C7", "from=time&at=soon", "from=x", "older=a"] {
            assert!(start(invalid).is_err(), "{invalid}");
        }
    }

    #[test]
    fn a_page_has_a_bounded_range_of_partitions() {
        let partitions = |query| parse(query).map(|query| query.partitions);
        assert_eq!(partitions(""), Ok(0..1_024));
        assert_eq!(partitions("partition=4999"), Ok(4_999..5_000));
        assert_eq!(partitions("partition=1024-4999"), Ok(1_024..2_048));
        for invalid in ["partition=5000", "partition=-1", "partition=3-2", "partition=x"] {
            assert!(partitions(invalid).is_err(), "{invalid}");
        }
    }
}
