//! Pagination and sorting of long lists.

use maud::{Html, html};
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
    pub(crate) fn links(&self, query: &str, all: usize) -> Html {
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

/// The order of a list, from the query parameter `sort`: a column name, with a leading `-` for descending order.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(transparent)]
pub(crate) struct Sort(String);

impl Sort {
    /// Returns the column, which is empty by default.
    pub(crate) fn column(&self) -> &str {
        self.0.strip_prefix('-').unwrap_or(&self.0)
    }

    /// Sorts rows by their value in the column. Equal rows keep their order.
    pub(crate) fn apply<T, K: Ord>(&self, rows: &mut [T], key: impl Fn(&T) -> K) {
        if self.0.starts_with('-') {
            rows.sort_by_cached_key(|row| std::cmp::Reverse(key(row)));
        } else {
            rows.sort_by_cached_key(key);
        }
    }

    /// Returns the part of a URL's query that keeps this order, with a trailing `&`.
    pub(crate) fn query(&self) -> String {
        if self.0.is_empty() {
            return String::new();
        }
        format!("sort={}&", form_urlencoded::byte_serialize(self.0.as_bytes()).collect::<String>())
    }

    /// Renders a hidden field that keeps this order in a filter form.
    pub(crate) fn field(&self) -> Html {
        html! { @if !self.0.is_empty() { input type="hidden" name="sort" value=(self.0); } }
    }

    /// Renders a column heading that sorts by it; numbers are sorted in descending order first. `query` is the rest of
    /// the URL's query, with a trailing `&`.
    pub(crate) fn heading(&self, query: &str, column: &str, label: &str, is_number: bool) -> Html {
        let is_descending = (self.column() == column).then(|| self.0.starts_with('-'));
        let sign = if is_descending.map_or(is_number, |is_descending| !is_descending) { "-" } else { "" };
        let order = is_descending.map(|is_descending| if is_descending { "descending" } else { "ascending" });
        html! {
            th.number[is_number] scope="col" aria-sort=[order] { a.sort href={ "?" (query) "sort=" (sign) (column) } { (label) } }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_second_click_reverses_the_order() {
        let heading =
            |sort: &str| Sort(sort.to_owned()).heading("find=a&", "size", "Size", true).into_string();
        assert!(heading("").contains("?find=a&amp;sort=-size") && !heading("").contains("aria-sort"));
        assert!(heading("-size").contains("sort=size") && heading("-size").contains("descending"));
        let mut rows = [(1, 'a'), (2, 'b'), (1, 'c')];
        Sort("-size".to_owned()).apply(&mut rows, |row| row.0);
        assert_eq!(rows, [(2, 'b'), (1, 'a'), (1, 'c')]);
    }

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
