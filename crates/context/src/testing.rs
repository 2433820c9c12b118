//! Fixtures for the tests of this crate and of those that depend on it.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;

use chronik_base::{Clock, NodeId, Timestamp, Uuid};
use chronik_meta::{Command, Image};
use chronik_quorum::Host;

use crate::node::Node;

struct Stopped;

impl Clock for Stopped {
    fn wall_ms(&self) -> Timestamp {
        0
    }

    fn monotonic_ms(&self) -> u64 {
        0
    }
}

/// A clock that stands still.
pub fn stopped_clock() -> Arc<dyn Clock> {
    Arc::new(Stopped)
}

/// Node 1, whose clock stands still.
pub fn node() -> Arc<Node> {
    let address = SocketAddr::from(([127, 0, 0, 1], 9092));
    Arc::new(Node::new(1, Uuid([1; 16]), address, PathBuf::new(), Host::default(), stopped_clock()))
}

/// Brokers 1 to `brokers`, of which those in `fenced` are fenced, and the topic "t" with one partition on
/// all of them.
pub fn image(brokers: i32, fenced: &[NodeId]) -> Image {
    let mut image = Image::default();
    for id in 1..=brokers {
        let (incarnation, directory) = (Uuid([id as u8; 16]), Uuid([0x40 + id as u8; 16]));
        let rack = Some(format!("rack-{id}"));
        image.apply(&Command::RegisterBroker { id, rack, endpoints: Vec::new(), incarnation, directory });
        let epoch = image.broker(id).map_or(0, |broker| broker.epoch);
        image.apply(&Command::UnfenceBroker { id, epoch });
    }
    image.apply(&Command::CreateTopic {
        name: "t".to_owned(),
        id: Uuid([9; 16]),
        created: 0,
        assignments: vec![(1..=brokers).collect()],
        configs: Default::default(),
    });
    for id in fenced {
        let epoch = image.broker(*id).map_or(0, |broker| broker.epoch);
        image.apply(&Command::FenceBroker { id: *id, epoch });
    }
    image
}
