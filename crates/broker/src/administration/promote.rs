//! `POST /v1/cluster/promote`: makes a follower the only voter after the previous voter is permanently lost.

use std::time::Duration;

use chronik_base::NodeId;
use chronik_meta::{Command, Image, MetaError};
use chronik_quorum::QuorumRole;
use chronik_status::{PromoteRequest, PromoteResponse, Refusal};
use chronik_tiering::RemoteStorage;

use super::Administration;

/// How long the node may take to become ready once it is the voter.
const READY_WAIT: Duration = Duration::from_secs(10);

/// The state of the partitions once the former voters are fenced.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct PromotionForecast {
    leads: u64,
    led_unclean: u64,
    offline: u64,
}

impl PromotionForecast {
    /// Computes the outcome for `node` in `after`. `before` provides the previous count of unclean elections.
    fn of(before: &Image, after: &Image, node: NodeId) -> Self {
        let partitions = || after.topics().flat_map(|topic| topic.partitions.iter());
        let count = |leader: NodeId| partitions().filter(|(_, p)| p.leader == leader).count() as u64;
        let led_unclean = after.tally().unclean.saturating_sub(before.tally().unclean);
        Self { leads: count(node), led_unclean, offline: count(-1) }
    }
}

impl Administration {
    /// Makes this node the only voter or, in a dry run, reports the effect on the partitions.
    ///
    /// # Errors
    /// The cause and the remedy.
    pub(crate) async fn promote(
        &self,
        request: PromoteRequest,
        storage: &RemoteStorage,
    ) -> Result<PromoteResponse, Refusal> {
        let former = self.former_voters()?;
        if !request.unclean && storage.has_missed_uploads().await {
            return Err(Refusal {
                error: "this node has missed the latest recovery point in the bucket: once promoted, it would reuse the \
                        offsets of uploaded records, and could upload nothing"
                    .to_owned(),
                see: "stop it and run `chronik cluster recover`, which adopts those uploads; or promote it anyway with --unclean"
                    .to_owned(),
            });
        }
        let before = self.metadata.image();
        let outlook = if request.voters_are_gone {
            self.take_over(&former, request.unclean).await?;
            PromotionForecast::of(&before, &self.metadata.image(), self.node.id)
        } else {
            foresee(&before, self.node.id, &former, request.unclean)
        };
        Ok(PromoteResponse {
            node_id: self.node.id,
            done: request.voters_are_gone,
            former_voters: former,
            leads: outlook.leads,
            led_unclean: outlook.led_unclean,
            offline: outlook.offline,
        })
    }

    /// Returns the voters that this node would replace.
    fn former_voters(&self) -> Result<Vec<NodeId>, Refusal> {
        let refuse = |error: String, see: &str| Err(Refusal { error, see: see.to_owned() });
        let status = self.metadata.quorum().status();
        match status.role {
            QuorumRole::Observer => {}
            QuorumRole::Voter => {
                return refuse("this node is already the voter".to_owned(), "GET /v1/cluster/status");
            }
            QuorumRole::Raft => {
                return refuse(
                    "this node is a voter in a Raft quorum, which elects its leader automatically".to_owned(),
                    "start the other voters to restore a majority",
                );
            }
        }
        if status.voters.len() > 1 {
            let voters: Vec<NodeId> = status.voters.iter().map(|voter| voter.node).collect();
            return refuse(
                format!(
                    "the voters are {voters:?}: they elect a leader automatically while a majority is \
                     alive"
                ),
                "restart the voters",
            );
        }
        let former: Vec<NodeId> = match status.voters.first() {
            Some(voter) => vec![voter.node],
            None => status.leader.into_iter().collect(),
        };
        match former.iter().find(|id| self.peers.is_connected(**id)) {
            Some(id) => refuse(
                format!("voter {id} is still responding"),
                "stop it first; it must not keep running alongside this node",
            ),
            None => Ok(former),
        }
    }

    async fn take_over(&self, former: &[NodeId], unclean: bool) -> Result<(), Refusal> {
        let refuse = |error: String| Refusal { error, see: "this node's log".to_owned() };
        let quorum = self.metadata.quorum();
        quorum.promote().await.map_err(refuse)?;
        quorum
            .wait_ready(READY_WAIT)
            .await
            .map_err(|why| refuse(format!("this node is now the voter, but is not ready yet: {why}")))?;
        let fences = fences(&self.metadata.image(), former);
        self.carry_out(fences).await.map_err(|error| refuse(error.to_string()))?;
        if unclean {
            let elections = unclean_elections(&self.metadata.image(), self.node.id);
            self.carry_out(elections).await.map_err(|error| refuse(error.to_string()))?;
        }
        Ok(())
    }

    /// Commits commands. A command that has become unnecessary is not an error.
    async fn carry_out(&self, commands: Vec<Command>) -> Result<(), MetaError> {
        if commands.is_empty() {
            return Ok(());
        }
        let undecided = |error: &MetaError| {
            matches!(
                error,
                MetaError::NoQuorum
                    | MetaError::TimedOut { .. }
                    | MetaError::NotLeader { .. }
                    | MetaError::Storage(_)
                    | MetaError::Closed
            )
        };
        let results = self.metadata.commit(commands).await;
        results.into_iter().filter_map(Result::err).find(undecided).map_or(Ok(()), Err)
    }
}

/// Returns the commands that fence these brokers.
fn fences(image: &Image, brokers: &[NodeId]) -> Vec<Command> {
    let known = brokers.iter().filter_map(|id| image.broker(*id)).filter(|broker| !broker.fenced);
    known.map(|broker| Command::FenceBroker { id: broker.id, epoch: broker.epoch }).collect()
}

/// Returns the elections that make `node` the leader of every leaderless partition that it has a replica of.
fn unclean_elections(image: &Image, node: NodeId) -> Vec<Command> {
    let mut elections = Vec::new();
    for topic in image.topics() {
        for (index, partition) in topic.partitions.iter() {
            if partition.leader < 0 && partition.replicas.contains(&node) {
                elections.push(Command::ElectLeader { topic: topic.id, partition: index, unclean: true });
            }
        }
    }
    elections
}

/// Simulates a promotion of `node`.
fn foresee(image: &Image, node: NodeId, former: &[NodeId], unclean: bool) -> PromotionForecast {
    let mut next = image.clone();
    let apply = |next: &mut Image, commands: Vec<Command>| {
        for command in commands {
            if next.check(&command).is_ok() {
                next.apply(&command);
            }
        }
    };
    if let Some(own) = image.broker(node).filter(|own| own.fenced) {
        apply(&mut next, vec![Command::UnfenceBroker { id: node, epoch: own.epoch }]);
    }
    let fences = fences(&next, former);
    apply(&mut next, fences);
    if unclean {
        let elections = unclean_elections(&next, node);
        apply(&mut next, elections);
    }
    PromotionForecast::of(image, &next, node)
}

#[cfg(test)]
mod tests {
    use super::*;
    use chronik_base::Uuid;
    use chronik_context::testing::image;

    #[test]
    fn a_dry_run_reports_led_and_lost_partitions() {
        let mut image = image(2, &[]);
        // One topic only on the voter, and one whose local replica is behind.
        for (name, id, replicas) in [("only", 1, vec![1]), ("behind", 2, vec![1, 2])] {
            image.apply(&Command::CreateTopic {
                name: name.to_owned(),
                id: Uuid([id; 16]),
                created: 0,
                assignments: vec![replicas],
                configs: Default::default(),
            });
        }
        image.apply(&Command::AlterPartition(chronik_meta::AlterPartition {
            topic: Uuid([2; 16]),
            partition: 0,
            leader: 1,
            leader_epoch: 0,
            partition_epoch: 0,
            isr: vec![(1, image.broker(1).unwrap().epoch)],
        }));
        assert_eq!(
            foresee(&image, 2, &[1], false),
            PromotionForecast { leads: 1, led_unclean: 0, offline: 2 }
        );
        assert_eq!(
            foresee(&image, 2, &[1], true),
            PromotionForecast { leads: 2, led_unclean: 1, offline: 1 }
        );
        assert_eq!(image.partition("t", 0).unwrap().leader, 1, "nothing changed");
    }
}
