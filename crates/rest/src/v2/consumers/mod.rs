//! Consumer instances that run on this node as group members, and that HTTP clients poll.

mod lifecycle;
mod offsets;
mod records;
mod request;
mod subscriptions;

use chronik_http::Routes;

use super::state::V2State;

pub(super) fn add(routes: Routes<V2State>) -> Routes<V2State> {
    offsets::add(records::add(subscriptions::add(lifecycle::add(routes))))
}
