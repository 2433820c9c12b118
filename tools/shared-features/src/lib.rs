//! Has no code, and nothing depends on it.
//!
//! Cargo gives a dependency the features of all packages that it builds together, and compiles everything above it
//! again for another set. As a default member of the workspace, this package gives `cargo run` the features that
//! `cargo test --workspace` has. `cargo install` and `cargo xtask dist` select only `chronik-cli`, and do not get them.
