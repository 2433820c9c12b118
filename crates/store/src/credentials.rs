//! Reads `remote.storage.credentials.file`. No type here implements `Debug`, and no error quotes the file's content.

use std::collections::HashMap;
use std::fs::File;
use std::io::Read;
use std::path::Path;

const MAX_FILE_BYTES: u64 = 1 << 20;

/// Returns an error about the credentials file.
pub(crate) fn file_error(path: &Path, problem: &str) -> String {
    format!("remote.storage.credentials.file \"{}\" {problem}", path.display())
}

/// Returns the file's text, without a byte order mark.
pub(crate) fn read_text(path: &Path) -> Result<String, String> {
    let mut bytes = Vec::new();
    File::open(path).and_then(|file| file.take(MAX_FILE_BYTES + 1).read_to_end(&mut bytes)).map_err(
        |error| {
            file_error(path, &format!("cannot be read: {error}. Check the path and the file's permissions"))
        },
    )?;
    if bytes.len() as u64 > MAX_FILE_BYTES {
        return Err(file_error(path, "is larger than 1 MiB: check the path"));
    }
    chronik_base::text::text(bytes).map_err(|_| file_error(path, "is not text: save it as UTF-8"))
}

/// The `name=value` lines outside any profile or in the profile `[default]`.
pub(crate) struct KeyFile<'a> {
    path: &'a Path,
    values: HashMap<String, String>,
}

impl<'a> KeyFile<'a> {
    pub(crate) fn read(path: &'a Path) -> Result<Self, String> {
        let mut values = HashMap::new();
        let mut is_default = true;
        for (number, line) in (1..).zip(read_text(path)?.lines().map(str::trim)) {
            if let Some(profile) = line.strip_prefix('[') {
                is_default = profile.split(']').next().map(str::trim) == Some("default");
            } else if is_default && !line.is_empty() && !line.starts_with(['#', ';']) {
                let (name, value) = line.split_once('=').ok_or_else(|| {
                    file_error(path, &format!("has no \"=\" in line {number}: write each line as name=value"))
                })?;
                let name = name.trim_start_matches("export ").trim().to_ascii_lowercase();
                values.insert(name, unquote(value.trim()).to_owned());
            }
        }
        Ok(Self { path, values })
    }

    pub(crate) fn optional(&self, name: &str) -> Result<Option<String>, String> {
        let value = self.values.get(name).filter(|value| !value.is_empty());
        if value.is_some_and(|value| !is_printable(value)) {
            let problem =
                format!("has a character other than printable ASCII in {name}: copy the value again");
            return Err(file_error(self.path, &problem));
        }
        Ok(value.cloned())
    }

    pub(crate) fn required(&self, name: &str) -> Result<String, String> {
        self.optional(name)?.ok_or_else(|| {
            file_error(
                self.path,
                &format!("has no {name}: add the line {name}=VALUE, under [default] or no profile"),
            )
        })
    }
}

fn unquote(value: &str) -> &str {
    let inside = |quote| value.strip_prefix(quote)?.strip_suffix(quote);
    inside('"').or_else(|| inside('\'')).unwrap_or(value)
}

/// Keys go into HTTP headers, which cannot hold other characters.
fn is_printable(value: &str) -> bool {
    value.bytes().all(|byte| matches!(byte, b' '..=b'~'))
}

/// Returns an environment variable, unless it is empty.
pub(crate) type Environment<'a> = &'a dyn Fn(&str) -> Option<String>;

pub(crate) struct AwsKeys {
    pub(crate) id: String,
    pub(crate) secret: String,
    pub(crate) token: Option<String>,
}

impl AwsKeys {
    /// Returns the keys in the file or, without a file, those in the environment.
    pub(crate) fn find(path: Option<&Path>, environment: Environment) -> Result<Option<Self>, String> {
        if let Some(path) = path {
            let file = KeyFile::read(path)?;
            return Ok(Some(Self {
                id: file.required("aws_access_key_id")?,
                secret: file.required("aws_secret_access_key")?,
                token: file.optional("aws_session_token")?,
            }));
        }
        let variable = |name| match environment(name) {
            Some(value) if !is_printable(&value) => Err(format!(
                "the environment variable {name} has a character other than printable ASCII: copy the value again"
            )),
            value => Ok(value),
        };
        match (variable("AWS_ACCESS_KEY_ID")?, variable("AWS_SECRET_ACCESS_KEY")?) {
            (Some(id), Some(secret)) => Ok(Some(Self { id, secret, token: variable("AWS_SESSION_TOKEN")? })),
            (None, None) => Ok(None),
            _ => Err("only one of AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY is set: set both, or set \
                      remote.storage.credentials.file"
                .to_owned()),
        }
    }
}
