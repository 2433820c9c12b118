//! Forwards requests from handlers to group coordinators, and builds the responses.

use std::sync::Arc;

use chronik_base::ErrorCode;
use chronik_context::text::arc;
use chronik_coordination::coordinators::{CoordinatorKind, CoordinatorResponses};
use chronik_coordination::groups::Groups;
use chronik_coordinator::{GroupRequest, GroupResponse};
use chronik_protocol::{Encode, Str};
use chronik_security::access::ConnectionContext;

use crate::call::Call;
use crate::outcome::{self, Outcome};

/// Sends requests to the group coordinators. `into` builds the response from their replies, which are in request order.
pub(super) fn forward<B: Encode + Send + 'static>(
    call: &Call<'_>,
    groups: &Arc<Groups>,
    requests: Vec<(Arc<str>, GroupRequest)>,
    into: impl FnOnce(Vec<GroupResponse>) -> B + Send + 'static,
) -> Outcome {
    respond(call, groups.submit(call.source(), requests), into)
}

/// Responds with the coordinators' replies.
pub(super) fn respond<K: CoordinatorKind, B: Encode + Send + 'static>(
    call: &Call<'_>,
    replies: CoordinatorResponses<K>,
    into: impl FnOnce(Vec<K::Response>) -> B + Send + 'static,
) -> Outcome {
    let responses = match replies {
        CoordinatorResponses::Ready(responses) => return call.ready(&into(responses)),
        CoordinatorResponses::Deferred(responses) => responses,
    };
    let responder = call.responder;
    Outcome::Pending(Box::pin(async move {
        match responses.await {
            Some(responses) => responder.frame(&into(responses)),
            None => outcome::Response { close: true, ..Default::default() },
        }
    }))
}

/// Truncates free text from a client for storing and logging, as Kafka clients do themselves (KIP-800).
pub(super) fn shortened(text: &str) -> Arc<str> {
    const MOST: usize = 255;
    match text.char_indices().nth(MOST) {
        Some((end, _)) => arc(text.get(..end).unwrap_or_default()),
        None => arc(text),
    }
}

/// Formats a client's address as Kafka does for group members: like a Java `InetAddress` without a host name.
pub(super) fn client_host(connection: &ConnectionContext) -> Arc<str> {
    format!("/{}", connection.peer.ip().to_canonical()).into()
}

/// Returns Kafka's error message for a group that is described or deleted.
pub(super) fn group_error_message(error: ErrorCode, group: &str) -> Option<Str> {
    (error == ErrorCode::GroupIdNotFound).then(|| Str::from(format!("Group {group} not found.")))
}
