//! Pagination.

use maud::{Markup, html};
use serde::Deserialize;

use crate::values::number;

/// Rows per page: few enough for browsers to lay out instantly.
const ROWS: usize = 200;

/// The range of a list that a page shows, from the query.
#[derive(Clone, Copy, Debug, Default, Deserialize)]
pub(crate) struct ListWindow {
    /// The index of the first row.
    #[serde(default)]
    pub(crate) from: usize,
}

impl ListWindow {
    pub(crate) fn of<'a, T>(&self, all: &'a [T]) -> &'a [T] {
        let rest = all.get(self.from..).unwrap_or_default();
        rest.get(..ROWS).unwrap_or(rest)
    }

    /// Renders links to the other pages. `query` is the rest of the URL's query, with a trailing `&`.
    pub(crate) fn links(&self, query: &str, all: usize) -> Markup {
        let to = |from: usize| format!("?{query}from={from}");
        let from = self.from.min(all);
        let end = from.saturating_add(ROWS).min(all);
        html! {
            @if from > 0 || end < all {
                nav.pages aria-label="Pages" {
                    span.hint { (number(from as u64 + 1)) " to " (number(end as u64)) " of " (number(all as u64)) }
                    @if from > 0 { a href=(to(from.saturating_sub(ROWS))) rel="prev" { "Previous" } }
                    @if end < all { a href=(to(end)) rel="next" { "Next" } }
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_row_is_on_one_page() {
        let all: Vec<usize> = (0..450).collect();
        let mut seen = Vec::new();
        for from in [0, 200, 400] {
            seen.extend_from_slice(ListWindow { from }.of(&all));
        }
        assert_eq!(seen, all);
        assert!(
            ListWindow { from: 450 }.of(&all).is_empty()
                && ListWindow { from: usize::MAX }.of(&all).is_empty()
        );
        let links = |from, all| ListWindow { from }.links("find=a&", all).into_string();
        assert_eq!(links(0, 200), "");
        assert!(links(0, 201).contains("1 to 200 of 201") && !links(0, 201).contains("Previous"));
        assert!(
            links(200, 450).contains("?find=a&amp;from=400")
                && links(200, 450).contains("?find=a&amp;from=0")
        );
        assert!(!links(400, 450).contains("Next") && !links(usize::MAX, 450).contains("Next"));
    }
}
