//! The encoding of ACLs, user groups, credentials and quotas.

use chronik_access::{
    Acl, EntityKind, Limit, Operation, Pattern, Permission, Principal, QuotaEntity, QuotaKey, ResourceKind,
    ScramCredential, ScramMechanism,
};

use crate::codec::{CodecError, MetaDecoder, MetaEncoder};
use crate::delegation_token::get_principal;
use crate::security::SecurityMetadata;

pub(crate) fn put_acls<'a>(out: &mut MetaEncoder, acls: impl ExactSizeIterator<Item = &'a Acl>) {
    out.list(acls, |out, acl| {
        out.u8(acl.kind.code() as u8);
        out.u8(acl.pattern.code() as u8);
        out.text(acl.pattern.name());
        out.text(&acl.principal.to_string());
        out.text(&acl.host);
        out.u8(acl.operation.code() as u8);
        out.u8(acl.permission.code() as u8);
    });
}

pub(crate) fn get_acls(input: &mut MetaDecoder<'_>) -> Result<Vec<Acl>, CodecError> {
    input.list("ACLs", |input| {
        let kind = coded(input, "a resource type", ResourceKind::from_code)?;
        let pattern = input.u8("a pattern type")? as i8;
        let name = input.text("a resource's name")?.to_owned();
        Ok(Acl {
            kind,
            pattern: match pattern {
                Pattern::LITERAL => Pattern::Literal(name),
                Pattern::PREFIXED => Pattern::Prefixed(name),
                _ => return Err(CodecError::Malformed("a pattern type")),
            },
            principal: input
                .text("a principal")?
                .parse()
                .map_err(|_| CodecError::Malformed("a principal"))?,
            host: input.text("a host")?.to_owned(),
            operation: coded(input, "an operation", Operation::from_code)?,
            permission: coded(input, "a permission", Permission::from_code)?,
        })
    })
}

fn coded<T>(
    input: &mut MetaDecoder<'_>,
    what: &'static str,
    from_code: impl FnOnce(i8) -> Option<T>,
) -> Result<T, CodecError> {
    from_code(input.u8(what)? as i8).ok_or(CodecError::Malformed(what))
}

pub(crate) fn put_credential_key(out: &mut MetaEncoder, user: &str, mechanism: ScramMechanism) {
    out.text(user);
    out.u8(mechanism.code() as u8);
}

pub(crate) fn get_credential_key(
    input: &mut MetaDecoder<'_>,
) -> Result<(String, ScramMechanism), CodecError> {
    let user = input.text("a user")?.to_owned();
    Ok((user, coded(input, "a mechanism", ScramMechanism::from_code)?))
}

pub(crate) fn put_credential(out: &mut MetaEncoder, credential: &ScramCredential) {
    out.unsigned(u64::from(credential.iterations));
    for bytes in [&credential.salt, &credential.stored_key, &credential.server_key] {
        out.unsigned(bytes.len() as u64);
        out.bytes.extend_from_slice(bytes);
    }
}

pub(crate) fn get_credential(input: &mut MetaDecoder<'_>) -> Result<ScramCredential, CodecError> {
    let iterations = input.unsigned("iterations")?;
    let mut bytes = |what| {
        let length = input.count(what)?;
        Ok(input.take(length, what)?.to_vec())
    };
    Ok(ScramCredential {
        iterations: u32::try_from(iterations).map_err(|_| CodecError::Malformed("iterations"))?,
        salt: bytes("a salt")?,
        stored_key: bytes("a stored key")?,
        server_key: bytes("a server key")?,
    })
}

/// Returns the index of `one` in `all`, which is its encoding.
fn index_of<T: PartialEq>(all: &[T], one: &T) -> u8 {
    all.iter().position(|other| other == one).and_then(|at| u8::try_from(at).ok()).unwrap_or(u8::MAX)
}

fn at_index<T: Copy>(input: &mut MetaDecoder<'_>, all: &[T], what: &'static str) -> Result<T, CodecError> {
    all.get(usize::from(input.u8(what)?)).copied().ok_or(CodecError::Malformed(what))
}

pub(crate) fn put_entity(out: &mut MetaEncoder, entity: &QuotaEntity) {
    out.list(entity.iter(), |out, (kind, name)| {
        out.u8(index_of(EntityKind::ALL, kind));
        out.optional_text(name.as_deref());
    });
}

pub(crate) fn get_entity(input: &mut MetaDecoder<'_>) -> Result<QuotaEntity, CodecError> {
    let parts = input.list("an entity", |input| {
        Ok((at_index(input, EntityKind::ALL, "an entity type")?, input.optional_text("an entity's name")?))
    })?;
    Ok(parts.into_iter().collect())
}

pub(crate) fn put_limit(out: &mut MetaEncoder, key: QuotaKey, limit: Option<Limit>) {
    out.u8(index_of(QuotaKey::ALL, &key));
    out.u8(u8::from(limit.is_some()));
    if let Some(limit) = limit {
        out.bytes.extend_from_slice(&f64::from(limit).to_bits().to_le_bytes());
    }
}

pub(crate) fn get_limit(input: &mut MetaDecoder<'_>) -> Result<(QuotaKey, Option<Limit>), CodecError> {
    let key = at_index(input, QuotaKey::ALL, "a quota")?;
    if !input.flag("a flag")? {
        return Ok((key, None));
    }
    let bytes = input.take(8, "a limit")?.try_into().map_err(|_| CodecError::Short("a limit"))?;
    Ok((key, Some(Limit::from(f64::from_bits(u64::from_le_bytes(bytes))))))
}

/// Encodes the security section of an image.
pub(crate) fn put_security(out: &mut MetaEncoder, security: &SecurityMetadata) {
    let acls: Vec<&Acl> = security.acls.iter().collect();
    put_acls(out, acls.into_iter());
    out.list(security.credentials.iter(), |out, ((user, mechanism), credential)| {
        put_credential_key(out, user, *mechanism);
        put_credential(out, credential);
    });
    out.list(security.quotas.iter(), |out, (entity, quotas)| {
        put_entity(out, entity);
        out.list(quotas.iter(), |out, (key, limit)| put_limit(out, *key, Some(*limit)));
    });
}

pub(crate) fn get_security(input: &mut MetaDecoder<'_>) -> Result<SecurityMetadata, CodecError> {
    let mut security = SecurityMetadata::default();
    security.create_acls(&get_acls(input)?);
    let credentials =
        input.list("passwords", |input| Ok((get_credential_key(input)?, get_credential(input)?)))?;
    credentials.into_iter().for_each(|(key, credential)| security.put_credential(key, credential));
    for (entity, changes) in
        input.list("quotas", |input| Ok((get_entity(input)?, input.list("limits", get_limit)?)))?
    {
        security.alter_quotas(&entity, &changes);
    }
    Ok(security)
}

pub(crate) fn put_members<'a>(out: &mut MetaEncoder, members: impl ExactSizeIterator<Item = &'a Principal>) {
    out.list(members, |out, member| out.text(&member.to_string()));
}

pub(crate) fn get_members(input: &mut MetaDecoder<'_>) -> Result<Vec<Principal>, CodecError> {
    input.list("members", get_principal)
}

/// Encodes the user groups, which are a later section of an image.
pub(crate) fn put_user_groups(out: &mut MetaEncoder, security: &SecurityMetadata) {
    out.list(security.user_groups.iter(), |out, (group, members)| {
        out.text(group);
        put_members(out, members.iter());
    });
}

pub(crate) fn get_user_groups(
    input: &mut MetaDecoder<'_>,
    security: &mut SecurityMetadata,
) -> Result<(), CodecError> {
    for _ in 0..input.count("user groups")? {
        let group = input.text("a user group")?.to_owned();
        security.alter_user_group(&group, &get_members(input)?, &[]);
    }
    Ok(())
}
