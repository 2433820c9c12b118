//! Stores profiles: a private client properties file for each, and a file that names the current one.

use std::collections::BTreeMap;
use std::fs::{self, DirBuilder, File};
use std::io::{ErrorKind, Write};
use std::os::unix::fs::{DirBuilderExt, PermissionsExt};
use std::path::PathBuf;

use anyhow::{Context, anyhow, ensure};
use chronik_client::ClientProperties;
use chronik_config::PROFILE_VARIABLE;

use crate::input;

const EXTENSION: &str = ".properties";
const CURRENT: &str = "current";
const NAME_BYTES_MAX: usize = 64;

/// Parses a profile name, which must be safe as a file name.
///
/// # Errors
/// A message that describes the expected form.
pub fn profile_name(text: &str) -> Result<String, String> {
    let is_valid = text.len() <= NAME_BYTES_MAX
        && text.starts_with(|c: char| c.is_ascii_alphanumeric())
        && text.chars().all(|c| c.is_ascii_alphanumeric() || "._-".contains(c));
    is_valid.then(|| text.to_owned()).ok_or_else(|| {
        format!("a profile name has 1 to {NAME_BYTES_MAX} of a-z, A-Z, 0-9, '.', '_' and '-', and starts with a letter or digit")
    })
}

/// Returns the profile that the environment selects.
pub fn from_environment() -> Option<String> {
    let name = std::env::var_os(PROFILE_VARIABLE).filter(|name| !name.is_empty())?;
    Some(name.to_string_lossy().into_owned())
}

/// The directory of a user's profiles.
pub struct ProfileStore(PathBuf);

impl ProfileStore {
    /// Locates the directory, which need not exist.
    pub fn locate() -> anyhow::Result<Self> {
        let absolute = |name| std::env::var_os(name).map(PathBuf::from).filter(|path| path.is_absolute());
        let base = absolute("XDG_CONFIG_HOME").or_else(|| Some(absolute("HOME")?.join(".config")));
        let base =
            base.context("profiles need a directory: set HOME or XDG_CONFIG_HOME to an absolute path")?;
        Ok(Self(base.join("chronik/profiles")))
    }

    /// Returns the names of all profiles, sorted.
    pub fn names(&self) -> anyhow::Result<Vec<String>> {
        let entries = match fs::read_dir(&self.0) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Vec::new()),
            entries => entries.with_context(|| format!("failed to read {}", self.0.display()))?,
        };
        let name =
            |entry: fs::DirEntry| profile_name(entry.file_name().to_str()?.strip_suffix(EXTENSION)?).ok();
        let mut names: Vec<String> = entries.flatten().filter_map(name).collect();
        names.sort();
        Ok(names)
    }

    /// Returns the file of a profile. Fails if it does not exist.
    pub fn file(&self, name: &str) -> anyhow::Result<PathBuf> {
        profile_name(name).map_err(|problem| anyhow!("profile {name:?}: {problem}"))?;
        let path = self.0.join(format!("{name}{EXTENSION}"));
        ensure!(
            path.exists(),
            "profile {name} does not exist in {}; `chronik profile list` shows all profiles",
            self.0.display()
        );
        Ok(path)
    }

    /// Reads a profile. Fails if other users have access to it, or if it names no servers.
    pub fn read(&self, name: &str) -> anyhow::Result<ClientProperties> {
        let file = self.file(name)?;
        let path = file.display();
        let failed = || format!("failed to read {path}");
        let mode = fs::metadata(&file).with_context(failed)?.permissions().mode();
        ensure!(mode & 0o077 == 0, "other users have access to profile {name}: run `chmod 600 '{path}'`");
        let properties =
            ClientProperties::parse(&input::read_text(&file).with_context(failed)?).with_context(failed)?;
        ensure!(
            matches!(properties.bootstrap_servers(), Ok(Some(_))),
            "profile {name} names no servers: set bootstrap.servers=HOST:PORT in {path}"
        );
        Ok(properties)
    }

    /// Creates or replaces a profile.
    pub fn write(&self, name: &str, properties: &BTreeMap<String, String>) -> anyhow::Result<()> {
        let lines = properties.iter().map(|(name, value)| format!("{name}={}\n", escaped(value)));
        self.replace(&format!("{name}{EXTENSION}"), &lines.collect::<String>())
    }

    /// Waits until no other process changes the tokens of a login, and excludes others until the result is dropped.
    pub async fn lock(&self) -> anyhow::Result<File> {
        let directory = self.0.clone();
        let lock = move || {
            DirBuilder::new().recursive(true).mode(0o700).create(&directory)?;
            let file = File::create(directory.join("lock"))?;
            file.lock().map(|()| file)
        };
        chronik_tasks::spawn_blocking(lock)
            .await?
            .with_context(|| format!("failed to lock {}", self.0.display()))
    }

    /// Returns the profile that `chronik profile use` selected.
    pub fn current(&self) -> anyhow::Result<Option<String>> {
        let path = self.0.join(CURRENT);
        // This also covers a service account that may not enter its home directory.
        if !path.exists() {
            return Ok(None);
        }
        let name = input::read_text(&path).with_context(|| format!("failed to read {}", path.display()))?;
        Ok(Some(name.trim().to_owned()).filter(|name| !name.is_empty()))
    }

    /// Selects the current profile, or none.
    pub fn set_current(&self, name: Option<&str>) -> anyhow::Result<()> {
        self.replace(CURRENT, &format!("{}\n", name.unwrap_or_default()))
    }

    /// Replaces a file atomically. A temporary file is private from its creation.
    fn replace(&self, file: &str, text: &str) -> anyhow::Result<()> {
        let path = self.0.join(file);
        let write = || -> std::io::Result<()> {
            DirBuilder::new().recursive(true).mode(0o700).create(&self.0)?;
            let mut temporary = tempfile::NamedTempFile::new_in(&self.0)?;
            temporary.write_all(text.as_bytes())?;
            temporary.persist(&path)?;
            Ok(())
        };
        write().with_context(|| format!("failed to write {}", path.display()))
    }
}

/// Escapes backslashes and line endings, as both properties and JAAS options require.
pub fn escaped(text: &str) -> String {
    text.replace('\\', "\\\\").replace('\n', "\\n").replace('\r', "\\r")
}
