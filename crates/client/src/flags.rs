//! The connection security flags, shared by `chronik` and `chronik-bench`.

use chronik_base::text::{self, TextError};

use crate::credential_files::{FlagsError, read, read_secret};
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

/// Decodes a properties file. One that is not UTF-8 is in ISO 8859-1, the encoding in which Java reads it.
fn properties_text(bytes: Vec<u8>) -> Result<String, TextError> {
    let text = String::from_utf8(text::plain(bytes)?);
    Ok(text.unwrap_or_else(|error| error.into_bytes().into_iter().map(char::from).collect()))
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
