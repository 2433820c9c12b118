//! The Confluent REST Proxy v3 API: the cluster, its topics and groups as linked resources, and producing records.

mod acls;
mod batch;
mod clusters;
mod configs;
mod context;
mod data;
mod groups;
mod reassignments;
mod records;
mod reports;
mod resource;
mod splitter;
mod stream;
mod topics;

use chronik_http::Routes;

use context::{PREFIX, V3State};

pub(crate) fn routes(registry: V3State) -> Routes {
    let routes = Routes::new("rest-proxy-v3", "Confluent REST Proxy v3 compatible API");
    let routes = reassignments::add(topics::add(clusters::add(routes)));
    let routes = batch::add(stream::add(configs::add(routes)));
    acls::add(groups::add(routes)).also_below(PREFIX).also_with_slash().with_state(registry)
}
