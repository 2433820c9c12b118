//! Fuzzes client properties files.

use chronik_client::SecuritySettings;

use crate::input::Input;

const MARKED: &str = "marked-secret";

/// Reads `data` as a properties file, or as a user and password that must survive a round trip through Java's format.
/// No error may reveal a password.
pub fn properties(data: &[u8]) {
    let mut input = Input::new(data);
    if input.flag() {
        let text = String::from_utf8_lossy(input.rest());
        let text = format!("sasl.password={MARKED}\nssl.keystore.password={MARKED}\n{text}");
        let shown = match SecuritySettings::from_properties(&text) {
            Ok(settings) => format!("{settings:?}"),
            Err(error) => format!("{error} {error:?}"),
        };
        assert!(!shown.contains(MARKED), "{shown}");
        return;
    }
    let is_user_first = input.flag();
    let user = String::from_utf8_lossy(input.bytes(40)).into_owned();
    let password = String::from_utf8_lossy(input.rest()).into_owned();
    let quoted = |text: &str| format!("\"{}\"", text.replace('\\', r"\\").replace('"', "\\\""));
    let (user_option, password_option) =
        (format!("username={}", quoted(&user)), format!("password={}", quoted(&password)));
    let options = if is_user_first {
        format!("{user_option} {password_option}")
    } else {
        format!("{password_option}   {user_option}")
    };
    let config = format!("org.apache.kafka.common.security.plain.PlainLoginModule required {options};");
    let text = format!(
        "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\nsasl.jaas.config={}\n",
        escaped(&config)
    );
    let read = SecuritySettings::from_properties(&text).expect("a file as Java writes it");
    let login = read.login.expect("it has a user");
    assert_eq!((login.user, login.password.expose()), (user, &*password), "{text}");
}

/// Escapes a value as Java does in a properties file.
fn escaped(value: &str) -> String {
    let mut text = String::new();
    for c in value.chars() {
        match c {
            '\\' => text.push_str(r"\\"),
            '\n' => text.push_str(r"\n"),
            '\r' => text.push_str(r"\r"),
            '\t' => text.push_str(r"\t"),
            '\u{c}' => text.push_str(r"\f"),
            c => text.push(c),
        }
    }
    text
}
