//! `chronik search`: searches the records of an indexed topic.

use std::collections::{BTreeMap, BTreeSet};
use std::io::Write;
use std::process::ExitCode;
use std::time::{Duration, Instant};

use anyhow::bail;
use chronik_base::{topic_name, units};
use chronik_client::timestamp;
use chronik_client::{HttpError, post_json};
use clap::{Args, ValueEnum};
use serde::Deserialize;
use serde_json::value::RawValue;
use serde_json::{Map, Value, json};

use crate::connect::{self, ConnectArgs};
use crate::{arg_parsers, names, output};

const EXAMPLES: &str = "The topic needs search.enabled=true (`chronik topic create --search`, or `chronik topic alter TOPIC --set search.enabled=true`).
The newest records come first; with --follow, existing records come in order, then new records as they are indexed.

Queries:
  level:error AND user.id:42        fields of JSON values
  \"connection reset\"                a phrase, anywhere in the value
  latency:>250  code:[500 TO 599]   ranges
  key:order-*  headers.trace:abc    the key, a header; a prefix
  *Timeout*                         text within words, found by a scan
  nmae~                             a fuzzy match
  NOT level:debug  (a OR b) c       boolean operators; all terms must match

Examples:
  chronik search logs 'level:error AND user.id:42' --since 1h
  chronik search logs 'level:error' --follow
  chronik search logs --histogram 1m --since 1h -n 0
  chronik search logs 'level:error' --terms service,host -n 0 --json";

/// Records per request.
const PAGE: u64 = 500;
/// The code of the problem that the response size limit causes.
const TOO_LARGE: &str = "response_too_large";
/// Earlier releases send no codes, and name one of these settings in that problem.
const RESPONSE_BYTES_SETTING: [&str; 2] = ["search.response.max.bytes", "search.answer.max.bytes"];
/// The polling interval for new records.
const FOLLOW_EVERY: Duration = Duration::from_millis(250);

/// Arguments of `chronik search`.
#[derive(Args)]
#[command(after_help = EXAMPLES)]
pub struct SearchArgs {
    /// The topic
    #[arg(value_parser = topic_name)]
    topic: String,
    /// The query; without one, every record matches
    #[arg(default_value = "")]
    query: String,
    #[command(flatten)]
    cluster: ConnectArgs,
    /// Only records at or after this time: a duration such as 15m, 7d, 6mo or 1y (ago), a time, or a date
    #[arg(long, value_name = "TIME", value_parser = time)]
    since: Option<String>,
    /// Only records up to this time
    #[arg(long, value_name = "TIME", value_parser = time)]
    until: Option<String>,
    /// The sort order
    #[arg(long, value_enum, default_value_t = Order::Newest, conflicts_with = "follow")]
    sort: Order,
    /// Maximum number of records [default: 20, or unlimited with --follow]
    #[arg(long, short = 'n', value_name = "N", value_parser = arg_parsers::number::<u64>)]
    max: Option<u64>,
    /// Keep printing new records as they are indexed
    #[arg(long, short, conflicts_with_all = ["histogram", "terms"])]
    follow: bool,
    /// Only this partition
    #[arg(long, short, value_name = "N", value_parser = arg_parsers::number::<u32>)]
    partition: Option<u32>,
    /// Print each record's position and key before its value
    #[arg(long)]
    keys: bool,
    /// Count records by time, in intervals such as 1m
    #[arg(long, value_name = "STEP", value_parser = step)]
    histogram: Option<String>,
    /// Count records by the values of these fields
    #[arg(long, value_name = "FIELD[,...]", value_delimiter = ',')]
    terms: Vec<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Order {
    Newest,
    Oldest,
    Score,
}

/// Runs the command.
pub fn run(args: &SearchArgs) -> ExitCode {
    connect::run(async {
        let mut problems = BTreeSet::new();
        if args.follow {
            follow(args, &mut problems).await?
        } else {
            search(args, &mut problems).await?
        }
        // Each problem was printed as an error, and means that the results may be incomplete.
        Ok(if problems.is_empty() { ExitCode::SUCCESS } else { ExitCode::FAILURE })
    })
}

/// Builds the search request body.
fn request(args: &SearchArgs) -> Map<String, Value> {
    let mut request = Map::new();
    let mut put = |name: &str, value: Value| {
        request.insert(name.to_owned(), value);
    };
    put("q", json!(args.query));
    for (name, time) in [("since", &args.since), ("until", &args.until)] {
        if let Some(time) = time {
            put(name, json!(time));
        }
    }
    if let Some(partition) = args.partition {
        put("partitions", json!([partition]));
    }
    request
}

/// Converts a time for the server: `1h` becomes one hour ago. A date is kept, and stands for the whole day.
fn time(text: &str) -> Result<String, String> {
    // The server reads what starts with `now`, and there `M` is a month.
    if !text.starts_with("now") {
        arg_parsers::warn_of_minutes(text);
    }
    let is_calendar_span = |unit| text.strip_suffix(unit).is_some_and(|count| count.parse::<u16>().is_ok());
    if ["mo", "y"].into_iter().any(is_calendar_span) {
        return Ok(format!("now-{}", text.replace("mo", "M")));
    }
    let is_date = text.len() == 10 && !text.contains(|c: char| !c.is_ascii_digit() && c != '-');
    let moment = timestamp::parse(text);
    match units::duration(text).filter(|_| text.ends_with(char::is_alphabetic)) {
        Some(ago) => Ok(format!("now-{}ms", ago.as_millis())),
        None if text.starts_with("now") || is_date && moment.is_ok() => Ok(text.to_owned()),
        None => moment.map(|millis| millis.to_string()),
    }
}

/// Converts a histogram interval to the server's format.
fn step(text: &str) -> Result<String, String> {
    arg_parsers::warn_of_minutes(text);
    let (digits, unit) = text.split_at(text.find(|c: char| !c.is_ascii_digit()).unwrap_or(text.len()));
    let is_read = !digits.is_empty() && ["ms", "s", "m", "h", "d", "w"].contains(&unit);
    match units::duration(text).filter(|step| step.as_millis() > 0) {
        Some(_) if is_read => Ok(text.to_owned()),
        Some(step) => Ok(format!("{}ms", step.as_millis())),
        None => Err("expected a duration such as 30s, 1m or 1h".to_owned()),
    }
}

/// A search response.
#[derive(Deserialize)]
struct SearchPage {
    /// Kept as text, and printed as they came.
    #[serde(default)]
    hits: Vec<Box<RawValue>>,
    #[serde(flatten)]
    rest: Map<String, Value>,
}

/// Sends the request to the first server that responds.
async fn send_search(args: &SearchArgs, request: &Map<String, Value>) -> anyhow::Result<SearchPage> {
    let path = format!("/v1/search/{}", args.topic);
    let security = args.cluster.security()?;
    let mut problem = None;
    for server in args.cluster.servers()? {
        match post_json::<SearchPage>(&security, &server, &path, request, args.cluster.timeout()).await {
            Ok(response) => return Ok(response),
            Err(HttpError::NotFound { .. } | HttpError::Refused { status: 404, .. }) => {
                // A misspelled topic name is the most likely cause.
                if let Ok(client) = args.cluster.connect().await {
                    names::topic(&client, &args.topic, false).await?;
                }
                bail!("search is not available for topic {} at {server}: is it a Chronik node?", args.topic)
            }
            Err(error @ (HttpError::Refused { .. } | HttpError::Authentication { .. })) => {
                return Err(error.into());
            }
            Err(error) => problem = Some(error),
        }
    }
    match problem {
        Some(problem) => Err(problem.into()),
        None => bail!("no bootstrap server specified"),
    }
}

/// Sends a follow-up request. A restarting node is soon back, so this retries until the timeout has passed since the
/// last response.
async fn send_with_retry(
    args: &SearchArgs,
    request: &Map<String, Value>,
    last_response_at: &mut Option<Instant>,
) -> anyhow::Result<SearchPage> {
    loop {
        let response = send_search(args, request).await;
        let has_time = last_response_at.is_some_and(|at| at.elapsed() < args.cluster.timeout());
        if has_time && response.as_ref().is_err_and(is_unreachable) {
            tokio::time::sleep(FOLLOW_EVERY).await;
            continue;
        }
        *last_response_at = Some(Instant::now());
        return response;
    }
}

/// Returns whether no node was reachable, or a node disconnected before responding or is not ready yet.
fn is_unreachable(error: &anyhow::Error) -> bool {
    use HttpError::{NotHttp, Refused, Unreachable, Unreadable};
    matches!(
        error.downcast_ref::<HttpError>(),
        Some(Unreachable { .. } | NotHttp { .. } | Unreadable { .. } | Refused { status: 503, .. })
    )
}

async fn search(args: &SearchArgs, reported: &mut BTreeSet<String>) -> anyhow::Result<()> {
    let mut request = request(args);
    let sort = match args.sort {
        Order::Newest => "newest",
        Order::Oldest => "oldest",
        Order::Score => "score",
    };
    request.insert("sort".to_owned(), json!(sort));
    if let Some(step) = &args.histogram {
        request.insert("histogram".to_owned(), json!(step));
    }
    if !args.terms.is_empty() {
        request.insert("terms".to_owned(), json!(args.terms));
    }
    let mut left = args.max.unwrap_or(20);
    let mut is_first = true;
    loop {
        request.insert("limit".to_owned(), json!(left.min(PAGE)));
        let response = send_search(args, &request).await?;
        print_problems(&response, reported);
        let shown = show(args, &response)?;
        if is_first {
            show_counts(args, &response);
            if let Some(query) = response.rest.get("suggestion").and_then(Value::as_str) {
                let quoted = query.replace('\'', r"'\''");
                output::note(&format!(
                    "No record has these whole words. To scan for text within words, search for '{quoted}'"
                ));
            }
            // Aggregate only once; later pages contain only records.
            request.remove("histogram");
            request.remove("terms");
            is_first = false;
        }
        left = left.saturating_sub(shown.unwrap_or(left));
        match response.rest.get("next") {
            Some(next) if !next.is_null() && left > 0 => {
                request.insert("cursor".to_owned(), next.clone());
            }
            _ => return Ok(()),
        }
    }
}

/// Searches each partition from its previous position up to the end of its index.
async fn follow(args: &SearchArgs, reported: &mut BTreeSet<String>) -> anyhow::Result<()> {
    let mut left = args.max.unwrap_or(u64::MAX);
    let mut positions: BTreeMap<u64, i64> = BTreeMap::new();
    let mut last_response_at = None;
    while left > 0 {
        let mut look = request(args);
        look.insert("limit".to_owned(), json!(0));
        look.insert("q".to_owned(), json!(""));
        let response = send_with_retry(args, &look, &mut last_response_at).await?;
        print_problems(&response, reported);
        let mut came = false;
        for index in response.rest.get("index").and_then(Value::as_array).into_iter().flatten() {
            let number = |name: &str| index.get(name).and_then(Value::as_i64).unwrap_or(0);
            let partition = u64::try_from(number("partition")).unwrap_or(0);
            let (from, to) = (positions.get(&partition).copied().unwrap_or(0), number("indexed_to"));
            if to <= from {
                continue;
            }
            came = true;
            let mut one = request(args);
            one.insert("partitions".to_owned(), json!([partition]));
            one.insert("from_offset".to_owned(), json!(from));
            one.insert("to_offset".to_owned(), json!(to));
            one.insert("sort".to_owned(), json!("oldest"));
            let is_searched = loop {
                one.insert("limit".to_owned(), json!(left.min(PAGE)));
                let response = send_with_retry(args, &one, &mut last_response_at).await?;
                print_problems(&response, reported);
                let Some(shown) = show(args, &response)? else { return Ok(()) };
                left = left.saturating_sub(shown);
                match response.rest.get("next") {
                    Some(next) if !next.is_null() && left > 0 => {
                        one.insert("cursor".to_owned(), next.clone());
                    }
                    _ => {
                        break response
                            .rest
                            .get("index")
                            .and_then(Value::as_array)
                            .is_some_and(|all| !all.is_empty());
                    }
                }
            };
            // If no partition could be searched, the next round starts at the same position.
            if is_searched {
                positions.insert(partition, to);
            } else {
                tokio::time::sleep(FOLLOW_EVERY).await;
            }
        }
        if !came {
            tokio::time::sleep(FOLLOW_EVERY).await;
        }
    }
    Ok(())
}

/// Prints each problem once. A size-limited response is not a problem if the next one continues it.
fn print_problems(response: &SearchPage, reported: &mut BTreeSet<String>) {
    let goes_on = response.rest.get("next").is_some_and(|next| !next.is_null());
    let codes = response.rest.get("problem_codes");
    for (index, problem) in
        response.rest.get("problems").and_then(Value::as_array).into_iter().flatten().enumerate()
    {
        let problem = problem.as_str().unwrap_or_default();
        let is_too_large = match codes.and_then(|codes| codes.get(index)) {
            Some(code) => code == TOO_LARGE,
            None => RESPONSE_BYTES_SETTING.iter().any(|name| problem.contains(name)),
        };
        if !(goes_on && is_too_large) && reported.insert(problem.to_owned()) {
            output::error(problem);
        }
    }
}

/// Prints hits. Returns their number, or `None` if the output is no longer read.
fn show(args: &SearchArgs, response: &SearchPage) -> std::io::Result<Option<u64>> {
    let mut out = std::io::stdout().lock();
    let mut shown = 0;
    for hit in &response.hits {
        shown += 1;
        let written = match args.cluster.json {
            true => writeln!(out, "{hit}"),
            false => writeln!(out, "{}", line(args.keys, hit)),
        };
        match written {
            Err(error) if error.kind() == std::io::ErrorKind::BrokenPipe => return Ok(None),
            other => other?,
        }
    }
    out.flush()?;
    Ok(Some(shown))
}

fn line(with_keys: bool, hit: &RawValue) -> String {
    let fields: BTreeMap<String, Box<RawValue>> = serde_json::from_str(hit.get()).unwrap_or_default();
    let text = |name: &str| match fields.get(name).map_or("null", |field| field.get()) {
        "null" => String::new(),
        other => serde_json::from_str(other).unwrap_or_else(|_| other.to_owned()),
    };
    if with_keys {
        format!("{}-{}\t{}\t{}", text("partition"), text("offset"), text("key"), text("value"))
    } else {
        text("value")
    }
}

fn show_counts(args: &SearchArgs, response: &SearchPage) {
    let wanted = args.histogram.is_some() || !args.terms.is_empty();
    if !wanted {
        return;
    }
    if args.cluster.json {
        let part = |name: &str| response.rest.get(name).cloned().unwrap_or(Value::Null);
        let counts = json!({
            "count": part("count"), "histogram": part("histogram"), "terms": part("terms"), "partial": part("partial"),
        });
        return output::line(&counts.to_string());
    }
    let text = |value: Option<&Value>| match value {
        Some(Value::String(text)) => text.clone(),
        Some(other) => other.to_string(),
        None => String::new(),
    };
    if let Some(buckets) = response.rest.get("histogram").and_then(Value::as_array) {
        let row = |bucket: &Value| [text(bucket.get("timestamp")), text(bucket.get("count"))];
        output::table(["TIMESTAMP", "RECORDS"], buckets.iter().map(row));
    }
    for (field, terms) in response.rest.get("terms").and_then(Value::as_object).into_iter().flatten() {
        let values = terms.get("values").and_then(Value::as_array).cloned().unwrap_or_default();
        let row = |bucket: &Value| [text(bucket.get("value")), text(bucket.get("count"))];
        let others = terms.get("others").and_then(Value::as_u64).unwrap_or(0);
        let rest = (others > 0).then(|| ["(others)".to_owned(), others.to_string()]);
        output::table([field.as_str(), "RECORDS"], values.iter().map(row).chain(rest));
    }
    output::line(&format!("{} records", text(response.rest.get("count"))));
}

#[cfg(test)]
mod tests {
    use super::{SearchPage, line, step, time};

    #[test]
    fn hits_are_shown_as_they_came() {
        let response = r#"{"count":2,"hits":[{"partition":0,"offset":7,"key":null,"value":{"n":18446744073709551616}},
            {"partition":1,"offset":8,"key":"k","value":"a \"text\""}],"next":null}"#;
        let response: SearchPage = serde_json::from_str(response).unwrap();
        let lines: Vec<String> = response.hits.iter().map(|hit| line(true, hit)).collect();
        assert_eq!(lines, ["0-7\t\t{\"n\":18446744073709551616}", "1-8\tk\ta \"text\""]);
        assert_eq!((response.rest["count"].as_u64(), response.rest["next"].is_null()), (Some(2), true));
    }

    #[test]
    fn times_are_given_as_the_server_reads_them() {
        for (typed, given) in [
            ("1h", "now-3600000ms"),
            ("15 min", "now-900000ms"),
            ("2026-01-01", "2026-01-01"),
            ("1700000000000", "1700000000000"),
            ("6M", "now-360000ms"),
            ("now-6M", "now-6M"),
            ("6mo", "now-6M"),
            ("1y", "now-1y"),
            ("6m", "now-360000ms"),
            ("now-5m", "now-5m"),
            ("1970-01-02 01:00 +01:00", "86400000"),
        ] {
            assert_eq!(time(typed), Ok(given.to_owned()), "{typed}");
        }
        for wrong in ["h", "yesterday", "2026-02-30", "1700000000"] {
            assert!(time(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn steps_take_units() {
        assert_eq!(step("1d"), Ok("1d".to_owned()));
        assert_eq!(step("5 min"), Ok("300000ms".to_owned()));
        assert_eq!(step("1mo"), step("30 days"));
        assert!(step("0s").is_err() && step("often").is_err());
    }
}
