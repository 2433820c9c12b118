//! Signing in and TLS, as both sides see them.

#![allow(clippy::unwrap_used, reason = "a test fails by them")]

mod bearer;
mod jwks;
mod sasl;
mod stores;
mod tls;
