//! `chronik schema compatibility` and `mode`.

use anyhow::Context;
use chronik_client::{HttpError, RegistrySetting, SchemaRegistry};
use clap::Args;
use clap::builder::NonEmptyStringValueParser;
use serde_json::json;

use crate::output;

/// The compatibility levels.
pub const LEVELS: [&str; 7] =
    ["BACKWARD", "BACKWARD_TRANSITIVE", "FORWARD", "FORWARD_TRANSITIVE", "FULL", "FULL_TRANSITIVE", "NONE"];
/// The modes.
pub const MODES: [&str; 3] = ["READWRITE", "READONLY", "IMPORT"];

/// The registry's error code for a change that its state does not permit.
const NOT_PERMITTED: u64 = 42205;

/// Whose setting to show or change. A change needs `--global`, so that an unset shell variable cannot widen it.
#[derive(Args)]
pub struct SettingScopeArgs {
    /// A subject, which need not exist, or a context such as :.lab:
    #[arg(group = "scope", value_parser = NonEmptyStringValueParser::new())]
    subject: Option<String>,
    /// The registry's value, which applies to subjects without their own
    #[arg(long, group = "scope")]
    global: bool,
    /// Remove the subject's own value
    #[arg(long, requires = "subject", conflicts_with_all = ["set", "global"])]
    pub unset: bool,
}

/// Applies any change, and prints the value in effect.
pub async fn run(
    is_json: bool,
    registry: &SchemaRegistry,
    setting: RegistrySetting,
    scope: &SettingScopeArgs,
    set: Option<&str>,
    is_forced: bool,
) -> anyhow::Result<()> {
    let (name, subject) = (setting.name(), scope.subject.as_deref());
    if let Some(value) = set.map(str::to_ascii_uppercase) {
        match registry.set_setting(setting, subject, &value, is_forced).await {
            Err(error @ HttpError::Refused { code: Some(NOT_PERMITTED), .. })
                if value == "IMPORT" && !is_forced =>
            {
                anyhow::bail!("{error} (--force)")
            }
            outcome => outcome?,
        }
    } else if let Some(subject) = subject.filter(|_| scope.unset) {
        let others = registry.unset_setting(setting, subject).await?;
        anyhow::ensure!(
            others.is_empty(),
            "{subject} cannot inherit its {name} while its config also has {}: use --set, or remove the whole \
             config with the HTTP request DELETE /config/SUBJECT",
            others.join(", ")
        );
    }
    let value = registry.setting(setting, subject, true).await?;
    let value = value.with_context(|| format!("the registry reports no {name}"))?;
    let is_inherited =
        subject.is_some() && registry.setting(setting, subject, false).await?.as_ref() != Some(&value);
    if is_json {
        output::json(&json!({ "subject": subject, name: value, "inherited": is_inherited }));
    } else {
        let source = if is_inherited { " (inherited)" } else { "" };
        output::line(&format!("{name} of {}: {value}{source}", subject.unwrap_or("the registry")));
    }
    Ok(())
}
