//! Warms up Apache Kafka with a row's own load, because a cold JVM is not representative.

use anyhow::Result;
use serde_json::Value;
use std::time::{Duration, Instant};

/// Two figures agree if the larger exceeds the smaller by at most this share.
const TOLERANCE: f64 = 0.1;
/// The maximum number of runs after the minimum duration.
const RUNS_MAX: u32 = 8;
/// How long each new JVM is under load at least. Two runs can agree long before the JIT compiler is done.
const NEW_JVM: Duration = Duration::from_secs(40);

/// The note for a row whose runs never agreed.
pub const NOT_STEADY: &str = "no two consecutive warm-up runs agreed within 10%";

/// The bounds of a warm-up.
#[derive(Clone, Copy)]
pub struct Warmup {
    minimum: Duration,
    runs_max: u32,
}

impl Warmup {
    /// Returns the bounds for a cluster with this many JVMs that have had no load yet.
    pub fn new(new_jvms: u16, quick: bool) -> Self {
        match quick {
            true => Self { minimum: Duration::ZERO, runs_max: 2 },
            false => Self { minimum: NEW_JVM * new_jvms.into(), runs_max: RUNS_MAX },
        }
    }

    /// Repeats `run` until two consecutive figures agree, and returns whether they did. `run` receives the
    /// number of the run, and returns `None` if it has no figure.
    pub fn until_steady(self, mut run: impl FnMut(u32) -> Result<Option<f64>>) -> Result<bool> {
        let started = Instant::now();
        let (mut previous, mut number, mut counted) = (None, 0, 0);
        while counted < self.runs_max {
            number += 1;
            let figure = run(number)?;
            if started.elapsed() >= self.minimum {
                counted += 1;
                if figure.zip(previous).is_some_and(|(a, b)| agree(a, b)) {
                    return Ok(true);
                }
            }
            previous = figure;
        }
        Ok(false)
    }
}

fn agree(a: f64, b: f64) -> bool {
    a.min(b) > 0.0 && a.max(b) <= a.min(b) * (1.0 + TOLERANCE)
}

/// Returns the figure of a chronik-bench result that shows how warm the server is.
pub fn figure_of_load(result: &Value) -> Option<f64> {
    let pointer = if result.get("saturation").is_some_and(Value::is_object) {
        "/saturation/knee_messages_per_second"
    } else if result.pointer("/streams/0/loop_kind")? == "rate" {
        // A fixed rate agrees with itself even on a cold server.
        "/server_cpu_us_per_message"
    } else {
        "/streams/0/messages_per_second"
    };
    result.pointer(pointer)?.as_f64()
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn a_warm_up_ends_with_two_consecutive_runs_that_agree_or_at_its_bound() {
        let outcome = |figures: &[f64]| {
            let mut runs = 0;
            let is_steady = Warmup::new(0, false).until_steady(|number| {
                runs = number;
                Ok(figures.get(number as usize - 1).copied())
            });
            (is_steady.unwrap(), runs)
        };
        assert_eq!(outcome(&[100.0, 109.0]), (true, 2));
        assert_eq!(outcome(&[100.0, 111.0, 100.0, 92.0]), (true, 4));
        assert_eq!(outcome(&[0.0, 0.0, 5.0]), (false, RUNS_MAX));
    }

    #[test]
    fn a_fixed_rate_is_judged_by_its_cost_and_a_search_by_its_knee() {
        let result = |loop_kind: &str, saturation: Value| {
            let stream = json!({"loop_kind": loop_kind, "messages_per_second": 1});
            json!({"streams": [stream], "server_cpu_us_per_message": 2, "saturation": saturation})
        };
        assert_eq!(figure_of_load(&result("closed", Value::Null)), Some(1.0));
        assert_eq!(figure_of_load(&result("rate", Value::Null)), Some(2.0));
        assert_eq!(figure_of_load(&result("rate", json!({"knee_messages_per_second": 3}))), Some(3.0));
        assert_eq!(figure_of_load(&result("rate", json!({}))), None);
    }
}
