//! Interprets the figures of a run: failures, which set exit code 1, and warnings about their reliability.

use crate::result::{Integrity, MetricsDelta, ProcessUse, Stream, Verification};
use crate::scenario::ScenarioResult;

/// A client thread above this utilization is a bottleneck.
const BUSY_THREAD: f64 = 0.9;
/// A machine below this idle share is saturated.
const IDLE: f64 = 0.05;
/// Above this share of CPU steal, a virtual machine pauses for milliseconds at a time.
const STOLEN: f64 = 0.005;
/// A sender whose p99 delay exceeds this does not sustain the rate.
const LAG_MS: f64 = 5.0;
/// Above this share of its own ceiling, the generator may be the bottleneck.
const NEAR_CEILING: f64 = 0.8;

/// Returns the message count for per-message CPU time: those produced, or else those consumed.
pub fn messages(streams: &[Stream]) -> u64 {
    let of =
        |kind: &str| streams.iter().filter(|stream| stream.kind == kind).map(|stream| stream.messages).sum();
    match of("produce") {
        0 => of("consume"),
        produced => produced,
    }
}

/// Returns the CPU time of all servers per message, in microseconds.
pub fn cpu_per_message(servers: &[ProcessUse], metrics: &[MetricsDelta], messages: u64) -> Option<f64> {
    let seconds: f64 = if servers.is_empty() {
        let known: Vec<f64> = metrics.iter().filter_map(|delta| delta.cpu_seconds).collect();
        (!known.is_empty()).then(|| known.iter().sum())?
    } else {
        servers.iter().map(|server| server.cpu_seconds).sum()
    };
    (messages > 0).then(|| seconds * 1e6 / messages as f64)
}

/// Returns the failures among the messages that a group received.
pub fn of_integrity(name: &str, found: &Integrity) -> Vec<String> {
    [(found.lost, "lost"), (found.corrupt, "corrupt")]
        .into_iter()
        .filter(|(count, _)| *count > 0)
        .map(|(count, what)| format!("{name}: {} {what}", of_messages(count)))
        .collect()
}

/// Returns the failures among the messages that were read back.
pub fn of_verification(found: &Verification) -> Vec<String> {
    let mut failures = Vec::new();
    if found.lost > 0 {
        failures.push(format!(
            "{} of {} acknowledged messages cannot be read back intact",
            found.lost, found.acknowledged
        ));
    }
    if found.corrupt > 0 {
        failures.push(format!("{} corrupt when read back", of_messages(found.corrupt)));
    }
    failures
}

/// Reports the failed and unsent messages of the loads.
pub fn judge_loads(found: &mut ScenarioResult) {
    for stream in found.streams.iter().filter(|stream| stream.kind == "produce") {
        if stream.whole_run.failed > 0 {
            let reasons: Vec<String> = stream
                .errors
                .iter()
                .map(|(reason, count)| format!("{count} × {reason}{}", hint(reason)))
                .collect();
            found.failures.push(format!(
                "{}: {} failed: {}",
                stream.name,
                of_messages(stream.whole_run.failed),
                reasons.join("; ")
            ));
        }
        if stream.whole_run.acknowledged == 0 {
            found.failures.push(format!("{}: no message was acknowledged", stream.name));
        }
        if stream.counts.unsent > 0 {
            found.warnings.push(format!(
                "{}: {} due but never sent, because the queue stayed full: the broker cannot sustain {:.0} msg/s",
                stream.name,
                were(stream.counts.unsent),
                stream.target_rate.unwrap_or_default()
            ));
        }
        if stream.acks == "0" {
            found.warnings.push(format!(
                "{}: with acks=0 the broker does not respond; counts and latencies end at the write to the socket",
                stream.name
            ));
        }
    }
}

/// Warns if the client or the machine was the bottleneck.
pub fn judge_client(found: &mut ScenarioResult, measured: bool) {
    if !measured {
        found.warnings.push("the run ended in its warm-up: nothing was measured".to_owned());
        return;
    }
    let client = &found.client;
    if let Some(share) = client.busiest_thread.filter(|share| *share >= BUSY_THREAD) {
        found.warnings.push(format!(
            "THE CLIENT WAS THE BOTTLENECK: one of its threads used {:.0} % of a core; try more --clients",
            share * 100.0
        ));
    }
    if let Some(stolen) = found.processor_time.map(|time| time.stolen_share).filter(|share| *share > STOLEN) {
        found.warnings.push(format!(
            "CPU STEAL: the host took {:.1} % of the CPU time, which raises the highest percentiles \
             regardless of the broker",
            stolen * 100.0
        ));
    }
    let busy = found.processor_time.filter(|time| time.idle_share + time.nice_share < IDLE);
    if let Some(idle) = busy.map(|time| time.idle_share) {
        found.warnings.push(format!(
            "the machine was saturated ({:.0} % idle, {:.2} cores used by this tool), which limits the result",
            idle * 100.0,
            client.cores_busy
        ));
    }
    for stream in &found.streams {
        if let Some(lag) = stream.sender_lag_p99_ms.filter(|lag| *lag > LAG_MS) {
            found.warnings.push(format!(
                "{}: the client fell behind its schedule: 1 % of the messages were sent at least \
                 {lag:.1} ms late although the queue had room (included in their latency)",
                stream.name
            ));
        }
    }
}

/// Returns a warning if the result is close to the tool's own ceiling.
pub fn near_ceiling(streams: &[Stream], ceiling: Option<f64>) -> Option<String> {
    let rate: f64 = streams
        .iter()
        .filter(|stream| stream.kind == "produce")
        .map(|stream| stream.messages_per_second)
        .sum();
    let ceiling = ceiling.filter(|ceiling| rate > ceiling * NEAR_CEILING)?;
    Some(format!(
        "{rate:.0} msg/s is {:.0} % of this tool's own ceiling ({ceiling:.0}): the client may be the bottleneck",
        rate / ceiling * 100.0
    ))
}

fn hint(reason: &str) -> &'static str {
    if reason.contains("MessageSizeTooLarge") {
        " (the broker's or topic's max.message.bytes is smaller: --topic-config max.message.bytes=…)"
    } else if reason.contains("NotEnoughReplicas") {
        " (fewer replicas in sync than the topic's min.insync.replicas)"
    } else if reason.contains("MessageTimedOut") {
        " (the broker did not respond in time)"
    } else {
        ""
    }
}

fn of_messages(count: u64) -> String {
    if count == 1 { "1 message".to_owned() } else { format!("{count} messages") }
}

fn were(count: u64) -> String {
    if count == 1 { "1 message was".to_owned() } else { format!("{count} messages were") }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::result::ProcessorTime;

    #[test]
    fn client_saturation_cpu_steal_and_sender_lag_cause_warnings() {
        let mut found = ScenarioResult::default();
        found.client.busiest_thread = Some(0.97);
        found.streams.push(Stream {
            name: "x".to_owned(),
            sender_lag_p99_ms: Some(7.0),
            ..Stream::default()
        });
        found.processor_time = Some(ProcessorTime { idle_share: 0.01, nice_share: 0.0, stolen_share: 0.02 });
        judge_client(&mut found, true);
        let all = found.warnings.join("\n");
        assert_eq!(found.warnings.len(), 4, "{all}");
        assert!(all.contains("CPU STEAL") && all.contains("2.0 %"), "{all}");
        assert!(all.contains("THE CLIENT WAS THE BOTTLENECK") && all.contains("7.0 ms late"), "{all}");
        let time = ProcessorTime { idle_share: 0.0, nice_share: 0.5, stolen_share: 0.001 };
        let mut idle = ScenarioResult { processor_time: Some(time), ..ScenarioResult::default() };
        judge_client(&mut idle, true);
        assert!(idle.warnings.is_empty());
    }

    #[test]
    fn what_failed_is_named_with_its_reason() {
        let mut found = ScenarioResult::default();
        let mut stream =
            Stream { name: "produce".to_owned(), kind: "produce".to_owned(), ..Stream::default() };
        stream.whole_run.failed = 2;
        stream.errors.insert("MessageSizeTooLarge (Broker: Message size too large)".to_owned(), 2);
        found.streams.push(stream);
        judge_loads(&mut found);
        assert!(
            found.failures[0].contains("2 messages failed: 2 × MessageSizeTooLarge"),
            "{:?}",
            found.failures
        );
        assert!(found.failures[0].contains("max.message.bytes"));
        assert!(found.failures[1].contains("no message was acknowledged"));
    }

    #[test]
    fn cpu_is_divided_by_what_was_produced_else_by_what_was_read() {
        let stream = |kind: &str, messages| Stream { kind: kind.to_owned(), messages, ..Stream::default() };
        assert_eq!(messages(&[stream("produce", 5), stream("e2e", 9)]), 5);
        assert_eq!(messages(&[stream("consume", 9)]), 9);
        let server = ProcessUse { cpu_seconds: 2.0, ..ProcessUse::default() };
        assert_eq!(cpu_per_message(&[server], &[], 1_000_000), Some(2.0));
        assert_eq!(cpu_per_message(&[], &[], 5), None);
        let metrics = MetricsDelta { cpu_seconds: Some(1.0), ..MetricsDelta::default() };
        assert_eq!(cpu_per_message(&[], &[metrics], 1_000_000), Some(1.0));
    }

    #[test]
    fn a_result_near_the_generators_ceiling_is_marked() {
        let stream = Stream { kind: "produce".to_owned(), messages_per_second: 90.0, ..Stream::default() };
        assert!(near_ceiling(std::slice::from_ref(&stream), Some(100.0)).is_some());
        assert!(near_ceiling(std::slice::from_ref(&stream), Some(1000.0)).is_none());
        assert!(near_ceiling(&[stream], None).is_none());
    }
}
