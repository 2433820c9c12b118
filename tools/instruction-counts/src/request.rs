//! One produce request through the whole broker, from frame to outcome, with and without ACLs.

use crate::world::{PRODUCE_VERSION, TOPIC, World, produce_request};
use crate::{Path, frames};
use anyhow::{Result, bail};
use chronik_broker::Outcome;
use chronik_protocol::Str;
use chronik_protocol::messages::create_acls::{AclCreation, CreateAclsRequest};

const ANONYMOUS: &str = "User:ANONYMOUS";

/// Sets up a request from an unauthenticated client.
pub fn set_up() -> Result<Path> {
    let world = World::start()?;
    world.create_topic()?;
    // As in the path with ACLs: a leader that has restarted checks more for each batch.
    path(world.restart("open")?)
}

/// Sets up the same request with ACL authorization.
pub fn set_up_with_acls() -> Result<Path> {
    let world = World::start()?;
    world.create_topic()?;
    let write = AclCreation {
        resource_type: 2,
        resource_name: Str::from(TOPIC),
        principal: Str::from(ANONYMOUS),
        host: Str::from("*"),
        operation: 4,
        permission_type: 3,
        ..AclCreation::default()
    };
    world.send(3, &CreateAclsRequest { creations: vec![write] });
    path(world.restart("mixed")?)
}

/// Produces with `acks=0`, so that the outcome does not depend on disk progress.
fn path(world: World) -> Result<Path> {
    let frame = frames::of(PRODUCE_VERSION, &produce_request(0)?)?;
    Ok(Box::new(move |_| match world.handle(&frame) {
        Outcome::NoResponse => Ok(()),
        Outcome::Close(reason) => bail!("rejected: {reason}"),
        _ => bail!("unexpected response to an acks=0 request"),
    }))
}
