//! SCRAM (RFC 5802 and 7677): mutual authentication without sending the password.

mod client;
mod messages;
mod server;

pub(super) use client::ScramClient;
pub(super) use messages::name_of;
pub(super) use server::{ScramServer, authorization_id_mismatch, no_such_user, wrong_password};

/// Extracts the user name from a client-first message.
pub(super) fn user_of(message: &str) -> Option<String> {
    messages::ClientFirst::parse(message).ok().map(|first| first.user)
}

#[cfg(test)]
mod vector_tests;
