//! Assigns ids to joining nodes, on the metadata leader.

use std::collections::BTreeMap;

use chronik_base::{NodeId, Uuid};
use chronik_meta::Image;

use crate::address::address_of;
use crate::join::{JoinRequest, assign_id};

/// The assigned ids that are not in the image yet, by data directory.
#[derive(Debug, Default)]
pub(crate) struct Joining {
    promised: BTreeMap<Uuid, NodeId>,
}

/// A node's assigned id.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Assigned {
    pub(crate) node_id: NodeId,
    /// It must be registered, and [`Joining::on_registered`] must follow.
    pub(crate) is_new: bool,
}

impl Joining {
    /// Chooses the id for a request. `image` must be read after the last [`Joining::on_registered`].
    ///
    /// # Errors
    /// The reason, for the node's operator.
    pub(crate) fn on_request(
        &mut self,
        me: NodeId,
        image: &Image,
        voters: &[(NodeId, String)],
        request: &JoinRequest,
    ) -> Result<Assigned, String> {
        let node_id = assign_id(image, &self.promised, voters, request)?;
        let known = image.broker(node_id);
        let is_new = known.is_none_or(|known| known.directory != request.directory);
        if let Some(other) = known.filter(|other| is_new && (!other.fenced || node_id == me)) {
            return Err(format!(
                "node id {node_id} is in use by a live broker at {}: use another --node-id",
                address_of(&other.endpoints)
            ));
        }
        if is_new {
            self.promised.insert(request.directory, node_id);
        }
        Ok(Assigned { node_id, is_new })
    }

    /// Releases the reservation after the registration has succeeded or failed. A leftover one would deny the id to the
    /// node's next disk.
    pub(crate) fn on_registered(&mut self, directory: Uuid) {
        self.promised.remove(&directory);
    }
}
