//! Selects quarantine entries by the command's arguments.

use std::collections::BTreeSet;

use anyhow::ensure;
use chronik_admin::output;
use chronik_log::QuarantineEntry;
use clap::Args;

#[derive(Args)]
pub struct Selection {
    /// Ids from `chronik quarantine list`, or a topic's name or id for all of its entries
    #[arg(value_name = "ENTRY", required = true)]
    entries: Vec<String>,
}

impl Selection {
    /// Returns the selected entries. Each argument must match one.
    pub fn of(&self, mut all: Vec<QuarantineEntry>) -> anyhow::Result<Vec<QuarantineEntry>> {
        let names_of =
            |entry: &QuarantineEntry| [entry.id(), entry.topic_name(), entry.key.topic_id.to_string()];
        let known: BTreeSet<String> = all.iter().flat_map(names_of).collect();
        for wanted in &self.entries {
            ensure!(
                known.contains(wanted),
                "no quarantine entry has the id or topic {}: `chronik quarantine list` shows those in this --data-dir",
                output::printable(wanted)
            );
        }
        all.retain(|entry| names_of(entry).iter().any(|name| self.entries.contains(name)));
        Ok(all)
    }
}
