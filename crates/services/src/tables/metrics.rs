//! The metrics of tables.

use chronik_metrics::{Family, MetricsPage, Section};

pub(crate) const TABLE_METRICS: Section = Section {
    title: "Iceberg tables",
    about: "For topics with `table.enable`, from the node that commits each table. Counters last as long as the table.",
    families: &[&TABLES, &FAILING, &STALENESS, &ROWS, &DEAD_LETTERS, &SKIPPED],
};

static TABLES: Family = Family::gauge("chronik_tables", "Tables that this node commits", &[]);
static FAILING: Family = Family::gauge(
    "chronik_tables_failing",
    "Tables that do not get all new records, or are not maintained",
    &[],
);
static STALENESS: Family = Family::gauge(
    "chronik_table_overdue_seconds",
    "Time beyond table.commit.interval.ms since the table last had all committed records",
    &["topic"],
);
static ROWS: Family = Family::counter("chronik_table_rows", "Rows committed to the table", &["topic"]);
static DEAD_LETTERS: Family =
    Family::counter("chronik_table_dead_letters", "Records that did not fit the table", &["topic"]);
static SKIPPED: Family = Family::counter(
    "chronik_table_skipped_offsets",
    "Offsets that the topic deleted or compacted before the table had them",
    &["topic"],
);

/// The figures of one table.
pub(super) struct TableFigures {
    pub(super) topic: String,
    pub(super) is_failing: bool,
    pub(super) overdue_ms: u64,
    pub(super) progress: chronik_meta::TableProgress,
}

/// Writes the series of at most `topics_max` tables, the most overdue first.
pub(super) fn write(page: &mut MetricsPage, mut tables: Vec<TableFigures>, topics_max: usize) {
    page.value(&TABLES, tables.len());
    page.value(&FAILING, tables.iter().filter(|table| table.is_failing).count());
    tables.sort_by(|a, b| b.overdue_ms.cmp(&a.overdue_ms).then_with(|| a.topic.cmp(&b.topic)));
    tables.truncate(topics_max);
    let mut lines = |family, value: fn(&TableFigures) -> f64| {
        page.lines(family, tables.iter().map(|table| ([table.topic.as_str()], value(table))));
    };
    lines(&STALENESS, |table| table.overdue_ms as f64 / 1e3);
    lines(&ROWS, |table| table.progress.rows as f64);
    lines(&DEAD_LETTERS, |table| table.progress.dead_letters as f64);
    lines(&SKIPPED, |table| table.progress.skipped_offsets as f64);
}
