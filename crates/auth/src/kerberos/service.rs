//! The service that a listener accepts tickets for.

use chronik_access::Principal;
use chronik_platform::gssapi::{self, GssContext, GssCredential, GssName, GssUsage};

use super::{AcceptedTicket, DEFAULT_SERVICE, KerberosError, KerberosRules, Keytab, TicketAcceptor};

/// The most that Active Directory issues (`MaxTokenSize`).
const TOKEN_BYTES_MAX: usize = 65_535;

/// The beginning of the name in an anonymous ticket (RFC 8062).
const ANONYMOUS: &str = "WELLKNOWN/ANONYMOUS@";

/// A listener's `sasl.kerberos.*` settings.
#[derive(Clone, Copy, Debug)]
pub struct KerberosSettings<'a> {
    /// `keytab`.
    pub keytab: Option<&'a str>,
    /// `principal`.
    pub principal: Option<&'a str>,
    /// `service.name`.
    pub service_name: Option<&'a str>,
    /// `default.realm`.
    pub default_realm: Option<&'a str>,
    /// `principal.to.local.rules`.
    pub rules: &'a [String],
}

/// Accepts tickets with the keys of a keytab. It reads the file for each ticket, so keys can be rotated.
#[derive(Debug)]
pub struct KerberosService {
    keytab: String,
    principal: Option<String>,
    service_name: String,
    rules: KerberosRules,
}

impl KerberosService {
    /// Loads the library, and parses the settings. The error names the setting.
    pub fn new(settings: KerberosSettings<'_>) -> Result<Self, KerberosError> {
        let keytab = settings.keytab.ok_or_else(|| {
            KerberosError::new(
                "sasl.enabled.mechanisms includes GSSAPI, but no keytab is configured: set sasl.kerberos.keytab",
            )
        })?;
        gssapi::load()?;
        let realm = settings.default_realm.map_or_else(gssapi::default_realm, |realm| Ok(realm.to_owned()));
        if let Err(error) = &realm
            && settings.rules.iter().all(|rule| rule == "DEFAULT")
        {
            return Err(KerberosError::new(format!(
                "the rule DEFAULT needs a default realm ({error}): set sasl.kerberos.default.realm"
            )));
        }
        let realm = realm.unwrap_or_default();
        let rules = KerberosRules::parse(settings.rules, &realm).map_err(|problem| {
            KerberosError::new(format!("sasl.kerberos.principal.to.local.rules: {problem}"))
        })?;
        let with_realm =
            |name: &str| if name.contains('@') { name.to_owned() } else { format!("{name}@{realm}") };
        Ok(Self {
            keytab: Keytab::path_of(keytab).to_owned(),
            principal: settings.principal.map(with_realm),
            service_name: settings.service_name.unwrap_or(DEFAULT_SERVICE).to_owned(),
            rules,
        })
    }

    /// Checks that the keytab has a key of the service.
    pub fn check_keytab(&self) -> Result<(), KerberosError> {
        self.credential(GssUsage::Accept).map(drop)
    }

    /// Verifies the token of HTTP's `Negotiate` scheme (RFC 4559): a ticket, with or without SPNEGO.
    pub fn negotiate(&self, token: &[u8]) -> Result<AcceptedTicket, KerberosError> {
        self.accept_for(GssUsage::Negotiate, token)
    }

    fn credential(&self, usage: GssUsage) -> Result<GssCredential, KerberosError> {
        let keytab = &self.keytab;
        // The library reports an unreadable file as a missing key.
        std::fs::File::open(keytab).map_err(|error| {
            KerberosError::new(format!(
                "cannot read {keytab} (sasl.kerberos.keytab): {error}; make it readable by the node's user"
            ))
        })?;
        let name = self.principal.as_deref().map_or(GssName::Service(&self.service_name), GssName::Principal);
        GssCredential::acquire(usage, Some(name), &[(c"keytab", &format!("FILE:{keytab}"))]).map_err(|error| {
            let wanted = match name {
                GssName::Principal(name) => format!("{name} (sasl.kerberos.principal)"),
                GssName::Service(name) => format!("{name}/HOST (sasl.kerberos.service.name)"),
            };
            KerberosError::new(format!(
                "{keytab} (sasl.kerberos.keytab) has no usable key for {wanted}: {error}; list its keys with \
                 `klist -k {keytab}`"
            ))
        })
    }

    fn accept_for(&self, usage: GssUsage, token: &[u8]) -> Result<AcceptedTicket, KerberosError> {
        if token.is_empty() || token.len() > TOKEN_BYTES_MAX {
            let bytes = token.len();
            return Err(KerberosError::new(format!(
                "the Kerberos token has {bytes} bytes, but must have from 1 to {TOKEN_BYTES_MAX}"
            )));
        }
        let accepted = GssContext::accept(&self.credential(usage)?, token)
            .map_err(|error| {
            KerberosError::new(if error.to_string().contains(".rcache2") {
                format!("cannot write the Kerberos replay cache: {error}; set KRB5RCACHEDIR to a writable directory")
            } else {
                format!("the Kerberos ticket was rejected: {error}")
            })
        })?;
        if accepted.client.starts_with(ANONYMOUS) {
            return Err(KerberosError::new("the Kerberos ticket is anonymous: run kinit without -n"));
        }
        Ok(AcceptedTicket {
            principal: Principal::user(self.rules.name_of(&accepted.client)?),
            reply: accepted.reply,
            lifetime_ms: i64::from(accepted.lifetime_seconds) * 1000,
            context: Box::new(accepted.context),
        })
    }
}

impl TicketAcceptor for KerberosService {
    fn accept(&self, token: &[u8]) -> Result<AcceptedTicket, KerberosError> {
        self.accept_for(GssUsage::Accept, token)
    }
}
