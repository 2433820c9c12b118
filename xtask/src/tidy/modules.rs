//! Dependency rules for the modules within a crate.
//!
//! A crate's table lists all its modules, each with the modules that it may use. A module is a file or directory
//! directly under `src/`. Names that `lib.rs` re-exports belong to the module that defines them. Tests are exempt.

use std::collections::{BTreeMap, BTreeSet};

/// The modules of one crate, each with its allowed dependencies.
type DependencyTable = &'static [(&'static str, &'static [&'static str])];

/// The crates whose module dependencies are checked.
const CRATES: &[(&str, DependencyTable)] =
    &[("broker", BROKER), ("coordination", COORDINATION), ("log", LOG), ("security", SECURITY)];

/// The log's modules, lowest layer first. Each depends only on modules listed before it.
const LOG: DependencyTable = &[
    ("counters", &[]),
    ("decision", &[]),
    ("disk", &[]),
    ("fault", &[]),
    ("ids", &[]),
    ("layout", &[]),
    ("options", &[]),
    ("producers", &[]),
    ("entry", &["ids"]),
    ("error", &["disk", "fault", "ids", "producers"]),
    ("files", &["disk"]),
    ("monitor", &["disk"]),
    ("overlay", &["disk"]),
    ("requests", &[]),
    ("storage", &["disk", "monitor", "options"]),
    ("summary", &["ids"]),
    ("policy", &["entry", "options"]),
    ("pool", &[]),
    ("queue", &["entry", "fault"]),
    ("segment", &["disk", "error", "index"]),
    ("parallel", &["error"]),
    ("quarantine", &["disk", "error", "ids", "segment"]),
    ("index", &["disk"]),
    ("swap", &["disk", "segment"]),
    ("checkpoint", &["disk", "entry", "error", "ids", "index", "producers"]),
    (
        "partition",
        &[
            "checkpoint",
            "counters",
            "decision",
            "disk",
            "entry",
            "error",
            "fault",
            "files",
            "ids",
            "index",
            "monitor",
            "options",
            "policy",
            "producers",
            "quarantine",
            "queue",
            "requests",
            "segment",
            "swap",
        ],
    ),
    ("listener", &["ids", "partition", "storage"]),
    (
        "journal",
        &[
            "counters",
            "disk",
            "entry",
            "fault",
            "listener",
            "options",
            "partition",
            "policy",
            "pool",
            "queue",
            "storage",
        ],
    ),
    (
        "housekeeping",
        &[
            "checkpoint",
            "counters",
            "disk",
            "error",
            "fault",
            "ids",
            "index",
            "journal",
            "listener",
            "monitor",
            "options",
            "partition",
            "policy",
            "pool",
            "queue",
            "segment",
            "parallel",
            "storage",
            "swap",
        ],
    ),
    (
        "recovery",
        &[
            "checkpoint",
            "decision",
            "disk",
            "entry",
            "error",
            "fault",
            "housekeeping",
            "ids",
            "journal",
            "layout",
            "listener",
            "options",
            "partition",
            "parallel",
            "storage",
            "summary",
        ],
    ),
    (
        "manager",
        &[
            "disk",
            "error",
            "fault",
            "housekeeping",
            "ids",
            "journal",
            "layout",
            "listener",
            "monitor",
            "options",
            "partition",
            "quarantine",
            "recovery",
            "storage",
            "summary",
        ],
    ),
    (
        "directories",
        &[
            "disk",
            "error",
            "fault",
            "housekeeping",
            "ids",
            "journal",
            "layout",
            "listener",
            "manager",
            "options",
            "partition",
            "storage",
            "summary",
        ],
    ),
    (
        "offline",
        &[
            "directories",
            "disk",
            "error",
            "housekeeping",
            "ids",
            "journal",
            "layout",
            "listener",
            "options",
            "overlay",
            "partition",
            "producers",
            "recovery",
            "segment",
            "storage",
            "summary",
            "swap",
        ],
    ),
];

/// The broker's components, each with its own interface, and the layers between them and the requests.
const BROKER: DependencyTable = &[
    ("administration", &["client_metrics"]),
    (
        "api",
        &[
            "administration",
            "call",
            "client_metrics",
            "cluster",
            "connection",
            "fetches",
            "old_errors",
            "outcome",
            "parts",
            "schemas",
        ],
    ),
    ("audit_topic", &[]),
    ("balancer", &[]),
    (
        "broker",
        &[
            "administration",
            "api",
            "audit_topic",
            "balancer",
            "client_metrics",
            "cluster",
            "connection",
            "dead_letters",
            "fetches",
            "links",
            "on_behalf",
            "parts",
            "peer_handler",
            "requests",
            "shared_topic",
            "status",
            "tiering",
            "traffic",
        ],
    ),
    ("call", &["outcome"]),
    ("client_metrics", &["call"]),
    ("cluster", &[]),
    ("connection", &["parts", "traffic"]),
    ("dead_letters", &["administration", "audit_topic"]),
    ("dispatch", &["api", "call", "connection", "outcome", "requests"]),
    ("fetches", &["cluster", "old_errors", "traffic"]),
    ("links", &["administration", "parts"]),
    ("old_errors", &[]),
    ("on_behalf", &["connection", "outcome", "parts"]),
    ("outcome", &[]),
    (
        "parts",
        &[
            "administration",
            "balancer",
            "client_metrics",
            "cluster",
            "fetches",
            "requests",
            "schemas",
            "status",
            "traffic",
        ],
    ),
    ("peer_handler", &["api", "audit_topic", "on_behalf", "parts", "shared_topic"]),
    ("requests", &["call"]),
    ("schemas", &[]),
    ("shared_topic", &[]),
    ("status", &[]),
    ("throttling", &["call", "outcome"]),
    ("tiering", &[]),
    ("traffic", &[]),
];

/// The kinds of coordinators, above their shared runtime.
const COORDINATION: DependencyTable = &[
    ("coordinators", &[]),
    ("groups", &["coordinators"]),
    ("producers", &[]),
    ("shares", &["groups"]),
    ("transactions", &["coordinators", "groups", "producers"]),
];

/// Only access control uses other components.
const SECURITY: DependencyTable =
    &[("access", &["audit", "tokens"]), ("audit", &[]), ("quotas", &[]), ("tokens", &[])];

/// A product file of a crate, without its test items.
pub struct Source {
    /// Relative to the crate's `src/`.
    pub path: String,
    pub text: String,
}

/// Returns the violations. `sources` returns the files of a crate.
pub fn check_dependencies(sources: impl Fn(&str) -> Vec<Source>) -> Vec<String> {
    CRATES.iter().flat_map(|(name, table)| violations(name, table, &sources(name))).collect()
}

fn violations(name: &str, table: DependencyTable, sources: &[Source]) -> Vec<String> {
    let allowed: BTreeMap<&str, &[&str]> = table.iter().copied().collect();
    let mut violations = Vec::new();
    if let Some(cycle) = cycle(&allowed) {
        violations.push(format!("{name}: the table allows a cycle: {}", cycle.join(" -> ")));
    }
    let root = sources.iter().find(|source| source.path == "lib.rs");
    let exported = root.map(|root| exports(&root.text)).unwrap_or_default();
    let mut used: BTreeMap<(&str, String), &str> = BTreeMap::new();
    for source in sources.iter().filter(|source| source.path != "lib.rs") {
        let module = module_of(&source.path);
        if !allowed.contains_key(module) {
            violations.push(format!(
                "{name}: `{module}` is not in the table of xtask/src/tidy/modules.rs ({})",
                source.path
            ));
            continue;
        }
        for first in paths_after(&source.text, "crate::") {
            let target = exported.get(&first).cloned().unwrap_or(first);
            if target != module {
                used.entry((module, target)).or_insert(&source.path);
            }
        }
    }
    for (module, others) in table {
        for other in *others {
            if !used.contains_key(&(*module, (*other).to_owned())) {
                violations
                    .push(format!("{name}: `{module}` does not use `{other}`; remove it from the table"));
            }
        }
    }
    for ((module, target), path) in &used {
        if !allowed.get(module).is_some_and(|others| others.contains(&target.as_str())) {
            violations.push(format!("{name}: `{module}` uses `{target}` ({path})"));
        }
    }
    violations
}

/// Returns the module that a file belongs to.
fn module_of(path: &str) -> &str {
    path.split('/').next().unwrap_or(path).trim_end_matches(".rs")
}

/// Finds a dependency cycle in a graph of modules.
pub(super) fn cycle<'a>(allowed: &BTreeMap<&'a str, &[&'a str]>) -> Option<Vec<&'a str>> {
    fn walk<'a>(
        at: &'a str,
        allowed: &BTreeMap<&'a str, &[&'a str]>,
        path: &mut Vec<&'a str>,
        done: &mut BTreeSet<&'a str>,
    ) -> bool {
        if let Some(first) = path.iter().position(|module| *module == at) {
            path.drain(..first);
            path.push(at);
            return true;
        }
        if !done.insert(at) {
            return false;
        }
        path.push(at);
        let found =
            allowed.get(at).is_some_and(|next| next.iter().any(|next| walk(next, allowed, path, done)));
        if !found {
            path.pop();
        }
        found
    }
    let mut done = BTreeSet::new();
    allowed.keys().find_map(|start| {
        let mut path = Vec::new();
        walk(start, allowed, &mut path, &mut done).then_some(path)
    })
}

/// Maps the names that `lib.rs` imports to their modules.
fn exports(root: &str) -> BTreeMap<String, String> {
    let mut exports = BTreeMap::new();
    for (at, _) in root.match_indices("use ") {
        let Some(statement) = root[at + 4..].split(';').next() else { continue };
        let Some((module, names)) = statement.split_once("::") else { continue };
        for name in names.split(|c: char| !is_name(c)).filter(|name| !name.is_empty()) {
            exports.insert(name.to_owned(), module.trim().to_owned());
        }
    }
    exports
}

/// Returns the first segment after `prefix` of each path, including paths in brace groups.
fn paths_after(text: &str, prefix: &str) -> BTreeSet<String> {
    let mut names = BTreeSet::new();
    for (at, _) in text.match_indices(prefix) {
        let before = text[..at].chars().next_back();
        if before.is_some_and(|c| is_name(c) || c == '$') {
            continue;
        }
        let rest = &text[at + prefix.len()..];
        let Some(group) = rest.strip_prefix('{') else {
            names.extend(first_name(rest));
            continue;
        };
        let mut depth = 0;
        let mut start = 0;
        for (offset, c) in group.char_indices() {
            match c {
                '{' => depth += 1,
                '}' if depth > 0 => depth -= 1,
                ',' | '}' if depth == 0 => {
                    names.extend(first_name(&group[start..offset]));
                    start = offset + 1;
                    if c == '}' {
                        break;
                    }
                }
                _ => {}
            }
        }
    }
    names
}

fn first_name(path: &str) -> Option<String> {
    let name: String = path.trim_start().chars().take_while(|c| is_name(*c)).collect();
    (!name.is_empty()).then_some(name)
}

pub(super) fn is_name(c: char) -> bool {
    c.is_alphanumeric() || c == '_'
}

#[cfg(test)]
mod tests {
    use super::*;

    fn source(path: &str, text: &str) -> Source {
        Source { path: path.to_owned(), text: text.to_owned() }
    }

    #[test]
    fn forbidden_dependencies_are_found_in_every_import_style() {
        const TABLE: DependencyTable = &[("a", &["b"]), ("b", &[]), ("c", &["a"])];
        let sources = [
            source("lib.rs", "mod a;\npub use a::{One, inner::Two};\npub use b::Three;\n"),
            source("a/mod.rs", "use crate::b::X;\nuse crate::{a::inner, Three};"),
            source("a/inner.rs", "use crate::{\n    b::{Y, c::Z},\n    c,\n};"),
            source("b.rs", "fn f() { crate::One::new() }"),
            source("c.rs", "use crate::a::One; use crate::Two;"),
            source("d.rs", ""),
        ];
        assert_eq!(
            violations("log", TABLE, &sources),
            [
                "log: `d` is not in the table of xtask/src/tidy/modules.rs (d.rs)",
                "log: `a` uses `c` (a/inner.rs)",
                "log: `b` uses `a` (b.rs)",
            ]
        );
    }

    #[test]
    fn cycles_and_unused_entries_are_reported() {
        const TABLE: DependencyTable = &[("a", &["b"]), ("b", &["c"]), ("c", &["b"])];
        let sources = [source("a.rs", "use crate::b;"), source("b.rs", "use crate::c;"), source("c.rs", "")];
        assert_eq!(
            violations("log", TABLE, &sources),
            [
                "log: the table allows a cycle: b -> c -> b",
                "log: `c` does not use `b`; remove it from the table",
            ]
        );
    }
}
