//! Checks that consume-transform-produce workloads processed each input record exactly once.

use super::history::{History, Record};
use std::collections::BTreeMap;

/// Returns the output for an input record: its partition, offset and value.
pub fn processed(partition: i32, offset: i64, value: &str) -> String {
    format!("{partition} {offset} {value}")
}

/// Reports the input records that were not processed exactly once.
pub fn compare(input: &History, output: &History) -> Vec<String> {
    let mut found = BTreeMap::<&str, Vec<(i32, i64)>>::new();
    for (partition, record) in output.records() {
        found.entry(&record.value).or_default().push((partition, record.offset));
    }
    let mut findings = Vec::new();
    for (partition, Record { offset, value, .. }) in input.records() {
        let places = found.remove(&*processed(partition, *offset, value)).unwrap_or_default();
        if places.len() != 1 {
            findings.push(format!(
                "the record at offset {offset} of partition {partition} was processed {} times: {places:?}",
                places.len()
            ));
        }
    }
    findings
        .extend(found.iter().map(|(value, places)| format!("{value:?} at {places:?} has no matching input")));
    findings
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_input_counts_once() {
        let mut input = History::default();
        input.give(3, 5, "1", "a");
        input.give(3, 9, "1", "a");
        let count_findings = |outputs: &[&str]| {
            let mut output = History::default();
            (0..).zip(outputs).for_each(|(offset, value)| {
                output.give(0, offset, "1", value);
            });
            compare(&input, &output).len()
        };
        assert_eq!(count_findings(&["3 9 a", "3 5 a"]), 0);
        assert_eq!(count_findings(&["3 5 a"]), 1, "skipped");
        assert_eq!(count_findings(&["3 5 a", "3 9 a", "3 5 a"]), 1, "duplicated");
        assert_eq!(count_findings(&["3 5 a", "3 9 a", "3 7 a"]), 1, "the output of an aborted input");
    }
}
