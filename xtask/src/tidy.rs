//! The style guide as a test.

mod dependencies;
mod licence;
mod links;
mod modules;
mod sources;
mod words;

use crate::crate_graph::Metadata;
use crate::shell;
use anyhow::{Result, bail};

/// One rule and what breaks it.
struct Finding {
    rule: &'static str,
    offences: Vec<String>,
}

/// Runs every check; prints each rule and what breaks it.
pub fn run() -> Result<()> {
    let metadata = Metadata::load(&[])?;
    let optional: Vec<String> =
        metadata.features().filter(|feature| feature != dependencies::BRINGS_OPENSSL).collect();
    let with_all_features = Metadata::load(&optional)?;
    let root = shell::root()?;
    let files = sources::Sources::load(&root)?;
    let findings = [
        Finding {
            rule: "crates depend only on what the arrows allow",
            offences: dependencies::arrows(&metadata),
        },
        Finding {
            rule: "product crates depend on tools/ only for tests",
            offences: dependencies::product_on_tools(&metadata),
        },
        Finding {
            rule: "pure crates have no runtime among their dependencies",
            offences: dependencies::pure(&metadata),
        },
        Finding {
            rule: "no banned crate is in the tree, whatever features are chosen",
            offences: dependencies::banned(&with_all_features),
        },
        Finding {
            rule: "every dependency has a licence on the list",
            offences: dependencies::licences(&metadata),
        },
        Finding {
            rule: "a build of chronik does not take more crates than is said",
            offences: dependencies::count(&metadata),
        },
        Finding {
            rule: "modules use only what the arrows within their crate allow",
            offences: modules::arrows(|name| files.modules_of(name)),
        },
        Finding { rule: "pure crates do no I/O and read no clock", offences: files.impure() },
        Finding {
            rule: "protocol, log, auth, broker and node do not panic on purpose",
            offences: files.panics(),
        },
        Finding { rule: "hand-written files stay below 800 lines", offences: files.too_long() },
        Finding { rule: "every API file opens with the versions it serves", offences: files.api_headers() },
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
        bail!("{failed} of {} rules are broken; each is listed above", findings.len());
    }
    Ok(())
}
