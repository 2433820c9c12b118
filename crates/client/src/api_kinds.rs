//! What a request may have done if it gets no response.

use chronik_protocol::ApiKey;

/// Returns whether a request only lists or describes something. Readers repeat their fetches themselves.
pub(crate) fn is_read_only(api: ApiKey) -> bool {
    let name = api.name();
    api == ApiKey::OffsetFetch || name.starts_with("List") || name.contains("Describe")
}

/// Returns whether a request is an administrative change or a commit. Producers report their own uncertainty.
pub(crate) fn is_change(api: ApiKey) -> bool {
    const VERBS: [&str; 10] = [
        "Create",
        "Delete",
        "Alter",
        "Commit",
        "Elect",
        "Update",
        "Unregister",
        "RaftVoter",
        "Renew",
        "Expire",
    ];
    VERBS.iter().any(|verb| api.name().contains(verb))
}
