//! The properties of Amazon MSK's IAM authentication, in the forms of AWS's Java library.
//!
//! Keys come only from the properties or from a file that they name. A link's creator must not gain a node's own
//! identity, so neither the environment nor the instance metadata is read.

use std::collections::HashMap;

use chronik_auth::{MskSigner, Secret};

use crate::client_properties::MSK_MECHANISM;
use crate::{ClientProperties, PropertiesError};

pub(crate) const REGION: &str = "sasl.aws.region";
pub(crate) const KEY_ID: &str = "sasl.aws.access.key.id";
pub(crate) const SECRET_KEY: &str = "sasl.aws.secret.access.key";
pub(crate) const SESSION_TOKEN: &str = "sasl.aws.session.token";
const CREDENTIALS_FILE: &str = "sasl.aws.credentials.file";
const PROFILE: &str = "sasl.aws.profile";
pub(crate) const LOGIN_MODULE: &str = "software.amazon.msk.auth.iam.IAMLoginModule";
const HANDLERS: [&str; 2] = [
    "software.amazon.msk.auth.iam.IAMClientCallbackHandler",
    "software.amazon.msk.auth.iam.IAMOAuthBearerLoginCallbackHandler",
];
pub(crate) const JAAS_OPTIONS: [&str; 2] = ["awsProfileName", "awsDebugCreds"];
const FILE_BYTES_MAX: u64 = 1 << 20;

pub(crate) fn is_msk_class(class: &str) -> bool {
    HANDLERS.contains(&class)
}

impl ClientProperties {
    /// Returns the signer, if any property selects IAM. `jaas` has the options of `sasl.jaas.config`.
    pub(crate) fn msk_signer(
        &self,
        jaas: &HashMap<String, String>,
    ) -> Result<Option<MskSigner>, PropertiesError> {
        let selects = |(name, value): (&str, &str)| {
            (name.starts_with("sasl.aws.") && !value.is_empty())
                || value == MSK_MECHANISM
                || is_msk_class(value)
        };
        if !self.pairs().any(selects) {
            return Ok(None);
        }
        if jaas.contains_key("awsRoleArn") {
            let problem =
                "roles are not assumed: remove awsRoleArn, and give the keys of `aws sts assume-role`";
            return Err(PropertiesError::invalid("sasl.jaas.config", problem));
        }
        let [key_id, secret_key, session_token] = match (self.get(KEY_ID), self.get(CREDENTIALS_FILE)) {
            (None, Some(path)) => {
                read_profile(path, self.get(PROFILE).or(jaas.get("awsProfileName").map(String::as_str)))?
            }
            (_, None) => [KEY_ID, SECRET_KEY, SESSION_TOKEN].map(|name| self.get(name).map(str::to_owned)),
            (Some(_), Some(_)) => {
                return Err(PropertiesError::invalid(
                    CREDENTIALS_FILE,
                    "set either this or sasl.aws.access.key.id",
                ));
            }
        };
        let (key_id, secret_key) = key_id.zip(secret_key).ok_or(PropertiesError::Missing(
            "MSK IAM needs sasl.aws.access.key.id and sasl.aws.secret.access.key, or sasl.aws.credentials.file with \
             both keys in its profile; the environment and instance roles are not used",
        ))?;
        let (secret_key, session_token) = (Secret::from(secret_key), session_token.map(Secret::from));
        Ok(Some(MskSigner { region: self.aws_region()?, key_id, secret_key, session_token }))
    }

    fn aws_region(&self) -> Result<String, PropertiesError> {
        // A broker's host ends in `kafka.REGION.amazonaws.com`.
        let of_brokers = || self.get("bootstrap.servers")?.split_once(".amazonaws.com")?.0.rsplit('.').next();
        let is_valid = |region: &&str| {
            region.len() <= 50
                && region.contains('-')
                && region.chars().all(|c| matches!(c, 'a'..='z' | '0'..='9' | '-'))
        };
        let region = self.get(REGION).or_else(of_brokers).filter(is_valid);
        region.map(str::to_owned).ok_or_else(|| {
            PropertiesError::invalid(
                REGION,
                "it is missing or invalid: set the cluster's region, such as eu-west-1",
            )
        })
    }
}

/// Reads the keys of a profile from a file in the format of `~/.aws/credentials`.
fn read_profile(path: &str, profile: Option<&str>) -> Result<[Option<String>; 3], PropertiesError> {
    let invalid = |problem: String| PropertiesError::invalid(CREDENTIALS_FILE, &problem);
    let text = match std::fs::metadata(path) {
        Ok(found) if !found.is_file() || found.len() > FILE_BYTES_MAX => {
            return Err(invalid(format!("{path} must be a regular file of at most {FILE_BYTES_MAX} bytes")));
        }
        _ => {
            std::fs::read_to_string(path).map_err(|error| invalid(format!("cannot read {path}: {error}")))?
        }
    };
    let profile = profile.unwrap_or("default");
    keys_of(&text, profile)
        .ok_or_else(|| invalid(format!("{path} has no profile [{profile}]: set {PROFILE}")))
}

fn keys_of(text: &str, profile: &str) -> Option<[Option<String>; 3]> {
    let mut lines = text.trim_start_matches('\u{feff}').lines().map(str::trim);
    let is_header = |line: &str| {
        let name = line.strip_prefix('[').and_then(|rest| rest.split_once(']')).map(|(name, _)| name.trim());
        name.is_some_and(|name| name.strip_prefix("profile ").unwrap_or(name) == profile)
    };
    lines.find(|line| is_header(line))?;
    let pairs = lines.take_while(|line| !line.starts_with('[')).filter_map(|line| line.split_once('='));
    let pairs: HashMap<String, &str> =
        pairs.map(|(name, value)| (name.trim().to_ascii_lowercase(), value.trim())).collect();
    let names = ["aws_access_key_id", "aws_secret_access_key", "aws_session_token"];
    Some(names.map(|name| pairs.get(name).filter(|value| !value.is_empty()).map(|value| (*value).to_owned())))
}

#[cfg(test)]
mod tests {
    use super::*;

    const JAVA: &str = "security.protocol=SASL_SSL\nsasl.mechanism=AWS_MSK_IAM\n\
        sasl.jaas.config=software.amazon.msk.auth.iam.IAMLoginModule required;\n\
        sasl.client.callback.handler.class=software.amazon.msk.auth.iam.IAMClientCallbackHandler\n\
        bootstrap.servers=b-1.shop.x1.c2.kafka.eu-west-1.amazonaws.com:9098\n";

    #[test]
    fn the_properties_of_the_java_library_need_only_keys() {
        let inline = |more: &str| ClientProperties::parse(&format!("{JAVA}{more}")).unwrap().inline();
        assert!(inline("").unwrap_err().to_string().contains("instance roles are not used"));
        let inlined = inline("sasl.aws.access.key.id=id\nsasl.aws.secret.access.key=key").unwrap();
        assert!(inlined.ignored.is_empty(), "{inlined:?}");
        let values = ["sasl.mechanism", REGION, KEY_ID, SECRET_KEY].map(|name| &*inlined.properties[name]);
        assert_eq!(values, ["OAUTHBEARER", "eu-west-1", "id", "key"]);
        ClientProperties::from_pairs(inlined.properties).inline_settings().unwrap();
    }

    #[test]
    fn a_node_reads_no_credentials_file_that_a_request_names() {
        let properties = ClientProperties::parse(&format!("{JAVA}{CREDENTIALS_FILE}=/none")).unwrap();
        assert!(properties.inline_settings().unwrap_err().to_string().contains("a node reads no files"));
    }

    #[test]
    fn a_profile_has_only_its_own_keys() {
        let text = "\u{feff}[default]\r\naws_access_key_id = a\r\n# aws_session_token = old\r\n\r\n\
                    [profile prod]\nAWS_ACCESS_KEY_ID=b\naws_secret_access_key=c\naws_session_token=d==\n";
        let keys = |profile| keys_of(text, profile).map(|keys| keys.map(Option::unwrap_or_default));
        assert_eq!(keys("default").unwrap(), ["a", "", ""]);
        assert_eq!(keys("prod").unwrap(), ["b", "c", "d=="]);
        assert_eq!(keys("other"), None);
    }
}
