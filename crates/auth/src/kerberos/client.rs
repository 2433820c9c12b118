//! A client's Kerberos credentials.

use std::fs::File;
use std::io::Read;
use std::sync::atomic::{AtomicBool, Ordering};
use std::{fmt, io};

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use chronik_platform::gssapi::{self, GssContext, GssCredential, GssName, GssUsage};
use zeroize::Zeroizing;

use super::{DEFAULT_SERVICE, KerberosError, PendingContext, SecurityContext};
use crate::{Secret, random_id};

/// Enough for hundreds of keys.
const KEYTAB_BYTES_MAX: usize = 64 << 10;

/// The first bytes of a keytab.
const KEYTAB_VERSION: [u8; 2] = [5, 2];

/// The content of a keytab. It is never printed, and is zeroed on drop.
#[derive(Clone, PartialEq, Eq)]
pub struct Keytab(Zeroizing<Vec<u8>>);

impl Keytab {
    /// Returns the path in a keytab's name, which `klist` prints as `FILE:PATH`.
    pub fn path_of(name: &str) -> &str {
        name.strip_prefix("FILE:").or(name.strip_prefix("file:")).unwrap_or(name)
    }

    /// Reads a file.
    pub fn read(path: &str) -> Result<Self, KerberosError> {
        let mut bytes = Zeroizing::new(Vec::new());
        let read =
            File::open(path).and_then(|file| file.take(KEYTAB_BYTES_MAX as u64 + 1).read_to_end(&mut bytes));
        read.and_then(|_| Self::new(bytes).map_err(io::Error::other))
            .map_err(|error| KerberosError::new(format!("cannot read the keytab {path}: {error}")))
    }

    /// Decodes the result of [`Keytab::to_base64`]. The error does not quote it.
    pub fn from_base64(text: &str) -> Result<Self, KerberosError> {
        let bytes = BASE64_STANDARD.decode(text);
        Self::new(Zeroizing::new(
            bytes.map_err(|_| KerberosError::new("it is not Base64: use `base64 -w0 FILE`"))?,
        ))
    }

    /// Encodes the content.
    pub fn to_base64(&self) -> Secret {
        Secret::from(BASE64_STANDARD.encode(&*self.0))
    }

    fn new(bytes: Zeroizing<Vec<u8>>) -> Result<Self, KerberosError> {
        if !bytes.starts_with(&KEYTAB_VERSION) || bytes.len() > KEYTAB_BYTES_MAX {
            return Err(KerberosError::new(format!(
                "it is not a keytab of at most {KEYTAB_BYTES_MAX} bytes: create one with kadmin's ktadd, or with ktpass"
            )));
        }
        Ok(Self(bytes))
    }
}

impl fmt::Debug for Keytab {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Keytab(..)")
    }
}

/// Where a client gets its tickets.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TicketSource {
    /// A ticket cache that `kinit` has filled: this one, or the user's default.
    Cache(Option<String>),
    /// From the KDC, with the keytab at this path.
    KeytabFile(String),
    /// From the KDC, with this keytab. No ticket cache or keytab of the machine is used.
    Keytab(Keytab),
}

/// A client's Kerberos settings. Tickets that it gets with a keytab stay in memory, and are renewed as needed.
///
/// Its methods block while they contact the KDC, and should not run concurrently.
#[derive(Debug)]
pub struct KerberosLogin {
    /// The first component of the brokers' principals.
    pub service_name: String,
    /// The client's principal. The default is the cache's, or the first one in the keytab.
    pub principal: Option<String>,
    /// The origin of the tickets.
    pub source: TicketSource,
    memory_cache: String,
    has_memory_cache: AtomicBool,
}

/// A context that awaits the service's token.
pub(crate) struct Initiator {
    context: GssContext,
    credential: GssCredential,
    service: String,
    /// The credential refers to this file by its path.
    _keytab: Option<File>,
}

impl KerberosLogin {
    /// Creates the settings, without I/O. The default service name is `kafka`.
    pub fn new(service_name: Option<&str>, principal: Option<&str>, source: TicketSource) -> Self {
        Self {
            service_name: service_name.unwrap_or(DEFAULT_SERVICE).to_owned(),
            principal: principal.map(str::to_owned),
            source,
            memory_cache: random_id().to_string(),
            has_memory_cache: AtomicBool::new(false),
        }
    }

    /// Returns an `Authorization` header for one HTTP request to `host` (RFC 4559).
    pub fn http_authorization(&self, host: &str) -> Result<String, KerberosError> {
        Ok(format!("Negotiate {}", BASE64_STANDARD.encode(self.initiate(host, false)?.1)))
    }

    pub(crate) fn initiate(
        &self,
        host: &str,
        is_mutual: bool,
    ) -> Result<(Initiator, Vec<u8>), KerberosError> {
        let mut context = GssContext::new()?;
        let (credential, _keytab) = self.credential()?;
        let service = format!("{}@{host}", self.service_name);
        let (token, _) =
            context.initiate(&credential, GssName::Service(&service), is_mutual, &[]).map_err(|error| {
                KerberosError::new(format!(
                    "cannot get a Kerberos ticket for {}/{host}: {error}; check sasl.kerberos.service.name, the \
                     broker's host name, and `klist`",
                    self.service_name
                ))
            })?;
        Ok((Initiator { context, credential, service, _keytab }, token))
    }

    fn credential(&self) -> Result<(GssCredential, Option<File>), KerberosError> {
        let name = self.principal.as_deref().map(GssName::Principal);
        let (path, file) = match &self.source {
            TicketSource::Cache(cache) => {
                let store: Vec<_> = cache.iter().map(|cache| (c"ccache", cache.as_str())).collect();
                let credential = GssCredential::acquire(GssUsage::Initiate, name, &store).map_err(|error| {
                    KerberosError::new(format!(
                        "no valid Kerberos ticket was found: {error}; run kinit, or set sasl.kerberos.keytab"
                    ))
                })?;
                return Ok((credential, None));
            }
            // The library reports an unreadable file as a missing ticket cache.
            TicketSource::KeytabFile(path) => (Keytab::read(path).map(|_| path.clone())?, None),
            TicketSource::Keytab(keytab) => {
                let (file, path) = chronik_platform::memory_file(&keytab.0)
                    .map_err(|error| KerberosError::new(format!("cannot load the keytab: {error}")))?;
                (path, Some(file))
            }
        };
        self.has_memory_cache.store(true, Ordering::Relaxed);
        let (keytab, cache) = (format!("FILE:{path}"), format!("MEMORY:{}", self.memory_cache));
        let store = [(c"client_keytab", keytab.as_str()), (c"ccache", cache.as_str())];
        let credential = GssCredential::acquire(GssUsage::Initiate, name, &store).map_err(|error| {
            let principal = self.principal.as_deref().unwrap_or("its first principal");
            // Without a key, the library reports only that the cache is empty.
            let problem = if error.to_string().contains("No credentials cache found") {
                format!("it has no key for {principal}; set sasl.kerberos.principal to one that `klist -k` lists")
            } else {
                format!(
                    "{error}; check that it has the current key of {principal} (`klist -k`), and that krb5.conf \
                     names the realm's KDC"
                )
            };
            KerberosError::new(format!("the Kerberos login with the keytab failed: {problem}"))
        })?;
        Ok((credential, file))
    }
}

impl Drop for KerberosLogin {
    fn drop(&mut self) {
        if *self.has_memory_cache.get_mut() {
            gssapi::destroy_memory_cache(&self.memory_cache);
        }
    }
}

impl PendingContext for Initiator {
    fn establish(mut self: Box<Self>, reply: &[u8]) -> Result<Box<dyn SecurityContext>, KerberosError> {
        match self.context.initiate(&self.credential, GssName::Service(&self.service), true, reply)? {
            (_, true) => Ok(Box::new(self.context)),
            (_, false) => Err(KerberosError::new("the broker did not prove that it has the service's key")),
        }
    }
}

impl fmt::Debug for Initiator {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Initiator").field("service", &self.service).finish_non_exhaustive()
    }
}
