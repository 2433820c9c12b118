//! The connection security flags, shared by `chronik` and `chronik-bench`.

use std::io;

use chronik_auth::Secret;
use chronik_base::text::{self, TextError};

use crate::{ClientProperties, PropertiesError, SecuritySettings};

/// The values of the security flags.
#[derive(Clone, Copy, Debug, Default)]
pub struct SecurityFlags<'a> {
    /// `--command-config`: a file of client properties.
    pub command_config: Option<&'a str>,
    /// `--user`.
    pub user: Option<&'a str>,
    /// `--user-password-file`: a file whose first line is the password.
    pub user_password_file: Option<&'a str>,
    /// `--ca`: the CA certificates that nodes are verified against.
    pub ca: Option<&'a str>,
}

/// Why the flags are unusable.
#[derive(Debug, thiserror::Error)]
pub enum FlagsError {
    /// A file cannot be read, or is not text.
    #[error("cannot read {path}: {reason}")]
    Unreadable {
        /// The file.
        path: String,
        /// The I/O or decoding error.
        reason: io::Error,
    },
    /// The password file is empty.
    #[error("the first line of {path} is empty: write the password there")]
    NoPassword {
        /// The file.
        path: String,
    },
    /// The client properties file is invalid.
    #[error("{path}: {reason}")]
    Properties {
        /// The file.
        path: String,
        /// The cause.
        reason: PropertiesError,
    },
}

impl SecurityFlags<'_> {
    /// Builds the security settings. Certificate files are not read yet.
    ///
    /// # Errors
    /// See [`FlagsError`].
    pub fn settings(&self) -> Result<SecuritySettings, FlagsError> {
        self.settings_with(&self.properties()?)
    }

    /// Returns the properties of `--command-config`, or none without that flag.
    ///
    /// # Errors
    /// Fails if the file cannot be read or parsed.
    pub fn properties(&self) -> Result<ClientProperties, FlagsError> {
        match self.command_config.filter(|path| !path.is_empty()) {
            Some(path) => {
                ClientProperties::parse(&read(path, properties_text)?).map_err(|reason| self.invalid(reason))
            }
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

/// Reads a secret, such as a password, from the first line of a file.
///
/// # Errors
/// Fails if the line is empty or the file cannot be read.
pub fn read_secret(path: &str) -> Result<Secret, FlagsError> {
    match read(path, text::text)?.lines().next() {
        None | Some("") => Err(FlagsError::NoPassword { path: path.to_owned() }),
        Some(line) => Ok(Secret::from(line)),
    }
}

/// Decodes a properties file. One that is not UTF-8 is in ISO 8859-1, the encoding in which Java reads it.
fn properties_text(bytes: Vec<u8>) -> Result<String, TextError> {
    let text = String::from_utf8(text::plain(bytes)?);
    Ok(text.unwrap_or_else(|error| error.into_bytes().into_iter().map(char::from).collect()))
}

/// Reads a text file, whichever program wrote it.
fn read(path: &str, decode: fn(Vec<u8>) -> Result<String, TextError>) -> Result<String, FlagsError> {
    let text = std::fs::read(path)
        .and_then(|bytes| decode(bytes).map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error)));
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
    fn properties_are_utf_8_or_else_latin_1() {
        for bytes in [&b"a=gr\xf6\xdfe"[..], "a=größe".as_bytes(), "\u{feff}a=größe".as_bytes()] {
            assert_eq!(properties_text(bytes.to_vec()).unwrap(), "a=größe");
        }
    }

    #[test]
    fn missing_and_empty_files_are_rejected() {
        let flags = SecurityFlags { command_config: Some("/no/such"), ..SecurityFlags::default() };
        assert!(refused(flags).starts_with("cannot read /no/such: "));
        let user =
            SecurityFlags { user: Some("a"), user_password_file: Some("/dev/null"), ..Default::default() };
        assert!(refused(user).contains("/dev/null is empty"));
    }
}
