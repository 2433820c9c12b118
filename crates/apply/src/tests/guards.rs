use super::{cluster, plan, plan_as, user, values};
use crate::SpecSection::{Acls, Configs, Topics, UserGroups, Users};
use crate::{ApplyPlan, Operator};

fn file((defaults, overrides): (&str, &str)) -> String {
    format!("cluster: {{configs: {{{defaults}}}}}\ntopics: [{{name: t, configs: {{{overrides}}}}}]")
}

fn losses(plan: &ApplyPlan) -> String {
    plan.changes.iter().flat_map(|change| change.data_loss.clone()).collect()
}

#[test]
fn changes_that_can_lose_records_are_marked() {
    let (none, compact) = (("", ""), "cleanup.policy: compact");
    for (before, after, expected) in [
        (none, ("", "retention.ms: 1d"), "retention.ms falls from 7 days to 1 day"),
        (none, ("", "retention.bytes: 1GiB"), "retention.bytes falls from unlimited to 1 GiB"),
        (("", "retention.ms: -1"), none, "from unlimited to 7 days"),
        (none, ("log.retention.hours: 1", ""), "to 1 hour for t"),
        (("log.retention.minutes: 30d", ""), none, "from 30 days to 7 days for t"),
        (none, ("", compact), "compaction starts"),
        (none, ("log.cleanup.policy: compact", ""), "compaction starts"),
        (("", compact), ("", "cleanup.policy: 'compact,delete'"), "from unlimited to 7 days"),
        (("", "cleanup.policy: ''"), none, "from unlimited to 7 days"),
        (("", compact), ("log.cleaner.delete.retention.ms: 1", compact), "delete.retention.ms"),
        (("log.cleaner.min.compaction.lag.ms: 1d", compact), ("", compact), "min.compaction.lag.ms"),
        (("", "remote.storage.enable: true"), none, "object store"),
        (none, ("remote.deletion.delay.ms: 1h", ""), "recovery points"),
        (none, ("", "unclean.leader.election.enable: true"), "unclean"),
        (("min.insync.replicas: 2", ""), none, "min.insync.replicas"),
        (none, ("", "retention.ms: forever"), ""),
        (("", "retention.ms: 1d"), none, ""),
        (("", compact), ("log.retention.ms: 1", compact), ""),
        (none, ("log.retention.ms: 1d", "retention.ms: 7d"), ""),
        (("", "retention.ms: 30d"), ("log.retention.ms: 30d", ""), ""),
        (none, ("", "remote.storage.enable: true, local.retention.ms: 1h"), ""),
    ] {
        let plan = plan(&cluster(&file(before)), &file(after), &[Configs]);
        let found = losses(&plan);
        assert!(!plan.changes.is_empty());
        assert!(
            found.contains(expected) && found.is_empty() == expected.is_empty(),
            "{before:?} {after:?}: {found}"
        );
    }
}

#[test]
fn every_brokers_defaults_count() {
    let mut resources = cluster(&file(("", "")));
    resources.brokers[1].fixed.extend(values(&[("log.retention.hours", "-1")]));
    assert!(losses(&plan(&resources, &file(("", "retention.ms: 1y")), &[])).contains("unlimited"));
    resources.brokers[1].dynamic = values(&[("log.retention.ms", "-1")]);
    assert_eq!(losses(&plan(&resources, &file(("log.retention.ms: 1y", "")), &[])), "");
}

#[test]
fn what_the_operator_cannot_see_counts_as_a_risk() {
    let shorter = "cluster: {configs: {log.retention.ms: 1d}}";
    assert_eq!(losses(&plan(&cluster("{}"), shorter, &[])), "");
    assert!(losses(&plan_as(user("ops"), &cluster("{}"), shorter, &[])).contains("may hide"));

    let mut resources = cluster(&file(("", "retention.bytes: 1")));
    resources.brokers.clear();
    resources.topics.get_mut("t").unwrap().inherited = values(&[("retention.ms", "-1")]);
    assert!(losses(&plan(&resources, "topics: [{name: t}]", &[Configs])).contains("unknown"));
    assert!(
        losses(&plan(&resources, "topics: [{name: t, configs: {retention.ms: 1y}}]", &[]))
            .contains("unlimited")
    );
}

#[test]
fn pruning_needs_the_section_and_spares_internal_state() {
    let mut resources = cluster("topics: [{name: t}, {name: _connect}, {name: audit}]");
    resources.brokers[0].fixed.extend(values(&[("audit.topic", "audit")]));
    for text in ["{}", "topics:", "acls: []"] {
        let plan = plan(&resources, text, &[Topics]);
        assert!(plan.changes.is_empty() && plan.problems.len() == 1, "{plan:?}");
    }
    let changes = plan(&resources, "topics: []", &[Topics]).changes;
    assert_eq!(
        changes.iter().map(|one| one.change.summary().to_string()).collect::<Vec<_>>(),
        ["delete topic t"]
    );
}

#[test]
fn lockouts_are_found() {
    let ops = "{principal: 'User:ops', allow: [alter], cluster: true}";
    let other = "{principal: 'User:other', allow: [all], cluster: true}";
    let all = "{principal: 'User:*', allow: [all], cluster: true}";
    let from_host = "{principal: 'User:ops', allow: [alter], cluster: true, host: 192.0.2.1}";
    let deny = "{principal: 'User:*', deny: [all], cluster: true}";
    let producer = "{principal: 'User:app', allow: [idempotent-write], cluster: true}";
    let reader = "{principal: 'User:app', allow: [read], topics: [t]}";
    let acls = |entries: &[&str]| format!("acls: [{}]", entries.join(","));
    // For User:ops, an unknown principal, and a node without super users.
    for (before, after, is_open, expected) in [
        (acls(&[ops]), acls(&[]), false, [true, true, true]),
        (acls(&[ops]), acls(&[]), true, [false, false, false]),
        (acls(&[ops]), acls(&[other]), false, [true, true, false]),
        (acls(&[ops]), acls(&[all]), false, [false, false, false]),
        (acls(&[ops]), acls(&[from_host]), false, [true, true, false]),
        (acls(&[ops]), acls(&[ops, deny]), false, [true, true, true]),
        (acls(&[ops, other]), acls(&[ops]), false, [false, true, false]),
        (acls(&[]), acls(&[producer]), true, [true, true, true]),
        (acls(&[]), acls(&[producer, ops]), true, [false, true, false]),
        (acls(&[]), acls(&[reader]), true, [false, false, false]),
    ] {
        let mut resources = cluster(&before);
        for operator in [user("root"), Operator::Node] {
            assert_eq!(plan_as(operator, &resources, &after, &[Acls]).lockout, None);
        }
        for broker in &mut resources.brokers {
            broker.fixed.extend(values(&[
                ("super.users", ""),
                ("allow.everyone.if.no.acl.found", &is_open.to_string()),
            ]));
        }
        let is_locked_out = |operator| plan_as(operator, &resources, &after, &[Acls]).lockout.is_some();
        assert_eq!(
            [user("ops"), Operator::Unknown, Operator::Node].map(is_locked_out),
            expected,
            "{before} {after}"
        );
    }
}

#[test]
fn a_principal_type_in_the_wrong_case_is_rejected_unless_the_acl_exists() {
    let text = "acls: [{principal: 'user:al', deny: [read], topics: [t]}]";
    let mut resources = cluster("{}");
    assert!(plan(&resources, text, &[]).problems.concat().contains("write User:al"));
    resources.acls = super::read(text).unwrap().acls;
    assert_eq!(plan(&resources, text, &[]), Default::default());
}

#[test]
fn lockouts_through_groups_are_found() {
    let direct = "{principal: 'User:ops', allow: [alter], cluster: true}";
    let admins = "{principal: 'Group:admins', allow: [all], cluster: true}";
    let barred = "{principal: 'Group:barred', deny: [alter], cluster: true}";
    let file = |acls: &[&str], admins: &str, barred: &str| {
        let groups = format!("{{name: admins, members: [{admins}]}}, {{name: barred, members: [{barred}]}}");
        format!("{{acls: [{}], user_groups: [{groups}]}}", acls.join(","))
    };
    // For User:ops, an unknown principal, and a node without super users.
    for (before, after, expected) in [
        (file(&[direct], "", ""), file(&[admins], "ops", ""), [false, false, false]),
        (file(&[direct], "", ""), file(&[admins], "", ""), [true, true, true]),
        (file(&[admins], "ops", ""), file(&[admins], "other", ""), [true, true, false]),
        (file(&[admins], "ops", ""), file(&[admins], "", ""), [true, true, true]),
        (file(&[admins], "ops", ""), file(&[admins, barred], "ops", "other"), [false, true, false]),
        (file(&[admins, barred], "ops", ""), file(&[admins, barred], "ops", "ops"), [true, true, true]),
        // The denial would apply until the member is removed.
        (file(&[admins], "ops", "ops"), file(&[admins, barred], "ops", ""), [true, true, true]),
    ] {
        let mut resources = cluster(&before);
        resources.brokers.iter_mut().for_each(|broker| broker.fixed.extend(values(&[("super.users", "")])));
        let is_locked_out =
            |operator| plan_as(operator, &resources, &after, &[Acls, UserGroups]).lockout.is_some();
        assert_eq!(
            [user("ops"), Operator::Unknown, Operator::Node].map(is_locked_out),
            expected,
            "{before} {after}"
        );
    }
}

#[test]
fn a_denial_has_its_members_whenever_the_allow_exists() {
    let text = "acls: [{principal: 'Group:a', allow: [read], topics: [t]}, {principal: 'Group:z', deny: [read], topics: [t]}]
user_groups: [{name: a, members: [al]}, {name: z, members: [al]}]";
    let names = |plan: ApplyPlan| Vec::from_iter(plan.changes.iter().map(|one| one.change.summary().name));
    let mut order = ["deny Group:z Read on Topic:t", "z", "a", "allow Group:a Read on Topic:t"];
    assert_eq!(names(plan(&cluster("{}"), text, &[])), order);
    order.reverse();
    assert_eq!(names(plan(&cluster(text), "{acls: [], user_groups: []}", &[Acls, UserGroups])), order);
}

#[test]
fn deleting_an_administrator_is_a_lockout_and_the_own_user_goes_last() {
    let users = |names: &[&str]| {
        let entries = names.iter().map(|name| format!("{{name: {name}, password_env: PATH}}"));
        format!("users: [{}]", Vec::from_iter(entries).join(","))
    };
    let resources = cluster(&users(&["al", "bo", "root"]));
    let prune = |kept: &[&str]| plan_as(user("al"), &resources, &users(kept), &[Users]);
    assert_eq!(
        [&["al", "root"], &["bo", "root"], &["al", "bo"]].map(|kept| prune(kept).lockout.is_some()),
        [false, true, true]
    );
    assert_eq!(prune(&[]).changes.last().unwrap().change.summary().name, "al");
}

#[test]
fn a_queue_does_not_lose_its_dead_letters_or_delays_unnoticed() {
    let file = |letters: &str, header: &str| {
        let configs =
            format!("errors.deadletterqueue.topic.name: '{letters}', share.delay.header: '{header}'");
        format!("groups: [{{name: workers, configs: {{{configs}}}}}]")
    };
    let resources = cluster(&file("dlq.a", "due"));
    for (text, expected) in
        [(file("dlq.b", "at"), (0, 0)), (file("", "at"), (1, 0)), ("groups: []".to_owned(), (1, 1))]
    {
        let plan = plan(&resources, &text, &[crate::SpecSection::Groups]);
        assert_eq!((plan.changes[0].data_loss.len(), plan.warnings.len()), expected, "{text}");
    }
}
