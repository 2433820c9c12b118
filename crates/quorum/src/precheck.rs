//! Rejects commands before they are written to the log, if:
//!
//! - some node does not support them yet;
//! - the operator has not enabled their level (`features.upgrade`);
//! - they are based on settings that have changed concurrently.
//!
//! In a Raft quorum, a command is in the log before it is validated against the image. A voter that cannot decode it
//! has to stop, and an earlier version does not check which settings it is based on. So the leader checks first.

use chronik_meta::{Command, Image, METADATA_LEVEL, MetaError, Results};

/// The errors of a submission's rejected commands, by position.
pub(crate) struct Precheck {
    refusals: Vec<Option<MetaError>>,
    /// The number of its own commands that the leader has prepended.
    own: usize,
}

impl Precheck {
    /// Removes the commands that must not be written now. With `is_manual`, the metadata level is raised only on
    /// explicit request.
    pub(crate) fn take_from(commands: &mut Vec<Command>, image: &Image, is_manual: bool) -> Self {
        if commands.iter().all(|command| refusal(image, is_manual, command).is_none()) {
            return Self { refusals: Vec::new(), own: 0 };
        }
        let refusals: Vec<_> = commands.iter().map(|command| refusal(image, is_manual, command)).collect();
        let mut of_each = refusals.iter();
        commands.retain(|_| of_each.next().is_some_and(Option::is_none));
        Self { refusals, own: 0 }
    }

    /// Records that the leader prepended a command, whose result the submitter must not get.
    pub(crate) fn behind_own_command(self) -> Self {
        Self { own: self.own + 1, ..self }
    }

    /// Merges the results of the written commands with the rejections.
    pub(crate) fn add_to(self, mut written: Results) -> Results {
        written.drain(..self.own.min(written.len()));
        if self.refusals.is_empty() {
            return written;
        }
        let mut written = written.into_iter();
        let each = |refusal: Option<MetaError>| match refusal {
            Some(refusal) => Err(refusal),
            None => written.next().unwrap_or(Err(MetaError::Closed)),
        };
        self.refusals.into_iter().map(each).collect()
    }
}

fn refusal(image: &Image, is_manual: bool, command: &Command) -> Option<MetaError> {
    let (level, needed) = (image.level(), command.level());
    let raises = |command: &Command| match command {
        Command::UpdateFeatures { levels } => levels.iter().any(|(feature, _)| feature == METADATA_LEVEL),
        _ => false,
    };
    if is_manual && needed > level && !raises(command) {
        // An operator cannot set a lower level: the command that sets it has a level itself.
        let lowest = Command::UpdateFeatures { levels: Vec::new() }.level();
        return Some(MetaError::Held { level, needed: needed.max(lowest) });
    }
    image.check_level(command).and_then(|()| image.check_basis(command)).err()
}

#[cfg(test)]
mod tests {
    use chronik_base::Uuid;
    use chronik_meta::{LEVEL, Reply, feature_endpoints};

    use super::*;

    #[test]
    fn new_commands_wait_for_all_nodes_and_for_the_operator() {
        let register = |id: i32, endpoints| Command::RegisterBroker {
            id,
            rack: None,
            endpoints,
            incarnation: Uuid([id as u8; 16]),
            directory: Uuid([id as u8; 16]),
        };
        let mut image = Image::default();
        image.apply(&register(1, feature_endpoints().collect()));
        image.apply(&register(2, Vec::new()));
        let (old, new) =
            (Command::AllocateProducerIds { count: 1 }, Command::CreateAcls { acls: Vec::new() });
        let held = |image: &Image, is_manual| {
            let mut commands = vec![new.clone(), old.clone()];
            let held = Precheck::take_from(&mut commands, image, is_manual);
            let written = commands.len();
            (written, held.add_to(vec![Ok(Reply::Done); written]))
        };
        assert_eq!(
            held(&image, false),
            (1, vec![Err(MetaError::OlderBrokers { brokers: vec![2] }), Ok(Reply::Done)])
        );
        image.apply(&Command::UnregisterBroker { id: 2 });
        assert_eq!(held(&image, false), (2, vec![Ok(Reply::Done); 2]));
        let refused = Err(MetaError::Held { level: 1, needed: 3 });
        assert_eq!(held(&image, true), (1, vec![refused, Ok(Reply::Done)]));
        let mut raise = vec![Command::UpdateFeatures { levels: vec![(METADATA_LEVEL.to_owned(), LEVEL)] }];
        Precheck::take_from(&mut raise, &image, true);
        assert_eq!(raise.len(), 1);
        image.apply(&raise[0]);
        assert_eq!(held(&image, true), (2, vec![Ok(Reply::Done); 2]));
    }
}
