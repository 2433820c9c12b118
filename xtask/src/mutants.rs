//! The deliberate bugs in `tools/mutants/`. They are applied to a copy of the workspace, each behind a switch.

use crate::shell;
use anyhow::{Context, Result, bail, ensure};
use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::ops::Range;
use std::path::{Path, PathBuf};

/// The environment variable that names the active mutant.
pub const SWITCH: &str = "SIMULATION_MUTANT";
const DIRECTORY: &str = "tools/mutants";
/// What a build needs.
const COPIED: [&str; 5] = ["Cargo.toml", "Cargo.lock", "crates", "tools", "xtask"];

/// A bug that a simulator must catch.
#[derive(Debug, PartialEq)]
pub struct Mutant {
    pub name: String,
    /// The name of its file, such as `cluster`.
    pub simulator: String,
    /// The simulator's flags that expose it soonest.
    pub flags: Vec<String>,
    replacements: Vec<Replacement>,
}

#[derive(Debug, PartialEq)]
struct Replacement {
    file: String,
    /// Consecutive lines, without their indentation. The first and the last may be partial.
    original: Vec<String>,
    mutated: String,
}

/// Reads all mutants.
pub fn load(root: &Path) -> Result<Vec<Mutant>> {
    let mut mutants = Vec::new();
    for file in files(root, Path::new(DIRECTORY))? {
        let simulator = file.file_stem().unwrap_or_default().to_string_lossy();
        let parsed = parse(&simulator, &fs::read_to_string(root.join(&file))?);
        mutants.extend(parsed.with_context(|| file.display().to_string())?);
    }
    let mut names = BTreeSet::new();
    match mutants.iter().find(|mutant| !names.insert(&mutant.name)) {
        Some(second) => bail!("two mutants are named {}", second.name),
        None => Ok(mutants),
    }
}

fn parse(simulator: &str, text: &str) -> Result<Vec<Mutant>> {
    let (mut mutants, mut file) = (Vec::<Mutant>::new(), "");
    for (line, number) in text.lines().zip(1..).filter(|(line, _)| !line.is_empty() && !line.starts_with('#'))
    {
        let replacements = mutants.last_mut().map(|mutant| &mut mutant.replacements);
        match (line.split_at_checked(2), replacements) {
            (Some(("- ", original)), Some(replacements)) if !file.is_empty() => {
                match replacements.last_mut().filter(|last| last.mutated.is_empty()) {
                    Some(last) => last.original.push(original.into()),
                    None => replacements.push(Replacement {
                        file: file.into(),
                        original: vec![original.into()],
                        mutated: String::new(),
                    }),
                }
            }
            (Some(("+ ", mutated)), Some(replacements)) if !replacements.is_empty() => {
                replacements.last_mut().into_iter().for_each(|last| last.mutated += &format!("{mutated} "));
            }
            (_, Some(_)) if line.ends_with(".rs") => file = line,
            _ if let Some((name, flags)) = line.strip_prefix('[').and_then(|rest| rest.split_once(']')) => {
                let flags = flags.split_whitespace().map(str::to_owned).collect();
                mutants.push(Mutant {
                    name: name.into(),
                    simulator: simulator.into(),
                    flags,
                    replacements: Vec::new(),
                });
                file = "";
            }
            _ => bail!(
                "line {number} must be `[Name] flags`, a path, `- original` or `+ mutated`, in this order"
            ),
        }
    }
    Ok(mutants)
}

impl Mutant {
    /// Applies the replacements to `texts`, to which `read` adds their files.
    fn apply(
        &self,
        texts: &mut BTreeMap<PathBuf, String>,
        read: impl Fn(&str) -> Result<String>,
    ) -> Result<()> {
        let Self { name, simulator, .. } = self;
        let is_switched = self.replacements.iter().any(|one| one.mutated.contains("PLANTED"));
        ensure!(is_switched, "{name} in {DIRECTORY}/{simulator}.txt does not use PLANTED");
        let switch = format!(
            "({{ static IS_ON: std::sync::LazyLock<bool> = \
             std::sync::LazyLock::new(|| std::env::var({SWITCH:?}).is_ok_and(|name| name == {name:?})); *IS_ON }})"
        );
        for Replacement { file, original, mutated } in &self.replacements {
            let text = texts.remove(Path::new(file)).map_or_else(|| read(file), Ok)?;
            let text = texts.entry(file.into()).or_insert(text);
            match &occurrences(text, original)[..] {
                [only] => text.replace_range(only.clone(), &mutated.replace("PLANTED", &switch)),
                all => bail!(
                    "{file} has `{}` {} times; adapt {name} in {DIRECTORY}/{simulator}.txt",
                    original.join(" "),
                    all.len()
                ),
            }
        }
        Ok(())
    }
}

fn occurrences(text: &str, lines: &[String]) -> Vec<Range<usize>> {
    let range = |(start, _)| {
        let rest = lines
            .iter()
            .try_fold(&text[start..], |rest, line| rest.trim_start().strip_prefix(line.trim()))?;
        Some(start..text.len() - rest.len())
    };
    text.match_indices(lines.first().map_or("", |line| line.trim())).filter_map(range).collect()
}

/// Returns the mutated files, and why any mutant does not apply.
fn apply_all(root: &Path) -> Result<(BTreeMap<PathBuf, String>, Vec<String>)> {
    let read =
        |file: &str| fs::read_to_string(root.join(file)).with_context(|| format!("a mutant changes {file}"));
    let mut texts = BTreeMap::new();
    let errors = load(root)?.into_iter().filter_map(|mutant| mutant.apply(&mut texts, read).err());
    let errors = errors.map(|error| format!("{error:#}")).collect();
    Ok((texts, errors))
}

/// Returns why any mutant does not apply.
pub fn check(root: &Path) -> Vec<String> {
    apply_all(root).map_or_else(|error| vec![format!("{error:#}")], |(_, errors)| errors)
}

/// Updates the mutated copy of the workspace. Unchanged files keep their times, so its build is incremental.
pub fn update_copy(copy: &Path) -> Result<()> {
    let root = shell::root()?;
    let (mut mutated, errors) = apply_all(&root)?;
    ensure!(errors.is_empty(), "{}", errors.join("\n"));
    for top in COPIED.map(Path::new) {
        for file in files(copy, top)?.iter().filter(|file| !root.join(file).exists()) {
            fs::remove_file(copy.join(file))?;
            // An empty directory would count as a member of the workspace.
            file.ancestors().skip(1).try_for_each(|parent| fs::remove_dir(copy.join(parent))).ok();
        }
        for file in files(&root, top)? {
            let bytes =
                mutated.remove(&file).map_or_else(|| fs::read(root.join(&file)), |text| Ok(text.into()))?;
            let path = copy.join(file);
            if fs::read(&path).ok().as_ref() != Some(&bytes) {
                fs::create_dir_all(path.parent().unwrap_or(copy))?;
                fs::write(&path, bytes).with_context(|| format!("writing {}", path.display()))?;
            }
        }
    }
    Ok(())
}

/// Returns the files at or below a path, in order and relative to `root`.
fn files(root: &Path, path: &Path) -> Result<Vec<PathBuf>> {
    if !root.join(path).is_dir() {
        return Ok(Vec::from_iter(root.join(path).is_file().then(|| path.to_owned())));
    }
    let mut found = Vec::new();
    for entry in fs::read_dir(root.join(path))? {
        found.extend(files(root, &path.join(entry?.file_name()))?);
    }
    found.sort();
    Ok(found)
}

#[cfg(test)]
mod tests {
    use super::*;

    const LIST: &str =
        "# A comment.\n[NoFsync] --episode storm\nlog.rs\n- fsync();\n+ if !PLANTED {\n+ fsync(); }\n";

    fn mutate(list: &str, source: &str) -> Result<String> {
        let mut texts = BTreeMap::new();
        parse("cluster", list)?[0].apply(&mut texts, |_| Ok(source.to_owned()))?;
        Ok(texts.into_values().collect())
    }

    #[test]
    fn a_replacement_is_put_behind_its_switch() {
        assert_eq!(parse("cluster", LIST).unwrap()[0].flags, ["--episode", "storm"]);
        let mutated = mutate(LIST, "write(); fsync();").unwrap();
        assert!(
            mutated.starts_with("write(); if !({ static") && mutated.ends_with("}) { fsync(); } "),
            "{mutated}"
        );
        assert!(mutated.contains("name == \"NoFsync\""), "{mutated}");
    }

    #[test]
    fn an_original_can_span_lines() {
        let list = "[Early]\nlog.rs\n- fsync();\n- respond();\n+ PLANTED";
        let mutated = mutate(list, "fsync();\nfsync();\n    respond(); end").unwrap();
        assert!(mutated.starts_with("fsync();\n({") && mutated.ends_with("})  end"), "{mutated}");
    }

    #[test]
    fn a_mutant_must_match_once_and_have_a_switch() {
        let error = |list: &str, source| mutate(list, source).unwrap_err().to_string();
        assert!(error(LIST, "write();").contains("0 times"));
        assert!(error(LIST, "fsync(); fsync();").contains("2 times"));
        assert!(error(&LIST.replace("PLANTED", "true"), "fsync();").contains("does not use PLANTED"));
        assert!(error("[NoFsync]\n- fsync();", "").contains("line 2"));
    }
}
