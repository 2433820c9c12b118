//! Settings by name: their changes and their encoding.

use std::collections::BTreeMap;

use crate::codec::{CodecError, MetaDecoder, MetaEncoder};

/// Settings by name, as text in Kafka's form.
pub type Configs = BTreeMap<String, String>;

/// A change of settings: `Some` sets a value, `None` removes it.
pub type ConfigChanges = Vec<(String, Option<String>)>;

pub(crate) const MIN_IN_SYNC: &str = "min.insync.replicas";

pub(crate) const UNCLEAN: &str = "unclean.leader.election.enable";

pub(crate) fn change_configs(configs: &mut Configs, changes: &ConfigChanges) {
    for (name, value) in changes {
        match value {
            Some(value) => configs.insert(name.clone(), value.clone()),
            None => configs.remove(name),
        };
    }
}

pub(crate) fn put_configs(out: &mut MetaEncoder, configs: &Configs) {
    out.list(configs.iter(), |out, (name, value)| {
        out.text(name);
        out.text(value);
    });
}

pub(crate) fn get_configs(input: &mut MetaDecoder<'_>) -> Result<Configs, CodecError> {
    let pairs = input.list("settings", |input| {
        Ok((input.text("a setting's name")?.to_owned(), input.text("a setting's value")?.to_owned()))
    })?;
    Ok(pairs.into_iter().collect())
}
