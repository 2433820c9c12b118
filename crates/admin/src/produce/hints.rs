//! Recognizes input that is sent line by line, but looks like another format.

use super::kcat;
use super::record::InputRecord;
use super::table::SEPARATORS;

/// A longer first line is no header.
pub(super) const HEADER_BYTES_MAX: usize = 64 << 10;
const NAME_BYTES_MAX: usize = 60;

/// Returns what the first line looks like, and the format for that.
pub(super) fn of_first_line(line: &[u8]) -> Option<(&'static str, &'static str)> {
    let has_partition = |record: InputRecord| record.partition.is_some();
    match line.trim_ascii() {
        [b'[', rest @ ..] if matches!(rest.trim_ascii_start(), [] | [b'{'] | [b'{', b'"', ..]) => {
            Some(("a JSON array", "json-array"))
        }
        [b's', b'e', b'p', b'=', _] => Some(("the start of a CSV file", "csv")),
        line if !line.starts_with(br#"{"topic":"#) => None,
        line if InputRecord::from_json(line).is_ok_and(has_partition) => {
            Some(("the JSON output of `chronik consume`", "json"))
        }
        line => kcat::parse(line).is_ok_and(has_partition).then_some(("the output of `kcat -J`", "kcat")),
    }
}

/// The same for a table: distinct names, and then as many cells, of which one is no such name.
pub(super) fn of_first_lines(first: &[u8], second: &[u8]) -> Option<(&'static str, &'static str)> {
    let second = second.get(..HEADER_BYTES_MAX).unwrap_or(second);
    let is_table = |separator: &u8| {
        let [mut names, mut cells] = [first, second].map(|line| cells(line, *separator));
        // A data frame's index has no name.
        if names.len() > 2
            && let Some(index) = names.first_mut().filter(|name| name.is_empty())
        {
            index.push(b'_');
        }
        let count = names.len();
        names.sort_unstable();
        names.dedup();
        cells.sort_unstable();
        let has_open_quote = second.iter().filter(|byte| **byte == b'"').count() % 2 == 1;
        count >= 2
            && names.len() == count
            && names.iter().all(|name| is_name(name) && cells.binary_search(name).is_err())
            && (cells.len() == count || has_open_quote)
            && (count > 2 || !cells.iter().all(|cell| is_name(cell)))
    };
    SEPARATORS.into_iter().find(is_table).map(|separator| match separator {
        b'\t' => ("the header of a TSV file", "tsv"),
        _ => ("the header of a CSV file", "csv"),
    })
}

fn cells(line: &[u8], separator: u8) -> Vec<Vec<u8>> {
    let mut reader = csv::ReaderBuilder::new().delimiter(separator).from_reader(line);
    reader.byte_headers().map_or_else(|_| Vec::new(), |row| row.iter().map(<[u8]>::to_vec).collect())
}

fn is_name(cell: &[u8]) -> bool {
    let name = String::from_utf8_lossy(cell);
    cell.len() <= NAME_BYTES_MAX
        && name.starts_with(|c: char| c.is_alphabetic() || c == '_')
        && name.chars().all(|c| c.is_alphanumeric() || "_ -.()/%".contains(c))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_likely_formats_are_suggested() {
        for (first, second, expected) in [
            ("[", "", "json-array"),
            (r#"[{"a":1},"#, "", "json-array"),
            (r#"{"topic":"t","partition":0,"payload":"a"}"#, "", "kcat"),
            (r#"{"topic":"t","partition":0,"value":"a"}"#, "", "json"),
            ("id,\"Full name\"", "1,\"Doe, J\"", "csv"),
            ("a;b;c", "1;\"two", "csv"),
            ("date\ttemp_min", "2026-01-31\t-3", "tsv"),
            ("sep=;", "id;n", "csv"),
            (",a,b", "0,1,2", "csv"),
            ("[INFO] started", "[INFO] ready", ""),
            ("[1,2]", "[3,4]", ""),
            ("hello, world", "1, 2", ""),
            ("alice,10", "bob,20", ""),
            ("red,green", "blue,black", ""),
            ("GET,home,ok", "GET,cart,failed", ""),
        ] {
            let hint =
                of_first_line(first.as_bytes()).or(of_first_lines(first.as_bytes(), second.as_bytes()));
            assert_eq!(hint.map_or("", |(_, format)| format), expected, "{first}");
        }
    }
}
