//! The addresses at which nodes reach each other.

use chronik_base::NodeId;
use chronik_meta::Image;

/// Returns a broker's registered inter-broker address.
pub(crate) fn registered_at(image: &Image, node: NodeId) -> Option<String> {
    let address = address_of(&image.broker(node)?.endpoints);
    (!address.is_empty()).then_some(address)
}

/// The address at which nodes reach a broker: its `internal` endpoint, else its first one.
pub(crate) fn address_of(endpoints: &[chronik_meta::Endpoint]) -> String {
    let internal = endpoints.iter().find(|endpoint| endpoint.listener == "INTERNAL");
    internal.or(endpoints.first()).map_or_else(String::new, |endpoint| {
        if endpoint.host.contains(':') {
            format!("[{}]:{}", endpoint.host, endpoint.port)
        } else {
            format!("{}:{}", endpoint.host, endpoint.port)
        }
    })
}
