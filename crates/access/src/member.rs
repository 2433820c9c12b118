//! The names of local groups and their members, as people write them.

use crate::{Principal, check_group_name};

/// The longest user name of a member, in bytes.
const MEMBER_BYTES_MAX: usize = 1024;

fn without_type<'a>(text: &'a str, kind: &str) -> Option<&'a str> {
    text.split_once(':').filter(|(own, _)| own.eq_ignore_ascii_case(kind)).map(|(_, name)| name)
}

impl Principal {
    /// Corrects the case of the type `Group`. An ACL for `group:ops` would match no client.
    #[must_use]
    pub fn with_group_spelling(self) -> Self {
        if self.kind().eq_ignore_ascii_case("Group") { Self::group(self.name()) } else { self }
    }

    /// Returns a note if the name ends in an upper-case realm, as a Kerberos principal does.
    pub fn kerberos_note(&self) -> Option<String> {
        let (_, realm) = self.name().rsplit_once('@')?;
        let is_realm = realm.contains(char::is_uppercase) && !realm.contains(char::is_lowercase);
        is_realm.then(|| {
            format!(
                "{} looks like a Kerberos principal: ACLs and groups use the name that \
                 sasl.kerberos.principal.to.local.rules maps it to, which has no realm",
                self.name()
            )
        })
    }
}

/// Parses the name of a local group: `NAME` or `Group:NAME`.
///
/// # Errors
/// The cause and the remedy.
pub fn parse_local_group(text: &str) -> Result<&str, String> {
    let name = without_type(text, "Group").unwrap_or(text);
    check_group_name(name)?;
    // These would be read as a part of a URL's path, or as another group.
    if matches!(name, "." | "..") || without_type(name, "Group").is_some() {
        return Err(format!("a local group cannot have the name {name:?}: choose another"));
    }
    Ok(name)
}

/// Parses one user: `NAME` or `User:NAME`. A name with a colon needs the second form.
///
/// # Errors
/// The cause and the remedy.
pub fn parse_member(text: &str) -> Result<Principal, String> {
    let name = match without_type(text, "User") {
        Some(name) => name,
        None if without_type(text, "Group").is_some() => {
            return Err(format!("{text:.100} is a group: name a user, as in User:alice"));
        }
        None if text.contains(':') => {
            return Err(format!("{text:.100} is not a user: if that is its name, write User:{text:.100}"));
        }
        None => text,
    };
    if !(1..=MEMBER_BYTES_MAX).contains(&name.len()) {
        return Err(format!("a user's name must have 1 to {MEMBER_BYTES_MAX} bytes, not {}", name.len()));
    }
    if name == "*" || name.contains(char::is_control) {
        return Err(format!("invalid user {name:?}: name one user, without control characters"));
    }
    Ok(Principal::user(name))
}

/// Like [`parse_member`], for a user to add to a group. It rejects likely mistakes, which would escape the group's
/// denials.
///
/// # Errors
/// The cause and the remedy.
pub fn parse_new_member(text: &str) -> Result<Principal, String> {
    let user = parse_member(text)?;
    let name = user.name();
    if name.trim() != name {
        return Err(format!("invalid user {name:?}: remove the spaces at its ends"));
    }
    // A certificate's subject has commas, as in `CN=al,O=Example`.
    if name == text && name.contains(',') && !name.contains('=') {
        return Err(format!(
            "{text:.100} has a comma: pass the users separately, or if that is one name, write User:{text:.100}"
        ));
    }
    if has_wildcard(name) {
        return Err(format!("{text:.100} is not a pattern: add each user"));
    }
    check_visible("user", name)?;
    Ok(user)
}

/// Returns whether a name has a star, other than that in the subject of a wildcard certificate.
pub(crate) fn has_wildcard(name: &str) -> bool {
    name.matches('*').count() > name.matches("CN=*.").count()
}

/// Validates the name of a group that gets members, beyond [`parse_local_group`].
///
/// # Errors
/// The cause and the remedy.
pub fn check_new_group(name: &str) -> Result<(), String> {
    check_visible("group", name)
}

/// Rejects the characters that make a name look like another: bidirectional controls, and those without a glyph.
pub(crate) fn check_visible(kind: &str, name: &str) -> Result<(), String> {
    let is_invisible = |c: &char| {
        matches!(
            u32::from(*c),
            0xad | 0x34f | 0x61c | 0x115f | 0x1160 | 0x17b4 | 0x17b5 | 0x180b..=0x180f | 0x200b..=0x200f
                | 0x2028..=0x202e | 0x2060..=0x206f | 0x3164 | 0xfe00..=0xfe0f | 0xfeff | 0xffa0 | 0xfff0..=0xfffb
                | 0x1_bca0..=0x1_bca3 | 0x1_d173..=0x1_d17a | 0xe_0000..=0xe_0fff
        )
    };
    name.chars().find(is_invisible).map_or(Ok(()), |c| {
        Err(format!("the {kind}'s name has the invisible character U+{:04X}: remove it", u32::from(c)))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn likely_mistakes_can_be_removed_but_not_added() {
        for (text, problem) in [
            ("al,bo", "pass the users separately"),
            ("sso/*", "not a pattern"),
            ("al ", "spaces at its ends"),
            ("User: al", "spaces at its ends"),
            ("a\u{202e}l", "U+202E"),
            ("User:al\u{200b}", "U+200B"),
        ] {
            assert!(parse_new_member(text).unwrap_err().contains(problem), "{text}");
            assert!(parse_member(text).is_ok(), "{text}");
        }
        for text in ["User:al,bo", "CN=al, O=Example", "Zoë Li"] {
            assert_eq!(parse_new_member(text).unwrap(), parse_member(text).unwrap());
        }
        assert!(check_new_group("ops\u{2066}").unwrap_err().contains("U+2066"));
        assert_eq!(check_new_group("Ventes, Genève"), Ok(()));
    }

    #[test]
    fn only_an_upper_case_realm_suggests_kerberos() {
        let names = ["al@EXAMPLE.COM", "app/host@AD1", "al@Example.com", "al@10.0.0.1", "AL"];
        let noted = names.map(|name| Principal::user(name).kerberos_note().is_some());
        assert_eq!(noted, [true, true, false, false, false]);
    }

    #[test]
    fn the_principal_type_is_optional() {
        for text in ["devs", "Group:devs", "group:devs"] {
            assert_eq!(parse_local_group(text), Ok("devs"));
        }
        for text in ["al", "User:al", "user:al"] {
            assert_eq!(parse_member(text), Ok(Principal::user("al")));
        }
        assert_eq!(parse_member("User:CN=a:b"), Ok(Principal::user("CN=a:b")));
        for text in ["", "*", "Group:", "..", "Group:Group:a"] {
            assert!(parse_local_group(text).is_err(), "{text}");
        }
        for text in ["", "*", "User:*", "User:", "Group:a", "Team:a", "a\n", &"a".repeat(1025)] {
            assert!(parse_member(text).is_err(), "{text}");
        }
    }
}
