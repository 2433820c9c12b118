//! The GSS-API (RFC 2744) of MIT Kerberos. The system's library is loaded on first use, and never unloaded.
//!
//! Calls block: they read `krb5.conf` and keytabs, and an initiator's calls may contact the KDC.

#![allow(unsafe_code, reason = "it calls a C library")]

use std::ffi::{CStr, CString, c_char, c_int, c_void};
use std::ptr::{null, null_mut};
use std::sync::LazyLock;
use std::{fmt, slice};

const LIBRARY: &str = "libgssapi_krb5.so.2";

/// Object identifiers, in DER.
const KERBEROS: &[u8] = b"\x2a\x86\x48\x86\xf7\x12\x01\x02\x02";
const KERBEROS_OF_WINDOWS: &[u8] = b"\x2a\x86\x48\x82\xf7\x12\x01\x02\x02";
const SPNEGO: &[u8] = b"\x2b\x06\x01\x05\x05\x02";
const PRINCIPAL_NAME: &[u8] = b"\x2a\x86\x48\x86\xf7\x12\x01\x02\x02\x01";
const SERVICE_NAME: &[u8] = b"\x2a\x86\x48\x86\xf7\x12\x01\x02\x01\x04";

const CONTINUE_NEEDED: u32 = 1;
const UNSPECIFIED_FAILURE: u32 = 13 << 16;
const INDEFINITE: u32 = u32::MAX;
const MUTUAL_FLAG: u32 = 2;
const SEQUENCE_AND_INTEGRITY_FLAGS: u32 = 8 | 32;

type Handle = *mut c_void;

/// `gss_buffer_desc`.
#[repr(C)]
struct Buffer(usize, *const u8);

/// `gss_OID_desc`, and `gss_key_value_set_desc`.
#[repr(C)]
struct Array<T>(u32, *const T);

type Oid = Array<u8>;

/// `gss_OID_set_desc`.
#[repr(C)]
struct OidSet(usize, *const Oid);

macro_rules! functions {
    ($($name:ident($($argument:ty),*) -> $result:ty;)*) => {
        struct Functions {
            $($name: unsafe extern "C" fn($($argument),*) -> $result,)*
            _library: libloading::Library,
        }

        fn open() -> Result<Functions, libloading::Error> {
            // SAFETY: the library's initializers have no preconditions. The signatures are those of gssapi.h,
            // gssapi_ext.h and krb5.h, and the pointers are stored together with the library.
            unsafe {
                let library = libloading::Library::new(LIBRARY)?;
                Ok(Functions { $($name: *library.get(stringify!($name).as_bytes())?,)* _library: library })
            }
        }
    };
}

functions! {
    gss_import_name(*mut u32, *const Buffer, *const Oid, *mut Handle) -> u32;
    gss_canonicalize_name(*mut u32, Handle, *const Oid, *mut Handle) -> u32;
    gss_display_name(*mut u32, Handle, *mut Buffer, *mut Handle) -> u32;
    gss_display_status(*mut u32, u32, c_int, *const Oid, *mut u32, *mut Buffer) -> u32;
    gss_acquire_cred_from(
        *mut u32, Handle, u32, *const OidSet, c_int, *const Array<[*const c_char; 2]>, *mut Handle, *mut Handle, *mut u32
    ) -> u32;
    gss_init_sec_context(
        *mut u32, Handle, *mut Handle, Handle, *const Oid, u32, u32, Handle, *const Buffer, *mut Handle, *mut Buffer,
        *mut u32, *mut u32
    ) -> u32;
    gss_accept_sec_context(
        *mut u32, *mut Handle, Handle, *const Buffer, Handle, *mut Handle, *mut *const Oid, *mut Buffer, *mut u32,
        *mut u32, *mut Handle
    ) -> u32;
    gss_wrap(*mut u32, Handle, c_int, u32, *const Buffer, *mut c_int, *mut Buffer) -> u32;
    gss_unwrap(*mut u32, Handle, *const Buffer, *mut Buffer, *mut c_int, *mut u32) -> u32;
    gss_release_buffer(*mut u32, *mut Buffer) -> u32;
    gss_release_name(*mut u32, *mut Handle) -> u32;
    gss_release_cred(*mut u32, *mut Handle) -> u32;
    gss_delete_sec_context(*mut u32, *mut Handle, *mut Buffer) -> u32;
    krb5_init_context(*mut Handle) -> i32;
    krb5_cc_resolve(Handle, *const c_char, *mut Handle) -> i32;
    krb5_cc_destroy(Handle, Handle) -> i32;
    krb5_free_context(Handle) -> ();
}

/// The library is missing, or a call failed. The text may contain names that the peer chose.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GssError(pub String);

impl fmt::Display for GssError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl std::error::Error for GssError {}

fn functions() -> Result<&'static Functions, GssError> {
    static LOADED: LazyLock<Result<Functions, libloading::Error>> = LazyLock::new(open);
    LOADED.as_ref().map_err(|error| {
        let cause = std::error::Error::source(error).map_or_else(|| error.to_string(), ToString::to_string);
        GssError(format!(
            "Kerberos needs the library {LIBRARY} ({cause}): install the package libgssapi-krb5-2 (Debian, Ubuntu) \
             or krb5-libs (RHEL, Fedora), or use the image with the tag suffix -compat"
        ))
    })
}

/// Loads the library.
///
/// # Errors
/// It is not installed. The error names its packages.
pub fn load() -> Result<(), GssError> {
    functions().map(drop)
}

fn input(bytes: &[u8]) -> Buffer {
    Buffer(bytes.len(), bytes.as_ptr())
}

fn oid(bytes: &'static [u8]) -> Oid {
    Array(bytes.len() as u32, bytes.as_ptr())
}

/// Copies `length` bytes.
///
/// # Safety
/// `start` is null, or points to that many bytes.
unsafe fn copy(start: *const u8, length: usize) -> Vec<u8> {
    // SAFETY: see above.
    if start.is_null() { Vec::new() } else { unsafe { slice::from_raw_parts(start, length) }.to_vec() }
}

impl Functions {
    /// Makes a call with a minor status and an output buffer. Returns both statuses and the output.
    fn raw(&self, call: impl FnOnce(*mut u32, *mut Buffer) -> u32) -> (u32, u32, Vec<u8>) {
        let (mut minor, mut output) = (0, Buffer(0, null()));
        let major = call(&mut minor, &mut output);
        // SAFETY: the buffer is still empty, or the library has allocated it.
        unsafe {
            let bytes = copy(output.1, output.0);
            (self.gss_release_buffer)(&mut 0, &mut output);
            (major, minor, bytes)
        }
    }

    /// Like [`Functions::raw`]. Returns the output, and whether the operation is complete.
    fn call(&self, call: impl FnOnce(*mut u32, *mut Buffer) -> u32) -> Result<(Vec<u8>, bool), GssError> {
        let (major, minor, output) = self.raw(call);
        if major <= CONTINUE_NEEDED {
            return Ok((output, major == 0));
        }
        // The library keeps the details of the last error per thread.
        let text = |status, kind| {
            // SAFETY: all pointers are valid for the call.
            let (.., text) = self.raw(|minor, output| unsafe {
                (self.gss_display_status)(minor, status, kind, null(), &mut 0, output)
            });
            String::from_utf8_lossy(&text).into_owned()
        };
        let (detail, general) = (text(minor, 2), text(major, 1));
        let has_detail = minor != 0 && !["", "Success", "Unknown error"].contains(&detail.as_str());
        Err(GssError(match major {
            _ if !has_detail => general,
            UNSPECIFIED_FAILURE => detail,
            _ => format!("{general}: {detail}"),
        }))
    }
}

/// A name to import.
#[derive(Clone, Copy, Debug)]
pub enum GssName<'a> {
    /// `NAME[/HOST][@REALM]`.
    Principal(&'a str),
    /// `SERVICE@HOST`, or for an acceptor `SERVICE`, which stands for every host.
    Service(&'a str),
}

/// An owned `gss_name_t`, or null.
struct OwnedName(&'static Functions, Handle);

impl OwnedName {
    fn import(gss: &'static Functions, name: GssName<'_>) -> Result<Self, GssError> {
        let (text, kind) = match name {
            GssName::Principal(text) => (text, PRINCIPAL_NAME),
            GssName::Service(text) => (text, SERVICE_NAME),
        };
        let (text, mut name) = (c_string(text)?, Self(gss, null_mut()));
        // SAFETY: all pointers are valid for the call.
        gss.call(|minor, _| unsafe {
            (gss.gss_import_name)(minor, &input(text.as_bytes()), &oid(kind), &mut name.1)
        })?;
        Ok(name)
    }

    fn text(&self) -> Result<String, GssError> {
        let Self(gss, name) = *self;
        // SAFETY: the name is live or null, which the library rejects.
        let (text, _) =
            gss.call(|minor, output| unsafe { (gss.gss_display_name)(minor, name, output, null_mut()) })?;
        String::from_utf8(text).map_err(|_| GssError("the Kerberos principal is not UTF-8".to_owned()))
    }
}

impl Drop for OwnedName {
    fn drop(&mut self) {
        // SAFETY: the name is owned or null.
        unsafe { (self.0.gss_release_name)(&mut 0, &mut self.1) };
    }
}

fn c_string(text: &str) -> Result<CString, GssError> {
    CString::new(text).map_err(|_| GssError("a Kerberos name or path contains a NUL character".to_owned()))
}

/// Returns the `default_realm` of `krb5.conf`.
///
/// # Errors
/// There is none.
pub fn default_realm() -> Result<String, GssError> {
    let gss = functions()?;
    let (name, mut full) = (OwnedName::import(gss, GssName::Principal("a"))?, OwnedName(gss, null_mut()));
    // SAFETY: the name is live, and all pointers are valid for the call.
    gss.call(|minor, _| unsafe { (gss.gss_canonicalize_name)(minor, name.1, &oid(KERBEROS), &mut full.1) })?;
    Ok(full.text()?.split_once('@').map(|(_, realm)| realm.to_owned()).unwrap_or_default())
}

/// Frees the tickets in the cache `MEMORY:name`, which otherwise stay until the process exits.
pub fn destroy_memory_cache(name: &str) {
    let (Ok(gss), Ok(name)) = (functions(), c_string(&format!("MEMORY:{name}"))) else { return };
    let (mut context, mut cache) = (null_mut(), null_mut());
    // SAFETY: each handle is used only after the call that creates it has succeeded, and is freed once.
    unsafe {
        if (gss.krb5_init_context)(&mut context) == 0 {
            if (gss.krb5_cc_resolve)(context, name.as_ptr(), &mut cache) == 0 {
                (gss.krb5_cc_destroy)(context, cache);
            }
            (gss.krb5_free_context)(context);
        }
    }
}

/// What a [`GssCredential`] is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum GssUsage {
    /// Initiating Kerberos contexts.
    Initiate,
    /// Accepting Kerberos contexts.
    Accept,
    /// The same, also inside SPNEGO (RFC 4178).
    Negotiate,
}

/// An owned `gss_cred_id_t`.
pub struct GssCredential(&'static Functions, Handle);

// SAFETY: the library's handles are not tied to a thread, and it locks a credential while it uses it.
unsafe impl Send for GssCredential {}
// SAFETY: as above.
unsafe impl Sync for GssCredential {}

impl GssCredential {
    /// Acquires a credential. `store` sets `keytab`, `client_keytab` or `ccache`; the others have the system's default.
    ///
    /// # Errors
    /// The store has no key or ticket for the name, or the KDC issues none.
    pub fn acquire(
        usage: GssUsage,
        name: Option<GssName<'_>>,
        store: &[(&CStr, &str)],
    ) -> Result<Self, GssError> {
        let gss = functions()?;
        let name = name.map_or(Ok(OwnedName(gss, null_mut())), |name| OwnedName::import(gss, name))?;
        let values = store.iter().map(|(_, value)| c_string(value)).collect::<Result<Vec<_>, _>>()?;
        let pairs: Vec<_> =
            store.iter().zip(&values).map(|((key, _), value)| [key.as_ptr(), value.as_ptr()]).collect();
        let store = Array(pairs.len() as u32, pairs.as_ptr());
        let store = if pairs.is_empty() { null() } else { &raw const store };
        let oids = [oid(KERBEROS), oid(SPNEGO)];
        let mechanisms = OidSet(if usage == GssUsage::Negotiate { 2 } else { 1 }, oids.as_ptr());
        let usage = if usage == GssUsage::Initiate { 1 } else { 2 };
        let mut credential = Self(gss, null_mut());
        // SAFETY: the name is live or null, and the arrays and their strings outlive the call.
        gss.call(|minor, _| unsafe {
            (gss.gss_acquire_cred_from)(
                minor,
                name.1,
                INDEFINITE,
                &mechanisms,
                usage,
                store,
                &mut credential.1,
                null_mut(),
                null_mut(),
            )
        })?;
        Ok(credential)
    }
}

impl Drop for GssCredential {
    fn drop(&mut self) {
        // SAFETY: the credential is owned or null.
        unsafe { (self.0.gss_release_cred)(&mut 0, &mut self.1) };
    }
}

/// An owned `gss_ctx_id_t`: the session of one client with one service.
pub struct GssContext(&'static Functions, Handle);

// SAFETY: the library's handles are not tied to a thread.
unsafe impl Send for GssContext {}
// SAFETY: every use of the handle needs `&mut self`.
unsafe impl Sync for GssContext {}

/// The result of accepting a client's token.
pub struct GssAccepted {
    /// The established context.
    pub context: GssContext,
    /// The token that authenticates the service. It is empty unless the client requests it.
    pub reply: Vec<u8>,
    /// The client's Kerberos principal.
    pub client: String,
    /// The ticket's remaining lifetime, including the allowed clock skew.
    pub lifetime_seconds: u32,
}

impl GssContext {
    /// Creates a context for [`GssContext::initiate`].
    ///
    /// # Errors
    /// See [`load`].
    pub fn new() -> Result<Self, GssError> {
        Ok(Self(functions()?, null_mut()))
    }

    /// Verifies a client's first token, which is all that Kerberos needs. Delegated credentials are discarded.
    ///
    /// # Errors
    /// The token is invalid, or is not of Kerberos.
    pub fn accept(credential: &GssCredential, token: &[u8]) -> Result<GssAccepted, GssError> {
        let gss = credential.0;
        let (mut context, mut client) = (Self(gss, null_mut()), OwnedName(gss, null_mut()));
        let (mut mechanism, mut lifetime_seconds) = (null(), 0);
        // SAFETY: the credential is live, all pointers are valid for the call, and the null ones are optional.
        let (reply, is_complete) = gss.call(|minor, output| unsafe {
            (gss.gss_accept_sec_context)(
                minor,
                &mut context.1,
                credential.1,
                &input(token),
                null_mut(),
                &mut client.1,
                &mut mechanism,
                output,
                null_mut(),
                &mut lifetime_seconds,
                null_mut(),
            )
        })?;
        // SAFETY: the pointer is null, or refers to an identifier that lives at least as long as the context.
        let mechanism = unsafe { mechanism.as_ref().map(|oid| copy(oid.1, oid.0 as usize)) };
        if !is_complete || !matches!(mechanism.as_deref(), Some(KERBEROS | KERBEROS_OF_WINDOWS)) {
            return Err(GssError("the token does not contain a Kerberos ticket".to_owned()));
        }
        Ok(GssAccepted { client: client.text()?, context, reply, lifetime_seconds })
    }

    /// Processes the service's token, which is empty at first. Returns the next token, and whether the context is
    /// established. With `is_mutual`, it is established only once the service has proved that it has its key.
    ///
    /// # Errors
    /// The KDC issues no ticket for the service, or the service's token is invalid.
    pub fn initiate(
        &mut self,
        credential: &GssCredential,
        service: GssName<'_>,
        is_mutual: bool,
        token: &[u8],
    ) -> Result<(Vec<u8>, bool), GssError> {
        let (gss, service) = (self.0, OwnedName::import(self.0, service)?);
        // SAFETY: the handles are live, all pointers are valid for the call, and the null ones are optional.
        gss.call(|minor, output| unsafe {
            (gss.gss_init_sec_context)(
                minor,
                credential.1,
                &mut self.1,
                service.1,
                &oid(KERBEROS),
                SEQUENCE_AND_INTEGRITY_FLAGS | if is_mutual { MUTUAL_FLAG } else { 0 },
                0,
                null_mut(),
                &input(token),
                null_mut(),
                output,
                null_mut(),
                null_mut(),
            )
        })
    }

    /// Signs a message, without encrypting it.
    ///
    /// # Errors
    /// The context is not established.
    pub fn wrap_message(&mut self, message: &[u8]) -> Result<Vec<u8>, GssError> {
        let Self(gss, context) = *self;
        // SAFETY: the context is live or null, which the library rejects.
        let wrapped = gss.call(|minor, output| unsafe {
            (gss.gss_wrap)(minor, context, 0, 0, &input(message), null_mut(), output)
        });
        Ok(wrapped?.0)
    }

    /// Verifies a signed message, and returns its content.
    ///
    /// # Errors
    /// The context is not established, or the signature is invalid.
    pub fn unwrap_message(&mut self, token: &[u8]) -> Result<Vec<u8>, GssError> {
        let Self(gss, context) = *self;
        // The library may rearrange the token in place.
        let mut token = token.to_vec();
        let token = Buffer(token.len(), token.as_mut_ptr());
        // SAFETY: the context is live or null, which the library rejects, and the copy outlives the call.
        let message = gss.call(|minor, output| unsafe {
            (gss.gss_unwrap)(minor, context, &token, output, null_mut(), null_mut())
        });
        Ok(message?.0)
    }
}

impl Drop for GssContext {
    fn drop(&mut self) {
        // SAFETY: the context is owned or null.
        unsafe { (self.0.gss_delete_sec_context)(&mut 0, &mut self.1, null_mut()) };
    }
}

impl fmt::Debug for GssContext {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("GssContext(..)")
    }
}
