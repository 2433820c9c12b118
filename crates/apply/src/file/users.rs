//! Validates the users of a file, and reads their passwords. No error quotes a password.

use std::collections::BTreeMap;
use std::env::{self, VarError};

use chronik_client::{Secret, read_secret};
use serde_saphyr::Spanned;

use super::checker::{SpecChecker, check_length};
use super::document::DeclaredUser;

/// Where a user's password is. It is read only if no later document overrides it.
pub(super) type PasswordSources<'a> = BTreeMap<&'a str, &'a Spanned<DeclaredUser>>;

/// Returns the users whose entry here is the one in `last`.
pub(super) fn users(
    checker: &mut SpecChecker<'_>,
    entries: &[Spanned<DeclaredUser>],
    last: &PasswordSources<'_>,
) -> BTreeMap<String, Secret> {
    let (mut users, mut lines) = (BTreeMap::new(), BTreeMap::new());
    for entry in entries {
        let checked = checker.check(entry, |checker, user| {
            let name = &user.name;
            check_length(name)?;
            if name.is_empty() || name.starts_with("User:") {
                return Err(format!(
                    "invalid user {name:?}: write the name that it logs in with, without User:"
                ));
            }
            if let Some(line) = lines.insert(name.clone(), entry.defined.line()) {
                return Err(format!("user {name} is already declared in line {line}"));
            }
            if user.password.is_some() {
                return Err(format!(
                    "user {name} has its password in the file: use `password_file` or `password_env`"
                ));
            }
            if !last.get(name.as_str()).is_some_and(|last| std::ptr::eq(*last, entry)) {
                return Ok(None);
            }
            let password = password(checker, user).map_err(|problem| format!("user {name}: {problem}"))?;
            Ok(Some((name.clone(), password)))
        });
        users.extend(checked.flatten());
    }
    users
}

fn password(checker: &mut SpecChecker<'_>, user: &DeclaredUser) -> Result<Secret, String> {
    let password = match (&user.password_file, &user.password_env) {
        (Some(file), None) => {
            read_secret(&checker.path(file).to_string_lossy()).map_err(|error| error.to_string())?
        }
        (None, Some(variable)) => from_variable(variable)?,
        _ => return Err("give either `password_file` or `password_env`".to_owned()),
    };
    checker.expand(password.expose().len())?;
    Ok(password)
}

/// The name is not quoted, because a shell may have replaced `$NAME` with the password.
fn from_variable(name: &str) -> Result<Secret, String> {
    // A variable that is filled from a file, as from a Kubernetes Secret, often ends with a line break.
    match env::var(name).map(|text| Secret::from(text.trim_end_matches(['\r', '\n']))) {
        Ok(password) if !password.expose().is_empty() => Ok(password),
        Ok(_) | Err(VarError::NotPresent) => {
            Err("the variable in `password_env` is unset or empty: export it, and write its name without $"
                .to_owned())
        }
        Err(VarError::NotUnicode(_)) => Err("the variable in `password_env` is not UTF-8".to_owned()),
    }
}
