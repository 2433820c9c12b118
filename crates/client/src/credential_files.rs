//! Reads the files that hold passwords, tokens and client properties.

use std::io::{self, Read};

use chronik_auth::Secret;
use chronik_base::text::{self, TextError};

use crate::PropertiesError;

/// The limit for such a file. A bundle of all public certificate authorities has about 200 KiB.
const FILE_BYTES_MAX: u64 = 16 << 20;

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

/// Reads a text file, whichever program wrote it.
pub(crate) fn read(
    path: &str,
    decode: fn(Vec<u8>) -> Result<String, TextError>,
) -> Result<String, FlagsError> {
    let text = read_bounded(path)
        .and_then(|bytes| decode(bytes).map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error)));
    text.map_err(|reason| FlagsError::Unreadable { path: path.to_owned(), reason })
}

fn read_bounded(path: &str) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    if std::fs::File::open(path)?.take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes)? as u64 > FILE_BYTES_MAX {
        let problem = format!("it has more than {FILE_BYTES_MAX} bytes: check the path");
        return Err(io::Error::new(io::ErrorKind::FileTooLarge, problem));
    }
    Ok(bytes)
}

#[cfg(test)]
mod tests {
    #[test]
    fn an_endless_file_is_rejected() {
        let problem = super::read_secret("/dev/zero").unwrap_err().to_string();
        assert!(problem.contains("more than 16777216 bytes"), "{problem}");
    }
}
