//! Type equality, which is needed when a name is defined twice.

use std::collections::HashSet;

use super::types::{AvroKind, AvroTypeId, Types};

/// Returns whether two types have the same values and properties, ignoring documentation and aliases.
pub(super) fn equal(types: &Types, one: AvroTypeId, other: AvroTypeId) -> bool {
    let mut seen = HashSet::new();
    let mut open = vec![(one, other)];
    while let Some((one, other)) = open.pop() {
        if one == other || !seen.insert((one, other)) {
            continue;
        }
        let (left, right) = (types.get(one), types.get(other));
        if left.properties != right.properties || left.kind.tag() != right.kind.tag() {
            return false;
        }
        match (&left.kind, &right.kind) {
            (AvroKind::Array(one), AvroKind::Array(other)) | (AvroKind::Map(one), AvroKind::Map(other)) => {
                open.push((*one, *other))
            }
            (AvroKind::Union(ones), AvroKind::Union(others)) if ones.len() == others.len() => {
                open.extend(ones.iter().copied().zip(others.iter().copied()));
            }
            (AvroKind::Union(_), AvroKind::Union(_)) => return false,
            (AvroKind::Enum(_, ones), AvroKind::Enum(_, others)) if ones.list != others.list => return false,
            (AvroKind::Fixed(_, one), AvroKind::Fixed(_, other)) if one != other => return false,
            (AvroKind::Later(_), _) | (_, AvroKind::Later(_)) => {}
            (AvroKind::Record(_, ones), AvroKind::Record(_, others)) => {
                let same = ones.len() == others.len()
                    && ones.iter().zip(others).all(|(one, other)| {
                        one.name == other.name
                            && one.default == other.default
                            && one.order == other.order
                            && one.properties == other.properties
                    });
                if !same {
                    return false;
                }
                open.extend(ones.iter().zip(others).map(|(one, other)| (one.of, other.of)));
            }
            (one, other) if one.word() != other.word() => return false,
            _ => {}
        }
    }
    true
}
