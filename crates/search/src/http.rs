//! The HTTP routes of search.

use std::sync::Arc;

use chronik_http::axum::extract::State;
use chronik_http::axum::response::Response;
use chronik_http::{ApiError, Base64Record, Json, Operation, Path, Query, Requester, Routes, stream_json};
use serde::Deserialize;

use crate::bad_request::bad;
use crate::es;
use crate::gather::Search;
use crate::model::{KeyResponse, RecordsResponse, SearchRequest, SearchResponse, Sort};
use crate::shard::ReadStart;
use crate::time;

/// The maximum body size of a search.
const BODY_BYTES_MAX: usize = 256 << 10;
/// The default and maximum number of records in one response.
const RECORDS: u32 = 100;
const RECORDS_MAX: u32 = 10_000;

/// The parameters of a search in a URL.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct SearchQuery {
    #[serde(default)]
    q: String,
    since: Option<String>,
    until: Option<String>,
    #[serde(default)]
    partitions: String,
    from_offset: Option<u64>,
    to_offset: Option<u64>,
    #[serde(default)]
    sort: Sort,
    limit: Option<u32>,
    cursor: Option<String>,
    #[serde(default)]
    highlight: bool,
    #[serde(default)]
    base64: bool,
    histogram: Option<String>,
    #[serde(default)]
    terms: String,
    terms_limit: Option<u32>,
}

/// The parameters of a request for records.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct RecordsQuery {
    offset: Option<u64>,
    timestamp: Option<String>,
    limit: Option<u32>,
    #[serde(default)]
    base64: bool,
}

/// The parameters of a request for a key. Others are ignored.
#[derive(Deserialize)]
struct KeyQuery {
    #[serde(default)]
    base64: bool,
}

/// Returns the routes.
pub fn routes(search: Arc<Search>) -> Routes {
    let topic = "The topic name";
    let off = "Search is disabled for the topic or the node (search.enabled)";
    let routes = Routes::new("search", "Searches and reads the records of topics")
        .add(
            Operation::get("/v1/search/{topic}", "search", "Searches a topic")
                .path::<String>("topic", topic)
                .reads("topic")
                .query::<String>("q", "The query; by default, every record matches")
                .query::<String>(
                    "since",
                    "The earliest record time: a timestamp, or a relative time such as now-15m",
                )
                .query::<String>("until", "The latest record time")
                .query::<String>("partitions", "The partitions to search, comma-separated")
                .query::<u64>("from_offset", "The lowest offset (inclusive)")
                .query::<u64>("to_offset", "The end offset (exclusive)")
                .query::<Sort>("sort", "The sort order")
                .query::<u32>("limit", "The maximum number of hits, up to 1000 (default 20)")
                .query::<String>("cursor", "The `next` cursor of the previous response")
                .query::<bool>("highlight", "Highlight the matches in the values")
                .query::<bool>("base64", Base64Record::ABOUT)
                .query::<String>("histogram", "Count records by time, in intervals such as 1m")
                .query::<String>("terms", "Count records by the values of these comma-separated fields")
                .query::<u32>("terms_limit", "The number of values per field, up to 1000 (default 10)")
                .responds::<SearchResponse>("The search results")
                .refuses(404, "The topic does not exist")
                .refuses(409, off),
            get,
        )
        .add(
            Operation::post("/v1/search/{topic}", "search_with_body", "Searches a topic")
                .path::<String>("topic", topic)
                .reads("topic")
                .body::<SearchRequest>("The search request")
                .body_limit(BODY_BYTES_MAX)
                .responds::<SearchResponse>("The search results")
                .refuses(404, "The topic does not exist")
                .refuses(409, off),
            post,
        )
        .add(
            Operation::get(
                "/v1/topics/{topic}/partitions/{partition}/records",
                "read_records",
                "Reads records of a partition, starting at an offset or a timestamp",
            )
            .path::<String>("topic", topic)
            .reads("topic")
            .path::<u32>("partition", "The partition")
            .query::<u64>("offset", "The first offset; defaults to the log start offset")
            .query::<String>(
                "timestamp",
                "Start at the first record at or after this time, instead of an offset",
            )
            .query::<u32>("limit", "The maximum number of records, up to 10000 (default 100)")
            .query::<bool>("base64", Base64Record::ABOUT)
            .responds::<RecordsResponse>("The records")
            .refuses(404, "The topic, partition or offset does not exist"),
            records,
        )
        .add(
            Operation::get(
                "/v1/topics/{topic}/keys/{key}",
                "latest_of_key",
                "Reads the latest record of a key",
            )
            .path::<String>("topic", topic)
            .reads("topic")
            .path::<String>("key", "The key, as text")
            .query::<bool>("base64", Base64Record::ABOUT)
            .responds::<KeyResponse>("The record")
            .refuses(404, "The topic does not exist, or no record has the key")
            .refuses(409, off),
            key,
        );
    es::add(routes).with_state(search)
}

async fn get(
    State(search): State<Arc<Search>>,
    Path(topic): Path<String>,
    caller: Requester,
    Query(query): Query<SearchQuery>,
) -> Result<Response, ApiError> {
    let mut partitions = Vec::new();
    for part in query.partitions.split(',').map(str::trim).filter(|part| !part.is_empty()) {
        let number = part.parse();
        partitions.push(number.map_err(|_| {
            bad("bad_partition", format!("invalid entry {part:?} in partitions: expected numbers"))
        })?);
    }
    let names = query.terms.split(',').map(str::trim).filter(|name| !name.is_empty());
    let request = SearchRequest {
        q: query.q,
        since: query.since,
        until: query.until,
        partitions,
        from_offset: query.from_offset,
        to_offset: query.to_offset,
        sort: query.sort,
        limit: query.limit,
        cursor: query.cursor,
        highlight: query.highlight,
        base64: query.base64,
        histogram: query.histogram,
        terms: names.map(str::to_owned).collect(),
        terms_limit: query.terms_limit,
    };
    post(State(search), Path(topic), caller, Json(request)).await
}

async fn post(
    State(search): State<Arc<Search>>,
    Path(topic): Path<String>,
    Requester { memory, .. }: Requester,
    Json(request): Json<SearchRequest>,
) -> Result<Response, ApiError> {
    Ok(stream_json(search.charging(&memory).search(&topic, request).await?, &memory))
}

async fn records(
    State(search): State<Arc<Search>>,
    caller: Requester,
    Path((topic, partition)): Path<(String, u32)>,
    Query(query): Query<RecordsQuery>,
) -> Result<Response, ApiError> {
    let from = match (query.offset, &query.timestamp) {
        (Some(_), Some(_)) => {
            return Err(bad("bad_start", "offset and timestamp are mutually exclusive: omit one of them"));
        }
        (Some(offset), None) => ReadStart::Offset(i64::try_from(offset).unwrap_or(i64::MAX)),
        (None, Some(text)) => {
            let time = time::parse(text, crate::time::now_ms());
            let time = time.ok_or_else(|| {
                bad("bad_time", format!("invalid timestamp {text:?}: expected {}", time::EXPECTED))
            })?;
            ReadStart::Time(time.start_ms)
        }
        (None, None) => ReadStart::Start,
    };
    let limit = query.limit.unwrap_or(RECORDS);
    if limit == 0 || limit > RECORDS_MAX {
        return Err(bad("bad_limit", format!("invalid limit {limit}: expected 1 to {RECORDS_MAX}")));
    }
    let limit = usize::try_from(limit).unwrap_or(usize::MAX);
    let read = search
        .charging(&caller.memory)
        .records(&topic, partition, from, limit, caller.rights.read_bytes_max(), query.base64)
        .await?;
    let index = i32::try_from(partition).unwrap_or(i32::MAX);
    search.host.count_read(&caller, &topic, index, read.payload_bytes, read.records.len() as u64);
    Ok(stream_json(read, &caller.memory))
}

async fn key(
    State(search): State<Arc<Search>>,
    Path((topic, key)): Path<(String, String)>,
    Query(query): Query<KeyQuery>,
    Requester { memory, .. }: Requester,
) -> Result<Response, ApiError> {
    Ok(stream_json(search.charging(&memory).latest(&topic, &key, query.base64).await?, &memory))
}
