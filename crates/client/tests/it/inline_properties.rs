//! Tests the properties of a link: what the CLI makes of a file, and what a node accepts.

use chronik_client::{ClientProperties, InlineProperties};

const STORES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../auth/tests/stores");
const PACKAGE: &str = "org.apache.kafka.common.security";

/// Converts a file, and checks that a node can use the result, and understands it in the same way.
fn inline(text: &str) -> InlineProperties {
    let inline = ClientProperties::parse(text).unwrap().inline().unwrap();
    let sent = ClientProperties::from_pairs(inline.properties.clone());
    let (settings, registry) = sent.inline_settings().unwrap();
    settings.load().unwrap();
    registry.map(|registry| registry.settings).unwrap_or_default().load().unwrap();
    assert_eq!(sent.inline().unwrap().properties, inline.properties);
    inline
}

fn stored(name: &str) -> String {
    std::fs::read_to_string(format!("{STORES}/{name}")).unwrap()
}

/// Returns the error of a node, which must not quote the values.
fn rejection(text: &str) -> String {
    let error = match ClientProperties::parse(text).unwrap().inline_settings() {
        Ok((settings, _)) => settings.load().unwrap_err().to_string(),
        Err(error) => error.to_string(),
    };
    assert!(!error.to_lowercase().contains("hunter2"), "{error}");
    error
}

#[test]
fn stores_become_pem() {
    for (trust, certificate, key, leaf) in [
        ("java-trust.jks", "java.jks", "", "ec.pem"),
        ("openssl-trust.p12", "openssl.p12", "", "ec.pem"),
        ("ca.pem", "ec.pem", "ec-encrypted.key", "ec.pem"),
        ("ca.pem", "ec.pem", "ec-sec1.key", "ec.pem"),
        ("ca.pem", "rsa.pem", "rsa-pkcs1.key", "rsa.pem"),
    ] {
        let key = if key.is_empty() { String::new() } else { format!("ssl.key.location={STORES}/{key}") };
        let InlineProperties { properties, ignored } = inline(&format!(
            "bootstrap.servers=a:1\nsecurity.protocol=SSL\nlinger.ms=5\n\
             ssl.truststore.location={STORES}/{trust}\nssl.truststore.password=changeit\n\
             ssl.keystore.location={STORES}/{certificate}\nssl.keystore.password=changeit\n{key}"
        ));
        assert_eq!(properties["ssl.truststore.certificates"], stored("ca.pem"));
        assert!(properties["ssl.keystore.certificate.chain"].starts_with(&stored(leaf)));
        assert!(properties.values().all(|value| value != "changeit"));
        assert_eq!(ignored, ["linger.ms"]);
    }
}

#[test]
fn credentials_are_kept_exactly() {
    let InlineProperties { properties, .. } = inline(&format!(
        "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=SCRAM-SHA-256\n\
         sasl.jaas.config={PACKAGE}.scram.ScramLoginModule required username=a password=' ${{b}};' tokenauth=true;\n\
         schema.registry.url=https://registry.invalid\nbasic.auth.credentials.source=SASL_INHERIT\n\
         schema.registry.ssl.truststore.location={STORES}/ca.pem"
    ));
    assert_eq!(properties["basic.auth.user.info"], "a: ${b};");
    assert_eq!(properties["schema.registry.ssl.truststore.certificates"], stored("ca.pem"));
    let login = ClientProperties::from_pairs(properties).inline_settings().unwrap().0.login.unwrap();
    assert_eq!((&*login.user, login.password.expose(), login.is_delegation_token), ("a", " ${b};", true));
}

#[test]
fn oauth_is_read_as_java_and_librdkafka_write_it() {
    let common = "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=OAUTHBEARER\n\
                  sasl.oauthbearer.token.endpoint.url=https://login.invalid/token";
    let java = inline(&format!(
        "{common}\nsasl.login.callback.handler.class={PACKAGE}.oauthbearer.OAuthBearerLoginCallbackHandler\n\
         sasl.jaas.config={PACKAGE}.oauthbearer.OAuthBearerLoginModule required clientId=a clientSecret=b \
         scope=c extension_pool='p\"1' ssl.truststore.location='{STORES}/ca.pem';"
    ));
    let librdkafka = inline(&format!(
        "{common}\nsasl.oauthbearer.method=oidc\nsasl.oauthbearer.client.id=a\nsasl.oauthbearer.client.secret=b\n\
         sasl.oauthbearer.scope=c\nsasl.oauthbearer.extensions=pool=p\"1\nhttps.ca.location={STORES}/ca.pem"
    ));
    assert_eq!(java.properties, librdkafka.properties);
    assert_eq!(java.properties["https.ca.pem"], stored("ca.pem"));
    assert!(java.ignored.is_empty() && librdkafka.ignored.is_empty());
}

#[test]
fn a_node_rejects_files_classes_and_providers() {
    let oauth = "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=OAUTHBEARER";
    for (text, expected) in [
        ("ssl.truststore.location=hunter2", "ssl.truststore.location: a node reads no files"),
        ("schema.registry.ssl.key.location=hunter2", "reads no files"),
        ("sasl.jaas.config=M required ssl.truststore.location=hunter2;", "reads no files"),
        ("sasl.oauthbearer.token.endpoint.url=FILE:/no/hunter2", "reads no files"),
        ("sasl.oauthbearer.token.endpoint.url=https://a:hunter2@login.invalid", "without a user or password"),
        ("sasl.login.callback.handler.class=hunter2", "cannot load Java classes"),
        ("config.providers=hunter2", "config providers"),
        ("sasl.oauthbearer.token=${env:hunter2}", "config providers"),
        ("sasl.oauthbearer.token=t\nsasl.jaas.config=hunter2 required;", "unknown login module"),
        ("sasl.oauthbearer.token=t\nsasl.oauthbearer.extensions=auth=hunter2", "NAME=VALUE"),
        ("sasl.oauthbearer.token=t\nschema.registry.url=file:///no/hunter2", "URLs such as"),
        ("sasl.oauthbearer.token=t\nsasl.password=hunter2", "sasl.password: it has no effect"),
        ("sasl.oauthbearer.token=t\nhunter2", "a malformed property"),
        ("sasl.oauthbearer.token=t\nmy.hunter2=c", "a malformed property"),
        ("security.protocol=hunter2", "security.protocol: use PLAINTEXT"),
    ] {
        let error = rejection(&format!("{oauth}\n{text}"));
        assert!(error.contains(expected), "{text}: {error}");
    }
}

#[test]
fn a_node_accepts_only_plain_pem() {
    for (text, expected) in [
        ("ssl.ca.pem=hunter2", "it is not PEM"),
        ("ssl.key.pem=-----BEGIN ENCRYPTED PRIVATE KEY-----hunter2", "the key is encrypted"),
        (
            r"ssl.ca.pem=-----BEGIN PRIVATE KEY-----\nhunter2\n\nAAAA\n-----END PRIVATE KEY-----",
            "an empty line",
        ),
    ] {
        let error = rejection(&format!("security.protocol=SSL\n{text}"));
        assert!(error.contains(expected), "{text}: {error}");
    }
}
