//! The HTTP routes of cluster links. The middleware authorizes them, and audits the changes.

mod redaction;

use std::sync::Arc;
use std::time::Duration;

use chronik_broker::{Broker, LinkError, LinkErrorKind, Links};
use chronik_http::axum::Extension;
use chronik_http::axum::extract::State;
use chronik_http::axum::http::{Method, StatusCode};
use chronik_http::{ApiError, AuditDetail, Json, Operation, Path, Query, Routes};
use chronik_status::{
    CUTOVER_TIMEOUT_MAX_MS, CutoverRequest, CutoverResponse, LinkChanges, LinkCreateRequest, LinkDeletion,
    LinkDescription, LinkList, LinkPlan, LinkRecopyRequest, LinkStatus, LinkStatusRequest,
};
use serde::Deserialize;

/// Room for the largest properties and patterns that a link can store.
const BODY_BYTES_MAX: usize = 2 << 20;
/// The timeout of the requests that wait for the source.
const SOURCE_TIME_LIMIT: Duration = Duration::from_secs(180);
const CUTOVER_TIME_LIMIT: Duration = Duration::from_millis(CUTOVER_TIMEOUT_MAX_MS + 60_000);

const LINK_PATH: &str = "/v1/links/{link}";

type SharedLinks = State<Arc<Links>>;

/// The outcome of a change. A failed one is described too, because it may have taken effect.
pub(crate) type Audited<T> = (Extension<AuditDetail>, Result<Json<T>, ApiError>);

/// Rejects any query, so that a guessed `?dry_run=true` changes nothing.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct NoQuery {}

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct LinkStatusQuery {
    topics: String,
    partitions: bool,
}

pub(crate) fn routes(broker: &Broker) -> Routes {
    let routes = Routes::new("links", "Cluster links")
        .add(
            Operation::get("/v1/links", "list_links", "Lists the links").responds::<LinkList>("All links"),
            list,
        )
        .add(
            of_link(Method::GET, LINK_PATH, "link_status", "Returns the status of a link")
                .query::<String>("topics", "Only these topics or patterns, separated by commas")
                .query::<bool>("partitions", "List each partition")
                .responds::<LinkStatus>("The lag, the source's clients, and whether it is safe to promote"),
            status,
        )
        .add(
            change(Operation::post("/v1/links", "create_link", "Creates a link"))
                .body::<LinkCreateRequest>("The link")
                .responds::<LinkPlan>("What is mirrored, and what does not carry over"),
            create,
        )
        .add(
            change(of_link(Method::PATCH, LINK_PATH, "alter_link", "Alters, pauses or resumes a link"))
                .body::<LinkChanges>("The settings to change")
                .responds::<LinkDescription>("The link afterwards"),
            alter,
        )
        .add(
            change(of_link(Method::DELETE, LINK_PATH, "delete_link", "Deletes a link without mirror topics"))
                .responds::<LinkDeletion>("The remaining links, and the records that only the source has"),
            delete,
        );
    with_actions(routes).with_state(broker.links().clone())
}

fn with_actions(routes: Routes<Arc<Links>>) -> Routes<Arc<Links>> {
    let action = |path, id, summary| change(of_link(Method::POST, path, id, summary));
    let cutover = |path, id, summary| {
        action(path, id, summary)
            .body::<CutoverRequest>("Repeat the request while `done` is false")
            .responds::<CutoverResponse>("Where mirroring ended, and what may be missing")
            .time_limit(CUTOVER_TIME_LIMIT)
    };
    routes
        .add(
            action("/v1/links/{link}/sync", "sync_link", "Syncs a link now")
                .responds::<LinkStatus>("The status afterwards; a failed sync has an `error`"),
            sync,
        )
        .add(
            action(
                "/v1/links/{link}/recopy",
                "recopy_mirrors",
                "Deletes mirror topics and copies them again",
            )
            .body::<LinkRecopyRequest>("The topics")
            .responds::<LinkPlan>("What is copied"),
            recopy,
        )
        .add(
            cutover(
                "/v1/links/{link}/promote",
                "promote_mirrors",
                "Drains mirror topics, and makes them writable",
            ),
            promote,
        )
        .add(
            cutover(
                "/v1/links/{link}/failover",
                "fail_over_mirrors",
                "Makes mirror topics writable without the source",
            ),
            failover,
        )
}

fn of_link(method: Method, path: &'static str, id: &'static str, summary: &'static str) -> Operation {
    Operation::new(method, path, id, summary)
        .path::<String>("link", "The link's name")
        .refuses(404, "The link or a topic does not exist")
}

fn change(operation: Operation) -> Operation {
    operation
        .refuses(409, "The current state does not allow the change, or a promotion was rolled back")
        .refuses(502, "The source is unreachable, or rejects the link")
        .body_limit(BODY_BYTES_MAX)
        .time_limit(SOURCE_TIME_LIMIT)
        .writes()
}

pub(crate) fn api_error(error: LinkError) -> ApiError {
    let (status, code) = match error.kind {
        LinkErrorKind::Invalid => (StatusCode::BAD_REQUEST, "invalid_link_request"),
        LinkErrorKind::NotFound => (StatusCode::NOT_FOUND, "unknown_link_or_topic"),
        LinkErrorKind::Conflict => (StatusCode::CONFLICT, "link_conflict"),
        LinkErrorKind::Source => (StatusCode::BAD_GATEWAY, "source_failed"),
        LinkErrorKind::Unavailable => (StatusCode::SERVICE_UNAVAILABLE, "timed_out"),
    };
    ApiError::new(status, code, error.message)
}

fn audited<T>(what: String, outcome: Result<T, LinkError>) -> Audited<T> {
    (Extension(AuditDetail::This(what)), outcome.map(Json).map_err(api_error))
}

fn dry_run_mark(dry_run: bool) -> &'static str {
    if dry_run { " (dry run)" } else { "" }
}

async fn list(State(links): SharedLinks) -> Json<LinkList> {
    Json(links.list())
}

async fn status(
    State(links): SharedLinks,
    Path(name): Path<String>,
    Query(query): Query<LinkStatusQuery>,
) -> Result<Json<LinkStatus>, ApiError> {
    let topics = query.topics.split(',').map(str::trim).filter(|topic| !topic.is_empty());
    let request =
        LinkStatusRequest { topics: topics.map(str::to_owned).collect(), partitions: query.partitions };
    links.status(&name, request).await.map(Json).map_err(api_error)
}

/// A dry run is audited too: it makes the node connect to an address of the caller's choice.
async fn create(
    State(links): SharedLinks,
    _: Query<NoQuery>,
    body: Result<Json<LinkCreateRequest>, ApiError>,
) -> Result<Audited<LinkPlan>, ApiError> {
    let Json(request) = body.map_err(redaction::body_error)?;
    redaction::check_address(&request.settings)?;
    let settings = redaction::audit_text(&request.settings);
    let what = format!("create link {:.100}{}: {settings}", request.name, dry_run_mark(request.dry_run));
    Ok(audited(what, links.create(request).await))
}

async fn alter(
    State(links): SharedLinks,
    Path(name): Path<String>,
    _: Query<NoQuery>,
    body: Result<Json<LinkChanges>, ApiError>,
) -> Result<Audited<LinkDescription>, ApiError> {
    let Json(changes) = body.map_err(redaction::body_error)?;
    redaction::check_address(&changes)?;
    let what = format!("alter link {name}: {}", redaction::audit_text(&changes));
    Ok(audited(what, links.alter(&name, changes).await))
}

async fn delete(
    State(links): SharedLinks,
    Path(name): Path<String>,
    _: Query<NoQuery>,
) -> Audited<LinkDeletion> {
    audited(format!("delete link {name}"), links.delete(&name).await)
}

async fn sync(State(links): SharedLinks, Path(name): Path<String>, _: Query<NoQuery>) -> Audited<LinkStatus> {
    audited(format!("sync link {name}"), links.sync(&name).await)
}

async fn recopy(
    State(links): SharedLinks,
    Path(name): Path<String>,
    _: Query<NoQuery>,
    Json(request): Json<LinkRecopyRequest>,
) -> Audited<LinkPlan> {
    let mut what =
        format!("recopy link {name}{}: topics={}", dry_run_mark(request.dry_run), request.topics.join(","));
    if let Some(partitions) = &request.partitions {
        what += &format!(", partitions={partitions:?}");
    }
    audited(what, links.recopy(&name, request).await)
}

async fn promote(
    State(links): SharedLinks,
    Path(name): Path<String>,
    _: Query<NoQuery>,
    Json(request): Json<CutoverRequest>,
) -> Audited<CutoverResponse> {
    let flag = if request.allow_active_groups { "allow_active_groups=true, " } else { "" };
    let forced = if request.allow_active_producers { "allow_active_producers=true, " } else { "" };
    let what = format!("promote link {name}: {flag}{forced}topics={}", request.topics.join(","));
    audited(what, links.promote(&name, request).await)
}

async fn failover(
    State(links): SharedLinks,
    Path(name): Path<String>,
    _: Query<NoQuery>,
    Json(request): Json<CutoverRequest>,
) -> Audited<CutoverResponse> {
    let what = format!("fail over link {name}: topics={}", request.topics.join(","));
    audited(what, links.failover(&name, request).await)
}
