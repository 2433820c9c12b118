//! The GSSAPI properties of Kafka's Java client and of librdkafka.

use std::collections::HashMap;

use chronik_auth::{KerberosLogin, Keytab, TicketSource};

use crate::{ClientProperties, KerberosTickets, PropertiesError};

pub(crate) const SERVICE_NAME: &str = "sasl.kerberos.service.name";
pub(crate) const PRINCIPAL: &str = "sasl.kerberos.principal";
pub(crate) const KEYTAB: &str = "sasl.kerberos.keytab";
/// The content of a keytab. Only Chronik has this property.
pub(crate) const KEYTAB_CONTENT: &str = "sasl.kerberos.keytab.base64";

impl ClientProperties {
    /// Returns the Kerberos settings, without I/O. `jaas` has the options of `Krb5LoginModule`.
    pub(crate) fn kerberos(
        &self,
        jaas: &HashMap<String, String>,
    ) -> Result<KerberosTickets, PropertiesError> {
        if jaas.contains_key("username") || self.get("sasl.password").is_some() {
            return Err(PropertiesError::Missing(
                "sasl.mechanism is GSSAPI, which is its default and takes no password: set it to SCRAM-SHA-512, \
                 SCRAM-SHA-256 or PLAIN",
            ));
        }
        let option = |name: &str| jaas.get(name).map(String::as_str).filter(|value| !value.is_empty());
        let uses_keytab = option("useKeyTab").is_none_or(|value| value.eq_ignore_ascii_case("true"));
        let path = self.get(KEYTAB).or(option("keyTab").filter(|_| uses_keytab));
        let source = match (self.get(KEYTAB_CONTENT), path) {
            (Some(content), _) => TicketSource::Keytab(
                Keytab::from_base64(content)
                    .map_err(|error| PropertiesError::invalid(KEYTAB_CONTENT, &error.to_string()))?,
            ),
            (None, Some(path)) => TicketSource::KeytabFile(Keytab::path_of(path).to_owned()),
            (None, None) => TicketSource::Cache(option("ticketCache").map(str::to_owned)),
        };
        let service_name = self.get(SERVICE_NAME).or(option("serviceName"));
        if service_name.is_some_and(|name| name.contains(['/', '@'])) {
            let problem = "give only the first component of the brokers' principal, such as kafka";
            return Err(PropertiesError::invalid(SERVICE_NAME, problem));
        }
        let login = KerberosLogin::new(service_name, self.get(PRINCIPAL).or(option("principal")), source);
        Ok(KerberosTickets::new(login))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::SecuritySettings;

    const SASL: &str = "security.protocol=SASL_PLAINTEXT\n";
    const JAAS: &str = "sasl.jaas.config=com.sun.security.auth.module.Krb5LoginModule required";

    #[test]
    fn the_names_of_java_and_of_librdkafka_are_read() {
        let read = |text: &str| {
            let login = SecuritySettings::from_properties(&format!("{SASL}{text}")).unwrap().login.unwrap();
            let login = &login.kerberos.unwrap().login;
            (login.service_name.clone(), login.principal.clone(), login.source.clone())
        };
        let keytab = ("k".to_owned(), Some("a@B".to_owned()), TicketSource::KeytabFile("/a".to_owned()));
        assert_eq!(
            read(&format!("{JAAS} useKeyTab=true keyTab=\"/a\" principal=\"a@B\" serviceName=k;")),
            keytab
        );
        assert_eq!(read(&format!("{KEYTAB}=FILE:/a\n{PRINCIPAL}=a@B\n{SERVICE_NAME}=k")), keytab);
        assert_eq!(read(""), ("kafka".to_owned(), None, TicketSource::Cache(None)));
        let cache = format!("{JAAS} useKeyTab=false keyTab=\"/a\" useTicketCache=true ticketCache=\"/c\";");
        assert_eq!(read(&cache).2, TicketSource::Cache(Some("/c".to_owned())));
    }

    #[test]
    fn a_link_uses_only_a_keytab_in_its_properties() {
        let error = |text: &str| {
            let properties = ClientProperties::parse(&format!("{SASL}{text}")).unwrap();
            properties.inline_settings().err().map(|error| error.to_string())
        };
        for text in [
            String::new(),
            format!("{PRINCIPAL}=kafka/node"),
            format!("{JAAS} useTicketCache=true;"),
            format!("{JAAS} useTicketCache=true ticketCache=\"/tmp/krb5cc_0\";"),
            format!("{JAAS} useKeyTab=true keyTab=\"/etc/krb5.keytab\";"),
            format!("{KEYTAB}=/etc/krb5.keytab"),
        ] {
            assert!(error(&text).unwrap().contains(KEYTAB_CONTENT), "{text}");
        }
        assert_eq!(error(&format!("{KEYTAB_CONTENT}=BQI=")), None);
        assert!(error(&format!("{KEYTAB_CONTENT}=aHVudGVy")).unwrap().contains("it is not a keytab"));
        assert!(
            error(&format!("{KEYTAB_CONTENT}=BQI=\nsasl.kerberos.kinit.cmd=id"))
                .unwrap()
                .contains("no effect")
        );
    }
}
