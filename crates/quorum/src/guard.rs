//! Adds the cluster id to Raft calls. Without it, Raft would mix the logs of two clusters whose nodes know each other's
//! addresses.

use std::sync::Arc;
use std::time::Duration;

use bytes::{BufMut, Bytes, BytesMut};
use chronik_base::{BoxFuture, CallError, NodeId, Transport, Uuid};

use crate::published::PublishedImage;

/// Bytes of a cluster's id.
const ID: usize = 16;

/// The cluster that this node belongs to: by its metadata, else by its data directory.
pub(crate) fn cluster_of(published: &PublishedImage, of_directory: Option<Uuid>) -> Uuid {
    match published.image().cluster_id() {
        Uuid::ZERO => of_directory.unwrap_or(Uuid::ZERO),
        id => id,
    }
}

/// A transport that prefixes each Raft call with the cluster id.
pub(crate) struct Marked {
    pub(crate) transport: Arc<dyn Transport>,
    pub(crate) published: Arc<PublishedImage>,
    pub(crate) of_directory: Option<Uuid>,
}

impl Transport for Marked {
    fn call(
        &self,
        to: NodeId,
        kind: u8,
        payload: Bytes,
        timeout: Duration,
    ) -> BoxFuture<Result<Bytes, CallError>> {
        let mut marked = BytesMut::with_capacity(ID + payload.len());
        marked.put_slice(&cluster_of(&self.published, self.of_directory).0);
        marked.put_slice(&payload);
        self.transport.call(to, kind, marked.freeze(), timeout)
    }
}

/// Strips the cluster id from a Raft call, and rejects calls from another cluster. The call is accepted while either
/// side has no cluster yet.
///
/// # Errors
/// A message for the operators of both nodes.
pub(crate) fn check(own: Uuid, from: NodeId, mut payload: Bytes) -> Result<Bytes, String> {
    if payload.len() < ID {
        return Err(
            "a Raft request has no cluster id: run the same version of Chronik on all nodes".to_owned()
        );
    }
    let id = payload.split_to(ID);
    if id.iter().any(|byte| *byte != 0) && !own.is_zero() && *id != own.0 {
        let other = id.as_ref().try_into().map(Uuid).unwrap_or(Uuid::ZERO);
        return Err(format!(
            "node {from} belongs to cluster {other}, this node to cluster {own}: the cluster ids must \
             match; check the addresses, or start one node with an empty --data-dir"
        ));
    }
    Ok(payload)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn another_cluster_is_refused_and_none_is_not() {
        let (one, two) = (Uuid::from_random([1; 16]), Uuid::from_random([2; 16]));
        let call = |id: Uuid| Bytes::from([id.0.as_slice(), b"vote"].concat());
        for (own, theirs) in [(one, one), (one, Uuid::ZERO), (Uuid::ZERO, two), (Uuid::ZERO, Uuid::ZERO)] {
            assert_eq!(check(own, 3, call(theirs)), Ok(Bytes::from_static(b"vote")));
        }
        assert!(check(one, 3, call(two)).unwrap_err().contains("the cluster ids must match"));
        assert!(check(one, 3, Bytes::from_static(b"vote")).is_err());
    }
}
