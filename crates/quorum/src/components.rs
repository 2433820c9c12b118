//! The components of a quorum, and the start of their tasks.

use std::sync::Arc;

use tokio::sync::watch;

use crate::agent::Agent;
use crate::authority::Authority;
use crate::context::QuorumContext;
use crate::controller::Controller;
use crate::divergence::Discarded;
use crate::error::QuorumError;
use crate::image_comparison;
use crate::message::QuorumRole;
use crate::metadata_push::MetadataPush;
use crate::placement::PlacementTask;
use crate::publisher::Publisher;
use crate::registrar::Registrar;
use crate::repair::RepairStep;
use crate::start_voter::VoterStartup;
use crate::submit::Submitter;
use crate::voters::Voters;
use crate::{follow, promote, repair};

/// The components of a [`Quorum`](crate::Quorum). Each owns its state, and uses only components above it in this list.
pub(crate) struct QuorumComponents {
    pub(crate) context: Arc<QuorumContext>,
    pub(crate) authority: Arc<Authority>,
    pub(crate) submitter: Arc<Submitter>,
    pub(crate) publisher: Arc<Publisher>,
    pub(crate) controller: Arc<Controller>,
    pub(crate) agent: Arc<Agent>,
    pub(crate) placement: Arc<PlacementTask>,
    pub(crate) push: Arc<MetadataPush>,
    pub(crate) voters: Arc<Voters>,
    pub(crate) registrar: Arc<Registrar>,
    pub(crate) repair: watch::Sender<RepairStep>,
}

impl QuorumComponents {
    pub(crate) async fn start_tasks(&self, discarded: Option<Discarded>) -> Result<(), QuorumError> {
        let Self { context, authority, submitter, .. } = self;
        if authority.role() == QuorumRole::Voter {
            self.agent.register_alone().await?;
        }
        if let Some(raft) = authority.raft().cloned() {
            let has_min_term = discarded.as_ref().is_some_and(|discarded| discarded.term.is_some());
            context.spawn(
                VoterStartup {
                    context: context.clone(),
                    authority: authority.clone(),
                    submitter: submitter.clone(),
                    raft,
                    has_min_term,
                }
                .run(),
            );
            context.spawn(authority.clone().watch_raft());
            context.spawn(self.push.clone().run());
            context.spawn(self.voters.clone().promote_learners());
            context.spawn(self.voters.clone().recall_members());
        } else if context.transport.is_some() {
            context.spawn(follow::follow(context.clone(), authority.clone()));
            context.spawn(promote::announce(context.clone(), authority.clone()));
        }
        if let Some(discarded) = discarded {
            context.spawn(repair::run(context.clone(), submitter.clone(), discarded, self.repair.clone()));
        }
        context.spawn(self.agent.clone().keep_registered());
        context.spawn(image_comparison::keep_comparing(context.clone(), authority.clone()));
        context.spawn(self.controller.clone().watch_sessions());
        context.spawn(self.placement.clone().keep_placement());
        Ok(())
    }
}
