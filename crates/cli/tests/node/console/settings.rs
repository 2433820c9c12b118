//! Changing settings and configs.

use std::time::{Duration, Instant};

use super::{get, post, send};
use crate::cluster::ok;
use crate::common::{HttpResponse, Node};

const CLUSTER: &str = "/console/settings";
const NODE: &str = "/console/nodes/1/settings";

#[track_caller]
fn assert_shows(response: &HttpResponse, status: u16, text: &str) {
    assert!(
        response.status == status && response.body.contains(text),
        "{} {}",
        response.status,
        response.body
    );
}

#[test]
fn every_form_states_a_duration_as_it_was_understood() {
    let node = Node::start(&["--ephemeral"]);
    ok(&node, &["topic", "create", "t"]);
    for (path, retention, other) in [
        ("/console/topics", "name=new&retention=", "name=other&configs=segment.ms%3D"),
        ("/console/topics/t/settings", "name=retention.ms&value=", "name=segment.ms&value="),
        (CLUSTER, "name=log.retention.ms&value=", "name=log.roll.ms&value="),
        (NODE, "name=log.retention.hours&value=", "name=log.roll.ms&value="),
    ] {
        let submit = |fields, value| post(&node, path, "", &format!("preview=1&{fields}{value}"));
        assert_shows(&submit(retention, "6M"), 400, "write 6mo for months");
        assert_shows(&submit(other, "6M"), 200, "6M is read as minutes");
        let months = submit(retention, "6mo");
        let stated = if months.status == 303 { get(&node, months.header("location")) } else { months };
        assert_shows(&stated, 200, "<strong>180 days</strong>");
    }
}

#[test]
fn a_preview_shows_the_effect_of_a_setting_and_changes_nothing() {
    let node = Node::start(&["--ephemeral"]);
    let preview = |path, fields: &str| post(&node, path, "", &format!("preview=1&{fields}"));
    let change = |path, fields| get(&node, post(&node, path, "", fields).header("location"));
    // The retention comes from `log.retention.hours` until `log.retention.ms` is set.
    let shorter = "name=log.retention.ms&value=3d";
    assert_shows(&preview(CLUSTER, shorter), 200, "Records older than 3 days will be deleted");
    assert!(!get(&node, CLUSTER).body.contains("dynamic, all nodes"));
    assert_shows(&change(NODE, "name=log.retention.ms&value=1y"), 200, "is now <strong>365 days");
    for (fields, warning) in
        [(shorter, "Node 1 keeps its own value"), ("name=log.retention.hours&value=1", "takes precedence")]
    {
        let page = preview(CLUSTER, fields).body;
        assert!(page.contains(warning) && !page.contains("will be deleted"), "{page}");
    }
    assert_shows(&change(CLUSTER, shorter), 200, "is now <strong>3 days");
    assert_shows(&preview(NODE, "name=log.retention.ms"), 200, "Records older than 3 days will be deleted");
    assert_shows(&change(NODE, "name=log.retention.ms&value="), 200, "is now <strong>3 days");
    for invalid in ["name=num.partitions&value=0", "name=node.id&value=2", "name=none&value=1"] {
        assert_eq!(preview(NODE, invalid).status, 400, "{invalid}");
    }
}

#[test]
fn settings_need_permission_are_audited_and_hide_secrets() {
    let folder = tempfile::tempdir().unwrap();
    let file = |name: &str, text: &str| {
        std::fs::write(folder.path().join(name), text).unwrap();
        folder.path().join(name).to_str().unwrap().to_owned()
    };
    let secret = "never-to-be-shown-on-any-page-of-the-console";
    let config =
        file("chronik.toml", &format!("delegation.token.secret.key = {secret:?}\naudit.topic = \"audit\""));
    let password = file("password", "admin-secret");
    let node = Node::start(&[
        "--ephemeral",
        "--config",
        &config,
        "--security",
        "required",
        "--admin-password-file",
        &password,
    ]);
    let session = |user: &str| {
        let response = post(&node, "/console/sign-in", "", &format!("user={user}&password={user}-secret"));
        format!("Cookie: {}\r\n", response.header("set-cookie").split(';').next().unwrap())
    };
    let page = |path, cookie: &str| send(&node, "GET", path, cookie, "");
    let admin = session("admin");
    assert_eq!(post(&node, "/console/access/users", &admin, "name=bob&password=bob-secret").status, 303);
    let bob = session("bob");
    assert_eq!(page(CLUSTER, &bob).status, 403);
    ok(
        &node,
        &[
            "acl",
            "allow",
            "User:bob",
            "DescribeConfigs",
            "--cluster",
            "--user",
            "admin",
            "--user-password-file",
            &password,
        ],
    );
    let read_only = page(CLUSTER, &bob).body;
    assert!(read_only.contains("num.partitions") && !read_only.contains("Change a setting"), "{read_only}");

    let change = "name=num.partitions&value=6";
    for path in [CLUSTER, NODE] {
        assert_eq!(post(&node, path, &bob, change).status, 403);
        assert_eq!(post(&node, path, &bob, &format!("preview=1&{change}")).status, 403);
        assert_eq!(
            post(&node, path, &format!("{admin}Origin: http://other.example\r\n"), change).status,
            403
        );
        assert!(
            !post(&node, path, &admin, "preview=1&name=delegation.token.secret.key").body.contains(secret)
        );
    }
    let own = page("/console/nodes/1?changed=delegation.token.secret.key", &admin).body;
    assert!(own.contains(">hidden<") && !own.contains(secret) && !own.contains("dynamic, "), "{own}");

    assert_eq!(post(&node, CLUSTER, &admin, change).status, 303);
    let deadline = Instant::now() + Duration::from_secs(60);
    while !page("/console/audit?principal=User:admin", &admin).body.contains("all brokers: num.partitions=6")
    {
        assert!(Instant::now() < deadline, "the change is not in the audit log");
        std::thread::sleep(Duration::from_millis(50));
    }
}
