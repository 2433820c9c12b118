//! Cost limits for a request.

use std::fmt::Write;
use std::time::Duration;

use crate::target::{Cost, TICK};

/// The multiples of the large size that each case is sent at.
const SCALES: [usize; 3] = [1, 10, 100];

/// From one scale to the next, linear CPU time grows 10 times and quadratic CPU time 100 times.
const GROWTH_MAX: u32 = 30;
/// CPU time that any request may take, even one that is rejected.
const CPU_FLOOR: Duration = Duration::from_millis(300);
/// More for the smallest request of a case, which also pays for what earlier cases have stored.
const CPU_FIRST: Duration = Duration::from_secs(1);
/// Memory that any request may take, in bytes.
const MEMORY_FLOOR: usize = 16 << 20;
/// Memory and response bytes for each byte of the request, and for each element in it.
const BYTES_PER_BYTE: usize = 16;
const BYTES_PER_ELEMENT: usize = 1024;
/// Background work of the node counts as well, so only a case that fails this often is a finding.
const ATTEMPTS: usize = 3;

/// The length of an array at `scale`.
pub fn elements(scale: usize) -> usize {
    let longest = std::env::var("BOUNDS_ELEMENTS").map_or(10_000, |text| text.parse().unwrap());
    longest * scale / 100
}

/// Returns the limit that a request of `elements` exceeds, given the cost of one a tenth as large.
fn problem(cost: &Cost, elements: usize, smaller: Option<&Cost>) -> Option<&'static str> {
    let linear = BYTES_PER_BYTE * cost.request_bytes + BYTES_PER_ELEMENT * elements;
    let cpu_max = match smaller {
        Some(smaller) if cost.response_bytes.is_some() => (smaller.cpu + TICK) * GROWTH_MAX,
        Some(_) => Duration::ZERO,
        None => CPU_FIRST,
    };
    if cost.cpu > cpu_max + CPU_FLOOR {
        Some("too much CPU time")
    } else if cost.memory > MEMORY_FLOOR + linear {
        Some("too much memory")
    } else if cost.response_bytes.unwrap_or(0) > (1 << 20) + linear {
        Some("too large a response")
    } else {
        None
    }
}

/// Collects the cases that cost too much, so that one run reports all of them.
#[derive(Default)]
pub struct Judge {
    cases: usize,
    findings: Vec<String>,
}

impl Judge {
    /// Runs a case at every scale. `send` gets the scale, and returns the cost with the number of elements.
    pub fn growth(&mut self, name: &str, send: impl FnMut(usize) -> (Cost, usize)) {
        self.run(name, &SCALES, send);
    }

    /// Runs a case whose request must be rejected, or be cheap.
    pub fn cheap(&mut self, name: &str, mut send: impl FnMut() -> Cost) {
        self.run(name, &[1], |_| (send(), 0));
    }

    fn run(&mut self, name: &str, scales: &[usize], mut send: impl FnMut(usize) -> (Cost, usize)) {
        self.cases += 1;
        if std::env::var("BOUNDS_ONLY").is_ok_and(|only| !name.contains(&only)) {
            return;
        }
        // Before the requests, so that the last line names the case that ended the node.
        print!("{name}:");
        let mut finding = None;
        for _ in 0..ATTEMPTS {
            let (mut figures, mut smaller) = (String::new(), None);
            // Stops at the first problem: the next scale could take minutes.
            let found = scales.iter().find_map(|&scale| {
                let (cost, elements) = send(scale);
                let response = cost.response_bytes.map_or("closed".to_owned(), |bytes| format!("{bytes} B"));
                let (request, cpu, memory) = (cost.request_bytes, cost.cpu.as_millis(), cost.memory >> 10);
                write!(figures, " [{request} B -> {response}, {cpu} ms, {memory} KiB]").unwrap();
                problem(&cost, elements, smaller.replace(cost).as_ref())
            });
            println!("{figures}");
            finding = found.map(|problem| format!("{name}: {problem}:{figures}"));
            if finding.is_none() {
                break;
            }
        }
        self.findings.extend(finding);
    }

    /// Fails if there are findings, or if the table that the cases come from was not understood.
    pub fn finish(self, cases_at_least: usize) {
        assert!(self.findings.is_empty(), "of {} cases:\n{}", self.cases, self.findings.join("\n"));
        assert!(self.cases >= cases_at_least, "only {} cases", self.cases);
    }
}

#[test]
fn superlinear_costs_are_findings() {
    let cost = |cpu_ms, memory| Cost {
        request_bytes: 100_000,
        response_bytes: Some(100_000),
        cpu: Duration::from_millis(cpu_ms),
        memory,
    };
    let judged = |cost: Cost, smaller: Cost| problem(&cost, 10_000, Some(&smaller));
    assert_eq!(judged(cost(1_000, 10 << 20), cost(100, 0)), None);
    assert_eq!(judged(cost(1_000, 0), cost(10, 0)), Some("too much CPU time"));
    assert_eq!(
        judged(Cost { response_bytes: None, ..cost(1_000, 0) }, cost(100, 0)),
        Some("too much CPU time")
    );
    assert_eq!(judged(cost(0, 40 << 20), cost(0, 0)), Some("too much memory"));
    let large = Cost { response_bytes: Some(20 << 20), ..cost(0, 0) };
    assert_eq!(judged(large, cost(0, 0)), Some("too large a response"));
}
