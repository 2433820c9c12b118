//! Expands `~` in paths that the shell does not expand: in files, in variables, and in `--flag=~/path`.

use std::path::Path;

use crate::output;

/// Replaces a leading `~` with the home directory.
///
/// # Errors
/// `HOME` is not set, or the path starts with `~USER`.
pub fn expand(path: &str) -> Result<String, String> {
    // Earlier versions treated `~` literally. Data that they stored there must still be found.
    if path.starts_with('~') && Path::new(path).exists() {
        output::warning(&format!(
            "{path} exists under the working directory and is used instead of the home directory: move \
             it, or use ./{path}"
        ));
        return Ok(path.to_owned());
    }
    expand_in(path, std::env::var("HOME").ok().as_deref())
}

/// Returns a path that works from any working directory, for a profile.
pub fn absolute(path: &str) -> anyhow::Result<String> {
    let absolute = std::path::absolute(expand(path).map_err(anyhow::Error::msg)?)?;
    absolute.into_os_string().into_string().map_err(|_| anyhow::anyhow!("the path is not UTF-8"))
}

fn expand_in(path: &str, home: Option<&str>) -> Result<String, String> {
    let Some(rest) = path.strip_prefix('~') else { return Ok(path.to_owned()) };
    if !rest.is_empty() && !rest.starts_with('/') {
        return Err(format!("~USER is not expanded: use the full path, or ./{path}"));
    }
    let home = home.filter(|home| !home.is_empty());
    Ok(format!("{}{rest}", home.ok_or("cannot expand ~ because HOME is not set: use the full path")?))
}

#[cfg(test)]
mod tests {
    use super::expand_in;

    #[test]
    fn only_a_leading_tilde_is_expanded() {
        for (path, expanded) in [("~", "/home/a"), ("~/x", "/home/a/x"), ("./~/x", "./~/x"), ("/x~", "/x~")] {
            assert_eq!(expand_in(path, Some("/home/a")).as_deref(), Ok(expanded));
        }
        assert!(expand_in("~bob/x", Some("/home/a")).unwrap_err().contains("~USER"));
        assert!(expand_in("~/x", None).unwrap_err().contains("HOME is not set"));
        assert!(expand_in("~/x", Some("")).is_err());
    }
}
