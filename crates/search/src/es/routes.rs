//! The Elasticsearch API routes, under `/v1/es`.

use std::sync::Arc;

use bytes::Bytes;
use chronik_http::axum::Json as PlainJson;
use chronik_http::axum::extract::{RawQuery, State};
use chronik_http::axum::http::{HeaderName, StatusCode};
use chronik_http::axum::response::{IntoResponse, Response};
use chronik_http::{ApiError, IndexSelector, Operation, Path, Requester, Routes, stream_json};
use schemars::JsonSchema;
use serde::Serialize;
use serde_json::{Map, Value, json};
use tokio::task::JoinSet;

use super::indices::names;
use super::name_pattern::NAMES_MAX;
use super::object::{object, parameters};
use super::rejection::EsRejection;
use super::response::response_bytes;
use crate::gather::Search;

/// Clients check this header before they continue.
const PRODUCT: (HeaderName, &str) = (HeaderName::from_static("x-elastic-product"), "Elasticsearch");
/// The Elasticsearch version reported to clients. A subset of it is supported.
const VERSION: &str = "8.15.0";
/// The maximum body size.
const BODY_BYTES_MAX: usize = 1 << 20;
/// The maximum number of searches in one `_msearch`.
const SEARCHES_MAX: usize = 32;
/// The number of those searches that run concurrently, so that they do not queue ahead of other requests.
const SEARCHES_AT_ONCE: usize = 2;

const INDEX: &str = "Comma-separated topic names or patterns such as logs-*; _all for every searchable topic";
const REFUSED: &str = "An error in Elasticsearch's format, with its cause and location";

/// A JSON object in Elasticsearch's format.
#[derive(Serialize, JsonSchema)]
#[serde(transparent)]
struct EsObject(Map<String, Value>);

/// Declares the error responses that all topic operations share.
fn shaped(operation: Operation) -> Operation {
    operation
        .reads_all()
        .body_limit(BODY_BYTES_MAX)
        .refuses_as::<EsObject>(400, REFUSED)
        .refuses_as::<EsObject>(404, "The topic does not exist")
        .refuses_as::<EsObject>(409, "Search is disabled for the topic or the node")
        .refuses_as::<EsObject>(429, "A limit was exceeded; the error names it")
        .refuses_as::<EsObject>(503, "The index is not ready")
}

fn of_index(operation: Operation) -> Operation {
    shaped(operation.path::<String>("index", INDEX)).reads_indices("index")
}

/// Declares the most common search parameters. See `docs/reference/http.md` for the others.
fn search(operation: Operation) -> Operation {
    with_query(operation)
        .query::<u32>("size", "The maximum number of hits (default 10)")
        .query::<u32>("from", "The number of hits to skip")
        .query::<String>("sort", "The sort order, such as @timestamp:desc")
        .responds::<EsObject>("The search results, in Elasticsearch's format")
}

fn with_query(operation: Operation) -> Operation {
    operation
        .query::<String>("q", "A query in Lucene syntax")
        .query::<String>("df", "The default field of the query")
        .query::<String>("default_operator", "OR or AND")
}

fn with_body(operation: Operation) -> Operation {
    operation
        .body_as::<EsObject>("application/json", "A search in Elasticsearch's query DSL")
        .body_is_optional()
}

/// Adds the routes.
pub(crate) fn add(routes: Routes<Arc<Search>>) -> Routes<Arc<Search>> {
    let about = "Searches topics with the Elasticsearch API";
    let about_count = "Counts matching records with the Elasticsearch API";
    let about_fields = "Gets the field capabilities of topics";
    let about_several = "Runs several searches, each a header line and a body line";
    let lines = |operation: Operation| {
        shaped(operation)
            .reads_topics_in_body()
            .body_as::<EsObject>("application/x-ndjson", "Newline-delimited JSON")
            .responds::<EsObject>("The results of each search")
    };
    let info_about = "Gets the cluster information that Elasticsearch clients check";
    let count = |operation| with_query(operation).responds::<EsObject>("The number of matching records");
    let fields = |operation: Operation| {
        operation
            .query::<String>("fields", "Comma-separated field names or patterns")
            .responds::<EsObject>("The fields, each with its types")
    };
    let routes = routes
        .add(
            Operation::get("/v1/es", "es_info", info_about)
                .public()
                .responds::<EsObject>("The name and the version"),
            info,
        )
        .add(
            Operation::get("/v1/es/", "es_info_at_root", info_about)
                .public()
                .responds::<EsObject>("The name and the version"),
            info,
        )
        .add(
            shaped(Operation::get(
                "/v1/es/_cluster/health",
                "es_health",
                "Gets the health of the searchable topics",
            ))
            .sees_cluster()
            .query::<String>(
                "wait_for_status",
                "Wait until the status is at least this good: green, yellow or red",
            )
            .query::<String>("timeout", "How long to wait for the status")
            .responds::<EsObject>("The health status")
            .refuses_as::<EsObject>(408, "The requested status was not reached before the timeout"),
            health,
        );
    let routes = routes
        .add(search(shaped(Operation::get("/v1/es/_search", "es_get_search_all", about))), search_all)
        .add(search(with_body(shaped(Operation::post("/v1/es/_search", "es_search_all", about)))), search_all)
        .add(search(of_index(Operation::get("/v1/es/{index}/_search", "es_get_search", about))), search_index)
        .add(
            search(with_body(of_index(Operation::post("/v1/es/{index}/_search", "es_search", about)))),
            search_index,
        )
        .add(count(shaped(Operation::get("/v1/es/_count", "es_get_count_all", about_count))), count_all)
        .add(
            count(with_body(shaped(Operation::post("/v1/es/_count", "es_count_all", about_count)))),
            count_all,
        )
        .add(
            count(of_index(Operation::get("/v1/es/{index}/_count", "es_get_count", about_count))),
            count_index,
        )
        .add(
            count(with_body(of_index(Operation::post("/v1/es/{index}/_count", "es_count", about_count)))),
            count_index,
        );
    let by_get = |operation: Operation| {
        shaped(operation).reads_topics_in_body().responds::<EsObject>("The results of each search")
    };
    routes
        .add(by_get(Operation::get("/v1/es/_msearch", "es_get_msearch", about_several)), several)
        .add(
            by_get(Operation::get("/v1/es/{index}/_msearch", "es_get_msearch_index", about_several))
                .path::<String>("index", INDEX),
            several_of_index,
        )
        .add(lines(Operation::post("/v1/es/_msearch", "es_msearch", about_several)), several)
        .add(
            lines(Operation::post("/v1/es/{index}/_msearch", "es_msearch_index", about_several))
                .path::<String>("index", INDEX),
            several_of_index,
        )
        .add(
            of_index(Operation::get("/v1/es/{index}/_mapping", "es_mapping", "Lists the known fields"))
                .responds::<EsObject>("The fields and their types"),
            mapping,
        )
        .add(
            fields(shaped(Operation::get("/v1/es/_field_caps", "es_get_field_caps_all", about_fields))),
            field_caps_all,
        )
        .add(
            fields(with_body(shaped(Operation::post(
                "/v1/es/_field_caps",
                "es_field_caps_all",
                about_fields,
            )))),
            field_caps_all,
        )
        .add(
            fields(of_index(Operation::get("/v1/es/{index}/_field_caps", "es_get_field_caps", about_fields))),
            field_caps,
        )
        .add(
            fields(with_body(of_index(Operation::post(
                "/v1/es/{index}/_field_caps",
                "es_field_caps",
                about_fields,
            )))),
            field_caps,
        )
}

async fn info() -> Response {
    ok(json!({
        "name": "chronik",
        "cluster_name": "chronik",
        "version": {"number": VERSION, "build_flavor": "default", "lucene_version": "9.11.1",
                    "minimum_wire_compatibility_version": "7.17.0", "minimum_index_compatibility_version": "7.0.0"},
        "tagline": "You Know, for Search",
    }))
}

async fn health(State(search): State<Arc<Search>>, RawQuery(query): RawQuery) -> Response {
    let health = async { search.es_health(&url(query)?).await };
    match health.await {
        Ok((200, health)) => ok(health),
        Ok((status, health)) => with_status(status, health),
        Err(rejection) => respond(Err(rejection)),
    }
}

async fn search_all(state: State<Arc<Search>>, caller: Requester, query: RawQuery, body: Bytes) -> Response {
    search_index(state, caller, Path(String::new()), query, body).await
}

async fn search_index(
    State(search): State<Arc<Search>>,
    caller: Requester,
    Path(index): Path<String>,
    RawQuery(query): RawQuery,
    body: Bytes,
) -> Response {
    let found =
        async { search.charging(&caller.memory).es_search(&index, &read(&body)?, &url(query)?).await };
    respond_with_hits(found.await, &caller)
}

async fn count_all(state: State<Arc<Search>>, query: RawQuery, body: Bytes) -> Response {
    count_index(state, Path(String::new()), query, body).await
}

async fn count_index(
    State(search): State<Arc<Search>>,
    Path(index): Path<String>,
    RawQuery(query): RawQuery,
    body: Bytes,
) -> Response {
    let counted = async { search.es_count(&index, &read(&body)?, &url(query)?).await };
    respond(counted.await)
}

async fn mapping(
    State(search): State<Arc<Search>>,
    Path(index): Path<String>,
    RawQuery(query): RawQuery,
) -> Response {
    let found = async { search.es_mapping(&index, &url(query)?).await };
    respond(found.await)
}

async fn field_caps_all(state: State<Arc<Search>>, query: RawQuery, body: Bytes) -> Response {
    field_caps(state, Path(String::new()), query, body).await
}

async fn field_caps(
    State(search): State<Arc<Search>>,
    Path(index): Path<String>,
    RawQuery(query): RawQuery,
    body: Bytes,
) -> Response {
    let found = async { search.es_field_caps(&index, &read(&body)?, &url(query)?).await };
    respond(found.await)
}

async fn several(state: State<Arc<Search>>, caller: Requester, query: RawQuery, body: Bytes) -> Response {
    several_of_index(state, caller, Path(String::new()), query, body).await
}

async fn several_of_index(
    State(search): State<Arc<Search>>,
    caller: Requester,
    Path(index): Path<String>,
    RawQuery(query): RawQuery,
    body: Bytes,
) -> Response {
    if let Err(denied) = search.authorize_msearch(&caller, &index, &body) {
        return denied.into_response();
    }
    let found = async { search.charging(&caller.memory).es_msearch(&index, &body, &url(query)?).await };
    respond_with_hits(found.await, &caller)
}

impl Search {
    /// Authorizes the topics of each header. Searches with an invalid header, or beyond a limit, are never run.
    fn authorize_msearch(&self, caller: &Requester, index: &str, body: &[u8]) -> Result<(), ApiError> {
        let mut has_pattern = false;
        for header in lines_of(body).into_iter().step_by(2).take(SEARCHES_MAX) {
            let Ok((index, _)) = header_of(header, index, &Map::new()) else { continue };
            for selector in IndexSelector::parse(&index).take(NAMES_MAX) {
                match selector {
                    IndexSelector::Name(name) => caller.authorize_read(name)?,
                    IndexSelector::Pattern(_) => has_pattern = true,
                    IndexSelector::Exclusion(_) => {}
                }
            }
        }
        let all = if has_pattern { self.host.topics() } else { Vec::new() };
        caller.authorize_read_all(all.iter().map(|topic| topic.name.as_str()))
    }

    /// Handles `_msearch`: pairs of lines, with the responses in the same order.
    pub(crate) async fn es_msearch(
        self: &Arc<Self>,
        index: &str,
        body: &[u8],
        parameters: &Value,
    ) -> Result<Value, EsRejection> {
        let began = std::time::Instant::now();
        // Common parameters apply to each search.
        let mut common = parameters.as_object().cloned().unwrap_or_default();
        common.remove("max_concurrent_searches");
        let lines = lines_of(body);
        if lines.is_empty() || !lines.len().is_multiple_of(2) || lines.len() > 2 * SEARCHES_MAX {
            return Err(EsRejection::of_argument(format!(
                "found {} lines: expected up to {SEARCHES_MAX} pairs of a header and a body",
                lines.len()
            )));
        }
        let mut responses = vec![Value::Null; lines.len() / 2];
        let (mut waiting, mut running) = (lines.as_chunks::<2>().0.iter().enumerate(), JoinSet::new());
        let (mut bytes, bytes_max) = (0, self.options.max_response_bytes);
        loop {
            for (position, [header, body]) in waiting.by_ref().take(SEARCHES_AT_ONCE - running.len()) {
                let searched = match bytes < bytes_max {
                    true => header_of(header, index, &common).and_then(|header| Ok((header, read(body)?))),
                    false => Err(EsRejection::of_limit(format!(
                        "the earlier responses of this _msearch exceed {bytes_max} bytes \
                         (search.response.max.bytes): send this search separately"
                    ))),
                };
                let search = self.clone();
                running.spawn(chronik_tasks::panics::contained_task(async move {
                    let found = match searched {
                        Ok(((index, parameters), body)) => search.es_search(&index, &body, &parameters).await,
                        Err(rejection) => Err(rejection),
                    };
                    (position, found)
                }));
            }
            let Some(done) = running.join_next().await else { break };
            let Ok((position, found)) = done else { continue };
            let Some(response) = responses.get_mut(position) else { continue };
            *response = match found {
                Ok(mut found) => {
                    bytes += response_bytes(&found);
                    if let Some(entries) = found.as_object_mut() {
                        entries.insert("status".to_owned(), json!(200));
                    }
                    found
                }
                Err(rejection) => rejected(&rejection),
            };
        }
        let failed = EsRejection {
            status: 500,
            kind: "exception",
            reason: "the search terminated unexpectedly".to_owned(),
            index: None,
        };
        for response in responses.iter_mut().filter(|response| response.is_null()) {
            *response = rejected(&failed);
        }
        let took = u64::try_from(began.elapsed().as_millis()).unwrap_or(u64::MAX);
        Ok(Value::from_iter([("took", Value::from(took)), ("responses", Value::Array(responses))]))
    }
}

/// Parses a header line into its index and, from the other entries, the search parameters.
fn header_of(line: &[u8], index: &str, common: &Map<String, Value>) -> Result<(String, Value), EsRejection> {
    let header = read(line)?;
    let mut parameters = common.clone();
    let index = object(&header, "header", |header| {
        let named = header.take("index").or_else(|| header.take("indices")).map(names);
        // These are validated like URL parameters.
        for name in header.names() {
            if let Some(value) = header.take_any(name) {
                parameters.insert(name.to_owned(), value.clone());
            }
        }
        Ok(named.unwrap_or_else(|| index.to_owned()))
    })?;
    Ok((index, Value::Object(parameters)))
}

fn lines_of(body: &[u8]) -> Vec<&[u8]> {
    let mut lines: Vec<&[u8]> = body.split(|byte| *byte == b'\n').collect();
    lines.pop_if(|line| is_blank(line));
    lines
}

fn is_blank(bytes: &[u8]) -> bool {
    bytes.iter().all(u8::is_ascii_whitespace)
}

/// Parses a body. A missing body counts as an empty object.
fn read(body: &[u8]) -> Result<Value, EsRejection> {
    if is_blank(body) {
        return Ok(json!({}));
    }
    serde_json::from_slice(body).map_err(|error| EsRejection {
        status: 400,
        kind: "parsing_exception",
        reason: format!("the body is not valid JSON: {error}"),
        index: None,
    })
}

fn url(query: Option<String>) -> Result<Value, EsRejection> {
    Ok(parameters(&query.unwrap_or_default())?)
}

fn respond(found: Result<Value, EsRejection>) -> Response {
    match found {
        Ok(found) => ok(found),
        Err(rejection) => with_status(rejection.status, rejected(&rejection)),
    }
}

fn respond_with_hits(found: Result<Value, EsRejection>, caller: &Requester) -> Response {
    match found {
        Ok(found) => ([PRODUCT], stream_json(found, &caller.memory)).into_response(),
        rejected => respond(rejected),
    }
}

fn with_status(status: u16, body: Value) -> Response {
    let status = StatusCode::from_u16(status).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
    (status, [PRODUCT], PlainJson(body)).into_response()
}

fn rejected(rejection: &EsRejection) -> Value {
    let mut cause = json!({"type": rejection.kind, "reason": rejection.reason});
    if let (Some(index), Some(entries)) = (&rejection.index, cause.as_object_mut()) {
        entries.insert("index".to_owned(), json!(index));
    }
    let mut error = cause.clone();
    if let Some(entries) = error.as_object_mut() {
        entries.insert("root_cause".to_owned(), json!([cause]));
    }
    json!({"error": error, "status": rejection.status})
}

fn ok(found: Value) -> Response {
    ([PRODUCT], PlainJson(found)).into_response()
}
