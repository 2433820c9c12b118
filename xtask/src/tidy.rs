//! `cargo xtask tidy`: checks the style guide.

mod dependencies;
mod licence;
mod links;
mod modules;
mod sources;
mod words;

use crate::crate_graph::Metadata;
use crate::shell;
use anyhow::{Result, bail};

/// A rule and its violations.
struct Finding {
    rule: &'static str,
    offences: Vec<String>,
}

/// Runs every check, and prints each rule with its violations.
pub fn run() -> Result<()> {
    let metadata = Metadata::load(&[])?;
    let optional: Vec<String> =
        metadata.features().filter(|feature| feature != dependencies::BRINGS_OPENSSL).collect();
    let with_all_features = Metadata::load(&optional)?;
    let root = shell::root()?;
    let files = sources::Sources::load(&root)?;
    let findings = [
        Finding { rule: "crates have only allowed dependencies", offences: dependencies::arrows(&metadata) },
        Finding {
            rule: "product crates depend on tools/ only for tests",
            offences: dependencies::product_on_tools(&metadata),
        },
        Finding {
            rule: "pure crates do not depend on an async runtime",
            offences: dependencies::pure(&metadata),
        },
        Finding {
            rule: "no feature pulls in a banned crate",
            offences: dependencies::banned(&with_all_features),
        },
        Finding {
            rule: "every dependency has an allowed licence",
            offences: dependencies::licences(&metadata),
        },
        Finding {
            rule: "a build of chronik stays within the crate count limit",
            offences: dependencies::count(&metadata),
        },
        Finding {
            rule: "modules have only allowed dependencies within their crate",
            offences: modules::arrows(|name| files.modules_of(name)),
        },
        Finding { rule: "pure crates do no I/O and read no clock", offences: files.impure() },
        Finding {
            rule: "protocol, log, auth, broker and node have no explicit panics",
            offences: files.panics(),
        },
        Finding { rule: "hand-written files stay below 800 lines", offences: files.too_long() },
        Finding {
            rule: "every API file's header lists the supported versions",
            offences: files.api_headers(),
        },
        Finding { rule: "no retired word is used", offences: files.all().flat_map(words::retired).collect() },
        Finding {
            rule: "product types have specific names",
            offences: files.product().flat_map(words::vague_types).collect(),
        },
        Finding {
            rule: "log messages are constant",
            offences: files.product().flat_map(words::variable_log_messages).collect(),
        },
        Finding {
            rule: "links and references to pages resolve",
            offences: files.all().flat_map(|file| links::broken(&root, file)).collect(),
        },
    ];
    let mut failed = 0;
    for finding in &findings {
        let ok = finding.offences.is_empty();
        shell::line(format_args!("{} {}", if ok { "ok  " } else { "FAIL" }, finding.rule));
        for offence in &finding.offences {
            shell::line(format_args!("       {offence}"));
        }
        failed += usize::from(!ok);
    }
    shell::line(format_args!("{} passed, {failed} failed", findings.len() - failed));
    if failed > 0 {
        bail!("{failed} of {} rules are violated; see above", findings.len());
    }
    Ok(())
}
