//! Reads configuration files, and the files that Kafka's configuration refers to.

use std::fs::File;
use std::io::{self, Read};

use chronik_base::text::{self, TextError};

/// The maximum size of a configuration file.
const FILE_BYTES_MAX: u64 = 16 << 20;

/// Reads a text file. A properties file may also be in ISO 8859-1, the encoding in which Kafka reads it.
pub fn read_settings(path: &str) -> io::Result<String> {
    let mut bytes = Vec::new();
    File::open(path)?.take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes)?;
    if bytes.len() as u64 > FILE_BYTES_MAX {
        return Err(io::Error::other(format!("it is larger than {FILE_BYTES_MAX} bytes")));
    }
    match text::text(bytes.clone()) {
        Err(TextError::NotUtf8) if path.ends_with(".properties") => {
            Ok(bytes.into_iter().map(char::from).collect())
        }
        text => text.map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error)),
    }
}

/// Reads a file that Kafka's configuration refers to.
pub fn read_file(path: &str) -> io::Result<String> {
    if !std::fs::metadata(path)?.is_file() {
        return Err(io::Error::other("not a regular file"));
    }
    read_settings(path)
}
