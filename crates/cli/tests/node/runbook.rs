//! Follows a runbook in `docs/guides/`: runs its commands in order, against real processes.
//!
//! Commands are the lines of code blocks that are unlabelled or labelled `sh`. Other blocks (`text`, `yaml`) are
//! skipped. A test maps the page's example hosts and directories to its own, and then takes one command after the
//! other, naming a part of each so that the test and the page can't drift apart:
//!
//! ```text
//! let mut book = Runbook::open("rolling-restart");
//! book.set("10.0.0.1:9092", &nodes[0].bootstrap).set("/var/lib/chronik", &data_dir);
//! book.run("cluster status");
//! let node = book.start("raft-cluster");
//! ```
//! The test fails if it ends before every command was taken.

#![allow(dead_code, reason = "each runbook needs only some of the methods")]

use std::collections::BTreeMap;
use std::path::Path;
use std::process::{Command, Output, Stdio};

use tempfile::TempDir;

use crate::common::{Node, stderr, stdout};

/// Example values that must be substituted before a command may run.
const EXAMPLES: [&str; 6] = ["10.0.", "10.1.", ":9092", "/var/lib/", "/etc/", "example.com"];

/// A page of commands, and how far a test has followed it.
pub struct Runbook {
    name: String,
    /// Each command with the `##` heading above it.
    commands: Vec<(String, String)>,
    next: usize,
    substitutions: BTreeMap<String, String>,
    /// The commands' working directory.
    directory: TempDir,
}

impl Runbook {
    /// Reads `docs/guides/{name}.md`.
    pub fn open(name: &str) -> Self {
        let path = Path::new(env!("CARGO_MANIFEST_DIR")).join(format!("../../docs/guides/{name}.md"));
        Self::parse(name, &std::fs::read_to_string(path).unwrap())
    }

    /// One `##` section of a page that several tests share. `tested` lists the headings of all those tests, and must
    /// cover every section that has commands.
    pub fn section(name: &str, heading: &str, tested: &[&str]) -> Self {
        let mut book = Self::open(name);
        for (section, command) in &book.commands {
            assert!(tested.contains(&section.as_str()), "{name}: no test runs `{command}` in {section:?}");
        }
        book.commands.retain(|(section, _)| section == heading);
        assert!(!book.commands.is_empty(), "{name} has no commands in {heading:?}");
        book
    }

    /// The commands of any Markdown text.
    pub fn parse(name: &str, page: &str) -> Self {
        let (mut commands, mut heading, mut command) = (Vec::new(), "", String::new());
        let mut language = None;
        for line in page.lines().map(str::trim) {
            match (line.strip_prefix("```"), language) {
                (Some(label), None) => language = Some(label),
                (Some(_), Some(_)) => language = None,
                (None, None) => heading = line.strip_prefix("## ").unwrap_or(heading),
                (None, Some("" | "sh")) if !line.is_empty() && !line.starts_with('#') => {
                    let line = line.split_once(" # ").map_or(line, |(code, _)| code.trim_end());
                    command.push_str(line.trim_end_matches('\\'));
                    if !line.ends_with('\\') {
                        commands.push((heading.to_owned(), std::mem::take(&mut command)));
                    }
                }
                (None, Some(_)) => {}
            }
        }
        assert!(!commands.is_empty(), "{name} has no commands");
        let directory = TempDir::new().unwrap();
        Self { name: name.to_owned(), commands, next: 0, substitutions: BTreeMap::new(), directory }
    }

    /// Replaces `example` with `actual` in all later commands. The longest example wins, and a later call overrides.
    pub fn set(&mut self, example: &str, actual: impl ToString) -> &mut Self {
        self.substitutions.insert(example.to_owned(), actual.to_string());
        self
    }

    /// Runs the next command, which must contain `expected` and succeed. Returns its standard output.
    pub fn run(&mut self, expected: &str) -> String {
        let output = self.attempt(expected);
        let (printed, errors) = (stdout(&output), stderr(&output));
        assert!(output.status.success(), "{}: `{expected}`: {}\n{printed}{errors}", self.name, output.status);
        printed
    }

    /// Runs the next command, which must contain `expected` and may fail.
    pub fn attempt(&mut self, expected: &str) -> Output {
        let line = self.take(expected);
        self.shell(&line).stdin(Stdio::null()).output().unwrap()
    }

    /// Runs the next command, which starts a node, and waits until the node serves.
    pub fn start(&mut self, expected: &str) -> Node {
        Node::start_command(&mut self.command(expected))
    }

    /// The next command, not yet started. The shell execs it, so signals reach it.
    pub fn command(&mut self, expected: &str) -> Command {
        let line = self.take(expected);
        self.shell(&format!("exec env {line}"))
    }

    /// Takes the next command without running it, for one that the test performs itself, such as `systemctl stop`.
    pub fn take(&mut self, expected: &str) -> String {
        let Some((_, command)) = self.commands.get(self.next) else {
            panic!("{}: no command is left for `{expected}`", self.name)
        };
        assert!(command.contains(expected), "{}: expected `{expected}`, found `{command}`", self.name);
        self.next += 1;
        self.substitute(command)
    }

    /// Goes back to the nearest earlier command that contains `expected`, for steps that are repeated.
    pub fn back_to(&mut self, expected: &str) {
        let taken = &self.commands[..self.next];
        self.next = taken.iter().rposition(|(_, command)| command.contains(expected)).unwrap();
    }

    /// Substitutes in one pass, so that an actual value is never mistaken for an example.
    fn substitute(&self, command: &str) -> String {
        let (mut line, mut untouched, mut rest) = (String::new(), String::new(), command);
        while let Some(first) = rest.chars().next() {
            let matching = self.substitutions.iter().filter(|(example, _)| rest.starts_with(*example));
            if let Some((example, actual)) = matching.max_by_key(|(example, _)| example.len()) {
                line.push_str(actual);
                rest = &rest[example.len()..];
            } else {
                line.push(first);
                untouched.push(first);
                rest = &rest[first.len_utf8()..];
            }
        }
        for example in EXAMPLES {
            assert!(!untouched.contains(example), "{}: {example} is not substituted in `{line}`", self.name);
        }
        line
    }

    /// A shell that finds the binary under test as `chronik`. A command without `--bootstrap-server` goes to the
    /// substitute for `localhost:9092`, and fails without one.
    pub fn shell(&self, line: &str) -> Command {
        let properties = self.directory.path().join("client.properties");
        let servers = self.substitutions.get("localhost:9092").map_or("", String::as_str);
        std::fs::write(&properties, format!("bootstrap.servers={servers}\n")).unwrap();
        let binaries = Path::new(env!("CARGO_BIN_EXE_chronik")).parent().unwrap();
        let mut shell = chronik_node_launcher::without_settings(Command::new("sh"));
        shell
            .arg("-c")
            // `Node::start_command` does not keep a command's working directory.
            .arg(format!("cd '{}' || exit; {line}", self.directory.path().display()))
            .env("PATH", format!("{}:{}", binaries.display(), std::env::var("PATH").unwrap()))
            .env(chronik_config::COMMAND_CONFIG_VARIABLE, properties);
        shell
    }
}

impl Drop for Runbook {
    fn drop(&mut self) {
        if let Some((_, command)) = self.commands.get(self.next).filter(|_| !std::thread::panicking()) {
            panic!("{}: `{command}` was not run", self.name);
        }
    }
}

const PAGE: &str = "1. Step\n   ```sh\n   echo 10.0.0.1:9092 \\\n     10.0.0.1   # note\n   ```\n```text\noutput\n```\n```\nfalse\n```";

#[test]
fn commands_run_in_order_with_substitutions() {
    let mut book = Runbook::parse("page", PAGE);
    book.set("10.0.0.1", "host").set("10.0.0.1:9092", "address");
    assert_eq!(book.run("echo"), "address host\n");
    assert_eq!(book.attempt("false").status.code(), Some(1));
}

#[test]
#[should_panic(expected = "`false` was not run")]
fn a_command_that_was_not_run_fails_the_test() {
    Runbook::parse("page", PAGE).set("10.0.0.1:9092", "address").set("10.0.0.1", "host").run("echo");
}

#[test]
#[should_panic(expected = "is not substituted")]
fn a_command_with_an_example_address_does_not_run() {
    Runbook::parse("page", PAGE).run("echo");
}
