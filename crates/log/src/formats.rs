//! The features of each data format, for tests that fail if the format changes without a new version number.

use std::fs;
use std::path::Path;

use chronik_base::DATA_FORMAT_VERSION;

/// The failure message of those tests.
pub(crate) const HOW: &str =
    "a change that older versions cannot read requires a new data format: see CONTRIBUTING.md";

/// Returns the features of one category in all formats so far, in the order of `fixtures/format-*/brought.txt`.
pub(crate) fn brought(sort: &str) -> Vec<String> {
    let fixtures = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../fixtures");
    let lists = (1..=DATA_FORMAT_VERSION).map(|format| {
        let path = fixtures.join(format!("format-{format}/brought.txt"));
        fs::read_to_string(&path).unwrap_or_else(|error| panic!("{}: {error}; {HOW}", path.display()))
    });
    let lists: Vec<String> = lists.collect();
    let lines = lists.iter().flat_map(|list| list.lines());
    lines.filter_map(|line| Some(line.strip_prefix(sort)?.strip_prefix(": ")?.to_owned())).collect()
}
