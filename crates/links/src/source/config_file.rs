//! Reads a link's client properties from a file on the node.
//!
//! A principal that may alter links must not gain the file's credentials or read other files. So the file is in
//! `link.config.dir`, it lists the addresses that may receive them, and errors show none of its values.

use std::path::Path;

use chronik_base::parse_servers;
use chronik_client::{PropertiesError, SecurityFlags};
use chronik_meta::{Configs, LinkSettings};
use chronik_status::LinkSecrets;

use super::error::printable;

const FILE_BYTES_MAX: u64 = 1 << 20;

/// Returns the name of a link's file, if it has one.
pub(crate) fn config_file_name(settings: &LinkSettings) -> Option<&str> {
    settings.properties.expose().get(LinkSecrets::FILE).map(String::as_str)
}

/// Returns the file's properties, with the content of the files that they name. Blocks on the disk.
pub(super) fn read(directory: Option<&Path>, name: &str, settings: &LinkSettings) -> Result<Configs, String> {
    if settings.properties.expose().len() > 1 {
        return Err(format!("{} must be the only property: put the others in that file", LinkSecrets::FILE));
    }
    let path = locate(directory, name)?;
    let file = SecurityFlags { command_config: Some(&path), ..SecurityFlags::default() };
    let properties = file.properties().map_err(|error| error.to_string())?;
    let listed = properties.bootstrap_servers().ok().flatten().unwrap_or_default();
    let listed = parse_servers(&properties.without_protocol(listed)).unwrap_or_default();
    if let Some(server) = settings.bootstrap_servers.iter().find(|server| !listed.contains(server)) {
        return Err(format!(
            "the credentials in {path} are sent only to its bootstrap.servers: add {server} there, or change --from"
        ));
    }
    properties.inline().map(|inline| inline.properties).map_err(|error| match error {
        PropertiesError::Value { name, problem, .. } => format!("{path}: {name}: {problem}"),
        other => format!("{path}: {other}"),
    })
}

fn locate(directory: Option<&Path>, name: &str) -> Result<String, String> {
    if name.starts_with('.') || name.contains(['/', '\\']) || !name.ends_with(".properties") {
        return Err(format!(
            "'{}' is not the name of a file in link.config.dir: write NAME.properties, without a directory",
            printable(name)
        ));
    }
    let directory =
        directory.ok_or("link.config.dir is not set: restart every node with the file's directory in it")?;
    let path = directory.join(name).display().to_string();
    match std::fs::metadata(&path) {
        Ok(found) if found.is_file() && found.len() <= FILE_BYTES_MAX => Ok(path),
        Ok(_) => Err(format!("{path} must be a regular file of at most {FILE_BYTES_MAX} bytes")),
        Err(error) => Err(format!("cannot read {path}: {error}; every node needs this file")),
    }
}
