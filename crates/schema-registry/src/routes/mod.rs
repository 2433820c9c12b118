//! The HTTP API of Confluent's registry: its paths, parameters, bodies, error codes and content types.

mod associations;
mod compatibility;
mod contexts;
mod options;
mod request;
mod response;
mod schemas;
mod settings;
mod subjects;
mod versions;

use std::sync::Arc;

use chronik_http::Routes;

use crate::registry::Registry;

/// Returns all routes. Each is also served under `/registry`, and most under `/contexts/CONTEXT`. Confluent's registry
/// accepts a trailing slash on any path, and its Java client sends one.
pub fn routes(registry: Arc<Registry>) -> Vec<Routes> {
    let about = "Confluent-compatible schema registry; also served under /registry and /contexts/{context}";
    let routes = Routes::new("schemas", about);
    let routes = versions::add(subjects::add(schemas::add(routes)));
    let routes = associations::add(settings::add(compatibility::add(routes)));
    let contexts = Routes::new("schema contexts", "Schema contexts; also served under /registry");
    let routes = routes
        .also_below("/registry")
        .also_below("/contexts/{context}")
        .also_below("/registry/contexts/{context}");
    let contexts = contexts::add(contexts).also_below("/registry");
    vec![
        routes.also_with_slash().with_state(registry.clone()),
        contexts.also_with_slash().with_state(registry),
    ]
}
