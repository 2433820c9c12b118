//! Compares a node's metadata with the leader's in a cluster without epochs, which [`crate::lineage`] needs.
//!
//! After a majority of the voters was restored, two histories can have the same Raft terms. Raft then takes the logs
//! for one, so only the images show the difference.

use std::sync::Arc;

use bytes::Bytes;
use chronik_base::{CallError, CodecError, NodeId, Uuid};
use chronik_meta::{Image, MetaOffset};

use crate::authority::Authority;
use crate::context::QuorumContext;
use crate::message::kind;
use crate::wire::{MessageReader, MessageWriter};

/// A node's description of its image.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ImageClaim {
    /// The voter generation of the metadata. Metadata of other generations is replaced anyway.
    generation: u64,
    offset: MetaOffset,
    digest: u64,
    /// The broker epoch and incarnation of the node's own registration; -1 and zero for none.
    registration: (i64, Uuid),
}

/// The leader's response to an [`ImageClaim`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ImageComparison {
    /// The images are at different offsets, or the receiver is not a confirmed leader.
    Undecided,
    Same,
    /// The leader of this term has another history.
    Diverged(u64),
}

fn registration_of(image: &Image, node: NodeId) -> (i64, Uuid) {
    image.broker(node).map_or((-1, Uuid::ZERO), |broker| (broker.epoch, broker.incarnation))
}

impl ImageClaim {
    fn of(image: &Image, generation: u64, node: NodeId) -> Self {
        let registration = registration_of(image, node);
        Self { generation, offset: image.offset(), digest: image.digest(), registration }
    }

    /// Compares the claim of `from` with the image of the leader of `term`. That image must have everything that was
    /// committed before the claim was made.
    fn judge(&self, from: NodeId, image: &Image, term: u64) -> ImageComparison {
        let registration = registration_of(image, from);
        let has_passed_registration = u64::try_from(registration.0).is_ok_and(|epoch| self.offset > epoch);
        let is_at_same_offset = self.offset == image.offset();
        if is_at_same_offset && self.digest == image.digest() {
            ImageComparison::Same
        } else if is_at_same_offset || (has_passed_registration && registration != self.registration) {
            ImageComparison::Diverged(term)
        } else {
            ImageComparison::Undecided
        }
    }

    fn put(&self, out: &mut MessageWriter) {
        for number in [self.generation, self.offset, self.digest] {
            out.u64(number);
        }
        out.i64(self.registration.0);
        out.uuid(&self.registration.1);
    }

    pub(crate) fn get(input: &mut MessageReader) -> Result<Self, CodecError> {
        Ok(Self {
            generation: input.u64("a generation")?,
            offset: input.u64("an offset")?,
            digest: input.u64("a digest")?,
            registration: (input.i64("a broker epoch")?, input.uuid("an incarnation")?),
        })
    }
}

impl ImageComparison {
    fn encode(self) -> Bytes {
        let mut out = MessageWriter::default();
        match self {
            Self::Undecided => out.u8(0),
            Self::Same => out.u8(1),
            Self::Diverged(term) => {
                out.u8(2);
                out.u64(term);
            }
        }
        out.finish()
    }

    fn get(input: &mut MessageReader) -> Result<Self, CodecError> {
        Ok(match input.u8("a comparison")? {
            0 => Self::Undecided,
            1 => Self::Same,
            2 => Self::Diverged(input.u64("a term")?),
            _ => return Err(CodecError::Malformed("a comparison")),
        })
    }
}

/// The voter generation of this node's metadata, unless that is about to be replaced.
fn generation(authority: &Authority) -> Option<u64> {
    authority.read(|state| state.is_settled().then_some(state.standing.data))
}

/// Responds to a claim.
pub(crate) async fn respond(authority: &Authority, from: NodeId, claim: ImageClaim) -> Bytes {
    let term = authority.term();
    let is_comparable =
        authority.decided().await.is_some() && generation(authority) == Some(claim.generation);
    match is_comparable {
        true => claim.judge(from, &authority.stored_image(), term).encode(),
        false => ImageComparison::Undecided.encode(),
    }
}

/// Compares the images after each change of the leader, the registration or a connection, until there are epochs.
pub(crate) async fn keep_comparing(context: Arc<QuorumContext>, authority: Arc<Authority>) {
    while context.image().position().is_none() && !authority.is_diverged() {
        let mut turns = context.turns.subscribe();
        if let Some(leader) = authority.other_leader() {
            // Usually the epochs begin in this time.
            tokio::time::sleep(context.timing.heartbeat).await;
            if !compare(&context, &authority, leader).await {
                continue;
            }
        }
        // The sender lives as long as the context.
        let _ = turns.changed().await;
    }
}

/// Returns false if the comparison must be repeated.
async fn compare(context: &QuorumContext, authority: &Authority, leader: NodeId) -> bool {
    let (before, image) = (generation(authority), context.image());
    let is_comparable = !image.cluster_id().is_zero() && image.position().is_none();
    let Some(own) = before.filter(|_| is_comparable) else { return false };
    let claim = ImageClaim::of(&image, own, context.me());
    let call = (kind::COMPARE_IMAGE, context.timing.session);
    match authority.request(leader, call, |out| claim.put(out), ImageComparison::get).await {
        // This node may have been elected, or have received another generation's metadata, since.
        Ok(ImageComparison::Diverged(term)) if !authority.is_leader() && generation(authority) == before => {
            authority
                .diverge(Some(term), &format!("node {leader} leads the cluster with different metadata"));
            true
        }
        // A leader of an earlier version refuses the call.
        Ok(ImageComparison::Same) | Err(CallError::Refused { .. }) => true,
        Ok(_) | Err(_) => false,
    }
}

#[cfg(test)]
mod tests {
    use chronik_meta::Command;

    use super::*;

    /// The image after registrations, each with a node and an incarnation.
    fn after(registrations: &[(NodeId, u8)]) -> Image {
        let mut image = Image::default();
        for &(id, incarnation) in registrations {
            let (incarnation, directory) = (Uuid([incarnation; 16]), Uuid([9; 16]));
            image.apply(&Command::RegisterBroker {
                id,
                rack: None,
                endpoints: Vec::new(),
                incarnation,
                directory,
            });
        }
        image
    }

    fn judge(own: &[(NodeId, u8)], leaders: &[(NodeId, u8)]) -> ImageComparison {
        ImageClaim::of(&after(own), 0, 1).judge(1, &after(leaders), 7)
    }

    #[test]
    fn no_earlier_image_of_one_history_counts_as_diverged() {
        let history = [(2, 1), (1, 1), (3, 1), (1, 2), (2, 2), (3, 2)];
        for length in 0..history.len() {
            assert_eq!(judge(&history[..length], &history), ImageComparison::Undecided, "{length}");
        }
        assert_eq!(judge(&history, &history), ImageComparison::Same);
    }

    #[test]
    fn another_history_is_found_by_its_contents_or_by_the_registration() {
        let own = [(2, 1), (1, 1), (3, 1), (4, 1)];
        let diverged = ImageComparison::Diverged(7);
        assert_eq!(judge(&own, &[(2, 1), (1, 1), (3, 2), (4, 1)]), diverged, "the same offsets");
        assert_eq!(judge(&own, &[(2, 1), (1, 2), (3, 1), (4, 1), (5, 1)]), diverged, "another process");
        assert_eq!(judge(&own, &[(1, 1), (2, 1), (3, 1)]), diverged, "another broker epoch");
    }
}
