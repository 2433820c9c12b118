//! In-process clients for `apply.file`. Their requests pass the usual handlers, quotas and audit log. ACLs do not
//! apply, because the file is part of the node's configuration, like `super.users`.

use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use chronik_access::Principal;
use chronik_apply::TargetCluster;
use chronik_base::BoxFuture;
use chronik_broker::{AdmittedClient, Broker};
use chronik_client::{AccessApi, Client, ClientOptions, InProcessRoutes, SchemaRegistry};
use chronik_http::axum::body::{Body, to_bytes};
use chronik_http::axum::http::{Method, Request, StatusCode, header};
use chronik_http::{HttpOptions, HttpPeer, NodeStatus, Requester, ResponseMemory, Router, Writes};
use chronik_schema_registry::Registry;
use hyper::service::Service;
use hyper_util::service::TowerToHyperService;

use crate::http_guard::HttpGuard;
use crate::sessions::HttpSessions;

/// The principal in the audit log. No client can have it, because clients are of the type `User`.
const PRINCIPAL: &str = "Node:apply.file";

#[derive(Debug)]
struct OwnRoutes {
    routes: Router,
    requester: Requester,
    caller: HttpPeer,
}

pub(super) fn own_cluster(
    broker: &Arc<Broker>,
    status: Arc<dyn NodeStatus>,
    registry: Arc<Registry>,
) -> TargetCluster {
    let principal = Arc::new(PRINCIPAL.parse().unwrap_or_else(|_| Principal::anonymous()));
    let peer = SocketAddr::from((Ipv4Addr::LOCALHOST, 0));
    let caller = HttpPeer { peer, is_local: true, is_over_tls: false, certified: Some(principal.clone()) };
    let guard = Arc::new(HttpGuard {
        broker: broker.clone(),
        listener: None,
        is_open: false,
        has_default_mechanisms: false,
        listener_name: Arc::default(),
        sso: None,
        sessions: Arc::new(HttpSessions::new(broker.node_id(), Duration::ZERO)),
        scram: Arc::default(),
        response_memory: ResponseMemory::new(broker.startup_config().http_response_memory_bytes),
    });
    let requester = guard.own_requester(AdmittedClient {
        principal,
        groups: Default::default(),
        peer: peer.ip(),
        path: "apply.file",
        is_checked: false,
    });
    let options = HttpOptions { recorder: Some(guard), writes: Writes::On, ..HttpOptions::default() };
    let mut routes = chronik_schema_registry::routes(registry);
    routes.push(crate::access_routes::routes(broker));
    let routes = chronik_http::router(status, options, routes);
    let routes = Arc::new(OwnRoutes { routes, requester: requester.clone(), caller });
    TargetCluster {
        client: Client::within(Arc::new(requester), ClientOptions::default()),
        registry: SchemaRegistry::within(routes.clone()),
        access: AccessApi::within(routes),
    }
}

impl InProcessRoutes for OwnRoutes {
    fn send(&self, method: Method, path: &str, body: Bytes) -> BoxFuture<io::Result<(StatusCode, Bytes)>> {
        let request = Request::builder()
            .method(method)
            .uri(path)
            .header(header::CONTENT_TYPE, "application/json")
            .extension(self.requester.clone())
            .extension(self.caller.clone())
            .body(Body::from(body));
        let service = TowerToHyperService::new(self.routes.clone());
        Box::pin(async move {
            let Ok(response) = service.call(request.map_err(io::Error::other)?).await;
            let status = response.status();
            Ok((status, to_bytes(response.into_body(), usize::MAX).await.map_err(io::Error::other)?))
        })
    }
}
