//! The registry as a state machine without I/O. Every node applies the topic's records in order, with the same result.
//! `decide/` turns requests into responses and new records.

mod apply;
mod context;
mod lookup;

use std::collections::{BTreeMap, BTreeSet, HashMap};

use crate::names::{DEFAULT_CONTEXT, GLOBAL_CONTEXT, join, split};
use crate::record::RegistryKey;
use crate::settings::{Config, Mode};
use context::SchemaContext;

pub(crate) use apply::{RegistryChange, SkipReason};
pub(crate) use context::SchemaVersion;
pub(crate) use lookup::{DeletedFilter, aliased};

/// The registry's state.
#[derive(Debug, Default)]
pub(crate) struct RegistryState {
    /// Contexts by name. A context is added when it gets a subject or a record names it.
    contexts: BTreeMap<String, SchemaContext>,
    /// The contexts that a record declares.
    named_contexts: BTreeSet<String>,
    /// Configs, by subject or context name.
    configs: BTreeMap<String, Config>,
    modes: BTreeMap<String, Mode>,
    /// The raw bytes of keys that another registry serialized differently. Compaction treats them as distinct keys, so
    /// they get a tombstone before this registry writes the same key.
    spellings: HashMap<RegistryKey, Vec<u8>>,
    /// The number of hard deletes. Schemas that were parsed earlier may reference the deleted ones.
    removals: u64,
}

impl RegistryState {
    /// See [`RegistryState::removals`].
    pub(crate) fn removals(&self) -> u64 {
        self.removals
    }

    /// Returns the size of all versions, including soft-deleted ones.
    pub(crate) fn bytes(&self) -> usize {
        self.contexts.values().map(|context| context.bytes).sum()
    }

    /// Returns the raw key that needs a tombstone before this key is written.
    pub(crate) fn other_spelling(&self, key: &RegistryKey) -> Option<&[u8]> {
        self.spellings.get(key).map(Vec::as_slice)
    }

    /// Returns the config of exactly this name. The global config (the empty name) always exists.
    pub(crate) fn config(&self, name: &str) -> Option<Config> {
        let always = || is_for_all(name).then(Config::default);
        self.configs.get(name).cloned().or_else(always).map(Config::with_level)
    }

    /// Returns the config of exactly this name, as it was written.
    pub(crate) fn own_config(&self, name: &str) -> Option<&Config> {
        self.configs.get(name)
    }

    /// Returns each name that is an alias, with its target as written.
    pub(crate) fn aliases(&self) -> impl Iterator<Item = (&str, &str)> {
        let aliases =
            self.configs.iter().filter_map(|(name, config)| Some((&**name, config.alias.as_deref()?)));
        aliases.filter(|(_, target)| !target.is_empty())
    }

    /// Returns the effective config for a name.
    pub(crate) fn config_in_scope(&self, name: &str) -> Config {
        match self.configs.get(name) {
            Some(own) if name.is_empty() => own.clone().with_level(),
            Some(own) => {
                let of_all = self.configs.get("").cloned().unwrap_or_default();
                own.clone().with_level().above(&of_all)
            }
            None => self.inherited_config(name).cloned().unwrap_or_default().with_level(),
        }
    }

    /// Returns the config that applies to a name that has none.
    pub(crate) fn inherited_config(&self, name: &str) -> Option<&Config> {
        self.in_scope(name, &self.configs)
    }

    /// Returns the mode of exactly this name.
    pub(crate) fn mode(&self, name: &str) -> Option<Mode> {
        self.modes.get(name).copied().or_else(|| is_for_all(name).then(Mode::default))
    }

    /// Returns whether a record sets the mode of this name.
    pub(crate) fn has_own_mode(&self, name: &str) -> bool {
        self.modes.contains_key(name)
    }

    /// Returns the effective mode for a name.
    pub(crate) fn mode_in_scope(&self, name: &str) -> Mode {
        self.modes.get(name).or_else(|| self.in_scope(name, &self.modes)).copied().unwrap_or_default()
    }

    /// Returns the names under a context that have their own mode.
    pub(crate) fn modes_below(&self, context: &str) -> Vec<String> {
        let is_below = |name: &&String| split(name).0 == context && !split(name).1.is_empty();
        self.modes.keys().filter(is_below).cloned().collect()
    }

    /// Returns the value that is set for a name's context, or for all contexts.
    fn in_scope<'a, T>(&self, name: &str, by_name: &'a BTreeMap<String, T>) -> Option<&'a T> {
        let (context, _) = split(name);
        by_name.get(&join(context, "")).or_else(|| by_name.get(&join(GLOBAL_CONTEXT, "")))
    }

    /// Returns all contexts, the default context first.
    pub(crate) fn contexts(&self) -> impl Iterator<Item = &str> {
        let named = self.named_contexts.iter().map(String::as_str);
        [DEFAULT_CONTEXT].into_iter().chain(named.filter(|name| *name != DEFAULT_CONTEXT))
    }

    /// Returns whether a record declares this context.
    pub(crate) fn has_context(&self, context: &str) -> bool {
        context == DEFAULT_CONTEXT || self.named_contexts.contains(context)
    }
}

/// Returns whether a name always has a config: the names for all subjects and for all contexts do.
fn is_for_all(name: &str) -> bool {
    name.is_empty() || split(name).0 == GLOBAL_CONTEXT
}
