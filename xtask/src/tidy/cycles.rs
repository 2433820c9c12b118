//! Checks that the modules of a crate form no import cycle, at any nesting level.
//!
//! A level consists of a module's own file and its submodules, each with everything below it. A re-exported name
//! belongs to the module that defines it, and re-exporting a name is not a use of it. Tests are exempt.
//!
//! The check reads paths, so it does not see a call to a method whose `impl` block is in another module than its type.

use super::modules::{Source, cycle, is_name};
use std::collections::{BTreeMap, BTreeSet};

/// Ends the resolution of imports that refer to each other.
const IMPORT_DEPTH_MAX: usize = 8;

/// The segments of a path. The crate root has none.
type Segments<'a> = Vec<&'a str>;

/// Returns one cycle for each level of `crates` that has any. `sources` returns the files of a crate.
pub fn check(crates: &[&str], sources: impl Fn(&str) -> Vec<Source>) -> Vec<String> {
    crates.iter().flat_map(|name| violations(name, &sources(name))).collect()
}

fn violations(name: &str, sources: &[Source]) -> Vec<String> {
    let tree =
        ModuleTree(sources.iter().map(|file| (module_path(&file.path), Module::parse(file))).collect());
    // For each level, the edges between its members, each with an example.
    let mut levels: BTreeMap<Segments<'_>, BTreeMap<(&str, &str), String>> = BTreeMap::new();
    for (from, module) in &tree.0 {
        for path in &module.used {
            let Some(to) = tree.owner(from, path, 0).filter(|to| to != from) else { continue };
            let depth = from.iter().zip(&to).take_while(|(a, b)| a == b).count();
            let edge = (*from.get(depth).unwrap_or(&"self"), *to.get(depth).unwrap_or(&"self"));
            let edges = levels.entry(from[..depth].to_vec()).or_default();
            edges.entry(edge).or_insert_with(|| format!("{} uses {}", module.file, path.join("::")));
        }
    }
    let mut violations = Vec::new();
    for (level, edges) in &levels {
        let mut graph: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
        edges.keys().for_each(|(from, to)| graph.entry(from).or_default().push(to));
        if let Some(cycle) = cycle(&graph.iter().map(|(from, to)| (*from, to.as_slice())).collect()) {
            let examples: Vec<&str> = cycle.windows(2).map(|pair| &*edges[&(pair[0], pair[1])]).collect();
            let level = [&[name], level.as_slice()].concat().join("::");
            violations.push(format!("{level}: {} ({})", cycle.join(" -> "), examples.join(", ")));
        }
    }
    violations
}

fn module_path(file: &str) -> Segments<'_> {
    let is_root = matches!(file, "lib.rs" | "main.rs");
    file.trim_end_matches(".rs").split('/').filter(|name| *name != "mod" && !is_root).collect()
}

struct ModuleTree<'a>(BTreeMap<Segments<'a>, Module<'a>>);

impl<'a> ModuleTree<'a> {
    /// Returns the module that defines what `path` names in module `at`, if it is in this crate.
    fn owner(&self, at: &[&'a str], path: &[&'a str], depth: usize) -> Option<Segments<'a>> {
        let module = self.0.get(at).filter(|_| depth <= IMPORT_DEPTH_MAX)?;
        match path {
            [] | ["*"] => Some(at.to_vec()),
            ["crate", rest @ ..] => self.owner(&[], rest, depth),
            ["super", rest @ ..] => self.owner(at.split_last()?.1, rest, depth),
            ["self", rest @ ..] => self.owner(at, rest, depth),
            [name, rest @ ..] => {
                let child = [at, &[*name]].concat();
                let through = |import: &[&'a str], rest| self.owner(at, &[import, rest].concat(), depth + 1);
                if self.0.contains_key(&child) {
                    self.owner(&child, rest, depth)
                } else if let Some(import) = module.imports.get(name) {
                    through(import, rest)
                } else if module.defined.contains(name) {
                    Some(at.to_vec())
                } else {
                    // Macros define names too, so one that no glob provides is taken to be the module's own.
                    let provided = |glob: &Segments<'a>| {
                        through(glob, path).filter(|owner| self.0[owner].defined.contains(name))
                    };
                    let globs = module.globs.iter().filter(|glob| glob.first() != Some(name));
                    let is_own = name.starts_with(char::is_uppercase) || rest.is_empty();
                    globs.filter_map(provided).min().or_else(|| is_own.then(|| at.to_vec()))
                }
            }
        }
    }
}

#[derive(Default)]
struct Module<'a> {
    file: &'a str,
    defined: BTreeSet<&'a str>,
    imports: BTreeMap<&'a str, Segments<'a>>,
    /// The modules whose names are all re-exported.
    globs: Vec<Segments<'a>>,
    used: BTreeSet<Segments<'a>>,
}

impl<'a> Module<'a> {
    fn parse(source: &'a Source) -> Self {
        let mut module = Self { file: &source.path, ..Self::default() };
        let tokens = tokens(&source.text);
        // For each open brace, whether it starts an inline module.
        let mut braces = Vec::new();
        let mut rest = tokens.as_slice();
        while let [token, after @ ..] = rest {
            let before = &tokens[..tokens.len() - rest.len()];
            if *token == "use" || !token.starts_with(is_name) {
                match *token {
                    "{" => braces.push(matches!(before, [.., "mod", _])),
                    "}" => drop(braces.pop()),
                    _ => {}
                }
                rest = after;
                continue;
            }
            for (name, mut path) in take_paths(&mut rest, Vec::new()) {
                let inline = braces.iter().filter(|is_module| **is_module).count();
                path.iter_mut().take(inline).filter(|part| **part == "super").for_each(|part| *part = "self");
                match before {
                    [.., "pub" | ")", "use"] if name == "*" => {
                        module.globs.push(path[..path.len() - 1].to_vec())
                    }
                    [.., "pub" | ")", "use"] => module.import(name, path),
                    [.., "use"] => {
                        module.used.insert(path.clone());
                        module.import(name, path);
                    }
                    [.., "struct" | "enum" | "trait" | "type" | "fn" | "const" | "static" | "mod"] => {
                        module.defined.insert(name);
                    }
                    [.., "." | "::"] | [.., "pub", "(", "in"] => {}
                    // A single lowercase name that is not called is a variable, a field or a keyword.
                    _ if path.len() > 1
                        || name.starts_with(char::is_uppercase)
                        || rest.first() == Some(&"(") =>
                    {
                        module.used.insert(path);
                    }
                    _ => {}
                }
            }
        }
        module
    }

    fn import(&mut self, name: &'a str, path: Segments<'a>) {
        // An inline module's import from its own file adds no name to the file.
        if path != ["self", name] {
            self.imports.entry(name).or_insert(path);
        }
    }
}

/// Consumes a path or a tree of imports. Returns each path with the name that it binds.
fn take_paths<'a>(tokens: &mut &[&'a str], mut path: Segments<'a>) -> Vec<(&'a str, Segments<'a>)> {
    while let Some(&token) = tokens.split_off_first() {
        if token == "{" {
            let mut paths = Vec::new();
            while tokens.first().is_some_and(|next| *next != "}") {
                paths.extend(take_paths(tokens, path.clone()));
                let end = tokens.iter().position(|next| matches!(*next, "," | "}")).unwrap_or(tokens.len());
                *tokens = tokens[end..].strip_prefix(&[","]).unwrap_or(&tokens[end..]);
            }
            tokens.split_off_first();
            return paths;
        }
        if token != "self" || path.is_empty() {
            path.push(token);
        }
        match tokens {
            ["::", next, ..] if *next != "<" => *tokens = &tokens[1..],
            ["as", alias, ..] => return vec![(alias, path)],
            _ => break,
        }
    }
    vec![(path.last().copied().unwrap_or_default(), path)]
}

/// Splits code into names, `::`, string and character literals, and single characters.
fn tokens(mut text: &str) -> Vec<&str> {
    let mut tokens = Vec::new();
    while let Some(first) = text.chars().next() {
        let length = match text.as_bytes() {
            [b':', b':', ..] => Some(2),
            [b'\'', b'\\', _, b'\'', ..] => Some(4),
            [b'\'', _, b'\'', ..] => Some(3),
            [b'#', b'"', ..] => text[2..].find("\"#").map(|end| end + 4),
            [b'"', rest @ ..] => {
                let mut is_escaped = false;
                let end = rest.iter().position(|byte| {
                    let is_end = *byte == b'"' && !is_escaped;
                    is_escaped = *byte == b'\\' && !is_escaped;
                    is_end
                });
                end.map(|end| end + 2)
            }
            _ if is_name(first) => text.find(|c| !is_name(c)),
            _ => Some(first.len_utf8()),
        };
        let (token, rest) = text.split_at(length.unwrap_or(text.len()));
        tokens.push(token);
        text = rest.trim_start();
    }
    tokens
}

#[cfg(test)]
mod tests {
    use super::*;

    fn cycles(files: &[(&str, &str)]) -> Vec<String> {
        let source = |&(path, text): &(&str, &str)| Source { path: path.to_owned(), text: text.to_owned() };
        violations("x", &files.iter().map(source).collect::<Vec<_>>())
    }

    #[test]
    fn a_cycle_is_found_in_every_import_style() {
        for text in [
            "use crate::a::A;",
            "use super::a::*;",
            "use crate::{b::{self, B as C}, a};",
            "use crate::Renamed;",
            "use crate::Globbed;",
            "fn f() { g('\"', crate::a::h::<u8>()) }",
            "mod inline { use super::super::a::A; }",
        ] {
            let found = cycles(&[
                ("lib.rs", "pub use a::{A as Renamed}; pub use a::*;"),
                ("a.rs", "use crate::b::B; pub struct Globbed;"),
                ("b.rs", text),
            ]);
            assert!(found.concat().starts_with("x: a -> b -> a ("), "{text}: {found:?}");
        }
    }

    #[test]
    fn each_level_reports_its_cycle() {
        let found = cycles(&[
            ("lib.rs", ""),
            ("a/mod.rs", "pub(crate) use one::One;"),
            ("a/one.rs", "use super::two::Two; use crate::b::B;"),
            ("a/two.rs", "use super::One;"),
            ("b.rs", "pub use inner::Inner; struct B(Inner);"),
            ("b/inner.rs", "use super::B; use crate::a::two;"),
        ]);
        assert_eq!(
            found,
            [
                "x: a -> b -> a (a/one.rs uses crate::b::B, b/inner.rs uses crate::a::two)",
                "x::a: one -> two -> one (a/one.rs uses super::two::Two, a/two.rs uses super::One)",
                "x::b: inner -> self -> inner (b/inner.rs uses super::B, b.rs uses Inner)",
            ]
        );
    }

    #[test]
    fn re_exports_strings_variables_and_visibilities_are_not_uses() {
        let found = cycles(&[
            ("lib.rs", "mod a; pub use a::A; pub use std::fs::File; fn root(a: b::B) { a.a(\"\\\" a::A\") }"),
            ("a.rs", "use crate::root;"),
            ("b.rs", "use crate::File; pub(super) struct B; mod inline { use super::B; }"),
        ]);
        assert_eq!(found, [""; 0]);
    }

    #[test]
    fn every_crate_is_checked() {
        let source = |path: &str, text: &str| Source { path: path.to_owned(), text: text.to_owned() };
        let sources = |_: &str| {
            vec![
                source("main.rs", ""),
                source("a.rs", "use crate::b::B;"),
                source("b.rs", "use crate::a::A;"),
            ]
        };
        let found = check(&["log", "new"], sources);
        assert!(matches!(&found[..], [_, cycle] if cycle.starts_with("new: a -> b -> a")), "{found:?}");
    }
}
