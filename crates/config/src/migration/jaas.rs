//! Parses JAAS configurations. Errors quote nothing, because the text contains passwords.

use crate::users::{Token, tokens};

/// One login module with its options.
pub(super) struct LoginModule {
    /// The section of a JAAS file; empty in `sasl.jaas.config`.
    pub(super) section: String,
    /// The class name without its package.
    pub(super) class: String,
    pub(super) options: Vec<(String, String)>,
}

/// Parses a JAAS file, or the value of `sasl.jaas.config`.
pub(super) fn parse(text: &str) -> Result<Vec<LoginModule>, &'static str> {
    const SYNTAX: &str = "invalid JAAS syntax: expected CLASS required NAME=\"VALUE\" …;";
    let tokens = tokens(text)?;
    let (mut rest, mut section, mut modules) = (tokens.as_slice(), "", Vec::new());
    loop {
        rest = match rest {
            [] => return Ok(modules),
            [Token::Text(name), Token::Mark('{'), rest @ ..] => {
                section = name;
                rest
            }
            [Token::Mark('}' | ';'), rest @ ..] => rest,
            [Token::Text(class), Token::Text(_control_flag), options @ ..] => {
                let class = class.rsplit('.').next().unwrap_or_default().to_owned();
                let mut module = LoginModule { section: section.to_owned(), class, options: Vec::new() };
                let mut rest = options;
                while let [Token::Text(name), Token::Mark('='), Token::Text(value), more @ ..] = rest {
                    module.options.push((name.clone(), value.clone()));
                    rest = more;
                }
                modules.push(module);
                rest.strip_prefix(&[Token::Mark(';')]).ok_or(SYNTAX)?
            }
            _ => return Err(SYNTAX),
        };
    }
}

/// Returns the JAAS file that JVM options name, as in `KAFKA_OPTS`.
pub fn jaas_path(options: &str) -> Option<&str> {
    system_property(options, "java.security.auth.login.config")
}

/// Returns the value of `-Dname=` in JVM options.
pub(super) fn system_property<'a>(options: &'a str, name: &str) -> Option<&'a str> {
    let (_, rest) = options.split_once(&format!("-D{name}="))?;
    Some(rest.split_whitespace().next().unwrap_or_default().trim_matches(['=', '"', '\'']))
}

/// Converts the `KafkaClient` section of a JAAS file to a value of `sasl.jaas.config`.
///
/// # Errors
/// The syntax is invalid, or the section is missing.
pub fn client_jaas_config(text: &str) -> Result<String, &'static str> {
    let module = parse(text)?.into_iter().find(|module| module.section == "KafkaClient");
    let module = module.ok_or("it has no KafkaClient section")?;
    let escape = |value: &str| value.replace('\\', "\\\\").replace('"', "\\\"");
    let options: Vec<_> =
        module.options.iter().map(|(name, value)| format!("{name}=\"{}\"", escape(value))).collect();
    Ok(format!("{} required {};", module.class, options.join(" ")))
}
