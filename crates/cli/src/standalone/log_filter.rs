//! Turns `log.level` into the directives of a log filter.

use tracing::level_filters::LevelFilter;

/// Modules, each with the targets that its log lines had in earlier versions. All names omit `chronik_`.
const MOVED: &[(&str, &[&str])] = &[
    ("context::metadata", &["broker::metadata"]),
    ("context::settings", &["broker::settings"]),
    ("coordination::coordinators", &["broker::coordinators"]),
    ("coordination::coordinators::actions", &["broker::coordinators::shard"]),
    ("coordination::coordinators::load", &["broker::coordinators::load"]),
    ("coordination::groups::departures", &["broker::groups::departures"]),
    ("coordination::groups::lag", &["broker::groups::lag"]),
    ("coordination::groups::limits", &["broker::groups::limits"]),
    ("coordination::groups::link_offsets", &["broker::groups::link_offsets"]),
    ("coordination::producers", &["broker::producers"]),
    ("coordination::shares::dead_letters", &["broker::shares::dead_letters"]),
    ("coordination::shares::driver", &["broker::shares::driver"]),
    ("coordination::transactions::hooks", &["broker::transactions"]),
    ("coordination::transactions::markers", &["broker::transactions::markers"]),
    ("coordination::transactions::verification", &["broker::transactions::verification"]),
    ("partitions", &["broker::replicas"]),
    ("partitions::elections", &["broker::replicas::yielding"]),
    ("partitions::follower::handler", &["broker::replicas::follow", "broker::replicas::messages"]),
    ("partitions::follower::producer_transfer", &["broker::replicas::producer_transfer"]),
    ("partitions::follower::truncation", &["broker::replicas::follow"]),
    ("partitions::hosting::absent", &["broker::replicas::absent"]),
    ("partitions::hosting::log_events", &["broker::replicas::storage"]),
    ("partitions::hosting::moves", &["broker::replicas::moves"]),
    ("partitions::hosting::reconcile", &["broker::replicas::hosting", "broker::replicas::diverged"]),
    ("partitions::hosting::repair", &["broker::replicas::repair"]),
    ("partitions::hosting::roles", &["broker::replicas::hosting"]),
    ("partitions::hosting::yielding", &["broker::replicas::yielding"]),
    ("partitions::leader::feed", &["broker::replicas::feed"]),
    ("partitions::leader::handler", &["broker::replicas::lead", "broker::replicas::messages"]),
    ("partitions::leader::isr", &["broker::replicas::isr"]),
    ("partitions::leader::timeouts", &["broker::replicas::waits"]),
    ("partitions::recovery::lost", &["broker::replicas::lost"]),
    ("partitions::replicas", &["broker::replicas", "broker::replicas::lost"]),
    ("partitions::subscriptions", &["broker::replicas::following", "broker::replicas::tail"]),
    ("peer::outbound", &["peer::by_address", "peer::routes", "peer::target"]),
    ("quorum::repair", &["quorum::divergence"]),
    ("quorum::storage", &["quorum::open"]),
    ("security::access", &["broker::access"]),
    ("security::access::authenticator", &["broker::access::authenticator"]),
    ("security::audit::outbox", &["broker::audit::outbox"]),
    ("security::tokens", &["broker::tokens"]),
    ("services::apply", &["node::apply"]),
    ("services::lifecycle", &["node::node"]),
    ("services::listener_security", &["node::listener_context"]),
    ("services::oauth", &["node::oauth"]),
    ("services::sso::console", &["node::sso::console"]),
    ("tiering::recovery_points::publish", &["broker::remote_storage::publish"]),
    ("tiering::recovery_points::read_replica", &["broker::remote_storage::follow"]),
    ("tiering::recovery_points::restore", &["broker::remote_storage::restore"]),
    ("tiering::store", &["broker::replicas::tiered_store"]),
    ("tiering::uploads", &["broker::replicas::tiering"]),
];

/// Returns whether the setting has no default level, and is empty or has a mistyped one, which would count as a target.
pub(super) fn is_unknown_level(setting: &str) -> bool {
    let levels = Vec::from_iter(setting.split(',').map(str::trim).filter_map(parse));
    let is_word = |directive: &str| {
        !directive.is_empty()
            && directive.chars().all(char::is_alphabetic)
            && !["chronik", "openraft"].contains(&directive)
    };
    let is_mistyped = setting.split(',').map(str::trim).any(is_word)
        || levels.iter().any(|(target, _)| target.contains(' '));
    levels.iter().all(|(target, _)| !target.is_empty()) && (is_mistyped || setting.trim().is_empty())
}

/// Returns the directives, separated by commas. They are not validated.
pub(super) fn directives(setting: &str) -> String {
    let mut all = Vec::from_iter(setting.split(',').map(str::trim));
    if is_unknown_level(setting) {
        all.push("info");
    }
    if !setting.contains("openraft") {
        // openraft logs every heartbeat and every failed call. The node's own log lines cover what operators need.
        all.push("openraft=off");
    }
    let levels = Vec::from_iter(all.iter().filter_map(|directive| parse(directive)));
    let moved = MOVED.iter().filter_map(|(module, former)| {
        Some(format!(",chronik_{module}={}", inherited_level(&levels, module, former)?))
    });
    all.join(",") + &String::from_iter(moved)
}

fn parse(directive: &str) -> Option<(&str, LevelFilter)> {
    match directive.split_once('=') {
        Some((target, level)) => Some((target, level.parse().ok()?)),
        None if directive.is_empty() => None,
        None => Some(directive.parse().map_or((directive, LevelFilter::TRACE), |level| ("", level))),
    }
}

/// Returns the most verbose level of a module's former targets, or `None` if the filter uses its current name.
fn inherited_level(levels: &[(&str, LevelFilter)], module: &str, former: &[&str]) -> Option<LevelFilter> {
    let selects = |target: &str, module: &str| format!("chronik_{module}").starts_with(target);
    let is_current = |target| selects(target, module) && !former.iter().any(|old| selects(target, old));
    if levels.iter().any(|(target, _)| is_current(target)) {
        return None;
    }
    let level_of = |old| {
        let matching = levels.iter().filter(|(target, _)| selects(target, old));
        matching.max_by_key(|(target, _)| target.len()).map(|(_, level)| *level)
    };
    former.iter().copied().filter_map(level_of).max()
}

#[cfg(test)]
mod tests {
    use tracing::Level;
    use tracing_subscriber::EnvFilter;
    use tracing_subscriber::filter::Targets;

    use super::*;

    #[test]
    fn former_targets_select_the_modules_that_have_their_lines() {
        let (feed, handler) = ("chronik_partitions::leader::feed", "chronik_partitions::leader::handler");
        for (setting, module, is_enabled) in [
            ("info", feed, false),
            ("debug", feed, true),
            ("info,chronik_broker=debug", feed, true),
            ("info,chronik_broker::replicas::feed=debug", feed, true),
            ("info,chronik_broker::replicas::feed=debug", handler, false),
            ("chronik_broker::replicas::feed", feed, true),
            ("debug,chronik_broker::replicas::feed=off", feed, false),
            ("debug,chronik_broker::replicas::lead=off", handler, true),
            ("chronik_broker::replicas::feed=debug,chronik_partitions=info", feed, false),
            ("chronik_broker=off,chronik_partitions::leader=debug", feed, true),
            ("info,chronik_broker::remote_storage=debug", "chronik_tiering::uploads", false),
            ("info,chronik_broker=debug", "chronik_security::access::authenticator", true),
            ("info,chronik_broker::shares=debug", "chronik_coordination::shares::driver", true),
            ("chronik_quorum=info,chronik_quorum::divergence=debug", "chronik_quorum::repair", true),
        ] {
            let filter: Targets = directives(setting).parse().unwrap();
            assert_eq!(filter.would_enable(module, &Level::DEBUG), is_enabled, "{setting}: {module}");
        }
    }

    #[test]
    fn every_moved_module_exists() {
        for (module, _) in MOVED {
            let path = format!("{}/../{}", env!("CARGO_MANIFEST_DIR"), module.replacen("::", "/src/", 1));
            let path = std::path::PathBuf::from(path.replace("::", "/"));
            assert!(path.is_dir() || path.with_extension("rs").is_file(), "{module}");
        }
    }

    #[test]
    fn spaces_around_commas_are_ignored() {
        let parsed = |setting| EnvFilter::builder().parse(directives(setting)).unwrap().to_string();
        assert_eq!(parsed("warn , chronik_log=debug, "), parsed("warn,chronik_log=debug"));
    }

    #[test]
    fn a_mistyped_level_is_recognized() {
        assert!(
            ["", "inf", "warning,chronik_log=debug", "warn chronik_log=info"]
                .into_iter()
                .all(is_unknown_level)
        );
        assert!(!["INFO", "off", "chronik", "chronik_log", "warn,hyper"].into_iter().any(is_unknown_level));
    }
}
