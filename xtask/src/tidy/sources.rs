//! Rules for source files.

use super::modules::Source;
use anyhow::{Context, Result};
use std::fs;
use std::path::{Path, PathBuf};

const LINES: usize = 800;

/// The file types that are checked.
const EXTENSIONS: &[&str] = &["rs", "md", "js", "yml", "json"];

/// Calls that pure crates must not make.
const IMPURE: &[&str] = &[
    "tokio::",
    "std::fs",
    "std::net",
    "std::thread",
    "Instant::now",
    "SystemTime::now",
    "async fn",
    "async move",
];

/// The crates with threads or tasks that run in the cluster simulation.
const SIMULATED: &[&str] = &[
    "log",
    "meta",
    "raft",
    "quorum",
    "peer",
    "remote",
    "context",
    "partitions",
    "tiering",
    "links",
    "security",
    "coordination",
    "broker",
];
/// These bypass its scheduler. `chronik_base::thread` and `chronik_base::sync` have replacements.
const UNSIMULATED_WAITS: &[&str] = &[
    "use std::thread",
    "std::thread::spawn",
    "std::thread::Builder",
    "std::thread::scope",
    "std::thread::sleep",
    "std::sync::mpsc::channel",
    "std::sync::Condvar",
];

/// Crates that handle untrusted input, disk or network I/O.
const NO_PANIC: &[&str] = &[
    "protocol",
    "log",
    "auth",
    "context",
    "partitions",
    "tiering",
    "links",
    "security",
    "coordination",
    "broker",
    "node",
    "services",
    "store",
    "remote",
];

const PANICS: &[&str] = &[".unwrap()", ".expect(", "todo!(", "unimplemented!("];

/// The pure crates. In meta, the code that persists the image is exempt.
const PURE: &[&str] = &["protocol", "records", "replica", "coordinator", "config", "meta", "identity"];
const PURE_EXCEPT: &[&str] =
    &["crates/meta/src/store.rs", "crates/meta/src/writer.rs", "crates/meta/src/identity.rs"];

/// Every hand-written Rust file of the workspace.
pub struct Sources {
    files: Vec<File>,
    /// Markdown pages, alerts, dashboards and scripts.
    texts: Vec<File>,
}

pub(super) struct File {
    /// Relative to the repository root.
    pub(super) path: String,
    pub(super) text: String,
    /// Whether the file is test code: in a tests/ directory, or declared under `#[cfg(test)]`.
    pub(super) is_test: bool,
}

impl File {
    /// Returns the numbered lines of code, without comments and inline test items.
    pub(super) fn product_lines(&self) -> Vec<(usize, &str)> {
        product_lines(&self.text)
    }
}

impl Sources {
    pub fn load(root: &Path) -> Result<Self> {
        let mut paths = ["README.md", "CONTRIBUTING.md", "CHANGELOG.md"].map(|name| root.join(name)).to_vec();
        for directory in ["crates", "tools", "xtask", "docs", "deploy"] {
            collect(&root.join(directory), &mut paths)?;
        }
        paths.sort();
        let mut files = Vec::new();
        for path in paths {
            let text = fs::read_to_string(&path).with_context(|| format!("reading {}", path.display()))?;
            let relative = path.strip_prefix(root).unwrap_or(&path).to_string_lossy().into_owned();
            let is_test = relative.split('/').any(|part| matches!(part, "tests" | "benches" | "examples"));
            files.push(File { path: relative, text, is_test });
        }
        let test_modules: Vec<PathBuf> = files.iter().flat_map(test_modules).collect();
        for file in &mut files {
            file.is_test |= test_modules.iter().any(|module| Path::new(&file.path).starts_with(module));
        }
        let (files, texts) = files.into_iter().partition(|file| file.path.ends_with(".rs"));
        Ok(Self { files, texts })
    }

    /// Returns the Rust files and the other text files, without the data files of tests.
    pub(super) fn all(&self) -> impl Iterator<Item = &File> {
        self.files.iter().chain(self.texts.iter().filter(|file| !file.is_test))
    }

    /// Returns the Rust files that are compiled into the product.
    pub(super) fn product(&self) -> impl Iterator<Item = &File> {
        self.files.iter().filter(|file| !file.is_test && file.path.starts_with("crates/"))
    }

    pub fn impure(&self) -> Vec<String> {
        self.product_of(PURE)
            .filter(|file| !PURE_EXCEPT.iter().any(|path| file.path.starts_with(path)))
            .flat_map(|file| hits(file, IMPURE))
            .collect()
    }

    pub fn panics(&self) -> Vec<String> {
        self.product_of(NO_PANIC).flat_map(|file| hits(file, PANICS)).collect()
    }

    pub fn yielding_locks(&self) -> Vec<String> {
        let product = self.files.iter().filter(|file| file.path.starts_with("crates/"));
        product.flat_map(|file| hits(file, &["parking_lot::"])).collect()
    }

    pub fn unsimulated_waits(&self) -> Vec<String> {
        self.product_of(SIMULATED).flat_map(|file| hits(file, UNSIMULATED_WAITS)).collect()
    }

    pub fn too_long(&self) -> Vec<String> {
        self.files
            .iter()
            .filter(|file| !is_generated(&file.text))
            .map(|file| (file, file.text.lines().count()))
            .filter(|(_, lines)| *lines > LINES)
            .map(|(file, lines)| format!("{}: {lines} lines", file.path))
            .collect()
    }

    pub fn api_headers(&self) -> Vec<String> {
        let api_files = self.files.iter().filter(|file| {
            file.path
                .strip_prefix("crates/broker/src/api/p")
                .is_some_and(|rest| rest.starts_with(|c: char| c.is_ascii_digit()) && !rest.contains('/'))
                && !file.is_test
        });
        api_files
            .filter(|file| {
                let header: Vec<&str> =
                    file.text.lines().take_while(|line| line.starts_with("//!")).collect();
                !header.iter().any(|line| line.to_ascii_lowercase().contains("version"))
            })
            .map(|file| format!("{}: its header comment (//!) does not name versions", file.path))
            .collect()
    }

    /// Returns the names of the directories in crates/.
    pub fn product_crates(&self) -> Vec<&str> {
        let mut names: Vec<&str> = self.product().filter_map(|file| file.path.split('/').nth(1)).collect();
        names.dedup();
        names
    }

    /// Returns the product code of a crate, for the module dependency rules.
    pub fn modules_of(&self, name: &str) -> Vec<Source> {
        let directory = format!("crates/{name}/src/");
        let files = self.files.iter().filter(|file| !file.is_test);
        files
            .filter_map(|file| {
                let path = file.path.strip_prefix(&directory)?.to_owned();
                let code: Vec<&str> = product_lines(&file.text).into_iter().map(|(_, code)| code).collect();
                Some(Source { path, text: code.join("\n") })
            })
            .collect()
    }

    /// Returns the files of these crates that are compiled into the product.
    fn product_of<'a>(&'a self, crates: &'static [&'static str]) -> impl Iterator<Item = &'a File> {
        self.files.iter().filter(move |file| {
            !file.is_test && crates.iter().any(|name| file.path.starts_with(&format!("crates/{name}/src/")))
        })
    }
}

fn collect(directory: &Path, paths: &mut Vec<PathBuf>) -> Result<()> {
    for entry in fs::read_dir(directory).with_context(|| format!("listing {}", directory.display()))? {
        let path = entry?.path();
        if path.is_dir() {
            if path.file_name().is_some_and(|name| name != "target") {
                collect(&path, paths)?;
            }
        } else if path.extension().is_some_and(|extension| EXTENSIONS.iter().any(|known| extension == *known))
        {
            paths.push(path);
        }
    }
    Ok(())
}

fn is_generated(text: &str) -> bool {
    text.lines().take(5).any(|line| line.starts_with("//") && line.contains("enerated"))
}

/// Returns the possible paths of the modules that a file declares as `#[cfg(test)] mod name;`.
fn test_modules(file: &File) -> Vec<PathBuf> {
    let path = Path::new(&file.path);
    let parent = path.parent().unwrap_or(Path::new(""));
    let home = match path.file_stem().and_then(|stem| stem.to_str()) {
        Some("lib" | "main" | "mod") | None => parent.to_owned(),
        Some(stem) => parent.join(stem),
    };
    let lines: Vec<&str> = file.text.lines().map(str::trim).collect();
    lines
        .windows(2)
        .filter(|pair| is_test_attribute(pair[0]))
        .filter_map(|pair| pair[1].strip_prefix("mod ")?.strip_suffix(';'))
        .flat_map(|name| [home.join(format!("{name}.rs")), home.join(name)])
        .collect()
}

fn is_test_attribute(line: &str) -> bool {
    line.starts_with("#[cfg(test)]") || line.starts_with("#[cfg(any(test")
}

/// Returns the lines that contain one of the words, outside comments and inline test items.
fn hits(file: &File, words: &[&str]) -> Vec<String> {
    let mut hits = Vec::new();
    for (number, code) in product_lines(&file.text) {
        for word in words.iter().filter(|word| code.contains(**word)) {
            hits.push(format!("{}:{number}: {word}", file.path));
        }
    }
    hits
}

/// Returns the numbered lines of code, without comments and inline test items.
fn product_lines(text: &str) -> Vec<(usize, &str)> {
    let mut lines = Vec::new();
    // The closing line of the test item being skipped. rustfmt gives it the item's own indentation.
    let mut skip_until: Option<String> = None;
    let mut test_attribute = false;
    for (number, line) in text.lines().enumerate() {
        if let Some(end) = &skip_until {
            if line == end {
                skip_until = None;
            }
            continue;
        }
        let code = line.trim_start();
        if is_test_attribute(code) {
            test_attribute = true;
            continue;
        }
        if test_attribute && !code.starts_with("#[") {
            test_attribute = false;
            if code.ends_with('{') {
                skip_until = Some(format!("{}}}", &line[..line.len() - code.len()]));
            }
            continue;
        }
        if !code.starts_with("//") {
            lines.push((number + 1, code.split(" // ").next().unwrap_or(code)));
        }
    }
    lines
}

#[cfg(test)]
mod tests {
    use super::*;

    fn file(text: &str) -> File {
        File { path: "crates/log/src/segment.rs".to_owned(), text: text.to_owned(), is_test: false }
    }

    #[test]
    fn tests_and_comments_may_unwrap_and_code_may_not() {
        let text = "fn a() {\n    b().unwrap();\n}\n// c().unwrap()\n#[cfg(test)]\nmod tests {\n    fn d() {\n        \
                    e().unwrap();\n    }\n}\nfn f() {\n    g().unwrap();\n}\n";
        assert_eq!(
            hits(&file(text), PANICS),
            ["crates/log/src/segment.rs:2: .unwrap()", "crates/log/src/segment.rs:12: .unwrap()"]
        );
    }

    #[test]
    fn a_module_declared_for_tests_is_found_beside_its_parent() {
        let modules = test_modules(&file("#[cfg(test)]\nmod recovery_tests;\n"));
        assert!(modules.contains(&PathBuf::from("crates/log/src/segment/recovery_tests.rs")), "{modules:?}");
    }
}
