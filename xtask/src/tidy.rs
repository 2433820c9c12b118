//! `cargo xtask tidy`: checks the style guide.

mod cycles;
mod dependencies;
mod features;
mod links;
mod modules;
mod portability;
mod sources;
mod words;

use crate::crate_graph::Metadata;
use crate::{mutants, shell};
use anyhow::{Result, bail};

/// A rule and its violations.
struct Finding {
    rule: &'static str,
    violations: Vec<String>,
}

/// Runs every check, and prints each rule with its violations.
pub fn run() -> Result<()> {
    let metadata = Metadata::load(&[])?;
    let optional: Vec<String> =
        metadata.features().filter(|feature| feature != dependencies::OPENSSL_FEATURE).collect();
    let with_all_features = Metadata::load(&optional)?;
    let root = shell::root()?;
    let files = sources::Sources::load(&root)?;
    let findings = [
        Finding {
            rule: "crates have only allowed dependencies",
            violations: dependencies::check_dependencies(&metadata),
        },
        Finding {
            rule: "product crates depend on tools/ only for tests",
            violations: dependencies::product_on_tools(&metadata),
        },
        Finding {
            rule: "pure crates do not depend on an async runtime",
            violations: dependencies::pure(&metadata),
        },
        Finding {
            rule: "no feature pulls in a banned crate",
            violations: dependencies::banned(&with_all_features),
        },
        Finding { rule: "the tests reuse the build of `cargo run`", violations: features::check()? },
        Finding {
            rule: "the product uses the locks of chronik_base::sync",
            violations: files.yielding_locks(),
        },
        Finding {
            rule: "simulated crates use the threads and channels of chronik_base",
            violations: files.unsimulated_waits(),
        },
        Finding {
            rule: "modules have only allowed dependencies within their crate",
            violations: modules::check_dependencies(|name| files.modules_of(name)),
        },
        Finding {
            rule: "modules form no import cycle",
            violations: cycles::check(&files.product_crates(), |name| files.modules_of(name)),
        },
        Finding { rule: "pure crates do no I/O and read no clock", violations: files.impure() },
        Finding {
            rule: "only the platform crate makes Linux-specific calls",
            violations: files.product().flat_map(portability::system_specific).collect(),
        },
        Finding {
            rule: "crates that handle input or I/O have no explicit panics",
            violations: files.panics(),
        },
        Finding { rule: "every mutant applies", violations: mutants::check(&root) },
        Finding { rule: "hand-written files stay below 800 lines", violations: files.too_long() },
        Finding {
            rule: "every API file's header lists the supported versions",
            violations: files.api_headers(),
        },
        Finding {
            rule: "no retired word is used",
            violations: files.all().flat_map(words::retired).collect(),
        },
        Finding {
            rule: "product types have specific names",
            violations: files.product().flat_map(words::vague_types).collect(),
        },
        Finding {
            rule: "log messages are constant",
            violations: files.product().flat_map(words::variable_log_messages).collect(),
        },
        Finding {
            rule: "links and references to pages resolve",
            violations: files.all().flat_map(|file| links::broken(&root, file)).collect(),
        },
    ];
    let mut failed = 0;
    for finding in &findings {
        let ok = finding.violations.is_empty();
        shell::line(format_args!("{} {}", if ok { "ok  " } else { "FAIL" }, finding.rule));
        for violation in &finding.violations {
            shell::line(format_args!("       {violation}"));
        }
        failed += usize::from(!ok);
    }
    shell::line(format_args!("{} passed, {failed} failed", findings.len() - failed));
    if failed > 0 {
        bail!("{failed} of {} rules are violated; see above", findings.len());
    }
    Ok(())
}
