//! ACL operations.

use std::fmt;

macro_rules! operations {
    ($($code:literal $name:ident $text:literal $doc:literal;)+) => {
        /// An ACL operation, with Kafka's wire code.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
        #[repr(i8)]
        pub enum Operation {
            $(#[doc = $doc] $name = $code,)+
        }

        impl Operation {
            /// All operations, ordered by code.
            pub const ALL: &'static [Operation] = &[$(Operation::$name,)+];

            /// Parses a wire code. Returns `None` for invalid codes, including 0 ("unknown") and 1 ("any").
            pub fn from_code(code: i8) -> Option<Self> {
                match code {
                    $($code => Some(Operation::$name),)+
                    _ => None,
                }
            }

            /// Returns the name that Kafka's tools use, for example `DescribeConfigs`.
            pub fn name(self) -> &'static str {
                match self {
                    $(Operation::$name => $text,)+
                }
            }
        }
    };
}

operations! {
    2 Everything "All" "In an ACL, every operation.";
    3 Read "Read" "Fetch records; join a group.";
    4 Write "Write" "Produce records.";
    5 Create "Create" "Create topics.";
    6 Delete "Delete" "Delete topics, records, groups.";
    7 Alter "Alter" "Alter topics, ACLs, users, the quorum.";
    8 Describe "Describe" "List a resource and read its metadata.";
    9 ClusterAction "ClusterAction" "Send inter-broker requests.";
    10 DescribeConfigs "DescribeConfigs" "Read configs.";
    11 AlterConfigs "AlterConfigs" "Alter configs.";
    12 IdempotentWrite "IdempotentWrite" "Get an id for an idempotent producer.";
    13 CreateTokens "CreateTokens" "Create delegation tokens for a user.";
    14 DescribeTokens "DescribeTokens" "Describe the delegation tokens of a user.";
    15 TwoPhaseCommit "TwoPhaseCommit" "Participate in an externally coordinated transaction (KIP-939).";
}

impl Operation {
    /// Parses a name. `describe-configs`, `DescribeConfigs` and `DESCRIBE_CONFIGS` are equivalent.
    pub fn from_name(name: &str) -> Option<Self> {
        let plain = name.replace(['-', '_'], "");
        Self::ALL.iter().copied().find(|one| one.name().eq_ignore_ascii_case(&plain))
    }

    /// Returns the wire code.
    pub fn code(self) -> i8 {
        self as i8
    }

    /// Returns whether an ACL that allows this operation also allows `expected`. Permission to act on a resource implies
    /// permission to describe it. A deny applies only to its own operation.
    pub(crate) fn implies(self, expected: Operation) -> bool {
        use Operation::{Alter, AlterConfigs, Delete, Describe, DescribeConfigs, Everything, Read, Write};
        match expected {
            _ if self == Everything => true,
            Describe => matches!(self, Describe | Read | Write | Delete | Alter),
            DescribeConfigs => matches!(self, DescribeConfigs | AlterConfigs),
            _ => self == expected,
        }
    }
}

impl fmt::Display for Operation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}
