//! The Markdown tables of `cargo xtask bench --replay`.

use super::results::Plan;
use super::warmup::NOT_STEADY;
use serde_json::Value;

const RATE: &str = "/megabytes_per_second";
const WIRE_RATE: &str = "/wire_megabytes_per_second";
const BUFFERED_RATE: &str = "/buffered_megabytes_per_second";
const DIRECT_RATE: &str = "/direct_megabytes_per_second";
const CPU: &str = "/server/cpu_ms_per_megabyte";
const WRITES: &str = "/server/written_bytes_per_byte_received";
const P99: &str = "/latency/p99_ms";
const CLIENT_CORES: &str = "/client_cores_busy";
const MISSING: &str = "–";

/// Everything that one invocation measured.
pub struct ReplayTable {
    pub plan: Plan,
    pub rounds: u32,
    /// The result of `chronik-bench disk-rate` before each Produce row.
    pub disk_rates: Vec<Value>,
    pub rows: Vec<Measured>,
}

/// A finished row.
pub struct Measured {
    pub title: String,
    pub is_fetch: bool,
    /// The same servers in every row. Chronik is the first.
    pub sides: Vec<SideRuns>,
}

/// The results of `chronik-bench replay` for one row and server.
pub struct SideRuns {
    pub side: &'static str,
    /// False if the warm-up runs never agreed.
    pub is_steady: bool,
    pub runs: Vec<Value>,
}

impl SideRuns {
    fn title(&self) -> &'static str {
        match self.side {
            "kafka" => "Kafka",
            "previous" => "previous build",
            _ => "Chronik",
        }
    }

    fn median(&self, pointer: &str) -> Option<f64> {
        median(figures(&self.runs, pointer))
    }

    fn mark(&self) -> &'static str {
        if self.is_steady { "" } else { " †" }
    }
}

impl ReplayTable {
    /// Returns the method, a table of Chronik's ratios, and a table of all figures.
    pub fn markdown(&self) -> String {
        let mut method = format!(
            "JSON events of 250 bytes, 6 partitions, one connection, 16 requests in flight, `acks=all`. Chronik \
             fsyncs, and Kafka does not. The broker has one core and the client another. MB are counted before \
             compression. Figures are medians of {} alternating rounds of {} s, each after a warm-up of {} s, with \
             the minimum and maximum in parentheses.",
            self.rounds, self.plan.seconds, self.plan.warmup_seconds
        );
        if !self.disk_rates.is_empty() {
            let [best, buffered, direct] =
                [RATE, BUFFERED_RATE, DIRECT_RATE].map(|rate| spread(figures(&self.disk_rates, rate), 0));
            method += &format!(" The disk's own rate was {best} MB/s: {buffered} buffered, {direct} direct.");
        }
        let mut blocks = vec![method, self.ratios(), self.details()];
        if self.rows.iter().flat_map(|row| &row.sides).any(|side| !side.is_steady) {
            blocks.push(format!("† Kafka had not warmed up: {NOT_STEADY}."));
        }
        blocks.join("\n\n")
    }

    fn ratios(&self) -> String {
        let mut header = vec!["load".to_owned(), "MB/s".to_owned(), "CPU ms/MB".to_owned()];
        for other in self.rows.iter().take(1).flat_map(|row| row.sides.iter().skip(1)) {
            header.extend(["rate", "CPU"].map(|figure| format!("{figure} ÷ {}", other.title())));
        }
        header.push("rate on the wire ÷ disk".to_owned());
        let disk = median(figures(&self.disk_rates, RATE));
        let lines = self.rows.iter().filter_map(|row| {
            let (ours, others) = row.sides.split_first()?;
            let mut cells =
                vec![row.title.clone(), number(ours.median(RATE), 0), number(ours.median(CPU), 2)];
            for other in others {
                let cell = |figure| ratio(ours.median(figure), other.median(figure)) + other.mark();
                cells.extend([cell(RATE), cell(CPU)]);
            }
            cells.push(ratio(ours.median(WIRE_RATE), disk.filter(|_| !row.is_fetch)));
            Some(cells)
        });
        table(&header, 1, lines)
    }

    fn details(&self) -> String {
        let header =
            ["load", "server", "MB/s", "CPU ms/MB", "p99 ms", "bytes written ÷ received", "client cores"];
        let sides = self.rows.iter().flat_map(|row| row.sides.iter().map(move |side| (row, side)));
        let lines = sides.map(|(row, side)| {
            vec![
                row.title.clone(),
                side.title().to_owned() + side.mark(),
                spread(figures(&side.runs, RATE), 0),
                spread(figures(&side.runs, CPU), 2),
                number(side.median(P99), 1),
                number(side.median(WRITES), 2),
                number(side.median(CLIENT_CORES), 2),
            ]
        });
        table(&header.map(str::to_owned), 2, lines)
    }
}

/// Formats a table whose first `labels` columns are text.
fn table(header: &[String], labels: usize, lines: impl Iterator<Item = Vec<String>>) -> String {
    let line = |cells: &[String]| format!("| {} |", cells.join(" | "));
    let rule = format!("|{}{}", "---|".repeat(labels), "---:|".repeat(header.len() - labels));
    [line(header), rule].into_iter().chain(lines.map(|cells| line(&cells))).collect::<Vec<_>>().join("\n")
}

/// Returns the number at a JSON pointer in each result that has one.
pub fn figures(results: &[Value], pointer: &str) -> Vec<f64> {
    results.iter().filter_map(|result| result.pointer(pointer)?.as_f64()).collect()
}

/// Returns the median, or `None` if there are no figures.
pub fn median(mut figures: Vec<f64>) -> Option<f64> {
    figures.sort_by(f64::total_cmp);
    let (lower, upper) = (figures.len().checked_sub(1)? / 2, figures.len() / 2);
    Some(figures.get(lower)?.midpoint(*figures.get(upper)?))
}

/// Formats a figure that may be missing.
pub fn number(figure: Option<f64>, decimals: usize) -> String {
    figure.map_or(MISSING.to_owned(), |figure| format!("{figure:.decimals$}"))
}

fn ratio(ours: Option<f64>, theirs: Option<f64>) -> String {
    number(ours.zip(theirs).map(|(ours, theirs)| ours / theirs).filter(|ratio| ratio.is_finite()), 2)
}

/// Formats the median, with the minimum and maximum if there are several figures.
pub fn spread(figures: Vec<f64>, decimals: usize) -> String {
    let [min, max] = [f64::min, f64::max].map(|pick| number(figures.iter().copied().reduce(pick), decimals));
    let range = if figures.len() > 1 { format!(" ({min}–{max})") } else { String::new() };
    number(median(figures), decimals) + &range
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn ratios_compare_medians_and_a_cold_kafka_is_marked() {
        let side = |side, is_steady, rates: [f64; 3], cpu: f64| {
            let run = |rate: f64| {
                let server = json!({"cpu_ms_per_megabyte": cpu});
                json!({"megabytes_per_second": rate, "wire_megabytes_per_second": rate / 2.0, "server": server})
            };
            SideRuns { side, is_steady, runs: rates.map(run).into() }
        };
        let sides =
            vec![side("chronik", true, [900.0, 100.0, 300.0], 1.0), side("kafka", false, [200.0; 3], 4.0)];
        let table = ReplayTable {
            plan: Plan { seconds: 2, warmup_seconds: 1.0, quick: false, keep_awake: false },
            rounds: 3,
            disk_rates: [200, 400].map(|rate| json!({"megabytes_per_second": rate})).into(),
            rows: vec![Measured { title: "lz4".to_owned(), is_fetch: false, sides }],
        };
        let markdown = table.markdown();
        for expected in [
            "was 300 (200–400) MB/s",
            "| load | MB/s | CPU ms/MB | rate ÷ Kafka | CPU ÷ Kafka | rate on the wire ÷ disk |",
            "| lz4 | 300 | 1.00 | 1.50 † | 0.25 † | 0.50 |",
            "| lz4 | Chronik | 300 (100–900) |",
            "| lz4 | Kafka † |",
            NOT_STEADY,
        ] {
            assert!(markdown.contains(expected), "{expected} is not in {markdown}");
        }
    }
}
