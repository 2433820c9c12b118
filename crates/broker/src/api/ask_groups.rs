//! From handlers to coordinators and back.

use std::sync::Arc;

use chronik_base::ErrorCode;
use chronik_coordinator::{Request, Response};
use chronik_protocol::{Encode, Str};

use crate::access::ConnectionContext;
use crate::call::Call;
use crate::coordinators::{Answers, Kind};
use crate::groups::Groups;
use crate::outcome::{self, Outcome};
use crate::util::text::arc;

/// Asks the coordinators of groups; `into` makes the answer of theirs, which come in the order of the
/// requests.
pub(super) fn ask<B: Encode + Send + 'static>(
    call: &Call<'_>,
    groups: &Arc<Groups>,
    requests: Vec<(Arc<str>, Request)>,
    into: impl FnOnce(Vec<Response>) -> B + Send + 'static,
) -> Outcome {
    answer(call, groups.ask(requests), into)
}

/// Answers with what the coordinators say.
pub(super) fn answer<K: Kind, B: Encode + Send + 'static>(
    call: &Call<'_>,
    answers: Answers<K>,
    into: impl FnOnce(Vec<K::Response>) -> B + Send + 'static,
) -> Outcome {
    let responses = match answers {
        Answers::Ready(responses) => return call.ready(&into(responses)),
        Answers::Later(responses) => responses,
    };
    let responder = call.responder;
    Outcome::Pending(Box::pin(async move {
        match responses.await {
            Some(responses) => responder.frame(&into(responses)),
            None => outcome::Response { close: true, ..Default::default() },
        }
    }))
}

/// What a client says in its own words, to be kept and written to the log: its beginning, as Kafka's clients
/// cut it themselves (KIP-800).
pub(super) fn shortened(text: &str) -> Arc<str> {
    const MOST: usize = 255;
    match text.char_indices().nth(MOST) {
        Some((end, _)) => arc(text.get(..end).unwrap_or_default()),
        None => arc(text),
    }
}

/// A client's address as Kafka shows it in a group: that of a Java `InetAddress` without a name.
pub(super) fn client_host(connection: &ConnectionContext) -> Arc<str> {
    format!("/{}", connection.peer.ip().to_canonical()).into()
}

/// The message that Kafka sends with the error of a group that is described or deleted.
pub(super) fn group_error_message(error: ErrorCode, group: &str) -> Option<Str> {
    (error == ErrorCode::GroupIdNotFound).then(|| Str::from(format!("Group {group} not found.")))
}
