//! Type equality, which is needed when a name is defined twice.

use std::collections::HashSet;

use super::types::{Id, Kind, Types};

/// Returns whether two types have the same values and properties, ignoring documentation and aliases.
pub(super) fn equal(types: &Types, one: Id, other: Id) -> bool {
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
            (Kind::Array(one), Kind::Array(other)) | (Kind::Map(one), Kind::Map(other)) => {
                open.push((*one, *other))
            }
            (Kind::Union(ones), Kind::Union(others)) if ones.len() == others.len() => {
                open.extend(ones.iter().copied().zip(others.iter().copied()));
            }
            (Kind::Union(_), Kind::Union(_)) => return false,
            (Kind::Enum(_, ones), Kind::Enum(_, others)) if ones.list != others.list => return false,
            (Kind::Fixed(_, one), Kind::Fixed(_, other)) if one != other => return false,
            (Kind::Later(_), _) | (_, Kind::Later(_)) => {}
            (Kind::Record(_, ones), Kind::Record(_, others)) => {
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
