//! Reads and writes the file.

mod access;
mod checker;
mod document;
mod export;
mod schemas;
mod topics;

use std::fs::File;
use std::io::Read;
use std::path::Path;

use self::checker::{SpecChecker, read_text};
use self::document::SpecDocument;
pub use self::export::{ExportedFile, export};
use crate::change::printable;
use crate::configs::ConfigLevel;
use crate::spec::ClusterSpec;

/// Remedies for common mistakes, by a part of the parser's message.
const REMEDIES: [(&str, &str); 6] = [
    ("expected sequence", "write a list: `[a, b]`, or lines that start with `- `"),
    ("expected mapping", "write keys with values, as in `name: orders`"),
    ("expected string", "write one value, in quotes if it has brackets or commas: \"compact,delete\""),
    ("null is not allowed", "give the key a value, or remove it"),
    ("scanning an anchor or alias", "put a value that starts with * or & in quotes"),
    ("invalid i", "write a plain integer, such as 3"),
];

/// Why a file is invalid: one problem per line, as `FILE:LINE: problem`.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct InvalidSpec(String);

impl ClusterSpec {
    /// Reads and validates a file, and the schema files that it names.
    ///
    /// # Errors
    /// The file is unreadable or invalid.
    pub fn load(path: &Path) -> Result<Self, InvalidSpec> {
        let name = path.display().to_string();
        let file = File::open(path).map_err(|error| InvalidSpec(format!("cannot read {name}: {error}")))?;
        Self::read(file, &name, path.parent().unwrap_or(Path::new("")))
    }

    /// Like [`ClusterSpec::load`], for any input. Errors call it `name`, and schema files are relative to `directory`.
    ///
    /// # Errors
    /// The input is unreadable or invalid.
    pub fn read(input: impl Read, name: &str, directory: &Path) -> Result<Self, InvalidSpec> {
        let text = read_text(input).map_err(|error| InvalidSpec(format!("cannot read {name}: {error}")))?;
        let document = parse(&text, name)?.ok_or_else(|| {
            InvalidSpec(format!("{name} is empty: check what produced it, or write {{}} to declare nothing"))
        })?;
        let mut checker = SpecChecker::new(name);
        let cluster = document.cluster.unwrap_or_default();
        let mut acl_mistakes = Default::default();
        let mut spec = Self {
            configs: cluster
                .configs
                .map(|entries| topics::configs(&mut checker, ConfigLevel::Cluster, &entries)),
            topics: document.topics.map(|entries| topics::topics(&mut checker, &entries)),
            acls: document.acls.map(|entries| access::acls(&mut checker, &entries, &mut acl_mistakes)),
            acl_mistakes,
            user_groups: document.user_groups.map(|entries| access::user_groups(&mut checker, &entries)),
            quotas: document.quotas.map(|entries| access::quotas(&mut checker, &entries)),
            compatibility: schemas::compatibility(
                &mut checker,
                cluster.schema_compatibility.as_ref(),
                document.schemas.as_deref().unwrap_or_default(),
            ),
            schemas: document.schemas.map(|entries| schemas::schemas(&mut checker, &entries, directory)),
            warnings: Vec::new(),
        };
        spec.warnings = checker.finish().map_err(InvalidSpec)?;
        if spec == Self::default() {
            spec.warnings.push(format!("{name} declares nothing"));
        }
        Ok(spec)
    }
}

fn parse(text: &str, name: &str) -> Result<Option<SpecDocument>, InvalidSpec> {
    // The default budget bounds depth, nodes and text, also after aliases are expanded.
    let options = serde_saphyr::options! {
        // Many topics may share one anchor.
        budget: serde_saphyr::budget! { enforce_alias_anchor_ratio: false },
        coerce_quoted_scalars: true,
        reject_unsupported_tags: true,
        with_snippet: false,
    };
    let document: Result<Option<SpecDocument>, _> = serde_saphyr::from_str_with_options(text, options);
    document.map_err(|error| {
        let line = error.location().map(|location| format!(":{}", location.line())).unwrap_or_default();
        let problem = error.render_with_formatter(&serde_saphyr::UserMessageFormatter);
        let remedy = REMEDIES.iter().find(|(part, _)| problem.contains(part));
        let remedy = remedy.map(|(_, remedy)| format!("; {remedy}")).unwrap_or_default();
        InvalidSpec(printable(&format!("{name}{line}: {problem}{remedy}")))
    })
}
