//! The inputs of a report: result files and the layout.

use crate::result::{RunResult, SCHEMA};
use crate::units::read_text;
use anyhow::{Context, Result, ensure};
use serde::Deserialize;
use std::collections::BTreeMap;
use std::path::Path;

/// The name of the layout file in the results directory.
pub const LAYOUT: &str = "layout.json";

/// All result files of a directory, by row and side.
#[derive(Debug, Default)]
pub struct Results {
    by_row_and_side: BTreeMap<(String, String), Vec<RunResult>>,
}

/// The structure of a report.
#[derive(Deserialize, Clone, Debug, Default)]
pub struct Layout {
    /// The report's title.
    pub title: String,
    /// Introductory paragraphs.
    #[serde(default)]
    pub intro: Vec<String>,
    /// The servers under test, in display order.
    pub sides: Vec<Side>,
    /// The sections.
    pub sections: Vec<Section>,
    /// Closing paragraphs.
    #[serde(default)]
    pub closing: Vec<String>,
}

/// A server under test.
#[derive(Deserialize, Clone, Debug, Default)]
pub struct Side {
    /// The name used in file names.
    pub name: String,
    /// The title shown in the report.
    pub title: String,
}

/// A group of related rows.
#[derive(Deserialize, Clone, Debug, Default)]
pub struct Section {
    /// The heading.
    pub title: String,
    /// Explanatory paragraphs.
    #[serde(default)]
    pub text: Vec<String>,
    /// The title of the x axis, if the rows are points on a line.
    #[serde(default)]
    pub x_title: Option<String>,
    /// The rows.
    pub rows: Vec<Row>,
}

/// A workload that is measured on each side.
#[derive(Deserialize, Clone, Debug, Default)]
pub struct Row {
    /// The name used in file names.
    pub name: String,
    /// The title shown in the report.
    pub title: String,
    /// The position on the x axis.
    #[serde(default)]
    pub x: Option<f64>,
    /// Whether to chart the row second by second, because an event occurs during the run.
    #[serde(default)]
    pub over_time: bool,
    /// The sides that the row runs on, each with the durability of an acknowledgement.
    pub sides: BTreeMap<String, String>,
}

impl Results {
    /// Reads all results in a directory. Files are named ROW.SIDE.ROUND.json; any other `.json` file becomes
    /// its own row.
    ///
    /// # Errors
    ///
    /// A `.json` file is not valid.
    pub fn load(folder: &Path) -> Result<Self> {
        let mut results = Self::default();
        let mut paths = Vec::new();
        for entry in std::fs::read_dir(folder).with_context(|| format!("listing {}", folder.display()))? {
            paths.push(entry?.path());
        }
        paths.sort();
        for path in paths {
            let name = path.file_name().and_then(|name| name.to_str()).unwrap_or_default();
            let Some(stem) = name.strip_suffix(".json").filter(|_| name != LAYOUT) else { continue };
            let text = read_text(&path).with_context(|| format!("reading {}", path.display()))?;
            let entry = parse(&text).with_context(|| format!("{} is not a result file", path.display()))?;
            if let Some(entry) = entry {
                results.by_row_and_side.entry(place(stem)).or_default().push(entry);
            }
        }
        Ok(results)
    }

    /// Returns the runs of a row and side.
    pub fn runs(&self, row: &Row, side: &Side) -> &[RunResult] {
        self.by_row_and_side
            .get(&(row.name.clone(), side.name.clone()))
            .map(Vec::as_slice)
            .unwrap_or_default()
    }

    /// Returns all runs, sorted by name.
    pub fn all_runs(&self) -> impl Iterator<Item = (&str, &str, &RunResult)> {
        self.by_row_and_side.iter().flat_map(|((row, side), entries)| {
            entries.iter().map(move |run| (row.as_str(), side.as_str(), run))
        })
    }

    /// Returns the default layout: one section per command, with rows sorted by name.
    pub fn layout(&self) -> Layout {
        let mut sides: Vec<Side> = Vec::new();
        let mut sections: BTreeMap<String, Vec<Row>> = BTreeMap::new();
        for ((row, side), entries) in &self.by_row_and_side {
            let Some(run) = entries.first() else { continue };
            if !sides.iter().any(|known| known.name == *side) {
                sides.push(Side { name: side.clone(), title: side.clone() });
            }
            let rows = sections.entry(run.command.clone()).or_default();
            match rows.iter_mut().find(|known| known.name == *row) {
                Some(known) => drop(known.sides.insert(side.clone(), String::new())),
                None => rows.push(Row {
                    name: row.clone(),
                    title: row.clone(),
                    sides: BTreeMap::from([(side.clone(), String::new())]),
                    ..Row::default()
                }),
            }
        }
        let section = |(title, rows)| Section { title, rows, ..Section::default() };
        Layout {
            title: "chronik-bench".to_owned(),
            sides,
            sections: sections.into_iter().map(section).collect(),
            ..Layout::default()
        }
    }
}

/// Parses a file. Returns `None` if it belongs to another tool.
fn parse(text: &str) -> Result<Option<RunResult>> {
    #[derive(Deserialize)]
    struct Head {
        #[serde(default)]
        schema: String,
    }
    let head: Head = serde_json::from_str(text)?;
    Ok(match head.schema.as_str() {
        SCHEMA => Some(serde_json::from_str(text)?),
        other => {
            ensure!(!other.starts_with("chronik-bench/"), "schema {other:?}; this version reads {SCHEMA:?}");
            None
        }
    })
}

/// Extracts row and side from ROW.SIDE.ROUND, ROW.ROUND or ROW.
fn place(stem: &str) -> (String, String) {
    let without_round = match stem.rsplit_once('.') {
        Some((rest, round)) if round.parse::<u32>().is_ok() => rest,
        _ => stem,
    };
    match without_round.rsplit_once('.') {
        Some((row, side)) => (row.to_owned(), side.to_owned()),
        None => (without_round.to_owned(), "measured".to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_of_files_say_row_and_side() {
        let place = |stem| {
            let (row, side) = super::place(stem);
            format!("{row}|{side}")
        };
        assert_eq!(place("acks-1.chronik.2"), "acks-1|chronik");
        assert_eq!(place("acks-1.2"), "acks-1|measured");
        assert_eq!(place("acks-1"), "acks-1|measured");
        assert_eq!(place("acks-1.kafka"), "acks-1|kafka");
    }

    #[test]
    fn other_versions_are_refused_and_other_files_are_left_alone() {
        assert!(parse("{\"schema\":\"chronik-bench/9\"}").is_err());
        assert!(parse("{\"schema\":\"plan/1\"}").unwrap().is_none());
        let run = RunResult { schema: SCHEMA.to_owned(), ..RunResult::default() };
        assert!(matches!(parse(&serde_json::to_string(&run).unwrap()), Ok(Some(_))));
    }
}
