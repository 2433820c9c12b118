//! Reads secrets from the files named in the settings.

use std::fs;

use chronik_auth::Secret;
use chronik_broker::Administrator;
use chronik_config::NodeConfig;
use chronik_peer::ClusterSecret;

use crate::start_error::StartError;

/// Loads the administrator whose password is in `admin.password.file`, if set.
pub(crate) fn administrator(
    config: &NodeConfig,
    secret: &ClusterSecret,
) -> Result<Option<Administrator>, StartError> {
    let Some(path) = &config.admin_password_file else { return Ok(None) };
    let (password, _) = first_lines("admin.password.file", path)?;
    Administrator::with_password(&password, &chronik_broker::mock_credentials(secret, config))
        .map(Some)
        .map_err(|problem| StartError::Config(format!("admin.password.file = {path}: {problem}")))
}

/// Returns the first line of a file written by an editor or `echo`, and the second line if there is one.
pub(crate) fn first_lines(setting: &str, path: &str) -> Result<(Secret, Option<Secret>), StartError> {
    let unusable = |problem: String| StartError::Config(format!("{setting} = {path}: {problem}"));
    let text =
        fs::read_to_string(path).map_err(|error| unusable(format!("failed to read the file: {error}")))?;
    let mut lines = text.trim_start_matches('\u{feff}').lines();
    let first = lines.next().unwrap_or_default();
    if first.is_empty() {
        return Err(unusable("the first line is empty: write the secret there".to_owned()));
    }
    Ok((Secret::from(first), lines.next().map(Secret::from)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_line_counts() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("password");
        let path = path.to_str().unwrap();
        for text in ["secret words", "secret words\n", "\u{feff}secret words\r\nmore"] {
            fs::write(path, text).unwrap();
            assert_eq!(first_lines("s", path).unwrap().0.expose(), "secret words");
        }
        assert_eq!(first_lines("s", path).unwrap().1.unwrap().expose(), "more");
        fs::write(path, "\n").unwrap();
        assert!(first_lines("s", path).unwrap_err().to_string().contains("first line is empty"));
        assert!(
            first_lines("s", "/no/such/file").unwrap_err().to_string().contains("failed to read the file")
        );
    }
}
