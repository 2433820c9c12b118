//! Resolves the quota for a client. The most specific one applies, in Kafka's order: user and client id, then user,
//! then client id. At each step, an exact name precedes the default.

use std::borrow::Cow;
use std::collections::HashMap;
use std::net::IpAddr;

use chronik_access::{EntityKind, QuotaEntity, QuotaKey, Quotas};
use chronik_base::OrderedMap;

/// The identity that quotas are resolved for. An empty client id counts as none. For connection quotas, the user is an
/// IP address.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct QuotaClient<'a> {
    /// The principal's name.
    pub user: &'a str,
    /// The id in the request's header.
    pub client_id: &'a str,
}

/// One component of a quota entity.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
enum EntityPart<'a> {
    /// The component is not part of the entity.
    Any,
    Default,
    Named(Cow<'a, str>),
}

/// The clients that share one allowance. Under the default user quota, each user still has its own.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct QuotaOwner<'a> {
    key: QuotaKey,
    user: Option<Cow<'a, str>>,
    client_id: Option<Cow<'a, str>>,
}

impl QuotaOwner<'_> {
    pub(super) fn into_owned(self) -> QuotaOwner<'static> {
        let own = |name: Option<Cow<'_, str>>| name.map(|name| Cow::Owned(name.into_owned()));
        QuotaOwner { key: self.key, user: own(self.user), client_id: own(self.client_id) }
    }
}

/// The quotas in the metadata, indexed for lookup by client. Each is positive and finite.
#[derive(Debug, Default)]
pub(super) struct QuotaTable {
    quotas: OrderedMap<QuotaEntity, Quotas>,
    limits: HashMap<(QuotaKey, EntityPart<'static>, EntityPart<'static>), SpelledLimits>,
}

/// The limits for the same clients, ordered by how their entities spell the address, if any. The last one applies.
type SpelledLimits = Vec<(Option<String>, f64)>;

impl QuotaTable {
    /// Replaces the quotas. Only the entities that differ cost time.
    pub(super) fn set(&mut self, quotas: &OrderedMap<QuotaEntity, Quotas>) {
        let before = std::mem::replace(&mut self.quotas, quotas.clone());
        before.difference(quotas, Quotas::eq, |entity, _, new| self.set_entity(entity, new));
    }

    fn set_entity(&mut self, entity: &QuotaEntity, quotas: Option<&Quotas>) {
        let part = |kind| match entity.get(&kind) {
            None => EntityPart::Any,
            Some(None) => EntityPart::Default,
            Some(Some(name)) => EntityPart::Named(Cow::Owned(name.clone())),
        };
        let user = match part(EntityKind::Ip) {
            EntityPart::Any => part(EntityKind::User),
            EntityPart::Named(address) => EntityPart::Named(Cow::Owned(canonical(&address))),
            EntityPart::Default => EntityPart::Default,
        };
        let spelling = entity.get(&EntityKind::Ip).cloned().flatten();
        for quota in QuotaKey::ALL {
            let key = (*quota, user.clone(), part(EntityKind::ClientId));
            let mut spelled = self.limits.remove(&key).unwrap_or_default();
            spelled.retain(|(other, _)| *other != spelling);
            let limit = quotas.and_then(|quotas| quotas.get(quota)).map(|limit| f64::from(*limit));
            if let Some(limit) = limit.filter(|limit| limit.is_finite() && *limit > 0.0) {
                spelled.reserve_exact(1);
                spelled.insert(
                    spelled.partition_point(|(other, _)| *other < spelling),
                    (spelling.clone(), limit),
                );
            }
            if !spelled.is_empty() {
                self.limits.insert(key, spelled);
            }
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.limits.is_empty()
    }

    /// Returns a client's limit and the owner of its allowance, or `None` if it has no quota.
    pub(super) fn find<'a>(&self, key: QuotaKey, client: QuotaClient<'a>) -> Option<(f64, QuotaOwner<'a>)> {
        // Shorten the keys' lifetime, to allow lookups with borrowed names.
        let limits: &HashMap<(QuotaKey, EntityPart<'a>, EntityPart<'a>), SpelledLimits> = &self.limits;
        let user = || EntityPart::Named(Cow::Borrowed(client.user));
        let client_id = || EntityPart::Named(Cow::Borrowed(client.client_id));
        let by_both = [
            (user(), client_id()),
            (user(), EntityPart::Default),
            (user(), EntityPart::Any),
            (EntityPart::Default, client_id()),
            (EntityPart::Default, EntityPart::Default),
            (EntityPart::Default, EntityPart::Any),
            (EntityPart::Any, client_id()),
            (EntityPart::Any, EntityPart::Default),
        ];
        by_both
            .into_iter()
            .filter(|(_, by_id)| !client.client_id.is_empty() || *by_id == EntityPart::Any)
            .find_map(|(by_user, by_id)| {
                let owner = QuotaOwner {
                    key,
                    user: (by_user != EntityPart::Any).then_some(Cow::Borrowed(client.user)),
                    client_id: (by_id != EntityPart::Any).then_some(Cow::Borrowed(client.client_id)),
                };
                limits.get(&(key, by_user, by_id))?.last().map(|(_, limit)| (*limit, owner))
            })
    }
}

/// Normalizes an address to the form that connections use.
fn canonical(address: &str) -> String {
    address.parse::<IpAddr>().map_or_else(|_| address.to_owned(), |ip| ip.to_canonical().to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    const KEY: QuotaKey = QuotaKey::ProducerByteRate;

    /// Entities in order of precedence, as (user, client id) with `*` for the default.
    const ORDER: [(&str, &str); 8] = [
        ("alice", "app"),
        ("alice", "*"),
        ("alice", ""),
        ("*", "app"),
        ("*", "*"),
        ("*", ""),
        ("", "app"),
        ("", "*"),
    ];

    fn entity((user, client_id): (&str, &str)) -> QuotaEntity {
        let part =
            |kind, name: &str| (!name.is_empty()).then(|| (kind, (name != "*").then(|| name.to_owned())));
        [part(EntityKind::User, user), part(EntityKind::ClientId, client_id)].into_iter().flatten().collect()
    }

    fn limits(of: &[(&str, &str)]) -> QuotaTable {
        let place = |names| ORDER.iter().position(|one| one == names).unwrap() as f64 + 1.0;
        let quotas = of.iter().map(|names| (entity(*names), Quotas::from([(KEY, place(names).into())])));
        let mut table = QuotaTable::default();
        table.set(&quotas.collect());
        table
    }

    #[test]
    fn the_most_specific_quota_applies() {
        let alice = QuotaClient { user: "alice", client_id: "app" };
        for first in 0..ORDER.len() {
            let (limit, owner) = limits(&ORDER[first..]).find(KEY, alice).unwrap();
            assert_eq!(limit, first as f64 + 1.0);
            let (user, client_id) = ORDER[first];
            assert_eq!(owner.user.as_deref(), (!user.is_empty()).then_some("alice"));
            assert_eq!(owner.client_id.as_deref(), (!client_id.is_empty()).then_some("app"));
        }
        let all = limits(&ORDER);
        assert!(
            all.find(QuotaKey::ConsumerByteRate, alice).is_none(),
            "each kind of quota has its own order"
        );
        let limit = |user, client_id| all.find(KEY, QuotaClient { user, client_id }).map(|found| found.0);
        assert_eq!(limit("bob", "app"), Some(4.0));
        assert_eq!(limit("bob", "other"), Some(5.0));
        assert_eq!(limit("alice", ""), Some(3.0), "client id quotas do not apply to an empty client id");
        assert!(limits(&ORDER[6..]).find(KEY, QuotaClient { user: "alice", client_id: "" }).is_none());
    }

    #[test]
    fn addresses_are_found_in_any_form() {
        let (key, mut limits) = (QuotaKey::ConnectionCreationRate, QuotaTable::default());
        let quota = |address: &str, rate: f64| {
            (
                QuotaEntity::from([(EntityKind::Ip, Some(address.to_owned()))]),
                Quotas::from([(key, rate.into())]),
            )
        };
        let (mapped, plain) = (quota("::ffff:10.0.0.7", 5.0), quota("10.0.0.7", 9.0));
        for (quotas, expected) in [(vec![&mapped], 5.0), (vec![&mapped, &plain], 5.0), (vec![&plain], 9.0)] {
            limits.set(&quotas.into_iter().cloned().collect());
            let found = limits.find(key, QuotaClient { user: "10.0.0.7", client_id: "" });
            assert_eq!(found.map(|(limit, _)| limit), Some(expected));
        }
        assert!(limits.find(key, QuotaClient { user: "10.0.0.8", client_id: "" }).is_none());
    }
}
