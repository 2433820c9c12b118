//! The flags by which command line tools are told how to connect. `chronik` and `chronik-bench` have the
//! same.

use std::io;

use chronik_auth::Secret;
use chronik_base::text;

use crate::{ClientProperties, PropertiesError, SecuritySettings};

/// What was given.
#[derive(Clone, Copy, Debug, Default)]
pub struct SecurityFlags<'a> {
    /// `--command-config`: a file of client properties.
    pub command_config: Option<&'a str>,
    /// `--user`.
    pub user: Option<&'a str>,
    /// `--user-password-file`: the password is its first line.
    pub user_password_file: Option<&'a str>,
    /// `--ca`: the certificates that vouch for nodes.
    pub ca: Option<&'a str>,
}

/// Why nothing can be made of the flags.
#[derive(Debug, thiserror::Error)]
pub enum FlagsError {
    /// A file can't be read, or is no text.
    #[error("can't read {path}: {reason}")]
    Unreadable {
        /// The file.
        path: String,
        /// What the operating system says, or what is wrong with the text.
        reason: io::Error,
    },
    /// There is no password where it should be.
    #[error("the first line of {path} is empty: write the password there")]
    NoPassword {
        /// The file.
        path: String,
    },
    /// The file of client properties can't be used.
    #[error("{path}: {reason}")]
    Properties {
        /// The file.
        path: String,
        /// What is wrong with it.
        reason: PropertiesError,
    },
}

impl SecurityFlags<'_> {
    /// What they say. Files of certificates are not read yet.
    ///
    /// # Errors
    /// See [`FlagsError`].
    pub fn settings(&self) -> Result<SecuritySettings, FlagsError> {
        self.settings_with(&self.properties()?)
    }

    /// The properties of `--command-config`; none without that flag.
    ///
    /// # Errors
    /// The file can't be read or parsed.
    pub fn properties(&self) -> Result<ClientProperties, FlagsError> {
        match self.command_config.filter(|path| !path.is_empty()) {
            Some(path) => ClientProperties::parse(&read(path)?).map_err(|reason| self.invalid(reason)),
            None => Ok(ClientProperties::default()),
        }
    }

    /// [`SecurityFlags::settings`] with properties that were already read. `--user` and `--ca` override them.
    ///
    /// # Errors
    /// See [`FlagsError`].
    pub fn settings_with(&self, properties: &ClientProperties) -> Result<SecuritySettings, FlagsError> {
        let user = match (self.user, self.user_password_file) {
            (Some(user), Some(file)) => Some((user, read_secret(file)?)),
            _ => None,
        };
        properties.security(user, self.ca).map_err(|reason| self.invalid(reason))
    }

    /// Adds the file's path to an error in its properties.
    pub fn invalid(&self, reason: PropertiesError) -> FlagsError {
        FlagsError::Properties { path: self.command_config.unwrap_or_default().to_owned(), reason }
    }
}

/// The first line of a file, such as a password.
///
/// # Errors
/// There is none, or the file can't be read.
pub fn read_secret(path: &str) -> Result<Secret, FlagsError> {
    match read(path)?.lines().next() {
        None | Some("") => Err(FlagsError::NoPassword { path: path.to_owned() }),
        Some(line) => Ok(Secret::from(line)),
    }
}

/// Text in the form of any program.
fn read(path: &str) -> Result<String, FlagsError> {
    let text = std::fs::read(path).and_then(|bytes| {
        text::text(bytes).map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error))
    });
    text.map_err(|reason| FlagsError::Unreadable { path: path.to_owned(), reason })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn refused(flags: SecurityFlags<'_>) -> String {
        flags.settings().unwrap_err().to_string()
    }

    #[test]
    fn without_flags_there_is_neither_tls_nor_a_user() {
        let empty = SecurityFlags { command_config: Some(""), ..SecurityFlags::default() };
        for flags in [SecurityFlags::default(), empty] {
            let settings = flags.settings().unwrap();
            assert!(settings.tls.is_none() && settings.login.is_none());
        }
    }

    #[test]
    fn missing_and_empty_files_are_rejected() {
        let flags = SecurityFlags { command_config: Some("/no/such"), ..SecurityFlags::default() };
        assert!(refused(flags).starts_with("can't read /no/such: "));
        let user =
            SecurityFlags { user: Some("a"), user_password_file: Some("/dev/null"), ..Default::default() };
        assert!(refused(user).contains("/dev/null is empty"));
    }
}
