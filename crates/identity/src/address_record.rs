//! The persistent state of the address book, and its text form.

use std::collections::BTreeMap;
use std::fmt;

use chronik_base::NodeId;

/// The state that an [`AddressBook`](crate::AddressBook) persists across restarts. `to_string` and
/// [`AddressRecord::parse`] convert it to and from text, with one fact per line.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AddressRecord {
    /// `peers` and the node's own address at the previous start.
    pub(crate) configured: BTreeMap<NodeId, String>,
    pub(crate) relocation: Option<Relocation>,
}

/// The cluster was copied or moved as a whole.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Relocation {
    /// The epoch of this node's first registration since. Later registrations were made in this cluster.
    pub(crate) epoch: Option<i64>,
    /// The stored addresses at that time.
    pub(crate) former: BTreeMap<NodeId, String>,
    /// Addresses whose registered process has been connected since.
    pub(crate) confirmed: BTreeMap<NodeId, String>,
}

impl AddressRecord {
    /// The record of a node that has none yet. `peers` are the addresses in its `peers.txt`. A standalone node
    /// passes its own stored address, because it registers the new one before the book sees an image.
    pub fn initial(peers: impl IntoIterator<Item = (NodeId, String)>) -> Self {
        Self { configured: peers.into_iter().collect(), relocation: None }
    }

    /// Marks every stored address as former.
    pub fn mark_relocated(&mut self) {
        self.relocation = Some(Relocation::default());
    }

    /// Reads the text form.
    ///
    /// # Errors
    /// The first line that is invalid.
    pub fn parse(text: &str) -> Result<Self, &str> {
        let mut record = Self::default();
        for line in text.lines().filter(|line| !line.is_empty()) {
            record.parse_line(line).ok_or(line)?;
        }
        Ok(record)
    }

    fn parse_line(&mut self, line: &str) -> Option<()> {
        let (key, value) = line.split_once(' ')?;
        let addresses = match key {
            "relocated" => {
                let epoch = if value == "pending" { None } else { Some(value.parse().ok()?) };
                self.relocation = Some(Relocation { epoch, ..Relocation::default() });
                return Some(());
            }
            "configured" => &mut self.configured,
            "former" => &mut self.relocation.as_mut()?.former,
            "confirmed" => &mut self.relocation.as_mut()?.confirmed,
            _ => return None,
        };
        let (node, address) = value.split_once('@')?;
        addresses.insert(node.parse().ok()?, address.to_owned());
        Some(())
    }
}

impl fmt::Display for AddressRecord {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let list = |f: &mut fmt::Formatter<'_>, key: &str, addresses: &BTreeMap<NodeId, String>| {
            addresses.iter().try_for_each(|(node, address)| writeln!(f, "{key} {node}@{address}"))
        };
        list(f, "configured", &self.configured)?;
        let Some(relocation) = &self.relocation else { return Ok(()) };
        match relocation.epoch {
            Some(epoch) => writeln!(f, "relocated {epoch}")?,
            None => writeln!(f, "relocated pending")?,
        }
        list(f, "former", &relocation.former)?;
        list(f, "confirmed", &relocation.confirmed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_text_form_round_trips() {
        for text in [
            "",
            "configured 1@a:1\nrelocated pending\n",
            "configured 1@[::1]:1\nrelocated 7\nformer 1@a:1\nformer 2@a:2\nconfirmed 2@b:2\n",
        ] {
            assert_eq!(AddressRecord::parse(text).unwrap().to_string(), text);
        }
    }

    #[test]
    fn an_invalid_line_is_named() {
        for line in ["former 1@a:1", "relocated soon", "configured a:1", "\0\0"] {
            assert_eq!(AddressRecord::parse(&format!("configured 1@a:1\n{line}\n")), Err(line));
        }
    }
}
