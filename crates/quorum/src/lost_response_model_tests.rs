//! Two nodes that change the same resources, and leaders that fail after a change and before the response. Every change
//! must be applied exactly once, and none may undo another.

use chronik_base::{Random, TopicId, Uuid};
use chronik_meta::MetaOffset;

use super::*;
use crate::history::CommandHistory;

/// The number of changes that each node submits.
const CHANGES: u64 = 9;
const SEEDS: u64 = 300;

/// The topic whose settings both nodes change.
const TOPIC: TopicId = Uuid([1; 16]);

/// The safeguard to omit, to show that the model detects it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Without {
    Nothing,
    /// The check of the committed commands before retrying with the next leader.
    Look,
    Basis,
}

/// A node's pending request.
struct Requested {
    command: Command,
    /// The last change that the node knew when it first sent the request.
    before: MetaOffset,
    /// A leader failed before it responded.
    may_be_done: bool,
    is_done: bool,
}

#[derive(Default)]
struct Node {
    /// Changes that got a response.
    responded: u64,
    requested: Option<Requested>,
}

struct Model {
    without: Without,
    random: Random,
    nodes: [Node; 2],
    image: Image,
    history: CommandHistory,
}

impl Model {
    fn new(seed: u64, without: Without) -> Self {
        let (image, history) = (Image::default(), CommandHistory::new(0, usize::MAX));
        let mut model =
            Self { without, random: Random::new(seed), nodes: Default::default(), image, history };
        let own = Uuid([7; 16]);
        let (rack, endpoints) = (None, Vec::new());
        let register = Command::RegisterBroker { id: 1, rack, endpoints, incarnation: own, directory: own };
        model.carry_out(&register).unwrap();
        let epoch = model.image.broker(1).unwrap().epoch;
        model.carry_out(&Command::UnfenceBroker { id: 1, epoch }).unwrap();
        model.carry_out(&create("settings", TOPIC)).unwrap();
        model
    }

    /// A leader's handling of a command.
    fn carry_out(&mut self, command: &Command) -> Result<(), MetaError> {
        self.image.check_basis(command)?;
        self.image.check(command)?;
        let before = self.image.offset();
        self.image.apply(command);
        self.history.push(before, self.image.offset(), std::slice::from_ref(command));
        Ok(())
    }

    /// A node's next change, computed from its current image.
    fn plan(&self, at: usize) -> Command {
        let responded = self.nodes[at].responded;
        let value = format!("{at}-{responded}");
        let set = |name: &str, value| Command::AlterTopicConfigs {
            topic: TOPIC,
            changes: vec![(name.to_owned(), Some(value))],
        };
        match responded % 3 {
            0 => {
                let list = self.image.topic_by_id(&TOPIC).unwrap().configs.get("list");
                let longer = set("list", list.map_or(value.clone(), |list| format!("{list},{value}")));
                if self.without == Without::Basis { longer } else { self.image.bind(longer) }
            }
            1 => set("last", value),
            _ => match self.image.topic("passing") {
                Some(topic) => Command::DeleteTopic { id: topic.id },
                None => create("passing", Uuid([(10 * (at as u64 + 1) + responded) as u8; 16])),
            },
        }
    }

    /// A node either chooses its next change or submits it.
    fn step(&mut self) -> Result<(), String> {
        let at = self.random.index(2);
        if self.nodes[at].responded == CHANGES {
            return Ok(());
        }
        let Some(mut requested) = self.nodes[at].requested.take() else {
            let (command, before) = (self.plan(at), self.image.offset());
            self.nodes[at].requested =
                Some(Requested { command, before, may_be_done: false, is_done: false });
            return Ok(());
        };
        if requested.may_be_done && self.without != Without::Look {
            let decided = self.history.after(requested.before, usize::MAX).unwrap();
            if results_in(&decided, std::slice::from_ref(&requested.command), 0).is_some() {
                self.nodes[at].responded += 1;
                return Ok(());
            }
        }
        let result = self.carry_out(&requested.command);
        let command = &requested.command;
        match &result {
            Ok(()) if requested.is_done => return Err(format!("{command:?} is carried out twice")),
            Err(error) if requested.is_done => {
                return Err(format!("{command:?} was applied, but returned: {error}"));
            }
            _ => {}
        }
        if self.random.one_in(3) {
            (requested.may_be_done, requested.is_done) = (true, result.is_ok());
            self.nodes[at].requested = Some(requested);
        } else if result != Err(MetaError::SettingsChanged) {
            self.nodes[at].responded += 1;
        }
        Ok(())
    }
}

fn create(name: &str, id: TopicId) -> Command {
    let (name, configs) = (name.to_owned(), Default::default());
    Command::CreateTopic { name, id, created: 0, assignments: vec![vec![1]], configs }
}

fn run(seed: u64, without: Without) -> Result<(), String> {
    let mut model = Model::new(seed, without);
    while model.nodes.iter().any(|node| node.responded < CHANGES) {
        model.step()?;
    }
    let list = &model.image.topic_by_id(&TOPIC).unwrap().configs["list"];
    let mut added: Vec<&str> = list.split(',').collect();
    added.sort_unstable();
    let of_node = |at: usize| (0..CHANGES).step_by(3).map(move |change| format!("{at}-{change}"));
    let expected: Vec<String> = (0..2).flat_map(of_node).collect();
    if added == expected { Ok(()) } else { Err(format!("the list has {added:?} and not {expected:?}")) }
}

#[test]
fn every_change_is_carried_out_once_and_undoes_no_other_one() {
    for seed in 0..SEEDS {
        if let Err(problem) = run(seed, Without::Nothing) {
            panic!("seed {seed}: {problem}");
        }
    }
}

#[test]
fn the_model_detects_omitted_safeguards() {
    for without in [Without::Look, Without::Basis] {
        assert!((0..SEEDS).any(|seed| run(seed, without).is_err()), "{without:?}");
    }
}
