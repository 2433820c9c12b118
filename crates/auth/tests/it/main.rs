//! Authentication and TLS, from the client and server sides.

#![allow(clippy::unwrap_used, reason = "a test fails by them")]

mod bearer;
mod jwks;
mod kerberos;
mod sasl;
mod stores;
mod tls;
