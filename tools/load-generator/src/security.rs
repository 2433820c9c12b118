//! Authentication and TLS options: the flags of `chronik`, translated to librdkafka properties.

use crate::args::Target;
use anyhow::{Context, Result, bail};
use chronik_client::{ClientTls, Mechanism, SecurityFlags, SecuritySettings, TlsIdentity, TlsSource};
use clap::Args;
use serde::Serialize;

/// The command that builds this tool with TLS.
const BUILD: &str = "cargo build --release --package chronik-bench --features tls";

/// Authentication and TLS options.
#[derive(Args, Serialize, Clone, Debug, Default)]
#[serde(rename_all = "kebab-case")]
pub struct SecurityArgs {
    /// Reads authentication and TLS settings from a client properties file, as Kafka's tools do.
    #[arg(long, value_name = "FILE", env = "CHRONIK_COMMAND_CONFIG")]
    #[serde(skip_serializing_if = "Option::is_none")]
    command_config: Option<String>,
    /// Authenticates as this user (SCRAM-SHA-512).
    #[arg(long, value_name = "NAME", requires = "user_password_file")]
    #[serde(skip_serializing_if = "Option::is_none")]
    user: Option<String>,
    /// File whose first line is the user's password.
    #[arg(long, value_name = "FILE", requires = "user")]
    #[serde(skip_serializing_if = "Option::is_none")]
    user_password_file: Option<String>,
    /// Enables TLS and trusts this CA certificate. Loads require a build with `--features tls`.
    #[arg(long, value_name = "FILE")]
    #[serde(skip_serializing_if = "Option::is_none")]
    ca: Option<String>,
}

impl SecurityArgs {
    /// Returns the settings, without reading the certificate files.
    pub fn settings(&self) -> Result<SecuritySettings> {
        let flags = SecurityFlags {
            command_config: self.command_config.as_deref(),
            user: self.user.as_deref(),
            user_password_file: self.user_password_file.as_deref(),
            ca: self.ca.as_deref(),
        };
        Ok(flags.settings()?)
    }

    /// Returns the flags to pass these options to a child process.
    pub fn as_flags(&self) -> Vec<&str> {
        let flags = [
            ("--command-config", &self.command_config),
            ("--user", &self.user),
            ("--user-password-file", &self.user_password_file),
            ("--ca", &self.ca),
        ];
        let given = flags.into_iter().filter_map(|(name, value)| Some([name, value.as_deref()?]));
        given.flatten().collect()
    }
}

/// Returns the settings for a librdkafka load. Fails if this build does not support them.
pub fn for_librdkafka(target: &Target) -> Result<SecuritySettings> {
    // Security settings can also be given with `-X`.
    let is_by_name = target.settings.iter().any(|(name, _)| name == "security.protocol");
    let settings = match is_by_name {
        true => SecuritySettings::from_pairs(target.settings.iter().cloned()).context("-X")?,
        false => target.security.settings()?,
    };
    if !cfg!(feature = "tls") {
        let wanted = match &settings {
            SecuritySettings { tls: Some(_), .. } => "TLS".to_owned(),
            SecuritySettings { login: Some(login), .. } if login.mechanism != Mechanism::Plain => {
                login.mechanism.to_string()
            }
            _ => return Ok(settings),
        };
        bail!(
            "{wanted} requires OpenSSL for librdkafka, and this chronik-bench was built without it. \
             Install the OpenSSL headers (libssl-dev) and run: {BUILD}. `chronik-bench connect` works \
             without it"
        );
    }
    Ok(settings)
}

/// Translates the settings to librdkafka properties.
pub fn translate(settings: &SecuritySettings) -> Result<Vec<(&'static str, String)>> {
    let protocol = match (&settings.tls, &settings.login) {
        (None, None) => return Ok(Vec::new()),
        (Some(_), None) => "SSL",
        (None, Some(_)) => "SASL_PLAINTEXT",
        (Some(_), Some(_)) => "SASL_SSL",
    };
    let mut all = vec![("security.protocol", protocol.to_owned())];
    if let Some(login) = &settings.login {
        if login.oauth.is_some() || login.kerberos.is_some() {
            bail!("this load does not support {}: use a user and a password", login.mechanism);
        }
        if login.is_delegation_token {
            bail!(
                "librdkafka does not support delegation tokens (tokenauth=\"true\"): use a user and a password"
            );
        }
        all.push(("sasl.mechanism", login.mechanism.to_string()));
        all.push(("sasl.username", login.user.clone()));
        all.push(("sasl.password", login.password.expose().to_owned()));
    }
    if let Some(tls) = &settings.tls {
        translate_tls(tls, &mut all)?;
    }
    Ok(all)
}

fn translate_tls(tls: &ClientTls, all: &mut Vec<(&'static str, String)>) -> Result<()> {
    if tls.any_name {
        all.push(("ssl.endpoint.identification.algorithm", "none".to_owned()));
    }
    if let Some(trust) = &tls.trust {
        let shown = &trust.source;
        match CertificateFormat::of(shown)? {
            CertificateFormat::Pem => all.push(pem(shown, "ssl.ca.location", "ssl.ca.pem")),
            CertificateFormat::Pkcs12 | CertificateFormat::Other => bail!(
                "librdkafka accepts trusted certificates only as PEM, and {shown} is not PEM. Convert it \
                 and use the new file: keytool -list -rfc -keystore {shown} > ca.pem"
            ),
        }
    }
    let Some(identity) = &tls.identity else { return Ok(()) };
    translate_identity(identity, all)
}

fn translate_identity(identity: &TlsIdentity, all: &mut Vec<(&'static str, String)>) -> Result<()> {
    let shown = &identity.certificate;
    let password = identity.key_password.as_ref().or(identity.store_password.as_ref());
    match CertificateFormat::of(shown)? {
        CertificateFormat::Pem => {
            let key = identity.key.as_ref().unwrap_or(shown);
            all.push(pem(shown, "ssl.certificate.location", "ssl.certificate.pem"));
            all.push(pem(key, "ssl.key.location", "ssl.key.pem"));
            all.extend(password.map(|password| ("ssl.key.password", password.expose().to_owned())));
        }
        CertificateFormat::Pkcs12 => {
            all.push(("ssl.keystore.location", shown.to_string()));
            all.extend(password.map(|password| ("ssl.keystore.password", password.expose().to_owned())));
        }
        CertificateFormat::Other => bail!(
            "librdkafka accepts a client certificate only as PEM or PKCS#12, and {shown} is neither. \
             Convert it and use the new file: keytool -importkeystore -srckeystore {shown} -destkeystore \
             client.p12 -deststoretype PKCS12"
        ),
    }
    Ok(())
}

/// Returns the property for a PEM source: `location` for a file, `text` for inline content.
fn pem(source: &TlsSource, location: &'static str, text: &'static str) -> (&'static str, String) {
    match source {
        TlsSource::File(path) => (location, path.display().to_string()),
        TlsSource::Text { pem, .. } => (text, pem.expose().to_owned()),
    }
}

/// The format of a certificate file, detected from its content.
enum CertificateFormat {
    Pem,
    Pkcs12,
    Other,
}

impl CertificateFormat {
    fn of(source: &TlsSource) -> Result<Self> {
        const BEGIN: &[u8] = b"-----BEGIN ";
        let TlsSource::File(path) = source else { return Ok(Self::Pem) };
        let bytes = std::fs::read(path).with_context(|| format!("reading {}", path.display()))?;
        Ok(match bytes.as_slice() {
            // A DER sequence that starts with the version number 3.
            [0x30, 0x82, _, _, 2, 1, 3, ..] | [0x30, 0x80, 2, 1, 3, ..] => Self::Pkcs12,
            bytes if bytes.windows(BEGIN.len()).any(|window| window == BEGIN) => Self::Pem,
            _ => Self::Other,
        })
    }
}

/// Returns whether a setting's value must be redacted.
pub fn is_secret(name: &str) -> bool {
    ["password", "passphrase", "secret", ".pem", "jaas", "oauthbearer.config"]
        .iter()
        .any(|part| name.contains(part))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn translated(properties: &str) -> Result<String> {
        let all = translate(&SecuritySettings::from_properties(properties)?)?;
        Ok(all.iter().map(|(name, value)| format!("{name}={value}")).collect::<Vec<_>>().join(" "))
    }

    #[test]
    fn kafka_properties_are_translated_for_librdkafka() {
        let folder = tempfile::tempdir().unwrap();
        let file = |name: &str, content: &[u8]| {
            let path = folder.path().join(name);
            std::fs::write(&path, content).unwrap();
            path.display().to_string()
        };
        let pem = file("ca.pem", b"subject=x\n-----BEGIN CERTIFICATE-----\n");
        let jks = file("trust.jks", &[0xfe, 0xed, 0xfe, 0xed, 0, 0, 0, 2]);
        let p12 = file("me.p12", &[0x30, 0x82, 9, 9, 2, 1, 3, 0x30]);

        assert_eq!(translated("acks=all").unwrap(), "");
        let user = "sasl.mechanism=SCRAM-SHA-512\nsasl.jaas.config=X required username=\"alice\" password=\"p w\";\n";
        assert_eq!(
            translated(&format!("security.protocol=SASL_SSL\n{user}ssl.truststore.location={pem}")).unwrap(),
            format!(
                "security.protocol=SASL_SSL sasl.mechanism=SCRAM-SHA-512 sasl.username=alice sasl.password=p w \
                 ssl.ca.location={pem}"
            )
        );
        assert_eq!(
            translated("security.protocol=SSL\nssl.truststore.certificates=x").unwrap(),
            "security.protocol=SSL ssl.ca.pem=x"
        );
        let own = format!("security.protocol=SSL\nssl.keystore.location={p12}\nssl.keystore.password=x\n");
        assert_eq!(
            translated(&own).unwrap(),
            format!("security.protocol=SSL ssl.keystore.location={p12} ssl.keystore.password=x")
        );
        let refused =
            |line: &str| translated(&format!("security.protocol=SSL\n{line}")).unwrap_err().to_string();
        let trust = refused(&format!("ssl.truststore.location={jks}"));
        assert!(trust.contains(&format!("keytool -list -rfc -keystore {jks} > ca.pem")), "{trust}");
        assert!(refused(&format!("ssl.keystore.location={jks}")).contains("-deststoretype PKCS12"));
    }

    #[test]
    fn flags_reach_the_next_run_as_they_came() {
        let args = SecurityArgs { ca: Some("ca.pem".to_owned()), ..SecurityArgs::default() };
        assert_eq!(args.as_flags(), ["--ca", "ca.pem"]);
    }

    #[test]
    fn secrets_are_known_by_their_names() {
        assert!(is_secret("sasl.password") && is_secret("ssl.key.pem") && is_secret("sasl.jaas.config"));
        assert!(!is_secret("linger.ms") && !is_secret("ssl.ca.location"));
    }
}
