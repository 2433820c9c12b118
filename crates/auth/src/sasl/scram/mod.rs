//! SCRAM (RFC 5802 and 7677): both sides prove that they know the password, and none sends it.

mod client;
mod messages;
mod server;

pub(super) use client::ScramClient;
pub(super) use messages::name_of;
pub(super) use server::{ScramServer, for_somebody_else, no_such_user, wrong_password};

/// The user name in a client's first message.
pub(super) fn user_of(message: &str) -> Option<String> {
    messages::ClientFirst::parse(message).ok().map(|first| first.user)
}

#[cfg(test)]
mod vector_tests;
