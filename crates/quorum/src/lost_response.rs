//! Submissions whose answer was lost. A leader may carry one out, and end before it says so. The next leader does not
//! know, and would do it again. That would undo what others have changed since: a topic that was made and deleted
//! would come back.
//!
//! So before a node asks the next leader, it looks for its commands among those that were decided since. Where a node
//! got a whole image instead of these, it can't tell, and asks again. A refusal that then means "already done" is
//! recognised by [`is_done_already`].

use std::collections::HashSet;

use bytes::Bytes;
use chronik_meta::{Command, Image, MetaError, Reply, Results};

/// Whether it matters that a command is not carried out again. The other ones name an epoch that is over then, or
/// say again what is so; or the reply matters, as with producer ids, and only a leader can repeat it.
pub(crate) fn must_happen_once(command: &Command) -> bool {
    !matches!(
        command,
        Command::SetClusterId { .. }
            | Command::RegisterBroker { .. }
            | Command::UnfenceBroker { .. }
            | Command::FenceBroker { .. }
            | Command::BeginShutdown { .. }
            | Command::YieldLeaderships { .. }
            | Command::AllocateProducerIds { .. }
            | Command::AlterPartition(_)
            | Command::ChangePartition(_)
    )
}

/// The results of `commands`, if a leader has carried them out: then they are in `decided`, which has everything
/// since they were sent. Those that are not there were refused, and nobody knows the reason any more.
pub(crate) fn results_in(decided: &[Bytes], commands: &[Command], waited_ms: u64) -> Option<Results> {
    let decided: HashSet<&[u8]> = decided.iter().map(|command| &**command).collect();
    let result = |command: &Command| {
        if decided.contains(command.encode().as_slice()) {
            Ok(Reply::Done)
        } else {
            Err(MetaError::TimedOut { waited_ms })
        }
    };
    let results: Results = commands.iter().map(result).collect();
    results.iter().any(Result::is_ok).then_some(results)
}

/// Whether `image` already has what `command` asks for. A refusal of the repetition then only means that the
/// first one was carried out.
pub(crate) fn is_done_already(image: &Image, command: &Command) -> bool {
    match command {
        Command::SetClusterId { id } => image.cluster_id() == *id,
        Command::CreateTopic { id, .. } => image.topic_by_id(id).is_some(),
        Command::DeleteTopic { id } => image.topic_by_id(id).is_none(),
        Command::UnregisterBroker { id } => image.broker(*id).is_none(),
        Command::CreatePartitions { topic, first, assignments } => {
            image.topic_by_id(topic).is_some_and(|topic| {
                (*first..).zip(assignments).all(|(index, replicas)| {
                    topic.partitions.get(index).is_some_and(|partition| *partition.replicas == **replicas)
                })
            })
        }
        _ => false,
    }
}

#[cfg(test)]
#[path = "lost_response_model_tests.rs"]
mod model_tests;

#[cfg(test)]
mod tests {
    use chronik_base::Uuid;

    use super::*;

    #[test]
    fn commands_are_found_among_those_that_were_decided() {
        let delete = |id| Command::DeleteTopic { id: Uuid([id; 16]) };
        let decided = [7, 1, 3].map(|id| Bytes::from(delete(id).encode()));
        let refused = Err(MetaError::TimedOut { waited_ms: 9 });
        let results = vec![Ok(Reply::Done), refused, Ok(Reply::Done)];
        assert_eq!(results_in(&decided, &[delete(1), delete(2), delete(3)], 9), Some(results));
        assert_eq!(results_in(&decided, &[delete(2)], 9), None);
        assert_eq!(results_in(&[], &[delete(1)], 9), None);
    }
}
