//! The registry as a state machine without I/O: it applies the records of the topic in their order, on every
//! node alike. `decide/` turns requests into answers and further records.

mod apply;
mod context;
mod look;

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

use crate::names::{DEFAULT_CONTEXT, GLOBAL_CONTEXT, join, split};
use crate::record::Key;
use crate::schema::Schema;
use crate::settings::{Config, Mode};
use context::Context;

pub(crate) use apply::{Change, Skipped};
pub(crate) use look::Deleted;

/// Everything that is registered.
#[derive(Debug, Default)]
pub(crate) struct State {
    /// By name. A context is here as soon as it has a subject, or was named by a record.
    contexts: BTreeMap<String, Context>,
    /// Contexts that a record says exist.
    named_contexts: BTreeSet<String>,
    /// Settings by the names that they are for.
    configs: BTreeMap<String, Config>,
    modes: BTreeMap<String, Mode>,
    /// Keys that some other registry wrote in other words, with their bytes. Compaction takes them for other
    /// keys, so they are taken out before the same is written here.
    spellings: HashMap<Key, Vec<u8>>,
    /// How often schemas were taken away for good. What was parsed before may refer to them.
    removals: u64,
}

/// A version of a subject.
#[derive(Clone, Debug)]
pub(crate) struct Version {
    pub(crate) version: i32,
    pub(crate) id: i32,
    pub(crate) schema: Arc<Schema>,
    pub(crate) deleted: bool,
    /// When it was written, in milliseconds since the Unix epoch.
    pub(crate) time: i64,
}

impl State {
    /// See [`State::removals`].
    pub(crate) fn removals(&self) -> u64 {
        self.removals
    }

    /// The size of all versions, soft-deleted ones included.
    pub(crate) fn bytes(&self) -> usize {
        self.contexts.values().map(|context| context.bytes).sum()
    }

    /// The bytes of a key that has to be taken out before this one is written.
    pub(crate) fn other_spelling(&self, key: &Key) -> Option<&[u8]> {
        self.spellings.get(key).map(Vec::as_slice)
    }

    /// The settings under this very name. For all subjects (an empty name) there always are some.
    pub(crate) fn config(&self, name: &str) -> Option<Config> {
        let always = || is_for_all(name).then(Config::default);
        self.configs.get(name).cloned().or_else(always).map(Config::with_level)
    }

    /// The same, as they were written.
    pub(crate) fn own_config(&self, name: &str) -> Option<&Config> {
        self.configs.get(name)
    }

    /// The settings that hold for a name.
    pub(crate) fn config_in_scope(&self, name: &str) -> Config {
        match self.configs.get(name) {
            Some(own) if name.is_empty() => own.clone().with_level(),
            Some(own) => {
                let of_all = self.configs.get("").cloned().unwrap_or_default();
                own.clone().with_level().above(&of_all)
            }
            None => self.in_scope(name, &self.configs).cloned().unwrap_or_default().with_level(),
        }
    }

    /// The mode under this very name.
    pub(crate) fn mode(&self, name: &str) -> Option<Mode> {
        self.modes.get(name).copied().or_else(|| is_for_all(name).then(Mode::default))
    }

    /// True if a record says the mode.
    pub(crate) fn has_own_mode(&self, name: &str) -> bool {
        self.modes.contains_key(name)
    }

    /// The mode that holds for a name.
    pub(crate) fn mode_in_scope(&self, name: &str) -> Mode {
        self.modes.get(name).or_else(|| self.in_scope(name, &self.modes)).copied().unwrap_or_default()
    }

    /// Names below a context that have a mode of their own.
    pub(crate) fn modes_below(&self, context: &str) -> Vec<String> {
        let is_below = |name: &&String| split(name).0 == context && !split(name).1.is_empty();
        self.modes.keys().filter(is_below).cloned().collect()
    }

    /// What is said for the context of a name, or for all contexts.
    fn in_scope<'a, T>(&self, name: &str, said: &'a BTreeMap<String, T>) -> Option<&'a T> {
        let (context, _) = split(name);
        said.get(&join(context, "")).or_else(|| said.get(&join(GLOBAL_CONTEXT, "")))
    }

    /// Every context, the default one first.
    pub(crate) fn contexts(&self) -> impl Iterator<Item = &str> {
        let named = self.named_contexts.iter().map(String::as_str);
        [DEFAULT_CONTEXT].into_iter().chain(named.filter(|name| *name != DEFAULT_CONTEXT))
    }

    /// True if a record says that there is this context.
    pub(crate) fn has_context(&self, context: &str) -> bool {
        context == DEFAULT_CONTEXT || self.named_contexts.contains(context)
    }
}

/// True for names under which there always are settings: those of all subjects, and of all contexts.
fn is_for_all(name: &str) -> bool {
    name.is_empty() || split(name).0 == GLOBAL_CONTEXT
}
