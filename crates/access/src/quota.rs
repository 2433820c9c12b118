//! Quotas for users, client ids and IP addresses (KIP-13, KIP-546, KIP-599, KIP-612).

use std::collections::BTreeMap;
use std::fmt;

macro_rules! names {
    ($(#[$doc:meta])* $type:ident { $($(#[$one:meta])* $name:ident = $text:literal,)+ }) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
        #[repr(u8)]
        pub enum $type {
            $($(#[$one])* $name,)+
        }

        impl $type {
            /// All variants, in a fixed order: the index is the variant's code in the metadata.
            pub const ALL: &'static [$type] = &[$($type::$name,)+];

            /// Returns the wire name.
            pub fn name(self) -> &'static str {
                match self {
                    $($type::$name => $text,)+
                }
            }

            /// Parses a wire name.
            pub fn from_name(name: &str) -> Option<Self> {
                Self::ALL.iter().copied().find(|one| one.name() == name)
            }
        }

        impl fmt::Display for $type {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str(self.name())
            }
        }
    };
}

names! {
    /// The entity type of a quota.
    EntityKind {
        /// An authenticated user.
        User = "user",
        /// A client id.
        ClientId = "client-id",
        /// An IP address.
        Ip = "ip",
    }
}

names! {
    /// The quantity that a quota limits.
    QuotaKey {
        /// Bytes produced per second.
        ProducerByteRate = "producer_byte_rate",
        /// Bytes fetched per second.
        ConsumerByteRate = "consumer_byte_rate",
        /// Percentage of one CPU's time.
        RequestPercentage = "request_percentage",
        /// Topics and partitions created or deleted per second.
        ControllerMutationRate = "controller_mutation_rate",
        /// New connections per second.
        ConnectionCreationRate = "connection_creation_rate",
    }
}

/// The subject of a quota: a user, a client id, both, or an IP address. `None` is the default for entities without
/// their own quota.
pub type QuotaEntity = BTreeMap<EntityKind, Option<String>>;

/// A quota value. Equality is bitwise.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct Limit(u64);

impl From<f64> for Limit {
    fn from(value: f64) -> Self {
        Self(value.to_bits())
    }
}

impl From<Limit> for f64 {
    fn from(limit: Limit) -> Self {
        f64::from_bits(limit.0)
    }
}

impl fmt::Debug for Limit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", f64::from(*self))
    }
}

/// The quotas of one entity.
pub type Quotas = BTreeMap<QuotaKey, Limit>;
