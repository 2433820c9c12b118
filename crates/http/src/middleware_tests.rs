//! Tests the middleware with dedicated routes.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use axum::body::{Body, to_bytes};
use axum::extract::Request;
use axum::middleware::from_fn_with_state;
use schemars::JsonSchema;
use serde::Deserialize;
use tower_service::Service;

use super::*;

#[derive(Deserialize, JsonSchema)]
struct Numbered {
    #[allow(dead_code, reason = "it is only read from JSON")]
    number: u32,
}

fn routes() -> Routes {
    Routes::new("test", "For tests")
        .add(Operation::get("/panics", "panics", "Panics"), async || -> &'static str {
            panic!("as it should")
        })
        .add(Operation::get("/waits", "waits", "Waits").time_limit(Duration::from_millis(10)), async || {
            std::future::pending::<&'static str>().await
        })
        .add(
            Operation::post("/small", "small", "Takes little").body::<Numbered>("A number").body_limit(32),
            async |_: Json<Numbered>| "taken",
        )
        .add(Operation::post("/writes", "writes", "Writes").writes(), async || "written")
        .add(
            Operation::post("/data/{made}", "data", "Writes data")
                .path::<u8>("made", "The side effect to record")
                .writes_data()
                .recorded_by_cluster(),
            async |Path(made): Path<u8>| {
                let mut response = StatusCode::NOT_FOUND.into_response();
                if made > 0 {
                    response.extensions_mut().insert(AuditDetail::SideEffect(made.to_string()));
                }
                response
            },
        )
        .add(
            Operation::post("/numbers", "numbers", "Numbers its errors")
                .body::<Numbered>("A number")
                .numbers_errors(),
            async |Json(Numbered { number }): Json<Numbered>| {
                ApiError::new(StatusCode::NOT_FOUND, &number.to_string(), "none").hint("make one")
            },
        )
        .add(
            Operation::get("/at/{place}", "at", "A place").path::<u16>("place", "Which"),
            async |Path(place): Path<u16>| place.to_string(),
        )
}

fn router_of(options: HttpOptions) -> Router {
    let options = Arc::new(options);
    let mut router = Router::new();
    for route in routes().routes {
        let path = route.operation.path;
        let rule = Arc::new(OperationPolicy { operation: route.operation, options: options.clone() });
        let limit = DefaultBodyLimit::max(rule.body_bytes_max());
        router =
            router.route(path, route.handler.layer(limit).layer(from_fn_with_state(rule, middleware::serve)));
    }
    router.fallback(not_found).layer(from_fn_with_state(options, middleware::enter))
}

async fn send(options: HttpOptions, request: Request) -> (u16, String, axum::http::HeaderMap) {
    let response = router_of(options).call(request).await.unwrap();
    let (parts, body) = response.into_parts();
    let body = to_bytes(body, 1 << 20).await.unwrap();
    (parts.status.as_u16(), String::from_utf8(body.to_vec()).unwrap(), parts.headers)
}

/// Collects audit events.
#[derive(Default)]
struct Memory(Mutex<Vec<(&'static str, u16)>>);

impl Recorder for Memory {
    fn record(&self, changed: HttpAuditEvent) {
        self.0.lock().unwrap().push((changed.path, changed.status.as_u16()));
    }
}

#[tokio::test]
async fn state_changes_are_audited_whether_served_or_rejected() {
    let memory = Arc::new(Memory::default());
    for writes in [Writes::On, Writes::Off] {
        let options = HttpOptions { recorder: Some(memory.clone()), writes, ..HttpOptions::default() };
        for (method, path) in [("POST", "/writes"), ("GET", "/at/1")] {
            send(options.clone(), request(method, path, &[], "")).await;
        }
    }
    assert_eq!(*memory.0.lock().unwrap(), [("/writes", 200), ("/writes", 403)]);
}

#[tokio::test]
async fn side_effects_are_audited_even_if_the_request_fails() {
    let memory = Arc::new(Memory::default());
    let options =
        HttpOptions { recorder: Some(memory.clone()), writes: Writes::On, ..HttpOptions::default() };
    for path in ["/data/0", "/data/1"] {
        assert_eq!(send(options.clone(), request("POST", path, &[], "")).await.0, 404);
    }
    assert_eq!(*memory.0.lock().unwrap(), [("/data/{made}", 200)]);
}

#[tokio::test]
async fn errors_may_have_numbers() {
    let json: &[(&str, &str)] = &[("content-type", "application/json")];
    for (headers, body, code) in [(json, r#"{"number":40401}"#, 40_401), (json, "{", 400), (&[], "", 415)] {
        let (status, body, _) =
            send(HttpOptions::default(), request("POST", "/numbers", headers, body)).await;
        let error: NumberedError = serde_json::from_str(&body).unwrap();
        assert_eq!(
            (error.error_code, status),
            (code, if code > 1_000 { 404 } else { code as u16 }),
            "{error:?}"
        );
    }
}

fn request(method: &str, path: &str, headers: &[(&str, &str)], body: &str) -> Request {
    let mut request = Request::builder().method(method).uri(path);
    for (name, value) in headers {
        request = request.header(*name, *value);
    }
    request.body(Body::from(body.to_owned())).unwrap()
}

async fn code(options: HttpOptions, request: Request) -> (u16, String) {
    let (status, body, _) = send(options, request).await;
    let error: Option<ErrorBody> = serde_json::from_str(&body).ok();
    (status, error.map_or(body, |error| error.code))
}

#[tokio::test]
async fn failures_have_one_shape() {
    let (spaces, long) = (" ".repeat(33), format!("/at/7?{}", "x".repeat(URL_BYTES_MAX)));
    let call = async |method, path, headers, body| {
        let (status, code) = code(HttpOptions::default(), request(method, path, headers, body)).await;
        (status, code)
    };
    let json: &[(&str, &str)] = &[("content-type", "application/json")];
    let is = |status: u16, code: &str| (status, code.to_owned());
    assert_eq!(call("GET", "/panics", &[], "").await, is(500, "failed"));
    assert_eq!(call("GET", "/waits", &[], "").await, is(503, "timed_out"));
    assert_eq!(call("GET", "/nothing", &[], "").await, is(404, "not_found"));
    assert_eq!(call("GET", "/at/7", &[], "").await, is(200, "7"));
    assert_eq!(call("GET", "/at/70000", &[], "").await, is(400, "bad_path"));
    assert_eq!(call("POST", "/small", json, r#"{"number":1}"#).await, is(200, "taken"));
    assert_eq!(call("POST", "/small", json, r#"{"number":-1}"#).await, is(400, "bad_body"));
    assert_eq!(call("POST", "/small", json, "{").await, is(400, "bad_body"));
    assert_eq!(call("POST", "/small", &[], r#"{"number":1}"#).await, is(415, "not_json"));
    assert_eq!(call("POST", "/small", json, &spaces).await, is(413, "body_too_large"));
    assert_eq!(call("GET", &long, &[], "").await, is(414, "url_too_long"));
}

#[tokio::test]
async fn unknown_hosts_and_origins_are_rejected() {
    let options = || HttpOptions {
        hosts: Hosts::new(["node".to_owned()]),
        origins: Origins::new(["https://friend.example".to_owned()]),
        writes: Writes::On,
        ..HttpOptions::default()
    };
    let call = async |method, headers: &[(&str, &str)]| {
        code(options(), request(method, if method == "GET" { "/at/7" } else { "/writes" }, headers, "")).await
    };
    assert_eq!(call("GET", &[("host", "node:9092")]).await.0, 200);
    assert_eq!(call("GET", &[("host", "evil.example")]).await, (421, "unknown_host".to_owned()));
    assert_eq!(call("GET", &[("host", "node"), ("host", "node")]).await, (400, "bad_host".to_owned()));
    let evil = ("origin", "https://evil.example");
    assert_eq!(call("POST", &[("host", "node"), evil]).await, (403, "origin_refused".to_owned()));
    assert_eq!(call("POST", &[("host", "node"), ("origin", "null")]).await.0, 403);
    assert_eq!(call("POST", &[("host", "node:1"), ("origin", "http://node:1")]).await.0, 200);
    assert_eq!(call("POST", &[("origin", "https://friend.example")]).await.0, 200);
    let (status, _, headers) = send(options(), request("GET", "/at/7", &[evil], "")).await;
    assert_eq!((status, headers.get("access-control-allow-origin")), (200, None));
    let friend = [("origin", "https://friend.example"), ("access-control-request-method", "POST")];
    let (status, _, headers) = send(options(), request("OPTIONS", "/writes", &friend, "")).await;
    assert_eq!(
        (status, headers["access-control-allow-origin"].to_str().unwrap()),
        (204, "https://friend.example")
    );
    let allows = |name: &str, what: &str| headers[name].to_str().unwrap().contains(what);
    assert!(allows("access-control-allow-methods", "PATCH"), "{headers:?}");
    assert!(allows("access-control-allow-headers", "authorization"), "{headers:?}");
}

#[tokio::test]
async fn http_writes_is_enforced_centrally() {
    let call = async |writes, is_local: Option<bool>| {
        let mut request = request("POST", "/writes", &[], "");
        if let Some(is_local) = is_local {
            let peer = std::net::SocketAddr::from(([127, 0, 0, 1], 1));
            request.extensions_mut().insert(HttpPeer { peer, is_local, is_over_tls: false, certified: None });
        }
        code(HttpOptions { writes, ..HttpOptions::default() }, request).await.0
    };
    assert_eq!(call(Writes::Local, Some(true)).await, 200);
    assert_eq!(call(Writes::Local, Some(false)).await, 403);
    assert_eq!(call(Writes::Local, None).await, 403);
    assert_eq!(call(Writes::Off, Some(true)).await, 403);
    assert_eq!(call(Writes::On, Some(false)).await, 200);
}

#[test]
fn the_document_describes_all_routes() {
    let routes = routes();
    let document = document::render(&[routes.as_tag()]);
    let small = &document["paths"]["/small"]["post"];
    assert_eq!(
        small["requestBody"]["content"]["application/json"]["schema"]["$ref"],
        "#/components/schemas/Numbered"
    );
    assert_eq!(
        small["responses"]["413"]["content"]["application/json"]["schema"]["$ref"],
        "#/components/schemas/ErrorBody"
    );
    assert_eq!(small["requestBody"]["required"], true);
    let place = &document["paths"]["/at/{place}"]["get"]["parameters"][0];
    assert_eq!((&place["in"], &place["required"]), (&"path".into(), &true.into()));
    assert_eq!((&place["schema"]["minimum"], &place["schema"]["maximum"]), (&0.into(), &65_535.into()));
    let number = &document["components"]["schemas"]["Numbered"]["properties"]["number"];
    assert_eq!(number["maximum"], u32::MAX);
    // Every reference resolves.
    let text = document.to_string();
    for name in text.split("#/components/schemas/").skip(1).filter_map(|rest| rest.split('"').next()) {
        assert!(document["components"]["schemas"].get(name).is_some(), "{name}");
    }
}
