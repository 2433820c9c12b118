//! The broker that all tests of this process share.

use chronik_node_launcher::{Node, beside_this_test};
use std::sync::OnceLock;

/// Returns the broker's address, or the value of `BOOTSTRAP` if set.
pub fn bootstrap() -> &'static str {
    static ADDRESS: OnceLock<String> = OnceLock::new();
    // Never dropped: the broker exits when this process does, because its stdin closes.
    static BROKER: OnceLock<Node> = OnceLock::new();
    ADDRESS.get_or_init(|| {
        std::env::var("BOOTSTRAP").unwrap_or_else(|_| {
            let start = || Node::ephemeral(&beside_this_test().expect("the binary is there"));
            let broker = BROKER.get_or_init(|| start().expect("the broker starts"));
            broker.address().to_owned()
        })
    })
}
