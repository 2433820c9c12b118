//! The fields of a request, and the paths that they stand for in decoded values.

use std::collections::BTreeMap;

use chronik_http::ApiError;

use crate::bad_request::parse_query;
use crate::document::{self, Paths};
use crate::fields::VALUE_ROOT;
use crate::problem::{Problem, ProblemKind};
use crate::query::Ast;

/// The most fields of one request that are looked up.
const FIELDS_MAX: usize = 256;

/// The most paths that a field stands for. Messages and versions may give it different JSON names.
const PATHS_MAX: usize = 4;

/// The fields that a request names, each with the paths that it stands for in decoded values.
#[derive(Clone, Debug, Default)]
pub struct FieldNames {
    paths: BTreeMap<String, Vec<String>>,
    /// There are more than [`FIELDS_MAX`] fields.
    has_more: bool,
    /// Why some declared names may not work.
    pub warning: Option<String>,
}

impl FieldNames {
    /// Returns the fields of a query, and `others`, which are paths within the value.
    ///
    /// # Errors
    /// The query is invalid.
    pub fn parse<'a>(query: &str, others: impl IntoIterator<Item = &'a str>) -> Result<Self, ApiError> {
        Ok(Self::of([&parse_query(query)?], others))
    }

    pub(crate) fn of<'a, 'b>(
        queries: impl IntoIterator<Item = &'a Ast>,
        others: impl IntoIterator<Item = &'b str>,
    ) -> Self {
        let mut names = Self::default();
        others.into_iter().for_each(|name| names.add(name));
        for query in queries {
            query.each_field(&mut |name| names.add(name));
        }
        names
    }

    fn add(&mut self, name: &str) {
        match self.paths.contains_key(name) {
            true => {}
            false if self.paths.len() == FIELDS_MAX => self.has_more = true,
            false => self.paths.extend([(name.to_owned(), vec![name.to_owned()])]),
        }
    }

    /// Lets each field stand for the paths that `json_paths` returns for it, too.
    pub fn add_json_paths<I: IntoIterator<Item = String>>(&mut self, json_paths: impl Fn(&str) -> I) {
        for (name, paths) in &mut self.paths {
            for path in json_paths(name) {
                if paths.len() < PATHS_MAX && !paths.contains(&path) {
                    paths.push(path);
                }
            }
        }
        if self.has_more {
            self.warning = Some(format!(
                "the declared names of Protobuf fields work only for {FIELDS_MAX} fields of a request: use their \
                 JSON names"
            ));
        }
    }

    /// Returns the paths that a field stands for.
    pub fn paths_of<'a>(&'a self, name: &'a str) -> impl Iterator<Item = &'a str> {
        let paths = self.paths.get(name);
        paths.into_iter().flatten().map(String::as_str).chain(paths.is_none().then_some(name))
    }

    /// Returns the path on which a field is aggregated. An aggregation has only one.
    pub(crate) fn first_path_of<'a>(&'a self, name: &'a str) -> &'a str {
        self.paths_of(name).next().unwrap_or(name)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.paths.is_empty()
    }

    /// Returns whether an index has every field under the name that the request uses.
    pub(crate) fn are_all_in(&self, indexed: &Paths) -> bool {
        self.paths.keys().all(|name| is_indexed(indexed, name))
    }

    /// Returns whether any field stands for another path than its name.
    pub(crate) fn has_other_paths(&self) -> bool {
        self.paths.iter().any(|(name, paths)| paths.iter().any(|path| path != name))
    }

    /// Puts the paths that an index has first. A full index would search for the others in all words, so they are dropped
    /// then. Any other index may get them before the query runs.
    pub(crate) fn fit_to_index(&mut self, indexed: &Paths) {
        if !self.has_more && self.are_all_in(indexed) {
            self.warning = None;
        }
        for paths in self.paths.values_mut() {
            let known = paths.iter().filter(|path| is_indexed(indexed, path)).count();
            match known {
                // A JSON name is the likelier one.
                0 => paths.reverse(),
                _ => paths.sort_by_key(|path| !is_indexed(indexed, path)),
            }
            if indexed.len() >= document::PATHS_MAX {
                paths.truncate(known.max(1));
            }
        }
    }

    /// Makes each clause search all paths of its field.
    pub(crate) fn apply(&self, query: Ast) -> Ast {
        if !self.has_other_paths() {
            return query;
        }
        query.with_fields(&|name| self.paths_of(name).map(str::to_owned).collect())
    }

    pub(crate) fn problem(&self) -> Option<Problem> {
        self.warning.clone().map(|message| ProblemKind::Other.with(message))
    }
}

/// Returns whether an index has a field of the value, or fields within it.
fn is_indexed(indexed: &Paths, name: &str) -> bool {
    let path = format!("{VALUE_ROOT}.{name}");
    indexed
        .keys()
        .any(|known| known.strip_prefix(&path).is_some_and(|rest| rest.is_empty() || rest.starts_with('.')))
}
